//! Limits for the known clocks of peers.
//!
//! A peer chooses the content of its clock, which is stored until the connection ends. So the parts that the
//! local clock doesn't have are bounded, and the excess is ignored: the peer is then assumed to have fewer
//! entries than it does, which is always safe. Once the accepted entries are fetched, they are in the local
//! clock and more parts are accepted, so a clock of any size is processed piece by piece. (Refusing large
//! clocks instead would let one member stop anti-entropy between all other members,
//! by making their clocks large.)

use chinwag_base::limits::{CLOCK_GAPS_MAX, CLOCK_REPLICAS_MAX, PEER_CLOCK_GAPS_MAX};
use chinwag_crdt::Clock;

/// Merges a peer's `reported` clock into `known`, up to the size limits. Returns whether the whole reported
/// clock was merged.
///
/// Beyond the local clock `ours`, the limits are [`CLOCK_REPLICAS_MAX`] replicas and [`PEER_CLOCK_GAPS_MAX`]
/// gaps, and [`CLOCK_GAPS_MAX`] gaps per replica.
pub(crate) fn merge_bounded(known: &mut Clock, reported: &Clock, ours: &Clock) -> bool {
    let is_unknown = |clock: &Clock, replica| clock.last(replica) == 0 && ours.last(replica) == 0;
    let mut is_complete = true;
    // The remaining replica and gap budgets are computed lazily, because acknowledgements are frequent.
    let mut remaining = None;
    let mut gaps = None;
    let mut taken = Vec::new();
    for replica in reported.replicas() {
        if is_unknown(known, replica) {
            let unknown = || known.replicas().filter(|replica| ours.last(*replica) == 0).count();
            let remaining = remaining.get_or_insert_with(|| CLOCK_REPLICAS_MAX.saturating_sub(unknown()));
            if *remaining == 0 {
                is_complete = false;
                continue;
            }
            *remaining -= 1;
        }
        taken.push(replica);
    }
    known.reserve(&taken);
    for replica in taken {
        if reported.gaps_of(replica) == 0 {
            known.merge_replica(reported, replica, CLOCK_GAPS_MAX);
            continue;
        }
        let free =
            gaps.get_or_insert_with(|| (ours.gaps() + PEER_CLOCK_GAPS_MAX).saturating_sub(known.gaps()));
        let before = known.gaps_of(replica);
        is_complete &= known.merge_replica(reported, replica, CLOCK_GAPS_MAX.min(before + *free));
        *free = (*free + before).saturating_sub(known.gaps_of(replica));
    }
    known.drop_empty();
    is_complete
}
