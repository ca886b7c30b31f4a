//! A laptop says which files aren't known to have a second copy.

use chinwag_api::MemberState;
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{TestEnv, wait_converged};

#[tokio::test]
async fn a_file_is_only_here_until_another_member_has_had_it_also_after_a_restart() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    for name in ["early", "release.tar"] {
        std::fs::write(env.path().join(name), name).unwrap();
    }
    env.run_all("ada", &["file put early --wait all"]).await;
    assert_eq!(ada.status().await.unreplicated_files, None);

    // bob gets the name of the next file, but not its chunk.
    env.run_all("bob", &["config set metered on"]).await;
    env.wait_for_output("-n ada status", "bob").await;
    env.run_all("ada", &["file put release.tar", "wait --keys"]).await;
    env.wait_for_output("-n ada status", "the keys of 2 of 2 members in sync").await;
    bob.shut_down().await;
    ada.shut_down().await;
    ada.restart().await;
    ada.wait_for_state("bob", MemberState::Stopped).await;

    let unreplicated = "1 file is not known to have a second copy: release.tar";
    for command in ["status", "explain bob", "top --once"] {
        let out = env.run(&format!("-n ada {command}")).await.out;
        let words = Vec::from_iter(out.split_whitespace()).join(" ");
        assert!(words.contains(unreplicated) && !words.contains("has reached"), "{out}");
    }
    let session = "
        $ chinwag -n ada file ls
        NAME SIZE COPIES BY ADDED
        early 5 B 1 ada [..]
        release.tar 11 B 1 ada [..]
        ! ! a single copy online, and also on bob, who is off: early
        ! ! only here: release.tar
        ! Offline, perhaps with further files and copies: bob";
    assert_transcript(&env, session).await;

    bob.restart().await;
    env.run_all("bob", &["config set metered off"]).await;
    env.wait_for_output("-n ada logs", "ada knows that the file release.tar has reached both owners").await;
    wait_converged(&[&ada, &bob]).await;
    bob.shut_down().await;
    env.wait_for_output("-n ada status", "every known write has reached both members").await;
    assert_eq!(ada.status().await.unreplicated_files, None);
}

#[tokio::test]
async fn a_member_names_the_file_whose_author_has_gone_before_its_chunks_have_arrived() {
    let env = TestEnv::new();
    let [mut ada, _bob] = env.overlay(["ada", "bob"]).await;
    for name in ["early", "late"] {
        std::fs::write(env.path().join(name), name).unwrap();
    }
    env.run_all("ada", &["file put early --wait all"]).await;
    env.run_all("bob", &["config set metered on"]).await;
    env.wait_for_output("-n ada status", "bob").await;
    env.run_all("ada", &["file put late", "wait --keys"]).await;
    ada.shut_down().await;

    env.wait_for_output("-n bob status", "1 file is not known to have a second copy: late").await;
    let status = env.run("-n bob status").await.out;
    assert!(!status.contains("has reached"), "{status}");
}

#[tokio::test]
async fn an_overlay_of_one_counts_no_file_and_five_of_many_are_named() {
    let env = TestEnv::new();
    let [ada, mut bob] = env.overlay(["ada", "bob"]).await;
    bob.shut_down().await;
    for name in ["a", "b", "c", "d", "e", "f", "g"] {
        std::fs::write(env.path().join(name), name).unwrap();
        env.run(&format!("-n ada file put {name}")).await.exits(0);
    }
    let status = env.run("-n ada status").await.out;
    assert!(
        status.contains("7 files are not known to have a second copy: g, f, e, d, c and 2 more"),
        "{status}"
    );
    env.run("-n ada evict bob --yes").await.exits(0);
    assert_eq!(ada.status().await.unreplicated_files, None);
}
