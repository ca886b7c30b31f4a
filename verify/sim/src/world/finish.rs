//! The end of a run: after all faults have ended, the nodes are watched until they agree, and then read.

use super::World;
use super::open_request::OpenRequest;
use super::sim_event::SimEvent;
use crate::checkers::{FULL_MESH_HOSTS_MAX, TimeLimits, ttl};
use crate::observation::{Fact, Host};
use crate::plan::{Action, PlannedOp};
use chinwag_base::{Digest, Key, MemberState, Moment};
use chinwag_crdt::Part;
use chinwag_membership::State;
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Interval between checks of the nodes.
const CHECK_EVERY: Duration = Duration::from_millis(50);
/// Timeouts for the final stages of a run. The convergence timeout must be at least as long as the checkers'
/// time limits, because some checkers treat values missing at the end as lost.
const MESH_TIMEOUT: Duration = Duration::from_secs(240);
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(60);
const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// The time for which a restarted node counts connecting members among the owners of records,
/// whether they run or not.
const RETURN_GRACE_PERIOD: Duration = Duration::from_secs(31);
/// The time skipped before the final reads are repeated: longer than every ttl and than a tombstone's usual
/// retention. Together with the run's other skips, it stays below a tombstone's longest retention.
const YEAR: Duration = Duration::from_hours(365 * 24);
/// How long the run continues after the skipped year, so that nodes can delete expired values. After a
/// sleep, an absent writer counts as connecting for 3 s. The next round, a second with jitter, takes over.
const SETTLE_A_YEAR_LATER: Duration = Duration::from_secs(5);
/// Number of hosts through which each record is read at the end.
const FINAL_READ_HOSTS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Clients and faults are active.
    Faults,
    /// All faults have ended; the nodes connect.
    Mesh,
    /// All nodes are connected, and their states converge.
    Converge,
    /// DHT records are being read.
    Read,
    Over,
}

/// The state that `check_progress` keeps between calls.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    since: Duration,
    digests: BTreeMap<Host, (Digest, Digest)>,
    agreed_since: Option<Duration>,
    /// Whether a [`YEAR`] has passed since the first reads.
    is_a_year_later: bool,
}

impl World {
    /// Checks the nodes, and enters the next stage when its condition holds.
    pub(crate) fn check_progress(&mut self) {
        let elapsed = self.elapsed();
        let in_stage = elapsed.saturating_sub(self.progress.since);
        match self.stage {
            Stage::Faults | Stage::Over => return,
            Stage::Mesh => {
                if self.is_fully_connected() {
                    self.observe(Fact::Meshed);
                    self.enter(Stage::Converge);
                } else if in_stage > MESH_TIMEOUT && in_stage > TimeLimits::of(&self.plan).meshed {
                    self.enter(Stage::Converge);
                }
            }
            Stage::Converge => self.check_convergence(elapsed, in_stage),
            Stage::Read => {
                let open = self.machines.iter().any(|m| {
                    m.open.values().any(|o| matches!(o, OpenRequest::Read(_) | OpenRequest::Reach { .. }))
                });
                let is_read = !open || in_stage > READ_TIMEOUT;
                if is_read && self.has_expiries() && !self.progress.is_a_year_later {
                    self.progress.is_a_year_later = true;
                    self.progress.agreed_since = None;
                    self.skip(YEAR);
                    self.observe(Fact::Healed);
                    self.enter(Stage::Mesh);
                } else if is_read {
                    self.report_digests();
                    self.report_final_state();
                    self.report_incomplete_hosts();
                    self.measure_traffic();
                    self.observe(Fact::Ended);
                    self.stage = Stage::Over;
                    return;
                }
            }
        }

        self.reuse_connections();
        self.queue.put(self.now + CHECK_EVERY, SimEvent::CheckProgress);
    }

    /// Begins the final reads once the hosts have agreed for long enough, or after a timeout.
    fn check_convergence(&mut self, elapsed: Duration, in_stage: Duration) {
        let agree = self.report_digests();
        if !agree {
            self.progress.agreed_since = None;
        } else if self.progress.agreed_since.is_none() {
            self.progress.agreed_since = Some(elapsed);
        }

        let settle = if self.progress.is_a_year_later {
            SETTLE_A_YEAR_LATER
        } else {
            Duration::from_millis(self.plan.settle_ms)
        };
        let is_settled = self.progress.agreed_since.is_some_and(|since| elapsed >= since + settle)
            && elapsed >= self.plan.heal() + settle
            && self.do_all_connections_work()
            && self.is_handed_over()
            && !self.may_expect_return()
            && self.are_files_settled(self.progress.is_a_year_later);
        if is_settled {
            self.check_reach();
        }

        let converge_timeout = CONVERGE_TIMEOUT.max(TimeLimits::of(&self.plan).converged);
        if is_settled || in_stage > converge_timeout + settle {
            self.read_records();
            self.report_files(self.progress.is_a_year_later);
            self.enter(Stage::Read);
        }
    }

    /// Whether the plan creates values with a ttl, tombstones or files.
    /// If so, the final stages are repeated a year later.
    fn has_expiries(&self) -> bool {
        self.plan.has(|action| match action {
            Action::Write { ops, .. } => ops.iter().any(|planned| matches!(planned, PlannedOp::Ttl(_))),
            action => matches!(action, Action::DeleteRecord { .. } | Action::File { .. }),
        })
    }

    pub(super) fn enter(&mut self, stage: Stage) {
        self.stage = stage;
        self.progress.since = self.elapsed();
    }

    /// Whether every running host considers exactly the running hosts alive, and has a working direct
    /// connection to each of these hosts, or a relayed one where no dial passes. Without a full mesh, only
    /// the digests of the views are compared.
    fn is_fully_connected(&self) -> bool {
        let running = self.running_hosts();
        let mut digests = BTreeSet::new();
        for host in &running {
            let machine = &self.machines[host.index()];
            let Some(node) = self.serving_node(*host) else { return false };
            digests.insert(node.membership().digest());
            if node.membership().alive_peers().count() + 1 != running.len() || digests.len() > 1 {
                return false;
            }

            if running.len() <= FULL_MESH_HOSTS_MAX as usize {
                let local = self.moment_of(*host);
                let knows = |other: &Host| {
                    let is_alive = node
                        .membership()
                        .member(local, &self.id_of(*other))
                        .is_some_and(|m| m.state == MemberState::Alive);
                    let link = machine.links.get(other);
                    is_alive
                        && (other == host
                            || (self.is_direct(*host, *other) || self.may_need_relay(*host, *other))
                                && link.is_some_and(|link| !self.network.is_stalled(link.connection)))
                };
                if !running.iter().all(knows) {
                    return false;
                }
            }
        }
        true
    }

    /// Whether each connection between running hosts is open at both ends, and not stalled. In a partial
    /// mesh, a host may close an unused connection during a cut. The other end keeps it until its idle
    /// timeout, and a `reach` call would rightly report it as silent.
    fn do_all_connections_work(&self) -> bool {
        self.running_hosts().into_iter().all(|host| {
            self.machines[host.index()].links.iter().all(|(peer, link)| {
                let peer = &self.machines[peer.index()];
                let is_open = peer.links.get(&host).is_some_and(|back| back.connection == link.connection);
                !peer.is_running() || is_open && !self.network.is_stalled(link.connection)
            })
        })
    }

    /// Emits an observation for each host whose digests changed.
    /// Returns whether all hosts have equal digests.
    fn report_digests(&mut self) -> bool {
        let mut all = BTreeSet::new();
        for host in self.running_hosts() {
            let Some(node) = self.node(host) else { continue };
            let replica = node.gossip().replica();
            let digests = (replica.digest(), replica.clock_digest());
            all.insert(digests);
            if self.progress.digests.insert(host, digests) != Some(digests) {
                self.observe(Fact::Digests { host, state: digests.0, clock: digests.1 });
            }
        }
        all.len() <= 1
    }

    /// Whether all nodes have finished handing DHT records over to their owners.
    fn is_handed_over(&self) -> bool {
        self.running_hosts().iter().all(|host| {
            self.node(*host)
                .is_none_or(|node| node.dht().pending_handoffs() == 0 && node.dht().open_requests() == 0)
        })
    }

    /// Whether a node may still count a stopped host among the owners of records, expecting it to return.
    fn may_expect_return(&self) -> bool {
        let all_run = self.machines.iter().all(|machine| machine.is_up());
        let is_in_grace_period = |at: Moment| self.now < at + RETURN_GRACE_PERIOD;
        !all_run
            && self.machines.iter().any(|m| m.is_running() && m.restarted.is_some_and(is_in_grace_period))
    }

    fn read_records(&mut self) {
        let records: BTreeSet<u32> = self
            .plan
            .steps
            .iter()
            .filter_map(|step| match step.action {
                Action::Put { record, .. } => Some(record),
                _ => None,
            })
            .collect();
        let running = self.running_hosts();
        for record in records {
            let first = if running.is_empty() { 0 } else { self.rng.random_range(0..running.len()) };
            for n in 0..FINAL_READ_HOSTS.min(running.len()) {
                let host = running[(first + n) % running.len()];
                self.read_record(host, super::clients::key("rec", record));
            }
        }
    }

    /// Whether the node stores any content under `key`, even content that reads hide. In a run with a hostile
    /// member only a lease counts, because that member can send a cell with a value but without its lease.
    fn stores(&self, host: Host, key: &Key) -> bool {
        let cells =
            self.node(host).map(|node| node.gossip().replica().slice_for_keys([key], usize::MAX).0.cells);
        let counts = |part: &Part| matches!(part, Part::Lease { .. }) || self.plan.hostile.is_empty();
        cells.into_iter().flatten().any(|(_, parts)| parts.iter().any(counts))
    }

    /// Emits observations of every node's final state and membership view.
    fn report_final_state(&mut self) {
        let running = self.running_hosts();
        let keys = std::mem::take(&mut self.keys);
        for host in &running {
            for key in &keys {
                let read = self.node(*host).and_then(|node| node.gossip().replica().get(key));
                self.observe(Fact::KeyRead { host: *host, key: key.clone(), read });
                if key.namespace() == ttl::NAMESPACE && self.stores(*host, key) {
                    self.observe(Fact::TtlValueLeft { host: *host, key: key.clone() });
                }
            }

            let local = self.moment_of(*host);
            for about in self.hosts().filter(|about| about != host) {
                if self.knows_removal(*host, about) {
                    self.observe(Fact::Evicted { host: *host, about });
                }
                let id = self.id_of(about);
                let state =
                    self.node(*host).and_then(|n| n.membership().member(local, &id)).map(|m| match m.state {
                        MemberState::Connecting | MemberState::Alive => State::Alive,
                        MemberState::Suspect => State::Suspect,
                        MemberState::Down => State::Down,
                        MemberState::Stopped => State::Stopped,
                        other => panic!("the checkers don't know the state {other}"),
                    });
                self.observe(Fact::MemberSnapshot { host: *host, about, state });
            }
        }
    }
}
