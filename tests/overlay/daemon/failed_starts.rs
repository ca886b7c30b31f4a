//! Failed starts, whose errors tell the operator what to do.

use chinwag_harness::TestEnv;

#[tokio::test]
async fn port_in_use_error_names_the_process() {
    let env = TestEnv::new();
    let [alpha] = env.overlay(["alpha"]).await;
    env.init("beta", "other").await;
    let port = alpha.status().await.addresses[0].socket.port();
    let output = env.run_daemon("beta", &["--listen", &format!("127.0.0.1:{port}")]).await.exits(4);
    output
        .assert_stderr(&format!(
            "(`listen`): port {port} is taken by the daemon \"alpha\" (pid {})",
            alpha.pid()
        ))
        .assert_stderr("try: another address: --listen IP:PORT");

    // If a program other than chinwag uses the port, the error can't name the process.
    let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = other.local_addr().unwrap().port();
    let output = env.run_daemon("beta", &["--listen", &format!("127.0.0.1:{port}")]).await.exits(4);
    output
        .assert_stderr(&format!("(`listen`): port {port} is taken by another program"))
        .assert_stderr("try: ");
}

#[tokio::test]
async fn daemon_command_refuses_the_global_flags_of_clients() {
    let env = TestEnv::new();
    for (line, hint) in [
        ("--overlay home daemon", "--data DIR"),
        ("daemon --socket a.sock", "--data DIR"),
        ("daemon --json", "--log-format json"),
        ("daemon --color never", "NO_COLOR"),
    ] {
        env.run(line).await.exits(2).assert_stderr("`chinwag daemon` doesn't take").assert_stderr(hint);
    }
}

#[tokio::test]
async fn second_daemon_on_a_data_directory_is_refused() {
    let env = TestEnv::new();
    let alpha = env.start("alpha").await;
    let output = env.run_daemon("alpha", &[]).await.exits(4);
    output
        .assert_stderr(&format!("is in use by the process with pid {}", alpha.pid()))
        .assert_stderr("chinwag -n alpha logs -f")
        .assert_stderr("chinwag -n alpha down")
        .assert_stderr("try: ");
    assert_eq!(alpha.status().await.name, "alpha", "the first daemon keeps running");
    // A daemon whose name is already in use gets a numeric suffix.
    let data = env.path().join("second");
    let second = env.start_with("alpha", &["--data", data.to_str().unwrap()], &[]).await;
    assert_eq!(second.status().await.name, "alpha-2");
}

#[tokio::test]
async fn invalid_setting_is_reported_with_line_and_column() {
    let env = TestEnv::new();
    let file = env.data_dir("alpha").join("config.toml");
    std::fs::create_dir(env.data_dir("alpha")).unwrap();
    let error_prefix = |at: &str| format!("error: {}:{at}: ", file.display());

    for (text, at, expected) in [
        ("# mine\nlog = \"info\"\n  nmae = \"ada\"\n", "3:3", "there is no setting `nmae`"),
        ("profile = 3\n", "1:11", ""),
        ("profile = \"quick\"\n", "1:11", "expected one of fast, lan, wan"),
        ("name = \"a b\"\n", "1:8", "a name has"),
        ("listen = [\"nowhere\"]\n", "1:10", "expected PORT, IP"),
        ("name = \"x\nlisten = []\n", "1:10", ""),
    ] {
        std::fs::write(&file, text).unwrap();
        let output = env.run_daemon_unnamed("alpha").await.exits(2);
        let output = output.assert_stderr(&error_prefix(at)).assert_stderr(expected);
        if text.contains("nmae") {
            output.assert_stderr("try: name = ");
        }
    }

    std::fs::write(&file, [0xff, 0xfe]).unwrap();
    env.run_daemon_unnamed("alpha").await.exits(2).assert_stderr("config.toml");

    std::fs::remove_file(&file).unwrap();
    let output = env.run_daemon("alpha", &["--config", "missing.toml"]).await.exits(2);
    output.assert_stderr("there is no file missing.toml");

    env.run_daemon("alpha", &["--listen", "nowhere"]).await.exits(2).assert_stderr("expected PORT, IP");
    env.run_daemon("alpha", &["--log", "chinwag=loud"]).await.exits(2).assert_stderr("not a log filter");
    env.run_daemon("alpha", &["--lisen", "127.0.0.1:0"]).await.exits(2).assert_stderr("--listen");
}

#[tokio::test]
async fn flag_overrides_the_config_file() {
    let env = TestEnv::new();
    std::fs::create_dir(env.data_dir("alpha")).unwrap();
    std::fs::write(env.data_dir("alpha").join("config.toml"), "name = \"filed\"\nprofile = \"fast\"\n")
        .unwrap();
    let alpha = env.start("alpha").await;
    assert_eq!(alpha.status().await.name, "alpha");
}

#[tokio::test]
async fn damaged_key_or_credential_files_are_reported_and_left_unchanged() {
    let env = TestEnv::new();
    for (file, text, expected) in [
        ("identity.key", "not hexadecimal", "is not a key"),
        ("overlay.toml", "name = \"home\"\n", "overlay.toml is damaged"),
        ("overlay.toml", "\u{0}\u{1}\u{2}", "overlay.toml is damaged"),
    ] {
        env.init("alpha", "home").await;
        let path = env.data_dir("alpha").join(file);
        std::fs::write(&path, text).unwrap();
        env.run_daemon("alpha", &["--listen", "127.0.0.1:0"]).await.exits(4).assert_stderr(expected);
        assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
        std::fs::remove_dir_all(env.data_dir("alpha")).unwrap();
    }
}

#[tokio::test]
async fn world_writable_runtime_directory_is_refused() {
    use std::os::unix::fs::PermissionsExt as _;
    let env = TestEnv::new();
    std::fs::set_permissions(env.runtime(), std::fs::Permissions::from_mode(0o777)).unwrap();
    let output = env.run_daemon("alpha", &[]).await.exits(4);
    output.assert_stderr("is open to other users (mode 777)").assert_stderr("try: chmod 700 ");
    env.run("status").await.exits(4).assert_stderr("is open to other users");
}
