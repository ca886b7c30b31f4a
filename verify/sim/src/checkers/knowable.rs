//! A node reports that writes are on all members within two seconds of the sync that has made that knowable.
//!
//! The checker keeps an ideal matrix clock. When two nodes have the same state and a working connection, each
//! can know that the other has that state, and all that the other can know of the members that it shows as
//! offline. A sync counts only if it lasts for those two seconds, and a crash or damage may erase all that a
//! node has known. A meeting without such a sync may erase what is known of a member that has restarted,
//! because a row of a higher generation replaces the old one. So a real node may know more, but never less.
//!
//! A report is due while the node or its peer shows a member as offline, or all members have the node's state.

use super::Checker;
use crate::observation::{Fact, Host, Observation, Stop, SyncView};
use chinwag_base::Moment;
use chinwag_crdt::Clock;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const REPORT_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Knowable {
    views: BTreeMap<Host, SyncView>,
    /// For a host and its peer, since when their sync has been as it is; `None` once it has counted.
    syncs: BTreeMap<(Host, Host), Option<Moment>>,
    /// The writes that the first host can know the second one to have had.
    matrix: BTreeMap<(Host, Host), Clock>,
    /// The hosts that have stopped at some time.
    restarted: BTreeSet<Host>,
    /// The hosts and peers whose sync has counted on their present connection.
    synced: BTreeSet<(Host, Host)>,
    reported: BTreeMap<Host, Clock>,
    /// The writes that each host had to report so far.
    demanded: BTreeMap<Host, Clock>,
    demands: u64,
}

impl Checker for Knowable {
    fn name(&self) -> &'static str {
        "knowable"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let now = observation.at;
        let mut lasting = Vec::new();
        for (pair, since) in &mut self.syncs {
            if since.take_if(|since| now.since(*since) > REPORT_TIME_MAX).is_some() {
                lasting.push(*pair);
            }
        }
        for (host, peer) in lasting {
            self.learn(host, peer);
            violations.extend(self.check(host, peer));
        }

        if let Fact::Stopped { host, .. } = observation.fact {
            self.restarted.insert(host);
        }
        match &observation.fact {
            Fact::SyncChanged { host, view } => self.on_view(now, *host, view),
            Fact::WritesReported { host, writes, .. } => {
                self.reported.entry(*host).or_default().merge(writes)
            }
            Fact::Stopped { host, how: Stop::Killed | Stop::PowerCut } => {
                self.matrix.retain(|(knower, _), _| knower != host);
            }
            // A row of the next generation may have fewer writes.
            Fact::Damaged { host, how: Some(_), .. } => {
                self.matrix.retain(|(knower, member), _| knower != host && member != host);
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("syncs that made writes knowable while a member was offline", self.demands)]
    }
}

impl Knowable {
    fn on_view(&mut self, now: Moment, host: Host, view: &SyncView) {
        let old = self.views.insert(host, view.clone()).unwrap_or_default();
        for peer in old.connected.iter().filter(|peer| !view.connected.contains(peer)) {
            if !self.synced.remove(&(host, *peer)) && self.restarted.contains(peer) {
                self.matrix.retain(|(_, member), _| member != peer);
            }
        }
        let has_other_news = old.clock != view.clock || old.members != view.members;
        for (&peer, theirs) in &self.views {
            if !view.in_sync.contains(&peer) || !theirs.in_sync.contains(&host) {
                self.syncs.remove(&(host, peer));
                self.syncs.remove(&(peer, host));
                continue;
            }
            // The peer has more to learn if the host shows other members as offline. The host's own view of
            // them gives it no more time.
            let is_new = has_other_news || !self.syncs.contains_key(&(host, peer));
            if is_new {
                self.syncs.insert((host, peer), Some(now));
            }
            if is_new || old.offline != view.offline {
                self.syncs.insert((peer, host), Some(now));
            }
        }
    }

    fn learn(&mut self, host: Host, peer: Host) {
        self.synced.insert((host, peer));
        let view = &self.views[&host];
        self.matrix.entry((host, peer)).or_default().merge(&view.clock);
        for member in self.views[&peer].offline.iter().filter(|member| view.members.contains(member)) {
            let row = self.matrix.get(&(peer, *member)).map(|row| row.intersection(&view.clock));
            self.matrix.entry((host, *member)).or_default().merge(&row.unwrap_or_default());
        }
    }

    fn check(&mut self, host: Host, peer: Host) -> Option<String> {
        let view = &self.views[&host];
        let is_away =
            |member: &Host| self.views[&peer].offline.contains(member) && !view.in_sync.contains(member);
        let has_offline = view.members.iter().any(is_away);
        let has_all = view.members.iter().all(|member| self.syncs.get(&(host, *member)) == Some(&None));
        if !has_offline && !has_all {
            return None;
        }

        let mut knowable = view.clock.clone();
        for member in &view.members {
            knowable = knowable.intersection(self.matrix.get(&(host, *member))?);
        }
        let demanded = self.demanded.entry(host).or_default();
        self.demands += u64::from(has_offline && !demanded.contains_all(&knowable));
        demanded.merge(&knowable);

        let unreported = knowable.count_minus(self.reported.entry(host).or_default());
        (unreported > 0)
            .then(|| format!("{host} has not reported {unreported} writes after its sync with {peer}"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;
    use chinwag_base::ReplicaId;
    use chinwag_crdt::Dot;

    const ADA: Host = Host(0);
    const BOB: Host = Host(1);
    const PI: Host = Host(2);

    fn write() -> Clock {
        Clock::up_to(Dot::new(ReplicaId::ZERO, 1))
    }

    /// The facts of a sync between pi and a laptop, while the other laptop is offline.
    fn meeting(at_ms: u64, laptop: Host, absent: Host) -> [(u64, Fact); 2] {
        [(PI, laptop), (laptop, PI)].map(|(host, peer)| {
            let view = SyncView {
                clock: write(),
                members: vec![peer, absent],
                offline: vec![absent],
                in_sync: vec![peer],
                connected: vec![peer],
            };
            (at_ms, Fact::SyncChanged { host, view })
        })
    }

    #[test]
    fn a_report_that_is_late_or_missing_after_a_sync_is_a_violation() {
        let violations = |at_ms| {
            let report = |host| {
                let fact = Fact::WritesReported {
                    host,
                    writes: write(),
                    is_known: true,
                    are_all_alive: false,
                    lacking: vec![],
                };
                (at_ms, fact)
            };
            let history = [meeting(0, ADA, BOB), meeting(10_000, BOB, ADA), [PI, BOB].map(report)].concat();
            run_checker(&mut Knowable::default(), history.into_iter().chain([(20_000, Fact::Ended)])).len()
        };
        assert_eq!([12_000, 12_001].map(violations), [0, 2]);
    }
}
