//! Rules of macOS, which the library `macos.c` gives to a process on Linux.

use chinwag_harness::settings::has_programs;
use chinwag_harness::{LOOPBACK, TestEnv, process, run_to_exit};
use std::fs;
use std::os::unix::net::UnixStream;

/// Compiles the library, and returns its path.
fn macos_library(env: &TestEnv) -> Option<String> {
    if !has_programs(&["cc"]) {
        return None;
    }
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/daemon/macos.c");
    let library = env.path().join("macos.so").display().to_string();
    let status = process::build_tool("cc").args(["-shared", "-fPIC", source, "-o", &library]).status();
    assert!(status.unwrap().success());
    Some(library)
}

#[tokio::test]
async fn a_client_that_has_closed_is_not_logged_as_another_user() {
    let env = TestEnv::new();
    let Some(library) = macos_library(&env) else { return };
    let program = ["/usr/bin/env", &format!("LD_PRELOAD={library}")];
    let ada = env.start_under(&program, "ada", &["--listen", LOOPBACK], &["--init", "home"]).await;

    // The pause makes sure that the client has closed before the daemon accepts it.
    ada.pause();
    drop(UnixStream::connect(ada.client.socket()).unwrap());
    ada.resume();
    env.run_all("ada", &["set k v", "get k", "get k"]).await;
    assert!(ada.events("api.refused").is_empty(), "{}", ada.log());
}

#[tokio::test]
async fn files_are_written_to_a_share_that_refuses_a_full_sync() {
    let env = TestEnv::new();
    let Some(library) = macos_library(&env) else { return };
    let [_ada] = env.overlay(["ada"]).await;
    fs::create_dir(env.path().join("share")).unwrap();
    fs::create_dir(env.path().join("notes")).unwrap();
    fs::write(env.path().join("notes/thesis"), "text").unwrap();
    env.run_all("ada", &["set lunch pizza", "file put notes/thesis", "file put notes"]).await;

    for (line, file, expected) in [
        ("file get thesis -o share/thesis", "thesis", "text"),
        ("file get notes -o share/notes", "notes/thesis", "text"),
        ("get lunch -o share/lunch", "lunch", "pizza"),
        ("get lunch -o share/thesis", "thesis", "pizza"),
        ("data export -o share/export", "export", "pizza"),
    ] {
        let mut command = env.chinwag();
        command.env("LD_PRELOAD", &library).args(line.split(' '));
        run_to_exit(command).await.exits(0);
        assert!(
            fs::read_to_string(env.path().join("share").join(file)).unwrap().contains(expected),
            "{line}"
        );
    }

    // The store needs the full sync.
    let program = ["/usr/bin/env", &format!("LD_PRELOAD={library}")];
    assert_ne!(env.run_daemon_under(&program, "share").await.code, 0);
}
