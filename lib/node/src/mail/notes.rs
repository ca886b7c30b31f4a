//! Writes this node's note for a member, and decides whether the last one is outdated.
//!
//! An absent member needs a new note after a start or a day, and whenever a field of the note would differ. Writes
//! count only if the parcels of this process don't show them. A connected member learns all that on its connection,
//! except which files have arrived here. Without that it would post them after the connection has ended.

use super::context::Context;
use super::inventory::Inventory;
use super::letters::Letters;
use super::{Note, Situation};
use chinwag_base::limits::MAIL_MEMBERS_MAX;
use chinwag_base::mail::LetterName;
use chinwag_base::{NodeId, tag};
use chinwag_crdt::Clock;
use chinwag_membership::Record;
use std::sync::Arc;

const DAY_MS: u64 = 24 * 3_600 * 1_000;
/// The age at which a connected member gets a new note, so that a relay server doesn't delete the only one.
const CONNECTED_AGE_MS_MAX: u64 = 30 * DAY_MS;
const REFUSED_MAX: usize = 256;

/// `theirs` are the letters from the recipient.
pub(super) fn write(
    cx: &Context<'_>,
    situation: &Situation<'_>,
    to: NodeId,
    theirs: &Letters,
    must_meet: bool,
) -> Note {
    let membership = &cx.membership;
    let third_parties = membership.records().filter(|record| ![cx.me(), to].contains(&record.id()));
    // A ninth record shows that the mail has ended.
    let others = membership.record_of(&to).into_iter().chain(third_parties).take(MAIL_MEMBERS_MAX);
    Note {
        at: cx.wall(),
        record: membership.record().clone(),
        others: others.cloned().collect(),
        access: cx.access_changes(),
        clock: cx.clock().clone(),
        refused: theirs.refused().map(|(name, _)| name).take(REFUSED_MAX).collect(),
        must_meet,
        lacks: situation.inventory.map(Inventory::lacks),
    }
}

/// Whether an absent member needs the note `new` after `last`. It also reads the parcels that bring `posted`.
pub(super) fn is_news(last: &Note, new: &Note, posted: &Clock, is_fetching: bool) -> bool {
    let ids = |note: &Note| Vec::from_iter(note.others.iter().map(|record| record.id()));
    let generation = |record: &Arc<Record>| record.statement().generation;
    let is_metered = |note: &Note| note.record.statement().tags.contains_key(tag::METERED);
    let is_refused_again = |name: &LetterName| last.refused.contains(name);

    generation(&last.record) != generation(&new.record)
        || last.at.unix_ms().abs_diff(new.at.unix_ms()) >= DAY_MS
        || last.access != new.access
        || ids(last) != ids(new)
        || last.others.first().map(generation) != new.others.first().map(generation)
        || is_metered(last) != is_metered(new)
        || !new.refused.iter().all(is_refused_again)
        || last.must_meet != new.must_meet
        || last.lacks != new.lacks && !is_fetching
        || !posted.contains_all(&new.clock.without(&last.clock))
}

/// Whether a connected member needs a note after `last`.
pub(super) fn is_news_for_peer(cx: &Context<'_>, situation: &Situation<'_>, last: &Note) -> bool {
    let mut files = situation.inventory.into_iter().flat_map(Inventory::files);
    last.at.unix_ms().abs_diff(cx.wall().unix_ms()) >= CONNECTED_AGE_MS_MAX
        || files.any(|file| file.is_named && file.is_whole() && file.missing_at(last).is_some())
}
