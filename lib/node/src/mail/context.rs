//! What each part of [`Mail`](super::Mail) receives: the three cores, the keys of the mailboxes, and the outputs.

use super::letter::{Job, Work};
use super::{Event, Note};
use crate::io::Output;
use chinwag_base::limits::{LISTED_MAILBOXES_MAX, MAIL_MEMBERS_MAX};
use chinwag_base::mail::seal::MailboxKey;
use chinwag_base::mail::{LetterName, Mailbox, Serial};
use chinwag_base::{AccessChange, BlobHash, Core, Keypair, Moment, NodeId, RequestId, WallTime};
use chinwag_crdt::{Clock, Verifier};
use chinwag_dht::{Dht, RecordKey, RecordOp};
use chinwag_gossip::Gossip;
use chinwag_membership::Membership;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The id of a request to the DHT is this plus its number. A client's ids are far below it.
const FIRST_REQUEST: u64 = 1 << 62;
const BLOB_TIMEOUT: Duration = Duration::from_secs(60);

/// The node's cores. What they output in turn is taken by the node.
pub(crate) struct Cores<'a> {
    pub(crate) membership: &'a mut Membership,
    pub(crate) gossip: &'a mut Gossip,
    pub(crate) dht: &'a mut Dht,
    pub(crate) outputs: &'a mut VecDeque<Output>,
}

/// The part of the context that outlasts an input.
pub(super) struct Shared {
    keypair: Keypair,
    verifier: Verifier,
    keys: BTreeMap<Mailbox, Option<Arc<MailboxKey>>>,
    last_number: u64,
    /// When there is work that needs no input.
    due: Option<Moment>,
}

impl Shared {
    pub(super) fn new(keypair: Keypair, verifier: Verifier) -> Self {
        Shared { keypair, verifier, keys: BTreeMap::new(), last_number: 0, due: None }
    }

    pub(super) fn due(&self) -> Option<Moment> {
        self.due
    }

    pub(super) fn clear_due(&mut self) {
        self.due = None;
    }
}

pub(super) struct Context<'a> {
    pub(super) now: Moment,
    pub(super) membership: &'a mut Membership,
    pub(super) gossip: &'a mut Gossip,
    pub(super) dht: &'a mut Dht,
    outputs: &'a mut VecDeque<Output>,
    shared: &'a mut Shared,
}

/// The number of the operation that has made this request to the DHT, if it is one of the mail's.
pub(crate) fn number_of(request: RequestId) -> Option<u64> {
    request.0.checked_sub(FIRST_REQUEST).filter(|number| *number < FIRST_REQUEST)
}

pub(super) fn request_of(number: u64) -> RequestId {
    RequestId(FIRST_REQUEST + number)
}

pub(super) fn has_too_many_members(membership: &Membership) -> bool {
    membership.records().nth(MAIL_MEMBERS_MAX).is_some()
}

impl<'a> Context<'a> {
    pub(super) fn new(now: Moment, cores: Cores<'a>, shared: &'a mut Shared) -> Self {
        let Cores { membership, gossip, dht, outputs } = cores;
        Context { now, membership, gossip, dht, outputs, shared }
    }

    pub(super) fn me(&self) -> NodeId {
        self.membership.me()
    }

    pub(super) fn wall(&self) -> WallTime {
        self.gossip.wall()
    }

    pub(super) fn clock(&self) -> &Clock {
        self.gossip.replica().clock()
    }

    pub(super) fn access_changes(&self) -> Vec<Arc<AccessChange>> {
        self.membership.access_list().changes().cloned().collect()
    }

    /// Whether the access list accepts the grant of the note's sender.
    pub(super) fn accepts(&self, note: &Note) -> bool {
        self.membership.admits(&note.record)
    }

    pub(super) fn is_former_member(&self, id: NodeId) -> bool {
        let membership = &self.membership;
        let is_removed = membership.access_list().removal(&id).is_some()
            || membership.former_records().any(|record| record.id() == id);
        is_removed && !membership.is_member(&id)
    }

    /// Whether `at` has come. Otherwise the mail is looked at again then.
    pub(super) fn has_reached(&mut self, at: Moment) -> bool {
        if at > self.now {
            self.continue_at(at);
        }
        at <= self.now
    }

    pub(super) fn continue_at(&mut self, at: Moment) {
        self.shared.due = Moment::earliest(&[self.shared.due, Some(at)]);
    }

    pub(super) fn next_number(&mut self) -> u64 {
        self.shared.last_number += 1;
        self.shared.last_number
    }

    pub(super) fn next_serial(&mut self) -> Serial {
        Serial { generation: self.gossip.replica().me().generation, number: self.next_number() }
    }

    /// `None` if the other end is no valid key, which that of a member always is.
    pub(super) fn key(&mut self, mailbox: Mailbox) -> Option<Arc<MailboxKey>> {
        let Shared { keys, keypair, .. } = &mut *self.shared;
        if keys.len() > 2 * LISTED_MAILBOXES_MAX {
            keys.clear();
        }
        let derive = || MailboxKey::new(keypair, self.membership.overlay(), mailbox).map(Arc::new);
        keys.entry(mailbox).or_insert_with(derive).clone()
    }

    pub(super) fn verifier(&self) -> Verifier {
        self.shared.verifier.clone()
    }

    /// Returns false if the mailbox has no key.
    pub(super) fn start_job(&mut self, number: u64, mailbox: Mailbox, name: LetterName, work: Work) -> bool {
        let Some(key) = self.key(mailbox) else { return false };
        self.output(Output::MailJob { number, job: Box::new(Job { key, name, work }) });
        true
    }

    /// Reads a blob that this node has.
    pub(super) fn read_blob(&mut self, number: u64, hash: BlobHash) {
        let op = RecordOp::Get { key: RecordKey::Blob(hash), quorum: None };
        let input =
            chinwag_dht::Input::Request { request: request_of(number), op, until: self.now + BLOB_TIMEOUT };
        self.dht.handle(self.now, input);
    }

    pub(super) fn output(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(super) fn event(&mut self, event: Event) {
        self.output(Output::Event(crate::Event::Mail(event)));
    }
}
