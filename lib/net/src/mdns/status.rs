//! The status of mDNS discovery, for `chinwag doctor`.

use std::net::IpAddr;

/// The mDNS sockets (links) of this node.
#[derive(Debug, Clone, Default)]
pub struct MdnsStatus {
    links: Vec<LinkStatus>,
}

/// The packet counters of the mDNS socket on one IP address.
#[derive(Debug, Clone)]
pub struct LinkStatus {
    pub ip: IpAddr,
    /// Packets sent.
    pub sent: u64,
    /// The number of this node's own announcements that were looped back,
    /// which shows that multicast works on this machine.
    pub own: u64,
    /// The number of announcements received from other members.
    pub others: u64,
    /// The socket's last error, while the link is unusable.
    pub fault: Option<String>,
}

impl MdnsStatus {
    pub fn new(links: Vec<LinkStatus>) -> Self {
        MdnsStatus { links }
    }

    /// All mDNS sockets, usable or not. Empty while discovery isn't running.
    pub fn links(&self) -> &[LinkStatus] {
        &self.links
    }

    /// The counters of the link on `ip`, which are created if they are missing.
    pub(super) fn link(&mut self, ip: IpAddr) -> &mut LinkStatus {
        let index = self.links.iter().position(|link| link.ip == ip).unwrap_or_else(|| {
            self.links.push(LinkStatus { ip, sent: 0, own: 0, others: 0, fault: None });
            self.links.len() - 1
        });
        &mut self.links[index]
    }

    pub(super) fn retain_links(&mut self, keep: impl Fn(&IpAddr) -> bool) {
        self.links.retain(|link| keep(&link.ip));
    }
}
