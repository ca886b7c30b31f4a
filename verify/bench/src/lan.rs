//! Hosts on one switch, which is in this process's network namespace ([`crate::wire::enter_namespace`]).

use crate::wire::run_ip;
use anyhow::{Context as _, Result, ensure};
use std::io::{BufRead as _, BufReader};
use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};

/// The switch and its hosts. They end with this process.
#[derive(Debug)]
pub struct Lan(Vec<Host>);

impl Lan {
    /// Creates the switch with `size` hosts.
    pub fn start(size: usize) -> Result<Self> {
        run_ip(Command::new("ip"), "link add br0 up type bridge")?;
        let hosts = (0..size).map(|_| Host::start()).collect::<Result<Vec<_>>>()?;
        for (n, host) in hosts.iter().enumerate() {
            let cable =
                format!("link add port{n} up master br0 type veth peer name eth0 netns {}", host.pid());
            run_ip(Command::new("ip"), &cable)?;
            let address = format!("address add {}/24 dev eth0", Lan::address(n));
            for arguments in
                ["link set eth0 addrgenmode none", &address, "link set lo up", "link set eth0 up"]
            {
                run_ip(host.wrap(&Command::new("ip")), arguments)?;
            }
        }
        Ok(Lan(hosts))
    }

    /// The address of a host.
    pub fn address(host: usize) -> Ipv4Addr {
        Ipv4Addr::new(192, 168, 77, host as u8 + 1)
    }

    /// A command that runs the program of `command`, with its arguments, on a host.
    pub fn on_host(&self, host: usize, command: &Command) -> Command {
        self.0[host].wrap(command)
    }

    /// Whether the switch forwards a host's packets. The host notices no change of its link.
    pub fn set_forwarding(&self, host: usize, forwards: bool) -> Result<()> {
        let master = if forwards { "master br0" } else { "nomaster" };
        run_ip(Command::new("ip"), &format!("link set port{host} {master}"))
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
        wrapped
    }
}
