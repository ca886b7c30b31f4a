//! Complete overlays of several membership protocols on one simulated network, in virtual time.
//!
//! Each system is driven through its public interface, without changes: chinwag's state machine by its inputs and
//! outputs, foca by its `Runtime`, chitchat by its `Transport` under tokio's paused clock. All use the same
//! [`network`]: one-way latencies from one range, and the same loss, partitions, stalls and deaths. The states that
//! members assign to each other are recorded in a [`ledger`], which the [`experiment`]s read; [`targets`] has the
//! limits that chinwag should meet.

pub mod chinwag;
pub mod chitchat;
pub mod experiment;
pub mod figures;
pub mod foca;
pub mod ledger;
pub mod network;
pub mod options;
pub mod summary;
pub mod targets;

use self::ledger::Ledger;
use std::time::Duration;

/// Number of replays of recorded inputs, to time a member alone.
const REPLAY_PASSES: usize = 5;

/// An overlay of one system, member by member, on a network of its own.
pub trait Overlay {
    /// Starts the next member. The first is the one that all others join through.
    fn start(&mut self);

    /// The time since the overlay began.
    fn now(&self) -> Duration;

    /// Advances virtual time by `time`.
    fn run(&mut self, time: Duration);

    /// The host of a member vanishes: nothing answers, and no peer is notified.
    fn vanish(&mut self, member: usize);

    /// Kills the process of a member; its host resets connections, where the transport supports that.
    fn kill(&mut self, member: usize);

    /// Suspends the process of a member. Arriving packets are queued.
    fn pause(&mut self, member: usize);

    /// Resumes a paused member, which receives its queued packets.
    fn resume(&mut self, member: usize);

    /// Cuts all links between the members before `boundary` and the others.
    fn partition(&mut self, boundary: usize);

    /// Ends the partition.
    fn heal(&mut self);

    /// Which suspicions this system reports.
    fn suspicions(&self) -> Suspicions;

    /// The states that the members currently assign to each other.
    fn ledger(&self) -> &Ledger;

    /// Records all inputs of these members. Must be called before any member starts.
    fn record_inputs_of(&mut self, _members: &[usize]) {}

    /// Replay time of each message recorded since [`Overlay::measure`], in nanoseconds. Empty if a system
    /// can't be replayed.
    fn replay_times_ns(&self) -> Vec<u32> {
        Vec::new()
    }

    /// Starts counting bytes and timing messages.
    fn measure(&mut self);

    /// The traffic counted so far.
    fn traffic(&self) -> &Traffic;
}

/// The suspicions that a system reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Suspicions {
    /// All suspicions, however a member learned of them.
    All,
    /// Only the suspicions of members that missed an answer themselves.
    Found,
    /// The system has no suspect state.
    None,
}

/// Network traffic, and the cost of handling it.
#[derive(Debug, Clone, Default)]
pub struct Traffic {
    /// Messages that were sent.
    pub messages: u64,
    /// Their bytes, in each system's own encoding, without what a transport adds.
    pub bytes: u64,
    /// Messages that were handled.
    pub handled: u64,
    /// Processing time of each message in nanoseconds, if it can be measured.
    pub handle_ns: Vec<u32>,
    /// Processing times that include decoding, and encoding the resulting messages.
    pub with_codec_ns: Vec<u32>,
    encoding: Duration,
}

impl Traffic {
    /// Attributes the following encodings to the current message.
    fn begin_encoding(&mut self) {
        self.encoding = Duration::ZERO;
    }

    fn add_encoding(&mut self, took: Duration) {
        self.encoding += took;
    }

    /// Adds `decoding` and the encoding time of the resulting messages to the handling time at index `timed` of
    /// `handle_ns`. Does nothing if the message wasn't handled, so that this index doesn't exist.
    fn add_codec(&mut self, timed: usize, decoding: Duration) {
        if let Some(handling) = self.handle_ns.get(timed) {
            let codec = u32::try_from((decoding + self.encoding).as_nanos()).unwrap_or(u32::MAX);
            self.with_codec_ns.push(handling.saturating_add(codec));
        }
    }
}
