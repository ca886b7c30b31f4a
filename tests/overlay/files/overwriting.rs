//! All commands that replace a user's file keep its access, and write a mounted file in place.

use chinwag_harness::settings::skip;
use chinwag_harness::{Daemon, TestEnv, run_to_exit, set};
use rustix::fs::{XattrFlags, getxattr, removexattr, setxattr};
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;

const OLD: &str = "# A longer text than the new one.\n";
const NEW: &str = "metered = true\n";
/// Scripts that give the file `$f` the line [`NEW`].
const WRITERS: [&str; 4] = [
    "chinwag get key -o $f",
    "chinwag file get config.toml -o $f",
    "chinwag watch key --to $f -- sh -c 'kill $PPID'",
    "chinwag config set metered on",
];
const ACL: &str = "system.posix_acl_access";
const USER: u32 = 1_000_000_007;

async fn start(env: &TestEnv) -> Daemon {
    let [ada] = env.overlay(["ada"]).await;
    ada.write(vec![set("key", NEW)]).await.unwrap();
    fs::write(env.path().join("config.toml"), NEW).unwrap();
    env.run("file put config.toml").await.exits(0);
    ada
}

async fn run(env: &TestEnv, shell: &[&str], script: &str) {
    let mut command = env.command(shell[0]);
    command.args(&shell[1..]).args(["-ec", script]).env("f", "ada/config.toml");
    run_to_exit(command).await.exits(0);
}

/// Linux's form of a list that lets the owner write, [`USER`] read, and no other user do anything.
fn access_control_list() -> Vec<u8> {
    let entries: [(u16, u16, u32); 5] = [(1, 6, !0), (2, 4, USER), (4, 0, !0), (16, 4, !0), (32, 0, !0)];
    let mut bytes = 2u32.to_le_bytes().to_vec();
    for (tag, permissions, id) in entries {
        bytes.extend(tag.to_le_bytes().into_iter().chain(permissions.to_le_bytes()).chain(id.to_le_bytes()));
    }
    bytes
}

fn attribute(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = [0u8; 256];
    getxattr(path, name, &mut value[..]).ok().map(|len| value[..len].to_vec())
}

#[tokio::test]
async fn a_replaced_file_keeps_its_access_control_list_and_attributes_but_no_privileges() {
    let env = TestEnv::new();
    let ada = start(&env).await;
    let path = ada.data.join("config.toml");
    let add = |path: &Path, name, value: &[u8]| setxattr(path, name, value, XattrFlags::empty());
    if add(&ada.data, "user.colour", b"red").is_err() {
        return skip("the file system has no extended attributes");
    }
    for writer in WRITERS {
        fs::write(&path, OLD).unwrap();
        // Only root may do these two.
        let _ = chown(&path, None, Some(USER));
        let capability = [0x0200_0000u32, 1 << 13, 0, 0, 0].map(u32::to_le_bytes).concat();
        let _ = add(&path, "security.capability", &capability);
        fs::set_permissions(&path, Permissions::from_mode(0o4600)).unwrap();
        add(&path, ACL, &access_control_list()).unwrap();
        add(&path, "user.colour", b"red").unwrap();
        let before = path.metadata().unwrap();
        run(&env, &["sh"], writer).await;
        let after = path.metadata().unwrap();
        assert!(fs::read_to_string(&path).unwrap().contains(NEW), "{writer}");
        assert_eq!((after.mode() & 0o7777, after.gid()), (0o640, before.gid()), "{writer}");
        assert_ne!(after.ino(), before.ino(), "{writer} is not atomic");
        assert_eq!(
            [ACL, "user.colour", "security.capability"].map(|name| attribute(&path, name)),
            [Some(access_control_list()), Some(b"red".to_vec()), None],
            "{writer}"
        );
    }

    // A file without a list doesn't get the one that new files in its directory get.
    removexattr(&path, ACL).unwrap();
    add(&ada.data, "system.posix_acl_default", &access_control_list()).unwrap();
    fs::write(&path, OLD).unwrap();
    run(&env, &["sh"], WRITERS[0]).await;
    assert_eq!(attribute(&path, ACL), None);
}

#[tokio::test]
async fn a_file_that_is_mounted_by_itself_is_written_in_place() {
    let env = TestEnv::new();
    let unshare = ["unshare", "--mount", "sh"];
    if !env.command(unshare[0]).args([unshare[1], "true"]).output().is_ok_and(|it| it.status.success()) {
        return skip("no mount namespace can be made");
    }
    let ada = start(&env).await;
    fs::write(ada.data.join("config.toml"), "").unwrap();
    let outside = env.path().join("outside");
    // As in a container whose other files are read-only.
    let read_only = "mkdir ro; : >ro/f; mount --bind -o ro ro ro; f=ro/f; export TMPDIR=$PWD;";
    for (before, writer) in WRITERS.map(|writer| ("", writer)).into_iter().chain([(read_only, WRITERS[2])]) {
        fs::write(&outside, OLD).unwrap();
        fs::set_permissions(&outside, Permissions::from_mode(0o4644)).unwrap();
        run(&env, &unshare, &format!("{before} mount --bind outside $f; {writer}")).await;
        let text = fs::read_to_string(&outside).unwrap();
        assert!(text == NEW || writer.contains("config set") && text.contains(NEW), "{writer}: {text}");
        assert_eq!(outside.metadata().unwrap().mode() & 0o7777, 0o644, "{writer}");
    }
    let kept = "grep -q longer ada/.config.toml.*~ && grep -q longer .f.*~";
    run(&env, &["sh"], kept).await;
}

#[tokio::test]
async fn a_document_of_keys_is_private_and_stays_after_a_refusal() {
    let env = TestEnv::new();
    let ada = env.start_founder("ada").await;
    let file = env.path().join("app.env");
    ada.write(vec![chinwag_harness::set("cfg/password", "hunter2")]).await.unwrap();
    env.run("keys cfg/ --format env --upper -o app.env").await.exits(0);
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&file.metadata().unwrap()) & 0o777, 0o600);

    ada.write(vec![chinwag_harness::set("cfg/path", "/tmp")]).await.unwrap();
    env.run("keys cfg/ --format env --upper -o app.env").await.exits(1).assert_stderr("cfg/path");
    env.run("keys mistyped/ --format env -o app.env").await.exits(1);
    assert_eq!(std::fs::read_to_string(file).unwrap(), "PASSWORD=\"hunter2\"\n");
}
