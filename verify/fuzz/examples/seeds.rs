//! Writes the fuzzer's seeds to `target/seeds/`, by encoding real values. Each run of the fuzzer does this
//! first, so a change of a format leaves no stale seeds. Fails if a frame, an admission message or a row
//! among them doesn't decode.

use chinwag_base::limits::BLOB_PINS_MAX;
use chinwag_base::{Core, Lane, Moment, NodeId, RequestId, codec};
use chinwag_crdt::{Dot, Dots, Hlc};
use chinwag_dht::Input as Dht;
use chinwag_dht::{Cell, Edit, IndexEntry, Quorum, Record, RecordKey};
use chinwag_fuzz::samples::{self, ME, NOW, PEERS, value};
use chinwag_fuzz::script::{self, START, Step};
use chinwag_gossip::Input as Gossip;
use chinwag_gossip::{After, LogAnswer, Message, Want};
use chinwag_membership::Input as Membership;
use chinwag_node::{Input, Node, Output, wire};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::time::Duration;

fn main() {
    let _ = std::fs::remove_dir_all(seeds_dir());
    let scenarios = scenarios();
    write_frame_seeds(&scenarios);
    write_rare_frame_seeds();
    for (name, (script, _)) in &scenarios {
        write("node", name, script);
    }
    write_dictionary();
    write_codec_seeds();
    write_crdt_seeds();
    write_record_seeds();
    write_letter_seeds();
    write_text_seeds();
    write_json_seeds();
    #[cfg(feature = "daemon")]
    daemon::seeds();
}

fn seeds_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("target/seeds")
}

fn write(target: &str, name: &str, bytes: &[u8]) {
    let folder = seeds_dir().join(target);
    std::fs::create_dir_all(&folder).expect("a folder for the seeds");
    std::fs::write(folder.join(name), bytes).expect("a seed is written");
}

fn write_letter_seeds() {
    use chinwag_node::mail::{Body, Head, Needs, Note};
    let record = std::sync::Arc::new(samples::record(
        samples::PEERS[0],
        1,
        0,
        chinwag_membership::AnnouncedState::Alive,
    ));
    let note = Note {
        at: samples::NOW,
        others: vec![record.clone()],
        record,
        access: Vec::new(),
        clock: samples::clock(),
        refused: vec!["parcel-1-1".parse().expect("the name of a letter")],
        must_meet: false,
        lacks: Some(Default::default()),
    };
    write_seed_with_selector("letter", "note", 0, &codec::encode(&note));

    let needs =
        Needs { folded: [(samples::id(2), chinwag_base::Generation::new(1))].into(), ..Needs::default() };
    let head = codec::encode(&Head { at: samples::NOW, needs, brings: Default::default() });
    let body = codec::encode(&Body { access: Vec::new(), bundles: Vec::new() });
    let head_len = u8::try_from(head.len()).expect("a short head");
    write_seed_with_selector("letter", "parcel", head_len, &[head, body].concat());
    write("letter", "name", b"note-1a2f-7");
}

/// A seed for a target whose first byte selects the type.
fn write_seed_with_selector(target: &str, name: &str, which: u8, bytes: &[u8]) {
    write(target, name, &[&[which], bytes].concat());
}

/// One frame per kind, which becomes a seed.
type FramesByKind = BTreeMap<String, Vec<u8>>;

/// Short runs of an overlay of three nodes, with the scripts that reproduce the first node's inputs.
fn scenarios() -> Vec<(&'static str, (Vec<u8>, FramesByKind))> {
    let quiet = |scenario: &mut Scenario| scenario.run(600);
    let writes = |scenario: &mut Scenario| {
        scenario.run(100);
        scenario.step(Step::Write(0, 0, 2));
        scenario.others_write();
        scenario.run(400);
    };

    let records = |scenario: &mut Scenario| {
        scenario.run(100);
        for what in [0, 4, 1, 5, 7] {
            scenario.step(Step::Dht(what, 1, 0));
            scenario.run(50);
        }
        scenario.others_use_dht();
        scenario.run(200);
    };

    let broken = |scenario: &mut Scenario| {
        scenario.run(50);
        scenario.step(Step::Disk(1));
        scenario.step(Step::Write(3, 1, 1));
        scenario.step(Step::Dht(0, 2, 1));
        scenario.others_write();
        scenario.run(150);
        scenario.step(Step::Disk(2));
        scenario.run(100);
        scenario.step(Step::Disk(0));
        scenario.run(100);
    };

    let isolated = |scenario: &mut Scenario| {
        for step in [
            Step::Connect(0),
            Step::Record(0, 3, 1, 0),
            Step::Record(1, 3, 1, 8),
            Step::Seed(2),
            Step::Echo(0, 0, 3, 1),
            Step::Pass(500),
            Step::Disconnect(0, 0),
            Step::DialFailed(0, 0),
            Step::Pass(60_000),
            Step::Record(0, 3, 2, 1),
            Step::Wall(3),
            Step::Stall(90),
            Step::Refuse(0, 2, 1),
            Step::Pass(5_000),
            Step::Leave,
            Step::Pass(100),
        ] {
            scenario.step(step);
        }
    };

    let scenarios: [(&str, &dyn Fn(&mut Scenario)); 5] = [
        ("quiet", &quiet),
        ("writes", &writes),
        ("records", &records),
        ("broken", &broken),
        ("isolated", &isolated),
    ];
    scenarios
        .into_iter()
        .map(|(name, act)| {
            let mut scenario = Scenario::new(name != "isolated");
            act(&mut scenario);
            // A target must accept the script.
            script::run(&scenario.script);
            (name, (scenario.script, scenario.seen))
        })
        .collect()
}

/// Three nodes in virtual time. The inputs of the first one are recorded.
struct Scenario {
    now: Moment,
    nodes: BTreeMap<NodeId, Node>,
    /// Frames in flight: arrival time, sender, receiver, lane.
    frames: VecDeque<(Moment, NodeId, NodeId, Lane, Vec<u8>)>,
    links: BTreeSet<(NodeId, NodeId)>,
    script: Vec<u8>,
    /// The virtual time that the script has reached.
    replayed_until: Moment,
    seen: FramesByKind,
    request: u64,
}

const OTHER_NODES: [u8; 2] = [PEERS[0], PEERS[1]];

impl Scenario {
    fn new(connected: bool) -> Self {
        let nodes = [ME].into_iter().chain(OTHER_NODES).map(|n| (samples::id(n), script::node(n, START)));
        let mut scenario = Scenario {
            now: START,
            nodes: nodes.collect(),
            frames: VecDeque::new(),
            links: BTreeSet::new(),
            script: Vec::new(),
            replayed_until: START,
            seen: FramesByKind::new(),
            request: 0,
        };
        if connected {
            for (position, n) in OTHER_NODES.into_iter().enumerate() {
                Step::Connect(position as u8).write(&mut scenario.script);
                scenario.connect(samples::id(ME), samples::id(n));
            }
            scenario.connect(samples::id(OTHER_NODES[0]), samples::id(OTHER_NODES[1]));
        }
        scenario
    }

    fn connect(&mut self, a: NodeId, b: NodeId) {
        self.links.extend([(a, b), (b, a)]);
        self.handle(a, Input::Connected { peer: b, grant: samples::grant_of(b) });
        self.handle(b, Input::Connected { peer: a, grant: samples::grant_of(a) });
    }

    /// A step of the first node. The scenario simulates its effect on the other nodes.
    fn step(&mut self, step: Step) {
        self.catch_up();
        step.write(&mut self.script);
        let me = samples::id(ME);
        match step {
            Step::Pass(ms) => {
                self.replayed_until += Duration::from_millis(ms.into());
                self.now = self.replayed_until;
            }
            Step::Write(..) | Step::Dht(..) => {
                // Its own frames aren't recorded: the others' answers are,
                // and these follow from what the others do.
                self.request += 1;
                let key = "k0".parse().expect("a key");
                let op = chinwag_crdt::Op::Set { key, value: value("v0") };
                let request = RequestId(1_000 + self.request);
                let wait = chinwag_gossip::Wait::All;
                self.handle(
                    me,
                    Gossip::Write { request, ops: vec![op], wait, wait_until: None, has_undo: false },
                );
            }
            _ => {}
        }
    }

    fn others_write(&mut self) {
        for (n, text) in OTHER_NODES.into_iter().zip(["one", "two"]) {
            let key = "k1".parse().expect("a key");
            let ops = vec![
                chinwag_crdt::Op::Set { key, value: value(text) },
                chinwag_crdt::Op::Increment { key: "k2".parse().expect("a key"), by: 5 },
            ];
            let request = RequestId(1);
            let wait = chinwag_gossip::Wait::All;
            self.handle(
                samples::id(n),
                Gossip::Write { request, ops, wait, wait_until: None, has_undo: false },
            );
        }
    }

    fn others_use_dht(&mut self) {
        use chinwag_dht::RecordOp;
        let until = self.now + Duration::from_secs(2);
        let key = || "r3".parse().expect("a key");
        let ops = [
            RecordOp::Put {
                key: key(),
                edit: Edit::Set(value("theirs")),
                expires: None,
                quorum: Some(Quorum::of(3)),
            },
            RecordOp::PutBlob { bytes: b"a blob"[..].into(), expires: None, quorum: Some(Quorum::of(2)) },
            RecordOp::Get { key: RecordKey::Cell(key()), quorum: Some(Quorum::of(3)) },
            RecordOp::Find { key: RecordKey::Cell(key()) },
        ];
        for (n, op) in ops.into_iter().enumerate() {
            let request = RequestId(n as u64 + 1);
            self.handle(samples::id(OTHER_NODES[0]), Dht::Request { request, op, until });
            self.run(30);
        }
    }

    fn run(&mut self, ms: u64) {
        let end = self.now + Duration::from_millis(ms);
        loop {
            let timer = self.nodes.iter().filter_map(|(id, n)| n.next_deadline().map(|at| (at, *id))).min();
            match (self.frames.front().map(|frame| frame.0), timer) {
                (Some(at), timer) if at <= end && timer.is_none_or(|(t, _)| at <= t) => {
                    self.now = self.now.max(at);
                    let Some((_, from, to, lane, bytes)) = self.frames.pop_front() else { break };
                    self.deliver(from, to, lane, bytes);
                }
                (_, Some((at, id))) if at <= end => {
                    self.now = self.now.max(at);
                    self.handle(id, Input::Tick);
                }
                _ => break,
            }
        }
        self.now = end;
        self.catch_up();
    }

    fn catch_up(&mut self) {
        let passed = self.now.since(self.replayed_until).as_millis() as u16;
        if passed > 0 {
            Step::Pass(passed).write(&mut self.script);
            self.replayed_until += Duration::from_millis(passed.into());
        }
    }

    fn deliver(&mut self, from: NodeId, to: NodeId, lane: Lane, bytes: Vec<u8>) {
        if to == samples::id(ME) {
            self.catch_up();
            let position = OTHER_NODES.iter().position(|n| samples::id(*n) == from).unwrap_or(0) as u8;
            Step::Frame(position, lane, bytes.clone()).write(&mut self.script);
        }
        self.seen.entry(frame_kind_name(lane, &bytes)).or_insert_with(|| bytes.clone());
        self.handle(to, Input::Frame { from, lane, bytes });
    }

    fn handle(&mut self, id: NodeId, input: impl Into<Input>) {
        let mut inputs = VecDeque::from([input.into()]);
        while let Some(input) = inputs.pop_front() {
            let Some(node) = self.nodes.get_mut(&id) else { return };
            node.handle(self.now, input.into());
            while let Some(output) = node.poll_output() {
                match output {
                    Output::Send { to, lane, bytes, .. } if self.links.contains(&(id, to)) => {
                        let at = self.now + Duration::from_millis(3);
                        self.frames.push_back((at, id, to, lane, bytes));
                    }
                    Output::Persist { batch, .. } => inputs.push_back(Gossip::Persisted { batch }.into()),
                    Output::Checkpoint { .. } => inputs.push_back(Gossip::Checkpointed.into()),
                    Output::Store { serial, .. } => inputs.push_back(Membership::Stored { serial }.into()),
                    Output::PersistRecords { batch, .. } => inputs.push_back(Dht::Persisted { batch }.into()),
                    Output::LoadBlob { load, .. } => {
                        inputs.push_back(Dht::Loaded { load, blob: Ok(Some(b"a blob"[..].into())) }.into());
                    }
                    _ => {}
                }
            }
        }
    }
}

/// The name of a frame's kind, such as `gossip-push`.
fn frame_kind_name(lane: Lane, bytes: &[u8]) -> String {
    let frame = wire::decode(lane, bytes).expect("a node's own frame decodes");
    let shown = match &frame {
        wire::Frame::Membership(message) => format!("membership-{message:?}"),
        wire::Frame::Gossip(message) => format!("gossip-{}", message.name()),
        wire::Frame::Dht(message) => format!("dht-{message:?}"),
        wire::Frame::Query(message) => format!("query-{message:?}"),
    };
    shown.chars().take_while(|c| c.is_ascii_alphanumeric() || *c == '-').collect::<String>().to_lowercase()
}

fn write_frame_seeds(scenarios: &[(&'static str, (Vec<u8>, FramesByKind))]) {
    let mut seen = FramesByKind::new();
    for (_, (_, frames)) in scenarios {
        for (kind, bytes) in frames {
            seen.entry(kind.clone()).or_insert_with(|| bytes.clone());
        }
    }
    assert!(seen.len() >= 12, "too few kinds of frames: {:?}", seen.keys());
    for (kind, bytes) in seen {
        assert!(Lane::ALL.iter().any(|lane| wire::decode(*lane, &bytes).is_ok()), "{kind} doesn't decode");
        write("wire", &kind, &bytes);
    }
}

/// The frames of causal delivery that no scenario has, because they need a restart, a cut log or a fork.
fn write_rare_frame_seeds() {
    let (entries, _) = samples::entries();
    let bundles: Vec<_> = entries.into_iter().take(2).map(Into::into).collect();
    let dot = Dot::new(samples::replica(2), 7);
    let clock = samples::clock();
    let messages = [
        Message::Push { bundles: bundles.clone(), after: After::Clock(clock.digest()) },
        Message::Relay { bundles: bundles.clone(), after: After::Writes(vec![dot.into()]) },
        Message::Want(Want { number: 1, clock, position: 3, accepts_gaps: true, bytes_max: 16_384 }),
        Message::Chunk { number: 1, answer: LogAnswer::Bundles { bundles: bundles.clone(), next: Some(3) } },
        Message::Chunk { number: 1, answer: LogAnswer::Cut { dot } },
        Message::Latest { bundles },
    ];
    for (n, message) in messages.into_iter().enumerate() {
        write("wire", &format!("gossip-order-{n}"), &wire::encode(&wire::Frame::Gossip(message)));
    }
}

/// Writes the fuzzer's dictionary of values that mutations wouldn't find: ids, and their first bytes.
fn write_dictionary() {
    let mut lines = String::from(
        "# The ids of the nodes in the scripts, and the overlay's. Made by examples/seeds.rs.\n",
    );
    let quoted = |bytes: &[u8]| bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>();
    for n in [ME].into_iter().chain(PEERS) {
        lines.push_str(&format!("node_{n}=\"{}\"\n", quoted(samples::id(n).as_bytes())));
    }
    lines.push_str(&format!("overlay=\"{}\"\n", quoted(samples::overlay().as_bytes())));
    for (name, number) in
        [("u16", &[251, 255, 255][..]), ("u32", &[252, 255, 255, 255, 255]), ("u64", &[253; 9])]
    {
        let mut bytes = number.to_vec();
        bytes[1..].fill(0xff);
        lines.push_str(&format!("{name}_max=\"{}\"\n", quoted(&bytes)));
    }
    std::fs::write(seeds_dir().join("ids.dict"), lines).expect("the dictionary is written");
}

fn write_codec_seeds() {
    let nested = BTreeMap::from([("key".to_owned(), Some(vec![1_u64, 300, 1 << 40])), (String::new(), None)]);
    write_seed_with_selector("codec", "nested", 0, &codec::encode(&nested));
    write_seed_with_selector("codec", "value", 1, &codec::encode(&value("hello")));
    write_seed_with_selector("codec", "key", 2, &codec::encode(&"app/greeting"));
    write_seed_with_selector("codec", "name", 3, &codec::encode(&"ada-laptop"));
    write_seed_with_selector("codec", "overlay-name", 4, &codec::encode(&"home2"));
    write_seed_with_selector("codec", "address", 5, &codec::encode(&samples::address(2)));
    let six: chinwag_base::Address = "/ip6/fd00::2/tcp/7171".parse().expect("an address");
    write_seed_with_selector("codec", "address-6", 5, &codec::encode(&six));
    write_seed_with_selector("codec", "grant-of-root", 6, &codec::encode(&samples::grant(ME)));
    write_seed_with_selector("codec", "grant-of-admin", 6, &codec::encode(&samples::grant(2)));
    let ids = (samples::replica(2), NOW, chinwag_base::Role::Member, Some(samples::digest(1)));
    write_seed_with_selector("codec", "ids", 7, &codec::encode(&ids));
    let signed = (samples::id(2), samples::overlay(), samples::keypair(2).sign(b"words"));
    write_seed_with_selector("codec", "signature", 8, &codec::encode(&signed));
    let rows = vec![("a".to_owned(), Some(7_u64), vec![value("x"), value("")]); 3];
    write_seed_with_selector("codec", "rows", 9, &codec::encode(&rows));
}

fn write_crdt_seeds() {
    write_seed_with_selector("crdt", "clock", 0, &codec::encode(&samples::clock()));
    let (entries, replica) = samples::entries();
    write_seed_with_selector("crdt", "clock-of-one", 0, &codec::encode(replica.clock()));
    let dots: chinwag_crdt::Dots =
        [1, 2, 3, 900].into_iter().map(|counter| Dot::new(samples::replica(2), counter)).collect();
    write_seed_with_selector("crdt", "dots", 1, &codec::encode(&dots));
    let after = After::Writes(dots.iter().map(Into::into).collect());
    write_seed_with_selector("crdt", "after", 2, &codec::encode(&after));
    let mut all = Vec::new();
    for (n, entry) in entries.iter().enumerate() {
        let bytes = codec::encode(entry);
        write_seed_with_selector("crdt", &format!("entry-{n}"), 3, &bytes);
        all.extend_from_slice(&(bytes.len() as u16).to_le_bytes());
        all.extend_from_slice(&bytes);
    }
    write_seed_with_selector("crdt", "replica", 4, &all);
}

fn sample_cells() -> [Cell; 3] {
    let dot = |n, counter| Dot::new(samples::replica(n), counter);
    let plan = |cell: &Cell, edit: Edit, dot, expires| {
        let change = cell.plan(&edit, dot, Hlc::new(NOW.unix_ms(), 0), expires).expect("the edits fit");
        let mut cell = cell.clone();
        cell.join(&change).expect("small cells");
        cell
    };
    let register = plan(&Cell::new(), Edit::Set(value("blue")), dot(2, 1), None);
    let mut concurrent = plan(&Cell::new(), Edit::Set(value("apple")), dot(3, 1), Some(NOW.plus_ms(9_000)));
    concurrent.join(&plan(&Cell::new(), Edit::Set(value("pear")), dot(2, 7), None)).expect("small cells");
    let deleted = plan(&register, Edit::Delete, dot(3, 4), None);
    [register, concurrent, deleted]
}

fn sample_records() -> Vec<Record> {
    let key = || "app/config".parse().expect("a key");
    let cells = sample_cells().into_iter().map(|cell| Record::cell(key(), cell, NOW));
    cells.chain([Record::blob(*b"a blob's bytes", samples::id(2), NOW)]).collect()
}

fn index_entry(record: Record) -> IndexEntry {
    IndexEntry::of(record.validate(NOW).expect("a sample is valid")).0
}

fn write_record_seeds() {
    for (n, record) in sample_records().into_iter().enumerate() {
        write_seed_with_selector("records", &format!("key-{n}"), 0, &record.key.to_bytes());
        write_seed_with_selector("records", &format!("record-{n}"), 3, &codec::encode(&record));
        let put = chinwag_dht::Message::Put {
            rpc: chinwag_dht::RpcId(7),
            record: record.clone(),
            forwarded: n % 2 == 0,
        };
        write_seed_with_selector("records", &format!("message-{n}"), 5, &codec::encode(&put));
        write_seed_with_selector("records", &format!("index-{n}"), 4, &codec::encode(&index_entry(record)));
    }
    write_seed_with_selector("records", "pin", 5, &codec::encode(&pin_with_most_pins()));
    let cells = sample_cells();
    write_seed_with_selector("records", "context", 1, &codec::encode(&cells[1].context()));
    for (n, (one, other)) in [(0, 1), (0, 2), (1, 1)].into_iter().enumerate() {
        let one = codec::encode(&cells[one]);
        let other = codec::encode(&cells[other]);
        let both = [&(one.len() as u16).to_le_bytes()[..], &one, &other].concat();
        write_seed_with_selector("records", &format!("cells-{n}"), 2, &both);
    }
}

/// The DHT message that grows most when it is decoded: each pin is one byte of it.
fn pin_with_most_pins() -> chinwag_dht::Message {
    let pin = |n: usize| Dot { replica: samples::replica(2), counter: n as u64 };
    let pins: Dots = (1..=BLOB_PINS_MAX).map(pin).collect();
    // The fields of a `PinnedBlob`, which has no public constructor.
    let fields = codec::encode(&(chinwag_dht::BlobHash::of(b"x"), samples::id(2), Some(NOW), 1_u64, pins));
    let blob = codec::decode::<4_096, _>(&fields).expect("the fields are those of a pinned blob");
    chinwag_dht::Message::Pin { rpc: chinwag_dht::RpcId(7), blob, forwarded: false, holder: None }
}

fn write_text_seeds() {
    for (name, text) in [
        ("name", "ada-laptop"),
        ("overlay", "home2"),
        ("key", "app/größe"),
        ("id", &samples::id(2).to_string()),
        ("hash", &chinwag_dht::BlobHash::of(b"x").to_string()),
        ("digest", &samples::digest(1).to_string()),
        ("address", "/ip4/192.168.1.20/udp/7171/quic-v1"),
        ("address-6", "/ip6/fd00::2/tcp/7171"),
        ("wait", "majority"),
        ("number", "17"),
        ("controls", "a\u{1b}[2J\u{202e}\"\\\n"),
    ] {
        write("text", name, text.as_bytes());
    }
    let token = samples::invite().to_string();
    write("invite", "token", token.as_bytes());
    write("invite", "typed", token.to_lowercase().replace('0', "o").as_bytes());
    // The part before the checksum, in the codec's encoding.
    let ip = std::net::Ipv4Addr::new(192, 168, 1, 20);
    write("invite", "usual", &codec::encode(&([5_u8; 10], [1_u8, 2], 0_u32, ip)));
    let ips: [std::net::IpAddr; 2] = [ip.into(), std::net::Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 2).into()];
    write("invite", "one-port", &codec::encode(&([5_u8; 10], [1_u8, 2], 1_u32, ([31_u8, 3], ips.to_vec()))));
    let places: Vec<(std::net::SocketAddr, bool, bool)> =
        vec![((ip, 7171).into(), true, true), ((ips[1], 7171).into(), false, true)];
    write("invite", "payload", &codec::encode(&([5_u8; 10], [1_u8, 2], 2_u32, places)));

    write(
        "sse",
        "event",
        b"\x05event: change\ndata: {\"key\":\"k\"}\n\n: alive\n\ndata: a\r\ndata:b\r\rid: 7\n\n",
    );
    write("sse", "mark", "\u{1}\u{feff}data:  two\n\ndata\n\n".as_bytes());
    for (n, (pattern, key)) in
        [("greet*", "greeting"), ("app/*/na?e", "app/a/b/name"), ("*a*b?", "aaabbb"), ("größe", "größe")]
            .into_iter()
            .enumerate()
    {
        write("glob", &format!("pattern-{n}"), format!("{pattern}\n{key}").as_bytes());
    }

    use chinwag_api::file::manifest::{Child, MAGIC, Manifest, full_child_bytes};
    let child = |n: u8, len| Child { hash: chinwag_api::BlobHash::from_bytes([n; 32]), len };
    for (name, height, children) in [
        ("empty", 0, vec![]),
        ("chunk", 0, vec![child(1, 5)]),
        ("chunks", 0, vec![child(1, full_child_bytes(0)), child(2, full_child_bytes(0)), child(3, 77)]),
        ("tall", 2, vec![child(1, full_child_bytes(2)), child(2, 1)]),
    ] {
        let blob = Manifest::new(height, children).expect("a manifest").to_blob();
        write("manifest", name, &blob[MAGIC.len()..]);
    }
}

fn write_json_seeds() {
    let id = samples::id(2);
    let texts: &[(u8, &str, &str)] = &[
        (
            0,
            "write",
            r#"{"ops":[{"op":"set","key":"k","value":"v"},{"op":"set","key":"b","value_base64":"/wA="},{"op":"del","key":"k","kind":"set"},{"op":"incr","key":"c","by":-3},{"op":"sadd","key":"s","elements":["a",{"base64":"/w=="}]},{"op":"srem","key":"s","elements":[]}],"wait":"majority","timeout_ms":500}"#,
        ),
        (0, "write-two", r#"{"ops":[],"wait":2}"#),
        (
            1,
            "dht-set",
            r#"{"op":"set","key":"app/config","value":"blue","ttl_ms":9000,"wait":2,"trace":true}"#,
        ),
        (1, "dht-del", r#"{"op":"del","key":"app/config"}"#),
        (2, "init", r#"{"name":"home"}"#),
        (3, "invite", r#"{"uses":3,"expires_s":600,"role":"admin"}"#),
        (4, "join", r#"{"token":"cw2home-AAAA","merge":true,"timeout_ms":9}"#),
        (
            6,
            "failure",
            r#"{"schema":"chinwag.error/1","kind":"not_found","message":"there is no key k","because":["why"],"try":["this"],"exit":1}"#,
        ),
        (7, "cell", r#"{"key":"k","kind":"register","value":"v","siblings":[]}"#),
        (8, "keys", r#"{"keys":[{"key":"k","kind":"register","value":"v"}],"next":"k"}"#),
        (22, "bytes", r#"["a",{"base64":"/w=="}]"#),
        (23, "hex", r#""9c1fa07e9c1fa07e9c1fa07e9c1fa07e""#),
    ];
    for (which, name, text) in texts {
        write_seed_with_selector("json", name, *which, text.as_bytes());
    }

    let written = chinwag_api::WriteReply {
        token: chinwag_api::Token::from("00"),
        holders: 2,
        of: 3,
        met: true,
        lacking: Vec::new(),
        sent: Vec::new(),
        after_ms: 1.25,
        undo_file: None,
        inconclusive: false,
        behind: Vec::new(),
        results: vec![
            chinwag_api::Outcome::Set { key: "k".into(), value: "v".into(), replaced: Vec::new() },
            chinwag_api::Outcome::Add { key: "s".into(), added: 1, size: 2 },
        ],
    };
    write_seed_with_selector("json", "written", 14, chinwag_api::to_json(&written).as_bytes());

    let failure = chinwag_api::Failure::new(chinwag_api::Kind::BadRequest, "no").because("why").hint("this");
    write_seed_with_selector("json", "failure-real", 6, chinwag_api::to_json(&failure).as_bytes());

    let entry = chinwag_api::runtime::Entry {
        name: "ada".parse().expect("a name"),
        pid: 7,
        socket: "/run/chinwag/ada.sock".into(),
        data: "/var/lib/chinwag".into(),
        overlay: Some(samples::overlay()),
        overlay_name: None,
        id,
        addresses: vec![samples::address(2)],
    };
    write_seed_with_selector("json", "entry", 21, chinwag_api::to_json(&entry).as_bytes());

    let joined = chinwag_api::JoinReply {
        unsent: Vec::new(),
        unsent_files: Default::default(),
        unsent_deletions: Vec::new(),
        unsent_records: Vec::new(),
        unsent_records_file: None,
        set_aside: Vec::new(),
        overlay: chinwag_api::Overlay { name: "home".parse().expect("a name"), id: samples::overlay() },
        inviter: chinwag_api::Inviter { name: "ada".into(), address: Some(samples::address(2)), relay: None },
        after_ms: 4,
        members: 2,
        keys: 0,
    };
    write_seed_with_selector("json", "joined", 16, chinwag_api::to_json(&joined).as_bytes());
}

#[cfg(feature = "daemon")]
mod daemon {
    use super::*;
    use chinwag_base::{PROTOCOL_VERSION, WallTime};
    use chinwag_daemon::fuzzing;
    use chinwag_membership::{AnnouncedState, StoredMember, StoredMembers};
    use serde::Serialize;

    /// Writes a seed of `rows`, and checks that `decode` accepts it.
    fn write_row(name: &str, which: u8, row: &impl Serialize, decode: impl Fn(&[u8]) -> Option<Vec<u8>>) {
        let bytes = codec::encode(row);
        let checksummed = [&crc32fast::hash(&bytes).to_le_bytes()[..], &bytes].concat();
        assert!(decode(&checksummed).is_some(), "{name} doesn't decode");
        write_seed_with_selector("rows", name, which, &bytes);
    }

    pub(super) fn seeds() {
        let grant = samples::grant(2);
        // The daemon's `Hello` and `Answer` are private, so these tuples repeat their fields.
        let min = PROTOCOL_VERSION;
        let max = PROTOCOL_VERSION;
        let overlay = samples::overlay();
        let proof = samples::invite().secret.key().joiner_proof(&samples::id(2), &samples::id(ME));
        for (name, bytes) in [
            ("hello", codec::encode(&(min, max, overlay, 7_u64, (0_u8, &grant), Some(NOW)))),
            ("joiner", codec::encode(&(min, max, overlay, 7_u64, (1_u8, proof), None::<WallTime>))),
            ("welcome", codec::encode(&(0_u8, max, 7_u64, &grant, Some((&grant, proof)), NOW))),
            ("refused", codec::encode(&(1_u8, 0_u8))),
        ] {
            let framed = [&(bytes.len() as u32 + 8).to_be_bytes()[..], b"chinwag\x01", &bytes].concat();
            assert!(fuzzing::admission(&framed).iter().any(Option::is_some), "{name} doesn't decode");
            write("admission", name, &bytes);
        }
        write("admission", "other", b"\x13/multistream/1.0.0\n");

        let frames = [&[3, 0, 0, 0, 2][..], b"ab", &[0, 0, 0, 1, 7], &[0; 4]].concat();
        write("lane", "frames", &frames);
        write("lane", "long", &[&[200, 0, 0, 2, 0][..], &[9; 512], &[0, 0, 0, 9, 1]].concat());

        let addresses = vec![samples::address(2), "/ip4/192.168.1.2/tcp/7171".parse().expect("an address")];
        write(
            "mdns",
            "announcement",
            &fuzzing::mdns_announcement(samples::overlay(), samples::id(2), addresses),
        );
        for (name, record_type, edns_bytes) in [
            ("_web._tcp.service.consul", 33, Some(4_096)),
            ("blue.web.service.home.consul", 255, None),
            ("ada.lan-7f3a.node.consul", 1, None),
            ("c0a8010a.addr.consul", 28, Some(512)),
        ] {
            write("dns", name, &fuzzing::dns_query(name, record_type, edns_bytes));
        }
        let event = r#"{"at_unix_ms":9,"level":"info","event":"writes","fields":{"keys":["a b"],"took_ms":1.5,"of":3}}"#;
        assert_eq!(fuzzing::log_page(event, 0).len(), 1, "the event isn't shared");
        write("logs", "writes", &[&[0; 8], event.as_bytes()].concat());
        write("mdns", "question", &fuzzing::mdns_question(samples::overlay()));
        write("mdns", "quic", b"\x80\0\0\0\0\x088 bytes.\0\0\0\x01");

        for (n, entry) in samples::entries().0.iter().enumerate().step_by(3) {
            let row = chinwag_crdt::Row::Bundle(entry.clone().into());
            write_row(&format!("log-{n}"), 0, &(n as u64 + 1, row), fuzzing::log_row);
        }
        let record = samples::record(2, 3, 1, AnnouncedState::Alive).into();
        let members = vec![StoredMember { record, offline_for: Default::default() }];
        let members = StoredMembers { members, ..Default::default() };
        write_row("members", 1, &(overlay, members), fuzzing::members_file);
        // The fields of the daemon's `OpenInvite`.
        let bound = vec![samples::id(3)];
        let evictions = chinwag_base::Digest::EMPTY;
        let invite = (chinwag_base::Role::Member, NOW, NOW.plus_ms(600_000), 3_u32, bound, evictions);
        write_row("invite", 2, &invite, fuzzing::invite_row);
        for (n, entry) in sample_records().into_iter().map(index_entry).enumerate() {
            let id = entry.key.id();
            write_row(&format!("record-{n}"), 3, &entry, |row| fuzzing::record_row(id.as_bytes(), row));
        }
        let dot = Dot::new(samples::replica(2), 1);
        let hlc = Hlc::new(NOW.unix_ms(), 0);
        let parts = vec![chinwag_crdt::Part::Sibling { dot, hlc, value: value("hello") }];
        write_row("cell", 4, &("app/greeting", 0_u32, parts), fuzzing::cell_row);
        let credentials = fuzzing::Credentials { name: "home".parse().expect("a name"), grant };
        write_seed_with_selector(
            "rows",
            "credentials",
            5,
            fuzzing::credentials_text(&credentials).as_bytes(),
        );

        let text = "name = 'ada'\nlisten = ['[::1]:0', '/ip4/127.0.0.1/tcp/7171']\nopen = ['127.0.0.1']\n\
                    profile = 'fast'\nmdns = false\nlog = 'info'\nlog_format = 'json'\n";
        fuzzing::config(text).expect("a valid config.toml");
        write_seed_with_selector("config", "file", 0, text.as_bytes());
        write_seed_with_selector("config", "typo", 0, b"lisen = 7\n");
        for (n, text) in ["127.0.0.1:0", "[::1]", "9000", "/ip4/127.0.0.1/tcp/7171", "info,chinwag=debug"]
            .into_iter()
            .enumerate()
        {
            write_seed_with_selector("config", &format!("listen-{n}"), 1, text.as_bytes());
        }
        let service = r#"{"Name":"web","Port":80,"Tags":["a"],"Meta":{"k":"v"},"Weights":{"Passing":2},"Check":{"TTL":"1m30s"},
            "Checks":[{"HTTP":"http://localhost/","Header":{"X":["y"]},"Interval":1000000000,"Status":"passing"}]}"#;
        for (name, method, target, body) in [
            ("register", "PUT", "/v1/agent/service/register", service),
            ("update", "PUT", "/v1/agent/check/update/c", r#"{"Status":"warning","Output":"slow"}"#),
            ("keys", "GET", "/v1/kv/a%20b/?keys&separator=/&index=4294967297&wait=1.5s", ""),
            ("health", "GET", "/v1/health/service/web?passing=1&tag=a&node-meta=k:v&dc=home", ""),
        ] {
            fuzzing::consul_request(method, target, body.as_bytes()).expect("a valid request");
            write("consul", name, format!("{method} {target} {body}").as_bytes());
        }
        let named = Some((samples::replica(2), 3_u64, 9_u64));
        let token: String = codec::encode(&named).iter().map(|byte| format!("{byte:02x}")).collect();
        assert!(fuzzing::token(&token).is_some(), "the token doesn't decode");
        write_seed_with_selector("config", "token", 2, token.as_bytes());
        write_seed_with_selector(
            "config",
            "query",
            3,
            b"pattern=gr*&limit=5&cursor=a%2Fb&siblings&trace=true&quorum=2&timeout_ms=9",
        );
    }
}
