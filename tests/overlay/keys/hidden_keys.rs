//! Lists among more hidden keys than one step of the daemon reads.

use chinwag_api::{KeysQuery, MemberState};
use chinwag_harness::{TestEnv, set, wait_converged};

#[tokio::test]
async fn a_list_skips_the_keys_of_a_member_that_is_down_and_ends_with_its_last_shown_key() {
    let env = TestEnv::new();
    let [ada, mut bob] = env.overlay(["ada", "bob"]).await;
    let line = |n: usize| {
        format!(r#"{{"op":"set","key":"{}/{n}","value":"v","ephemeral":true}}"#, ["b", "z"][n % 2])
    };
    std::fs::write(env.path().join("ops"), Vec::from_iter((0..1_000).map(line)).join("\n")).unwrap();
    env.run("-n bob data batch ops").await.exits(0);
    bob.write(vec![set("a", "shown"), set("m", "shown")]).await.unwrap();
    // On a busy machine the batch stalls ada, and bob would not wait for a member that he has declared down.
    wait_converged(&[&ada, &bob]).await;
    bob.kill_9();
    ada.wait_for_state("bob", MemberState::Down).await;

    assert_eq!(env.run("-n ada keys").await.exits(0).out, "a\nm\n");
    let page = ada.client.keys(&KeysQuery { limit: Some(2), ..KeysQuery::default() }).await.unwrap();
    assert_eq!((page.keys.len(), page.next), (2, None));
}
