//! The state of the model: the members, the network, and the history needed by the properties.

use super::version;
use crate::signatures::Signer;
use chinwag_base::{Generation, Incarnation};
use chinwag_membership::{State, Version};
use std::collections::BTreeSet;

/// A sent message. It stays deliverable forever.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Message {
    /// A record of the subject, genuine or forged.
    Record { version: Version, signer: Signer },
    /// An accusation of the subject.
    Claim(Version),
}

/// The member that the rumours are about.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Subject {
    pub is_running: bool,
    /// The version of the subject's latest record.
    pub own: Version,
    /// The accused incarnation that the subject hasn't refuted yet.
    pub accused: Option<Incarnation>,
}

/// A member that receives the rumours.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Observer {
    /// The version of the subject that the observer currently knows.
    pub known: Option<Version>,
    /// The highest version of the subject that the observer has known.
    pub peak: Option<Version>,
    /// The highest known version in which the subject was down or stopped.
    pub last_absent: Option<Version>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ModelState {
    pub subject: Subject,
    /// The observers, sorted: they are interchangeable, so an execution and its mirror image are one state.
    pub observers: [Observer; 2],
    /// All messages sent.
    pub network: BTreeSet<Message>,
    /// Changes of the subject's record in its current generation.
    pub changes: u8,
    /// Accusations by failure detectors.
    pub accusations: u8,
    /// Restarts of the subject.
    pub restarts: u8,
}

/// The generation and incarnation of a version, without its state.
pub(crate) fn generation_and_incarnation(version: Version) -> (Generation, Incarnation) {
    (version.generation, version.incarnation)
}

impl Observer {
    /// Sets the version of the subject that the observer knows, and updates `peak` and `last_absent`.
    pub(crate) fn set_belief(&mut self, known: Option<Version>) {
        self.known = known;
        self.peak = self.peak.max(known);
        if let Some(version) = known.filter(|version| !version.state.is_online()) {
            self.last_absent = self.last_absent.max(Some(version));
        }
    }

    pub(crate) fn sees_subject_online(&self) -> bool {
        matches!(self.known, Some(version) if version.state.is_online())
    }

    /// Whether the observer considers the subject offline, or online at a later incarnation or generation
    /// than `before`.
    pub(crate) fn is_offline_or_newer_than(&self, before: Option<Version>) -> bool {
        !self.sees_subject_online()
            || self.known.map(generation_and_incarnation) > before.map(generation_and_incarnation)
    }
}

impl ModelState {
    /// The initial state: the subject has just started, no observer knows it, and forged messages exist.
    pub(crate) fn new() -> Self {
        let own = version(1, 1, State::Alive);
        let unaware = Observer { known: None, peak: None, last_absent: None };
        let forged = |version| Message::Record { version, signer: Signer::Forger };
        let network = [
            Message::Record { version: own, signer: Signer::Subject },
            forged(version(1, 2, State::Alive)),
            forged(version(1, 3, State::Stopped)),
            Message::Claim(version(1, 3, State::Suspect)),
        ];
        ModelState {
            subject: Subject { is_running: true, own, accused: None },
            observers: [unaware.clone(), unaware],
            network: network.into(),
            changes: 0,
            accusations: 0,
            restarts: 0,
        }
    }

    /// The subject signs and sends a new record.
    pub(crate) fn publish(&mut self, own: Version) {
        self.subject.own = own;
        self.network.insert(Message::Record { version: own, signer: Signer::Subject });
    }

    /// All claims about the subject.
    pub(crate) fn claims(&self) -> impl Iterator<Item = Version> + '_ {
        self.network.iter().filter_map(|message| match message {
            Message::Claim(version) => Some(*version),
            Message::Record { .. } => None,
        })
    }

    /// Number of accused incarnations in a generation.
    pub(crate) fn accused_incarnations(&self, generation: Generation) -> u64 {
        let of_generation = self.claims().filter(|claim| claim.generation == generation);
        of_generation.map(|claim| claim.incarnation).collect::<BTreeSet<_>>().len() as u64
    }
}
