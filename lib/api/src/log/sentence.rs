//! The sentence of each everyday event, which people get in place of its fields.
//!
//! ```text
//! member.down      ada and bob declare cleo down after at most 7 s of silence (phi 8.0)
//! write.local      ada sets lunch; bob has it
//! converged.online ada and bob agree, without cleo (digest 1dfdf8a7)
//! ```
//!
//! The subject is the members that have logged the event, so a line shows whose view it is. A sentence says
//! no more than the fields do. Any field may be private or missing, so each has a clause of its own, or a
//! general word in its place. A field may also come from a hostile member, so sentences read fields only
//! through [`Fact`], which quotes, escapes and bounds them.
//!
//! People get sentences because fields mislead: `shown=cleo` reads as if the value were "cleo". JSON and the
//! daemon's log file keep the fields. A verdict that no other member has confirmed reads "bob can't reach
//! ada", because the fault may be bob's. After a reunion the time apart comes first, because a reader retells
//! the first figure.

mod convergence;
mod fact;
pub mod story;

pub use fact::{Reporters, SUBJECTS};

use crate::NodeEvent;
use crate::english;
use crate::event::{EventKind, Field, LoggedOp};
use convergence::{converged, converged_known, converged_online, named_writes};
use fact::{Fact, Names, clause, counted, split_words, unbroken};

/// The words of an event's sentence; `None` if the event has none. With `upper_bounds`, each duration is the
/// longest of several.
pub(super) fn words(event: &NodeEvent, reporters: &Reporters, upper_bounds: bool) -> Option<Vec<String>> {
    let fact = &Fact::new(event, reporters, upper_bounds);
    let sentence = match event.kind()? {
        EventKind::MemberJoined => member_joined(fact),
        EventKind::MemberAlive => member_alive(fact),
        EventKind::MemberUnreached => member_unreached(fact),
        EventKind::MemberMoved => member_moved(fact),
        EventKind::MemberSuspect => member_suspect(fact),
        EventKind::MemberDown => member_down(fact),
        EventKind::MemberStopped => member_stopped(fact),
        EventKind::MemberLeft => member_left(fact),
        EventKind::MemberEvicted => member_evicted(fact),
        EventKind::LinkUnstable => link_unstable(fact),
        EventKind::LinkSteady => link_steady(fact),
        EventKind::SelfJoined => self_joined(fact),
        EventKind::SelfStalled => self_stalled(fact),
        EventKind::SelfSlept => self_slept(fact),
        EventKind::NetworkChanged => network_changed(fact),
        EventKind::RelayUnreachable => relay_unreachable(fact),
        EventKind::WriteLocal => write_local(fact),
        EventKind::WriteReceived | EventKind::WriteTransferred => write_received(fact),
        EventKind::Writes => writes(fact),
        EventKind::RecordPut => record_put(fact),
        EventKind::RecordReceived => record_received(fact),
        EventKind::RecordRemoved => record_removed(fact),
        EventKind::RecordLookup => record_lookup(fact),
        EventKind::FileReplicated => file_replicated(fact),
        EventKind::Conflict => conflict(fact, "values", &fact.keys()),
        EventKind::RecordConflict => conflict(fact, "values", &fact.records()),
        EventKind::FileConflict => conflict(fact, "versions", &fact.files()),
        EventKind::ConflictResolved => resolved(fact, &fact.keys()),
        EventKind::RecordResolved => resolved(fact, &fact.records()),
        EventKind::FileResolved => resolved(fact, &fact.files()),
        EventKind::SyncDone => sync_done(fact),
        EventKind::TransferProgress => transfer_progress(fact),
        EventKind::TransferDone => transfer_done(fact),
        EventKind::MailLeft => mail_left(fact),
        EventKind::MailMustMeet => mail_must_meet(fact),
        EventKind::Converged => converged(fact),
        EventKind::ConvergedOnline => converged_online(fact),
        EventKind::ConvergedKnown => converged_known(fact),
        _ => return None,
    };
    Some(split_words(&(sentence + &remarks(fact))))
}

/// The fields that any event can gain on its way to a reader.
fn remarks(fact: &Fact) -> String {
    let more = clause(": ", fact.list(Field::MORE.name()));
    let suppressed = fact.number(Field::SUPPRESSED.name());
    let mut text = clause("; and ", suppressed.map(|count| format!("{count} more like this{more}")));
    if fact.says("time", "guessed") {
        text += " (the time is a guess)";
    }
    text
}

/// The terms and figures that follow a sentence, such as ` (anti-entropy, 20 ms)`.
fn notes<const N: usize>(notes: [Option<String>; N]) -> String {
    let notes = Vec::from_iter(notes.into_iter().flatten());
    if notes.is_empty() { String::new() } else { format!(" ({})", notes.join(", ")) }
}

// Members

fn member_joined(fact: &Fact) -> String {
    let role = clause(" as ", fact.name("role"));
    let inviter = clause(", invited by ", fact.name("invited_by"));
    format!("{} {} join{role}{inviter}", fact.reporters_do("see"), fact.members())
}

fn member_alive(fact: &Fact) -> String {
    match fact.duration("away_ms") {
        Some(away) => format!("{} from {} again after {away}", fact.reporters_do("hear"), fact.members()),
        // A daemon that has just started may only have another member's word for it.
        None => format!("{} {} as alive", fact.reporters_do("count"), fact.members()),
    }
}

fn member_unreached(fact: &Fact) -> String {
    let missing = fact.names("missing").unwrap_or(Names::one("any other member"));
    format!("{} started, and can't reach {missing}", fact.reporters_do("have"))
}

fn member_suspect(fact: &Fact) -> String {
    let members = fact.members();
    if fact.is_set("unverified") {
        return format!("{} no answer from {members}{}", fact.reporters_do("get"), evidence(fact));
    }
    format!("{} that {} down{}", fact.reporters_do("suspect"), members.doing("be"), evidence(fact))
}

fn member_down(fact: &Fact) -> String {
    let members = fact.members();
    if fact.is_set("before_start") {
        return format!("{} {members}, last seen before this start", fact.reporters_do("can't reach"));
    }

    // The fault behind a verdict that the others haven't confirmed may be the reporter's own.
    let is_unverified = fact.is_set("unverified");
    let silence = fact.duration("silent_ms").map(|silent| format!(" after {silent} of silence"));
    let silence = silence.unwrap_or_default();
    let verdict = match (is_unverified, fact.says("time", "earlier")) {
        (true, true) => format!("{} {members} any more", fact.reporters_do("can't reach")),
        (true, false) => format!("{} {members}{silence}", fact.reporters_do("can't reach")),
        (false, true) => format!("{} that {members} went down earlier", fact.reporters_do("find")),
        (false, false) => format!("{} {members} down{silence}", fact.reporters_do("declare")),
    };
    verdict + &evidence(fact)
}

/// The evidence for a suspicion or a verdict. Its phi is that of the member that has raised it.
fn evidence(fact: &Fact) -> String {
    let refused = fact.says("connection", "refused").then(|| "connection refused".to_owned());
    let accuser = fact.name("by").filter(|_| !fact.is_reporter("by"));
    let whose = accuser.map_or_else(String::new, |accuser| format!("{accuser}'s "));
    let phi = fact.phi("phi").map(|phi| unbroken(&format!("{whose}phi {phi:.1}")));
    let suspicion = fact.phi(story::SUSPECTED_PHI).map(|phi| unbroken(&format!("suspected at phi {phi:.1}")));
    notes([refused, phi, suspicion])
}

fn member_moved(fact: &Fact) -> String {
    let place = fact.names("addresses").map_or("another address".to_owned(), |names| addresses(&names));
    format!("{} {} at {place} now", fact.reporters_do("see"), fact.members())
}

fn member_stopped(fact: &Fact) -> String {
    match fact.says("time", "earlier") {
        true => format!("{} that {} shut down earlier", fact.reporters_do("find"), fact.members()),
        false => format!("{} {} shut down", fact.reporters_do("see"), fact.members()),
    }
}

fn member_left(fact: &Fact) -> String {
    format!("{} that {} left the overlay", fact.reporters_do("learn"), fact.members().doing("have"))
}

fn member_evicted(fact: &Fact) -> String {
    let admin = fact.name("by").unwrap_or("an admin".to_owned());
    format!("{} that {admin} has evicted {}", fact.reporters_do("learn"), fact.members())
}

fn link_unstable(fact: &Fact) -> String {
    let silences = fact.number("count").map(|count| {
        let mean = fact.duration("mean_ms").map(|mean| format!("{mean} on average"));
        format!("{} in ten minutes{}", counted(count, "silence"), clause(", of ", mean))
    });
    let silences = clause(" after ", silences);
    let patience = clause("; a verdict now takes ", fact.duration("down_after_ms"));
    format!("{} {} unstable{silences}{patience}", fact.reporters_do("find"), link(fact))
}

fn link_steady(fact: &Fact) -> String {
    format!("{} {} steady again", fact.reporters_do("find"), link(fact))
}

fn link(fact: &Fact) -> String {
    if fact.is_reporter("name") {
        "its own link".to_owned()
    } else {
        format!("the link to {}", fact.members())
    }
}

// This machine

fn self_joined(fact: &Fact) -> String {
    let overlay = fact.name("overlay").map_or("an overlay".to_owned(), |name| format!("the overlay {name}"));
    format!("{} {overlay}{}", fact.reporters_do("join"), clause(" as ", fact.name("role")))
}

fn self_stalled(fact: &Fact) -> String {
    let lasted = clause(" of ", fact.duration("lasted_ms"));
    waking(fact, format!("{} again after a pause{lasted}", fact.reporters_do("run")))
}

fn self_slept(fact: &Fact) -> String {
    let lasted = clause(" for ", fact.duration("lasted_ms"));
    waking(fact, format!("{} after sleeping{lasted}", fact.reporters_do("wake")))
}

/// Continues the sentence about the end of a pause with the fields of its [`story`].
fn waking(fact: &Fact, beginning: String) -> String {
    let reporters = fact.reporters();
    let mut parts = vec![beginning];
    parts.extend(match (fact.names(story::REACHED), fact.names(story::UNREACHED)) {
        (Some(reached), unreached) => {
            Some(format!("{} {reached}{}", reporters.verb("reach"), clause(" but not ", unreached)))
        }
        (None, unreached) => unreached.map(|unreached| format!("can't reach {unreached}")),
    });
    parts.extend(fetched(fact).map(|writes| format!("{} {writes}", reporters.verb("get"))));
    parts.extend(
        fact.names(story::MAILED).map(|names| format!("{} mail for {names}", reporters.verb("leave"))),
    );
    // The parts have lists of their own, so a comma precedes the last one.
    match &parts[..] {
        [first @ .., last] if !first.is_empty() => format!("{}, and {last}", first.join(", ")),
        _ => parts.concat(),
    }
}

/// The writes of a [`story`], as in `2 writes of ada and bob to lunch and trip by mail`.
fn fetched(fact: &Fact) -> Option<String> {
    let writes = named_writes(fact, Some(fact.number(story::WRITES)?));
    Some(writes + &clause(" by ", fact.name(story::DETOUR)))
}

fn network_changed(fact: &Fact) -> String {
    let reporters = fact.reporters();
    let own = if reporters.is_plural() { "their own" } else { "its own" };
    let change = match (fact.names("lost"), fact.names("gained")) {
        (Some(lost), Some(gained)) => format!("{} from {lost} to {gained}", reporters.doing("move")),
        (Some(lost), None) => format!("{} {}", reporters.doing("lose"), addresses(&lost)),
        (None, Some(gained)) => format!("{} {}", reporters.doing("get"), addresses(&gained)),
        (None, None) => format!("{} a recent change of {own} network", reporters.doing("notice")),
    };
    // The absence of `no_route` doesn't prove that there is a route.
    let result =
        if fact.is_set("no_route") { "have no route to any other member" } else { "dial the others again" };
    format!("{change}, and {}", reporters.verb(result))
}

fn relay_unreachable(fact: &Fact) -> String {
    let outage = format!("{} not reached {} for a minute", fact.reporters_do("have"), fact.relays());
    format!("{outage}, although a network is there; try: {}", unbroken("chinwag doctor"))
}

fn addresses(addresses: &Names) -> String {
    format!("the {} {addresses}", if addresses.is_plural() { "addresses" } else { "address" })
}

// Writes

fn write_local(fact: &Fact) -> String {
    let verb = match fact.op() {
        Some(LoggedOp::Set) => "set",
        Some(LoggedOp::Del) => "delete",
        Some(LoggedOp::Incr) => "increment",
        Some(LoggedOp::Reset) => "reset",
        Some(LoggedOp::Sadd) => "add to",
        Some(LoggedOp::Srem) => "remove from",
        Some(LoggedOp::Enable) => "enable",
        None => "write",
    };
    let is_deletion = matches!(fact.op(), Some(LoggedOp::Del | LoggedOp::Reset | LoggedOp::Srem));
    let receipt = match (is_deletion, fact.subject_count() > 1) {
        // "bob has it" would read as if bob still had the key.
        (true, _) => "apply that too",
        (false, true) => "have them",
        (false, false) => "have it",
    };
    format!("{} {}{}{}", fact.author().doing(verb), fact.keys(), outcome(fact), receivers(fact, receipt))
}

/// The other members in the line of a write's author, and what they have done.
fn receivers(fact: &Fact, verb: &str) -> String {
    clause("; ", fact.receivers().map(|receivers| receivers.doing(verb)))
}

fn write_received(fact: &Fact) -> String {
    if let Some(writes) = fetched(fact) {
        return format!("{} {writes}", fact.reporters_do("get"));
    }
    let (noun, preposition) = match fact.op() {
        Some(LoggedOp::Del) => ("delete", "of"),
        Some(LoggedOp::Incr) => ("increment", "of"),
        Some(LoggedOp::Reset) => ("reset", "of"),
        Some(LoggedOp::Sadd) => ("addition", "to"),
        Some(LoggedOp::Srem) => ("removal", "from"),
        Some(LoggedOp::Set | LoggedOp::Enable) | None => ("write", "to"),
    };
    let plural = if fact.subject_count() > 1 { "s" } else { "" };
    let write = format!("{} {noun}{plural} {preposition} {}", whose(fact), fact.keys());

    let arrival = if fact.is(EventKind::WriteTransferred) {
        format!(" in a state transfer{}", clause(" from ", fact.name("peer")))
    } else if fact.says("by", "anti-entropy") {
        " by anti-entropy".to_owned()
    } else if fact.says("by", "mail") {
        " by mail".to_owned()
    } else {
        // A delay that would be negative, because the writer's clock is ahead, is logged as zero.
        let delay = fact.duration("delay_ms").filter(|_| !fact.is_zero("delay_ms"));
        clause(" after ", delay.map(|delay| format!("{delay} by their clocks")))
    };
    format!("{} {write}{arrival}{}", fact.reporters_do("get"), outcome(fact))
}

/// The author of a received write, as in `ada's`.
fn whose(fact: &Fact) -> String {
    fact.name("from").map_or("a member's".to_owned(), |author| format!("{author}'s"))
}

/// The result of a write that a read doesn't show as it was meant.
fn outcome(fact: &Fact) -> String {
    if fact.is_set("survives") {
        let author = fact.name("from").unwrap_or("that member".to_owned());
        format!(", but a write that {author} hadn't seen keeps the key")
    } else if fact.is_set("overwritten") {
        ", but a later write has arrived first".to_owned()
    } else if fact.is_set("unchanged") {
        ", which changes nothing".to_owned()
    } else {
        String::new()
    }
}

fn writes(fact: &Fact) -> String {
    let reporters = fact.reporters();
    let writes = |verb, field, suffix| {
        Some(format!("{} {}{suffix}", reporters.verb(verb), counted(fact.number(field)?, "write")))
    };
    let counts = [
        writes("make", "local", ""),
        writes("get", "received", ""),
        writes("get", "transferred", " in a state transfer"),
    ];
    let mut counts = Vec::from_iter(counts.into_iter().flatten());
    if counts.is_empty() {
        counts.push(reporters.verb("apply writes"));
    }
    let each = if reporters.is_plural() { " each" } else { "" };
    let authors = clause(", from ", fact.names("from"));
    format!("{reporters}{each} {}{authors}{}", english::list(&counts), clause(": ", fact.list("keys")))
}

// Records. Each sentence names the DHT, or a record would look like a key that `converged` has missed.

fn record_put(fact: &Fact) -> String {
    let receipt = if fact.subject_count() > 1 { "store them" } else { "store it" };
    format!("{} {}{}", fact.author().doing("put"), fact.records(), receivers(fact, receipt))
}

fn record_received(fact: &Fact) -> String {
    format!("{} {}{}", fact.reporters_do("store"), fact.records(), clause(", put by ", fact.name("from")))
}

fn record_removed(fact: &Fact) -> String {
    if fact.name("from").is_some() && !fact.is_reporter("from") {
        return format!("{} {} delete of {}", fact.reporters_do("get"), whose(fact), fact.records());
    }
    format!("{} {}{}", fact.author().doing("delete"), fact.records(), receivers(fact, "apply that too"))
}

fn record_lookup(fact: &Fact) -> String {
    let reporters = fact.reporters();
    let mut steps = vec![format!("{} {}", reporters.verb("look up"), fact.records())];
    steps.extend(fact.names("peer").map(|peers| format!("{} {peers}", reporters.verb("ask"))));
    steps.extend(fact.names("found").map(|found| format!("{} {found}", reporters.verb("discover"))));
    let failure = if fact.is_false("finished") { ", but the lookup doesn't finish" } else { "" };

    let cause = fact.name("cause").filter(|_| !fact.says("cause", "requested"));
    let cause = cause.map(|cause| format!("cause: {cause}"));
    let notes = notes([Some("Kademlia".to_owned()), cause, fact.duration("after_ms")]);
    format!("{reporters} {}{failure}{notes}", english::list(&steps))
}

// Files

fn file_replicated(fact: &Fact) -> String {
    let names = fact.list("files");
    let files = match fact.number("count") {
        Some(1) => format!("the file{} has", clause(" ", names)),
        Some(count) => format!("{}{} have", counted(count, "file"), notes([names])),
        None => "files have".to_owned(),
    };
    let owners = match fact.number("owners") {
        Some(2) => "both owners".to_owned(),
        Some(count @ 3..) => format!("all {}", counted(count, "owner")),
        _ => "all owners".to_owned(),
    };
    format!("{} that {files} reached {owners}", fact.reporters_do("know"))
}

// Conflicts

fn conflict(fact: &Fact, contents: &str, of: &str) -> String {
    let have = fact.reporters_do("have");
    let hint = clause("; try: ", fact.command("try"));
    if let Some(types) = fact.names("types") {
        return format!("{have} concurrent types of {of}: {types}, which are all kept{hint}");
    }

    let shown = fact.name("shown").map_or("one".to_owned(), |author| format!("{author}'s"));
    let kept = match fact.names("also") {
        Some(authors) if authors.is_plural() => format!("those of {authors} are kept too"),
        Some(author) => format!("{author}'s is kept too"),
        None => "all are kept".to_owned(),
    };
    format!("{have} concurrent {contents} of {of}: {shown} is shown, and {kept}{hint}")
}

fn resolved(fact: &Fact, of: &str) -> String {
    format!("{} the conflict in {of} resolved", fact.reporters_do("see"))
}

// Syncs

fn sync_done(fact: &Fact) -> String {
    let count = |field| fact.number(field).filter(|count| *count > 0);
    let peers = fact.names("peer");
    // `sent` is the highest number among the peers.
    let bound = if peers.as_ref().is_none_or(Names::is_plural) { "up to " } else { "" };
    let sent = count("sent").map(|sent| format!("{bound}{}", counted(sent, "write")));
    let sent = clause(", who had missed ", sent);

    // Only the member that fetches writes knows how they arrive.
    let Some(received) = count("received") else {
        let peers = peers.unwrap_or(Names::one("other members"));
        return format!(
            "{} {peers}{sent}{}",
            fact.reporters_do("sync with"),
            notes([fact.duration("after_ms")])
        );
    };
    // The line sums up the lines before it, and must not read as a further fetch.
    let each = if fact.reporters().is_plural() { " each" } else { "" };
    let writes = counted(received, "missed write");
    let fetch = format!("{}{each} fetched a total of {writes}", fact.reporters_do("have"));
    let peers = clause(" with ", peers.map(|peers| format!("{peers}{sent}")));
    let by = match fact.says("by", "state-transfer") {
        true => Some("state transfer".to_owned()),
        false => fact.name("by"),
    };
    format!("{fetch} in a sync{peers}{}", notes([by, fact.duration("after_ms")]))
}

/// The reporters with a verb whose number applies to each of them.
fn each_does(fact: &Fact, verb: &str) -> String {
    let reporters = fact.reporters();
    if reporters.is_plural() { format!("{reporters} each {verb}") } else { reporters.doing(verb) }
}

fn transfer_progress(fact: &Fact) -> String {
    let counts = fact.number("copied").map(|copied| match fact.number("of") {
        Some(all) => format!("{copied} of {}", counted(all, "key")),
        None => counted(copied, "key"),
    });
    let keys = counts.unwrap_or("keys".to_owned());
    let peer = clause(" from ", fact.name("peer"));
    format!("{} copied {keys}{peer} so far, in a state transfer", fact.reporters_do("have"))
}

fn transfer_done(fact: &Fact) -> String {
    let keys = fact.number("copied").map_or("keys".to_owned(), |copied| counted(copied, "key"));
    let peer = clause(" from ", fact.name("peer"));
    format!(
        "{} {keys}{peer} in a state transfer{}",
        each_does(fact, "copy"),
        notes([fact.duration("after_ms")])
    )
}

// Mail

fn mail_left(fact: &Fact) -> String {
    let files = fact.keys_of_summary("files");
    let content = match fact.number("count") {
        Some(count) => counted(count, "write"),
        None if files.is_empty() => "letters".to_owned(),
        None => format!("the {} {}", english::by_number(files.len(), "file", "files"), english::list(&files)),
    };
    let place = match fact.says("carrier", "folder") {
        true => " in the folder for mail".to_owned(),
        false => clause(" at ", fact.name("carrier")),
    };
    format!("{} {content} for {}{place}", each_does(fact, "leave"), fact.members())
}

fn mail_must_meet(fact: &Fact) -> String {
    let peer = fact.name("peer").unwrap_or("a member".to_owned());
    let direction = if fact.is_set("behind") { "from" } else { "to" };
    let finding = fact.reporters_do("find");
    format!("{finding} that mail can't bring all writes {direction} {peer}, so they must be online together")
}

#[cfg(test)]
mod tests;
