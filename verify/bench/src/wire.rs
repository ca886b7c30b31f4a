//! A network with a delay, transparent to the measured systems.
//!
//! The program moves itself into a network namespace of its own ([`enter_namespace`]), where addresses of
//! [`NETWORK`] are routed through a TUN device although they are local. A second process reads each packet
//! there, delays it by half the round-trip time, and returns it to the kernel, which delivers it. So all
//! bytes pass through real TCP: handshakes, windows and acknowledgements are delayed like data, and a system
//! that sends more packets pays for each. (`tc netem` would do the same, where the kernel has it.)
//!
//! The delay is constant and nothing is lost. The delaying process is separate, so its processor time isn't
//! counted; it does share the machine.

use crate::packets::{self, Shape};
use anyhow::{Context as _, Result, bail, ensure};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{IpAddr, Ipv4Addr};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

/// Set for the program in its own namespace.
const IN_NAMESPACE_ENV: &str = "CHINWAG_BENCH_ENCLOSED";
/// The argument that starts the program as the carrier, the process that delays packets.
pub const CARRY: &str = "__carry";
/// Printed by the packet-delaying process when the device exists.
const READY_LINE: &str = "ready";
/// The device, which exists in our namespace only.
const DEVICE: &str = "cw0";
/// The delayed addresses.
const NETWORK: &str = "10.77.0.0/16";
/// The address that all members listen on.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 1);

/// Restarts this program in its own network namespace, unless it is in one already.
/// `Some` is the exit code of that run, with which this process should end.
pub fn enter_namespace() -> Result<Option<ExitCode>> {
    if std::env::var_os(IN_NAMESPACE_ENV).is_some() {
        return Ok(None);
    }
    let mut command = Command::new("unshare");
    command.arg("--net");
    if !rustix::process::geteuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    let program = std::env::current_exe().context("cannot tell which program this is")?;
    command.arg(program).args(std::env::args_os().skip(1)).env(IN_NAMESPACE_ENV, "1");
    let status = command.status().context("cannot run unshare; try: apt install util-linux")?;
    let code = status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1);
    Ok(Some(ExitCode::from(code)))
}

/// The delaying network. Dropping it ends the delaying process; the namespace ends with this process.
#[derive(Debug)]
pub struct Wire(Child);

impl Wire {
    /// Sets up the network in a namespace that no other program uses.
    pub fn start(round_trip: Duration) -> Result<Self> {
        ensure!(std::env::var_os(IN_NAMESPACE_ENV).is_some(), "a wire needs a network namespace of its own");
        let program = std::env::current_exe().context("cannot tell which program this is")?;
        let mut command = Command::new(program);
        command.arg(CARRY).arg((round_trip / 2).as_micros().to_string());
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut wire = Wire(command.spawn().context("cannot start the carrier of packets")?);
        let mut output = String::new();
        if let Some(stdout) = wire.0.stdout.take() {
            BufReader::new(stdout).read_line(&mut output).context("the carrier does not answer")?;
        }
        if output.trim_end() != READY_LINE {
            bail!("no TUN device; try: as root, in a container with --device /dev/net/tun, or --delay-ms 0");
        }
        route_through_device()?;
        Ok(wire)
    }

    /// The address that all members listen on.
    pub fn address(&self) -> IpAddr {
        ADDRESS.into()
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        // `kill` and `wait` fail only if the process has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Routes packets to our own address through the device, and accepts those that return from it.
fn route_through_device() -> Result<()> {
    for (name, value) in [("all/rp_filter", "0"), (&format!("{DEVICE}/rp_filter"), "0")] {
        set_sysctl(name, value)?;
    }
    // Otherwise the kernel drops packets from our own address that arrive from outside.
    set_sysctl(&format!("{DEVICE}/accept_local"), "1")?;
    let commands = [
        "link set lo up".to_owned(),
        format!("address add {ADDRESS}/16 dev {DEVICE}"),
        format!("link set {DEVICE} up"),
        format!("rule add pref 10 iif {DEVICE} lookup local"),
        "rule add pref 20 to 127.0.0.0/8 lookup local".to_owned(),
        format!("route add {NETWORK} dev {DEVICE} src {ADDRESS} table 77"),
        format!("rule add pref 30 to {NETWORK} lookup 77"),
        "rule add pref 100 lookup local".to_owned(),
        // The rule that delivers local packets directly.
        "rule del pref 0".to_owned(),
    ];
    commands.iter().try_for_each(|arguments| run_ip(Command::new("ip"), arguments))
}

/// Runs `ip`, which is the program of that name in some namespace.
pub(crate) fn run_ip(mut ip: Command, arguments: &str) -> Result<()> {
    let output = ip.args(arguments.split(' ')).output();
    let output = output.context("cannot run ip; try: apt install iproute2 util-linux")?;
    ensure!(output.status.success(), "ip {arguments}: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

fn set_sysctl(name: &str, value: &str) -> Result<()> {
    let path = format!("/proc/sys/net/ipv4/conf/{name}");
    std::fs::write(&path, value).with_context(|| format!("cannot write {path}"))
}

/// The main function of the packet-delaying process, whose first argument is [`CARRY`].
/// It ends when its standard input closes.
pub fn carry(one_way: Duration) -> Result<()> {
    let device = packets::create_device(DEVICE)?;
    packets::forward(device.clone(), device, Shape::delay(one_way));
    let mut stdout = std::io::stdout().lock();
    writeln!(stdout, "{READY_LINE}").and_then(|()| stdout.flush()).context("standard output is closed")?;
    // No input ever arrives: it ends when the parent process does.
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).context("cannot wait for the end")?;
    Ok(())
}
