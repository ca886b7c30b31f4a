//! Selection of the daemon that a command uses.

use super::*;

#[tokio::test]
async fn no_daemon_runs() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = dir.path().join("none");
    let expected = format!(
        "error: no chinwagd is running for this user\n  looked in {}: empty\n  try: chinwag up    or: chinwag lab 3\n",
        runtime.display()
    );
    assert_eq!(chinwag(&runtime, &["status"]).await, ran(3, "", &expected));

    std::fs::create_dir(&runtime).unwrap();
    std::fs::set_permissions(&runtime, std::os::unix::fs::PermissionsExt::from_mode(0o700)).unwrap();
    std::fs::write(runtime.join("x.json"), "{").unwrap();
    let told = chinwag(&runtime, &["status"]).await;
    assert!(told.err.contains(": one stale file\n  x.json: not an entry of a daemon\n"), "{}", told.err);
}

#[tokio::test]
async fn one_daemon_needs_no_choice_and_several_do() {
    let mut world = World::new();
    let version = || Version { version: "0.1.0".into(), protocol: 1, protocol_min: 1 };
    world.daemon("alpha", move |_| Says::yes(&keys(&["a"])));
    assert_eq!(world.chinwag(&["keys"]).await, ran(0, "a\n", ""));
    world.daemon("beta", move |_| Says::yes(&keys(&["b"])));
    let several = "error: 2 daemons are running (alpha, beta); pick one with -n\n  try: chinwag -n alpha …    or: export CHINWAG_NAME=alpha\n";
    assert_eq!(world.chinwag(&["keys"]).await, ran(2, "", several));
    assert_eq!(world.chinwag(&["-n", "beta", "keys"]).await, ran(0, "b\n", ""));
    let none = "error: no daemon named bta is running\n  running: alpha, beta\n  try: chinwag -n beta …\n";
    assert_eq!(world.chinwag(&["-n", "bta", "keys"]).await, ran(3, "", none));
    let socket = world.fakes[0].socket().display().to_string();
    assert_eq!(world.chinwag(&["--socket", &socket, "keys"]).await, ran(0, "a\n", ""));
    let told = world.chinwag(&["version"]).await;
    assert_eq!((told.exit.as_str(), told.out.contains(&version().version)), ("0", true), "never a failure");
}

#[tokio::test]
async fn an_overlay_chooses_its_daemon() {
    let mut world = World::new();
    for (name, overlay) in [("ada", "home"), ("bob", "work"), ("eve", "work")] {
        world.daemon_in(name, Some(overlay), move |_| Says::yes(&keys(&[name])));
    }
    assert_eq!(world.chinwag(&["-o", "home", "keys"]).await, ran(0, "ada\n", ""));
    assert_eq!(world.chinwag(&["-o", "work", "-n", "eve", "keys"]).await, ran(0, "eve\n", ""));
    let several = "error: 3 daemons are running (ada in home, bob in work, eve in work); pick one with -n\n  try: chinwag -n ada …    or: chinwag -o home …\n";
    assert_eq!(world.chinwag(&["keys"]).await, ran(2, "", several));
    let several = "error: 2 daemons of overlay work are running (bob, eve); pick one with -n\n  try: chinwag -n bob …    or: export CHINWAG_NAME=bob\n";
    assert_eq!(world.chinwag(&["-o", "work", "keys"]).await, ran(2, "", several));
    let none = "error: no daemon named ada of overlay work is running\n  running: ada in home, bob in work, eve in work\n  try: chinwag -n ada …\n";
    assert_eq!(world.chinwag(&["-o", "work", "-n", "ada", "keys"]).await, ran(3, "", none));
}
