//! Wire encoding of a set of [`CellId`]s, by which a replica requests the cells that differ from its own.
//!
//! Each id takes exactly eight bytes. Ids are hashes, so nearly all are large numbers, for which the usual
//! variable-length encoding would take nine.

use crate::CellId;
use serde::{Deserialize, Deserializer, Serializer, de};
use std::collections::BTreeSet;

/// Writes ids in ascending order.
///
/// # Errors
/// Errors of the serializer.
pub fn serialize<S: Serializer>(ids: &BTreeSet<CellId>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(ids.iter().map(|id| id.to_le_bytes()))
}

/// Reads ids.
///
/// # Errors
/// Errors of the deserializer, or ids that aren't ascending.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeSet<CellId>, D::Error> {
    let ids: Vec<CellId> =
        Vec::<[u8; 8]>::deserialize(deserializer)?.into_iter().map(u64::from_le_bytes).collect();
    if !ids.is_sorted_by(|one, next| one < next) {
        return Err(de::Error::custom("the ids of keys are not ascending"));
    }
    Ok(ids.into_iter().collect())
}
