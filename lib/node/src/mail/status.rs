//! Where the writes and the files for each member are.

use super::client::Client;
use super::context::has_too_many_members;
use super::{Carrier, Mail};
use crate::files;
use chinwag_base::mail::{Mailbox, Refusal};
use chinwag_base::relay::RelayAddress;
use chinwag_base::{FileName, NodeId};
use chinwag_crdt::Clock;
use chinwag_gossip::Gossip;
use chinwag_membership::Membership;

/// The better ones sort first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Whereabouts {
    /// The member has said that it has them.
    OnDisk,
    /// The member gets them when it reads this carrier. That is no copy, because a carrier may lose its letters.
    Left(Carrier),
    /// They are on their way to the member or to a carrier.
    Sending,
    OnlyHere(Obstacle),
}

/// Why something is neither on a member's disk nor on its way. Those that say more sort first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The member lacks a write that is neither in this node's log nor in its parcels.
    MustMeet,
    /// The same, but a third member has said that the member has that write. Its next note will show that.
    Unconfirmed,
    /// The next parcels follow when the member has read those that wait.
    MailboxFull,
    /// The next chunks follow when the member has taken those that wait.
    Instalments,
    /// The carrier has refused even the first chunk.
    NoRoomForChunks,
    /// This node lacks chunks of a file that it has put.
    ChunksMissing,
    /// This end of the mailbox pays for its traffic, so no chunks travel.
    Metered(NodeId),
    /// The member hasn't been seen for a month, so it gets no chunks.
    LongSilent,
    /// The member has left no note, so it isn't known to read this carrier.
    NoNote,
    /// The carrier has a [`Problem`].
    Carrier(Carrier),
    /// The overlay is too large for mail, or for files in the mail.
    TooManyMembers,
    /// This node is incomplete, or is no member.
    Inactive,
    NoCarrier,
}

/// As text, it follows the carrier's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum Problem {
    /// The last dial of the relay server has failed.
    #[display("is unreachable")]
    Unreachable,
    /// It hasn't answered for seconds.
    #[display("does not answer")]
    Hangs,
    Refuses(Refusal),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CarrierStatus {
    pub carrier: Carrier,
    pub problem: Option<Problem>,
    /// About the size of the files that it holds for one member at a time; `None` until it has said so.
    pub instalment_bytes: Option<u64>,
}

/// What a member may have left in its letters, and this node lacks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unread {
    /// The number of writes that its letters show.
    pub writes: u64,
    /// The files that it has put, and that aren't whole here.
    pub files: Vec<FileName>,
    /// The carriers on which this node can't read all its letters.
    pub carriers: Vec<Carrier>,
}

/// The node's mail, for reading.
#[derive(Clone, Copy)]
pub struct MailView<'a> {
    pub(crate) mail: &'a Mail,
    pub(crate) membership: &'a Membership,
    pub(crate) gossip: &'a Gossip,
}

impl<'a> MailView<'a> {
    pub fn carriers(self) -> Vec<CarrierStatus> {
        let status = |(carrier, client): (&Carrier, &Client)| CarrierStatus {
            carrier: *carrier,
            problem: client.problem(),
            instalment_bytes: client.instalment_bytes(),
        };
        self.mail.clients.iter().map(status).collect()
    }

    /// Why no member gets mail now.
    pub fn obstacle(self) -> Option<Obstacle> {
        if self.mail.clients.is_empty() {
            Some(Obstacle::NoCarrier)
        } else if has_too_many_members(self.membership) {
            Some(Obstacle::TooManyMembers)
        } else {
            (!self.mail.is_active).then_some(Obstacle::Inactive)
        }
    }

    /// The number of members up to which files travel, because each of them owns all chunks.
    pub fn file_members_max(self) -> usize {
        self.mail.owners
    }

    pub fn carries_files(self) -> bool {
        self.mail.carries_files(self.membership)
    }

    /// `None` for the folder.
    pub fn relay_address(self, carrier: Carrier) -> Option<RelayAddress> {
        self.membership.relays().find(|relay| Carrier::Relay(relay.id) == carrier).map(|relay| relay.address)
    }

    /// Where `writes` are on their way to `member`. They are in this node's clock.
    pub fn writes(self, member: NodeId, writes: &Clock) -> Whereabouts {
        if self.gossip.kept(member).clock().contains_all(writes) {
            return Whereabouts::OnDisk;
        }
        let on = |(carrier, client): (&Carrier, &Client)| match client.outbox(member) {
            Some(outbox) if outbox.has_left(writes) => Whereabouts::Left(*carrier),
            _ => self.prospect(*carrier, client, member),
        };
        let direct = if self.is_reachable(member) {
            Whereabouts::Sending
        } else {
            Whereabouts::OnlyHere(Obstacle::NoCarrier)
        };
        match self.obstacle() {
            Some(obstacle) => direct.min(Whereabouts::OnlyHere(obstacle)),
            None => self.mail.clients.iter().map(on).fold(direct, Ord::min),
        }
    }

    /// Where the files are that this node has to send to `member`, and the names of those that it may lack.
    pub fn files(self, member: NodeId) -> (Whereabouts, Vec<FileName>) {
        self.selected_files(member, |_| true)
    }

    /// Where the file `name` is on its way to `member`, if this node has put it.
    pub fn file(self, member: NodeId, name: &FileName) -> Whereabouts {
        self.selected_files(member, |other| other == name).0
    }

    /// The files of this node that `member` lacks by its last note. `None` without a note, or while this node is
    /// still looking at its files.
    pub fn lacked_files(self, member: NodeId) -> Option<impl Iterator<Item = &'a FileName>> {
        let outboxes = self.mail.clients.values().filter_map(|client| client.outbox(member));
        let current =
            outboxes.filter(|outbox| self.carries_files() && outbox.follows(self.inventory_version()));
        current.filter_map(|outbox| outbox.lacked_files()).min_by_key(|names| names.clone().count())
    }

    /// `None` while the inventory doesn't have all files, because it follows a new one only after a pause.
    fn inventory_version(self) -> Option<u64> {
        self.mail.inventory.version().filter(|_| self.mail.inventory.has_scanned(self.gossip.replica()))
    }

    fn selected_files(
        self,
        member: NodeId,
        is_selected: impl Fn(&FileName) -> bool,
    ) -> (Whereabouts, Vec<FileName>) {
        if !files::has_any(self.gossip.replica()) {
            return (Whereabouts::OnDisk, Vec::new());
        }
        if !self.carries_files() {
            return (Whereabouts::OnlyHere(self.obstacle().unwrap_or(Obstacle::TooManyMembers)), Vec::new());
        }

        let version = self.inventory_version();
        let on = |carrier: Carrier, client: &Client| {
            let outbox = client.outbox(member).filter(|outbox| outbox.follows(version));
            match outbox.and_then(|outbox| outbox.files(&is_selected)) {
                Some((Whereabouts::Sending, names)) => (self.prospect(carrier, client, member), names),
                Some(known) => known,
                None => (self.prospect(carrier, client, member), Vec::new()),
            }
        };
        match self.mail.clients.iter().map(|(carrier, client)| on(*carrier, client)).min() {
            // No chunk is posted for a member that gets them on its connection.
            Some((Whereabouts::OnlyHere(Obstacle::Instalments), names)) if self.is_reachable(member) => {
                (Whereabouts::Sending, names)
            }
            Some(known) if self.obstacle().is_none() => known,
            _ => (Whereabouts::OnlyHere(self.obstacle().unwrap_or(Obstacle::NoCarrier)), Vec::new()),
        }
    }

    fn is_reachable(self, member: NodeId) -> bool {
        self.gossip.live(member).is_some() && !self.mail.absences.away().contains(&member)
    }

    /// What becomes of a letter for `member` that is not posted yet.
    fn prospect(self, carrier: Carrier, client: &Client, member: NodeId) -> Whereabouts {
        if client.problem().is_some() {
            return Whereabouts::OnlyHere(Obstacle::Carrier(carrier));
        }
        let obstacle =
            client.outbox(member).and_then(|outbox| outbox.obstacle()).filter(|_| !client.is_unlisted());
        obstacle.map_or(Whereabouts::Sending, Whereabouts::OnlyHere)
    }

    /// Whether `member` has said that its mail can't bring all writes that this node lacks.
    pub fn is_behind(self, member: NodeId) -> bool {
        self.mail.clients.values().any(|client| client.must_meet(member))
    }

    /// What may be lost if the letters of `member` are deleted now.
    pub fn unread(self, member: NodeId) -> Unread {
        if self.obstacle().is_some() {
            return Unread::default();
        }
        let mailbox = Mailbox { from: member, to: self.membership.me() };
        let clients = || self.mail.clients.iter();
        let clocks = clients().filter_map(|(_, client)| client.clock_in(mailbox));
        let files =
            self.mail.inventory.files().filter(|it| it.is_named && it.version.by == member && !it.is_whole());
        Unread {
            writes: clocks.map(|clock| clock.count_minus(self.gossip.replica().clock())).max().unwrap_or(0),
            files: files.filter(|_| self.carries_files()).map(|file| file.version.name.clone()).collect(),
            carriers: clients().filter(|(_, client)| client.has_unread(mailbox)).map(|(it, _)| *it).collect(),
        }
    }

    /// The version of the protocol in the letters of `member`, if it isn't this node's.
    pub fn other_version(self, member: NodeId) -> Option<u16> {
        let mailbox = Mailbox { from: member, to: self.membership.me() };
        self.mail.clients.values().find_map(|client| client.other_version(mailbox))
    }

    /// Whether letters are being read that may have further writes.
    pub fn is_reading(self) -> bool {
        self.mail.unread.is_unlisted || !self.mail.unread.senders.is_empty()
    }

    /// Whether a blob that this node lacks may be about to arrive.
    pub fn may_bring_blobs(self) -> bool {
        let is_settling = self.mail.inventory.version().is_none() || self.mail.is_woken;
        let me = self.membership.me();
        let is_busy = |client: &Client| {
            client.problem().is_none() && (client.is_fetching() || is_settling && client.has_chunks_for(me))
        };
        self.obstacle().is_none()
            && self.mail.carries_files(self.membership)
            && (self.is_reading() || self.mail.clients.values().any(is_busy))
    }
}
