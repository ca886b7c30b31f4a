//! `invite`, `join` and `lab`.

use super::*;

#[tokio::test]
async fn a_mistyped_invite_is_told_before_anybody_is_asked() {
    let world = World::of(|_| Says::Silence);
    let told = world.chinwag(&["join", "cw2home-7QX4-M2KD"]).await;
    assert!(told.err.starts_with("error: the invite is mistyped or cut short"), "{}", told.err);
    assert_eq!(told.exit, "2");
    assert_eq!(world.chinwag(&["join", "hello"]).await.exit, "2");
    assert_eq!(world.fakes[0].asked(), []);
}

#[tokio::test]
async fn an_invite_is_a_command_to_type() {
    let overlay = Overlay { name: "home".parse().unwrap(), id: chinwag_base::OverlayId::from_bytes([0; 16]) };
    let reply = InviteReply {
        token: "cw2home-X".into(),
        overlay,
        uses: 1,
        role: chinwag_base::Role::Member,
        for_s: None,
        expires_unix_ms: 1,
        expires_in_s: 600,
        addresses: vec!["/ip4/192.168.1.20/tcp/7171".parse().unwrap()],
        open_admins: vec!["ada".into()],
    };
    let world = World::of(move |_| Says::yes(&reply));
    let told = world.chinwag(&["invite", "--expires", "10m"]).await;
    let err = "Good for one use within 10m00s, as member. Type this on the other machine:\n\
               Works on this network only. For elsewhere, run `chinwag invite` on ada.\n";
    assert_eq!(told, ran(0, "  chinwag join cw2home-X\n", err));
    assert_eq!(world.fakes[0].asked()[0].body, r#"{"uses":1,"expires_s":600,"role":"member"}"#);
}

#[tokio::test]
async fn a_check_needs_three() {
    let dir = tempfile::tempdir().unwrap();
    let told = chinwag(dir.path(), &["lab", "2", "--check"]).await;
    assert!(told.err.starts_with("error: --check needs three daemons or more"), "{}", told.err);
    assert_eq!(told.exit, "2");
}
