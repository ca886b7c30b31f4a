//! A member's signed statement about itself.
//!
//! For example: "I am bob, I am running, and I listen at 10.0.0.2:7171." The member that a record describes
//! is its *subject*. It signs the record, and adds its *grant*, the signed proof that it was admitted. So a
//! peer that forwards records can't invent, resurrect, rename or retire a member. Suspicion and death are
//! claims of other members; only the subject can refute them, with a record of the next incarnation.
//!
//! Every release reads the records of every other, so their fields never change.
//! A new fact about a member is a tag whose name begins with `_`.

use crate::view::version::{State, Version};
use chinwag_base::limits::ADDRESSES_MAX;
use chinwag_base::{
    Address, Generation, Grant, GrantError, HostAddress, Incarnation, Keypair, Name, NodeId, OverlayId,
    Release, Signature, Tags,
};
use chinwag_base::{codec, tag};
use serde::{Deserialize, Serialize};

/// Higher incarnations are refused. At one per millisecond,
/// a process would need nine thousand years to get there.
pub const INCARNATION_MAX: u64 = 1 << 48;

/// The state that a member can announce for itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum AnnouncedState {
    /// The member is running.
    Alive,
    /// The member is shutting down, so its silence is no failure.
    Stopped,
}

/// The signed content of a record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statement {
    pub overlay: OverlayId,
    /// The subject: the member that the statement describes and that signs it.
    pub id: NodeId,
    pub generation: Generation,
    /// Version number of this statement; rises with every change and every refutation.
    pub incarnation: Incarnation,
    /// Running or shutting down.
    pub state: AnnouncedState,
    pub name: Name,
    /// The subject's listen addresses.
    pub addresses: Vec<Address>,
    /// The subject's DNS name, which the driver resolves at each dial.
    pub host: Option<HostAddress>,
    /// Tags, for people and tools.
    pub tags: Tags,
    /// Mean length of the subject's stalls in milliseconds; observers allow that much more time.
    /// An odd value stands for dropouts of its link, and the highest bit for a sleep that has just ended.
    pub stall_mean_ms: u32,
    /// The subject's wire protocol, as a range of one version.
    pub protocols: (u16, u16),
    pub release: Release,
}

impl Statement {
    /// The bytes to sign. They include the grant, or a forwarding peer could swap in an older grant of the
    /// subject.
    fn to_signed_bytes(&self, grant: &Grant) -> Vec<u8> {
        [b"chinwag member 2\0".as_slice(), &codec::encode(&(self, grant))].concat()
    }
}

/// A signed statement with its subject's grant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    statement: Statement,
    signature: Signature,
    grant: Grant,
}

/// The reason why a record is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The record belongs to another overlay.
    #[error("the record is for another overlay")]
    Foreign,
    /// The record's grant doesn't admit its subject.
    #[error(transparent)]
    Grant(#[from] GrantError),
    /// The record's signature is not by its subject.
    #[error("the record is not signed by its subject")]
    Forged,
    /// The record's incarnation is too far above the known one.
    #[error("the incarnation jumps too far")]
    Jump,
    /// More addresses than a member may have.
    #[error("the record is too large")]
    TooLarge,
    /// Too many tags, or a tag with a forbidden length or character.
    #[error("the record has tags that no member may have")]
    Tags,
    /// No grant admits the record's subject any more.
    #[error("the node is no longer a member")]
    Evicted,
    #[error("the overlay has as many members as a view holds")]
    Full,
}

impl Record {
    /// Signs any statement with any key, for tools and tests. Peers accept only the subject's own signature.
    pub fn sign_statement(keypair: &Keypair, grant: Grant, statement: Statement) -> Self {
        let signature = keypair.sign(&statement.to_signed_bytes(&grant));
        Record { statement, signature, grant }
    }

    /// Checks everything that doesn't depend on the view: overlay, bounds, grant, signature.
    ///
    /// # Errors
    /// The first [`RecordError`] that applies.
    pub fn verify(&self, overlay: OverlayId) -> Result<(), RecordError> {
        self.verify_with_known_grant(overlay, None)
    }

    /// As [`Record::verify`], but skips the signatures that its grant shares with the verified grant `known`.
    pub(crate) fn verify_with_known_grant(
        &self,
        overlay: OverlayId,
        known: Option<&Grant>,
    ) -> Result<(), RecordError> {
        let statement = &self.statement;
        if statement.overlay != overlay {
            return Err(RecordError::Foreign);
        }
        if statement.addresses.len() > ADDRESSES_MAX {
            return Err(RecordError::TooLarge);
        }
        if !tag::are_valid_in_record(&statement.tags) {
            return Err(RecordError::Tags);
        }
        if statement.incarnation.get() > INCARNATION_MAX {
            return Err(RecordError::Jump);
        }
        self.grant.verify_given(known, overlay, statement.id)?;
        if !statement.id.verify(&statement.to_signed_bytes(&self.grant), &self.signature) {
            return Err(RecordError::Forged);
        }
        Ok(())
    }

    /// The member that signed the record.
    pub fn id(&self) -> NodeId {
        self.statement.id
    }

    pub fn statement(&self) -> &Statement {
        &self.statement
    }

    /// The grant that the member presents. It may have expired or be void:
    /// the access list decides the member's role.
    pub fn grant(&self) -> &Grant {
        &self.grant
    }

    /// The generation, incarnation and state that the record announces.
    pub fn version(&self) -> Version {
        Version {
            generation: self.statement.generation,
            incarnation: self.statement.incarnation,
            state: match self.statement.state {
                AnnouncedState::Alive => State::Alive,
                AnnouncedState::Stopped => State::Stopped,
            },
        }
    }

    /// Upper bound of the record's encoded size in bytes.
    pub fn weight(&self) -> usize {
        const SIGNATURE_BYTES: usize = 64;
        // The fields of a `Statement` in their order, with only the prefixes of names and lists.
        const STATEMENT_FIXED_BYTES: usize = 16 + 32 + 9 + 9 + 1 + 2 + 3 + 1 + 3 + 5 + 6 + 9;
        let addresses = self.statement.addresses.iter().map(|a| if a.socket.is_ipv4() { 10 } else { 22 });
        let tags = self.statement.tags.iter().map(|(tag, value)| tag.len() + value.len() + 2);
        STATEMENT_FIXED_BYTES
            + self.statement.name.as_str().len()
            + addresses.sum::<usize>()
            + self.statement.host.as_ref().map_or(0, |host| host.name.as_str().len() + 6)
            + tags.sum::<usize>()
            + SIGNATURE_BYTES
            + self.grant.weight()
    }
}

/// Whether a member has gained a public address, at which dials that have failed may succeed.
pub(crate) fn has_new_public_address(before: &[Address], after: &[Address]) -> bool {
    after.iter().any(|address| address.is_public() && !before.contains(address))
}
