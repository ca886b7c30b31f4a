//! The types of an event's fields, and their JSON.

use super::{Field, FieldRole};
use crate::{Count, TracePath};
use chinwag_base::{Digest, Generation, NodeId, Role};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Maximum number of members that one field names.
pub(crate) const LISTED_MEMBERS_MAX: usize = 8;

pub(super) struct FieldWriter {
    declared: std::slice::Iter<'static, Field>,
    fields: Map<String, Value>,
}

impl FieldWriter {
    pub(super) fn new(declared: &'static [Field]) -> Self {
        FieldWriter { declared: declared.iter(), fields: Map::new() }
    }

    pub(super) fn into_fields(self) -> Map<String, Value> {
        self.fields
    }

    /// Writes the next declared field.
    pub(super) fn write(&mut self, value: &dyn FieldValue) {
        let field = self.declared.next().expect("a field, because one row declares it and its value");
        value.insert_into(&mut self.fields, field.name());
        let is_unset = |value: &Value| *value == false || *value == 0 || *value == json!([]);
        if field.has(FieldRole::IfSet) && self.fields.get(field.name()).is_some_and(is_unset) {
            self.fields.shift_remove(field.name());
        }
    }
}

pub(super) trait FieldValue {
    fn insert_into(&self, fields: &mut Map<String, Value>, name: &str);
}

macro_rules! field_values {
    ($($($type:ty),+ => |$value:ident| $json:expr;)+) => {$($(
        impl FieldValue for $type {
            fn insert_into(&self, fields: &mut Map<String, Value>, name: &str) {
                let $value = self;
                fields.insert(name.to_owned(), json!($json));
            }
        }
    )+)+};
}

field_values! {
    bool, u16, u32, u64, usize, String, &str, Vec<String>, Vec<&str>, LoggedOp, TracePath => |value| value;
    NodeId, Generation, Role, IpAddr => |value| value.to_string();
    PathBuf => |path| path.display().to_string();
    // The short form of `status` and `members`.
    Digest => |digest| format!("{digest:#}");
    f64 => |number| (number * 10.0).round() / 10.0;
    // Milliseconds, rounded to tenths.
    Duration => |duration| (duration.as_secs_f64() * 10_000.0).round() / 10.0;
}

impl<T: FieldValue> FieldValue for Option<T> {
    fn insert_into(&self, fields: &mut Map<String, Value>, name: &str) {
        if let Some(value) = self {
            value.insert_into(fields, name);
        }
    }
}

/// Members by their names. An event lists the first few, and counts the rest in [`Field::OTHERS`].
#[derive(Debug, Default)]
pub struct MemberNames(BTreeSet<String>);

impl FromIterator<String> for MemberNames {
    fn from_iter<I: IntoIterator<Item = String>>(names: I) -> Self {
        MemberNames(names.into_iter().collect())
    }
}

impl FieldValue for MemberNames {
    fn insert_into(&self, fields: &mut Map<String, Value>, name: &str) {
        if !self.0.is_empty() {
            fields.insert(name.to_owned(), self.0.iter().take(LISTED_MEMBERS_MAX).cloned().collect());
        }
        if self.0.len() > LISTED_MEMBERS_MAX {
            fields.insert(Field::OTHERS.name().to_owned(), (self.0.len() - LISTED_MEMBERS_MAX).into());
        }
    }
}

/// The operation of a write, in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LoggedOp {
    /// A register was set.
    Set,
    /// A key or field was deleted.
    Del,
    /// A counter was incremented.
    Incr,
    /// A counter was reset.
    Reset,
    /// An element was added to a set.
    Sadd,
    /// An element was removed from a set.
    Srem,
    /// A flag was switched on.
    Enable,
}

/// The values that a write has changed. Each part that is set becomes a private field of the event.
#[derive(Debug, Default, Serialize)]
pub struct LoggedEffect {
    /// The deleted type.
    pub kind: Option<&'static str>,
    /// The written value or element.
    pub value: Option<String>,
    /// The replaced or deleted values.
    pub was: Vec<String>,
    /// Whether the register has a concurrent value.
    pub concurrent: bool,
    /// Whether a read shows that value instead of the written one.
    pub hidden: bool,
    /// Whether a concurrent value has survived the deletion.
    pub survives: bool,
    /// The increment.
    pub by: Option<Count>,
    /// The part of the sum that a reset has removed.
    pub taken: Option<Count>,
    /// The counter's sum afterwards.
    pub total: Option<Count>,
}

impl LoggedEffect {
    /// The names of the fields that an effect can become.
    pub const FIELDS: [&str; 9] =
        ["kind", "value", "was", "concurrent", "hidden", "survives", "by", "taken", "total"];
}

impl FieldValue for Box<LoggedEffect> {
    fn insert_into(&self, fields: &mut Map<String, Value>, _: &str) {
        if let Value::Object(mut parts) = json!(self) {
            parts.retain(|_, value| !value.is_null() && *value != false && *value != json!([]));
            fields.extend(parts);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_an_effects_fields_is_complete() {
        let effect = json!(LoggedEffect::default());
        assert_eq!(Vec::from_iter(effect.as_object().unwrap().keys()), LoggedEffect::FIELDS);
    }
}
