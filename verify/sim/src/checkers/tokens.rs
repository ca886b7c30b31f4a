//! A node tells the truth about how many members have stored a write,
//! and about whether it has applied a write.
//!
//! A client that waits for n holders receives the number of members that hold its write durably. At that
//! moment at least that many disks must contain it, including disks of stopped machines. A disk damaged since
//! the request may have contained it, and counts as one. An acknowledged write is on at least one disk.
//!
//! A client that waits at another node with a write's token is answered "visible" only if that node has
//! applied the write.

use super::Checker;
use crate::observation::{Answer, Fact, Observation, Request};
use std::collections::BTreeMap;

/// Checks the nodes' answers to writes and token waits against the actual disks and replicas.
#[derive(Debug, Default)]
pub struct Tokens {
    /// The unanswered requests, each with the number of disks that had been damaged when it was sent.
    open: BTreeMap<Request, usize>,
    damaged: usize,
    written: u64,
    met: u64,
    awaited: u64,
}

impl Checker for Tokens {
    fn name(&self) -> &'static str {
        "tokens"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        match &observation.fact {
            Fact::WriteRequested { request, .. } => {
                self.open.insert(*request, self.damaged);
            }
            Fact::Damaged { .. } => self.damaged += 1,
            Fact::WriteAnswered { request, answer } => {
                let damaged = self.damaged - self.open.remove(request).unwrap_or(0);
                if let Answer::Written { holders, durable_on, met } = *answer {
                    self.written += 1;
                    self.met += u64::from(met);
                    let reported = if met { holders.max(1) } else { 1 };
                    if durable_on + damaged < reported {
                        let Request(number) = request;
                        violations.push(format!(
                            "request {number} is on {durable_on} disks, but {reported} were reported"
                        ));
                    }
                }
            }
            Fact::TokenAwaited { host, request: Request(number), is_reported: true, holds } => {
                self.awaited += 1;
                if !holds {
                    violations.push(format!("{host} reports request {number} as visible, but it isn't"));
                }
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("writes checked on disks", self.written),
            ("waits for holders that succeeded", self.met),
            ("tokens awaited", self.awaited),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;
    use crate::observation::Host;

    fn write_answered(request: u64, holders: usize, durable_on: usize, met: bool) -> Fact {
        let answer = Answer::Written { holders, durable_on, met };
        Fact::WriteAnswered { request: Request(request), answer }
    }

    fn violations(history: impl IntoIterator<Item = Fact>) -> usize {
        run_checker_untimed(&mut Tokens::default(), history).len()
    }

    fn first_write_requested() -> Fact {
        write_requested(1, 0, [set("reg/a", "x")])
    }

    #[test]
    fn an_acknowledgement_backed_by_enough_disks_passes() {
        assert_eq!(violations([first_write_requested(), write_answered(1, 3, 3, true)]), 0);
        assert_eq!(violations([first_write_requested(), write_answered(1, 3, 5, true)]), 0);
        assert_eq!(
            violations([first_write_requested(), write_answered(1, 3, 1, false)]),
            0,
            "an unsuccessful wait is reported as such"
        );
        assert_eq!(violations([first_write_requested(), write_refused(1)]), 0);
    }

    #[test]
    fn reporting_more_copies_of_a_write_than_the_disks_contain_is_a_violation() {
        assert_eq!(violations([first_write_requested(), write_answered(1, 3, 2, true)]), 1);
        assert_eq!(violations([first_write_requested(), write_answered(1, 0, 0, true)]), 1);
        assert_eq!(violations([first_write_requested(), write_answered(1, 3, 0, false)]), 1);
    }

    #[test]
    fn a_disk_damaged_during_a_write_wait_counts_as_having_stored_the_write() {
        assert_eq!(
            violations([first_write_requested(), disk_damaged(1, []), write_answered(1, 3, 2, true)]),
            0
        );
        assert_eq!(
            violations([first_write_requested(), disk_damaged(1, []), write_answered(1, 3, 1, true)]),
            1
        );
        assert_eq!(
            violations([disk_damaged(1, []), first_write_requested(), write_answered(1, 3, 2, true)]),
            1,
            "before it was asked"
        );
    }

    #[test]
    fn confirming_a_token_before_its_write_is_applied_is_a_violation() {
        let awaited = |is_reported, holds| Fact::TokenAwaited {
            host: Host(1),
            request: Request(1),
            is_reported,
            holds,
        };
        assert_eq!(violations([awaited(true, true), awaited(false, false), awaited(false, true)]), 0);
        assert_eq!(violations([awaited(true, false)]), 1);
        let mut tokens = Tokens::default();
        run_checker_untimed(
            &mut tokens,
            [first_write_requested(), write_answered(1, 2, 2, true), awaited(true, true)],
        );
        assert_eq!(tokens.coverage().iter().map(|it| it.1).collect::<Vec<_>>(), [1, 1, 1]);
    }
}
