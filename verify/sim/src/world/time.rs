//! Time skips and suspended processes. In a skip, weeks pass in one step while every machine sleeps or is
//! off.
//!
//! The simulator's own clock doesn't move, so scheduled events and the checkers' time limits stay as they
//! are. Both clocks of every machine jump, as they do on a laptop that wakes up.

use super::World;
use super::machine::{Link, ProcessState};
use crate::observation::{Fact, Host};
use chinwag_membership::DisconnectCause;
use rand::RngExt;
use std::time::Duration;

/// The cause of a pause, as the process measures it.
#[derive(Debug, Clone, Copy)]
pub(super) enum Pause {
    /// Only the length of the pause is known.
    Stall,
    /// The clocks show that the machine was suspended.
    Suspend,
}

impl World {
    /// Advances every machine's clocks by `time`, and ends all connections.
    pub(crate) fn skip(&mut self, time: Duration) {
        self.count("absences");
        self.observe(Fact::TimeSkipped { time });
        let sleepers = self.running_hosts();
        for host in &sleepers {
            self.suspend(*host);
        }
        for host in self.hosts() {
            self.machines[host.index()].skip(time);
            let links: Vec<Link> = self.machines[host.index()].links.values().copied().collect();
            links
                .into_iter()
                .for_each(|link| self.on_lost(link.connection, link.end, DisconnectCause::TimedOut));
        }
        sleepers.into_iter().for_each(|host| self.wake(host, Pause::Stall));
    }

    /// Suspends a running process. Its inputs are queued.
    pub(super) fn suspend(&mut self, host: Host) {
        // Otherwise a blame from just before the pause would be dated after it, long after its cause.
        self.report_blames(host);
        let machine = &mut self.machines[host.index()];
        machine.state = ProcessState::Paused(machine.moment(self.now));
        machine.tick_at = None;
    }

    /// Resumes a process. The node receives the duration of its stall and the queued frames, in either order,
    /// and runs its timers after that.
    pub(super) fn wake(&mut self, host: Host, pause: Pause) {
        let ProcessState::Paused(since) = self.machines[host.index()].state else { return };
        self.machines[host.index()].state = ProcessState::Running;
        let lasted = self.moment_of(host).since(since);
        let stalled = match pause {
            Pause::Stall => chinwag_membership::Input::Stalled { lasted },
            Pause::Suspend => chinwag_membership::Input::Suspended { lasted },
        };
        let first = self.rng.random_bool(0.5);
        if first {
            self.feed(host, stalled.clone());
        }
        for input in std::mem::take(&mut self.machines[host.index()].waiting) {
            self.feed(host, input);
        }
        for arrived in std::mem::take(&mut self.machines[host.index()].inbox) {
            self.dispatch(arrived);
        }
        if !first {
            self.feed(host, stalled);
        }
        self.schedule_tick(host);
    }
}
