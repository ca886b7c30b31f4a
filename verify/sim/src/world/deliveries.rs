//! Reports to the checker of causality how each write has reached each host.

use super::World;
use crate::observation::{Delivery, Fact, Host, Source};
use chinwag_crdt::{Change, ChangeKind, Clock, Row};
use chinwag_gossip::Path;
use chinwag_node::Node;

impl World {
    pub(super) fn report_delivery(&mut self, host: Host, change: &Change, path: Path) {
        let source = match path {
            Path::Local => Some(Source::Local),
            Path::Pushed { .. } | Path::Relayed { .. } => Some(Source::Push),
            Path::Synced { from } => self.host_of(&from).map(Source::Fetch),
            Path::Transferred { from } => self.host_of(&from).map(Source::Transfer),
            Path::Mailed { from } => self.host_of(&from).map(Source::Mail),
        };
        let source = source.expect("a source, because only hosts send frames");
        if source == Source::Local {
            self.machines[host.index()].unreported_writes.clear();
        }
        let key = change.key.clone();
        let what = change.what.clone();
        self.observe(Fact::Delivered(Delivery { host, key, what, write: change.dot, source }));
    }

    /// Reports the rows of a state transfer, and remembers the host's own writes among `rows`. That happens
    /// when the commit begins, because it may become durable although its process never learns of that.
    pub(super) fn on_commit_begun(&mut self, host: Host, rows: &[Row], node: &Node) {
        let me = node.gossip().replica().me();
        let mut own = Vec::new();
        for row in rows {
            let clock = match row {
                Row::Bundle(bundle) => {
                    own.extend(bundle.entries().iter().filter(|entry| entry.dot.replica == me).cloned());
                    continue;
                }
                Row::TransferBegun(context) | Row::ContextPiece(context) => context.clock.clone(),
                Row::Slice(_) => Clock::new(),
                Row::TransferCompleted | Row::TransferAborted | Row::Lost => continue,
            };
            let from = node.gossip().transfer_progress().and_then(|transfer| self.host_of(&transfer.from));
            self.observe(Fact::CellsReceived { host, from, clock });
        }
        self.machines[host.index()].unreported_writes = own;
    }

    /// Reports the own writes of a commit that the disk has taken, because other hosts may store and apply
    /// them first.
    pub(super) fn report_written(&mut self, host: Host) {
        for entry in self.machines[host.index()].unreported_writes.clone() {
            self.observe(Fact::WriteSent { host, key: entry.key.clone(), write: entry.dot });
            self.archive_entry(host, &entry);
        }
    }

    /// Reports the own writes that a process has stored just before its end, without an event.
    pub(super) fn report_last_writes(&mut self, host: Host) {
        for entry in std::mem::take(&mut self.machines[host.index()].unreported_writes) {
            if self.machines[host.index()].disk.holds(entry.dot) {
                let key = entry.key.clone();
                let what = ChangeKind::NoEffect;
                let write = Some(entry.dot);
                self.observe(Fact::Delivered(Delivery { host, key, what, write, source: Source::Local }));
            }
        }
    }

    pub(super) fn report_stored_clock(&mut self, host: Host) {
        let clock = self.machines[host.index()].disk.clock().clone();
        self.observe(Fact::ClockStored { host, clock });
    }
}
