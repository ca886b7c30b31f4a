//! Selection of the daemon that a command uses.

use super::*;

#[tokio::test]
async fn a_command_without_a_daemon_exits_with_3_and_a_hint() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = dir.path().join("none");
    let expected = format!(
        "error: no daemon is running for this user\n  looked in {}: empty\n  try: chinwag init NAME    or: chinwag join TOKEN    or: chinwag up    or: chinwag lab 3\n",
        runtime.display()
    );
    assert_eq!(chinwag(&runtime, &["status"]).await, output(3, "", &expected));

    chinwag_os::fs::create_private_dir(&runtime).unwrap();
    std::fs::write(runtime.join("x.json"), "{").unwrap();
    let result = chinwag(&runtime, &["status"]).await;
    assert!(result.err.contains(": one stale file\n  x.json: not an entry of a daemon\n"), "{}", result.err);
}

#[tokio::test]
async fn a_selector_flag_is_required_only_if_several_daemons_run() {
    let mut env = TestEnv::new();
    env.daemon("alpha", move |_| FakeResponse::ok(&keys(&["a"])));
    assert_eq!(env.chinwag(&["keys"]).await, output(0, "a\n", ""));
    env.daemon("beta", move |_| FakeResponse::ok(&keys(&["b"])));
    let export = chinwag_os::hints::set_variable("CHINWAG_NAME", "alpha");
    let several = format!(
        "error: 2 daemons are running (alpha, beta); pick one with -n\n  try: chinwag -n alpha …    or: {export}\n"
    );
    assert_eq!(env.chinwag(&["keys"]).await, output(2, "", &several));
    assert_eq!(env.chinwag(&["-n", "beta", "keys"]).await, output(0, "b\n", ""));
    let none = "error: no daemon named bta is running\n  running: alpha, beta\n  try: chinwag -n beta …\n";
    assert_eq!(env.chinwag(&["-n", "bta", "keys"]).await, output(3, "", none));
    let socket = env.fakes[0].socket().display().to_string();
    assert_eq!(env.chinwag(&["--socket", &socket, "keys"]).await, output(0, "a\n", ""));
}

#[tokio::test]
async fn the_overlay_flag_selects_a_daemon() {
    let mut env = TestEnv::new();
    for (name, overlay) in [("ada", "home"), ("bob", "work"), ("eve", "work")] {
        env.daemon_in(name, Some(overlay), move |_| FakeResponse::ok(&keys(&[name])));
    }
    assert_eq!(env.chinwag(&["--overlay", "home", "keys"]).await, output(0, "ada\n", ""));
    assert_eq!(env.chinwag(&["--overlay", "work", "-n", "eve", "keys"]).await, output(0, "eve\n", ""));
    let several = "error: 3 daemons are running (ada in home, bob in work, eve in work); pick one with -n\n  try: chinwag -n ada …    or: chinwag --overlay home …\n";
    assert_eq!(env.chinwag(&["keys"]).await, output(2, "", several));
    let export = chinwag_os::hints::set_variable("CHINWAG_NAME", "bob");
    let several = format!(
        "error: 2 daemons of overlay work are running (bob, eve); pick one with -n\n  try: chinwag -n bob …    or: {export}\n"
    );
    assert_eq!(env.chinwag(&["--overlay", "work", "keys"]).await, output(2, "", &several));
    let none = "error: no daemon named ada of overlay work is running\n  running: ada in home, bob in work, eve in work\n  try: chinwag -n ada …\n";
    assert_eq!(env.chinwag(&["--overlay", "work", "-n", "ada", "keys"]).await, output(3, "", none));
}
