//! The encoding of a [`Record`]: its fields in order, with the pins only for a blob.
//! So a received cell never has pins.

use super::{Content, Record};
use crate::pins::Pins;
use serde::de::{self, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

impl Serialize for Record {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Record { key, content, publisher, expires, ttl_ms, pins } = self;
        let common = (key, content, publisher, expires, ttl_ms);
        match content {
            Content::Blob(_) => (common, pins).serialize(serializer),
            Content::Cell(_) => (common,).serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Record {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(2, RecordVisitor)
    }
}

struct RecordVisitor;

impl<'de> Visitor<'de> for RecordVisitor {
    type Value = Record;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a record")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Record, A::Error> {
        let missing = |part: usize| <A::Error as de::Error>::invalid_length(part, &"a record");
        let (key, content, publisher, expires, ttl_ms) = parts.next_element()?.ok_or_else(|| missing(0))?;
        let mut record = Record { key, content, publisher, expires, ttl_ms, pins: Pins::default() };
        if let Content::Blob(_) = record.content {
            record.pins = parts.next_element()?.ok_or_else(|| missing(1))?;
        }
        Ok(record)
    }
}
