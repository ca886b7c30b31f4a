//! The daemon obeys no file that another user could have written, and a command writes to no file that
//! another user has planted. Skipped without root.

use chinwag_harness::settings::can_run;
use chinwag_harness::{CmdOutput, TestEnv, program, run_to_exit};
use std::os::unix::fs::PermissionsExt as _;

const REFUSAL: &str = "because another user could write to it";
/// Shell functions that run a command as the daemon's user, and as the attacker.
const USERS: &str = "
    ada() {
        setpriv --reuid 60001 --regid 60001 --clear-groups \
            env HOME=$PWD/ada XDG_DATA_HOME=$PWD/ada XDG_CONFIG_HOME=$PWD/ada CHINWAG_RUNTIME_DIR=$PWD/ada/run \"$@\"
    }
    mallory() { setpriv --reuid 60002 --regid 60002 --clear-groups \"$@\"; }
    export CHINWAG_LISTEN=127.0.0.1:0
    umask 022";

/// A machine with the sticky directory `shared`, and the program where all users can run it.
struct Machine(TestEnv);

impl Machine {
    async fn new() -> Option<Self> {
        if !can_run("setpriv --reuid 60001 --regid 60001 --clear-groups true") {
            return None;
        }
        let machine = Machine(TestEnv::new());
        std::fs::set_permissions(machine.0.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
        machine
            .sh("install -m 755 \"$0\" chinwag; mkdir -m 1777 shared; install -d -o 60001 ada")
            .await
            .exits(0);
        Some(machine)
    }

    async fn sh(&self, script: &str) -> CmdOutput {
        let mut command = self.0.command("sh");
        command.args(["-ec", &format!("{USERS}\n{script}")]).arg(program());
        command.current_dir(self.0.path());
        run_to_exit(command).await
    }

    /// Checks that a command is refused, advises no `chown`, and changes nothing in `shared`.
    async fn assert_refused(&self, command: &str) -> CmdOutput {
        let list = async || self.sh("ls -lR --full-time shared").await.exits(0).out;
        let before = list().await;
        let output = self.sh(command).await.exits(4).assert_stderr(REFUSAL);
        assert!(!output.err.contains("chown"), "{}", output.err);
        assert_eq!(list().await, before, "{command}");
        output
    }
}

/// Stops the daemon of ada, also after a failed assertion.
struct DownOnDrop<'a>(&'a Machine);

impl Drop for DownOnDrop<'_> {
    fn drop(&mut self) {
        let _ = self.0.0.command("sh").args(["-c", &format!("{USERS}\nada ./chinwag down")]).output();
    }
}

#[tokio::test]
async fn no_start_uses_a_data_directory_that_another_user_has_made() {
    let Some(machine) = Machine::new().await else { return };
    // Reading these settings would block.
    machine.sh("mallory mkdir -m 777 shared/data; mallory mkfifo shared/data/config.toml").await.exits(0);

    for user in ["ada", ""] {
        for command in ["daemon --init home", "up --mdns off", "init home"] {
            let refused =
                machine.assert_refused(&format!("{user} ./chinwag {command} --data shared/data")).await;
            refused.assert_stderr("as user 60002");
        }
        let doctor = machine.sh(&format!("{user} ./chinwag doctor --json --data shared/data")).await.exits(1);
        assert!(doctor.out.contains(REFUSAL), "{}", doctor.out);
    }
}

#[tokio::test]
async fn a_link_a_parent_and_a_file_of_another_user_are_refused() {
    let Some(machine) = Machine::new().await else { return };
    let planted = "
        mallory ln -s ../ada shared/link
        mallory mkdir -m 1777 shared/parent
        mallory touch shared/config.toml
        for file in config.toml services.json root.key.new; do
            ada mkdir -m 777 shared/with-$file
            mallory touch shared/with-$file/$file
            chmod 700 shared/with-$file
        done";
    machine.sh(planted).await.exits(0);

    for flags in [
        "--data shared/link",
        "--data shared/link --runtime-dir ada/run",
        "--data shared/parent/data",
        "--data shared/new --config shared/config.toml",
        "--data shared/with-config.toml",
        "--data shared/with-services.json",
        "--data shared/with-root.key.new",
    ] {
        machine.assert_refused(&format!("ada ./chinwag daemon {flags}")).await;
    }
}

#[tokio::test]
async fn the_hint_for_a_wrong_mode_makes_the_daemon_start() {
    let Some(machine) = Machine::new().await else { return };
    machine
        .sh("ada mkdir -m 777 shared/data; ada install -m 666 /dev/null shared/data/config.toml")
        .await
        .exits(0);

    let refused = machine.assert_refused("./chinwag up --data shared").await.assert_stderr("shared/chinwag");
    assert!(!refused.err.contains("chmod"), "other users need that directory: {}", refused.err);

    for _ in ["the directory", "the file"] {
        let refused = machine.assert_refused("ada ./chinwag up --data shared/data").await;
        let hint = refused.err.lines().find(|line| line.contains("read shared/data/config.toml")).unwrap();
        machine.sh(&format!("ada {}", &hint[hint.find("chmod").unwrap()..])).await.exits(0);
    }
    machine.sh("ada ./chinwag up --data shared/data; ada ./chinwag down").await.exits(0);
}

#[tokio::test]
async fn the_directories_of_containers_and_services_are_accepted() {
    let Some(machine) = Machine::new().await else { return };
    if !can_run("unshare --mount setpriv --reuid 60001 unshare --map-current-user true") {
        return;
    }
    machine.sh("mkdir -m 777 volume; install -d -m 2770 -g 60001 group; touch config.toml").await.exits(0);
    machine.assert_refused("ada ./chinwag up --data volume/data").await;

    for start in [
        "ada ./chinwag up --data shared/data --config config.toml",
        "ada ./chinwag up --data group",
        "ada unshare --map-current-user ./chinwag up --data shared/data --config /dev/null",
    ] {
        machine.sh(&format!("{start}; ada ./chinwag down")).await.exits(0);
    }
    let in_volume = "mount --bind volume volume; ada ./chinwag up --data volume/data; ada ./chinwag down";
    machine.sh(&format!("unshare --mount sh -ec '{USERS}; {in_volume}'")).await.exits(0);

    // In a user namespace the attacker looks like root.
    machine.sh("mallory mkdir shared/etc; mallory touch shared/etc/config.toml").await.exits(0);
    machine
        .assert_refused("ada unshare --map-current-user ./chinwag up --config shared/etc/config.toml")
        .await;
}

#[tokio::test]
async fn a_lab_refuses_a_directory_or_a_link_of_another_user() {
    let Some(machine) = Machine::new().await else { return };
    machine.sh("mallory mkdir -m 777 shared/lab; mallory ln -s ../ada shared/link").await.exits(0);
    for dir in ["shared/lab", "shared/link"] {
        machine.assert_refused(&format!("ada ./chinwag lab --dir {dir}")).await;
    }
}

#[tokio::test]
async fn another_user_can_neither_read_nor_plant_an_invite_in_a_shared_directory() {
    let Some(machine) = Machine::new().await else { return };
    machine.sh("mallory install -m 666 /dev/null shared/invite.new").await.exits(0);
    let invite = machine.0.path().join("shared/invite");
    let flags = ["--listen", "127.0.0.1:0", "--init", "home", "--invite-to", invite.to_str().unwrap()];
    let _inviter = machine.0.start_with("alpha", &flags, &[]).await;
    machine.sh("until test -s shared/invite; do sleep 0.1; done").await.exits(0);
    assert_eq!(machine.sh("mallory cat shared/invite*").await.out, "");

    machine.sh("install -o 60002 -m 644 shared/invite shared/planted").await.exits(0);
    machine.assert_refused("ada ./chinwag daemon --join @shared/planted").await;
    let refused = machine.sh("ada ./chinwag daemon --init home --invite-to shared/planted").await;
    refused.exits(4).assert_stderr("belongs to user 60002");
}

#[tokio::test]
async fn the_socket_is_private_and_refuses_another_user_even_if_its_mode_is_opened() {
    let Some(machine) = Machine::new().await else { return };
    let alpha = machine.0.start_founder("alpha").await;
    let runtime = machine.0.runtime();
    let socket = runtime.join("alpha.sock");
    let modes = [&alpha.data, &socket].map(|path| path.metadata().unwrap().permissions().mode() & 0o777);
    assert_eq!(modes, [0o700, 0o600]);

    std::fs::set_permissions(runtime, std::fs::Permissions::from_mode(0o755)).unwrap();
    std::fs::set_permissions(&socket, std::fs::Permissions::from_mode(0o666)).unwrap();
    let write = machine.sh(&format!("ada ./chinwag --socket {} set k v", socket.display())).await;

    assert_ne!(write.code, 0, "{write:?}");
    alpha.wait_for_events("api.refused", 1).await;
    assert_eq!(alpha.status().await.keys, 0);
}

#[tokio::test]
async fn no_get_writes_to_a_name_that_another_user_has_planted_in_a_shared_directory() {
    let Some(machine) = Machine::new().await else { return };
    let _down = DownOnDrop(&machine);
    let prepare = "
        ada env CHINWAG_MDNS=off CHINWAG_PORT_MAPPING=off ./chinwag init home
        ada ./chinwag set password hunter2
        ada sh -c 'echo hunter2 >ada/key; echo mine >ada/thesis; ./chinwag file put ada/key'
        mallory install -m 666 /dev/null shared/file
        mallory mkfifo -m 666 shared/pipe
        mallory ln -s $PWD/ada/thesis shared/link
        mallory ln -s $PWD/ada shared/dir";
    machine.sh(prepare).await.exits(0);

    for name in ["file", "pipe", "link", "dir/thesis"] {
        for command in ["get password", "file get key"] {
            let refused = machine.sh(&format!("ada ./chinwag {command} -o shared/{name}")).await.exits(4);
            refused.assert_stderr("belongs to user 60002, in a directory that all users may write");
        }
    }
    assert_eq!(machine.sh("cat shared/file ada/thesis").await.exits(0).out, "mine\n");

    let allowed = "
        ada ln -s $PWD/ada/new shared/own
        ada ./chinwag get password -o shared/own
        ada ./chinwag get password -o shared/free
        ada sh -c './chinwag get password -o /dev/stdout | cat - ada/new shared/free'";
    assert_eq!(machine.sh(allowed).await.exits(0).out, "hunter2".repeat(3));

    // As with `sudo chinwag … >>/tmp/log`, the shell of another user has opened the file.
    let redirected = "
        echo first >shared/file
        ada ./chinwag get password -o /dev/stdout >>shared/file
        ada ./chinwag file get key -o /dev/stdout >>shared/file
        cat shared/file";
    assert_eq!(machine.sh(redirected).await.exits(0).out, "first\nhunter2hunter2\n");

    let followed = "
        { ada ./chinwag get password -o /dev/stdout; echo ' and more'; } >shared/file
        cat shared/file";
    assert_eq!(machine.sh(followed).await.exits(0).out, "hunter2 and more\n");
    let beside_a_note = "ada ./chinwag get password -o /dev/stderr 2>shared/file; cat shared/file";
    assert!(machine.sh(beside_a_note).await.exits(0).out.starts_with("hunter2"));
}
