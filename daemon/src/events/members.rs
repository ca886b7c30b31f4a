//! The events about members that a program gets from the library.
//!
//! They have a channel of their own, so they keep their types, and the log's levels and rate limits don't
//! apply to them.

#![warn(missing_docs)]

use crate::events::LogEvent;
use crate::roster::Names;
use chinwag_base::limits::EVENTS_KEPT_MAX;
use chinwag_base::{NodeId, Role, Tags};
use chinwag_membership::Event;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::broadcast;

/// A change of a member, as this node sees it.
///
/// An event may repeat a state. For example, `Alive` comes again for a member that has restarted unnoticed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberEvent {
    /// A new member has joined the overlay, and is alive. The members that this node finds when it joins are
    /// not new, so they are reported as `Alive`.
    #[non_exhaustive]
    Joined {
        /// The member's id.
        id: NodeId,
        /// The member's name.
        name: String,
        /// The role that its invite has granted.
        role: Role,
    },
    /// A member answers: it has started, reconnected, or refuted a suspicion.
    #[non_exhaustive]
    Alive {
        /// The member's id.
        id: NodeId,
        /// The member's name.
        name: String,
        /// For how long it was missing, if this node has seen it go.
        away_for: Option<Duration>,
    },
    /// A member doesn't answer, and can still refute the suspicion.
    #[non_exhaustive]
    Suspect {
        /// The member's id.
        id: NodeId,
        /// The member's name.
        name: String,
    },
    /// A member has probably crashed, or is asleep or cut off. It stays a member.
    #[non_exhaustive]
    Down {
        /// The member's id.
        id: NodeId,
        /// The member's name.
        name: String,
        /// The time since its last message, if this node has measured that.
        silent_for: Option<Duration>,
    },
    /// A member has announced its shutdown. It stays a member.
    #[non_exhaustive]
    Stopped {
        /// The member's id.
        id: NodeId,
        /// The member's name.
        name: String,
    },
    /// A member, or this node, has left the overlay permanently.
    #[non_exhaustive]
    Left {
        /// The former member's id.
        id: NodeId,
        /// The former member's name.
        name: String,
    },
    /// An admin has removed a member, or this node, from the overlay.
    #[non_exhaustive]
    Evicted {
        /// The former member's id.
        id: NodeId,
        /// The former member's name.
        name: String,
        /// The admin, or the overlay's root key.
        by: NodeId,
    },
    /// An online member has changed its tags.
    #[non_exhaustive]
    TagsChanged {
        /// The member's id.
        id: NodeId,
        /// The member's name.
        name: String,
        /// All its tags now.
        tags: Tags,
    },
    /// A member, or this node, has had other IP addresses for two seconds. After a move of this node, it may
    /// reach each member at another address.
    #[non_exhaustive]
    Moved {
        /// The member's id.
        id: NodeId,
        /// The member's name.
        name: String,
        /// All its IP addresses now, with that of its router if peers have seen it.
        ips: Vec<IpAddr>,
    },
    /// A member, or this node, has been granted another role.
    #[non_exhaustive]
    RoleChanged {
        /// The member's id.
        id: NodeId,
        /// The member's name.
        name: String,
        /// Its role now.
        role: Role,
    },
}

impl MemberEvent {
    /// The id of the member that has changed.
    pub fn id(&self) -> NodeId {
        self.member().0
    }

    /// The name of that member. If several members share a name, the end of the id follows: `pi~q7Vf`.
    pub fn name(&self) -> &str {
        self.member().1
    }

    fn member(&self) -> (NodeId, &str) {
        match self {
            MemberEvent::Joined { id, name, .. }
            | MemberEvent::Alive { id, name, .. }
            | MemberEvent::Suspect { id, name }
            | MemberEvent::Down { id, name, .. }
            | MemberEvent::Stopped { id, name }
            | MemberEvent::Left { id, name }
            | MemberEvent::Evicted { id, name, .. }
            | MemberEvent::TagsChanged { id, name, .. }
            | MemberEvent::Moved { id, name, .. }
            | MemberEvent::RoleChanged { id, name, .. } => (*id, name.as_str()),
        }
    }

    /// The event for a change of a member's state. It is built from the log's event, because only that knows
    /// whether the member is new, and for how long it was missing.
    pub(super) fn of_state(logged: &LogEvent) -> Option<Self> {
        Some(match logged {
            LogEvent::MemberJoined { id, name, role, .. } => {
                MemberEvent::Joined { id: *id, name: name.clone(), role: *role }
            }
            LogEvent::MemberAlive { id, name, away_ms, .. } => {
                MemberEvent::Alive { id: *id, name: name.clone(), away_for: *away_ms }
            }
            LogEvent::MemberSuspect { id, name, .. } => MemberEvent::Suspect { id: *id, name: name.clone() },
            LogEvent::MemberDown { id, name, silent_ms, .. } => {
                MemberEvent::Down { id: *id, name: name.clone(), silent_for: *silent_ms }
            }
            LogEvent::MemberStopped { id, name, .. } => MemberEvent::Stopped { id: *id, name: name.clone() },
            _ => return None,
        })
    }

    /// The event for a change of a member's grant or tags.
    pub(super) fn of_grant_or_tags(event: &Event, names: &Names) -> Option<Self> {
        Some(match event {
            Event::Left { id, .. } => MemberEvent::Left { id: *id, name: names.label(id) },
            Event::Evicted { id, by, .. } => MemberEvent::Evicted { id: *id, name: names.label(id), by: *by },
            Event::Granted { id, role, .. } => {
                MemberEvent::RoleChanged { id: *id, name: names.label(id), role: *role }
            }
            Event::Tagged { id, tags, .. } => {
                MemberEvent::TagsChanged { id: *id, name: names.label(id), tags: tags.clone() }
            }
            _ => return None,
        })
    }
}

/// Sends each [`MemberEvent`] to all subscribers. Clones share the channel.
///
/// A broadcast channel allocates all its slots at once, so the first subscriber creates it.
#[derive(Debug, Clone, Default)]
pub(crate) struct MemberChannel(Arc<OnceLock<broadcast::Sender<MemberEvent>>>);

impl MemberChannel {
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<MemberEvent> {
        self.0.get_or_init(|| broadcast::Sender::new(EVENTS_KEPT_MAX)).subscribe()
    }

    pub(crate) fn send(&self, event: MemberEvent) {
        if let Some(sender) = self.0.get() {
            let _unsubscribed = sender.send(event);
        }
    }
}
