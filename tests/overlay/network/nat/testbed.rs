//! An internet of network namespaces: servers, and routers with Linux's NAT and laptops behind them.
//!
//! Site `n` has the address 203.0.113.`n + 1` (RFC 5737). A round trip takes 60 ms between two routers, and
//! 30 ms to a server. All routers use 192.168.1.0/24, as many homes do. No namespace has a link to this
//! machine's network.

use crate::support::net::attach_tun;
use crate::support::router::Router;
use chinwag_harness::namespace::Namespace;
use chinwag_harness::settings::skip;
use chinwag_harness::{CmdOutput, Daemon, TestEnv};
use std::net::Ipv4Addr;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

/// One-way delay between a router and the backbone.
const ACCESS_DELAY: Duration = Duration::from_millis(15);
const HOME_SUBNET: &str = "192.168.1";

/// The kind of device that has a site's public address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Site {
    /// A host without a NAT.
    Server,
    /// A router whose NAT preserves source ports.
    EasyNat,
    /// A router whose NAT picks a random source port for each destination.
    HardNat,
    UdpBlocked,
}

pub(super) struct Internet {
    // Declared first so that it is dropped first: devices must be closed before their namespaces are removed.
    backbone: Router,
    sites: Vec<(Site, Arc<Namespace>)>,
    last_laptop: AtomicU8,
}

/// A machine with its daemon. Each has its own `TestEnv`, so that daemons share no runtime directory.
pub(super) struct Host {
    daemon: Daemon,
    env: TestEnv,
    machine: Arc<Namespace>,
    /// The last byte of the machine's private IPv4 address.
    number: u8,
}

impl Internet {
    /// Builds a network with these sites. Returns `None` and prints the reason if root, `/dev/net/tun` or
    /// nftables is missing.
    pub(super) fn new(sites: &[Site]) -> Option<Self> {
        Self::build(sites).inspect_err(|why| skip(why)).ok()
    }

    fn build(kinds: &[Site]) -> Result<Self, String> {
        let mut sites = Vec::new();
        let mut devices = Vec::new();
        for (n, &kind) in kinds.iter().enumerate() {
            let site = Namespace::new("site")?;
            devices.push(attach_tun(&site, Self::address(n))?);
            site.run("ip route add default dev wan")?;
            if kind != Site::Server {
                make_router(&site, kind)?;
            }
            sites.push((kind, Arc::new(site)));
        }
        let backbone = Router::new(devices, 1);
        let delay = |n: usize| if kinds[n] == Site::Server { Duration::ZERO } else { ACCESS_DELAY };
        for from in 0..kinds.len() {
            (0..kinds.len())
                .for_each(|to| backbone.change(from, to, |link| link.delay = delay(from) + delay(to)));
        }
        Ok(Internet { backbone, sites, last_laptop: AtomicU8::new(10) })
    }

    pub(super) fn address(site: usize) -> Ipv4Addr {
        Ipv4Addr::new(203, 0, 113, site as u8 + 1)
    }

    pub(super) fn site(&self, site: usize) -> &Arc<Namespace> {
        &self.sites[site].1
    }

    /// Drops all packets between two sites, or lets them pass again.
    pub(super) fn cut(&self, a: usize, b: usize, is_cut: bool) {
        self.backbone.change(a, b, |link| link.cut = is_cut);
        self.backbone.change(b, a, |link| link.cut = is_cut);
    }

    /// Empties a router's NAT table by taking its WAN interface down and up.
    pub(super) fn reset_nat(&self, site: usize) {
        for command in ["ip link set wan down", "ip link set wan up", "ip route add default dev wan"] {
            self.site(site).run(command).unwrap();
        }
    }

    /// Sets the silence after which a router forgets a flow of UDP.
    pub(super) fn set_udp_timeout(&self, site: usize, timeout: Duration) {
        for setting in ["nf_conntrack_udp_timeout", "nf_conntrack_udp_timeout_stream"] {
            let path = format!("/proc/sys/net/netfilter/{setting}");
            self.site(site).call_inside(|| std::fs::write(path, timeout.as_secs().to_string())).unwrap();
        }
    }

    /// The bytes of all IP packets that a site has sent and received, including those that its router drops.
    pub(super) fn wan_bytes(&self, site: usize) -> u64 {
        let devices =
            self.site(site).call_inside(|| std::fs::read_to_string("/proc/thread-self/net/dev")).unwrap();
        let line = devices.lines().find_map(|line| line.trim_start().strip_prefix("wan:")).unwrap();
        let counters: Vec<u64> = line.split_whitespace().map(|counter| counter.parse().unwrap()).collect();
        // Each direction has eight counters, of which the first is its bytes.
        counters[0] + counters[8]
    }

    /// Starts the first member of an overlay, on a server or behind a router.
    pub(super) async fn init(&self, name: &str, site: usize, flags: &[&str]) -> Host {
        self.start(name, site, flags, &["--init", "home"]).await
    }

    pub(super) async fn join(&self, name: &str, site: usize, inviter: &Host, flags: &[&str]) -> Host {
        self.start(name, site, flags, &["--join", &inviter.invite().await]).await
    }

    async fn start(&self, name: &str, site: usize, flags: &[&str], first_start_flags: &[&str]) -> Host {
        let number = self.last_laptop.fetch_add(1, Ordering::Relaxed);
        let machine = match &self.sites[site] {
            (Site::Server, server) => server.clone(),
            (_, router) => {
                let laptop = Namespace::new(name).unwrap();
                connect(&laptop, HOME_SUBNET, number, router).unwrap();
                Arc::new(laptop)
            }
        };
        let env = TestEnv::new();
        let daemon = env
            .start_under(
                &machine.command_prefix(),
                name,
                &[flags, &["--mdns=off"]].concat(),
                first_start_flags,
            )
            .await;
        Host { daemon, env, machine, number }
    }

    /// Connects a laptop to another router, where it gets the same private address.
    pub(super) fn move_to(&self, laptop: &Host, to: usize) {
        laptop.unplug();
        self.plug(laptop, to);
    }

    /// Connects a laptop without a network to a router, where it gets its first private address again.
    pub(super) fn plug(&self, laptop: &Host, site: usize) {
        self.plug_with_subnet(laptop, site, HOME_SUBNET);
    }

    /// Like [`Internet::plug`], in the /24 that has these first three bytes.
    pub(super) fn plug_with_subnet(&self, laptop: &Host, site: usize, subnet: &str) {
        connect(&laptop.machine, subnet, laptop.number, self.site(site)).unwrap();
    }

    /// Makes a router forward TCP and UDP from its public `port` to this socket in its LAN. Like most routers,
    /// it forwards no packets that come from the LAN.
    pub(super) fn forward(&self, site: usize, port: u16, to: &str) {
        let rule = format!("iifname wan meta l4proto {{ tcp, udp }} th dport {port} dnat to {to}");
        self.site(site).run(&format!("nft add rule router mapped {rule}")).unwrap();
    }
}

fn make_router(router: &Namespace, kind: Site) -> Result<(), String> {
    router.run("ip link add lan up type bridge forward_delay 0 mcast_snooping 0")?;
    router.run("ip address add 192.168.1.1/24 dev lan")?;
    router.call_inside(|| std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")).map_err(|e| e.to_string())?;
    let ports = if kind == Site::HardNat { "fully-random" } else { "" };
    let udp = if kind == Site::UdpBlocked { "oifname wan meta l4proto udp drop;" } else { "" };
    // Unsolicited packets are dropped silently. With an ICMP error, the router would track their flow, and
    // map the laptop's own dial to another port.
    router.run(&format!(
        "nft table ip router {{
            chain mapped {{ type nat hook prerouting priority dstnat; }};
            chain leaving {{ type nat hook postrouting priority srcnat; oifname wan masquerade {ports}; }};
            chain passing {{ type filter hook forward priority filter; {udp} }};
            chain arriving {{ type filter hook input priority filter; iifname wan drop; }};
        }}"
    ))
}

fn connect(laptop: &Namespace, subnet: &str, number: u8, router: &Namespace) -> Result<(), String> {
    router.run(&format!("ip address replace {subnet}.1/24 dev lan"))?;
    router.run(&format!(
        "ip link add port{number} master lan up type veth peer name eth0 netns {}",
        laptop.name()
    ))?;
    laptop.run("ip link set eth0 up")?;
    laptop.run(&format!("ip address add {subnet}.{number}/24 dev eth0"))?;
    laptop.run(&format!("ip route add default via {subnet}.1"))
}

impl Host {
    pub(super) fn machine(&self) -> &Namespace {
        &self.machine
    }

    /// Takes a laptop's network away.
    pub(super) fn unplug(&self) {
        self.machine.run("ip link del eth0").unwrap();
    }

    /// Runs `chinwag` on this machine.
    pub(super) async fn run(&self, line: &str) -> CmdOutput {
        self.env.run(line).await
    }
}

impl Deref for Host {
    type Target = Daemon;
    fn deref(&self) -> &Daemon {
        &self.daemon
    }
}

impl DerefMut for Host {
    fn deref_mut(&mut self) -> &mut Daemon {
        &mut self.daemon
    }
}
