//! Wire encoding of the symbols of a [sketch](crate::sketch), by which two replicas find their differing
//! cells.
//!
//! A symbol takes 17 bytes, however many items it sums up: eight for each of its two sums, and one for the
//! part of the count that [`Symbol::truncated`] keeps.

use crate::Symbol;
use serde::{Deserialize, Deserializer, Serializer};

/// An encoded symbol: the sum of the items, the sum of their hashes, and the low eight bits of their count.
type WireSymbol = ([u8; 8], [u8; 8], i8);

fn to_wire(symbol: &Symbol) -> WireSymbol {
    (symbol.sum.to_le_bytes(), symbol.check.to_le_bytes(), symbol.count as i8)
}

fn from_wire((sum, check, count): WireSymbol) -> Symbol {
    Symbol { sum: u64::from_le_bytes(sum), check: u64::from_le_bytes(check), count: count.into() }
}

/// Writes symbols.
///
/// # Errors
/// Errors of the serializer.
pub fn serialize<S: Serializer>(symbols: &[Symbol], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(symbols.iter().map(to_wire))
}

/// Reads symbols.
///
/// # Errors
/// Errors of the deserializer.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Symbol>, D::Error> {
    Ok(Vec::<WireSymbol>::deserialize(deserializer)?.into_iter().map(from_wire).collect())
}

/// Encodes a single symbol instead of a list.
pub mod one {
    use super::{Deserialize, Deserializer, Serializer, Symbol, WireSymbol, from_wire, to_wire};
    use serde::Serialize as _;

    /// Writes a symbol.
    ///
    /// # Errors
    /// Errors of the serializer.
    pub fn serialize<S: Serializer>(symbol: &Symbol, serializer: S) -> Result<S::Ok, S::Error> {
        to_wire(symbol).serialize(serializer)
    }

    /// Reads a symbol.
    ///
    /// # Errors
    /// Errors of the deserializer.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Symbol, D::Error> {
        WireSymbol::deserialize(deserializer).map(from_wire)
    }
}
