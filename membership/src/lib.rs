//! Failure detection and membership: SWIM on ring observers with phi-accrual suspicion, as a pure state machine.
//!
//! SWIM (Das, Gupta, Motivala, "SWIM: scalable weakly-consistent infection-style process group membership", 2002)
//! separates failure detection, at constant cost per member, from the dissemination of its results. It probes a given
//! pair only once in N periods, so an accrual detector (Hayashibara and others, 2004), which needs an arrival history
//! per pair, has no data to work with; all-to-all heartbeats cost O(N) bytes per member. This crate combines the two:
//!
//! - **The detector** (`detector`) keeps all measurements and evidence. `verdicts` carries out what it finds.
//! - **Observers** (`rings`): each member observes its successors on eight hash rings, so pairs are few and long-lived.
//! - **Turns** (`spacing`): the *subject* schedules its observers, so it is pinged about once a period, evenly.
//! - **Verified silence** (`investigation`, `verification`): a missed time-out opens an investigation. Each round sends
//!   one probe of our own and asks three new verifiers. A sign of life ends the investigation; a suspicion or verdict
//!   needs NACKs from distinct members. A node that is itself cut off therefore convicts no member.
//! - **One phi** (`estimate`): `-log10(p^n + S(t))`, from the measured loss and the stalls that the subject advertises.
//! - **Refused connections** are evidence of a dead process: the host answers that nothing listens, which a stopped
//!   process doesn't do. A killed process is down within a second; a stopped one gets the full time.
//! - **Signed records** (`record`): only a member's own signature can announce, change, refute or retire it.
//! - **Removals** (`enrolment`, `leaving`): a node is a member until an admin signs its eviction or it signs its leave. No timer
//!   removes a member. All members store these notices, and the records (`persistence`).
//! - **Rumours** ([`rumour`]): which records and claims are accepted, as pure functions.
//! - **News** (`updates`) piggybacks on probes and is pushed while hot; **digests** (`exchange`) find what news missed.
//! - **Checked claims** (`checking`): a claim that a member is down is accepted at once only without a connection to
//!   that member. Connected peers probe it first, and start early enough that the claim isn't delayed.
//! - **Healing** (`dialing`): a member that is offline is redialled after one second to one minute, and up to ten
//!   minutes after three days. On reconnecting it learns of the verdict and refutes it.
//! - **Connections** (`mesh`): a full mesh in a small overlay, about 2K + 8 connections per member in a large one.
//! - **Detours** (`detours`, `routes`): a member behind a NAT is asked to dial at the same time, or is dialled through a relay.
//! - **Reach calls** (`reach`): an operator's query that asks every member which others it hears.
//! - **Local stalls** (`ourselves`): a process that didn't run discards the evidence it was collecting, and advertises
//!   how long it tends to stall.
//! - **Isolation** (`isolation`): if no member on another machine answers, this machine is probably offline.
//!
//! # How to drive it
//!
//! [`Membership`] is a [`Core`](chinwag_base::Core). Pass frames that have arrived before a late [`Input::Tick`]: only
//! `Tick` runs timers, so a process that was suspended reads its queued frames before it judges peers.
//!
//! - `Connected` reports the first connection to a peer, `Disconnected` the loss of the last; in between, `Send` works.
//! - `Dial` ends in `Connected`, or in `DialFailed` with the *host's* response: [`DialFailure::Refused`] is evidence.
//! - Frames of other protocols are signs of life too: pass [`Input::FrameReceived`].
//!
//! ```
//! # use chinwag_membership::*;
//! # use chinwag_base::*;
//! let root = Keypair::from_secret([1; 32]); // of the overlay
//! let keypair = Keypair::from_secret([2; 32]); // ours
//! let grant = Grant::by_root(&root, keypair.id(), Role::Member);
//! let me = Identity {
//!     keypair,
//!     grant,
//!     name: "alpha".parse().unwrap(),
//!     generation: Generation::new(1),
//!     addresses: vec!["/ip4/10.0.0.1/tcp/7171".parse().unwrap()],
//!     tags: Default::default(),
//! };
//! let now = Moment::from_millis(1_000);
//! let config = Config::new(OverlayId::of_root(&root.id()));
//! let mut membership = Membership::new(config, me, StoredMembers::default(), 42, now);
//! let peer = Keypair::from_secret([3; 32]).id();
//! let addresses: Vec<Address> = vec!["/ip4/10.0.0.2/tcp/7171".parse().unwrap()];
//! membership.handle(now, Input::Seed { peer, addresses: addresses.clone() });
//! let deadline = membership.next_deadline().unwrap();
//! membership.handle(deadline, Input::Tick);
//! assert_eq!(membership.poll_output(), Some(Output::Dial { peer, addresses }));
//! ```

mod config;
mod connect;
mod context;
mod detector;
mod dissemination;
mod event;
mod evidence;
mod io;
mod membership;
mod message;
mod priority_map;
mod timers;
mod view;

pub use config::{Config, Identity, Profile};
pub use connect::connections::Route;
pub use detector::isolation::Isolation;
pub use event::Event;
pub use evidence::{Evidence, LoggedEvidence};
pub use io::{DialFailure, DisconnectCause, Input, Output, ReachResult, Reply};
pub use membership::Membership;
pub use message::{
    Ack, Claim, Hello, HolePunch, MemberVersion, Message, PARTS_BITS_MAX, Parts, Ping, PingReq, PingReqReply,
    ProbeResult, Purpose, ReachQuery, ReachReply, ReachReport, Summary, UnreachablePeer, UnreachableReason,
    Update, Verdict,
};
pub use view::member::{Liveness, Member};
pub use view::pool::RecordPool;
pub use view::record::{AnnouncedState, INCARNATION_MAX, Record, RecordError, Statement};
pub use view::rumour;
pub use view::snapshots::{StoredMember, StoredMembers};
pub use view::version::{State, Version};

#[cfg(test)]
mod tests;
