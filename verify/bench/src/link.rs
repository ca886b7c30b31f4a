//! Two hosts with a slow link between them: *home* is this process's network namespace
//! ([`crate::wire::enter_namespace`]), and the *laptop* is a second one.
//!
//! Their addresses are private, as in a VPN. TCP uses Cubic, the default of Linux, macOS and Windows.

use crate::lan::Host;
use crate::packets::{self, Shape};
use crate::wire::run_ip;
use anyhow::Result;
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The address of the host at home.
pub const HOME: Ipv4Addr = Ipv4Addr::new(10, 78, 0, 1);
/// The address of the laptop.
pub const LAPTOP: Ipv4Addr = Ipv4Addr::new(10, 78, 0, 2);
const HOME_DEVICE: &str = "home0";
const LAPTOP_DEVICE: &str = "laptop0";

/// The link. Both namespaces end with this process.
#[derive(Debug)]
pub struct Link {
    laptop: Host,
    uploaded: Arc<AtomicU64>,
    downloaded: Arc<AtomicU64>,
}

impl Link {
    /// Creates the laptop, and a link with `shape` in each direction.
    pub fn start(shape: Shape) -> Result<Self> {
        let laptop = Host::start()?;
        let home_end = packets::create_device(HOME_DEVICE)?;
        let laptop_end = packets::create_device(LAPTOP_DEVICE)?;
        run_ip(Command::new("ip"), &format!("link set {LAPTOP_DEVICE} netns {}", laptop.pid()))?;
        let uploaded = packets::forward(laptop_end.clone(), home_end.clone(), shape);
        let downloaded = packets::forward(home_end, laptop_end, shape);
        let link = Link { laptop, uploaded, downloaded };
        for arguments in interface_setup(HOME_DEVICE, HOME, LAPTOP) {
            run_ip(Command::new("ip"), &arguments)?;
        }
        for arguments in interface_setup(LAPTOP_DEVICE, LAPTOP, HOME) {
            run_ip(link.on_laptop(&Command::new("ip")), &arguments)?;
        }
        Ok(link)
    }

    /// A command that runs the program of `command`, with its arguments, on the laptop.
    pub fn on_laptop(&self, command: &Command) -> Command {
        self.laptop.wrap(command)
    }

    /// The bytes that the laptop has sent so far.
    pub fn uploaded_bytes(&self) -> u64 {
        self.uploaded.load(Ordering::Relaxed)
    }

    /// The bytes that the laptop has received so far.
    pub fn downloaded_bytes(&self) -> u64 {
        self.downloaded.load(Ordering::Relaxed)
    }
}

/// The arguments for `ip`, for each of its calls.
fn interface_setup(device: &str, own: Ipv4Addr, other: Ipv4Addr) -> [String; 4] {
    [
        "link set lo up".to_owned(),
        format!("address add {own}/24 dev {device}"),
        format!("link set {device} up"),
        format!("route add {other} dev {device} congctl cubic"),
    ]
}
