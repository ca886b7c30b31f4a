//! Failure detection and membership: SWIM on ring observers with phi-accrual suspicion,
//! as a pure state machine.
//!
//! Each node keeps a list of all members, its *view*, and has to notice when one of them fails. In SWIM (Das,
//! Gupta, Motivala, "SWIM: scalable weakly-consistent infection-style process group membership", 2002), each
//! member pings one random other member per period, and gossips what it finds. That costs each member the
//! same in an overlay of any size, but it needs a fixed timeout. An accrual detector (Hayashibara and others,
//! 2004) instead learns from a member's history how unlikely its silence is, and calls that *phi*. Random
//! pairs meet too seldom to have a history. So here each member is pinged by a few fixed *observers*, whose
//! *subject* it is.
//!
//! **Failure detection** (`detector/`). Begin with `detector/swim.rs`, which has the round in the paper's
//! order: ping, indirect probes, suspicion, verdict, refutation.
//! - Each member observes its successors on eight hash rings (`view/rings`), so pairs are few and long-lived.
//! - The subject schedules its observers (`schedule`), so it is pinged about once a period, evenly.
//! - A timeout opens an *investigation*. In each round this node pings the subject, and asks three other
//!   members to ping it too. A sign of life ends the investigation. Phi alone decides suspicion and verdict,
//!   so two members detect a failure as fast as ten. But the result is gossiped only if the other members
//!   have failed too, so a node that was itself cut off accuses no member.
//! - Phi is `-log10(p^n + S(t))`, from the measured loss, the subject's history of silences and the
//!   pauses that it advertises (`phi`). A silence counts for the link to the subject, unless this machine
//!   has dropped out (`silences`).
//! - A refused connection is evidence of a dead process: the host answers that nothing listens, which it
//!   doesn't do for a suspended one. A killed process is down within a second;
//!   a suspended one gets the full time.
//! - A claim that a connected member is down is checked before it is accepted (`view/claims`).
//! - A process that didn't run discards the evidence it was collecting, and advertises repeated short stalls
//!   (`stall`). It also reports when no member on another machine answers (`isolation`).
//! - A link with a metered end is *quiet*: it has a ping every 20 s, and a later verdict (`quiet.rs`).
//!
//! **The view** (`view/`)
//! - Only a member's own signature can announce, change or retire it, or refute an accusation (`record`,
//!   `local`).
//! - [`rumour`] decides which records and claims are accepted, as pure functions; `merge` applies them.
//! - Every suspicion and every verdict, our own or a peer's, is stored by `apply` in `verdict`.
//! - A peer takes a record for a sign of life, so this node sends it as such only for a member that it
//!   *vouches* for: one that it shows as online, and has heard of since its start or sleep (`entry`).
//! - Other protocols and clients see one [`MemberState`](chinwag_base::MemberState), and wait three seconds
//!   for a member that is connecting or suspect (`deadlines`).
//! - A node is a member until an admin signs its eviction or it signs its leave (`access`).
//!   No timer removes a member. All members store these access changes, and the records (`snapshots`).
//!
//! **Dissemination** (`dissemination/`)
//! - Updates are piggybacked on pings and pushed while they are new (`broadcast`).
//! - Digests find what the broadcast has missed (`view_sync`, `view_diff`, `access_sync`).
//!
//! **Connections** (`connect/`)
//! - A small overlay is a full mesh; in a large one each member has about 2K + 8 connections
//!   (`view/topology`, `mesh`).
//! - An offline member is redialled after one second to one minute (`dialer`), and then within a budget
//!   (`absent`), or when a client wants it. On reconnecting it learns of the verdict and refutes it.
//! - A silent connection is replaced, or closed if only its path is cut (`recovery`).
//! - A member behind a NAT or a cut path is reached by hole punching or through a relay (`nat`).
//! - A relay is another member, or a [`RelayServer`] that is no member (`relay/`).
//! - An operator's reach query asks every member which others it hears (`reach`).
//!
//! # Components
//!
//! [`Membership`] owns the components. Each takes the `Context` (time, settings, random numbers, timers, open
//! connections, outputs) and the `View`, and never calls another component: it reports an `Effect`
//! (`context.rs`), which `Membership::apply` routes to the components that it concerns. Only three of them
//! change the `View`: `LocalMember` our own entry, `ViewSync` whether it is complete, and `AccessSync` the
//! access list. Others may read the detector's `Links` (round trips, last frames).
//!
//! | component | owns | file |
//! |---|---|---|
//! | `View` | the members, the access list, the rings, which members to dial | `view.rs` |
//! | `LocalMember` | our record, incarnation and stalls | `view/local.rs` |
//! | `Snapshots` | when the view is stored | `view/snapshots.rs` |
//! | `Detector` | the subjects, measurements and investigations | `detector.rs` |
//! | `BroadcastQueue` | updates to piggyback and push | `dissemination/broadcast.rs` |
//! | `ViewSync` | requested records, reconciliation by digests | `dissemination/view_sync.rs` |
//! | `AccessSync` | which peers have the newest access change | `dissemination/access_sync.rs` |
//! | `PendingLeaves` | our leave, and those of peers that wait for the disk | `dissemination/leave.rs` |
//! | `Dialer` | planned and running dials, their pace, seeds | `connect/dialer.rs` |
//! | `Search` | the dials before a client decides alone, and their last failure | `connect/search.rs` |
//! | `Announcements` | the addresses that mDNS has found, for 20 s | `connect/announcements.rs` |
//! | `Mesh` | connections on demand in a partial mesh | `connect/mesh.rs` |
//! | `NatTraversal` | hole punching, the choice of relays | `connect/nat.rs` |
//! | `RelayClient` | the dials and pings of relay servers | `relay/client.rs` |
//! | `Recovery` | the checks of silent connections | `connect/recovery.rs` |
//! | `ReachQueries` | the queries of `chinwag doctor --reach` | `connect/reach.rs` |
//!
//! # Usage
//!
//! [`Membership`] is a [`Core`](chinwag_base::Core). Pass frames that have arrived before a late
//! [`Input::Tick`]: only `Tick` runs timers, so a process that was suspended reads its queued frames before
//! it judges peers.
//!
//! - `Connected` reports the first connection to a peer, `Disconnected` the loss of the last; in between,
//!   `Send` works.
//! - `Dial` ends in `Connected`, or in `DialFailed` with the *host's* response:
//!   [`DialFailure::Refused`] is evidence.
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
//!     host: None,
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

mod accusation;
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
mod quiet;
mod relay;
mod timers;
mod view;

pub use config::{Config, Identity, Profile};
pub use connect::connections::{BACKLOG_TIME, Route};
pub use detector::isolation::Isolation;
pub use detector::phi::SilenceSummary;
pub use event::Event;
pub use evidence::{Evidence, LoggedEvidence};
pub use io::{DialFailure, DisconnectCause, Input, Output, ReachResult, Reply};
pub use membership::Membership;
pub use message::{
    Ack, Claim, Hello, HolePunch, MemberVersion, Message, PARTS_BITS_MAX, Ping, PingReq, PingReqReply,
    ProbeResult, Purpose, ReachQuery, ReachReply, ReachReport, Summary, UnreachablePeer, UnreachableReason,
    Update, Verdict, ViewParts,
};
pub use quiet::{
    QUIC_IDLE_TIMEOUT, QUIET_DIAL_INTERVAL, QUIET_QUIC_IDLE_TIMEOUT, QUIET_QUIC_KEEP_ALIVE,
    QUIET_VERDICT_DELAY,
};
pub use relay::{FromRelay, RelayServer, RelayState, RelayStatus, ServerInput, ServerOutput, ToRelay};
pub use view::member::{Liveness, Member};
pub use view::pool::RecordPool;
pub use view::record::{AnnouncedState, INCARNATION_MAX, Record, RecordError, Statement};
pub use view::rumour;
pub use view::stored::{StoredMember, StoredMembers};
pub use view::version::{State, Version};

#[cfg(test)]
mod tests;
