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
            requests: BTreeMap::new(),
            checked: 0,
        }
    }

    fn has_settled(&self, host: Host, now: Moment) -> bool {
        let is_quiet_cut =
            |peer| !self.lan.are_linked(host, peer) && self.quiet_links.was_quiet(host, peer, Moment::ZERO);
        let delay = if self.lan.hosts().any(is_quiet_cut) { QUIET_VERDICT_DELAY } else { Duration::ZERO };
        self.settled.is_some_and(|at| at + delay <= now)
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
