//! Complete overlays of two membership protocols on one simulated network, in virtual time.
//!
//! Each system is driven through its public interface, without changes: chinwag's state machine by its inputs
//! and outputs, foca by its `Runtime`. Both meet the same latencies, loss, partitions, stalls and deaths. The
//! states that members assign to each other are recorded in a [`ledger`], which the [`experiment`]s read;
//! [`targets`] has the limits that chinwag should meet.

pub mod chinwag;
pub mod experiment;
pub mod foca;
pub mod ledger;
pub mod options;
pub mod targets;

use self::ledger::Ledger;
use std::time::Duration;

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

    /// Starts counting the traffic from zero.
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
}

/// The traffic of all members.
#[derive(Debug, Clone, Default)]
pub struct Traffic {
    /// Messages that were sent.
    pub messages: u64,
    /// Their bytes, in each system's own encoding, without what a transport adds.
    pub bytes: u64,
}
