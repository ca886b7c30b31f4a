//! An overlay that is left alone stops sending chunks and missed writes, also while a disk is read-only, full
//! or away. Once the disk works again, its member catches up within a minute.
//!
//! Each rule applies only if no command or fault intervenes, so it needs a plan with a long pause.

use super::Checker;
use crate::observation::{Fact, Observation};
use chinwag_base::Moment;
use std::time::Duration;

/// The time after the last command or fault in which all transfers end. One handoff may free the room for the
/// next, and each may wait for a regular comparison.
pub const SETTLE_TIME: Duration = Duration::from_secs(180);
/// The time in which a member catches up once its disk works again.
pub const CATCH_UP_TIME: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub struct EndlessWork {
    /// When the last command or fault took place.
    disturbed: Moment,
    idle_periods: u64,
    recoveries: u64,
}

impl Checker for EndlessWork {
    fn name(&self) -> &'static str {
        "endless-work"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let idle = observation.at.since(self.disturbed);
        match &observation.fact {
            Fact::StepTaken if idle > SETTLE_TIME => {
                self.idle_periods += 1;
                self.disturbed = observation.at;
            }
            Fact::StepTaken
            | Fact::Healed
            | Fact::TimeSkipped { .. }
            | Fact::Started { .. }
            | Fact::Stopped { .. } => self.disturbed = observation.at,
            Fact::ChunkSent { host, chunk } if idle > SETTLE_TIME => {
                let seconds = idle.as_secs();
                violations
                    .push(format!("{host} sends chunk {chunk} {seconds} s after the last command or fault"));
            }
            Fact::MissedWritesSent { host } if idle > SETTLE_TIME => {
                let seconds = idle.as_secs();
                violations.push(format!("{host} sends writes {seconds} s after the last command or fault"));
            }
            Fact::DiskRecovered { host, lacking, unneeded } if idle >= CATCH_UP_TIME => {
                self.recoveries += 1;
                let when = format!("a minute after the disk of {host} works again");
                if let Some((owner, chunk)) = lacking.first() {
                    violations.push(format!("{when}, {owner} lacks chunk {chunk}"));
                }
                if let Some(chunk) = unneeded.first() {
                    violations.push(format!("{when}, it keeps chunk {chunk}, which no file needs"));
                }
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("idle periods", self.idle_periods), ("disks that caught up", self.recoveries)]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;
    use crate::observation::Host;
    use chinwag_dht::Id;

    fn violations<const N: usize>(history: [(u64, Fact); N]) -> usize {
        run_checker(&mut EndlessWork::default(), history).len()
    }

    fn chunk() -> Id {
        Id::from_bytes([1; 32])
    }

    #[test]
    fn a_chunk_is_sent_only_in_the_minutes_after_a_step() {
        let sent = Fact::ChunkSent { host: Host(0), chunk: chunk() };
        assert_eq!(violations([(10_000, Fact::StepTaken), (189_000, sent.clone())]), 0);
        assert_eq!(violations([(10_000, Fact::StepTaken), (191_000, sent)]), 1);
    }

    #[test]
    fn missed_writes_are_sent_only_in_the_minutes_after_a_step() {
        let sent = Fact::MissedWritesSent { host: Host(0) };
        assert_eq!(violations([(10_000, Fact::StepTaken), (189_000, sent.clone())]), 0);
        assert_eq!(violations([(10_000, Fact::StepTaken), (191_000, sent)]), 1);
    }

    #[test]
    fn a_member_that_was_left_alone_for_a_minute_has_caught_up() {
        let recovered = |lacking, unneeded| Fact::DiskRecovered { host: Host(0), lacking, unneeded };
        let lacks = recovered(vec![(Host(1), chunk())], Vec::new());
        assert_eq!(violations([(0, Fact::StepTaken), (60_000, recovered(Vec::new(), Vec::new()))]), 0);
        assert_eq!(violations([(0, Fact::StepTaken), (60_000, recovered(Vec::new(), vec![chunk()]))]), 1);
        assert_eq!(violations([(0, Fact::StepTaken), (60_000, lacks.clone())]), 1);
        assert_eq!(violations([(30_000, Fact::StepTaken), (60_000, lacks)]), 0);
    }
}
