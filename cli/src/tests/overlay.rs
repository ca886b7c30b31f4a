//! Tests of `chinwag invite`, `join` and `lab`.

use super::*;

#[tokio::test]
async fn a_mistyped_invite_fails_before_any_request() {
    let env = TestEnv::with_daemon(|_| FakeResponse::Hang);
    let result = env.chinwag(&["join", "cw2home-7QX4-M2KD"]).await;
    assert!(result.err.starts_with("error: the invite is mistyped or incomplete"), "{}", result.err);
    assert_eq!(result.exit, "2");
    assert_eq!(env.chinwag(&["join", "hello"]).await.exit, "2");
    assert_eq!(env.fakes[0].requests(), []);
}

#[tokio::test]
async fn invite_prints_a_join_command() {
    let overlay = Overlay { name: "home".parse().unwrap(), id: chinwag_base::OverlayId::from_bytes([0; 16]) };
    let reply = InviteReply {
        mail_note: None,
        token: "cw2home-X".into(),
        overlay,
        uses: 1,
        role: chinwag_base::Role::Member,
        expires_unix_ms: 1,
        expires_in_s: 600,
        addresses: vec!["/ip4/192.168.1.20/tcp/7171".parse().unwrap()],
        open_admins: vec!["ada".into()],
        relay: None,
        host: None,
    };
    let env = TestEnv::with_daemon(move |_| FakeResponse::ok(&reply));
    let result = env.chinwag(&["invite", "--expires", "10m"]).await;
    let err = "Good for one use within 10m00s, as member. Type this on the other machine:\n\
               Works on this network only. For elsewhere, run `chinwag invite` on ada.\n";
    assert_eq!(result, output(0, "  chinwag join cw2home-X\n", err));
    assert_eq!(env.fakes[0].requests()[0].body, r#"{"uses":1,"expires_s":600,"role":"member"}"#);
}

#[tokio::test]
async fn lab_check_requires_three_daemons() {
    let dir = tempfile::tempdir().unwrap();
    let result = chinwag(dir.path(), &["lab", "2", "--check"]).await;
    assert!(result.err.starts_with("error: --check needs three daemons or more"), "{}", result.err);
    assert_eq!(result.exit, "2");
}
