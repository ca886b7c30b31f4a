//! A node blames itself for a silence only if its link or its process had a fault.
//!
//! A node *blames* itself by counting a dropout of its own, as `explain` shows, or by warning that its own
//! link is unstable. All members then wait longer before they declare it down. So if a laptop's Wi-Fi drops
//! out, the wired server must not take that for a dropout of its own.
//!
//! A node may also blame itself if all peers to which it has a direct path had a fault, because it can't tell
//! that from a fault of its own link. An eviction counts as a fault of the evicted member, which all peers
//! shut out.

use super::Checker;
use super::paths::{Paths, is_fault};
use super::quiet_links::QuietLinks;
use crate::observation::{Fact, Host, Observation};
use chinwag_base::Moment;
use chinwag_membership::QUIET_VERDICT_DELAY;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The name of the count of the silences and warnings that were judged.
pub(super) const APPLIED: &str = "silences for which a node blamed itself";

/// A warning is about the silences of this time.
const MEMORY: Duration = Duration::from_secs(610);

#[derive(Debug)]
pub(super) struct Blame {
    /// A longer silence is an absence, and isn't counted.
    silence_max: Duration,
    paths: Paths,
    quiet_links: QuietLinks,
    /// For each evicted member, the hosts that have learned of its eviction.
    evicted: BTreeMap<Host, BTreeSet<Host>>,
    /// The last time at which each host had a fault, as of `counted_until`.
    last_faults: BTreeMap<Host, Moment>,
    counted_until: Moment,
    applied: u64,
}

impl Blame {
    pub(super) fn new(silence_max: Duration) -> Self {
        Blame {
            silence_max,
            paths: Paths::default(),
            quiet_links: QuietLinks::default(),
            evicted: BTreeMap::new(),
            last_faults: BTreeMap::new(),
            counted_until: Moment::ZERO,
            applied: 0,
        }
    }

    fn pass_until(&mut self, now: Moment) {
        if std::mem::replace(&mut self.counted_until, now) < now {
            self.last_faults.extend(self.paths.faulty_hosts().into_iter().map(|host| (host, now)));
        }
    }

    /// Whether a fault `within` the recent past allows `host` to blame itself.
    fn is_justified(&mut self, host: Host, now: Moment, within: Duration) -> bool {
        self.pass_until(now);
        self.applied += 1;
        let had_fault = |it: Host| {
            let Some(&at) = self.last_faults.get(&it) else { return false };
            // A connection that the fault has broken is noticed only at the next ping of a quiet link.
            let is_quiet = self.quiet_links.was_quiet(host, it, at);
            now.since(at) <= if is_quiet { within + QUIET_VERDICT_DELAY } else { within }
        };
        let mut peers = self.paths.hosts().filter(|it| self.is_direct_peer(host, *it));
        had_fault(host) || self.evicted.contains_key(&host) || peers.all(had_fault)
    }

    /// Whether `host` would hear directly from `other` if neither had a fault.
    fn is_direct_peer(&self, host: Host, other: Host) -> bool {
        let is_shut_out = self.evicted.get(&other).is_some_and(|informed| informed.contains(&host));
        other != host && !is_shut_out && !self.paths.are_kept_apart(host, other)
    }
}

impl Checker for Blame {
    fn name(&self) -> &'static str {
        "blame"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let now = observation.at;
        if is_fault(&observation.fact) {
            self.pass_until(now);
        }
        self.paths.observe(&observation.fact);
        self.quiet_links.observe(observation);
        match observation.fact {
            Fact::Moved { host } | Fact::Disturbed { host } => _ = self.last_faults.insert(host, now),
            Fact::Evicted { host, about } => _ = self.evicted.entry(about).or_default().insert(host),
            Fact::SilenceBlamed { host } if !self.is_justified(host, now, self.silence_max) => {
                violations
                    .push(format!("{host} blamed itself for a silence, but its link and process worked"));
            }
            Fact::LinkBlamed { host } if !self.is_justified(host, now, MEMORY) => {
                violations.push(format!("{host} warned of its own link, but its link and process worked"));
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![(APPLIED, self.applied)]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    /// The number of violations if `history` happens to three hosts, and `blame` follows at `ms`. The longest
    /// silence is one second.
    fn violations(history: &[(u64, Fact)], ms: u64, blame: Fact) -> usize {
        let started = [0, 1, 2].map(|host| (0, host_started(host)));
        let history = started.into_iter().chain(history.iter().cloned()).chain([(ms, blame)]);
        run_checker(&mut Blame::new(Duration::from_secs(1)), history).len()
    }

    fn blames(host: u32) -> Fact {
        Fact::SilenceBlamed { host: Host(host) }
    }

    /// The link of host 0 is down from 1 s to 2 s.
    fn dropout() -> Vec<(u64, Fact)> {
        let down = [host_unplugged(0), cut(0, 1), cut(0, 2)];
        let up = [Fact::Plugged { host: Host(0) }, link_restored(0, 1), link_restored(0, 2)];
        down.map(|fact| (1_000, fact)).into_iter().chain(up.map(|fact| (2_000, fact))).collect()
    }

    #[test]
    fn a_dropout_may_be_blamed_only_on_its_host_and_only_for_a_while() {
        assert_eq!(violations(&dropout(), 3_000, blames(0)), 0);
        assert_eq!(violations(&dropout(), 3_000, blames(1)), 1);
        assert_eq!(violations(&dropout(), 3_001, blames(0)), 1);
    }

    #[test]
    fn a_warning_may_come_minutes_after_the_silences() {
        let warns = |host| Fact::LinkBlamed { host: Host(host) };
        assert_eq!(violations(&dropout(), 300_000, warns(0)), 0);
        assert_eq!(violations(&dropout(), 300_000, warns(1)), 1);
        assert_eq!(violations(&dropout(), 700_000, warns(0)), 1);
    }

    #[test]
    fn a_node_may_blame_itself_only_if_all_its_direct_peers_were_silent() {
        assert_eq!(violations(&dropout(), 2_500, blames(1)), 1);
        assert_eq!(violations(&[&[(500, host_paused(2))], &dropout()[..]].concat(), 2_500, blames(1)), 0);
        let isolated =
            [(1, 2), (2, 1)].map(|(from, to)| (0, Fact::DialsBlocked { from: Host(from), to: Host(to) }));
        let relay_drops_out = [&isolated[..], &dropout()].concat();
        assert_eq!(violations(&relay_drops_out, 2_500, blames(1)), 0);
    }

    #[test]
    fn an_evicted_member_may_be_blamed() {
        let history = [(1_000, Fact::Evicted { host: Host(0), about: Host(1) })];
        assert_eq!([0, 1].map(|host| violations(&history, 9_000, blames(host))), [1, 0]);
    }

    #[test]
    fn an_evicted_member_is_no_direct_peer_of_a_host_that_has_shut_it_out() {
        let evicted_by = |host| vec![(500, Fact::Evicted { host: Host(host), about: Host(2) })];
        assert_eq!(violations(&[evicted_by(1), dropout()].concat(), 2_500, blames(1)), 0);
        assert_eq!(violations(&[evicted_by(0), dropout()].concat(), 2_500, blames(1)), 1);
    }

    #[test]
    fn a_cut_path_may_be_blamed_on_either_end() {
        let history = [(0, host_started(3)), (1_000, cut(0, 1))];
        assert_eq!([0, 1, 2].map(|host| violations(&history, 9_000, blames(host))), [0, 0, 1]);
    }
}
