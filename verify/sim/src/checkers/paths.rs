//! Which processes really run, and which paths between them really work, according to the injected faults.

use crate::observation::{Fact, Host};
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) struct Paths {
    /// The hosts on which a process has ever started.
    hosts: BTreeSet<Host>,
    awake: BTreeSet<Host>,
    paused: BTreeSet<Host>,
    unplugged: BTreeSet<Host>,
    /// The hosts whose address has changed. A peer may not know the new one.
    moved: BTreeSet<Host>,
    cuts: BTreeSet<(Host, Host)>,
    blocked_dials: BTreeSet<(Host, Host)>,
}

/// Whether a fault of a process or of the network begins or ends with this fact.
pub(super) fn is_fault(fact: &Fact) -> bool {
    matches!(
        fact,
        Fact::Started { .. }
            | Fact::Stopped { .. }
            | Fact::Paused { .. }
            | Fact::Resumed { .. }
            | Fact::TimeSkipped { .. }
            | Fact::Cut { .. }
            | Fact::Restored { .. }
            | Fact::Unplugged { .. }
            | Fact::Plugged { .. }
            | Fact::Moved { .. }
            | Fact::Disturbed { .. }
            | Fact::RelayChanged { .. }
    )
}

impl Paths {
    pub(super) fn observe(&mut self, fact: &Fact) {
        match *fact {
            Fact::Started { host } | Fact::Resumed { host } => {
                self.hosts.insert(host);
                self.awake.insert(host);
                self.paused.remove(&host);
            }
            Fact::Stopped { host, .. } => {
                self.awake.remove(&host);
                self.paused.remove(&host);
            }
            Fact::Paused { host } => {
                self.awake.remove(&host);
                self.paused.insert(host);
            }
            Fact::Unplugged { host } => _ = self.unplugged.insert(host),
            Fact::Plugged { host } => _ = self.unplugged.remove(&host),
            Fact::Moved { host } => _ = self.moved.insert(host),
            Fact::Cut { from, to } => _ = self.cuts.insert((from, to)),
            Fact::Restored { from, to } => _ = self.cuts.remove(&(from, to)),
            Fact::DialsBlocked { from, to } => _ = self.blocked_dials.insert((from, to)),
            _ => {}
        }
    }

    pub(super) fn hosts(&self) -> impl Iterator<Item = Host> + '_ {
        self.hosts.iter().copied()
    }

    /// Whether the process of `host` is awake, and its own link works.
    pub(super) fn is_online(&self, host: Host) -> bool {
        self.awake.contains(&host) && !self.unplugged.contains(&host)
    }

    /// Whether the process of `host` is awake, and its packets reach another process.
    pub(super) fn can_be_heard(&self, host: Host) -> bool {
        let mut listeners = self.awake.iter().chain(&self.paused);
        self.awake.contains(&host) && listeners.any(|to| *to != host && !self.cuts.contains(&(host, *to)))
    }

    /// Whether both processes are awake, and `from` can certainly open a connection to `to`.
    pub(super) fn can_dial(&self, from: Host, to: Host) -> bool {
        let is_cut = self.cuts.contains(&(from, to)) || self.cuts.contains(&(to, from));
        let is_blocked = self.blocked_dials.contains(&(from, to)) || self.moved.contains(&to);
        self.awake.contains(&from) && self.awake.contains(&to) && !is_cut && !is_blocked
    }

    /// Whether the two hosts may need a relay even without a fault.
    pub(super) fn are_kept_apart(&self, one: Host, other: Host) -> bool {
        self.blocked_dials.contains(&(one, other)) && self.blocked_dials.contains(&(other, one))
    }

    /// Whether a process is paused while its machine keeps receiving frames for it.
    pub(super) fn has_stalled_process(&self) -> bool {
        !self.paused.is_subset(&self.unplugged)
    }

    /// The hosts whose process or link has a fault now. A cut belongs to an end that is unplugged, and
    /// otherwise to both ends.
    pub(super) fn faulty_hosts(&self) -> BTreeSet<Host> {
        let mut faulty = &(&self.hosts - &self.awake) | &self.unplugged;
        for (from, to) in &self.cuts {
            if !self.unplugged.contains(from) && !self.unplugged.contains(to) {
                faulty.extend([from, to]);
            }
        }
        faulty
    }
}
