//! Runs protocol cores (state machines without I/O) in virtual time, for tests and measurements.
//!
//! A simulated world implements [`World`]: the effect of each output of a core on the network and the disks,
//! and of each event on a host. Its [`Hosts`] have everything that all worlds share: the clock, the
//! processes, and the queue of events and deadlines. Nothing reads a real clock, and all randomness comes
//! from the seed, so equal seeds give equal runs.

pub mod examples;
mod hosts;
mod queue;

pub use hosts::{Due, Hosts};
pub use queue::Queue;

use chinwag_base::{Core, Moment};
use std::time::Duration;

/// Maximum number of consecutive ticks after which a core's deadline may still be expired.
/// More indicate a busy loop.
const CONSECUTIVE_TICKS_MAX: usize = 10;

/// A simulation of hosts, and of the network and disks between them, in virtual time.
pub trait World {
    /// The protocol that every host runs.
    type Core: Core;
    /// A delayed event at a host, such as the arrival of a frame.
    type Event;

    fn hosts(&mut self) -> &mut Hosts<Self::Core, Self::Event>;

    fn perform(&mut self, host: usize, output: <Self::Core as Core>::Output);

    /// Executes a due event of a running host.
    fn on_event(&mut self, host: usize, event: Self::Event);

    /// Passes an input to a host's core and performs the outputs. The input waits if the process is
    /// suspended, and is lost if the host has no process.
    fn handle(&mut self, host: usize, input: <Self::Core as Core>::Input) {
        self.feed(host, input);
        self.perform_all(host);
    }

    /// Passes an input to a host's core. Its outputs wait for [`World::perform_all`].
    fn feed(&mut self, host: usize, input: <Self::Core as Core>::Input) {
        self.hosts().feed(host, input);
    }

    /// Starts a process with `core` on the host, replacing any current process,
    /// and performs the core's first outputs.
    fn start(&mut self, host: usize, core: Self::Core) {
        self.hosts().start(host, core);
        self.perform_all(host);
    }

    /// Performs the outputs of a host's core.
    fn perform_all(&mut self, host: usize) {
        while let Some(output) = self.hosts().poll_output(host) {
            self.perform(host, output);
        }
        self.hosts().schedule_tick(host);
    }

    /// Executes the next event or tick that is due by `end`.
    /// If there is none, moves the clock to `end` and returns false.
    ///
    /// # Panics
    /// If a core's deadline stays expired after several ticks.
    fn step(&mut self, end: Moment) -> bool {
        let Some((host, due)) = self.hosts().next(end) else { return false };
        self.execute(host, due);
        for _ in 0..CONSECUTIVE_TICKS_MAX {
            if !self.hosts().is_due(host) {
                return true;
            }
            self.handle(host, Self::Core::TICK);
        }
        panic!("the deadline of host {host} stays expired");
    }

    fn execute(&mut self, host: usize, due: Due<<Self::Core as Core>::Input, Self::Event>) {
        match due {
            Due::Input(input) => self.handle(host, input),
            Due::Event(event) => self.on_event(host, event),
        }
    }

    /// Advances virtual time by `time`, executing all events and ticks that become due.
    fn run(&mut self, time: Duration) {
        let end = self.hosts().now() + time;
        while self.step(end) {}
    }

    /// Runs until the condition holds. Returns the time that this took, or `None` after the time limit.
    fn try_run_until(&mut self, limit: Duration, holds: impl Fn(&Self) -> bool) -> Option<Duration> {
        let start = self.hosts().now();
        while !holds(self) {
            if !self.step(start + limit) {
                return None;
            }
        }
        Some(self.hosts().now().since(start))
    }

    /// Runs until the condition holds, and returns the time that this took.
    ///
    /// # Panics
    /// If the condition doesn't hold within `limit`.
    /// The message includes `what`, which describes the condition.
    fn run_until(&mut self, limit: Duration, what: &str, holds: impl Fn(&Self) -> bool) -> Duration {
        self.try_run_until(limit, holds).unwrap_or_else(|| panic!("not within {limit:?}: {what}"))
    }
}
