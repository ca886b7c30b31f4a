//! Real records with real signatures, so that the daemon's own code decides about forgeries.

use chinwag_base::{Generation, Grant, Incarnation, Keypair, OverlayId, PROTOCOL_VERSION, Role};
use chinwag_membership::{AnnouncedState, Record, State, Statement, Version};
use std::collections::BTreeMap;

/// The signer of a record about the subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Signer {
    /// The subject itself.
    Subject,
    /// A malicious member.
    Forger,
}

/// Verifies records about the subject with the daemon's code, and caches the results.
#[derive(Debug, Clone)]
pub struct SignatureOracle {
    overlay: OverlayId,
    grant: Grant,
    subject: Keypair,
    forger: Keypair,
    /// The result of verifying each record, cached because a checker asks a million times.
    verified: BTreeMap<(Version, Signer), bool>,
}

impl SignatureOracle {
    /// The keys and records of one overlay with a subject and a malicious member.
    pub fn new() -> Self {
        let [root, subject, forger] = [1, 2, 3].map(|secret| Keypair::from_secret([secret; 32]));
        let grant = Grant::by_root(&root, subject.id(), Role::Member);
        let overlay = OverlayId::of_root(&root.id());
        let mut signatures = SignatureOracle { overlay, grant, subject, forger, verified: BTreeMap::new() };
        for (generation, incarnation) in (1..=3).flat_map(|g| (1..=8).map(move |i| (g, i))) {
            for (state, signer) in [State::Alive, State::Stopped]
                .into_iter()
                .flat_map(|state| [Signer::Subject, Signer::Forger].map(|signer| (state, signer)))
            {
                let generation = Generation::new(generation);
                let incarnation = Incarnation::new(incarnation);
                let version = Version { generation, incarnation, state };
                signatures.verified.insert((version, signer), signatures.verify(version, signer));
            }
        }
        signatures
    }

    /// Whether [`Record::verify`] accepts a record of that version that `signer` signed.
    pub fn accepts(&self, version: Version, signer: Signer) -> bool {
        let known = self.verified.get(&(version, signer)).copied();
        known.unwrap_or_else(|| self.verify(version, signer))
    }

    fn verify(&self, version: Version, signer: Signer) -> bool {
        let statement = Statement {
            overlay: self.overlay,
            id: self.subject.id(),
            generation: version.generation,
            incarnation: version.incarnation,
            state: if version.state == State::Stopped {
                AnnouncedState::Stopped
            } else {
                AnnouncedState::Alive
            },
            name: "subject".parse().expect("a name, because it is a short word"),
            addresses: Vec::new(),
            host: None,
            tags: BTreeMap::new(),
            stall_mean_ms: 0,
            protocols: (PROTOCOL_VERSION, PROTOCOL_VERSION),
            release: chinwag_base::Release::current(),
        };

        let keypair = match signer {
            Signer::Subject => &self.subject,
            Signer::Forger => &self.forger,
        };
        Record::sign_statement(keypair, self.grant.clone(), statement).verify(self.overlay).is_ok()
    }
}

impl Default for SignatureOracle {
    fn default() -> Self {
        SignatureOracle::new()
    }
}
