//! Hosts on one switch, which is in this process's network namespace ([`crate::wire::enter_namespace`]).

use crate::wire::run_ip;
use anyhow::{Context as _, Result, ensure};
use std::io::{BufRead as _, BufReader};
use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};

/// The address from which this process reaches the hosts.
const SWITCH: Ipv4Addr = Ipv4Addr::new(192, 168, 77, 254);

/// The switch and its hosts. They end with this process.
#[derive(Debug)]
pub struct Lan(Vec<Host>);

impl Lan {
    /// Creates the switch with `size` hosts.
    pub fn start(size: usize) -> Result<Self> {
        run_ip(Command::new("ip"), "link set lo up")?;
        run_ip(Command::new("ip"), "link add br0 up type bridge")?;
        run_ip(Command::new("ip"), &format!("address add {SWITCH}/24 dev br0"))?;
        let lan = Lan((0..size).map(|_| Host::start()).collect::<Result<_>>()?);
        for (n, host) in lan.0.iter().enumerate() {
            let cable =
                format!("link add port{n} up master br0 type veth peer name eth0 netns {}", host.pid());
            run_ip(Command::new("ip"), &cable)?;
            lan.configure(n, &["link set eth0 addrgenmode none", "link set lo up"])?;
            lan.plug(n, Lan::address(n))?;
        }
        Ok(lan)
    }

    /// The address of a host.
    pub fn address(host: usize) -> Ipv4Addr {
        Ipv4Addr::new(192, 168, 77, host as u8 + 1)
    }

    /// A command that runs the program of `command`, with its arguments and variables, on a host.
    pub fn on_host(&self, host: usize, command: &Command) -> Command {
        self.0[host].wrap(command)
    }

    /// Whether the switch forwards a host's packets. The host notices no change of its link.
    pub fn set_forwarding(&self, host: usize, forwards: bool) -> Result<()> {
        let master = if forwards { "master br0" } else { "nomaster" };
        run_ip(Command::new("ip"), &format!("link set port{host} {master}"))
    }

    /// Takes a host's link down, and its address away.
    pub fn unplug(&self, host: usize) -> Result<()> {
        self.configure(host, &["link set eth0 down", "address flush dev eth0"])
    }

    /// Brings a host's link up again, with this address.
    pub fn plug(&self, host: usize, address: Ipv4Addr) -> Result<()> {
        self.configure(host, &[&format!("address add {address}/24 dev eth0"), "link set eth0 up"])
    }

    fn configure(&self, host: usize, commands: &[&str]) -> Result<()> {
        commands.iter().try_for_each(|arguments| run_ip(self.on_host(host, &Command::new("ip")), arguments))
    }
}

/// A process that keeps a network namespace until its standard input closes.
#[derive(Debug)]
pub(crate) struct Host(Child);

impl Host {
    pub(crate) fn start() -> Result<Self> {
        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-c", "echo; exec cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().context("cannot run unshare; try: apt install util-linux")?;
        let output = child.stdout.take().context("unshare has no output")?;
        ensure!(
            BufReader::new(output).read_line(&mut String::new())? > 0,
            "cannot create a network namespace"
        );
        Ok(Host(child))
    }

    pub(crate) fn pid(&self) -> u32 {
        self.0.id()
    }

    pub(crate) fn wrap(&self, command: &Command) -> Command {
        let mut wrapped = Command::new("nsenter");
        wrapped.arg(format!("--net=/proc/{}/ns/net", self.pid()));
        wrapped.arg(command.get_program()).args(command.get_args());
        wrapped.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        wrapped
    }
}
