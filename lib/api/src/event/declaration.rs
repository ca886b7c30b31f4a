//! What the table declares about an event, and the macro that reads the table.
//!
//! This file uses no other crate, so that `tests/layout/events.rs` can compile it with faulty tables.

use super::{EventKind, Level};

/// One row of the table of events.
#[derive(Debug)]
pub struct Declaration {
    /// The name, such as `member.suspect`.
    pub name: &'static str,
    /// When the event happens, in Markdown.
    pub doc: &'static str,
    /// The part of the daemon that the event is about.
    pub area: Area,
    /// The levels that the event can have, the usual one first.
    pub levels: &'static [Level],
    /// Whether other members may read the event.
    pub sharing: Sharing,
    /// How limits, hooks and folding treat the event.
    pub rules: &'static [EventRule],
    /// The fields, in the order of the log.
    pub fields: &'static [Field],
}

/// A part of the daemon whose events a log filter can select, as in `chinwag::membership=debug`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Area {
    /// The member list and failure detection; invites, joins and evictions.
    Membership,
    /// Writes, conflicts and anti-entropy.
    Gossip,
    /// Records and files.
    Dht,
    /// Sockets, connections, admission, NAT traversal and discovery.
    Net,
    /// The data directory.
    Store,
    /// The rest: start and stop, settings, health, the HTTP API, services and hooks.
    Daemon,
}

impl Area {
    /// All areas.
    pub const ALL: [Area; 6] =
        [Area::Membership, Area::Gossip, Area::Dht, Area::Net, Area::Store, Area::Daemon];

    /// The area's target in `tracing`.
    pub const fn target(self) -> &'static str {
        match self {
            Area::Membership => "chinwag::membership",
            Area::Gossip => "chinwag::gossip",
            Area::Dht => "chinwag::dht",
            Area::Net => "chinwag::net",
            Area::Store => "chinwag::store",
            Area::Daemon => "chinwag::daemon",
        }
    }
}

/// What other members may read of an event. They never get one below the level `info`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sharing {
    /// The event and its shared fields.
    Shared,
    /// The same, and the names of its private fields, so that a reader knows where the details of a warning
    /// are.
    Redacted,
    /// Nothing. Such an event is not kept for longer than a write, even if it is a warning.
    Private,
}

/// A special treatment of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventRule {
    /// The command of `--on-member` runs for it, so only a newer one about the same member may replace it.
    RunsHook,
    /// No rate limit applies to it, because the log is the last place that has its fields. No peer causes it.
    Unlimited,
    /// It ends the state that this warning has begun, and is kept for as long as a warning.
    Ends(EventKind),
    /// It is kept for as long as a warning, although no person needs to act.
    Lasting,
    /// It reports the arrival of what its author has logged as this event, so a folded log joins the two.
    ReceiptOf(EventKind),
    /// Unless it has an author or a detour, the member that logs it is the author.
    LoggedByAuthor,
    /// It is about the overlay, and not about the member that logs it.
    CommonFact,
}

/// A field of an event.
#[derive(Debug)]
pub struct Field {
    identifier: &'static str,
    is_shared: bool,
    roles: &'static [FieldRole],
}

/// What a field means to code that handles many kinds of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FieldRole {
    /// The key, file, service or member that the event is about.
    Subject,
    /// One or more keys or files, which `logs --key` matches.
    Keys,
    /// The fields of a map below the key.
    KeyPath,
    /// The id of the member that the event names.
    Id,
    /// The other member that is involved. A summary lists these where there is no subject.
    Peer,
    /// The member that has made a write.
    Author,
    /// The operation of a write.
    Op,
    /// The time from a write to its arrival.
    Delay,
    /// How another member's write has arrived, if not directly when it was made.
    Detour,
    /// The digest of the state.
    State,
    /// The event is at `debug` only because it is expected, so a hook still runs for it.
    Routine,
    /// Members that report the same fact may differ in it, as in any duration.
    Measured,
    /// A folded line of fields that is too long leaves it out, the lowest number first.
    Detail(u8),
    /// A folded line always leaves it out.
    Redundant,
    /// It is left out if it is false, zero or empty.
    IfSet,
}

impl Field {
    pub(super) const fn shared(identifier: &'static str, roles: &'static [FieldRole]) -> Self {
        Field { identifier, is_shared: true, roles }
    }

    pub(super) const fn private(identifier: &'static str, roles: &'static [FieldRole]) -> Self {
        Field { identifier, is_shared: false, roles }
    }

    /// The name in JSON.
    pub fn name(&self) -> &'static str {
        self.identifier.trim_prefix("r#")
    }

    /// Whether other members may read the field.
    pub fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// Whether the field has this role.
    pub fn has(&self, role: FieldRole) -> bool {
        self.roles.contains(&role)
    }
}

/// Defines `LogEvent` and `EventKind` from the table.
macro_rules! events {
    ($(
        $(#[doc = $doc:literal])+
        $variant:ident = $name:literal, $area:ident, $($level:ident)|+, $sharing:ident
        $([$($rule:ident $(($other:ident))?),+])?
        $({$(
            $shared_or_private:ident $field:ident: $type:ty $([$($role:ident $(($rank:literal))?),+])?
        ),+ $(,)?})?;
    )+) => {
        /// An event with its fields, as a daemon makes it.
        #[derive(Debug)]
        #[allow(missing_docs, reason = "the comment of an event explains its fields")]
        pub enum LogEvent {
            $($(#[doc = $doc])+ $variant $({ $($field: $type),+ })?,)+
        }

        /// An event without its fields.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum EventKind {
            $($(#[doc = $doc])+ $variant,)+
        }

        static DECLARATIONS: &[Declaration] = &[$(Declaration {
            name: $name,
            doc: concat!($($doc),+),
            area: Area::$area,
            levels: &[$(Level::$level),+],
            sharing: Sharing::$sharing,
            rules: &[$($(EventRule::$rule $((EventKind::$other))?),+)?],
            fields: &[$($(
                Field::$shared_or_private(stringify!($field), &[$($(FieldRole::$role $(($rank))?),+)?])
            ),+)?],
        }),+];

        impl EventKind {
            /// All kinds, in the order of the table.
            pub const ALL: &[EventKind] = &[$(EventKind::$variant),+];

            /// The kind with this name; `None` for an event of a newer release, or of a library.
            #[deny(unreachable_patterns, reason = "two events must not have one name")]
            pub fn from_name(name: &str) -> Option<Self> {
                match name {
                    $($name => Some(EventKind::$variant),)+
                    _ => None,
                }
            }

            /// The event's row in the table.
            pub fn declaration(self) -> &'static Declaration {
                &DECLARATIONS[self as usize]
            }
        }

        impl LogEvent {
            /// The event without its fields.
            pub fn kind(&self) -> EventKind {
                match self {
                    $(LogEvent::$variant { .. } => EventKind::$variant,)+
                }
            }

            /// Passes the value of each field to `writer`, in the declared order.
            pub(super) fn write_fields(&self, writer: &mut FieldWriter) {
                match self {
                    $(LogEvent::$variant $({ $($field),+ })? => { $($(writer.write($field);)+)? })+
                }
            }
        }
    };
}

pub(super) use events;
