//! Letters through two folders that a real Syncthing keeps equal.

use super::wait_for_letters;
use chinwag_harness::settings::has_programs;
use chinwag_harness::{Daemon, TestEnv, run_to_exit};
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;

struct Device {
    home: PathBuf,
    id: String,
    config_version: String,
    address: SocketAddr,
}

impl Device {
    async fn new(env: &TestEnv, name: &str) -> Self {
        let home = env.path().join(format!("sync-{name}"));
        let mut command = env.command("syncthing");
        command.args(["generate", "--home"]).arg(&home);
        run_to_exit(command).await.exits(0);
        fs::create_dir_all(home.join("files/.stfolder")).unwrap();

        let config = fs::read_to_string(home.join("config.xml")).unwrap();
        let attribute = |start| config.split(start).nth(1).unwrap().split('"').nth(1).unwrap().to_owned();
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        Device {
            home,
            id: attribute("<device id="),
            config_version: attribute("<configuration version="),
            address,
        }
    }

    /// The process reaches only `peer`, on loopback.
    fn start(&self, env: &TestEnv, name: &str, peer: &Device) -> Daemon {
        let off = [
            "globalAnnounceEnabled",
            "localAnnounceEnabled",
            "relaysEnabled",
            "natEnabled",
            "crashReportingEnabled",
        ];
        let off = off.map(|option| format!("<{option}>false</{option}>")).concat();
        let Device { home, config_version, address, .. } = self;
        let config = format!(
            r#"<configuration version="{config_version}">
  <folder id="f" path="{}/files" rescanIntervalS="1" fsWatcherEnabled="false"><device id="{}"/></folder>
  <device id="{1}"><address>tcp://{}</address></device>
  <gui enabled="false"/>
  <options>
    <listenAddress>tcp://{address}</listenAddress>{off}<urAccepted>-1</urAccepted>
    <autoUpgradeIntervalH>0</autoUpgradeIntervalH><stunKeepaliveStartS>0</stunKeepaliveStartS>
  </options>
</configuration>"#,
            home.display(),
            peer.id,
            peer.address,
        );
        fs::write(home.join("config.xml"), config).unwrap();
        let mut command = env.command("syncthing");
        command.args(["serve", "--no-browser", "--no-restart", "--no-upgrade", "--home"]).arg(home);
        // Otherwise the process only supervises a child that does the work.
        command.env("STMONITORED", "1");
        Daemon::spawn(env, name, command, &[])
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn writes_of_each_type_arrive_through_syncthing_in_an_overlay_without_keys() {
    if !has_programs(&["syncthing"]) {
        return;
    }
    let env = TestEnv::new();
    let devices = [Device::new(&env, "ada").await, Device::new(&env, "bob").await];
    let _processes =
        [devices[0].start(&env, "first", &devices[1]), devices[1].start(&env, "second", &devices[0])];
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    let mut said = String::new();
    for name in ["ada", "bob"] {
        let output = env.run(&format!("-n {name} mail folder sync-{name}/files")).await.exits(0);
        said += &(output.out + &output.err);
    }
    wait_for_letters(&devices[0].home, "note", 2).await;

    bob.pause();
    for line in ["set old x", "set todo milk", "sadd guests cleo", "incr visits", "del old"] {
        said += &env.run(&format!("-n ada {line} --wait sent")).await.exits(0).out;
    }
    said += &env.run("-n ada status").await.out;
    // Otherwise bob would read the writes from his socket.
    let mut daemons = [ada, bob];
    daemons.iter_mut().for_each(Daemon::kill_9);

    let [_, bob] = &mut daemons;
    bob.restart().await;
    bob.wait_for_events("write.received", 5).await;
    bob.wait_for_events("converged.known", 1).await;
    for (key, value) in [("todo", "milk"), ("guests", "cleo"), ("visits", "1")] {
        assert_eq!(env.run(&format!("-n bob get {key}")).await.exits(0).out.trim(), value);
    }
    env.run("-n bob get old").await.exits(1);
    said += &env.run("-n bob status").await.out;
    assert!(said.contains("once that folder is synced") && !said.contains("lid"), "{said}");
}
