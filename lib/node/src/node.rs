//! The top-level state machine: passes inputs to the three cores, and information between the cores.
//!
//! The cores are membership, gossip and the DHT (see the [terms](crate#terms)). Each input takes two steps.
//! First `handle` passes it to the cores that it concerns. Then [`Node::drain`] takes their outputs, and
//! turns each into an output of the node or into an input of another core.
//!
//! [`connections`] has the frames, [`clients`] the requests, and [`outputs`] the second step.

mod clients;
mod connections;
mod mail;
mod outputs;

use crate::admitted::AdmittedPeers;
use crate::files::{self, FileVersion, PinReview};
use crate::io::{Ages, Config, Identity, Input, Output, Recovered, Reply};
use crate::keys_first::KeysFirst;
use crate::leave::{Leave, SoleCopies};
use crate::mail::Mail;
use crate::member_feed::MemberFeed;
use crate::pending_reads::PendingReads;
use crate::queries::{self, Queries, Question};
use crate::relays::RelayList;
use crate::sightings::{self, Sightings};
use crate::wire::{DHT_SLOT, Frame, QUERY_SLOT};
use chinwag_base::relay::RelayAddress;
use chinwag_base::{Core, Lane, Moment, NodeId, OverlayId, ReplicaId, WallTime};
use chinwag_crdt::{Signer, Verifier};
use chinwag_dht::Dht;
use chinwag_gossip::{Gossip, Message, Wait};
use chinwag_membership::{FromRelay, Membership};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// One node of the overlay: membership, replication and the DHT as a single state machine.
pub struct Node {
    membership: Membership,
    gossip: Gossip,
    dht: Dht,
    outputs: VecDeque<Output>,
    admitted: AdmittedPeers,
    relays: RelayList,
    mail: Mail,
    pending_reads: PendingReads,
    queries: Queries,
    feed: MemberFeed,
    keys_first: KeysFirst,
    sightings: Sightings,
    /// Since when a client may have waited for other members.
    awaited_since: Option<Moment>,
    /// Whether gossip waits for the end of a search for members.
    is_search_awaited: bool,
    pins: PinReview,
    /// Number of undecodable or forged frames from each peer since the peer connected.
    bad_frames: BTreeMap<NodeId, u32>,
    /// The running request to leave.
    leave: Option<Leave>,
    overlay: OverlayId,
    verifier: Verifier,
    /// The peers that connected before [`Node::recover`]; `None` afterwards.
    /// Until then `gossip` is empty, and must not exchange state with any peer.
    /// Each has its latest `Compare` and `Want`, which are replayed, because it waits for their answers. Its
    /// other gossip messages are dropped, because anti-entropy later fetches what they contained.
    peers_before_recovery: Option<BTreeMap<NodeId, Vec<Message>>>,
}

/// Time after which a member that keeps a client waiting is probed, or dialled if it is absent.
/// The turn of its next observer may be seconds away.
const AWAITED_PROBE_DELAY: Duration = Duration::from_millis(500);
/// After such a pause of this process, the waiting frames count as old. A shorter one is like a delay of the
/// network, and on a busy machine it would keep postponing the report of convergence.
pub const OUTDATING_PAUSE_MS_MIN: u64 = 1_000;
/// Mixed into gossip's random seed, so that gossip and membership don't draw the same jitter.
const GOSSIP_SEED_MASK: u64 = 0x9e37_79b9_7f4a_7c15;

impl Node {
    /// A node with the state recovered from disk. `me.generation` must be new and durable.
    pub fn new(config: Config, me: Identity, recovered: Recovered, seed: u64, now: Moment) -> Self {
        let mut node = Node::assemble(config, me, recovered, seed, now);
        node.update_relays(now);
        node.drain(now);
        node
    }

    fn assemble(config: Config, me: Identity, recovered: Recovered, seed: u64, now: Moment) -> Self {
        let replica = ReplicaId { node: me.keypair.id(), generation: me.generation };
        let overlay = me.grant.overlay();
        let signer = Signer::new(me.keypair.clone(), overlay);
        // A machine that joins again with a new key keeps its stored members, and with them the leave of its
        // old key. That leave must not end the new membership.
        let own_leave = recovered.members.own_leave.clone().filter(|leave| leave.node() == replica.node);

        let mut node = Node {
            mail: Mail::new(
                me.keypair.clone(),
                config.verifier.clone(),
                config.decode_manifest,
                config.dht.owners,
            ),
            membership: Membership::new(config.membership, me, recovered.members, seed, now),
            gossip: Gossip::new(
                config.gossip,
                replica,
                signer.clone(),
                recovered.state,
                seed ^ GOSSIP_SEED_MASK,
                now,
            )
            .with_lease_ages(&recovered.ages.leases),
            dht: Dht::new(config.dht, replica, signer, recovered.records, seed.rotate_left(32), now)
                .with_ages(recovered.ages.records),
            outputs: VecDeque::new(),
            admitted: AdmittedPeers::default(),
            relays: RelayList::new(recovered.relays),
            pending_reads: PendingReads::default(),
            queries: Queries::default(),
            feed: MemberFeed::default(),
            keys_first: KeysFirst::default(),
            sightings: Sightings::default(),
            awaited_since: None,
            is_search_awaited: false,
            pins: PinReview::new(config.decode_manifest),
            bad_frames: BTreeMap::new(),
            leave: None,
            overlay,
            verifier: config.verifier,
            peers_before_recovery: None,
        };

        node.pins.start(node.gossip.replica(), &node.dht);
        if let Some(leave) = own_leave {
            node.resume_leave(now, leave);
        }

        node.drain(now);
        node
    }

    /// Creates a node that takes part in membership and DHT while its replicated state is still being read;
    /// `recovered.state` must be empty. The returned function builds the argument of [`Node::recover`] on any
    /// thread. Until `recover` is called, the node must not be given reads or writes of keys.
    pub fn without_state(
        config: Config,
        me: Identity,
        recovered: Recovered,
        seed: u64,
        now: Moment,
    ) -> (Self, impl FnOnce(chinwag_gossip::Recovered) -> Gossip) {
        let settings = config.gossip.clone();
        let signer = Signer::new(me.keypair.clone(), me.grant.overlay());
        let ages = recovered.ages.leases.clone();
        let mut node = Node {
            peers_before_recovery: Some(BTreeMap::new()),
            ..Node::assemble(config, me, recovered, seed, now)
        };
        node.update_relays(now);
        node.drain(now);
        let replica = node.gossip.replica().me();
        let build_gossip = move |state| {
            Gossip::new(settings, replica, signer, state, seed ^ GOSSIP_SEED_MASK, now).with_lease_ages(&ages)
        };
        (node, build_gossip)
    }

    /// Whether the node has its replicated state. See [`Node::without_state`].
    pub fn is_recovered(&self) -> bool {
        self.peers_before_recovery.is_none()
    }

    /// Starts replication in a node from [`Node::without_state`]. Drain the outputs afterwards.
    pub fn recover(&mut self, now: Moment, wall: WallTime, mut gossip: Gossip) {
        let Some(waiting) = self.peers_before_recovery.take() else { return };
        sightings::carry_over(now, &self.membership, &self.gossip, &mut gossip);
        self.gossip = gossip;
        self.pins.start(self.gossip.replica(), &self.dht);
        self.feed = MemberFeed::default();
        self.mail.wake();
        self.feed.pass_changes(now, &mut self.membership, &mut self.gossip, &mut self.dht);
        self.update_relays(now);
        self.gossip.handle(now, chinwag_gossip::Input::Wall(wall));
        for (peer, requests) in waiting {
            if !self.admitted.contains(&peer) {
                continue;
            }
            self.gossip.handle(now, chinwag_gossip::Input::PeerUp { peer });
            for message in requests {
                self.gossip.handle(now, chinwag_gossip::Input::Message { from: peer, message });
            }
        }
        self.drain(now);
    }
}

impl Core for Node {
    type Input = Input;
    type Output = Output;
    const TICK: Input = Input::Tick;

    fn handle(&mut self, now: Moment, input: Input) {
        let contact = match input {
            Input::Frame { from, .. }
            | Input::DecodedFrame { from, .. }
            | Input::PartialFrame { from, .. } => Some(from),
            Input::Connected { peer, .. } => Some(peer),
            _ => None,
        };
        match input {
            // The node has one deadline for all its parts, and each part checks its own.
            Input::Tick => {
                self.membership.handle(now, chinwag_membership::Input::Tick);
                self.gossip.handle(now, chinwag_gossip::Input::Tick);
                self.dht.handle(now, chinwag_dht::Input::Tick);
                self.outputs.extend(self.pending_reads.expire(now));
                self.answer_query_if_due(now);
                self.probe_awaited_members(now);
            }
            Input::Frame { from, bytes, .. } if self.is_connected_relay(&from) => {
                self.on_relay_frame(now, from, FromRelay::decode(&bytes));
            }
            Input::DecodedFrame { from, .. } if self.is_connected_relay(&from) => {
                self.on_relay_frame(now, from, None)
            }
            Input::PartialFrame { from, .. } if self.is_connected_relay(&from) => {
                self.on_relay_progress(now, from)
            }
            Input::RelayConnected { relay } => {
                self.membership.handle(now, chinwag_membership::Input::RelayConnected { relay });
                self.mail.on_relay_connection(relay);
            }
            Input::ConnectionReplaced { peer } if self.is_connected_relay(&peer) => {
                self.membership.handle(now, chinwag_membership::Input::ConnectionReplaced { peer });
                self.mail.on_relay_connection(peer);
            }
            Input::Disconnected { peer, reason } if self.is_connected_relay(&peer) => {
                self.membership.handle(now, chinwag_membership::Input::Disconnected { peer, reason });
                self.mail.on_relay_connection(peer);
            }
            Input::InvitedThrough(address) => {
                self.relays.add_invited(now, address);
                self.update_relays(now);
            }
            Input::Frame { from, lane, bytes } => match self.decode_and_verify(lane, &bytes) {
                Ok(frame) => self.on_frame(now, from, frame),
                Err(why) => self.refuse_frame(from, lane, why),
            },
            Input::DecodedFrame { from, frame } => self.on_frame(now, from, *frame),
            Input::PartialFrame { from, lane, bytes } => self.on_partial_frame(now, from, lane, bytes),
            Input::Connected { peer, grant } => self.on_connected(now, peer, grant),
            Input::ConnectionReplaced { peer } => {
                if self.admitted.contains(&peer) {
                    self.repeat_requests(now, peer);
                }
            }
            Input::Disconnected { peer, reason } => {
                self.bad_frames.remove(&peer);
                self.admitted.remove(&peer);
                self.membership.handle(now, chinwag_membership::Input::Disconnected { peer, reason });
                self.peer_down(now, peer);
            }
            // Gossip and the DHT share the bulk lane, so only the slot shows that the frame was the DHT's.
            Input::SendRefused { to, lane: Lane::Bulk, slot: DHT_SLOT } => {
                self.dht.handle(now, chinwag_dht::Input::SendRefused { to });
            }
            // A relay server that reads nothing is closed for its silence, and a request for mail times out.
            Input::SendRefused { to, .. } if self.is_connected_relay(&to) => {}
            // The client's request times out.
            Input::SendRefused { lane: Lane::Bulk, slot: QUERY_SLOT, .. } => {}
            Input::SendRefused { to, lane, .. } => {
                self.gossip.handle(now, chinwag_gossip::Input::SendRefused { to, lane });
            }
            Input::Wall(wall) => {
                self.gossip.handle(now, chinwag_gossip::Input::Wall(wall));
                self.dht.handle(now, chinwag_dht::Input::Wall(wall));
                self.sightings.on_wall(now, wall, &self.membership, &mut self.gossip);
                // The replica may have become complete, or the time of a removed server may have ended.
                self.update_relays(now);
                self.mail.wake();
                // Before the recovery the replica is empty, so it shows no pins. The review continues during
                // the handoff of a leave, or this node would offer the chunks of a purged file.
                if self.is_recovered() && !self.has_sent_leave() {
                    self.pins.run(now, &mut self.membership, &mut self.gossip, &mut self.dht);
                }
            }
            Input::Await { request, token, until } => {
                let reply = self.pending_reads.add(self.gossip.replica(), request, token, until);
                if reply.is_none() {
                    self.awaited_since.get_or_insert(now);
                }
                self.outputs.extend(reply);
            }
            Input::Leave { request, force, until } => self.on_leave_request(now, request, force, until),
            // A write during the handoff would be one more to hand over, and a later one would reach no other
            // member.
            Input::Gossip(chinwag_gossip::Input::Write { request, .. })
                if self.leave.is_some() || self.has_sent_leave() =>
            {
                let refusal = chinwag_gossip::Reply::Written(Err(chinwag_gossip::WriteError::Leaving));
                self.outputs.push_back(Output::Reply { request, reply: Reply::Gossip(refusal) });
            }
            Input::QueryLog { request, member, start } => {
                self.ask_member(now, request, member, Question::Log(start))
            }
            Input::QueryKey { request, member, question } => {
                self.ask_member(now, request, member, Question::Key(question))
            }
            Input::KeyRead { peer, number, report } => {
                self.send([peer], Lane::Bulk, &Frame::Query(queries::Message::KeyAnswer { number, report }));
            }
            Input::LogRead { peer, number, page } => {
                self.send([peer], Lane::Bulk, &Frame::Query(queries::Message::Page { number, page }));
            }
            Input::Cancel { request } => self.cancel(now, request),
            Input::AcceptLoss => self.accept_loss(now),
            Input::ReviewPins => self.review_pins(now),
            Input::Membership(chinwag_membership::Input::Tags(tags)) => self.set_tags(now, tags),
            Input::Dht(input @ chinwag_dht::Input::BlobDisk(_)) => {
                self.dht.handle(now, input);
                self.set_tags(now, self.membership.record().statement().tags.clone());
            }
            Input::Membership(chinwag_membership::Input::Stop) => self.stop(now),
            Input::Membership(input) => self.membership.handle(now, input),
            Input::Gossip(input) => {
                // A member that has just failed, or whose path is cut, would keep this request waiting. So
                // the members that are slow to answer get an early probe.
                let is_wait =
                    matches!(input, chinwag_gossip::Input::Write { wait, .. } if wait != Wait::Local);
                if is_wait || matches!(input, chinwag_gossip::Input::Barrier { .. }) {
                    self.awaited_since.get_or_insert(now);
                }
                self.gossip.handle(now, input);
            }
            Input::Dht(input) => self.pass_to_dht(now, input),
            Input::Mail(input) => self.on_mail_input(now, input),
        }

        if let Some(member) = contact {
            self.mail.on_contact(member);
        }
        if self.mail.awaits_cores() {
            self.mail.wake();
        }

        if self.leave.as_ref().is_some_and(|leave| !leave.is_sent()) {
            // The successor must say itself that it has all writes.
            self.gossip.handle(now, chinwag_gossip::Input::VerifyAgreement);
        }

        self.drain(now);
        if let Some(member) = contact.filter(|peer| self.admitted.contains(peer)) {
            self.sightings.on_contact(now, member, &mut self.gossip);
        }
        // Almost any input can complete a step of a leave, so the leave checks the cores after each one.
        self.advance_leave(now);
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn next_deadline(&self) -> Option<Moment> {
        let deadlines = [
            self.membership.next_deadline(),
            self.gossip.next_deadline(),
            self.dht.next_deadline(),
            self.leave.as_ref().and_then(Leave::deadline),
            self.pending_reads.next_deadline(),
            self.queries.next_deadline(),
            self.keys_first.next_deadline(),
            self.mail.next_deadline(),
            self.awaited_since.map(|since| since + AWAITED_PROBE_DELAY),
        ];
        Moment::earliest(&deadlines)
    }
}

/// Reading the node's state.
impl Node {
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    pub fn gossip(&self) -> &Gossip {
        &self.gossip
    }

    /// Whether a leave has begun, and has not been given up.
    pub fn is_leaving(&self) -> bool {
        self.leave.is_some()
    }

    pub fn dht(&self) -> &Dht {
        &self.dht
    }

    /// Whether the connection to `peer` began with [`Input::RelayConnected`]. That server may have been removed
    /// from the list meanwhile.
    pub fn is_connected_relay(&self, peer: &NodeId) -> bool {
        !self.membership.is_connected(peer) && self.membership.route(peer).is_some()
    }

    /// The relay server of the invite with which this member has last looked for the others, while that is in use.
    pub fn invited_relay(&self) -> Option<&RelayAddress> {
        self.relays.invited()
    }

    /// The relay servers of the last complete replica, or of the invite: see [`relays`](crate::relays).
    pub fn remembered_relays(&self) -> &[RelayAddress] {
        self.relays.copy()
    }

    /// Counts the data that no other member is known to have.
    /// All local DHT records count until a leave has started.
    pub fn sole_copies(&self) -> SoleCopies {
        SoleCopies::of(&self.gossip, &self.dht)
    }

    /// The named files whose manifests are not read yet, so that released chunks are kept.
    pub fn files_delaying_collection(&self) -> Vec<FileVersion> {
        let pins = self.pins.unread_versions();
        files::list_stored(self.gossip.replica(), false)
            .into_iter()
            .filter(|file| pins.contains(&file.pin))
            .collect()
    }

    /// The ages to store for the next process, periodically and at shutdown; `None` until the replicated
    /// state is recovered. The cost is linear in the number of leases.
    pub fn ages(&self, now: Moment) -> Option<Ages> {
        if !self.is_recovered() {
            return None;
        }
        Some(Ages { leases: self.gossip.replica().lease_ages(), records: self.dht.ages(now) })
    }
}
