//! Five simulated machines and their network: a namespace with a TUN device for each, and a [`Router`] that
//! holds the other ends.
//!
//! Each device is created outside and then moved into its namespace. The test keeps its file descriptor, so
//! the router needs no privileges in the namespace, and is an ordinary thread of the test.

use super::recorder::Recorder;
use super::router::{Link, MTU, Router, Stats};
use chinwag_harness::namespace::Namespace;
use chinwag_harness::settings::skip;
use chinwag_harness::{Daemon, TestEnv, wait_converged};
use chinwag_sim::observation::Host;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicUsize, Ordering};
use tun_rs::{DeviceBuilder, SyncDevice};

pub(crate) const MACHINES: usize = 5;
pub(crate) const ALL: [usize; MACHINES] = [0, 1, 2, 3, 4];
pub(crate) const NAMES: [&str; MACHINES] = ["alpha", "beta", "gamma", "delta", "epsilon"];
const TUN: &str = "/dev/net/tun";

/// Five machines that reach each other only through the router.
#[derive(Debug)]
pub(crate) struct Net {
    // Declared first so that it is dropped first: devices must be closed before their namespaces are removed.
    router: Router,
    machines: Vec<Namespace>,
}

impl Net {
    /// Creates a network without delay, loss or cuts. Returns `None` and prints the reason if this machine
    /// can't create one.
    ///
    /// # Panics
    ///
    /// If the network can't be created although the test must not be skipped: as root in CI.
    pub(crate) fn new(seed: u64) -> Option<Self> {
        Self::with_machines(MACHINES, seed)
    }

    /// Like [`Net::new`], with another number of machines.
    pub(crate) fn with_machines(count: usize, seed: u64) -> Option<Self> {
        Self::build(count, seed).inspect_err(|why| skip(why)).ok()
    }

    fn build(count: usize, seed: u64) -> Result<Self, String> {
        let mut machines = Vec::new();
        let mut devices = Vec::new();
        for n in 0..count {
            let machine = Namespace::new("machine")?;
            devices.push(attach_tun(&machine, Self::address(n))?);
            machines.push(machine);
        }
        Ok(Net { router: Router::new(devices, seed), machines })
    }

    pub(crate) fn address(machine: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, machine as u8 + 1)
    }

    /// Changes the links from each machine in `from` to each in `to`.
    pub(crate) fn change(&self, from: &[usize], to: &[usize], change: impl Fn(&mut Link)) {
        pairs(from, to).for_each(|(from, to)| self.router.change(from, to, &change));
    }

    pub(crate) fn change_all(&self, change: impl Fn(&mut Link)) {
        let all = Vec::from_iter(0..self.machines.len());
        self.change(&all, &all, change);
    }

    pub(crate) fn limit_downlink(&self, machine: usize, kbit: u32) {
        self.router.limit_downlink(machine, kbit);
    }

    pub(crate) fn limit_uplink(&self, machine: usize, kbit: u32) {
        self.router.limit_uplink(machine, kbit);
    }

    /// Cuts the links from each machine in `from` to each in `to`.
    pub(crate) fn cut(&self, from: &[usize], to: &[usize], recorder: &Recorder) {
        for (from, to) in pairs(from, to) {
            recorder.record_cut(from, to);
            self.router.change(from, to, |link| link.cut = true);
        }
    }

    /// Restores the links from each machine in `from` to each machine in `to`.
    pub(crate) fn heal(&self, from: &[usize], to: &[usize], recorder: &Recorder) {
        for (from, to) in pairs(from, to) {
            self.router.change(from, to, |link| link.cut = false);
            recorder.record_heal(from, to);
        }
    }

    /// The bytes that have crossed the slow line of [`Net::limit_downlink`], with all headers.
    pub(crate) fn downlink_bytes(&self) -> usize {
        self.router.downlink_bytes()
    }

    /// The same for [`Net::limit_uplink`].
    pub(crate) fn uplink_bytes(&self) -> usize {
        self.router.uplink_bytes()
    }

    pub(crate) fn stats(&self) -> Stats {
        self.router.stats()
    }

    /// The command prefix that runs a program on a machine.
    pub(crate) fn command_prefix(&self, machine: usize) -> [&str; 4] {
        self.machines[machine].command_prefix()
    }

    pub(crate) async fn start(&self, env: &TestEnv, machine: usize, first_start_flags: &[&str]) -> Daemon {
        let address = Self::address(machine);
        // Some machines use one transport only, so that both are tested.
        let listen = match machine {
            0 => format!("{address}:7171"),
            1 | 2 => format!("/ip4/{address}/tcp/7171"),
            _ => format!("/ip4/{address}/udp/7171/quic-v1"),
        };
        let program = self.command_prefix(machine);
        env.start_under(&program, NAMES[machine], &["--listen", &listen, "--mdns=off"], first_start_flags)
            .await
    }

    /// Starts an overlay of all machines, and waits until it has converged.
    pub(crate) async fn overlay(&self, env: &TestEnv, recorder: &Recorder) -> [Daemon; MACHINES] {
        ALL.iter().for_each(|machine| recorder.record_start(Host(*machine as u32)));
        env.init(NAMES[0], "home").await;
        let mut daemons = vec![self.start(env, 0, &[]).await];
        for machine in 1..MACHINES {
            let token = daemons[0].invite().await;
            daemons.push(self.start(env, machine, &["--join", &token]).await);
        }
        wait_converged(&daemons.iter().collect::<Vec<_>>()).await;
        daemons.try_into().unwrap()
    }
}

/// All pairs of different machines.
fn pairs(from: &[usize], to: &[usize]) -> impl Iterator<Item = (usize, usize)> {
    from.iter().flat_map(|&from| to.iter().map(move |&to| (from, to))).filter(|(from, to)| from != to)
}

/// Creates a machine's device `wan` and its address. Returns the network's end of the device.
pub(crate) fn attach_tun(machine: &Namespace, address: Ipv4Addr) -> Result<SyncDevice, String> {
    // Interface names have at most 15 bytes, and this name must be unique on the host for a moment.
    static DEVICES: AtomicUsize = AtomicUsize::new(0);
    let name = format!("cw{}t{}", std::process::id(), DEVICES.fetch_add(1, Ordering::Relaxed));
    let device = DeviceBuilder::new().name(&name).enable(false).build_sync();
    let device = device.map_err(|error| format!("{TUN}: {error}"))?;
    device.set_nonblocking(true).map_err(|error| error.to_string())?;
    chinwag_harness::namespace::ip(&["link", "set", &name, "netns", machine.name(), "name", "wan"])?;
    machine.ip(&["addr", "add", &format!("{address}/24"), "dev", "wan"])?;
    machine.ip(&["link", "set", "wan", "mtu", &MTU.to_string(), "up"])?;
    Ok(device)
}
