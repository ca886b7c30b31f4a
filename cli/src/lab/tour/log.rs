//! The daemons' log during the tour.
//!
//! The lines are held until a step has seen all that it waits for. So they never land in the middle of a
//! command's output, and the reports of one fact fold into one line however late a daemon logs its own.

use crate::lab::step::{Observer, check_failure};
use crate::render::fold::Burst;
use crate::render::log::LogFormat;
use chinwag_api::event::{EventKind, FieldRole, Level};
use chinwag_api::{Digest, Failure, NodeEvent, from_json};
use chinwag_base::key::printable;
use std::collections::BTreeMap;

pub(super) struct TourLog {
    /// The daemons' names, by their numbers.
    names: Vec<String>,
    unprinted: Vec<(usize, NodeEvent)>,
    /// Unprinted output that is no event, such as a panic.
    other_lines: Vec<String>,
    /// Each daemon's latest report of the members that have its state, printed or not. A verdict ends it.
    agreements: BTreeMap<String, NodeEvent>,
}

impl TourLog {
    pub(super) fn new(names: Vec<String>) -> Self {
        TourLog { names, unprinted: Vec::new(), other_lines: Vec::new(), agreements: BTreeMap::new() }
    }

    pub(super) fn push(&mut self, daemon: usize, line: &str) {
        let name = &self.names[daemon];
        let Ok(event) = from_json::<NodeEvent>(line.as_bytes()) else {
            return self.other_lines.push(format!("{name}  {}", printable(line)));
        };
        if event.is(EventKind::Converged) || event.is(EventKind::ConvergedOnline) {
            // Two writes in a row cause two such lines, and the second says all that matters.
            self.unprinted
                .retain(|(author, earlier)| *author != daemon || !earlier.is(EventKind::ConvergedOnline));
            self.agreements.insert(name.clone(), event.clone());
        } else if event.is(EventKind::MemberDown) {
            self.agreements.remove(name);
        }
        self.unprinted.push((daemon, event));
    }

    /// Fails unless the next lines to be printed include this event of `member`.
    pub(super) fn check_event(&self, member: &Observer, wanted: EventKind) -> Result<(), Failure> {
        if self.unprinted_of(member).any(|event| event.is(wanted)) {
            return Ok(());
        }
        Err(missing_line(format!("{member} has not logged {wanted}")))
    }

    /// Fails unless the next lines to be printed include that `subject` is down for `member`.
    pub(super) fn check_verdict(&self, member: &Observer, subject: &Observer) -> Result<(), Failure> {
        let mut verdicts = self.unprinted_of(member).filter(|event| event.is(EventKind::MemberDown));
        if verdicts.any(|event| event.text(FieldRole::Subject) == Some(subject.name())) {
            return Ok(());
        }
        Err(missing_line(format!("{member} has not logged that {subject} is down")))
    }

    /// Fails unless the next lines to be printed include that `member` has fetched a missed write.
    pub(super) fn check_anti_entropy(&self, member: &Observer) -> Result<(), Failure> {
        if self.unprinted.iter().any(|(_, event)| event.is(EventKind::WriteTransferred)) {
            return Err(check_failure("anti-entropy did not fetch the writes", "a state transfer did"));
        }
        if self.unprinted_of(member).any(|event| event.text(FieldRole::Detour) == Some("anti-entropy")) {
            return Ok(());
        }
        Err(missing_line(format!("{member} has not logged a write that it has fetched")))
    }

    fn unprinted_of(&self, member: &Observer) -> impl Iterator<Item = &NodeEvent> {
        let own = self.unprinted.iter().filter(|(daemon, _)| self.names[*daemon] == member.name());
        own.map(|(_, event)| event)
    }

    /// Fails unless `member` has last logged that `count` members have the state with this digest.
    pub(super) fn check_agreement(
        &self,
        member: &Observer,
        count: usize,
        digest: Digest,
    ) -> Result<(), Failure> {
        let digest = format!("{digest:#}");
        if let Some(event) = self.agreements.get(member.name())
            && event.is(EventKind::Converged) == (count == self.names.len())
            && event.text(FieldRole::State) == Some(digest.as_str())
        {
            return Ok(());
        }
        let why = format!("{member} has not logged that {count} of the members have the digest {digest}");
        Err(missing_line(why))
    }

    /// Drops the unprinted events of these kinds.
    pub(super) fn omit(&mut self, kinds: &[EventKind]) {
        self.unprinted.retain(|(_, event)| !kinds.iter().any(|kind| event.is(*kind)));
    }

    /// Drops the unprinted events, except for errors.
    pub(super) fn skip(&mut self) {
        self.unprinted.retain(|(_, event)| event.level == Level::Error);
    }

    /// Folds and returns the unprinted lines.
    pub(super) fn take(&mut self, format: LogFormat) -> Vec<String> {
        // The daemons share a clock, whereas their pipes are read in any order.
        self.unprinted.sort_by_key(|(_, event)| event.at_unix_ms);
        let mut burst = Burst::default();
        let mut folded = Vec::new();
        for (daemon, event) in self.unprinted.drain(..) {
            folded.extend(burst.push(daemon, &self.names[daemon], event));
        }
        folded.extend(burst.take());
        let names = Vec::from_iter(self.names.iter().map(String::as_str));
        folded.iter().map(|line| format.folded(line, &names)).chain(self.other_lines.drain(..)).collect()
    }
}

fn missing_line(why: String) -> Failure {
    check_failure("a line is missing from the log", why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::Client;
    use serde_json::json;

    #[test]
    fn a_check_needs_the_current_line_of_the_right_member() {
        let [alpha, beta] = ["alpha", "beta"].map(|name| Observer::new(name, Client::new("unused")));
        let line = |event, fields| {
            json!({"at_unix_ms": 1, "level": "info", "event": event, "fields": fields}).to_string()
        };
        let digest = Digest::default();
        let mut log = TourLog::new(vec!["alpha".into(), "beta".into()]);

        log.push(0, &line(EventKind::Converged.name(), json!({"members": 2, "digest": "00000000"})));
        assert!(log.check_agreement(&alpha, 2, digest).is_ok());
        assert!(log.check_agreement(&alpha, 2, Digest::of("other", b"")).is_err());
        assert!(log.check_agreement(&alpha, 1, digest).is_err());
        assert!(log.check_agreement(&beta, 2, digest).is_err());

        log.push(0, &line(EventKind::MemberDown.name(), json!({"name": "beta"})));
        assert!(log.check_agreement(&alpha, 2, digest).is_err());
        assert!(log.check_verdict(&alpha, &beta).is_ok());
        assert!(log.check_verdict(&alpha, &alpha).is_err());
        assert!(log.check_verdict(&beta, &beta).is_err());

        assert_eq!(log.take(LogFormat::new(false, false, None)).len(), 2);
        assert!(log.check_verdict(&alpha, &beta).is_err(), "a line of an earlier step proves nothing");
    }
}
