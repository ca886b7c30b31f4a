//! The sending side of a fetch. It keeps no state between two requests.
//!
//! Suppose that a peer lacks the bundles at the positions 5 to 900 of the local log (see the
//! [terms](crate#terms)), and that those up to 731 fit one answer, a *chunk*. The answer then has
//! `next: Some(731)`, and the peer's next request names that position.

use crate::frames::{FrameBudget, fits};
use crate::state::peer::Peer;
use crate::{LogAnswer, Want};
use chinwag_base::Lane;
use chinwag_crdt::{Bundle, Replica};
use std::sync::Arc;

/// Answers the request of `peer` with the next bundles of the log that the peer lacks, as many as fit the
/// requested size.
pub(crate) fn answer_want(replica: &Replica, peer: &Peer, want: &Want) -> LogAnswer {
    // The request omits what the peer has reported before, and it may be older than an acknowledgement.
    let mut theirs = peer.known_clock().clone();
    theirs.merge(&want.clock);
    // Each logged bundle may follow the write that the log lacks, so none is sent.
    if !want.accepts_gaps
        && let Some(dot) = replica.first_unlogged(&theirs)
    {
        return LogAnswer::Cut { dot };
    }
    let mut budget = FrameBudget::new(Lane::Bulk).at_most(want.bytes_max as usize);
    let mut bundles = Vec::new();
    let start = want.position.max(peer.covered_log_position());
    for (position, bundle) in replica.bundles_after(start) {
        if bundle.dots().all(|dot| theirs.covers(dot)) || !fits(bundle, Lane::Bulk) {
            continue;
        }
        if !budget.try_add(bundle) {
            return LogAnswer::Bundles { bundles, next: Some(position - 1) };
        }
        bundles.push(bundle.clone());
    }
    LogAnswer::Bundles { bundles, next: None }
}

/// The latest bundles of the log, as many as fit a chunk.
pub(crate) fn latest_bundles(replica: &Replica) -> Vec<Arc<Bundle>> {
    let mut budget = FrameBudget::new(Lane::Bulk);
    let mut bundles = Vec::new();
    for (_, bundle) in replica.bundles_after(0).rev() {
        if !fits(bundle, Lane::Bulk) {
            continue;
        }
        if !budget.try_add(bundle) {
            break;
        }
        bundles.push(bundle.clone());
    }
    bundles
}
