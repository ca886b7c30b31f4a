//! The rule that a member has applied the past of each write that it applies.

use super::pasts::Pasts;
use super::{Exemption, Verdict};
use crate::observation::{Delivery, Source};
use chinwag_crdt::Dot;

/// Judges the received write `dot`, before it is added to the member's applied writes.
pub(super) fn judge(pasts: &Pasts, delivery: &Delivery, dot: Dot) -> Verdict {
    let host = delivery.host;
    let Some(write) = pasts.write(dot) else {
        return Verdict::Exempt(pasts.cause_of_unknown_writes());
    };
    let mut verdict = Verdict::Correct;
    for missing in pasts.missing_past(host, write) {
        let Some(earlier) = pasts.write(missing) else {
            verdict = Verdict::Exempt(pasts.cause_of_unknown_writes());
            continue;
        };
        let Some(why) = pasts.cause_of_hole(host, missing).or(exemption_of_source(pasts, delivery, dot))
        else {
            return Verdict::Violation(format!(
                "{host} has applied {}'s write {dot} to {} ({}) before {}'s write {missing} to {}, which is in its \
                 past",
                write.writer, write.key, delivery.source, earlier.writer, earlier.key
            ));
        };
        verdict = Verdict::Exempt(why);
    }
    verdict
}

/// The reason, if any, for which the way that the write took can't keep the order.
fn exemption_of_source(pasts: &Pasts, delivery: &Delivery, dot: Dot) -> Option<Exemption> {
    match delivery.source {
        _ if pasts.is_hostile(delivery.host) => Some(Exemption::Hostile),
        Source::Fetch(peer) if pasts.is_hostile(peer) => Some(Exemption::Hostile),
        Source::Fetch(peer) | Source::Mail(peer) if pasts.holds_out_of_order(peer, dot) => {
            Some(Exemption::PassedOn)
        }
        // A push carries its writer's list, so the holes of a relay don't matter.
        Source::Push if pasts.is_forged(dot) => Some(Exemption::Hostile),
        _ => None,
    }
}
