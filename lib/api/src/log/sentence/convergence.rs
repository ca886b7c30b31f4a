//! The sentences about convergence: which members agree, and which writes have reached them all.

use super::fact::{Fact, clause, counted, unbroken};
use super::notes;
use crate::english;

pub(super) fn converged(fact: &Fact) -> String {
    let keys = fact.number("keys").map(|keys| counted(keys, "key"));
    let agree = format!("{}{} agree", finding(fact), all_members(fact));
    // A reader retells the first figure, and after an absence that must be its length.
    let times = match fact.duration("apart_ms") {
        Some(apart) => {
            format!(" after {apart} apart{}", clause("; the sync took ", fact.duration("took_ms")))
        }
        None => clause(" within ", fact.exact_duration("took_ms")),
    };
    format!("{agree}{times}{}", notes([keys, digest(fact)]))
}

fn all_members(fact: &Fact) -> String {
    match fact.number("members") {
        None | Some(0 | 1) => "all members".to_owned(),
        Some(2) => "both members".to_owned(),
        Some(count) => format!("all {count} members"),
    }
}

pub(super) fn converged_known(fact: &Fact) -> String {
    let count = fact.number("writes");
    let have = if count == Some(1) { "has" } else { "have" };
    let within = clause(", within ", fact.exact_duration("after_ms"));
    let reached = format!("{} {have} reached {}{within}", named_writes(fact, count), all_members(fact));
    format!("{} that {reached}{}", fact.reporters_do("know"), still_missing(fact))
}

/// `ada's write to todo`, `3 writes of ada and bob to todo, lunch and the list of files`, or `3 writes`.
pub(super) fn named_writes(fact: &Fact, count: Option<u64>) -> String {
    let writes = count.map_or("writes".to_owned(), |count| counted(count, "write"));
    let writes = match fact.names("from") {
        Some(authors) if authors.is_plural() => format!("{writes} of {authors}"),
        Some(author) if count == Some(1) => format!("{author}'s write"),
        Some(author) => format!("{author}'s {writes}"),
        None => writes,
    };
    writes + &clause(" to ", targets(fact, "keys", "lists"))
}

/// `todo, lunch and the list of files`, from these two fields.
fn targets(fact: &Fact, keys: &str, lists: &str) -> Option<String> {
    let mut targets = fact.keys_of_summary(keys);
    targets.extend(fact.names(lists).map(|lists| format!("the list of {lists}")));
    (!targets.is_empty()).then(|| english::list(&targets))
}

fn still_missing(fact: &Fact) -> String {
    if let Some(behind) = fact.names("behind") {
        if let Some(targets) = targets(fact, "unconfirmed_keys", "unconfirmed_lists") {
            let writes = match fact.number("unconfirmed") {
                // Several members may each lack other writes.
                _ if behind.is_plural() => "all writes",
                Some(1) => "the write",
                _ => "the writes",
            };
            return format!(". {} not known to have {writes} to {targets}", behind.doing("be"));
        }
        // `unconfirmed` is the highest number among these members.
        let bound = if behind.is_plural() { "up to " } else { "" };
        let writes =
            fact.number("unconfirmed").map(|count| format!("{bound}{}", counted(count, "other write")));
        return format!(
            ". {} not known to have {}",
            behind.doing("be"),
            writes.unwrap_or("all others".to_owned())
        );
    }
    let Some(offline) = fact.names("offline") else { return String::new() };
    // `unseen` is the longest time among these members.
    let unseen = match offline.is_plural() {
        true => fact.exact_duration("unseen_ms").map(|unseen| format!("at most {unseen}")),
        false => fact.duration("unseen_ms"),
    };
    let unseen = unseen.map(|unseen| format!(", last seen {unseen} before,")).unwrap_or_default();
    format!(". No known write is missing; {offline}{unseen} may have written since")
}

pub(super) fn converged_online(fact: &Fact) -> String {
    let digest = notes([digest(fact)]);
    let group = match (fact.number("members"), fact.number("of")) {
        (Some(1), _) => {
            let reporters = fact.reporters();
            return format!(
                "{} alone, and {}{digest}",
                reporters.doing("be"),
                reporters.verb("reach no other member")
            );
        }
        _ if is_reported_by_all_that_agree(fact) && fact.names_all_reporters() => {
            fact.reporters().to_string()
        }
        (Some(members @ 2..), Some(of)) if members < of => format!("{members} of {of} members"),
        (Some(members @ 2..), _) => format!("{members} members"),
        _ => "the online members".to_owned(),
    };
    format!("{}{group} agree{}{digest}", finding(fact), clause(", without ", fact.names("missing")))
}

/// An agreement is only the reporters' view, unless each member of it has reported it.
fn finding(fact: &Fact) -> String {
    match is_reported_by_all_that_agree(fact) {
        true => String::new(),
        false => format!("{} that ", fact.reporters_do("find")),
    }
}

fn is_reported_by_all_that_agree(fact: &Fact) -> bool {
    fact.reporter_count() > 1 && fact.number("members") == Some(fact.reporter_count() as u64)
}

fn digest(fact: &Fact) -> Option<String> {
    fact.name("digest").map(|digest| unbroken(&format!("digest {digest}")))
}
