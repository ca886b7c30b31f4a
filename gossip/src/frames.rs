//! Splits bundles and clocks, so that each message fits one frame of its lane (see the [terms](crate#terms)).
//!
//! For example, a commit with many large values is pushed in several messages, and a clock with thousands of
//! writers is reported in several parts. A bundle is never split, because one signature covers all of it.

use crate::After;
use chinwag_base::limits::{AFTER_DOTS_MAX, CHUNK_BYTES_MAX, CHUNK_ENTRIES_MAX, CLOCK_PART_BYTES_MAX};
use chinwag_base::{Lane, ReplicaId};
use chinwag_crdt::{Bundle, Clock, packed};
use std::sync::Arc;

/// The longest encoding of a dot in [`After`]: 8 bytes for the writer, and 9 for the counter.
const SHORT_DOT_BYTES_MAX: usize = 17;
/// Space for everything in a frame besides the bundles: tag, lengths, the node's envelope, and [`After`].
const FRAME_OVERHEAD_BYTES: usize = 256 + AFTER_DOTS_MAX * SHORT_DOT_BYTES_MAX;

/// Whether a frame of `lane` has room for this bundle alone.
pub(crate) fn fits(bundle: &Bundle, lane: Lane) -> bool {
    packed::bundles::weight(bundle) <= lane.frame_bytes_max() - FRAME_OVERHEAD_BYTES
}

/// Counts the bytes and entries of one frame. A frame with several bundles must stay within
/// [`CHUNK_BYTES_MAX`] and [`CHUNK_ENTRIES_MAX`]. A single bundle may exceed them.
pub(crate) struct FrameBudget {
    bytes_max: usize,
    bytes: usize,
    entries: usize,
}

impl FrameBudget {
    pub(crate) fn new(lane: Lane) -> Self {
        let bytes_max = (lane.frame_bytes_max() - FRAME_OVERHEAD_BYTES).min(CHUNK_BYTES_MAX);
        FrameBudget { bytes_max, bytes: 0, entries: 0 }
    }

    pub(crate) fn at_most(self, bytes_max: usize) -> Self {
        FrameBudget { bytes_max: self.bytes_max.min(bytes_max), ..self }
    }

    /// Adds a bundle that [`fits`] the lane. Returns false if it needs the next frame.
    pub(crate) fn try_add(&mut self, bundle: &Bundle) -> bool {
        let is_first = self.entries == 0;
        self.bytes += packed::bundles::weight(bundle);
        self.entries += bundle.entries().len();
        is_first || (self.bytes <= self.bytes_max && self.entries <= CHUNK_ENTRIES_MAX)
    }
}

/// Groups one writer's consecutive bundles into frames of the gossip lane, each with what its first bundle
/// follows. Bundles that are too large for the lane are omitted, and travel by anti-entropy.
pub(crate) fn gossip_frames(bundles: Vec<Arc<Bundle>>, mut after: After) -> Vec<(Vec<Arc<Bundle>>, After)> {
    let mut frames: Vec<(Vec<Arc<Bundle>>, After)> = Vec::new();
    let mut budget = FrameBudget::new(Lane::Gossip);
    for bundle in bundles {
        // Only the first bundle needs the list, because the later ones follow that bundle.
        let after = std::mem::take(&mut after);
        if !fits(&bundle, Lane::Gossip) {
            continue;
        }
        let has_room = budget.try_add(&bundle);
        if has_room && let Some((frame, _)) = frames.last_mut() {
            frame.push(bundle);
        } else {
            budget = FrameBudget::new(Lane::Gossip);
            budget.try_add(&bundle);
            frames.push((vec![bundle], after));
        }
    }
    frames
}

/// Splits `clock`, restricted to `replicas`, into parts of at most about `bytes_max` bytes.
/// Returns at least one part, which may be empty.
pub(crate) fn split_clock(clock: &Clock, replicas: &[ReplicaId], bytes_max: usize) -> Vec<Clock> {
    /// The longest encoding of a replica's id, its first run of counters and the number of further runs.
    const REPLICA_BYTES: usize = 32 + 9 + 9 + 9;
    /// The longest encoding of each further run.
    const RUN_BYTES: usize = 18;

    let bytes_max = bytes_max.min(CLOCK_PART_BYTES_MAX);
    let all = clock.only(replicas.iter().copied());

    let mut parts = Vec::new();
    let mut in_this_part: Vec<ReplicaId> = Vec::new();
    let mut bytes_left = bytes_max;
    // The difference to an empty clock lists each run of consecutive counters, replica by replica.
    for (replica, _run) in all.minus(&Clock::default()) {
        if in_this_part.last() == Some(&replica) {
            // All runs of a replica stay in one part, even if that part becomes too large.
            bytes_left = bytes_left.saturating_sub(RUN_BYTES);
            continue;
        }
        if bytes_left < REPLICA_BYTES {
            parts.push(all.only(std::mem::take(&mut in_this_part)));
            bytes_left = bytes_max;
        }
        in_this_part.push(replica);
        bytes_left -= REPLICA_BYTES;
    }

    if parts.is_empty() {
        return vec![all];
    }
    parts.push(all.only(in_this_part));
    parts
}
