//! Members that misbehave, with real keys and frames.

use super::*;
use chinwag_base::limits::UNTHROTTLED_GENERATIONS_MAX;
use chinwag_base::{AccessChange, Digest, Removal, ReplicaId, Value};
use chinwag_crdt::{Clock, Dots, Effect, Extent, Hlc, Part, Slice, TransferContext};
use chinwag_gossip::{After, LogAnswer, Message, Report, Summary};
use chinwag_membership::{Record, Update};

pub(super) const S: Duration = Duration::from_secs(1);

fn hostile_peer() -> NodeId {
    keypair(9).id()
}

pub(super) fn dot(node: NodeId, generation: u64, counter: u64) -> Dot {
    Dot::new(ReplicaId { node, generation: Generation::new(generation) }, counter)
}

pub(super) fn entry(
    dot: Dot,
    key: &str,
    value: Option<&str>,
    removed: impl IntoIterator<Item = Dot>,
) -> Entry {
    let effect =
        value.map_or(Effect::Delete, |text| Effect::Set { value: Value::new(text.as_bytes()).unwrap() });
    Entry { dot, hlc: Hlc::ZERO, key: key.parse().unwrap(), effect, removed: Dots::from_iter(removed) }
}

/// Builds two honest members that have the key `cfg`, written as `dot(a, 2, 1)`, and have cut their logs.
pub(super) fn overlay() -> (World, NodeId, NodeId) {
    let (mut world, a, b) = pair();
    world.write(a, 1, set("cfg", "good"), Wait::All);
    world.run(3 * S);
    (world, a, b)
}

impl World {
    pub(super) fn send_message(&mut self, to: NodeId, from: NodeId, message: Message) {
        let lane = message.lane();
        let bytes = wire::encode(&wire::Frame::Gossip(message));
        assert!(bytes.len() <= lane.frame_bytes_max());
        self.input(to, Input::Frame { from, lane, bytes });
    }

    pub(super) fn relay_entry(&mut self, to: NodeId, from: NodeId, entry: Entry) {
        self.send_message(
            to,
            from,
            Message::Relay {
                bundles: vec![self.signed(entry.dot.replica.node, entry)],
                after: After::default(),
            },
        );
    }

    pub(super) fn send_member_record(&mut self, to: NodeId, from: NodeId, record: Record) {
        let updates = chinwag_membership::Message::Updates(vec![Update::Record(Arc::new(record))]);
        self.input(
            to,
            Input::Frame { from, lane: Lane::Gossip, bytes: wire::encode(&wire::Frame::Membership(updates)) },
        );
    }

    pub(super) fn record_of(&self, id: NodeId) -> Arc<Record> {
        self.node(id).membership().records().find(|record| record.id() == id).unwrap().clone()
    }

    pub(super) fn change_access(&mut self, at: NodeId, change: AccessChange) {
        self.input(at, Membership::AccessChanges(vec![Arc::new(change)]));
        self.run(S);
    }

    pub(super) fn evict(&mut self, at: NodeId, node: NodeId) {
        self.change_access(
            at,
            AccessChange::Removal(Removal::by_root(&self.root, node, "x".parse().unwrap(), WALL)),
        );
        self.input(at, Input::Disconnected { peer: node, reason: DisconnectCause::Local });
    }

    pub(super) fn read_key(&self, at: NodeId, key: &str) -> Option<KeyContent> {
        self.node(at).gossip().replica().get(&key.parse().unwrap())
    }

    /// Forges a state transfer from `from`: claims `clock`, reports a cut log, and sends `cells` as the whole
    /// state. The request numbers are guessed.
    fn send_false_state(
        &mut self,
        to: NodeId,
        from: NodeId,
        clock: Clock,
        cells: Vec<(chinwag_base::Key, Vec<Part>)>,
    ) {
        let ours = self.node(to).gossip().replica().clock();
        let (writer, counters) = clock.minus(ours).next().expect("the clock claims a missing write");
        let dot = Dot::new(writer, *counters.start());
        let summary = Summary {
            number: 900,
            clock: clock.digest(),
            state: Digest::EMPTY,
            unsettled: true,
            incomplete: false,
        };
        self.send_message(
            to,
            from,
            Message::Report(Report { summary, since: None, clock: clock.clone(), more: false, ask: false }),
        );

        let slice = Slice { extent: Extent::Range { after: None, until: None }, cells };
        for _ in 0..20 {
            for number in 1..6 {
                let transfer_context =
                    Some(TransferContext { clock: clock.clone(), ..TransferContext::default() });
                self.send_message(to, from, Message::Chunk { number, answer: LogAnswer::Cut { dot } });
                self.send_message(
                    to,
                    from,
                    Message::Context { number, context: transfer_context, cells: 0, symbols: Vec::new() },
                );
                self.send_message(
                    to,
                    from,
                    Message::Slice { number, slice: slice.clone(), left: BTreeSet::new(), stale: false },
                );
            }
            self.run(S / 4);
        }
    }
}

/// Connects the hostile peer to `at`. If it `is_evicted`, `at` knows that, but the connection is still open.
fn admit_hostile_peer(world: &mut World, at: NodeId, is_evicted: bool) {
    world.admit(at, hostile_peer(), Role::Member);
    if is_evicted {
        let eviction = Removal::by_root(&world.root, hostile_peer(), "x".parse().unwrap(), WALL);
        world.change_access(at, AccessChange::Removal(eviction));
    }
}

fn erases_by_state_transfer(is_evicted: bool) -> bool {
    let (mut world, a, b) = overlay();
    admit_hostile_peer(&mut world, a, is_evicted);
    let mut clock = world.node(a).gossip().replica().clock().clone();
    clock.insert(dot(b, 77, 1));
    world.send_false_state(a, hostile_peer(), clock, Vec::new());
    assert_eq!(world.read_key(a, "cfg"), world.read_key(b, "cfg"));
    world.read_key(a, "cfg").is_none()
}

#[test]
fn a_member_can_erase_keys_by_state_transfer_and_an_evicted_one_cannot() {
    assert_eq!([false, true].map(erases_by_state_transfer), [true, false]);
}

#[test]
fn an_evicted_member_cannot_delete_values_under_its_own_or_an_invented_identity() {
    for is_evicted in [true, false] {
        for author in [hostile_peer(), keypair(10).id()] {
            let (mut world, a, b) = overlay();
            admit_hostile_peer(&mut world, a, is_evicted);
            world.relay_entry(a, hostile_peer(), entry(dot(author, 1, 1), "other", None, [dot(a, 2, 1)]));
            assert!(world.read_key(a, "cfg").is_some(), "a removal counts under its own key only");
            world.relay_entry(a, hostile_peer(), entry(dot(author, 1, 2), "cfg", None, [dot(a, 2, 1)]));
            world.run(5 * S);
            assert_eq!([a, b].map(|at| world.read_key(at, "cfg").is_none()), [!is_evicted; 2]);
        }
    }
}

#[test]
#[ignore = "slow"]
fn invented_generations_of_another_node_only_delay_its_writes() {
    let (mut world, a, b) = overlay();
    let attacker = hostile_peer();
    world.admit(a, attacker, Role::Member);
    let forged = world.signed(attacker, entry(dot(b, 1_000, 1), "x", None, []));
    world.send_message(a, attacker, Message::Relay { bundles: vec![forged], after: After::default() });
    let replica = world.node(a).gossip().replica();
    assert!(!replica.clock().covers(dot(b, 1_000, 1)), "entries need the author's signature");
    // The clock of a transfer context needs no signature, so it can claim generations of another node.
    let mut clock = replica.clock().clone();
    let cells = replica.slice_after(None, 1 << 16).cells;
    (0..=UNTHROTTLED_GENERATIONS_MAX as u64).for_each(|n| _ = clock.insert(dot(b, 1_000 + n, 1)));
    world.send_false_state(a, attacker, clock, cells);
    assert!(world.node(b).gossip().replica().clock().covers(dot(b, 1_000, 1)));
    world.run(60 * S);
    world.write(b, 2, set("k", "v"), Wait::Local);
    world.run(S);
    assert!(world.read_key(a, "k").is_some());
}

#[test]
fn a_grant_signed_by_an_evicted_admin_gives_no_right_to_write() {
    let (mut world, a, b) = overlay();
    let stolen = keypair(8);
    let thief = hostile_peer();
    let of_stolen = Grant::by_root(&world.root, stolen.id(), Role::Admin);
    world.evict(a, stolen.id());

    // The transport has admitted the thief just before the eviction.
    let void = Grant::by_admin(&stolen, &of_stolen, thief, Role::Member).unwrap();
    world.input(a, Input::Connected { peer: thief, grant: Box::new(void.clone()) });
    let mut statement = world.record_of(b).statement().clone();
    statement.id = thief;
    statement.name = "thief".parse().unwrap();
    world.send_member_record(a, thief, Record::sign_statement(&keypair(9), void, statement));
    world.relay_entry(a, thief, entry(dot(thief, 3, 1), "cfg", None, [dot(a, 2, 1)]));
    world.run(3 * S);
    assert_eq!([a, b].map(|at| world.read_key(at, "cfg").is_some()), [true; 2]);
    assert!(world.closed.contains(&(a, thief)) && !world.node(a).membership().is_member(&thief));
}

#[test]
fn a_relay_cannot_swap_the_grant_in_another_members_record() {
    for is_swapped in [false, true] {
        let mut world = World::new();
        let a = world.join(1);
        let b = world.join(2);
        let old = world.record_of(b).grant().clone();
        world.connect(a, b);
        world.change_access(a, AccessChange::Grant(Grant::by_root(&world.root, b, Role::Admin)));

        // The grant is the last field of a record.
        use chinwag_base::codec::{decode, encode};
        let valid = world.record_of(b);
        let mut bytes = encode(&*valid);
        if is_swapped {
            bytes.truncate(bytes.len() - encode(valid.grant()).len());
            bytes.extend(encode(&old));
        }

        let returning = world.join(3);
        let relay = hostile_peer();
        world.admit(returning, relay, Role::Member);
        world.send_member_record(returning, relay, decode::<65_536, Record>(&bytes).unwrap());
        assert_eq!(world.node(returning).membership().is_member(&b), !is_swapped);

        world.connect(returning, a);
        world.connect(returning, b);
        world.run(3 * S);
        world.write(b, 1, set("k", "v"), Wait::Local);
        world.run(5 * S);
        assert!(world.read_key(a, "k").is_some(), "control");
        assert!(world.read_key(returning, "k").is_some(), "swapped: {is_swapped}");
        assert_eq!(world.role_of(returning, b), Some(Role::Admin), "swapped: {is_swapped}");
    }
}

/// A state transfer has no signatures. `docs/src/security.md` lists this forgery among the attacks
/// that aren't prevented.
#[test]
fn a_state_transfer_can_contain_a_value_in_another_members_name() {
    let (mut world, a, b) = overlay();
    let attacker = hostile_peer();
    world.admit(a, attacker, Role::Member);
    let replica = world.node(a).gossip().replica();
    let mut clock = replica.clock().clone();
    let mut cells = replica.slice_after(None, 1 << 16).cells;
    let of_b = dot(b, 77, 1);
    clock.insert(of_b);
    let value = Value::new(b"forged".as_slice()).unwrap();
    cells.push(("order".parse().unwrap(), vec![Part::Sibling { dot: of_b, hlc: Hlc::ZERO, value }]));
    world.send_false_state(a, attacker, clock, cells);
    assert!(world.read_key(b, "order").is_some());
}

#[test]
fn a_fork_ends_when_its_author_is_evicted_and_the_key_is_written_again() {
    let (mut world, a, b) = overlay();
    for (at, never_written) in [(a, 1), (b, 2)] {
        let attacker = hostile_peer();
        world.admit(at, attacker, Role::Member);
        let bundle = world
            .signed(attacker, entry(dot(attacker, 1, 1), "x", Some("v"), [dot(attacker, 7, never_written)]));
        world.send(at, attacker, bundle);
    }
    for at in [a, b] {
        world.evict(at, keypair(9).id());
        world.write(at, 2, set("x", "again"), Wait::Local);
    }
    world.run(300 * S);
    let [of_a, of_b] = [a, b].map(|at| world.node(at).gossip().replica().digest());
    assert_eq!(of_a, of_b);
}

#[test]
fn a_member_cannot_use_up_another_members_dht_quota() {
    use chinwag_dht::{Edit, RecordOp, RpcId};
    let mut world = World::new();
    let a = world.join_with(1, Role::Admin, |mut config, me, now| {
        config.dht.limits.publisher_records_max = 20;
        Node::new(config, me, Recovered::default(), 1, now)
    });

    let edit = Edit::Set(Value::new(b"v".as_slice()).unwrap());
    let put = |key: &str| RecordOp::Put {
        key: key.parse().unwrap(),
        edit: edit.clone(),
        expires: None,
        quorum: None,
    };
    assert!(world.request_record_op(a, put("before")).result.is_ok(), "control");

    let attacker = hostile_peer();
    world.admit(a, attacker, Role::Member);
    for n in 0..20 {
        let record = chinwag_dht::Record::blob([n], a, WALL).until(None, WALL);
        let message = chinwag_dht::Message::Put { rpc: RpcId(n.into()), record, forwarded: true };
        world.input(
            a,
            Input::Frame {
                from: attacker,
                lane: Lane::Bulk,
                bytes: wire::encode(&wire::Frame::Dht(message)),
            },
        );
    }

    world.run(S);
    assert_eq!(world.node(a).dht().store().usage().records, 21, "control");
    world.request_record_op(a, put("after")).result.unwrap();
}
