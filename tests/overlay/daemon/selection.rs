//! The daemon that a command means, on a machine with several users and the system service. Skipped without
//! root.

mod machine;
mod table;
mod watch;

use machine::Machine;
use machine::Owner::{Ada, Eve, Root, Service};
use machine::State::{Running, Stopped};

#[tokio::test]
async fn root_never_reaches_another_users_daemon_while_the_service_restarts() {
    let Some(mut machine) = Machine::boot() else { return };
    machine.set(Service, Running).await;
    machine.set(Eve, Running).await;

    let watch = machine.start_watch("root", "").await;
    watch.assert_stays_through_restart(&mut machine, Service).await;

    machine.set(Service, Stopped).await;
    for line in ["set secret value", "evict eve --root", "up", "restart", "init new", "doctor --reach"] {
        let output = machine.sh(&format!("root chinwag {line}")).await;
        output.exits(3).assert_stderr("try: sudo systemctl start chinwag");
    }
    machine.sh("root chinwag autostart on").await.exits(4).assert_stderr("sudo systemctl enable chinwag");
    let doctor = machine.sh("root chinwag doctor").await.exits(1);
    assert!(doctor.out.contains("try: sudo systemctl start chinwag"), "{doctor:?}");
    assert!(machine.sh("root chinwag logs").await.exits(0).out.contains("name=service"));

    // Neither a flag nor the lack of any member leads to that user.
    machine.remove(Service).await;
    for flags in ["", "-n eve", "--overlay eve"] {
        machine.sh(&format!("root chinwag {flags} set secret value")).await.exits(3);
    }
    for words in ["-n ''", "get ''"] {
        let complete = "root CHINWAG_COMPLETE=fish chinwag -- chinwag";
        let offered = machine.sh(&format!("{complete} {words}")).await.exits(0).out;
        assert!(!offered.contains("eve\t") && !offered.contains("owner\t"), "{offered}");
    }
    let by_socket = machine.sh("root chinwag --socket /run/user/60003/chinwag/eve.sock keys").await;
    assert_eq!(by_socket.exits(0).out, "owner\n");
}

#[tokio::test]
async fn sudo_sets_up_the_packaged_service_and_never_hides_it() {
    let Some(mut machine) = Machine::boot() else { return };
    machine.set(Ada, Running).await;
    machine.start(Service).await;
    // Root has no session, so its runtime directory would be the one that Eve has made.
    machine.sh("rm -r /run/user/0; eve mkdir /tmp/chinwag-0").await.exits(0);

    for line in ["set lunch pizza", "leave"] {
        machine.sh(&format!("sudo chinwag {line}")).await.exits(4).assert_stderr("chinwag -n ada …");
    }
    assert_eq!(machine.sh("sudo chinwag -n ada get owner").await.exits(0).out.trim(), "ada");

    machine.sh("sudo chinwag init home; sudo chinwag status; sudo chinwag set lunch pizza").await.exits(0);
    machine.sh("test -e /var/lib/chinwag/overlay.toml").await.exits(0);
    let up = machine.sh("sudo chinwag up").await.exits(0);
    assert!(up.out.contains("service is already running"), "{up:?}");
    for line in ["-n new up", "-n new init work"] {
        machine
            .sh(&format!("sudo chinwag {line}"))
            .await
            .exits(4)
            .assert_stderr("would hide the system service");
    }
    machine.sh(&format!("test ! -e {}", Root.data())).await.exits(0);

    // A further daemon of root doesn't change what is meant either.
    machine.sh("install -d -m 700 /run/user/0; sudo chinwag -n new up --data new").await.exits(0);
    assert_eq!(machine.sh("sudo chinwag get lunch").await.exits(0).out.trim(), "pizza");
}

#[tokio::test]
async fn the_service_is_still_meant_after_its_member_has_left() {
    let Some(mut machine) = Machine::boot() else { return };
    machine.set(Service, Running).await;
    machine.set(Ada, Running).await;
    machine.sh("sudo chinwag leave --force").await.exits(0);

    for line in ["leave --force", "set secret value", "init new", "join $(ada chinwag invite)", "up"] {
        let output = machine.sh(&format!("sudo chinwag {line}")).await;
        output.exits(3).assert_stderr("try: sudo systemctl start chinwag");
    }
    machine.sh(&format!("test ! -e {}", Root.data())).await.exits(0);
    assert_eq!(machine.sh("ada chinwag keys").await.exits(0).out, "owner\n");
}

#[tokio::test]
async fn a_name_that_two_users_have_means_the_same_daemon_while_that_is_stopped() {
    let Some(mut machine) = Machine::boot() else { return };
    machine.sh("ada chinwag -n service init ada; ada chinwag set owner ada").await.exits(0);
    machine.start(Service).await;
    machine.sh("sudo chinwag set k v").await.exits(4).assert_stderr("chinwag --overlay ada …");

    machine.set(Service, Running).await;
    machine.set(Service, Stopped).await;
    let output = machine.sh("sudo chinwag -n service get owner").await.exits(3);
    assert!(!output.err.contains("-n selects"), "{output:?}");
    // With `sudo -E`, root's default directory is the caller's.
    let output = machine.sh("sudo HOME=/run/home/ada chinwag get owner").await;
    output.exits(3).assert_stderr("the system service is not running");
    assert_eq!(machine.sh("sudo chinwag --overlay ada get owner").await.exits(0).out.trim(), "ada");

    // A mistake in its configuration may be why the service is stopped.
    machine.sh("echo 'lisen = 1' >/var/lib/chinwag/config.toml").await.exits(0);
    machine.sh("sudo chinwag -n service get owner").await.exits(3);
}

#[tokio::test]
async fn a_watch_ignores_another_user_who_takes_over_its_socket_and_data_directory() {
    let Some(machine) = Machine::boot() else { return };
    let start = |user: &str| {
        let chinwag =
            format!("{user} CHINWAG_RUNTIME_DIR=/tmp/shared/run CHINWAG_DATA=/tmp/shared/data chinwag");
        format!("{chinwag} -n one init home; {chinwag} set owner {user}")
    };
    machine.sh(&start("ada")).await.exits(0);
    let by_variable = machine.start_watch("root CHINWAG_RUNTIME_DIR=/tmp/shared/run", "").await;
    let by_socket = machine.start_watch("root", "--socket /tmp/shared/run/one.sock").await;
    for watch in [&by_variable, &by_socket] {
        watch.wait_for(&machine, "ada").await;
    }

    machine.sh("root chinwag --socket /tmp/shared/run/one.sock down; rm -r /tmp/shared").await.exits(0);
    machine.sh(&start("eve")).await.exits(0);
    for watch in [&by_variable, &by_socket] {
        watch.assert_keeps(&machine, "ada").await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_lab_works_beside_the_service() {
    let Some(mut machine) = Machine::boot() else { return };
    machine.set(Service, Running).await;

    for user in ["root", "ada"] {
        machine.sh(&format!("({user} chinwag lab 2) >{user}.log 2>&1 &")).await.exits(0);
        machine.wait_for_text(&format!("{user}.log"), "chinwag lab heal").await;
        for line in [
            "-n alpha set greeting hello --wait all",
            "lab cut beta",
            "lab heal",
            "-n beta down",
            "-n beta up",
            "-n beta get greeting",
        ] {
            machine.sh(&format!("{user} chinwag {line}")).await.exits(0);
        }
    }

    assert_eq!(machine.sh("root chinwag keys").await.exits(0).out, "owner\n");
    assert!(machine.sh("root chinwag up").await.exits(0).out.contains("service is already running"));
    assert!(machine.sh("ada chinwag -n own up").await.exits(0).out.contains("own is running"));
}
