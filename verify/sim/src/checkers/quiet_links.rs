//! Tracks which links are *quiet*, because a host at one end is metered. A failure is noticed later across
//! such a link, so the checkers extend their time limits for it, and for no other link.

use crate::observation::{Fact, Host, Observation};
use chinwag_base::Moment;
use chinwag_membership::QUIET_VERDICT_DELAY;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Debug, Default)]
pub(super) struct QuietLinks {
    /// The hosts that have been metered, each with the end of that; `None` while it lasts.
    metered_until: BTreeMap<Host, Option<Moment>>,
}

impl QuietLinks {
    pub(super) fn observe(&mut self, observation: &Observation) {
        match observation.fact {
            Fact::Metered { host, is_metered: true } => _ = self.metered_until.insert(host, None),
            // A host that has stopped counts as metered for its peers until its next process has started.
            Fact::Metered { host, is_metered: false } | Fact::Started { host } => {
                if let Some(until @ None) = self.metered_until.get_mut(&host) {
                    *until = Some(observation.at);
                }
            }
            _ => {}
        }
    }

    /// Whether `host` was metered at `since` or later.
    pub(super) fn was_metered(&self, host: Host, since: Moment) -> bool {
        self.metered_until.get(&host).is_some_and(|until| until.is_none_or(|until| until >= since))
    }

    /// Whether the link between two hosts was quiet at `since` or later.
    pub(super) fn was_quiet(&self, one: Host, other: Host, since: Moment) -> bool {
        self.was_metered(one, since) || self.was_metered(other, since)
    }

    /// The further time to a verdict for a rule that depends on any one of a host's links. Each host has a
    /// quiet link if any host was metered at `since` or later.
    pub(super) fn delay_of_any_link(&self, since: Moment) -> Duration {
        let has_quiet_link = self.metered_until.keys().any(|host| self.was_metered(*host, since));
        if has_quiet_link { QUIET_VERDICT_DELAY } else { Duration::ZERO }
    }
}
