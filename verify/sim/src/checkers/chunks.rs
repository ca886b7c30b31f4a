//! No chunk of a named file is dropped from its last holder, not even by a leave, and chunks that no file
//! needs are finally gone everywhere. An owner with room never collects a chunk of a file that it names, nor
//! of a version that can be restored and whose manifest it has.
//!
//! A damaged copy doesn't count. A file is protected from the write that names it until a client gives it up:
//! for good by a purge, a week after a removal or replacement, or at the end of its ttl. These times are true
//! times, whatever the wall clocks show. A file loses its protection if a fault destroys the only copy of one
//! of its writes or chunks.

use super::Checker;
use crate::observation::{Fact, Observation};
use chinwag_base::{Key, Moment};
use std::collections::BTreeMap;
use std::time::Duration;

/// Checks each deletion of a chunk's last copy, and the chunks at the end of a run.
#[derive(Debug, Default)]
pub struct Chunks {
    /// Total skipped time. The true time is this far ahead of the timestamps of observations.
    skipped: Duration,
    /// For each version of a file, the true time at which its protection ends;
    /// `None` while no client has given it up.
    ends: BTreeMap<Key, Option<Moment>>,
    drops: u64,
    collected: u64,
    named: u64,
    disks: u64,
}

impl Chunks {
    fn end_protection(&mut self, version: &Key, at: Moment) {
        if let Some(end) = self.ends.get_mut(version) {
            *end = Some(end.map_or(at, |earlier| earlier.min(at)));
        }
    }

    fn is_protected(&self, version: &Key, now: Moment) -> bool {
        // Leases count whole milliseconds.
        self.ends.get(version).is_some_and(|end| end.is_none_or(|end| now + Duration::from_millis(1) < end))
    }
}

impl Checker for Chunks {
    fn name(&self) -> &'static str {
        "chunks"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let now = observation.at + self.skipped;
        match &observation.fact {
            Fact::TimeSkipped { time } => self.skipped += *time,
            Fact::UploadBegan { version, .. } => {
                self.ends.insert(version.clone(), None);
            }
            Fact::FileEnds { version, after } => self.end_protection(version, now + *after),
            Fact::Damaged { lost, .. } => lost.iter().for_each(|lost| self.end_protection(&lost.key, now)),
            Fact::ChunkDropped { host, chunk, named, is_leaving } => {
                self.drops += 1;
                let cause = if *is_leaving { "leaves with" } else { "drops" };
                for version in named.iter().filter(|version| self.is_protected(version, now)) {
                    violations
                        .push(format!("{host} {cause} the last good copy of chunk {chunk} of {version}"));
                }
            }
            Fact::ChunkCollected { host, chunk, listed } => {
                self.collected += 1;
                for version in listed.iter().filter(|version| self.is_protected(version, now)) {
                    violations.push(format!("{host} collects chunk {chunk} of {version}, which it lists"));
                }
            }
            Fact::FileNamed { host, version, missing } if self.is_protected(version, now) => {
                self.named += 1;
                if let Some(chunk) = missing.first() {
                    violations.push(format!("{host} names {version}, whose chunk {chunk} is on no disk"));
                }
            }
            Fact::ChunksListed { host, unneeded } => {
                self.disks += 1;
                if let Some(chunk) = unneeded.first() {
                    let count = unneeded.len();
                    violations
                        .push(format!("{host} keeps {count} chunks that no file needs, such as {chunk}"));
                }
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("last chunks dropped", self.drops),
            ("chunks collected with room", self.collected),
            ("named files", self.named),
            ("disks searched", self.disks),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;
    use crate::observation::{Damage, Host, LostWrite};
    use chinwag_dht::Id;

    fn version() -> Key {
        key("_files/a/1")
    }

    fn chunk() -> Id {
        Id::from_bytes([1; 32])
    }

    fn violations<const N: usize>(history: [(u64, Fact); N]) -> usize {
        let began = Fact::UploadBegan { host: Host(0), version: version(), chunks: vec![chunk()] };
        run_checker(&mut Chunks::default(), [(0, began)].into_iter().chain(history)).len()
    }

    fn dropped(is_leaving: bool) -> Fact {
        Fact::ChunkDropped { host: Host(1), chunk: chunk(), named: vec![version()], is_leaving }
    }

    fn ends_after(seconds: u64) -> Fact {
        Fact::FileEnds { version: version(), after: Duration::from_secs(seconds) }
    }

    #[test]
    fn a_named_files_chunk_is_dropped_only_after_the_file_has_ended() {
        assert_eq!(violations([(1_000, dropped(false))]), 1);
        assert_eq!(violations([(1_000, dropped(true))]), 1);
        assert_eq!(violations([(1_000, ends_after(0)), (1_000, dropped(false))]), 0);
        assert_eq!(violations([(1_000, ends_after(60)), (2_000, dropped(false))]), 1);
        assert_eq!(violations([(1_000, ends_after(60)), (2_000, dropped(true))]), 1);
        let skip = Fact::TimeSkipped { time: Duration::from_secs(60) };
        assert_eq!(violations([(1_000, ends_after(60)), (2_000, skip), (2_000, dropped(false))]), 0);
    }

    #[test]
    fn a_named_file_lacks_a_chunk_only_if_a_fault_has_destroyed_it() {
        let named = Fact::FileNamed { host: Host(0), version: version(), missing: vec![chunk()] };
        assert_eq!(violations([(2_000, named.clone())]), 1);
        let lost = vec![LostWrite { key: version(), value: None, request: None }];
        let damaged = Fact::Damaged { host: Host(1), how: Some(Damage::Wiped), lost };
        assert_eq!(violations([(1_000, damaged), (2_000, named)]), 0);
    }

    #[test]
    fn a_chunk_that_no_file_needs_is_a_violation_at_the_end() {
        assert_eq!(violations([(1_000, Fact::ChunksListed { host: Host(0), unneeded: Vec::new() })]), 0);
        assert_eq!(violations([(1_000, Fact::ChunksListed { host: Host(0), unneeded: vec![chunk()] })]), 1);
    }

    #[test]
    fn no_copy_of_a_named_or_restorable_files_chunk_is_collected() {
        let collected = |listed| Fact::ChunkCollected { host: Host(1), chunk: chunk(), listed };
        assert_eq!(violations([(1_000, collected(vec![version()]))]), 1);
        assert_eq!(violations([(1_000, collected(Vec::new()))]), 0);
        assert_eq!(violations([(1_000, ends_after(60)), (2_000, collected(vec![version()]))]), 1);
        assert_eq!(violations([(1_000, ends_after(60)), (61_000, collected(vec![version()]))]), 0);
    }
}
