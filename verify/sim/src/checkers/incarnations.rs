//! A node's view of a member never goes back to an older generation, incarnation or state.
//!
//! SWIM (Das, Gupta, Motivala 2002, section 4.2) orders rumours by incarnation, and at equal incarnation
//! alive < suspect < down < left; a restart is a new generation above all earlier incarnations. Merging takes
//! the larger one, so within one generation of the observer no belief may decrease. This also holds after a
//! member was dropped from the member list: it can't return in its old state. Only a member whose eviction
//! has ended returns without the accusations against it, because a view keeps just the record of a former
//! member.
//!
//! One belief may be withdrawn at the same incarnation: down by silence alone.
//! It is the observer's own and isn't gossiped, and received rumours are merged as if it didn't exist.
//!
//! An event that names no generation or incarnation, such as that of a shutdown, is compared as if it had the
//! known ones. Its real version may be higher.

use super::Checker;
use crate::observation::{Fact, Host, Observation};
use chinwag_base::{Generation, Incarnation};
use chinwag_membership::State;

/// Tracks the generation, incarnation and state that each host has last reported for each member.
#[derive(Debug, Default)]
pub struct Incarnations {
    /// The last reported state, indexed by the reporting host and then by the member.
    beliefs: Vec<Vec<Option<Belief>>>,
    compared: u64,
}

#[derive(Debug, Clone, Copy)]
struct Belief {
    generation: Generation,
    incarnation: Incarnation,
    state: State,
    /// Whether the member was considered down by silence alone in this incarnation,
    /// and no verified down has followed.
    unverified: bool,
}

impl Checker for Incarnations {
    fn name(&self) -> &'static str {
        "incarnations"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        match &observation.fact {
            // A new process recovers the state that its predecessor had stored, which may be older.
            Fact::Started { host } => {
                if let Some(beliefs) = self.beliefs.get_mut(host.index()) {
                    *beliefs = Vec::new();
                }
            }
            Fact::EvictionUnsettled { host, about } => {
                if let Some(belief) = self.belief_mut(*host, *about) {
                    belief.state = State::Alive;
                }
            }
            Fact::MemberChanged { host, about, state, generation, incarnation, unverified } => {
                let slot = self.belief_mut(*host, *about);
                let Some(last) = *slot else {
                    // Without an incarnation there is nothing to compare yet.
                    *slot = incarnation.map(|incarnation| Belief {
                        generation: generation.unwrap_or(Generation::new(0)),
                        incarnation,
                        state: *state,
                        unverified: *unverified,
                    });
                    return;
                };

                let next = Belief {
                    generation: generation.unwrap_or(last.generation),
                    incarnation: incarnation.unwrap_or(last.incarnation),
                    state: *state,
                    unverified: *unverified,
                };
                *slot = Some(next.merged_with_previous(&last));
                self.compared += 1;
                if !next.may_follow(&last) {
                    violations.push(format!("{host}'s belief about {about} went from {last} back to {next}"));
                }
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("beliefs compared", self.compared)]
    }
}

impl Incarnations {
    fn belief_mut(&mut self, host: Host, about: Host) -> &mut Option<Belief> {
        if self.beliefs.len() <= host.index() {
            self.beliefs.resize_with(host.index() + 1, Vec::new);
        }
        let beliefs = &mut self.beliefs[host.index()];
        if beliefs.len() <= about.index() {
            beliefs.resize(about.index() + 1, None);
        }
        &mut beliefs[about.index()]
    }
}

impl Belief {
    fn version(&self) -> (Generation, Incarnation) {
        (self.generation, self.incarnation)
    }

    fn may_follow(&self, last: &Belief) -> bool {
        match self.version().cmp(&last.version()) {
            std::cmp::Ordering::Greater => true,
            std::cmp::Ordering::Less => false,
            std::cmp::Ordering::Equal => self.state >= last.state || last.unverified,
        }
    }

    /// Returns the member state to store when `self` is reported after `last`.
    fn merged_with_previous(mut self, last: &Belief) -> Belief {
        let is_settled = matches!(self.state, State::Down | State::Stopped);
        if self.version() == last.version() && last.unverified && !is_settled {
            self.unverified = true;
        }
        self
    }
}

impl std::fmt::Display for Belief {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let unverified = if self.unverified { ", unverified" } else { "" };
        write!(f, "{} ({}/{}{unverified})", self.state, self.generation.get(), self.incarnation.get())
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    fn violations(history: impl IntoIterator<Item = Fact>) -> usize {
        run_checker_untimed(&mut Incarnations::default(), history).len()
    }

    fn belief(state: State, generation: u64, incarnation: u64) -> Fact {
        member_changed_at(0, 1, state, Some((generation, incarnation)))
    }

    /// A state change with an incarnation but no generation.
    fn at_incarnation(state: State, number: u64, unverified: bool) -> Fact {
        let incarnation = Some(Incarnation::new(number));
        Fact::MemberChanged {
            host: Host(0),
            about: Host(1),
            state,
            generation: None,
            incarnation,
            unverified,
        }
    }

    #[test]
    fn increasing_generations_and_incarnations_pass() {
        let history = [
            belief(State::Alive, 1, 0),
            at_incarnation(State::Suspect, 0, false),
            belief(State::Alive, 1, 1),
            at_incarnation(State::Suspect, 1, false),
            at_incarnation(State::Down, 1, false),
            belief(State::Alive, 2, 0),
            member_changed_at(0, 1, State::Stopped, None),
            belief(State::Alive, 3, 0),
        ];
        let mut checker = Incarnations::default();
        assert_eq!(run_checker_untimed(&mut checker, history).len(), 0);
        assert_eq!(checker.coverage(), [("beliefs compared", 7)]);
    }

    #[test]
    fn a_decreasing_generation_or_incarnation_is_a_violation() {
        assert_eq!(violations([belief(State::Alive, 2, 0), belief(State::Alive, 1, 9)]), 1);
        assert_eq!(violations([belief(State::Alive, 1, 3), belief(State::Down, 1, 2)]), 1);
        assert_eq!(violations([belief(State::Alive, 1, 3), at_incarnation(State::Suspect, 2, false)]), 1);
    }

    #[test]
    fn returning_to_a_healthier_state_at_the_same_incarnation_is_a_violation() {
        assert_eq!(violations([belief(State::Suspect, 1, 0), belief(State::Alive, 1, 0)]), 1);
        assert_eq!(violations([belief(State::Down, 1, 0), belief(State::Suspect, 1, 0)]), 1);
        assert_eq!(
            violations([
                belief(State::Alive, 1, 0),
                at_incarnation(State::Down, 0, false),
                belief(State::Alive, 1, 0)
            ]),
            1
        );
        assert_eq!(
            violations([
                belief(State::Alive, 1, 0),
                member_changed_at(0, 1, State::Stopped, None),
                belief(State::Alive, 1, 0)
            ]),
            1
        );
    }

    #[test]
    fn a_removed_member_needs_a_higher_incarnation_to_return() {
        let history = |incarnation| {
            [
                belief(State::Alive, 1, 0),
                belief(State::Down, 1, 0),
                member_removed(0, 1),
                belief(State::Alive, 1, incarnation),
            ]
        };
        assert_eq!(violations(history(0)), 1);
        assert_eq!(violations(history(1)), 0);
    }

    #[test]
    fn a_member_considered_down_by_silence_alone_may_return_at_the_same_incarnation() {
        let silent = || [belief(State::Alive, 1, 0), at_incarnation(State::Down, 0, true)].into_iter();
        let alive = || belief(State::Alive, 1, 0);
        assert_eq!(violations(silent().chain([alive()])), 0);
        assert_eq!(violations(silent().chain([at_incarnation(State::Suspect, 0, false), alive()])), 0);
        assert_eq!(
            violations(silent().chain([at_incarnation(State::Down, 0, false), alive()])),
            1,
            "verified since"
        );
        assert_eq!(
            violations([belief(State::Alive, 1, 5)].into_iter().chain([at_incarnation(
                State::Down,
                4,
                true
            )])),
            1
        );
    }

    #[test]
    fn a_restarted_host_may_report_older_incarnations_of_its_peers() {
        assert_eq!(violations([belief(State::Alive, 2, 0), host_started(0), belief(State::Alive, 1, 0)]), 0);
        assert_eq!(violations([belief(State::Alive, 2, 0), host_started(1), belief(State::Alive, 1, 0)]), 1);
    }
}
