//! The line `converged.known`, which names the writes that have reached all members.

use crate::events::log_line::Subjects;
use crate::events::{LogEvent, LogLine};
use crate::roster::Names;
use chinwag_api::event::{Level, MemberNames};
use chinwag_base::{Key, NodeId, ReservedPrefix, WallTime};
use chinwag_crdt::{Change, Clock, Dot};
use chinwag_gossip::Gossip;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most writes whose keys a line looks up, which blocks the node for about a millisecond.
const NAMED_WRITES_MAX: u64 = 4_096;
/// A line names no more authors than this.
const AUTHORS_MAX: usize = 4;
/// The most writes in each field of [`KnownLog`]. Further ones count as ordinary writes.
const EXPIRIES_MAX: u64 = 1_024;

#[derive(Debug, Default)]
pub(super) struct KnownLog {
    /// The writes of expired values, and their removals, that haven't reached all members. No member misses these.
    expiries: Clock,
    /// The [transient](Change::is_transient) writes, with their keys.
    leased: BTreeMap<Dot, Key>,
}

/// The fields of a [`chinwag_gossip::Event::Known`].
pub(super) struct Known<'a> {
    pub(super) writes: &'a Clock,
    pub(super) members: usize,
    pub(super) behind: &'a [(NodeId, u64)],
    pub(super) absent: &'a [NodeId],
}

impl KnownLog {
    pub(super) fn on_write(&mut self, change: &Change) {
        if let Some(dot) = change.dot.filter(|_| change.is_transient)
            && (self.leased.len() as u64) < EXPIRIES_MAX
        {
            self.leased.insert(dot, change.key.clone());
        }
    }

    pub(super) fn on_expiry(&mut self, change: &Change) {
        // While a key has content, it is unknown which of its writes have expired.
        let expired = self.leased.extract_if(.., |_, key| change.kinds.is_empty() && *key == change.key);
        for dot in expired.map(|(dot, _)| dot).chain(change.dot) {
            if count(&self.expiries) < EXPIRIES_MAX {
                self.expiries.insert(dot);
            }
        }
    }

    pub(super) fn on_converged(&mut self) {
        *self = KnownLog::default();
    }

    /// The members that may miss a write, and those writes, as far as this node has them.
    fn missing(&self, known: &Known, gossip: &Gossip) -> (Vec<(NodeId, u64)>, Option<Clock>) {
        let replica = gossip.replica();
        let mut behind = Vec::new();
        let mut all = Some(Clock::new());
        for &(member, writes) in known.behind {
            if member == replica.me().node {
                behind.push((member, writes));
                all = None;
                continue;
            }
            let unconfirmed = replica.clock().without(&gossip.shown(member).clock().unwrap_or_default());
            let missing = unconfirmed.only(unconfirmed.replicas().filter(|writer| writer.node != member));
            let missing = missing.without(&self.expiries);
            if count(&missing) > 0 {
                behind.push((member, count(&missing)));
                all.iter_mut().for_each(|all| all.merge(&missing));
            }
        }
        (behind, all)
    }

    pub(super) fn line(&mut self, at: WallTime, known: &Known, gossip: &Gossip, names: &Names) -> LogLine {
        let by_clients = known.writes.without(&self.expiries);
        self.expiries = self.expiries.without(known.writes);
        self.leased.retain(|dot, _| !known.writes.covers(*dot));
        let level = if by_clients.is_empty() { Level::Debug } else { Level::Info };
        let writes = if by_clients.is_empty() { known.writes } else { &by_clients };

        let authors = BTreeSet::from_iter(writes.replicas().map(|writer| names.label(&writer.node)));
        let (keys, lists) = targets(writes, gossip, names).unwrap_or_default();
        let (behind, missing) = self.missing(known, gossip);
        let (unconfirmed_keys, unconfirmed_lists) =
            missing.and_then(|missing| targets(&missing, gossip, names)).unwrap_or_default();
        // Only a line without a member that is behind names the absent ones.
        let absent = if behind.is_empty() { known.absent } else { &[] };
        let sightings = absent.iter().map(|member| Some(gossip.shown(*member).last_seen()?.0.unix_ms()));
        let event = LogEvent::ConvergedKnown {
            members: known.members,
            writes: count(writes),
            from: if authors.len() <= AUTHORS_MAX { authors.into_iter().collect() } else { Vec::new() },
            keys,
            lists,
            after_ms: oldest_unix_ms(writes, gossip).and_then(|written| age(at, written)),
            behind: MemberNames::from_iter(behind.iter().map(|(member, _)| names.label(member))),
            unconfirmed: behind.iter().map(|(_, writes)| *writes).max().unwrap_or(0),
            unconfirmed_keys,
            unconfirmed_lists,
            offline: names.labels(absent),
            // An unknown sighting is the least, and so hides the others.
            unseen_ms: sightings.min().flatten().and_then(|seen| age(at, seen)),
        };
        LogLine::at(level, event)
    }
}

fn count(writes: &Clock) -> u64 {
    writes.count_minus(&Clock::new())
}

/// `None` for a time in the future, which a wrong clock has dated.
fn age(now: WallTime, unix_ms: u64) -> Option<Duration> {
    now.unix_ms().checked_sub(unix_ms).map(Duration::from_millis)
}

/// The keys of the `writes`, and the lists of files or services that they change. `None` if the node no longer
/// knows them all, or they are too many.
///
/// No file is named, because its write says nothing about its chunks.
fn targets(writes: &Clock, gossip: &Gossip, names: &Names) -> Option<(Vec<String>, Vec<&'static str>)> {
    if count(writes) > NAMED_WRITES_MAX {
        return None;
    }
    let written = gossip.keys_of(writes);
    let mut keys = Subjects::default();
    let mut lists = BTreeSet::new();
    // A reader pairs the keys with the authors, so both have one order.
    let mut runs = Vec::from_iter(writes.minus(&Clock::new()));
    runs.sort_by_cached_key(|(writer, _)| names.label(&writer.node));
    for (writer, counters) in runs {
        for counter in counters {
            let key = written.get(&Dot::new(writer, counter))?;
            match ReservedPrefix::of(key.as_str()) {
                Some(ReservedPrefix::Files) => _ = lists.insert("files"),
                Some(ReservedPrefix::Services) => _ = lists.insert("services"),
                _ if chinwag_node::relays::address_in(key).is_some() => _ = lists.insert("relays"),
                _ => keys.add(key.root_str()),
            }
        }
    }
    Some((keys.into_list(), lists.into_iter().collect()))
}

/// The time of the oldest write, by its writer's clock; `None` if the node no longer knows it.
fn oldest_unix_ms(writes: &Clock, gossip: &Gossip) -> Option<u64> {
    let mut oldest = u64::MAX;
    for (writer, counters) in writes.minus(&Clock::new()) {
        let (_, written) = gossip.key_and_time(Dot::new(writer, *counters.start()))?;
        oldest = oldest.min(written.millis());
    }
    Some(oldest)
}
