//! Wire encoding of a state transfer's slices: a list of keys, each followed by the parts of its cell.
//!
//! For example, a [`Slice`] with a register and a set of two elements is the flat list `Cell`, `Sibling`,
//! `Cell`, `Element`, `Element`. [`crate::packed`] explains how keys, times and writers are shortened.

use super::{Decoder, Encoder, ReplicaTable, WireDot, WireHlc, WireKey};
use crate::transfer::CELL_HEAD_BYTES;
use crate::{CounterBase, Extent, IncrementRun, Lease, Part, Slice};
use chinwag_base::{Key, ReplicaId, Value};
use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A key, or a part of the cell of the previous key.
#[derive(Serialize, Deserialize)]
enum WirePart<'a> {
    Cell { key: WireKey<'a> },
    Sibling { dot: WireDot, hlc: WireHlc, value: Value },
    Element { dot: WireDot, element: Value },
    Share { replica: u32, run: Option<IncrementRun>, baseline: Option<IncrementRun> },
    Flag { dot: WireDot },
    Lease { dot: WireDot, lease: Lease },
    Base { dot: WireDot, hlc: WireHlc, base: CounterBase },
}

/// Upper bound of a slice's encoded size in bytes.
pub fn weight(slice: &Slice) -> usize {
    let parts = slice.cells.iter().map(|(_, parts)| parts.len());
    slice.weight() + super::TABLE_ROW_BYTES * parts.sum::<usize>()
}

/// Writes a slice.
///
/// # Errors
/// Errors of the serializer.
pub fn serialize<S: Serializer>(slice: &Slice, serializer: S) -> Result<S::Ok, S::Error> {
    let table = ReplicaTable::of(slice.cells.iter().flat_map(|(_, parts)| parts).map(replica_of));
    (table.to_wire(), &slice.extent, List { cells: &slice.cells, table: &table }).serialize(serializer)
}

/// Reads a slice.
///
/// # Errors
/// Errors of the deserializer, input that [`serialize`] never writes, or more than fits a frame.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Slice, D::Error> {
    let mut cells: Vec<(Key, Vec<Part>)> = Vec::new();
    let mut parts = Vec::new();
    let extent: Extent = super::read(deserializer, |decoder, wire: WirePart<'_>| {
        match wire {
            WirePart::Cell { key } => {
                let key = decoder.key(key)?;
                decoder.charge_decoded_bytes(CELL_HEAD_BYTES + key.as_str().len())?;
                finish_cell(&mut cells, &mut parts);
                cells.push((key, Vec::new()));
            }
            part => {
                let part = decoder.part(part)?;
                decoder.charge_decoded_bytes(part.weight())?;
                if cells.is_empty() {
                    return Err("a part of no key");
                }
                parts.push(part);
            }
        }
        Ok(())
    })?;

    finish_cell(&mut cells, &mut parts);
    Ok(Slice { extent, cells })
}

/// Completes the last cell, allocating exactly the memory that its parts need.
fn finish_cell(cells: &mut [(Key, Vec<Part>)], parts: &mut Vec<Part>) {
    if let Some((_, last)) = cells.last_mut() {
        last.reserve_exact(parts.len());
        last.append(parts);
    }
}

fn replica_of(part: &Part) -> ReplicaId {
    match part {
        Part::Share { replica, .. } => *replica,
        part => part.newest().replica,
    }
}

/// Encodes the keys and parts one by one while they are serialized.
struct List<'a> {
    cells: &'a [(Key, Vec<Part>)],
    table: &'a ReplicaTable,
}

impl Serialize for List<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut encoder = Encoder::new(self.table);
        let len = self.cells.iter().map(|(_, parts)| 1 + parts.len()).sum();
        let mut list = serializer.serialize_seq(Some(len))?;
        for (key, parts) in self.cells {
            list.serialize_element(&WirePart::Cell { key: encoder.key(key) })?;
            for part in parts {
                list.serialize_element(&encoder.part(part))?;
            }
        }
        list.end()
    }
}

impl Encoder<'_> {
    fn part(&mut self, part: &Part) -> WirePart<'static> {
        match part {
            Part::Sibling { dot, hlc, value } => {
                WirePart::Sibling { dot: self.dot(*dot), hlc: self.hlc(*hlc), value: value.clone() }
            }
            Part::Element { dot, element } => {
                WirePart::Element { dot: self.dot(*dot), element: element.clone() }
            }
            Part::Share { replica, run, baseline } => {
                WirePart::Share { replica: self.replica(*replica), run: *run, baseline: *baseline }
            }
            Part::Flag { dot } => WirePart::Flag { dot: self.dot(*dot) },
            Part::Lease { dot, lease } => WirePart::Lease { dot: self.dot(*dot), lease: *lease },
            Part::Base { dot, hlc, base } => {
                WirePart::Base { dot: self.dot(*dot), hlc: self.hlc(*hlc), base: *base }
            }
        }
    }
}

impl Decoder {
    fn part(&mut self, wire: WirePart<'_>) -> Result<Part, &'static str> {
        Ok(match wire {
            WirePart::Cell { .. } => return Err("a key where a part should be"),
            WirePart::Sibling { dot, hlc, value } => {
                Part::Sibling { dot: self.dot(dot)?, hlc: self.hlc(hlc)?, value }
            }
            WirePart::Element { dot, element } => Part::Element { dot: self.dot(dot)?, element },
            WirePart::Share { replica, run, baseline } => {
                Part::Share { replica: self.replica(replica)?, run, baseline }
            }
            WirePart::Flag { dot } => Part::Flag { dot: self.dot(dot)? },
            WirePart::Lease { dot, lease } => Part::Lease { dot: self.dot(dot)?, lease },
            WirePart::Base { dot, hlc, base } => {
                Part::Base { dot: self.dot(dot)?, hlc: self.hlc(hlc)?, base }
            }
        })
    }
}
