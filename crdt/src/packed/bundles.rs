//! Wire encoding of bundles: their lengths and signatures, then all entries, each encoded as the difference
//! to the previous one.
//!
//! For example, two [`Bundle`]s with three writes and one write become the table of their writers, the
//! headers (3, signature) and (1, signature), and one list of four entries. [`crate::packed`] explains the
//! table and the differences.

use super::{Decoder, Encoder, ReplicaTable, WireDot, WireHlc, WireKey};
use crate::{Bundle, CounterBase, Dot, Dots, Effect, Entry, IncrementRun, Lease, LeasedContent};
use chinwag_base::limits::CHUNK_ENTRIES_MAX;
use chinwag_base::{ReplicaId, Signature, Value};
use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Serialize, Deserialize)]
struct WireEntry<'a> {
    dot: WireDot,
    hlc: WireHlc,
    key: WireKey<'a>,
    effect: WireEffect,
    /// Per replica: its index in the table, the number of dots, and the difference of each counter to the
    /// previous one. A single flat list, because nested ones would take more memory than encoded bytes.
    removed: Vec<i64>,
}

#[derive(Serialize, Deserialize)]
enum WireEffect {
    Delete,
    Set { value: Value },
    Add { element: Value },
    Remove,
    Count { run: IncrementRun },
    Reset { baselines: Vec<(u32, IncrementRun)> },
    Enable,
    Leased { content: LeasedContent, lease: Lease },
    Base { base: CounterBase, baselines: Vec<(u32, IncrementRun)> },
}

/// The number of a bundle's entries, and its signature.
type WireHeader = (u8, Signature);

/// Upper bound of a bundle's encoded size in bytes.
pub fn weight(bundle: &Bundle) -> usize {
    let table: usize = bundle.entries().iter().map(|entry| replicas(entry).count()).sum();
    size_of::<WireHeader>() + bundle.weight() + super::TABLE_ROW_BYTES * table
}

/// Writes bundles.
///
/// # Errors
/// Errors of the serializer.
pub fn serialize<S: Serializer>(bundles: &[Arc<Bundle>], serializer: S) -> Result<S::Ok, S::Error> {
    let entries: Vec<&Entry> =
        bundles.iter().flat_map(|bundle| bundle.entries()).map(|entry| &**entry).collect();
    let table = ReplicaTable::of(entries.iter().flat_map(|entry| replicas(entry)));
    let head = |bundle: &Arc<Bundle>| (bundle.entries().len() as u8, *bundle.signature());
    let heads: Vec<WireHeader> = bundles.iter().map(head).collect();
    (table.to_wire(), heads, List { entries: &entries, table: &table }).serialize(serializer)
}

/// Reads bundles. Their signatures aren't checked.
///
/// # Errors
/// Errors of the deserializer, input that [`serialize`] never writes, or more than fits a frame.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Arc<Bundle>>, D::Error> {
    let mut entries = Vec::new();
    let heads: Vec<WireHeader> = super::read(deserializer, |decoder, wire: WireEntry<'_>| {
        let entry = decoder.entry(wire)?;
        decoder.charge_decoded_bytes(entry.weight())?;
        if entries.len() == CHUNK_ENTRIES_MAX {
            // Each entry may have its own signature, which takes some fifty microseconds to check.
            return Err("it has more entries than a chunk");
        }
        entries.push(Arc::new(entry));
        Ok(())
    })?;
    if heads.iter().map(|(len, _)| usize::from(*len)).sum::<usize>() != entries.len() {
        return Err(D::Error::custom("the bundles have not as many entries as there are"));
    }
    let mut entries = entries.into_iter();
    let bundle = |(len, signature): WireHeader| {
        let bundle = Bundle::new(entries.by_ref().take(len.into()).collect(), signature);
        bundle.map(Arc::new).map_err(D::Error::custom)
    };
    heads.into_iter().map(bundle).collect()
}

/// All replicas named in an entry, possibly repeated.
fn replicas(entry: &Entry) -> impl Iterator<Item = ReplicaId> {
    let baselines = entry.effect.baselines().into_iter().flat_map(|baselines| baselines.keys().copied());
    let removed = entry.removed.groups().map(|(replica, _)| replica);
    std::iter::once(entry.dot.replica).chain(removed).chain(baselines)
}

/// Encodes the entries one by one while they are serialized.
struct List<'a> {
    entries: &'a [&'a Entry],
    table: &'a ReplicaTable,
}

impl Serialize for List<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut encoder = Encoder::new(self.table);
        let mut list = serializer.serialize_seq(Some(self.entries.len()))?;
        for entry in self.entries {
            list.serialize_element(&encoder.entry(entry))?;
        }
        list.end()
    }
}

impl<'a> Encoder<'a> {
    fn entry(&mut self, entry: &'a Entry) -> WireEntry<'a> {
        WireEntry {
            dot: self.dot(entry.dot),
            hlc: self.hlc(entry.hlc),
            key: self.key(&entry.key),
            effect: self.effect(&entry.effect),
            removed: self.removed(&entry.removed),
        }
    }

    fn effect(&mut self, effect: &Effect) -> WireEffect {
        match effect {
            Effect::Delete => WireEffect::Delete,
            Effect::Set { value } => WireEffect::Set { value: value.clone() },
            Effect::Add { element } => WireEffect::Add { element: element.clone() },
            Effect::Remove => WireEffect::Remove,
            Effect::Count { run } => WireEffect::Count { run: *run },
            Effect::Reset { baselines } => WireEffect::Reset { baselines: self.baselines(baselines) },
            Effect::Base { base, baselines } => {
                WireEffect::Base { base: *base, baselines: self.baselines(baselines) }
            }
            Effect::Enable => WireEffect::Enable,
            Effect::Leased { content, lease } => {
                WireEffect::Leased { content: content.clone(), lease: *lease }
            }
        }
    }

    fn baselines(&mut self, baselines: &BTreeMap<ReplicaId, IncrementRun>) -> Vec<(u32, IncrementRun)> {
        baselines.iter().map(|(replica, run)| (self.replica(*replica), *run)).collect()
    }

    fn removed(&mut self, dots: &Dots) -> Vec<i64> {
        // Most writes remove one dot, which takes three numbers.
        let mut removed = Vec::with_capacity(3);
        for (replica, counters) in dots.groups() {
            removed.extend([self.replica(replica).into(), counters.len() as i64]);
            removed.extend(counters.iter().map(|counter| self.dot(Dot::new(replica, *counter)).1));
        }
        removed
    }
}

impl Decoder {
    fn entry(&mut self, wire: WireEntry<'_>) -> Result<Entry, &'static str> {
        Ok(Entry {
            dot: self.dot(wire.dot)?,
            hlc: self.hlc(wire.hlc)?,
            key: self.key(wire.key)?,
            effect: self.effect(wire.effect)?,
            removed: self.removed(&wire.removed)?,
        })
    }

    fn effect(&self, wire: WireEffect) -> Result<Effect, &'static str> {
        Ok(match wire {
            WireEffect::Delete => Effect::Delete,
            WireEffect::Set { value } => Effect::Set { value },
            WireEffect::Add { element } => Effect::Add { element },
            WireEffect::Remove => Effect::Remove,
            WireEffect::Count { run } => Effect::Count { run },
            WireEffect::Reset { baselines } => Effect::Reset { baselines: self.baselines(baselines)? },
            WireEffect::Base { base, baselines } => {
                Effect::Base { base, baselines: self.baselines(baselines)? }
            }
            WireEffect::Enable => Effect::Enable,
            WireEffect::Leased { content, lease } => Effect::Leased { content, lease },
        })
    }

    fn baselines(
        &self,
        wire: Vec<(u32, IncrementRun)>,
    ) -> Result<BTreeMap<ReplicaId, IncrementRun>, &'static str> {
        if !wire.is_sorted_by(|(one, _), (next, _)| one < next) {
            return Err("the baselines of a reset are not ascending");
        }
        wire.into_iter().map(|(index, run)| Ok((self.replica(index)?, run))).collect()
    }

    fn removed(&mut self, mut wire: &[i64]) -> Result<Dots, &'static str> {
        // The groups are counted first, so that no more memory is allocated than needed.
        let mut groups = 0;
        let mut rest = wire;
        while let Some((_, after)) = split_first_group(rest)? {
            groups += 1;
            rest = after;
        }
        let mut removed = Vec::with_capacity(groups);
        while let Some(((index, steps), after)) = split_first_group(wire)? {
            let replica = self.replica(index)?;
            let counters = steps.iter().map(|step| Ok(self.dot((index, *step))?.counter));
            removed.push((replica, counters.collect::<Result<_, &'static str>>()?));
            wire = after;
        }
        Dots::from_replica_groups(removed)
    }
}

/// Splits the first replica's group off an encoded list of removed dots. Returns its table index and counter
/// differences, and the rest of the list.
#[expect(clippy::type_complexity, reason = "it is taken apart at once")]
fn split_first_group(wire: &[i64]) -> Result<Option<((u32, &[i64]), &[i64])>, &'static str> {
    const TRUNCATED_DOTS_ERROR: &str = "a set of write ids ends too soon";
    let [index, count, rest @ ..] = wire else {
        return if wire.is_empty() { Ok(None) } else { Err(TRUNCATED_DOTS_ERROR) };
    };
    let index = u32::try_from(*index).map_err(|_| "a replica that was not named")?;
    let count = usize::try_from(*count).map_err(|_| TRUNCATED_DOTS_ERROR)?;
    let (steps, after) = rest.split_at_checked(count).ok_or(TRUNCATED_DOTS_ERROR)?;
    Ok(Some(((index, steps), after)))
}
