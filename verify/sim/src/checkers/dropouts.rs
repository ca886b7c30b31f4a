//! Regular dropouts cause no verdict once they are learned.
//!
//! A *dropout* cuts one host off from all others. After [`LESSONS`] of them, a further one below
//! [`DROPOUT_MAX`] that lasts at most 8/5 of the shortest causes no verdict, by that host or about
//! it. A link that was quiet during those lessons is exempt, because most dropouts fall between its pings.

use super::Checker;
use super::lan::Lan;
use super::quiet_links::QuietLinks;
use crate::observation::{Fact, Host, Observation};
use chinwag_base::Moment;
use chinwag_membership::State;
use std::collections::BTreeMap;
use std::time::Duration;

const LESSONS: usize = 4;
const DROPOUT_MAX: Duration = Duration::from_secs(8);
/// How long a dropout certainly counts in full.
const MEMORY: Duration = Duration::from_secs(280);

#[derive(Debug)]
pub(super) struct Dropouts {
    lan: Lan,
    quiet_links: QuietLinks,
    /// The start and the end of each host's dropouts, since any process last started or ended.
    dropouts: BTreeMap<Host, Vec<(Moment, Option<Moment>)>>,
    checked: u64,
}

impl Dropouts {
    pub(super) fn new(lan: Lan) -> Self {
        Dropouts { lan, quiet_links: QuietLinks::default(), dropouts: BTreeMap::new(), checked: 0 }
    }

    /// If the latest dropout of `host` must be tolerated, as far as it has lasted: when its lessons began.
    fn learned_since(&self, host: Host, now: Moment) -> Option<Moment> {
        let [lessons @ .., last] = self.dropouts.get(&host)?.last_chunk::<{ LESSONS + 1 }>()?;
        let began = lessons[0].0;
        let lasted = |(start, end): &(Moment, Option<Moment>)| end.unwrap_or(now).since(*start);
        let is_similar = |it| lasted(it) < DROPOUT_MAX && lasted(last) <= lasted(it) * 8 / 5;
        let is_learned =
            lasted(last) < DROPOUT_MAX && now.since(began) < MEMORY && lessons.iter().all(is_similar);
        is_learned.then_some(began)
    }

    /// Whether the link between two hosts has learned the dropouts of either end.
    fn is_tolerated(&self, one: Host, other: Host, now: Moment) -> bool {
        let mut learned = [one, other].into_iter().filter_map(|host| self.learned_since(host, now));
        learned.any(|since| !self.quiet_links.was_quiet(one, other, since))
    }
}

impl Checker for Dropouts {
    fn name(&self) -> &'static str {
        "dropouts"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let now = observation.at;
        self.lan.observe(observation);
        self.quiet_links.observe(observation);
        match observation.fact {
            Fact::Started { .. } | Fact::Stopped { .. } => self.dropouts.clear(),
            Fact::Cut { from, .. } if self.lan.reaches_no_host(from) => {
                self.dropouts.entry(from).or_default().push((now, None))
            }
            Fact::Restored { from, .. } => {
                if let Some((_, end @ None)) = self.dropouts.get_mut(&from).and_then(|all| all.last_mut()) {
                    *end = Some(now);
                    self.checked += u64::from(self.lan.all_run() && self.learned_since(from, now).is_some());
                }
            }
            Fact::MemberChanged { host, about, state: State::Down, .. }
                if self.lan.all_run() && self.is_tolerated(host, about, now) =>
            {
                violations.push(format!("{host} declared {about} down in a dropout like the four before it"));
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("dropouts that must be tolerated", self.checked)]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    /// Host 1 is metered until `metered_until_ms`. From 20 s on it has five dropouts, and is down in the last.
    fn violations(metered_until_ms: u64) -> usize {
        let mut history = vec![(0, host_started(0)), (0, host_started(1)), (1, host_metered(1, true))];
        history.push((metered_until_ms, host_metered(1, false)));
        for at_ms in (20_000..=60_000).step_by(10_000) {
            history.extend([(at_ms, cut(1, 0)), (at_ms + 4_000, link_restored(1, 0))]);
        }
        history.push((63_000, member_changed(0, 1, State::Down)));
        history.sort_by_key(|(at_ms, _)| *at_ms);
        run_checker(&mut Dropouts::new(Lan::with_hosts(2)), history).len()
    }

    #[test]
    fn a_link_is_exempt_only_if_it_was_quiet_during_the_lessons() {
        assert_eq!([violations(19_000), violations(21_000)], [1, 0]);
    }
}
