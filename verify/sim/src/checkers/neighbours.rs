//! In a full mesh, members with a common neighbour confirm each other's writes.
//!
//! From [`SETTLE_TIME`] after the last cut or start, a write that waits for all members succeeds if each of
//! them is reachable, directly or through one relay. The cut of a quiet link is noticed later, so a writer
//! with such a cut gets more time.

use super::Checker;
use super::lan::Lan;
use super::quiet_links::QuietLinks;
use crate::observation::{Answer, Fact, Host, Observation, Request};
use chinwag_base::Moment;
use chinwag_membership::QUIET_VERDICT_DELAY;
use std::collections::BTreeMap;
use std::time::Duration;

const SETTLE_TIME: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(super) struct Neighbours {
    lan: Lan,
    quiet_links: QuietLinks,
    /// The time from which writes are checked; `None` once a link has returned, whose dials may back off.
    settled: Option<Moment>,
    /// When the link between a lower and a higher host was first cut.
    cut_at: BTreeMap<(Host, Host), Moment>,
    /// The open writes that need a relay, and must succeed.
    requests: BTreeMap<Request, Host>,
    checked: u64,
}

impl Neighbours {
    pub(super) fn new(lan: Lan) -> Self {
        Neighbours {
            lan,
            quiet_links: QuietLinks::default(),
            settled: Some(Moment::ZERO),
            cut_at: BTreeMap::new(),
            requests: BTreeMap::new(),
            checked: 0,
        }
    }

    fn has_settled(&self, host: Host, now: Moment) -> bool {
        let Some(settled) = self.settled else { return false };
        // A cut has the longer time only if its link was quiet when the cut began, or later.
        let is_quiet_cut = |peer| {
            let cut_at = self.cut_at.get(&(host.min(peer), host.max(peer)));
            cut_at.is_some_and(|at| self.quiet_links.was_quiet(host, peer, *at))
        };
        let delay = if self.lan.hosts().any(is_quiet_cut) { QUIET_VERDICT_DELAY } else { Duration::ZERO };
        settled + delay <= now
    }

    fn reaches_all_with_relays(&self, host: Host) -> bool {
        let lan = &self.lan;
        let mut cut_off = lan.hosts().filter(|peer| !lan.are_linked(host, *peer)).peekable();
        let has_relay = |peer| lan.hosts().any(|it| lan.are_linked(host, it) && lan.are_linked(it, peer));
        lan.all_run() && cut_off.peek().is_some() && cut_off.all(has_relay)
    }
}

impl Checker for Neighbours {
    fn name(&self) -> &'static str {
        "neighbours"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let now = observation.at;
        self.lan.observe(observation);
        self.quiet_links.observe(observation);
        if let Fact::Cut { from, to } = observation.fact {
            self.cut_at.entry((from.min(to), from.max(to))).or_insert(now);
        }
        match observation.fact {
            Fact::Started { .. } | Fact::Stopped { .. } | Fact::Cut { .. } => {
                self.settled = self.settled.and(Some(now + SETTLE_TIME));
                self.requests.clear();
            }
            Fact::Restored { .. } => self.settled = None,
            Fact::FullWaitBegan { request, host }
                if self.has_settled(host, now) && self.reaches_all_with_relays(host) =>
            {
                self.requests.insert(request, host);
            }
            Fact::WriteAnswered { request, ref answer } => {
                let Some(host) = self.requests.remove(&request) else { return };
                self.checked += 1;
                if !matches!(answer, Answer::Written { met: true, .. }) {
                    violations.push(format!("a write of {host} failed, although relays reach all members"));
                }
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("writes that needed a relay", self.checked)]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    /// Host 1 is metered until `metered_until_ms`, and cut off from host 0 at 20 s. A write fails at 36 s.
    fn violations(metered_until_ms: u64) -> usize {
        let mut history = Vec::from_iter([0, 1, 2].map(|host| (0, host_started(host))));
        history.extend([
            (1, host_metered(1, true)),
            (metered_until_ms, host_metered(1, false)),
            (20_000, cut(0, 1)),
            (36_000, Fact::FullWaitBegan { request: Request(1), host: Host(0) }),
            (46_000, write_refused(1)),
        ]);
        history.sort_by_key(|(at_ms, _)| *at_ms);
        run_checker(&mut Neighbours::new(Lan::with_hosts(3)), history).len()
    }

    #[test]
    fn a_writer_gets_more_time_only_if_its_link_was_quiet_during_the_cut() {
        assert_eq!([violations(19_000), violations(21_000)], [1, 0]);
    }
}
