//! Compact encoding of bundles, cells and sketch symbols in messages.
//! It is used on the wire only, never on disk.
//!
//! For example, after ada's write 41 to `user/anna`, her write 42 to `user/anton` is encoded as "writer 0,
//! counter + 1, the first 7 bytes of the last key, and `ton`".
//!
//! Items that travel together usually share writers, times and key prefixes. A message therefore starts with
//! a table of the replicas that it names (`ReplicaTable`), 41 bytes each, and later items refer to them in a
//! byte or two. Counters, times and keys are encoded as differences to the previous ones (`Encoder` writes,
//! `Decoder` reads). An entry that replaces a value of 64 bytes takes about 85 bytes instead of 190.
//!
//! For `#[serde(with = "…")]`: [`bundles`], [`slice`](mod@slice), [`symbols`], [`ids`].
//!
//! # Malicious senders
//!
//! Three bytes may encode an item that takes more than a hundred in memory. The reader therefore adds up the
//! size that each item would have if encoded alone, which is also what correct senders use to size their
//! messages, and stops at the limit of a frame ([`BULK_FRAME_BYTES_MAX`]).

pub mod bundles;
pub mod ids;
pub mod slice;
pub mod symbols;

use crate::{Dot, Hlc};
use chinwag_base::limits::BULK_FRAME_BYTES_MAX;
use chinwag_base::{Generation, Key, NodeId, ReplicaId};
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, SeqAccess, Visitor};
use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;

/// Maximum overhead of a replica besides its 41 bytes: the number of its node's generations in the table, and
/// its index there.
pub(crate) const TABLE_ROW_BYTES: usize = 6;

/// Maximum length of the prefix that a key shares with the previous key. It limits how much memory a few
/// encoded bytes can expand to.
const SHARED_PREFIX_BYTES_MAX: usize = 64;

/// The replicas named in a message, ascending, each once.
#[derive(Debug, Default)]
struct ReplicaTable(Vec<ReplicaId>);

/// The replica table on the wire: each node with its generations,
/// each generation as the difference to the previous one.
type WireTable = Vec<(NodeId, Vec<u64>)>;

impl ReplicaTable {
    fn of(replicas: impl Iterator<Item = ReplicaId>) -> Self {
        let mut table: Vec<ReplicaId> = Vec::new();
        for replica in replicas {
            // Adjacent items usually have the same writer.
            if table.last() != Some(&replica) {
                table.push(replica);
            }
        }
        table.sort_unstable();
        table.dedup();
        ReplicaTable(table)
    }

    fn to_wire(&self) -> WireTable {
        let mut wire = WireTable::new();
        let mut before = 0;
        for ReplicaId { node, generation } in &self.0 {
            let generation = generation.get();
            match wire.last_mut() {
                Some((same, steps)) if same == node => steps.push(generation - before),
                _ => wire.push((*node, vec![generation])),
            }
            before = generation;
        }
        wire
    }

    fn from_wire(wire: WireTable) -> Result<Self, &'static str> {
        if !wire.is_sorted_by(|(one, _), (next, _)| one < next) {
            return Err("nodes are named in another order or twice");
        }
        let count = wire.iter().map(|(_, steps)| steps.len()).sum();
        if count > BULK_FRAME_BYTES_MAX / crate::dots::REPLICA_ID_BYTES {
            return Err("too many replicas are named");
        }
        let mut table = Vec::with_capacity(count);
        for (node, steps) in wire {
            let mut generation = 0_u64;
            for (n, step) in steps.into_iter().enumerate() {
                let is_repeated = n > 0 && step == 0;
                generation = match generation.checked_add(step) {
                    Some(next) if !is_repeated => next,
                    _ => return Err("the runs of a daemon are not ascending"),
                };
                table.push(ReplicaId { node, generation: Generation::new(generation) });
            }
        }
        Ok(ReplicaTable(table))
    }
}

/// A dot: the index of its replica in the table, and the difference to that replica's last counter.
type WireDot = (u32, i64);
/// An encoded timestamp: the difference to the previous timestamp in milliseconds, and the logical counter.
type WireHlc = (i64, u16);
/// An encoded key: the length of the prefix shared with the previous key, and the remaining text.
type WireKey<'a> = (u8, Cow<'a, str>);

/// The most recent counters, timestamp and key, against which the next item is delta-encoded.
#[derive(Debug)]
struct DeltaEncodingBase<K> {
    counters: Vec<u64>,
    millis: u64,
    key: K,
}

impl<K: Default> DeltaEncodingBase<K> {
    fn for_table(table: &ReplicaTable) -> Self {
        DeltaEncodingBase { counters: vec![0; table.0.len()], millis: 0, key: K::default() }
    }
}

/// Delta-encodes the dots, timestamps and keys of one message.
#[derive(Debug)]
struct Encoder<'a> {
    table: &'a ReplicaTable,
    /// The table index of the replica that was encoded last.
    at: usize,
    last: DeltaEncodingBase<&'a str>,
}

impl<'a> Encoder<'a> {
    fn new(table: &'a ReplicaTable) -> Self {
        Encoder { table, at: 0, last: DeltaEncodingBase::for_table(table) }
    }

    fn replica(&mut self, replica: ReplicaId) -> u32 {
        if self.table.0.get(self.at) != Some(&replica) {
            let found = self.table.0.binary_search(&replica);
            self.at = found.expect("it is there, because all that the message names were put there");
        }
        self.at as u32
    }

    fn dot(&mut self, dot: Dot) -> WireDot {
        let index = self.replica(dot.replica);
        let last = &mut self.last.counters[index as usize];
        let step = dot.counter.wrapping_sub(*last).cast_signed();
        *last = dot.counter;
        (index, step)
    }

    fn hlc(&mut self, hlc: Hlc) -> WireHlc {
        let step = hlc.millis().wrapping_sub(self.last.millis).cast_signed();
        self.last.millis = hlc.millis();
        (step, hlc.logical())
    }

    fn key(&mut self, key: &'a Key) -> WireKey<'a> {
        let text = key.as_str();
        let pairs = text.bytes().zip(self.last.key.bytes()).take(SHARED_PREFIX_BYTES_MAX);
        let same = pairs.take_while(|(one, other)| one == other).count();
        // The rest is sent as a string, so it must not begin inside a character.
        let shared = (0..=same).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
        self.last.key = text;
        (shared as u8, Cow::Borrowed(&text[shared..]))
    }
}

/// Reverses the [`Encoder`]. It must be given the items in the order in which they were encoded.
#[derive(Debug)]
struct Decoder {
    table: ReplicaTable,
    last: DeltaEncodingBase<Option<Key>>,
    /// The bytes that further decoded items may take.
    remaining: usize,
}

impl Decoder {
    fn new(table: ReplicaTable) -> Self {
        let last = DeltaEncodingBase::for_table(&table);
        Decoder { table, last, remaining: BULK_FRAME_BYTES_MAX }
    }

    /// Charges a decoded item's size to the message. Fails once the total exceeds the size of a bulk frame.
    fn charge_decoded_bytes(&mut self, weight: usize) -> Result<(), &'static str> {
        self.remaining = self.remaining.checked_sub(weight).ok_or("it is more than a frame may have")?;
        Ok(())
    }

    fn replica(&self, index: u32) -> Result<ReplicaId, &'static str> {
        self.table.0.get(index as usize).copied().ok_or("a replica that was not named")
    }

    fn dot(&mut self, (index, step): WireDot) -> Result<Dot, &'static str> {
        let replica = self.replica(index)?;
        let last = &mut self.last.counters[index as usize];
        *last = last.wrapping_add_signed(step);
        Ok(Dot::new(replica, *last))
    }

    fn hlc(&mut self, (step, logical): WireHlc) -> Result<Hlc, &'static str> {
        let millis = self.last.millis.wrapping_add_signed(step);
        self.last.millis = millis;
        let hlc = Hlc::new(millis, logical);
        // `Hlc::new` clamps a time that is too large.
        if hlc.millis() == millis { Ok(hlc) } else { Err("a time beyond the last that there is") }
    }

    fn key(&mut self, (shared, rest): WireKey<'_>) -> Result<Key, &'static str> {
        let last = self.last.key.as_ref().map_or("", Key::as_str);
        let start = last.get(..usize::from(shared)).filter(|start| start.len() <= SHARED_PREFIX_BYTES_MAX);
        let start = start.ok_or("a key shares what the last one does not have")?;
        let key = Key::try_from([start, &rest].concat()).map_err(|_| "not a key")?;
        self.last.key = Some(key.clone());
        Ok(key)
    }
}

/// Reads a message: the replica table, a header, and a list whose elements are passed to a callback one by
/// one.
///
/// `X` is the header, `T` an element, and `F` the callback. A derived decoder would read the whole list into
/// memory before its size could be checked.
struct MessageVisitor<'a, X, T, F> {
    on_element: &'a mut F,
    types: PhantomData<(X, T)>,
}

/// Reads the list of a [`MessageVisitor`], and passes each element to the callback.
struct List<'a, T, F> {
    decoder: Decoder,
    on_element: &'a mut F,
    element_type: PhantomData<T>,
}

/// Reads a message: the output of [`ReplicaTable::to_wire`], a header, and a list.
/// Passes each element to `f`, and returns the header.
fn read<'de, D, X, T>(
    deserializer: D,
    mut f: impl FnMut(&mut Decoder, T) -> Result<(), &'static str>,
) -> Result<X, D::Error>
where
    D: Deserializer<'de>,
    X: Deserialize<'de>,
    T: Deserialize<'de>,
{
    deserializer.deserialize_tuple(3, MessageVisitor { on_element: &mut f, types: PhantomData })
}

impl<'de, X, T, F> Visitor<'de> for MessageVisitor<'_, X, T, F>
where
    X: Deserialize<'de>,
    T: Deserialize<'de>,
    F: FnMut(&mut Decoder, T) -> Result<(), &'static str>,
{
    type Value = X;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table of replicas, and what names them")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<X, A::Error> {
        let is_short = || A::Error::custom("it ends too soon");
        let wire_table = seq.next_element()?.ok_or_else(is_short)?;
        let table = ReplicaTable::from_wire(wire_table).map_err(A::Error::custom)?;
        let header = seq.next_element()?.ok_or_else(is_short)?;
        let list =
            List { decoder: Decoder::new(table), on_element: self.on_element, element_type: PhantomData };
        seq.next_element_seed(list)?.ok_or_else(is_short)?;
        Ok(header)
    }
}

impl<'de, T, F> DeserializeSeed<'de> for List<'_, T, F>
where
    T: Deserialize<'de>,
    F: FnMut(&mut Decoder, T) -> Result<(), &'static str>,
{
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de, T, F> Visitor<'de> for List<'_, T, F>
where
    T: Deserialize<'de>,
    F: FnMut(&mut Decoder, T) -> Result<(), &'static str>,
{
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut seq: A) -> Result<(), A::Error> {
        while let Some(next) = seq.next_element()? {
            (self.on_element)(&mut self.decoder, next).map_err(A::Error::custom)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
