//! The status of discovery, for `chinwag doctor`.

use chinwag_base::{Moment, NodeId};
use std::net::IpAddr;

/// What the local network looks like from here, for `GET /v1/doctor`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Lan {
    /// The service's name, while members are looked for.
    pub(crate) service: Option<String>,
    /// The addresses on which they are.
    pub(crate) links: Vec<LanLink>,
    /// Those that announce themselves as ours, were dialled more than once and were not connected when last heard, and when
    /// that was.
    pub(crate) in_vain: Vec<(NodeId, Moment)>,
}

/// One address on which members are looked for.
#[derive(Debug, Clone)]
pub(crate) struct LanLink {
    pub(crate) ip: IpAddr,
    /// Packets sent.
    pub(crate) sent: u64,
    /// Our own packets that came back: multicast works on this machine.
    pub(crate) own: u64,
    /// Announcements of other members.
    pub(crate) others: u64,
    /// Why it is not usable.
    pub(crate) fault: Option<String>,
}
