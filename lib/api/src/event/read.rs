//! Reads a received event by its declaration.
//!
//! A [`NodeEvent`] stays a name and a map, because it may come from a newer release, from a library, or from
//! a member that has removed its private fields.

use super::{EventKind, EventRule, Field, FieldRole, Level, NodeEvent};
use serde_json::Value;
use std::fmt;

/// The fields that any event can gain on its way to a reader.
impl Field {
    /// The number of further occurrences that have no line of their own.
    pub const SUPPRESSED: Field = Field::shared("suppressed", &[]);
    /// The subjects of those occurrences. It is shared exactly if the subject is.
    pub const MORE: Field = Field::private("more", &[]);
    /// The number of members that a list leaves out.
    pub const OTHERS: Field = Field::shared("others", &[]);
    /// A remark that the event's time is not exact.
    pub const TIME: Field = Field::shared("time", &[]);
    /// The names of the fields that a member has not shared.
    pub const PRIVATE: Field = Field::shared("private", &[]);
    /// The author, which a folded log adds to an event with [`EventRule::LoggedByAuthor`].
    pub const FROM: Field = Field::private("from", &[FieldRole::Author]);
}

static COMMON_FIELDS: [Field; 6] =
    [Field::SUPPRESSED, Field::MORE, Field::OTHERS, Field::TIME, Field::PRIVATE, Field::FROM];

impl EventKind {
    /// The name, such as `member.suspect`.
    pub fn name(self) -> &'static str {
        self.declaration().name
    }

    /// The usual level.
    pub fn level(self) -> Level {
        self.declaration().levels[0]
    }

    /// Whether the table gives the event this rule.
    pub fn has(self, rule: EventRule) -> bool {
        self.declaration().rules.contains(&rule)
    }

    /// The warnings whose state this event ends.
    pub fn ends(self) -> impl Iterator<Item = EventKind> {
        self.declaration().rules.iter().filter_map(|rule| match rule {
            EventRule::Ends(warning) => Some(*warning),
            _ => None,
        })
    }

    /// The event with which the author has logged what this one receives.
    pub fn receipt_of(self) -> Option<EventKind> {
        self.declaration().rules.iter().find_map(|rule| match rule {
            EventRule::ReceiptOf(origin) => Some(*origin),
            _ => None,
        })
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl NodeEvent {
    /// `None` for an event that is not in this release's table.
    pub fn kind(&self) -> Option<EventKind> {
        EventKind::from_name(&self.event)
    }

    /// Whether the event is of this kind.
    pub fn is(&self, kind: EventKind) -> bool {
        self.event == kind.name()
    }

    /// Whether the table gives the event this rule.
    pub fn has(&self, rule: EventRule) -> bool {
        self.kind().is_some_and(|kind| kind.has(rule))
    }

    /// The first part of the name, such as `member`.
    pub fn topic(&self) -> &str {
        self.event.split_once('.').map_or(&self.event, |(topic, _)| topic)
    }

    /// The fields that the event can have.
    pub fn declared_fields(&self) -> impl Iterator<Item = &'static Field> + use<> {
        let own = self.kind().map_or(&[][..], |kind| kind.declaration().fields);
        let common =
            COMMON_FIELDS.iter().filter(move |common| own.iter().all(|it| it.name() != common.name()));
        own.iter().chain(common)
    }

    /// The declaration of the field with this role.
    pub fn field(&self, role: FieldRole) -> Option<&'static Field> {
        self.declared_fields().find(|field| field.has(role))
    }

    /// The field whose further values a summary lists in [`Field::MORE`].
    pub fn summarized_field(&self) -> Option<&'static Field> {
        self.field(FieldRole::Subject).or(self.field(FieldRole::Peer))
    }

    /// The value of the field with this role.
    pub fn get(&self, role: FieldRole) -> Option<&Value> {
        self.fields.get(self.field(role)?.name())
    }

    /// The value of the field with this role, if it is text.
    pub fn text(&self, role: FieldRole) -> Option<&str> {
        self.get(role)?.as_str()
    }

    /// Adds a field, or replaces its value.
    pub fn set(&mut self, field: &Field, value: impl Into<Value>) {
        self.fields.insert(field.name().to_owned(), value.into());
    }

    /// Removes the field with this role, and keeps the order of the others.
    pub fn remove(&mut self, role: FieldRole) -> Option<Value> {
        self.fields.shift_remove(self.field(role)?.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Sharing;

    #[test]
    fn the_rows_of_the_table_agree_with_each_other() {
        for kind in EventKind::ALL {
            let row = kind.declaration();
            for warning in kind.ends() {
                assert!(warning.level() >= Level::Warn && kind.level() == Level::Info, "{kind}");
                assert_eq!(row.sharing, Sharing::Shared, "other members would never see {warning} end");
            }
            if row.sharing == Sharing::Private {
                assert!(!row.fields.iter().any(Field::is_shared), "{kind} is never shared");
            }
            if kind.has(EventRule::RunsHook) {
                assert!(row.fields.iter().any(|it| it.has(FieldRole::Subject)), "{kind} names no member");
            }
        }
    }
}
