//! Membership events: the only source of logs, metrics, `watch` and the simulator's checkers.
//!
//! For example, when bob's laptop sleeps for a minute, the other members emit [`Event::Suspect`],
//! [`Event::Down`] and then [`Event::Alive`]. bob emits [`Event::SelfStalled`] and [`Event::SelfRefuted`].
//!
//! A member's *generation* rises at each start of its process, and its *incarnation* whenever that process
//! announces a change or refutes an accusation. [`swim`](crate::detector::swim) explains phi and probers.

use crate::detector::phi::SilenceSummary;
use crate::view::record::RecordError;
use chinwag_base::relay::RelayAddress;
use chinwag_base::{Address, Digest, Generation, Incarnation, Name, NodeId, Role, Tags};
use std::time::Duration;

/// A change of membership, as this node sees it.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// A member is alive: new, restarted, reconnected, or it refuted a suspicion.
    Alive { id: NodeId, name: Name, generation: Generation, incarnation: Incarnation },
    /// The tags of an online member changed.
    Tagged { id: NodeId, name: Name, tags: Tags },
    /// A member doesn't answer.
    Suspect {
        id: NodeId,
        name: Name,
        generation: Generation,
        incarnation: Incarnation,
        /// The member that raised the suspicion; may be this node.
        by: NodeId,
        /// Phi of the suspicion.
        phi: f64,
        /// No indirect prober has confirmed the suspicion, so it is not gossiped.
        unverified: bool,
    },
    /// A member has been silent for too long, or its host refuses connections. It stays a member.
    Down {
        id: NodeId,
        name: Name,
        generation: Generation,
        incarnation: Incarnation,
        /// The member that reached the verdict; may be this node.
        by: NodeId,
        /// Phi of the verdict.
        phi: f64,
        /// Too few indirect probers have confirmed the verdict, so it is not gossiped.
        unverified: bool,
    },
    /// The link to a member, or that of this node, has fallen silent repeatedly.
    /// Reported once, before a suspicion.
    LinkUnstable {
        id: NodeId,
        silences: SilenceSummary,
        /// The silence after which the member is down now.
        down_after: Duration,
    },
    /// An unstable link has had no silence for ten minutes.
    LinkSteady { id: NodeId },
    /// A member has announced its shutdown. It stays a member.
    Stopped { id: NodeId, name: Name },
    /// A member, or this node, has left the overlay permanently.
    Left { id: NodeId, name: Name },
    /// The role of this node, or of a known member, has changed.
    Granted {
        id: NodeId,
        name: Name,
        /// The member's new role.
        role: Role,
    },
    /// A member, or this node, is evicted from the overlay.
    Evicted {
        id: NodeId,
        name: Name,
        /// The signer of the eviction: an admin, or the overlay's root.
        by: NodeId,
    },
    /// A node is a member although an admin has evicted it: the eviction is void, or its signer doesn't
    /// outrank the node. Repeated at each start, until an admin evicts or pardons the member.
    EvictionUnsettled {
        id: NodeId,
        name: Name,
        /// The signer of the eviction.
        by: NodeId,
    },
    /// This node was suspected or declared down, and refuted the accusation.
    SelfRefuted {
        /// Our new incarnation.
        incarnation: Incarnation,
    },
    /// This process didn't run for a while. Evidence against other members is discarded.
    SelfStalled {
        ms: u64,
        /// Whether the machine was suspended, or the pause was too long for a stall.
        is_sleep: bool,
    },
    /// Two live members have the same name. Names are for display; ids stay unique.
    NameConflict {
        name: Name,
        /// One of the two members with this name.
        first: NodeId,
        /// The other member with this name.
        second: NodeId,
    },
    /// Another live process has our key, and a higher generation. One of the two processes must stop.
    Conflict {
        /// The other process's generation.
        generation: Generation,
    },
    /// Peers ignore this process, because they remember a higher generation with our key: our clock is
    /// behind, or the data directory was restored after a run with the clock ahead.
    /// The node must restart with a generation above the remembered one.
    Outdated {
        /// The remembered generation.
        generation: Generation,
    },
    RecordRefused {
        /// The peer that sent the record; this node if the record came from disk.
        from: NodeId,
        /// The member that the record describes.
        about: NodeId,
        why: RecordError,
    },
    /// A frame exceeded a limit, or was meant for another node.
    FrameRefused { from: NodeId, why: &'static str },
    /// This node has asked a member without a direct connection to dial it.
    HolePunchRequested { peer: NodeId },
    /// A relay server is connected: for the first time, or after [`Event::RelayLost`].
    RelayConnected { id: NodeId, address: RelayAddress },
    /// A dial of a relay server has failed. Reported once, until it is connected again.
    RelayLost { id: NodeId, address: RelayAddress },
    /// A machine on the local network has announced a peer that isn't connected. Nothing of it is verified.
    Discovered { peer: NodeId, address: Address, is_member: bool },
    /// A peer refused to admit this node.
    Denied {
        peer: NodeId,
        /// The reason that the peer sent.
        why: String,
    },
    /// Our view differs from a peer's although no update is in flight: reconciliation starts.
    Diverged {
        peer: NodeId,
        /// Digest of our view.
        digest: Digest,
    },
}
