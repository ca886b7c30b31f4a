//! The effect of a write, as fields of its log event.
//!
//! A log has more readers than the store and lives longer, so it has only the operation. Even a hash would
//! reveal a short value. Only `--log-private`, with which tests check histories, adds the values.

use crate::events::LogEvent;
use chinwag_api::Count;
use chinwag_base::Value;
use chinwag_crdt::ChangeKind;
use serde_json::json;

/// Maximum number of values in one event. A deleted set can have any number of elements.
const VALUES_MAX: usize = 16;

/// The operation behind a change; `none` if a read shows no difference.
pub(crate) const fn op(what: &ChangeKind) -> &'static str {
    match what {
        ChangeKind::Set { .. } => "set",
        ChangeKind::Deleted { .. } => "del",
        ChangeKind::Incremented { .. } => "incr",
        ChangeKind::Reset { .. } => "reset",
        ChangeKind::Added { .. } => "sadd",
        ChangeKind::Removed { .. } => "srem",
        ChangeKind::Enabled => "enable",
        ChangeKind::NoEffect => "none",
    }
}

impl LogEvent {
    /// Adds the values that a write changed. Empty fields are omitted.
    pub(crate) fn with_effect(self, what: &ChangeKind) -> Self {
        match what {
            ChangeKind::Set { value, was, concurrent, shown } => {
                let line = self.with("value", value_text(value)).with_values("was", was);
                line.with_if("concurrent", *concurrent).with_if("hidden", !shown)
            }
            ChangeKind::Deleted { kind, was, survives } => {
                self.with("kind", kind.as_str()).with_values("was", was).with_if("survives", *survives)
            }
            ChangeKind::Incremented { by, total } => {
                self.with("by", json!(Count(*by))).with("total", json!(Count(*total)))
            }
            ChangeKind::Reset { taken, total } => {
                self.with("taken", json!(Count(*taken))).with("total", json!(Count(*total)))
            }
            ChangeKind::Added { element } | ChangeKind::Removed { element } => {
                self.with("value", value_text(element))
            }
            ChangeKind::Enabled | ChangeKind::NoEffect => self,
        }
    }

    fn with_if(self, name: &str, is_set: bool) -> Self {
        self.with_some(name, is_set.then_some(true))
    }

    fn with_values(self, name: &str, values: &[Value]) -> Self {
        let texts: Vec<String> = values.iter().take(VALUES_MAX).map(value_text).collect();
        self.with_some(name, Some(texts).filter(|texts| !texts.is_empty()))
    }
}

fn value_text(value: &Value) -> String {
    String::from_utf8_lossy(value.as_bytes()).into_owned()
}
