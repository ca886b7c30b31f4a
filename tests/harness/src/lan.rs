//! A local network of namespaces on one switch, which needs root.

use crate::namespace::Namespace;
use crate::{Daemon, TestEnv, settings};

/// A switch, and machines plugged into it.
#[derive(Debug)]
pub struct Lan {
    switch: Namespace,
    pub machines: Vec<Namespace>,
}

impl Lan {
    /// Creates a switch with this many machines, without addresses.
    /// Returns `None` and prints the reason if that fails.
    pub fn new(machines: usize) -> Option<Self> {
        let made = Self::build(machines);
        if let Err(why) = &made {
            settings::skip(&format!("no network can be built of namespaces: {why}"));
        }
        made.ok()
    }

    fn build(machines: usize) -> Result<Self, String> {
        let mut lan = Lan { switch: Namespace::new("switch")?, machines: Vec::new() };
        lan.switch.ip(&["link", "add", "br0", "type", "bridge"])?;
        lan.switch.ip(&["link", "set", "br0", "up"])?;
        for n in 0..machines {
            let machine = Namespace::new("machine")?;
            let port = format!("port{n}");
            let pair = ["type", "veth", "peer", "name", "eth0", "netns", machine.name()];
            lan.switch.ip(&[&["link", "add", &port], &pair[..]].concat())?;
            lan.switch.ip(&["link", "set", &port, "master", "br0", "up"])?;
            machine.ip(&["link", "set", "eth0", "up"])?;
            lan.machines.push(machine);
        }
        Ok(lan)
    }

    /// Replaces the addresses of a machine with `address`.
    pub fn address(&self, machine: usize, address: &str) {
        let namespace = &self.machines[machine];
        let family = if address.contains(':') { "-6" } else { "-4" };
        namespace.ip(&[family, "addr", "flush", "dev", "eth0", "scope", "global"]).unwrap();
        let mut add = vec!["addr", "add", address, "dev", "eth0"];
        if family == "-6" {
            add.push("nodad");
        }
        namespace.ip(&add).unwrap();
    }

    /// From now on the switch drops packets of more than `bytes` and reports nothing,
    /// as some VPN and PPPoE links do.
    pub fn drop_larger_than(&self, bytes: u32) {
        for (n, machine) in self.machines.iter().enumerate() {
            self.switch.ip(&["link", "set", &format!("port{n}"), "mtu", &bytes.to_string()]).unwrap();
            // Disables segmentation offload, so that packets have their real size.
            machine.ip(&["link", "set", "eth0", "gso_max_segs", "1"]).unwrap();
        }
    }

    /// Whether the switch forwards a machine's packets. The machine notices no change of its link.
    pub fn set_forwarding(&self, machine: usize, forwards: bool) {
        let master = if forwards { "master br0" } else { "nomaster" };
        self.switch.run(&format!("ip link set port{machine} {master}")).unwrap();
    }

    /// Limits all packets to a machine together, as a throttled mobile plan does.
    pub fn limit_downlink(&self, machine: usize, kbit: u64) {
        let limit = format!("tbf rate {kbit}kbit burst 3200 limit 18000");
        self.switch.run(&format!("tc qdisc replace dev port{machine} root {limit}")).unwrap();
    }

    /// Keeps a machine from reaching other isolated ones, like a client of a hotel's Wi-Fi.
    pub fn isolate(&self, machine: usize) {
        self.switch.run(&format!("bridge link set dev port{machine} isolated on")).unwrap();
    }

    pub fn command_prefix(&self, machine: usize) -> [&str; 4] {
        self.machines[machine].command_prefix()
    }
}

/// Two machines, 192.168.77.1 and 192.168.77.2.
pub fn home_network() -> Option<Lan> {
    let lan = Lan::new(2)?;
    lan.address(0, "192.168.77.1/24");
    lan.address(1, "192.168.77.2/24");
    Some(lan)
}

/// Limits the packets that a machine sends to `rate`, in the notation of `tc`.
pub fn limit_rate(machine: &Namespace, rate: &str) {
    machine.ip(&["link", "set", "eth0", "gso_max_segs", "1"]).unwrap();
    machine.run(&format!("tc qdisc add dev eth0 root tbf rate {rate} burst 4k latency 1s")).unwrap();
}

impl TestEnv {
    /// Starts a member on the machine with this command prefix. Without an inviter, it founds the overlay.
    pub async fn start_on(
        &self,
        machine: [&str; 4],
        name: &str,
        inviter: Option<&Daemon>,
        flags: &[&str],
    ) -> Daemon {
        let flags = [flags, &["--mdns=off", "--port-mapping=off"]].concat();
        let Some(inviter) = inviter else {
            return self.start_under(&machine, name, &flags, &["--init", "home"]).await;
        };
        let daemon = self.start_under(&machine, name, &flags, &["--join", &inviter.invite().await]).await;
        daemon.wait_for_events("converged", 1).await;
        daemon
    }
}
