//! The hosts of a simulated world: their processes, the clock, events and deadlines.

use crate::Queue;
use chinwag_base::{Core, Moment, NodeId};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// An input or event that is due at a host.
#[derive(Debug)]
pub enum Due<I, E> {
    /// An input for the host's protocol core.
    Input(I),
    /// An event that the `World` implementation has scheduled, such as the arrival of a frame.
    Event(E),
}

/// Hosts in virtual time, numbered from 0. Each runs at most one process,
/// which has one protocol core (state machine).
pub struct Hosts<C: Core, E> {
    now: Moment,
    rng: ChaCha8Rng,
    hosts: Vec<Host<C, E>>,
    index: BTreeMap<NodeId, usize>,
    /// Scheduled events, each with its host and a number (the epoch) that identifies the process it is meant
    /// for.
    events: Queue<(usize, u64, E)>,
    ticks: BTreeSet<(Moment, usize)>,
    timers_late_us: Range<u64>,
}

struct Host<C: Core, E> {
    id: NodeId,
    core: Option<C>,
    epoch: u64,
    /// The inputs and events that became due while the process was suspended.
    suspended: Option<Vec<Due<C::Input, E>>>,
    tick_at: Option<Moment>,
}

impl<C: Core, E> Hosts<C, E> {
    /// Creates an empty set of hosts. Each timer fires late by a random number of microseconds from
    /// `timers_late_us`, as in a real process, or on time if that range is empty.
    pub fn new(seed: u64, timers_late_us: Range<u64>) -> Self {
        Hosts {
            // The clock starts above zero, as a real monotonic clock does when a process starts.
            now: Moment::from_millis(1_000),
            rng: ChaCha8Rng::seed_from_u64(seed),
            hosts: Vec::new(),
            index: BTreeMap::new(),
            events: Queue::default(),
            ticks: BTreeSet::new(),
            timers_late_us,
        }
    }

    /// Adds a host without a process.
    pub fn add(&mut self, id: NodeId) -> usize {
        let host = self.hosts.len();
        self.index.insert(id, host);
        self.hosts.push(Host { id, core: None, epoch: 0, suspended: None, tick_at: None });
        host
    }

    pub fn len(&self) -> usize {
        self.hosts.len()
    }

    /// Whether there are no hosts.
    pub fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    pub fn now(&self) -> Moment {
        self.now
    }

    /// The random generator, for all random decisions of the world.
    pub fn rng(&mut self) -> &mut ChaCha8Rng {
        &mut self.rng
    }

    pub fn id(&self, host: usize) -> NodeId {
        self.hosts[host].id
    }

    pub fn host_of(&self, id: &NodeId) -> Option<usize> {
        self.index.get(id).copied()
    }

    pub(crate) fn start(&mut self, host: usize, core: C) {
        self.stop(host);
        self.hosts[host].core = Some(core);
    }

    /// Stops the host's process and returns its core. The events scheduled for that process are discarded.
    pub fn stop(&mut self, host: usize) -> Option<C> {
        self.set_tick(host, None);
        let host = &mut self.hosts[host];
        host.epoch += 1;
        host.suspended = None;
        host.core.take()
    }

    /// Suspends the host's process (SIGSTOP).
    pub fn suspend(&mut self, host: usize) {
        self.set_tick(host, None);
        self.hosts[host].suspended.get_or_insert_default();
    }

    /// Resumes the host's process (SIGCONT).
    /// Returns the inputs and events queued since its suspension, in order.
    pub fn resume(&mut self, host: usize) -> Vec<Due<C::Input, E>> {
        let due = self.hosts[host].suspended.take().unwrap_or_default();
        self.schedule_tick(host);
        due
    }

    /// The core of a host that is up, even if it is suspended.
    pub fn core(&self, host: usize) -> Option<&C> {
        self.hosts[host].core.as_ref()
    }

    /// Mutable access to the core of a host that is up.
    pub fn core_mut(&mut self, host: usize) -> Option<&mut C> {
        self.hosts[host].core.as_mut()
    }

    /// Whether the host has a process that isn't suspended.
    pub fn runs(&self, host: usize) -> bool {
        self.hosts[host].core.is_some() && self.hosts[host].suspended.is_none()
    }

    /// The hosts that are up, even if they are suspended.
    pub fn up(&self) -> Vec<usize> {
        (0..self.len()).filter(|host| self.hosts[*host].core.is_some()).collect()
    }

    /// Schedules an event of a host's current process.
    pub fn put(&mut self, at: Moment, host: usize, event: E) {
        self.events.put(at, (host, self.hosts[host].epoch, event));
    }

    /// Schedules an event after a delay that is drawn from a range in microseconds.
    pub fn put_after(&mut self, us: impl rand::distr::uniform::SampleRange<u64>, host: usize, event: E) {
        let at = self.now + Duration::from_micros(self.rng.random_range(us));
        self.put(at, host, event);
    }

    /// Passes an input to a host's core, for [`World::feed`](crate::World::feed).
    pub fn feed(&mut self, host: usize, input: C::Input) {
        match &mut self.hosts[host] {
            Host { suspended: Some(due), .. } => due.push(Due::Input(input)),
            Host { core: Some(core), .. } => core.handle(self.now, input),
            _ => {}
        }
    }

    pub(crate) fn poll_output(&mut self, host: usize) -> Option<C::Output> {
        self.hosts[host].core.as_mut()?.poll_output()
    }

    /// Schedules a tick at the next deadline of the host's core.
    pub(crate) fn schedule_tick(&mut self, host: usize) {
        let deadline = self.hosts[host].core.as_ref().filter(|_| self.runs(host)).and_then(C::next_deadline);
        let late = if self.timers_late_us.is_empty() || deadline.is_none() {
            0
        } else {
            self.rng.random_range(self.timers_late_us.clone())
        };
        self.set_tick(host, deadline.map(|at| at.max(self.now) + Duration::from_micros(late)));
    }

    fn set_tick(&mut self, host: usize, at: Option<Moment>) {
        if let Some(before) = std::mem::replace(&mut self.hosts[host].tick_at, at) {
            self.ticks.remove(&(before, host));
        }
        self.ticks.extend(at.map(|at| (at, host)));
    }

    /// Whether the core's deadline has expired.
    pub(crate) fn is_due(&self, host: usize) -> bool {
        let deadline = self.hosts[host].core.as_ref().filter(|_| self.runs(host)).and_then(C::next_deadline);
        deadline.is_some_and(|at| at <= self.now)
    }

    /// Advances the clock to the next event or tick, at most to `end`, and returns that event or tick with
    /// its host. Events come before ticks of the same time, because a process reads its sockets before it
    /// runs its timers.
    pub(crate) fn next(&mut self, end: Moment) -> Option<(usize, Due<C::Input, E>)> {
        loop {
            let event = self.events.next_at();
            let tick = self.ticks.first().copied();
            let at = event.into_iter().chain(tick.map(|(at, _)| at)).min().filter(|at| *at <= end);
            self.now = self.now.max(at.unwrap_or(end));
            at?;
            if event != at {
                let (_, host) = tick?;
                self.set_tick(host, None);
                return Some((host, Due::Input(C::TICK)));
            }
            let (_, (host, epoch, event)) = self.events.pop()?;
            match &mut self.hosts[host] {
                process if process.epoch != epoch || process.core.is_none() => {}
                Host { suspended: Some(due), .. } => due.push(Due::Event(event)),
                _ => return Some((host, Due::Event(event))),
            }
        }
    }
}
