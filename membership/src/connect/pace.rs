//! The pace of first dials.
//!
//! Knowing a member needs no connection to it: updates cross a few random connections per member in a few
//! hops. If N members start together and each dials all that it learns of, they make N² handshakes while
//! their views are still incomplete. So a node of a larger overlay that has a few connections waits until the
//! overlay has stopped growing, and then fills its mesh one dial at a time.
//! A protocol that needs a member earlier asks for the connection.
//!
//! For example, a hundred daemons start together. Each opens four connections at once. When no new member has
//! appeared for a second, each dials five more members a second.

use crate::view::rings::RINGS;
use chinwag_base::Moment;
use std::time::Duration;

/// The largest overlay without a pace: all its members observe each other.
pub(super) const UNPACED_MEMBERS_MAX: usize = RINGS + 1;
/// Connections and running dials from which further first dials are paced: for a newcomer,
/// the inviter and three others.
pub(super) const UNPACED_CONNECTIONS_MAX: usize = 4;
/// The overlay has stopped growing if no member has come online for this long.
const GROWTH_TIMEOUT: Duration = Duration::from_secs(1);
/// Growth delays dials for at most this long, so that constant churn doesn't prevent them.
const GROWTH_MAX: Duration = Duration::from_secs(30);
/// Growth that resumes within this time still counts towards [`GROWTH_MAX`].
const GROWTH_PAUSE_MAX: Duration = Duration::from_secs(5);
/// With more online members than this, a full mesh has more connections than a partial one. Dials that begin
/// before the growth has ended may then be in vain.
const CROWD_MEMBERS_MIN: usize = 3 * RINGS;
/// Minimum time between two paced dials.
pub(super) const DIAL_SPACING: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(super) struct DialPace {
    online: usize,
    last_growth: Option<Growth>,
    /// The time of the last paced dial, plus [`DIAL_SPACING`].
    spaced_until: Moment,
}

/// A time in which members keep coming online.
#[derive(Debug, Clone, Copy)]
struct Growth {
    began: Moment,
    ends: Moment,
}

impl DialPace {
    /// Records the number of online members.
    pub(super) fn on_online_count(&mut self, now: Moment, online: usize) {
        let has_grown = online > self.online;
        self.online = online;
        if !has_grown {
            return;
        }
        let began = match self.last_growth {
            Some(last) if now < last.ends + GROWTH_PAUSE_MAX => last.began,
            _ => now,
        };
        self.last_growth = Some(Growth { began, ends: now + GROWTH_TIMEOUT });
    }

    /// Prolongs the growth of a crowd after this process has waited for a processor. The next members may be
    /// just as late, and further handshakes would delay them more.
    pub(super) fn on_stalled(&mut self, now: Moment) {
        if self.is_crowd()
            && let Some(growth) = &mut self.last_growth
            && now < growth.ends + GROWTH_PAUSE_MAX
        {
            growth.ends = now + GROWTH_TIMEOUT;
        }
    }

    pub(super) fn is_crowd(&self) -> bool {
        self.online > CROWD_MEMBERS_MIN
    }

    pub(super) fn on_dial(&mut self, now: Moment) {
        self.spaced_until = now + DIAL_SPACING;
    }

    /// The time until which the overlay counts as growing.
    pub(super) fn growing_until(&self) -> Moment {
        let Some(growth) = self.last_growth else { return Moment::ZERO };
        growth.ends.min(growth.began + GROWTH_MAX)
    }

    /// The earliest time of the next paced dial.
    pub(super) fn next_dial(&self) -> Moment {
        self.growing_until().max(self.spaced_until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_growth_delays_dials_for_a_bounded_time() {
        let mut pace = DialPace::default();
        let start = Moment::from_millis(5_000);
        for step in 0..40 {
            let now = start + GROWTH_TIMEOUT * 3 / 2 * step;
            pace.on_online_count(now, 1 + step as usize);
            assert_eq!(pace.next_dial() > now, now < start + GROWTH_MAX, "step {step}");
        }
        let later = start + GROWTH_MAX * 3;
        pace.on_online_count(later, 39);
        assert!(pace.next_dial() <= later, "a member that goes offline delays no dial");
        pace.on_online_count(later, 40);
        assert_eq!(pace.next_dial(), later + GROWTH_TIMEOUT);
    }

    #[test]
    fn stalls_prolong_only_the_growth_of_a_crowd_and_for_a_bounded_time() {
        for online in [CROWD_MEMBERS_MIN, CROWD_MEMBERS_MIN + 1] {
            let mut pace = DialPace::default();
            pace.on_online_count(Moment::ZERO, online);
            for step in 1..30 {
                let now = Moment::ZERO + GROWTH_TIMEOUT * 2 * step;
                pace.on_stalled(now);
                let should_wait = online > CROWD_MEMBERS_MIN && now < Moment::ZERO + GROWTH_MAX;
                assert_eq!(pace.next_dial() > now, should_wait, "{online} members, step {step}");
            }
        }
    }
}
