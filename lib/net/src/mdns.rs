//! Discovery of members on the local network, by multicast DNS (RFC 6762).
//!
//! It covers two cases that stored addresses don't: a member that moved while all others were down, and
//! members that have never connected. An announcement is only a hint: membership decides whether to dial the
//! address, and admission whether the node there is a member.
//!
//! - **Links.** Each usable IP address of this machine has one socket.
//!   Links open and close as addresses change.
//! - **Traffic.** A new link sends a query and announces itself twice. The interval between queries then
//!   doubles up to five minutes (section 5.2). Responses are multicast, so one member's query serves all, and
//!   the others postpone theirs. A link responds at most once a second. So n members on one network send n +
//!   1 packets in five minutes.
//! - **Privacy.** The whole network can read a node's id, its addresses and a hash of the overlay's id,
//!   see [`packet`].
//!
//! libp2p's mDNS behaviour isn't used: it finds every libp2p program under one fixed name, remembers an
//! unbounded number of peers, and speaks either IPv4 or IPv6, the latter on one interface.

mod discovery;
mod link;
pub mod packet;
mod status;

pub use discovery::Discovery;
pub use link::has_links;
pub use status::{LinkStatus, MdnsStatus};
