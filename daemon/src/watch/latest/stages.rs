//! How far a write had spread at earlier times, so that the web page can show a past moment.

use crate::roster::Names;
use chinwag_api::WriteStage;
use chinwag_base::NodeId;
use std::collections::VecDeque;

/// The stages that are kept of one write. Members that return within the same second share a stage.
const STAGES_MAX: usize = 16;
/// The average number of members that the samples look up in a second: each of the latest writes among 16 members.
const LOOKUPS_PER_SECOND: u64 = 4_096;

/// The members that have a write, and the first of those that lack it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Spread {
    on: u64,
    of: u64,
    lacking: Vec<NodeId>,
}

impl Spread {
    /// Counts this node, and the other members with whether each has the write.
    pub(super) fn new(others: impl Iterator<Item = (NodeId, bool)>) -> Self {
        let mut spread = Spread { on: 1, of: 1, lacking: Vec::new() };
        for (id, has) in others {
            spread.of += 1;
            if has {
                spread.on += 1;
            } else if spread.lacking.len() < super::LACKING_MEMBERS_LISTED_MAX {
                spread.lacking.push(id);
            }
        }
        spread
    }
}

/// Each spread that a write has had, with the Unix time in milliseconds at which it began, oldest first.
#[derive(Debug, Default)]
pub(super) struct Stages(VecDeque<(u64, Spread)>);

impl Stages {
    /// Whether the write has no sample yet, or a member lacked it at the last one and this second `repeats` samples.
    pub(super) fn needs_sample(&self, repeats: bool) -> bool {
        self.0.back().is_none_or(|(_, spread)| repeats && !spread.lacking.is_empty())
    }

    /// Records a sample. The first one counts from the time at which the write became visible.
    pub(super) fn record(&mut self, visible_unix_ms: u64, now_unix_ms: u64, spread: Spread) {
        let since_unix_ms = match self.0.back() {
            None => visible_unix_ms,
            Some((_, last)) if *last == spread => return,
            Some(_) => now_unix_ms,
        };
        if self.0.len() == STAGES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((since_unix_ms, spread));
    }

    /// The stages for the API; none if the write has only ever had the spread `present`.
    pub(super) fn list(&self, present: &Spread, names: &Names) -> Vec<WriteStage> {
        if self.0.iter().all(|(_, spread)| spread == present) {
            return Vec::new();
        }
        let stage = |(since_unix_ms, spread): &(u64, Spread)| WriteStage {
            since_unix_ms: *since_unix_ms,
            on: spread.on,
            of: spread.of,
            lacked_by: spread.lacking.iter().map(|id| names.label(id)).collect(),
        };
        self.0.iter().map(stage).collect()
    }
}

/// Spaces the repeated samples, whose cost is that of the unfinished writes times the members.
#[derive(Debug, Default)]
pub(super) struct SampleBudget {
    /// The lookups beyond [`LOOKUPS_PER_SECOND`].
    owed: u64,
    is_repeating: bool,
}

impl SampleBudget {
    /// Returns whether this second repeats the samples.
    pub(super) fn begin_second(&mut self) -> bool {
        self.owed = self.owed.saturating_sub(LOOKUPS_PER_SECOND);
        self.is_repeating = self.owed == 0;
        self.is_repeating
    }

    /// Only a second that repeats is charged, or a long stream of new writes would stop the repeats long after its end.
    pub(super) fn count(&mut self, sample: &Spread) {
        if self.is_repeating {
            self.owed += sample.of;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A write that `holders` of 20 other members have.
    fn spread(holders: u8) -> Spread {
        Spread::new((0..20).map(|n| (NodeId::from_bytes([n; 32]), n < holders)))
    }

    fn times_and_counts(stages: &Stages) -> Vec<(u64, u64)> {
        stages.0.iter().map(|(since, spread)| (*since, spread.on)).collect()
    }

    #[test]
    fn a_stage_begins_when_the_spread_changes() {
        let mut stages = Stages::default();
        assert!(stages.needs_sample(false));
        for (now, holders) in [(1_000, 3), (2_000, 3), (3_000, 19)] {
            stages.record(400, now, spread(holders));
            assert!(stages.needs_sample(true) && !stages.needs_sample(false));
        }
        stages.record(400, 4_000, spread(20));
        assert!(!stages.needs_sample(true));
        assert_eq!(times_and_counts(&stages), [(400, 4), (3_000, 20), (4_000, 21)]);
    }

    #[test]
    fn samples_are_repeated_each_second_unless_writes_and_members_are_many() {
        for (writes, repeats_in_ten_seconds) in [(1, 10), (195, 10), (256, 5)] {
            let mut budget = SampleBudget::default();
            let mut repeats = 0;
            for _ in 0..10 {
                if budget.begin_second() {
                    repeats += 1;
                    (0..writes).for_each(|_| budget.count(&spread(0)));
                }
            }
            assert_eq!(repeats, repeats_in_ten_seconds, "{writes} writes among 21 members");
        }
    }

    #[test]
    fn a_stream_of_new_writes_does_not_stop_the_repeats() {
        let mut budget = SampleBudget::default();
        let mut repeats = 0;
        for _ in 0..100 {
            repeats += u32::from(budget.begin_second());
            (0..256).for_each(|_| budget.count(&spread(0)));
        }
        assert_eq!(repeats, 50);
    }

    #[test]
    fn only_the_latest_stages_are_kept() {
        let mut stages = Stages::default();
        for holders in 0..=20 {
            stages.record(0, u64::from(holders), spread(holders));
        }
        let kept = times_and_counts(&stages);
        assert_eq!((kept.len(), kept[0]), (STAGES_MAX, (5, 6)));
    }
}
