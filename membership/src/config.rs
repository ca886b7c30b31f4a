//! Configuration and initial state of the `Membership` state machine.
//!
//! [`Config`] has the settings, and [`Identity`] describes this node. The [`Profile`] and two thresholds
//! decide how soon a failure is detected. The thresholds apply to [`phi`](crate::detector::phi), which rises
//! while a member is silent. With the defaults, a member is suspect after 0.7 s of silence, and down after
//! 5.5 s.

use crate::detector::phi::PhiCurve;
use crate::view::pool::RecordPool;
use crate::view::rings::RINGS;
use chinwag_base::{Address, Generation, Grant, HostAddress, Keypair, Name, OverlayId, Tags};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Timings of the failure detector, and the minimum stall (pause of a member's process) that it tolerates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Profile {
    /// One wired network: each member is pinged five times a second.
    Fast,
    /// Laptops on one network, where Wi-Fi roaming takes seconds: one ping a second.
    #[default]
    Lan,
    /// Across the internet: one ping every two seconds.
    Wan,
}

impl Profile {
    /// T, the protocol period: each member is pinged about once per period, by all its observers together.
    pub const fn period(self) -> Duration {
        Duration::from_millis(match self {
            Profile::Fast => 200,
            Profile::Lan => 1_000,
            Profile::Wan => 2_000,
        })
    }

    /// The mean stall that is tolerated even for members that advertise none.
    pub const fn stall_floor(self) -> Duration {
        Duration::from_millis(match self {
            Profile::Fast => 150,
            Profile::Lan => 300,
            Profile::Wan => 500,
        })
    }

    /// Time between gossip frames while updates about members are queued.
    pub const fn push_interval(self) -> Duration {
        Duration::from_millis(match self {
            Profile::Fast => 50,
            Profile::Lan | Profile::Wan => 100,
        })
    }

    /// The retransmission timeout for a peer without a measured round trip.
    pub const fn rto_initial(self) -> Duration {
        Duration::from_millis(match self {
            Profile::Fast => 200,
            Profile::Lan => 300,
            Profile::Wan => 1_000,
        })
    }
}

/// Settings of the `Membership` state machine. [`Config::new`] gives the defaults.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    /// The overlay's id. Member records of other overlays are refused.
    pub overlay: OverlayId,
    /// False if the node belongs to no overlay, and has signed its grant itself in order to run.
    /// That grant gives it no role.
    pub has_overlay: bool,
    /// The timings of the failure detector.
    pub profile: Profile,
    /// Suspicion threshold for phi: 1 means one false suspicion in ten.
    pub phi_suspect: f64,
    /// Verdict threshold for phi: 8 means one false verdict in 10^8.
    pub phi_down: f64,
    /// Offline time after which a member is dialled rarely.
    pub long_absence: Duration,
    /// Largest overlay with a full mesh; above it each member has about 2K + 8 connections,
    /// for K = 8 observer rings.
    pub mesh_max: usize,
    /// K, the number of observer rings in use, from 1 to 8. Tests lower it,
    /// so that a few dozen members form a sparse mesh.
    pub rings: usize,
    /// For tests of Kademlia lookups: ignore what peers send about unknown members, so that the view has only
    /// the members that this node has been connected to.
    pub ignores_unknown_members: bool,
    /// Verified records, shared by all nodes of this process. Useful only with several nodes in one process.
    pub pool: RecordPool,
}

impl Config {
    /// The defaults for `overlay`.
    pub fn new(overlay: OverlayId) -> Self {
        Config {
            overlay,
            has_overlay: true,
            profile: Profile::default(),
            phi_suspect: 1.0,
            phi_down: 8.0,
            long_absence: Duration::from_secs(72 * 3_600),
            mesh_max: 64,
            rings: RINGS,
            ignores_unknown_members: false,
            pool: RecordPool::default(),
        }
    }

    /// The curve of phi for a member without stalls or a history of silences.
    pub(crate) fn usual_curve(&self) -> PhiCurve {
        PhiCurve::exponential(self.profile.stall_floor())
    }
}

/// What this node announces about itself, and the key with which it signs that.
#[derive(Debug, Clone)]
pub struct Identity {
    /// Our key; its public half is our id.
    pub keypair: Keypair,
    /// The grant that admits this node.
    pub grant: Grant,
    pub name: Name,
    /// Generation of this process; higher than any earlier one.
    pub generation: Generation,
    /// Known listen addresses. [`crate::Input::Addresses`] changes the list.
    pub addresses: Vec<Address>,
    /// The DNS name at which peers also dial this node.
    pub host: Option<HostAddress>,
    /// Tags, for people and tools.
    pub tags: Tags,
}
