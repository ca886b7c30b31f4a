//! Regular dropouts cause no verdict once they are learned.
//!
//! A *dropout* cuts one host off from all others. After [`LESSONS`] of them, a further one below
//! [`DROPOUT_MAX`] that lasts at most 8/5 of the shortest causes no verdict, by that host or about
//! it. A quiet link is exempt, because most dropouts fall between its pings and teach nothing.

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

    /// Whether the latest dropout of `host` must be tolerated, as far as it has lasted.
    fn is_learned(&self, host: Host, now: Moment) -> bool {
        let latest = self.dropouts.get(&host).and_then(|all| all.last_chunk::<{ LESSONS + 1 }>());
        let Some([lessons @ .., last]) = latest else { return false };
        let lasted = |(start, end): &(Moment, Option<Moment>)| end.unwrap_or(now).since(*start);
        let is_similar = |it| lasted(it) < DROPOUT_MAX && lasted(last) <= lasted(it) * 8 / 5;
        lasted(last) < DROPOUT_MAX && now.since(lessons[0].0) < MEMORY && lessons.iter().all(is_similar)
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
                    self.checked += u64::from(self.lan.all_run() && self.is_learned(from, now));
                }
            }
            Fact::MemberChanged { host, about, state: State::Down, .. }
                if self.lan.all_run()
                    && !self.quiet_links.was_quiet(host, about, Moment::ZERO)
                    && (self.is_learned(about, now) || self.is_learned(host, now)) =>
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
