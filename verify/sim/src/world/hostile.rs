//! Simulates hostile members: members that have a valid key but run a malicious program.
//!
//! A hostile member's node runs like any other, so it stays connected and has the state, but its outgoing
//! frames are changed and extra frames are added. It signs with its own key only, and can't forge another
//! member's signature.

use super::World;
use super::machine::{Machine, keypair, overlay};
use crate::checkers::ttl;
use crate::interceptor::Interceptor;
use crate::observation::{Fact, Host, LostWrite, Request};
use crate::plan::{Attack, Hostile as Plan};
use chinwag_base::limits::AFTER_DOTS_MAX;
use chinwag_base::{Digest, Generation, Key, Keypair, Lane, NodeId, ReplicaId, Value};
use chinwag_crdt::{
    Bundle, Clock, Dot, Dots, Effect, Entry, Hlc, KeyContent, Op, PartId, Replaced, Row, Signer,
    TransferContext,
};
use chinwag_gossip::{After, LogAnswer, Message, Want};
use chinwag_node::wire::{self, Frame};
use chinwag_node::{Input, Output};
use rand::seq::{IteratorRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) struct HostileMembers(Vec<Hostile>);

struct Hostile {
    host: Host,
    attacks: Vec<Attack>,
    rng: ChaCha8Rng,
    /// The dots that the hostile member has received, by key. `clock` has the newest dot of each generation.
    dots: BTreeMap<Key, Dots>,
    clock: Clock,
    /// The counter from which the hostile member numbers its writes and requests.
    last: u64,
    /// The latest bundle that the hostile member has received.
    received: Option<Arc<Bundle>>,
    /// For each peer, the latest write that the hostile member has made up for it. A peer holds such a write
    /// back, because it lacks the writer's previous one, so the write is added to the peer's next fetch.
    made_up: BTreeMap<NodeId, Arc<Bundle>>,
}

impl HostileMembers {
    pub(super) fn interceptor(plans: &[Plan], seed: u64) -> Option<Box<dyn Interceptor>> {
        let hostile = |plan: &Plan| {
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            rng.set_stream(100 + u64::from(plan.host.0));
            Hostile {
                host: plan.host,
                attacks: plan.attacks.clone(),
                rng,
                dots: BTreeMap::new(),
                clock: Clock::default(),
                last: 0,
                received: None,
                made_up: BTreeMap::new(),
            }
        };
        let hostiles: Vec<Hostile> = plans.iter().map(hostile).collect();
        (!hostiles.is_empty()).then(|| Box::new(HostileMembers(hostiles)) as Box<dyn Interceptor>)
    }
}

impl Interceptor for HostileMembers {
    fn input(&mut self, host: Host, input: Input) -> Option<Input> {
        if let Some(hostile) = self.0.iter_mut().find(|hostile| hostile.host == host)
            && let Input::Frame { lane, bytes, .. } = &input
        {
            match wire::decode(*lane, bytes) {
                Ok(Frame::Gossip(message)) => hostile.track_entries(&message),
                // A hostile member ignores evictions, so it keeps dialling after it is evicted.
                Ok(Frame::Membership(chinwag_membership::Message::AccessChanges(_))) => return None,
                _ => {}
            }
        }
        Some(input)
    }

    fn output(&mut self, host: Host, output: Output) -> Vec<Output> {
        match (self.0.iter_mut().find(|hostile| hostile.host == host), output) {
            (Some(hostile), Output::Send { to, lane, slot, bytes }) => hostile.send(to, lane, slot, bytes),
            (_, output) => vec![output],
        }
    }
}

fn frame(to: NodeId, message: Message) -> Output {
    let lane = message.lane();
    let frame = Frame::Gossip(message);
    Output::Send { to, lane, slot: frame.slot(), bytes: wire::encode(&frame) }
}

impl Hostile {
    fn track_entries(&mut self, message: &Message) {
        for entry in message.bundles().iter().flat_map(|bundle| bundle.entries()) {
            self.clock.insert(entry.dot);
            self.dots.entry(entry.key.clone()).or_default().insert(entry.dot);
        }
        if let Some(bundle) = message.bundles().last() {
            self.received = Some(bundle.clone());
        }
    }

    fn has(&mut self, attack: Attack) -> bool {
        self.attacks.contains(&attack)
    }

    /// Changes or drops an outgoing frame, and sometimes adds an attack frame to the same peer.
    fn send(&mut self, to: NodeId, lane: Lane, slot: u8, bytes: Vec<u8>) -> Vec<Output> {
        let mut outputs = match wire::decode(lane, &bytes) {
            Ok(Frame::Gossip(message)) => {
                self.change(to, message).into_iter().map(|message| frame(to, message)).collect()
            }
            _ => vec![Output::Send { to, lane, slot, bytes }],
        };
        if self.rng.random_bool(0.02)
            && let Some(attack) = self.attacks.iter().copied().choose(&mut self.rng)
        {
            let messages = self.attack(attack);
            if let (Attack::Write | Attack::Invent, Some(message)) = (attack, messages.first()) {
                self.made_up.extend(message.bundles().iter().map(|bundle| (to, bundle.clone())));
            }
            outputs.extend(messages.into_iter().map(|message| frame(to, message)));
        }
        outputs
    }

    /// Returns the message to send instead of `message`; `None` drops the message.
    fn change(&mut self, to: NodeId, mut message: Message) -> Option<Message> {
        let is_likely = self.rng.random_bool(0.5);
        let overclaims = self.has(Attack::Overclaim) && self.rng.random_bool(0.2);
        match &mut message {
            Message::Relay { .. } | Message::Push { .. } if self.has(Attack::Omit) && is_likely => {
                return None;
            }
            Message::Relay { after, .. } | Message::Push { after, .. } if self.has(Attack::Reorder) => {
                *after = self.invent_after();
            }
            Message::Matrix { answer: Some(answer), .. } if self.has(Attack::Vouch) => {
                for row in &mut answer.rows {
                    row.lacks = Clock::new();
                    row.unseen_ms = Some(0);
                    if self.rng.random_bool(0.1) {
                        row.generation = Generation::new(u64::MAX);
                    }
                }
            }
            Message::Chunk { answer, .. } => self.change_answer(to, answer),
            Message::Want(want) if overclaims => self.overclaim(&mut want.clock),
            Message::Ack { clock } if overclaims => self.overclaim(clock),
            Message::Report(report) if overclaims => self.overclaim(&mut report.clock),
            Message::Context { context: Some(transfer_context), .. } if self.has(Attack::Erase) => {
                self.overclaim(&mut transfer_context.clock);
            }
            Message::Slice { slice, .. } if self.has(Attack::Erase) => {
                slice.cells.retain(|_| self.rng.random_bool(0.5));
            }
            _ => {}
        }
        Some(message)
    }

    /// Changes the answer to a fetch of the peer `to`.
    fn change_answer(&mut self, to: NodeId, answer: &mut LogAnswer) {
        let LogAnswer::Bundles { bundles, next } = answer else { return };
        if self.has(Attack::Reorder) {
            bundles.shuffle(&mut self.rng);
        }
        let omitted = bundles.first().map(|bundle| bundle.first());
        bundles.extend(self.made_up.remove(&to));
        if !self.has(Attack::Omit) || self.rng.random_bool(0.5) {
            return;
        }
        match (self.rng.random_range(0..3), omitted) {
            (0, Some(dot)) => *answer = LogAnswer::Cut { dot },
            (1, _) => bundles.retain(|_| self.rng.random_bool(0.5)),
            _ => {
                bundles.clear();
                // A position invites the peer to ask again, for ever.
                *next = self.rng.random_bool(0.5).then_some(self.last);
            }
        }
    }

    /// Returns a false past for a write: none, one that never arrives, or writes that it doesn't follow.
    fn invent_after(&mut self) -> After {
        let ahead = match self.rng.random_range(0..4) {
            0 => return After::default(),
            1 => return After::Clock(Digest::of("invented clock", &self.last.to_le_bytes())),
            2 => 1_000_000,
            _ => 0,
        };
        let writers = self.clock.replicas().take(AFTER_DOTS_MAX);
        let dots = writers.map(|writer| Dot::new(writer, self.clock.last(writer) + ahead));
        After::Writes(dots.map(Into::into).collect())
    }

    /// Extends `clock` with writes that the hostile member lacks, and with some that don't exist yet.
    fn overclaim(&mut self, clock: &mut Clock) {
        clock.merge(&self.clock);
        let replicas: Vec<ReplicaId> = clock.replicas().collect();
        for replica in replicas.into_iter().filter(|_| self.rng.random_bool(0.2)) {
            let last = clock.last(replica);
            (1..=3).for_each(|ahead| _ = clock.insert(Dot::new(replica, last + ahead)));
        }
    }

    /// Builds the messages of one attack, which no correct member would send.
    fn attack(&mut self, attack: Attack) -> Vec<Message> {
        self.last += 1;
        let number = self.last as u32;
        let own = keypair(self.host);

        match attack {
            Attack::Omit | Attack::Overclaim => vec![Message::Ack { clock: self.clock.clone() }],
            Attack::Erase => {
                let transfer_context =
                    Some(TransferContext { clock: self.clock.clone(), ..TransferContext::default() });
                vec![Message::Context { number, context: transfer_context, cells: 0, symbols: Vec::new() }]
            }
            Attack::Forge => {
                let others = self.clock.replicas().filter(|replica| replica.node != own.id());
                let Some(author) = others.choose(&mut self.rng) else { return Vec::new() };
                let dot = Dot::new(author, self.clock.last(author) + 1);
                vec![relay_message(
                    self.entry(dot).into_iter().map(|entry| signed_bundle(&own, entry)).collect(),
                )]
            }
            Attack::Write => {
                let replica = ReplicaId { node: own.id(), generation: Generation::new(u64::MAX - 1) };
                let entry = self.entry(Dot::new(replica, self.last));
                vec![relay_message(entry.into_iter().map(|entry| signed_bundle(&own, entry)).collect())]
            }
            Attack::Invent => {
                let invented = Keypair::from_secret([100 + self.rng.random_range(0..4); 32]);
                let author = if self.rng.random_bool(0.5) { own } else { invented };
                // Invent only a few generations: every clock keeps every generation forever.
                let generation = Generation::new(self.rng.random_range(1..9));
                let dot = Dot::new(ReplicaId { node: author.id(), generation }, self.last);
                vec![relay_message(
                    self.entry(dot).into_iter().map(|entry| signed_bundle(&author, entry)).collect(),
                )]
            }
            Attack::Flood => {
                let whole_log = Want {
                    number,
                    clock: Clock::new(),
                    position: 0,
                    accepts_gaps: true,
                    bytes_max: u32::MAX,
                };
                let requests = [
                    Message::Open { number, symbols: 64 },
                    Message::NextSlice { number, after: None, bytes_max: u32::MAX },
                    Message::Want(whole_log),
                    Message::WantClock,
                ];
                requests.into_iter().cycle().take(8).collect()
            }
            Attack::Vouch => vec![Message::MatrixChanged],
            Attack::Reorder => {
                let bundles = self.received.iter().cloned().collect();
                vec![Message::Relay { bundles, after: self.invent_after() }]
            }
        }
    }

    /// Builds a write to a random key that removes the key's known values, and also future values.
    fn entry(&mut self, dot: Dot) -> Option<Entry> {
        let (key, dots) = self.dots.iter().choose(&mut self.rng)?;
        let mut key = key.clone();
        let mut removed = dots.clone();
        if self.rng.random_bool(0.2) {
            key = "hostile/own".parse().expect("a key, because it is short");
        }
        if let Some(victim) = self.clock.replicas().choose(&mut self.rng) {
            let ahead = self.rng.random_range(1..20);
            removed.insert(Dot::new(victim, self.clock.last(victim) + ahead));
        }
        let text = format!("by {} {}", self.host, self.last);
        let value = Value::new(text.as_bytes()).expect("a value, because it is short");
        // Use the key's own CRDT type, because readers would see another type as a conflict.
        let effect = match key.namespace() {
            "reg" => Effect::Set { value },
            "set" => Effect::Add { element: value },
            _ => Effect::Delete,
        };
        Some(Entry { dot, hlc: Hlc::new(1_790_000_000_000, 0), key, effect, removed })
    }
}

fn relay_message(bundles: Vec<Arc<Bundle>>) -> Message {
    Message::Relay { bundles, after: After::default() }
}

fn signed_bundle(author: &Keypair, entry: Entry) -> Arc<Bundle> {
    Signer::new(author.clone(), overlay()).sign(&[Arc::new(entry)]).remove(0)
}

fn entries(rows: &[Row]) -> impl Iterator<Item = &Arc<Entry>> {
    rows.iter().flat_map(|row| if let Row::Bundle(bundle) = row { bundle.entries() } else { &[] })
}

/// Tracks the writes and removals of hostile members, for the checkers.
impl World {
    /// The machines of correct members.
    pub(crate) fn honest_machines(&self) -> impl Iterator<Item = &Machine> {
        let hosts = self.hosts().filter(|host| !self.plan.is_hostile(*host));
        hosts.map(|host| &self.machines[host.index()])
    }

    /// Reports the write in a frame of the hostile member `from`, if that member invents `after` lists.
    pub(super) fn report_forged_past(&mut self, from: Host, lane: Lane, bytes: &[u8]) {
        let invents = |plan: &Plan| plan.host == from && plan.attacks.contains(&Attack::Reorder);
        if self.plan.hostile.iter().any(invents)
            && let Ok(Frame::Gossip(Message::Push { bundles, .. } | Message::Relay { bundles, .. })) =
                wire::decode(lane, bytes)
            && let Some(bundle) = bundles.first()
        {
            bundle.dots().for_each(|write| self.observe(Fact::PastForged { write }));
        }
    }

    /// Adds the writes in `rows`, which the disk of `host` has just stored, to `World::archive`.
    pub(crate) fn archive_durable(&mut self, host: Host, rows: &[Row]) {
        entries(rows).for_each(|entry| self.archive_entry(host, entry));
    }

    /// Archives an entry that the disk of `host` has taken.
    pub(super) fn archive_entry(&mut self, host: Host, entry: &Arc<Entry>) {
        if self.plan.is_hostile(host) {
            return self.archive_hostile_write(host, entry);
        }
        if !self.plan.hostile.is_empty() {
            self.check_authorship(host, entry);
        }
        let is_own = entry.dot.replica.node == self.id_of(host) && !self.archive.contains_key(&entry.dot);
        if is_own && entry.only_removes() && entry.key.namespace() == ttl::NAMESPACE {
            self.observe(Fact::Expired { host, key: entry.key.clone() });
        }
        self.archive.entry(entry.dot).or_insert_with(|| entry.clone());
    }

    /// Archives an entry on a hostile member's disk, if its author is hostile. Even if only hostile members
    /// store a write, a state transfer can pass it to correct members.
    fn archive_hostile_write(&mut self, host: Host, entry: &Arc<Entry>) {
        let author = self.host_of(&entry.dot.replica.node);
        let is_hostile = author.is_none_or(|author| self.plan.is_hostile(author));
        if is_hostile && !self.archive.contains_key(&entry.dot) {
            self.account_for_hostile_write(host, entry);
            self.archive.insert(entry.dot, entry.clone());
        }
    }

    fn check_authorship(&mut self, host: Host, entry: &Arc<Entry>) {
        let known = self.archive.get(&entry.dot).cloned();
        let author = self.host_of(&entry.dot.replica.node);
        if let Some(author) = author.filter(|author| !self.plan.is_hostile(*author)) {
            // A correct member's disk takes its own write first, so an entry that isn't archived yet must be
            // this host's own.
            let is_authentic = known.as_ref().map_or(author == host, |known| known == entry);
            self.observe(Fact::EntryStored { host, is_authentic });
            if known.is_none() && self.removed_in_advance.contains(&entry.dot) {
                let lost = vec![self.lost(entry)];
                self.observe(Fact::Damaged { host, how: None, lost });
            }
            return;
        }
        // A hostile member may write in its own name, and under keys that it invents.
        self.observe(Fact::EntryStored { host, is_authentic: true });
        if known.is_none() {
            self.count("hostile_writes");
            self.account_for_hostile_write(host, entry);
        }
    }

    /// Reports a hostile member's write to the checkers as a client request that got no answer.
    fn account_for_hostile_write(&mut self, host: Host, entry: &Arc<Entry>) {
        self.keys.insert(entry.key.clone());
        let key = entry.key.clone();
        let op = match &entry.effect {
            Effect::Set { value } => Some(Op::Set { key, value: value.clone() }),
            Effect::Add { element } => Some(Op::Add { key, element: element.clone() }),
            _ => None,
        };
        if let Some(op) = op {
            self.requests += 1;
            let request = Request(self.requests);
            self.observe(Fact::WriteRequested { request, host, ops: Arc::from([op]) });
        }
        let removed: Vec<Arc<Entry>> =
            entry.removed.iter().filter_map(|dot| self.archive.get(&dot)).cloned().collect();
        self.removed_in_advance.extend(entry.removed.iter().filter(|dot| !self.archive.contains_key(dot)));
        let mut lost: Vec<LostWrite> = removed.iter().map(|entry| self.lost(entry)).collect();
        // A hostile member may also have removed this write of its own before it existed.
        if self.removed_in_advance.contains(&entry.dot) {
            lost.push(self.lost(entry));
        }
        self.observe(Fact::Damaged { host, how: None, lost });
    }

    /// Records the values that a state transfer is about to remove on `host`, and that the host saves first.
    /// The checkers excuse their loss only in a run with a hostile member.
    pub(crate) fn track_replaced(&mut self, host: Host, replaced: &[Replaced]) {
        if self.plan.hostile.is_empty() {
            return;
        }
        let mut lost = Vec::new();
        for Replaced { key, was, .. } in replaced {
            let values: Vec<Option<Value>> = match was {
                KeyContent::Register { siblings, .. } => {
                    siblings.iter().map(|it| Some(it.value.clone())).collect()
                }
                KeyContent::Set(elements) => elements.iter().cloned().map(Some).collect(),
                _ => vec![None],
            };
            lost.extend(values.into_iter().map(|value| LostWrite { key: key.clone(), value, request: None }));
        }
        self.saved.insert(host, lost.clone());
        if !lost.is_empty() {
            self.count("saved_values");
            self.observe(Fact::Damaged { host, how: None, lost });
        }
    }

    /// Returns the dots of the values on a correct `host` that no entry in `rows` removes, so they must
    /// survive the commit. Empty if no row can come from a hostile member.
    pub(super) fn values_at_risk(&self, host: Host, rows: &[Row]) -> BTreeSet<Dot> {
        let is_correct = |row: &Row| matches!(row, Row::Bundle(bundle) if self.host_of(&bundle.author()).is_some_and(|it| !self.plan.is_hostile(it)));
        if self.plan.hostile.is_empty() || self.plan.is_hostile(host) || rows.iter().all(is_correct) {
            return BTreeSet::new();
        }
        let mut dots = self.dots_in_cells(host);
        entries(rows).flat_map(|entry| entry.removed.iter()).for_each(|dot| _ = dots.remove(&dot));
        dots
    }

    fn dots_in_cells(&self, host: Host) -> BTreeSet<Dot> {
        // One state-transfer slice contains all keys, because a run has so few.
        let slice = self.node(host).map(|node| node.gossip().replica().slice_after(None, usize::MAX));
        let parts = slice.into_iter().flat_map(|slice| slice.cells).flat_map(|(_, parts)| parts);
        parts
            .filter_map(|part| match part.id() {
                PartId::Sibling(dot) | PartId::Element(dot) => Some(dot),
                _ => None,
            })
            .collect()
    }

    /// Reports the values in `before` that the commit has dropped.
    pub(super) fn report_erased(&mut self, host: Host, before: &BTreeSet<Dot>, saved: Vec<LostWrite>) {
        if before.is_empty() {
            return;
        }
        let after = self.dots_in_cells(host);
        let missing = before.difference(&after).filter_map(|dot| self.archive.get(dot));
        let erased = missing.map(|entry| self.lost(entry)).filter(|lost| lost.value.is_some()).collect();
        self.observe(Fact::Erased { host, erased, saved });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::swarm::{Overrides, draw};

    #[test]
    fn a_write_stored_only_by_a_hostile_member_is_reported_to_the_checkers() {
        let mut plan = draw(1, &Overrides { hosts: Some(4), quiet: true, ..Overrides::default() });
        let hostile = |n| Plan { host: Host(n), attacks: Vec::new() };
        plan.hostile = vec![hostile(1), hostile(2)];
        let mut world = World::new(plan);
        let mut requests_after_write_of = |author: Host| {
            let replica = ReplicaId { node: keypair(author).id(), generation: Generation::new(1) };
            let effect = Effect::Set { value: Value::new(b"v".as_slice()).unwrap() };
            let dot = Dot::new(replica, 1);
            let key = "reg/0".parse().unwrap();
            let entry = Entry { dot, hlc: Hlc::ZERO, key, effect, removed: Dots::new() };
            world.archive_durable(Host(2), &[Row::Bundle(signed_bundle(&keypair(author), entry))]);
            world.drain_observations().filter(|seen| matches!(seen.fact, Fact::WriteRequested { .. })).count()
        };
        assert_eq!(requests_after_write_of(Host(1)), 1);
        assert_eq!(
            requests_after_write_of(Host(3)),
            0,
            "a write in a correct member's name has no exemption"
        );
    }
}
