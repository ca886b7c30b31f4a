//! Tests of what complete nodes log at the default level, in virtual time.

mod idle_disk;

use super::*;
use crate::events::open_warnings::Warning;
use crate::watch::WatchFeed;
use chinwag_api::NodeEvent;
use chinwag_api::event::FieldRole;
use chinwag_api::log::{Style, line};
use chinwag_base::{Core as _, Generation, Grant, Keypair, Lane, OverlayId, RequestId, Role};
use chinwag_crdt::Op;
use chinwag_gossip::{BatchId, Wait};
use chinwag_membership::{DisconnectCause, StoredMember};
use chinwag_node::{Input, Output, Recovered};
use chinwag_world::{Hosts, World as _};
use std::collections::BTreeSet;
use std::time::Duration;

const NAMES: [&str; 3] = ["ada", "bob", "cleo"];
const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const CLEO: usize = 2;

enum ScheduledEvent {
    Frame(NodeId, Lane, Vec<u8>),
    Fsynced(BatchId),
    /// The work that the driver does once a second.
    Second,
    /// The reporter's deadline for logging deferred lines.
    Flush,
}

/// Three nodes, each with a roster and a reporter that are called as the driver calls them.
struct World {
    hosts: Hosts<Node, ScheduledEvent>,
    rosters: Vec<Roster>,
    reporters: Vec<Reporter>,
    feeds: [WatchFeed; 3],
    flushes: [Option<Moment>; 3],
    links: BTreeSet<(usize, usize)>,
    /// Whether cleo is partitioned from ada and bob.
    is_cut: bool,
    /// The time for which all hosts have slept. Only their wall clocks count it.
    slept_ms: u64,
    requests: u64,
}

fn settings(host: usize) -> (chinwag_node::Config, chinwag_node::Identity) {
    let [root, ada] = [99, 1].map(|n| Keypair::from_secret([n; 32]));
    let admin = Grant::by_root(&root, ada.id(), Role::Admin);
    let keypair = Keypair::from_secret([host as u8 + 1; 32]);
    let id = keypair.id();
    let invited = Grant::by_admin(&ada, &admin, id, Role::Member).unwrap();
    let me = chinwag_node::Identity {
        keypair,
        grant: if host == 0 { admin.clone() } else { invited },
        name: NAMES[host].parse().unwrap(),
        generation: Generation::new(1),
        addresses: vec![format!("/ip4/127.0.0.1/tcp/100{host}").parse().unwrap()],
        host: None,
        tags: Default::default(),
    };
    let config = chinwag_node::Config {
        membership: chinwag_membership::Config::new(OverlayId::of_root(&root.id())),
        gossip: Default::default(),
        dht: Default::default(),
        verifier: Default::default(),
        decode_manifest: |_| None,
    };
    (config, me)
}

impl World {
    /// Creates a converged overlay that ada has founded, and that bob and cleo have joined.
    fn new() -> Self {
        let mut world = World {
            hosts: Hosts::new(1, 0..0),
            rosters: Vec::new(),
            reporters: Vec::new(),
            feeds: Default::default(),
            flushes: [None; 3],
            links: BTreeSet::new(),
            is_cut: false,
            slept_ms: 0,
            requests: 0,
        };

        for host in 0..NAMES.len() {
            let (config, me) = settings(host);
            let id = me.keypair.id();
            let node = Node::new(config, me, Default::default(), host as u64, world.hosts.now());
            let mut reporter = Reporter::new(EventSink::in_memory(), false);
            reporter.start(node.membership(), &LastSeen::default());
            world.rosters.push(Roster::new(node.membership(), LastSeen::default(), Default::default()));
            world.reporters.push(reporter);
            world.hosts.add(id);
            world.start(host, node);
            world.on_event(host, ScheduledEvent::Second);
            if host > 0 {
                world.connect(0, host);
            }
            world.run(20 * SECOND);
        }
        world
    }

    /// Kills a host, and starts it again with the stored records of the others.
    fn restart(&mut self, host: usize) {
        let old = self.hosts.core(host).unwrap().membership();
        let mut recovered = Recovered::default();
        for other in (0..NAMES.len()).filter(|other| *other != host) {
            let record = old.record_of(&self.hosts.id(other)).unwrap().clone();
            // The file isn't written at each return, so this time may be out of date.
            recovered.members.members.push(StoredMember { record, offline_for: 2 * SECOND });
            self.links.remove(&(host, other));
        }
        let (config, mut me) = settings(host);
        me.generation = Generation::new(self.hosts.now().as_millis());
        let mut reporter = Reporter::new(EventSink::in_memory(), false);
        let last_seen = std::mem::take(self.rosters[host].last_seen_mut());
        let mut node = Node::new(config, me, recovered, 0, self.hosts.now());
        for sighting in last_seen.stored_sightings() {
            node.handle(self.hosts.now(), sighting.into());
        }
        reporter.start(node.membership(), &last_seen);
        self.rosters[host] = Roster::new(node.membership(), last_seen, Default::default());
        self.reporters[host] = reporter;
        self.start(host, node);
        self.on_event(host, ScheduledEvent::Second);
    }

    fn wall(&self) -> WallTime {
        WallTime::from_unix_ms(1_800_000_000_000 + self.slept_ms + self.hosts.now().as_millis())
    }

    fn is_reachable(&self, one: usize, other: usize) -> bool {
        !self.is_cut || one != CLEO && other != CLEO
    }

    fn connect(&mut self, one: usize, other: usize) {
        if self.links.insert((one, other)) {
            // Reports a disconnect first, as the transport does when a new connection replaces a half-open
            // one.
            if !self.links.insert((other, one)) {
                self.handle(
                    other,
                    Input::Disconnected { peer: self.hosts.id(one), reason: DisconnectCause::Local },
                );
            }
            for (host, peer) in [(one, other), (other, one)] {
                let grant = Box::new(self.hosts.core(peer).unwrap().membership().record().grant().clone());
                self.handle(host, Input::Connected { peer: self.hosts.id(peer), grant });
            }
        }
    }

    fn set(&mut self, host: usize, key: &str, value: &str) {
        let value = value.as_bytes().to_vec().try_into().unwrap();
        self.write(host, vec![Op::Set { key: key.parse().unwrap(), value }]);
    }

    fn write(&mut self, host: usize, ops: Vec<Op>) {
        self.requests += 1;
        let request = RequestId(self.requests);
        self.handle(
            host,
            chinwag_gossip::Input::Write {
                request,
                ops,
                wait: Wait::Local,
                wait_until: None,
                has_undo: false,
            }
            .into(),
        );
    }

    /// The events of a host's default log since a time.
    fn events(&self, host: usize, since: WallTime) -> Vec<NodeEvent> {
        let mut events = self.reporters[host].events.backlog(Level::Info);
        events.retain(|event| event.at_unix_ms >= since.unix_ms());
        events
    }

    /// [`World::events`] as text, without times and padding.
    fn lines(&self, host: usize, since: WallTime) -> Vec<String> {
        let words = |event: &NodeEvent| {
            line(event, Style::default()).split_whitespace().skip(2).collect::<Vec<_>>().join(" ")
        };
        self.events(host, since).iter().map(words).collect()
    }

    /// Checks that the log has lines with these beginnings, in this order.
    #[track_caller]
    fn assert_logs(&self, host: usize, since: WallTime, expected: &[&str]) {
        let lines = self.lines(host, since);
        let mut rest = lines.iter();
        for start in expected {
            assert!(rest.any(|line| line.starts_with(start)), "{} lacks {start:?}: {lines:#?}", NAMES[host]);
        }
    }

    fn flush(&mut self, host: usize) {
        let now = self.hosts.now();
        let wall = self.wall();
        self.reporters[host].flush(now, || wall, self.hosts.core(host).unwrap(), self.rosters[host].names());
        let due = self.reporters[host].next_deadline();
        if std::mem::replace(&mut self.flushes[host], due) != due {
            due.into_iter().for_each(|due| self.hosts.put(due, host, ScheduledEvent::Flush));
        }
    }
}

impl chinwag_world::World for World {
    type Core = Node;
    type Event = ScheduledEvent;

    fn hosts(&mut self) -> &mut Hosts<Node, ScheduledEvent> {
        &mut self.hosts
    }

    fn handle(&mut self, host: usize, input: Input) {
        self.feed(host, input);
        self.perform_all(host);
        self.flush(host);
    }

    fn perform(&mut self, host: usize, output: Output) {
        let now = self.hosts.now();
        let wall = self.wall();
        match output {
            Output::Send { to, lane, bytes, .. } => {
                let to = self.hosts.host_of(&to).unwrap();
                if self.links.contains(&(host, to)) && self.is_reachable(host, to) {
                    self.hosts.put(now + 2 * MS, to, ScheduledEvent::Frame(self.hosts.id(host), lane, bytes));
                }
            }
            Output::Persist { batch, .. } => {
                self.hosts.put(now + 5 * MS, host, ScheduledEvent::Fsynced(batch))
            }
            Output::Checkpoint { .. } => self.feed(host, chinwag_gossip::Input::Checkpointed.into()),
            Output::Dial { peer, .. } => match self.hosts.host_of(&peer).unwrap() {
                to if self.is_reachable(host, to) => self.connect(host, to),
                _ => {
                    let why = chinwag_membership::DialFailure::TimedOut;
                    self.feed(host, chinwag_membership::Input::DialFailed { peer, why }.into());
                }
            },
            Output::Close { peer } => {
                let was_open = self.links.remove(&(host, self.hosts.host_of(&peer).unwrap()));
                if was_open {
                    self.feed(host, Input::Disconnected { peer, reason: DisconnectCause::Local });
                }
            }
            Output::Event(event) => {
                let node = self.hosts.core(host).unwrap();
                let roster = &mut self.rosters[host];
                roster.on_event(&event, node);
                let replica = node.gossip().replica();
                let seen =
                    self.feeds[host].on_event(wall, &event, replica, roster.names(), roster.join_time());
                self.reporters[host].on_event(now, wall, &event, &seen, node, roster);
            }
            _ => {}
        }
    }

    fn on_event(&mut self, host: usize, due: ScheduledEvent) {
        let now = self.hosts.now();
        let wall = self.wall();
        match due {
            ScheduledEvent::Frame(from, lane, bytes) => self.handle(host, Input::Frame { from, lane, bytes }),
            ScheduledEvent::Fsynced(batch) => {
                self.handle(host, chinwag_gossip::Input::Persisted { batch }.into())
            }
            ScheduledEvent::Second => {
                self.handle(host, Input::Wall(wall));
                let node = self.hosts.core(host).unwrap();
                self.rosters[host].last_seen_mut().sample(now, wall, node);
                self.reporters[host].on_second(now, wall, node, &mut self.rosters[host]);
                self.hosts.put(now + SECOND, host, ScheduledEvent::Second);
            }
            ScheduledEvent::Flush => self.flush(host),
        }
    }
}

#[test]
fn existing_members_log_a_joiner_as_joined_and_the_joiner_logs_them_as_alive() {
    let world = World::new();
    let start = WallTime::default();
    world.assert_logs(
        0,
        start,
        &["member.joined name=bob role=member invited_by=ada", "member.joined name=cleo"],
    );
    world.assert_logs(
        1,
        start,
        &["member.alive name=ada", "member.joined name=cleo role=member invited_by=ada"],
    );
    assert!(!world.lines(CLEO, start).concat().contains("member.joined"));
}

#[test]
fn a_write_logs_two_lines_on_each_member_and_never_its_value() {
    let mut world = World::new();
    let since = world.wall();
    let _debug = world.reporters[1].events.subscribe(Level::Trace, None);
    world.set(0, "pin", "secret");
    world.run(5 * SECOND);
    world.assert_logs(0, since, &["write.local key=pin op=set", "converged members=3/3 keys=1 digest="]);
    world.assert_logs(
        1,
        since,
        &["write.received key=pin op=set from=ada delay=", "converged members=3/3 keys=1"],
    );
    assert_eq!([0, 1, 2].map(|host| world.lines(host, since).len()), [2; 3]);
    let all = world.reporters[1].events.backlog(Level::Trace);
    let applied = all.iter().find(|event| event.is(EventKind::WriteApplied)).unwrap();
    assert!(
        applied.fields.keys().eq(["key", "origin", "dot", "age_ms", "path", "op", "from"]),
        "{applied:?}"
    );
    assert!(!format!("{all:?}").contains("secret"));
}

/// Partitions cleo from ada and bob for `lasts`, then heals the partition.
/// Meanwhile cleo makes five writes and the other two make four, and both sides write the key `note`.
fn partition(lasts: Duration) -> (World, WallTime) {
    let mut world = World::new();
    let since = world.wall();
    world.is_cut = true;
    world.run(SECOND);
    let writes =
        [(0, "a"), (0, "b"), (1, "c"), (1, "note"), (2, "note"), (2, "d"), (2, "e"), (2, "f"), (2, "g")];
    for (host, key) in writes {
        world.set(host, key, NAMES[host]);
        world.run(SECOND);
    }
    world.run(lasts - 10 * SECOND);
    world.is_cut = false;
    world.run(120 * SECOND);
    (world, since)
}

#[test]
fn each_member_logs_a_partition_its_sync_and_its_conflict() {
    for lasts in [20 * SECOND, 60 * SECOND] {
        let (world, since) = partition(lasts);
        let conflict = "conflict key=note shown=cleo also=bob try=\"chinwag get note --siblings\"";
        let converged = "converged members=3/3 keys=8";

        for host in [0, 1] {
            let received = "write.received key=g ";
            world.assert_logs(
                host,
                since,
                &["member.down name=cleo", "member.alive name=cleo away=", received, conflict, converged],
            );
        }

        for name in ["ada", "bob"] {
            let [missing, back] = ["down", "alive"].map(|state| format!("member.{state} name={name}"));
            world.assert_logs(CLEO, since, &[&missing, &back, converged]);
        }
        for key in ["a", "b", "c", "note"] {
            world.assert_logs(CLEO, since, &[&format!("write.received key={key} "), converged]);
        }
        world.assert_logs(CLEO, since, &[conflict, converged]);

        for host in 0..3 {
            let events = world.events(host, since);
            assert!(
                events.iter().all(|event| !event.fields.contains_key("connection")),
                "a cut refuses nothing"
            );
            let away: Vec<f64> =
                events.iter().filter_map(|event| event.fields.get("away_ms")?.as_f64()).collect();
            assert_eq!(away.len(), if host == CLEO { 2 } else { 1 }, "{events:#?}");
            let back = events.iter().rfind(|event| event.event == "member.alive").unwrap();
            let was_away = (back.at_unix_ms - since.unix_ms()) as f64;
            // The absence counts from the last frame, and each of two observers pings every two seconds.
            assert!(away.iter().all(|ms| (ms - was_away).abs() < 2_500.0), "{away:?} and {was_away}");
            assert_eq!(events.iter().filter(|event| event.event == "conflict").count(), 1);
        }
    }
}

#[test]
fn the_latest_writes_show_each_concurrent_value_with_its_own_writer() {
    let (world, _) = partition(20 * SECOND);
    for host in 0..3 {
        let gossip = world.hosts.core(host).unwrap().gossip();
        let writes = world.feeds[host].latest(usize::MAX, gossip, world.rosters[host].names()).writes;
        assert_eq!(writes.iter().filter(|write| write.key == "note").count(), 2);
        for write in writes {
            assert_eq!(write.what.value().unwrap().as_text(), Some(write.origin.as_str()), "{write:?}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn ten_thousand_writes_a_second_give_at_most_ten_lines_a_second_and_all_are_counted() {
    const SECONDS: u64 = 3;
    let mut world = World::new();
    let since = world.wall();

    // Two members write the same keys, so there are conflicts too.
    for n in 0..5_000 * SECONDS {
        [0, CLEO].into_iter().for_each(|host| world.set(host, &format!("k{}", n % 500), NAMES[host]));
        world.run(Duration::from_micros(200));
    }
    world.run(5 * SECOND);

    for (host, name) in NAMES.into_iter().enumerate() {
        let events = world.events(host, since);
        let lines = world.lines(host, since);
        for window in events.windows(LOG_LINES_PER_SECOND_MAX + 1) {
            assert!(
                window[0].at_unix_ms + 1_000 <= window[LOG_LINES_PER_SECOND_MAX].at_unix_ms,
                "{lines:#?}"
            );
        }

        let writes = |event: &NodeEvent| match event.event.as_str() {
            "write.local" | "write.received" => 1,
            _ => ["local", "received"].iter().filter_map(|field| event.fields.get(*field)?.as_u64()).sum(),
        };
        assert_eq!(events.iter().map(writes).sum::<u64>(), 10_000 * SECONDS, "{name}: {lines:#?}");
        assert!(lines.iter().any(|line| line.starts_with("conflict")), "{name}: {lines:#?}");
        assert!(lines.last().unwrap().starts_with("converged members=3/3"), "{name}: {lines:#?}");
    }

    assert!(world.lines(1, since).iter().any(|line| line.starts_with("writes")
        && line.contains("from=ada,cleo keys=k")
        && line.ends_with(",…")));
}

/// Checks that the default log stays empty for `idle`: with all members alive, and then with one down.
fn assert_idle_overlay_logs_nothing(idle: Duration) {
    let mut world = World::new();
    world.set(0, "k", "v");
    for is_cut in [false, true] {
        world.is_cut = is_cut;
        world.run(120 * SECOND);
        let since = world.wall();
        world.run(idle);
        (0..3).for_each(|host| assert_eq!(world.lines(host, since), [""; 0], "{}", NAMES[host]));
    }
}

#[test]
fn an_idle_overlay_logs_nothing_for_a_minute() {
    assert_idle_overlay_logs_nothing(60 * SECOND);
}

#[test]
#[ignore = "slow"]
fn an_idle_overlay_logs_nothing_for_an_hour() {
    assert_idle_overlay_logs_nothing(3_600 * SECOND);
}

#[test]
fn conflicts_of_values_and_of_types_end_once_also_after_a_restart() {
    let mut world = World::new();
    let since = world.wall();
    world.is_cut = true;
    world.set(0, "note", "a");
    world.set(CLEO, "note", "c");
    world.set(0, "visits", "many");
    world.write(CLEO, vec![Op::Increment { key: "visits".parse().unwrap(), by: 1 }]);
    world.run(SECOND);
    world.is_cut = false;
    world.run(30 * SECOND);

    let events = world.reporters[1].events.clone();
    world.reporters[1] = Reporter::new(events, false);
    let ends = |world: &World| {
        [0, 1, 2].map(|host| world.lines(host, since).concat().matches("conflict.resolved").count())
    };
    assert_eq!(ends(&world), [0; 3]);

    world.set(0, "note", "both");
    world.write(
        0,
        vec![Op::Delete { key: "visits".parse().unwrap(), kind: Some(chinwag_crdt::Kind::Register) }],
    );
    world.run(5 * SECOND);
    assert_eq!(ends(&world), [2; 3]);
}

#[test]
fn warnings_about_a_peer_end_only_on_evidence() {
    let mut world = World::new();
    let since = world.wall();
    world.is_cut = true;
    world.set(0, "k", "v");
    world.run(SECOND);
    let id = world.hosts.id(CLEO);
    for warning in [
        LogEvent::ClockAhead { peer: "cleo".into(), ahead_ms: 900, id },
        LogEvent::SyncStuck { peer: "cleo".into(), they_lack: 1, we_lack: 0, lasted_ms: SECOND, id },
    ] {
        world.reporters[0].events.emit_at(since, warning);
    }
    world.run(30 * SECOND);
    assert_eq!(world.reporters[0].events.open_warnings().len(), 2);
    world.is_cut = false;
    world.run(60 * SECOND);
    world.set(CLEO, "k", "w");
    world.run(2 * SECOND);
    world.assert_logs(0, since, &["sync.resumed peer=cleo", "write.received", "clock.corrected peer=cleo"]);
    assert_eq!(world.reporters[0].events.open_warnings(), []);
}

#[test]
fn a_member_that_went_during_a_sleep_is_not_dated_to_the_morning() {
    for slept_ms in [0, 8 * 3_600_000] {
        let mut world = World::new();
        let evening = world.wall();
        world.is_cut = true;
        world.run(2 * SECOND);
        world.slept_ms = slept_ms;
        world.run(30 * SECOND);
        for (host, other) in [(0, CLEO), (CLEO, 0)] {
            let seen = world.hosts.core(host).unwrap().gossip().kept(world.hosts.id(other)).last_seen();
            let seen = seen.unwrap().unix_ms();
            assert!(seen.abs_diff(evening.unix_ms()) < 3_000, "{seen} after {evening:?}");
            let down = world.lines(host, evening).into_iter().find(|line| line.starts_with("member.down"));
            assert_eq!(down.unwrap().contains("time=earlier"), slept_ms > 0);
        }
    }
}

#[test]
fn no_warning_ends_while_keys_or_members_may_be_missing() {
    let now = Moment::default();
    let ends_conflict = |node: &Node| {
        let conflict = Warning::Conflict("note".parse().unwrap());
        WarningResolver::default().line(WallTime::default(), conflict, node, &Names::default()).is_some()
    };
    let (config, me) = settings(0);
    let (mut node, build) = Node::without_state(config, me, Recovered::default(), 0, now);
    assert!(!ends_conflict(&node), "the state is still loading");
    node.recover(now, WallTime::default(), build(Default::default()));
    assert!(ends_conflict(&node));

    let mut without_key = Recovered::default();
    without_key.state.checkpoint.loss.is_incomplete = true;
    let mut without_members = Recovered::default();
    without_members.members.is_partial = true;
    for recovered in [without_key, without_members] {
        let (config, me) = settings(1);
        assert!(!ends_conflict(&Node::new(config, me, recovered, 0, now)));
    }
}

#[test]
fn a_member_that_was_never_seen_online_is_logged_by_its_name() {
    let mut world = World::new();
    let since = world.wall();
    // Like that of a newcomer, this reporter has had no event about cleo.
    world.reporters[1] = Reporter::new(EventSink::in_memory(), false);
    let membership = world.hosts.core(1).unwrap().membership();
    world.rosters[1] = Roster::new(membership, LastSeen::default(), Default::default());
    world.is_cut = true;
    world.run(20 * SECOND);
    world.assert_logs(1, since, &["member.down name=cleo"]);
    assert!(!world.lines(1, since).concat().contains("12D3"));
}

#[test]
fn an_absence_has_no_warning_and_other_members_can_read_the_suspicion() {
    let mut world = World::new();
    let since = world.wall();
    world.is_cut = true;
    world.run(20 * SECOND);

    let events = world.events(0, since);
    assert!(events.iter().any(|event| event.is(EventKind::MemberDown)));
    assert!(events.iter().all(|event| event.level == Level::Info), "{events:#?}");
    let suspicion = events.iter().find(|event| event.is(EventKind::MemberSuspect)).unwrap();
    assert!(crate::events::shared::is_shared(suspicion.level, &suspicion.event));
}

#[test]
fn a_removal_that_loses_to_a_concurrent_add_is_logged_as_a_removal() {
    let mut world = World::new();
    let key = || "list".parse().unwrap();
    let element = || b"milk".to_vec().try_into().unwrap();
    world.write(0, vec![Op::Add { key: key(), element: element() }]);
    world.run(SECOND);
    let since = world.wall();
    world.is_cut = true;
    world.write(0, vec![Op::Add { key: key(), element: element() }]);
    world.write(CLEO, vec![Op::Remove { key: key(), element: element() }]);
    world.run(SECOND);
    world.is_cut = false;
    world.run(30 * SECOND);
    world.assert_logs(
        0,
        since,
        &["write.local key=list op=sadd unchanged=true", "write.received key=list op=srem from=cleo"],
    );
    let lines = world.lines(0, since);
    assert!(lines.iter().any(|line| line.ends_with("by=anti-entropy unchanged=true")), "{lines:#?}");
}

#[test]
fn a_delete_is_logged_as_survived_only_if_a_concurrent_write_keeps_the_key() {
    let mut world = World::new();
    let delete = |key: &str| Op::Delete { key: key.parse().unwrap(), kind: None };
    let increment = || Op::Increment { key: "count".parse().unwrap(), by: 1 };
    for key in ["rewritten", "twice", "once"] {
        world.set(0, key, "old");
    }
    world.write(0, vec![increment()]);
    world.run(2 * SECOND);

    world.is_cut = true;
    world.write(0, ["rewritten", "twice", "once", "count"].map(delete).into());
    world.set(CLEO, "rewritten", "new");
    world.write(CLEO, vec![delete("twice"), increment()]);
    world.run(20 * SECOND);
    let since = world.wall();
    world.is_cut = false;
    world.run(60 * SECOND);

    let mut receipts = world.events(CLEO, since);
    receipts.retain(|event| event.is(EventKind::WriteReceived));
    let outcomes = receipts.iter().map(|event| {
        let has = |field| event.fields.contains_key(field);
        (event.text(FieldRole::Subject).unwrap(), has("unchanged"), has("survives"))
    });
    assert_eq!(
        Vec::from_iter(outcomes),
        [("rewritten", true, true), ("twice", true, false), ("once", false, false), ("count", false, true)]
    );
}

#[test]
fn a_delete_that_has_lost_keeps_its_line_among_many_missed_writes() {
    let mut world = World::new();
    world.set(0, "doomed", "old");
    world.run(2 * SECOND);

    world.is_cut = true;
    world.set(CLEO, "doomed", "new");
    for n in 0..20 {
        world.set(0, &format!("k{n}"), "v");
    }
    world.write(0, vec![Op::Delete { key: "doomed".parse().unwrap(), kind: None }]);
    world.run(20 * SECOND);
    let since = world.wall();
    world.is_cut = false;
    world.run(60 * SECOND);

    let events = world.events(CLEO, since);
    assert!(events.iter().any(|event| event.is(EventKind::Writes)));
    assert!(events.iter().any(|event| event.fields.contains_key("survives")), "{events:#?}");
}

#[test]
fn an_eviction_with_the_root_code_is_by_root() {
    let mut world = World::new();
    let since = world.wall();
    let root = Keypair::from_secret([99; 32]).id();
    let evicted = Membership::Evicted { id: world.hosts.id(CLEO), name: "cleo".parse().unwrap(), by: root };
    world.perform(0, Output::Event(Event::Membership(evicted)));
    assert_eq!(world.lines(0, since), ["member.evicted name=cleo by=root"]);
}

#[test]
fn a_member_that_has_restarted_during_a_cut_returns_once() {
    let mut world = World::new();
    let since = world.wall();
    world.is_cut = true;
    world.run(20 * SECOND);
    // The first frame of the new process arrives before its record.
    for generation in [1, 2].map(Generation::new) {
        let id = world.hosts.id(CLEO);
        let incarnation = chinwag_base::Incarnation::new(1);
        let alive = Membership::Alive { id, name: "cleo".parse().unwrap(), generation, incarnation };
        world.perform(0, Output::Event(Event::Membership(alive)));
    }
    assert_eq!(world.lines(0, since).concat().matches("member.alive").count(), 1);
}

#[test]
fn a_start_logs_the_members_that_it_does_not_reach_once() {
    for (is_cut, expected) in [(false, vec![]), (true, vec!["member.unreached missing=ada,bob"])] {
        let mut world = World::new();
        world.is_cut = is_cut;
        world.restart(CLEO);
        world.run(20 * SECOND);
        let mut lines = world.lines(CLEO, WallTime::default());
        lines.retain(|line| line.starts_with("member.unreached") || line.starts_with("member.down"));
        assert_eq!(lines, expected);
    }
}

#[tokio::test]
async fn after_a_crash_a_member_was_last_seen_no_earlier_than_its_write() {
    let dir = tempfile::tempdir().unwrap();
    let open = || LastSeen::open(dir.path().join("last-seen"));
    let mut world = World::new();
    let cleo = world.hosts.id(CLEO);
    *world.rosters[0].last_seen_mut() = open();
    world.run(10 * SECOND);
    let written = world.wall().unix_ms();
    world.set(CLEO, "k", "v");
    // Another thread writes the file, in real time.
    while open().sampled_unix_ms(&cleo) < Some(written) {
        assert!(world.wall().unix_ms() < written + 500_000, "only the save of an idle daemon is left");
        world.run(SECOND);
        tokio::time::sleep(100 * MS).await;
    }
}

#[test]
fn only_a_lasting_refusal_of_a_member_gets_a_line_of_its_own() {
    use chinwag_net::transport::admission::RefusalReason::{Busy, Foreign, TooSlow};
    let world = World::new();
    let cleo = Some(world.hosts.id(CLEO));
    let stranger = Some(Keypair::from_secret([66; 32]).id());
    let refusals = [(cleo, TooSlow), (cleo, Busy), (stranger, Foreign), (None, Busy), (cleo, Foreign)];
    for (peer, why) in refusals {
        let node = world.hosts.core(0).unwrap();
        log_refusal(&world.reporters[0].events, peer, None, why, node, world.rosters[0].names());
    }

    let counts = world.reporters[0].events.counts();
    assert_eq!(counts[&EventKind::PeersRefused], 4);
    assert_eq!(counts[&EventKind::GrantRefused], 1);
}

#[test]
fn the_removal_of_an_expired_element_is_not_logged_but_a_delete_before_the_expiry_is() {
    let mut world = World::new();
    let key = || "list".parse().unwrap();
    for (element, ttl_ms) in [("milk", 3_000), ("salt", 3_600_000)] {
        let add = Op::Add { key: key(), element: element.as_bytes().to_vec().try_into().unwrap() };
        world.write(0, vec![Op::Leased { term: chinwag_crdt::LeaseDuration::Ms(ttl_ms), op: Box::new(add) }]);
    }
    world.run(2 * SECOND);
    let since = world.wall();
    world.run(20 * SECOND);
    for host in 0..NAMES.len() {
        assert_eq!(world.hosts.core(host).unwrap().gossip().replica().expired().count(), 0);
        assert_eq!(world.lines(host, since), [""; 0]);
    }

    world.write(0, vec![Op::Delete { key: key(), kind: None }]);
    world.run(2 * SECOND);
    world.assert_logs(CLEO, since, &["write.received key=list op=del from=ada", "converged members"]);
}

#[test]
fn a_member_that_a_power_cut_has_ended_is_down_once_and_no_figure_is_invented() {
    let mut world = World::new();
    let member_lines = |world: &World| {
        let lines = world.lines(0, WallTime::default()).into_iter();
        Vec::from_iter(lines.filter(|line| line.starts_with("member.")))
    };
    world.is_cut = true;
    world.restart(0);
    world.restart(1);
    world.run(60 * SECOND);
    let down = "member.down name=cleo time=earlier before_start=true";
    assert_eq!(member_lines(&world), ["member.alive name=bob", down]);

    world.restart(0);
    world.run(60 * SECOND);
    assert_eq!(member_lines(&world), ["member.alive name=bob"]);
}

#[test]
fn each_absence_has_one_line_however_many_verdicts_arrive() {
    let mut world = World::new();
    for _ in 0..2 {
        let since = world.wall();
        world.is_cut = true;
        world.run(20 * SECOND);
        let again = Membership::Down {
            id: world.hosts.id(CLEO),
            name: "cleo".parse().unwrap(),
            generation: Generation::new(1),
            incarnation: chinwag_base::Incarnation::new(9),
            by: world.hosts.id(1),
            phi: 8.0,
            unverified: false,
        };
        world.perform(0, Output::Event(Event::Membership(again)));
        world.is_cut = false;
        world.run(60 * SECOND);
        assert_eq!(world.lines(0, since).concat().matches("member.down").count(), 1);
    }
}

/// cleo is offline, and ada has made so many writes that the rate limit defers her `converged.online`.
/// Also returns the time of the first write.
fn agreement_deferred_without_cleo() -> (World, WallTime) {
    let mut world = World::new();
    world.is_cut = true;
    world.run(30 * SECOND);
    let since = world.wall();
    for n in 0..50 {
        world.set(0, &format!("k{n}"), "v");
    }
    world.run(SECOND / 2);

    (world, since)
}

#[test]
fn no_member_is_logged_as_missing_after_its_return() {
    let (mut world, since) = agreement_deferred_without_cleo();

    world.is_cut = false;
    world.connect(0, CLEO);
    let is_return = |line: &String| line.starts_with("member.alive name=cleo");
    world.run_until(SECOND / 4, "cleo is back", |world| world.lines(0, since).iter().any(is_return));
    // She doesn't get the writes yet, so no new agreement replaces the deferred one.
    world.is_cut = true;
    world.run(SECOND);

    let lines = world.lines(0, since);
    let mut after_return = lines.iter().skip_while(|line| !is_return(line));
    assert!(!after_return.any(|line| line.contains("missing=cleo")), "{lines:#?}");
}

/// cleo's missed writes and her conflict use up the rate limit, so even the agreement that ends her absence is deferred.
#[test]
fn a_deferred_agreement_after_an_absence_is_dropped_at_the_next_write() {
    let mut world = World::new();
    world.is_cut = true;
    for n in 0..12 {
        world.set(0, &format!("k{n}"), "v");
    }
    world.run(30 * SECOND);
    world.set(CLEO, "k0", "other");
    world.run(2 * SECOND);
    let since = world.wall();
    world.is_cut = false;
    let is_converged = |world: &World| world.hosts.core(CLEO).unwrap().gossip().is_converged();
    world.run_until(60 * SECOND, "cleo has caught up", is_converged);

    world.is_cut = true;
    world.set(CLEO, "later", "v");
    world.run(3 * SECOND);
    world.assert_logs(CLEO, since, &["write.received", "write.local key=later"]);
    let lines = world.lines(CLEO, since);
    assert!(!lines.iter().any(|line| line.starts_with("converged")), "{lines:#?}");
}

/// While a member is offline, no `Diverged` follows a write. And a service has no line of a key.
#[test]
fn a_deferred_agreement_of_the_online_members_is_dropped_at_a_write_to_a_service() {
    let (mut world, since) = agreement_deferred_without_cleo();

    // bob doesn't get the write, so no new agreement replaces the deferred one.
    world.links.remove(&(0, 1));
    world.set(0, "_services/ada/web", "{}");
    world.run(SECOND * 3 / 4);
    world.assert_logs(0, since, &["writes"]);
    let lines = world.lines(0, since);
    assert!(!lines.iter().any(|line| line.starts_with("converged")), "{lines:#?}");
}

#[test]
fn a_brief_stall_is_not_in_the_default_log() {
    let mut world = World::new();
    let since = world.wall();
    for ms in [400, 2_000] {
        world.perform(0, Output::Event(Event::Membership(Membership::SelfStalled { ms, is_sleep: false })));
    }
    assert_eq!(world.lines(0, since), ["self.stalled lasted=2s"]);
}

#[test]
fn the_default_log_has_no_suspicion_of_a_member_that_went_during_a_sleep() {
    let mut world = World::new();
    world.is_cut = true;
    world.slept_ms = 3_600_000;
    let morning = world.wall();
    world.handle(CLEO, chinwag_membership::Input::Suspended { lasted: 3_600 * SECOND }.into());
    world.run(30 * SECOND);
    world.assert_logs(CLEO, morning, &["self.slept", "member.down"]);
    assert!(!world.lines(CLEO, morning).concat().contains("member.suspect"));
    let all = world.reporters[CLEO].events.backlog(Level::Debug);
    assert!(
        all.iter().any(|event| event.is(EventKind::MemberSuspect) && event.fields["after_sleep"] == true)
    );
}

/// The line about a write that all have, after cleo has gone and ada has made the `later` writes.
fn known_line_after(later: Vec<Op>) -> String {
    let mut world = World::new();
    world.set(0, "todo", "milk");
    world.run(SECOND);
    let writes = world.hosts.core(0).unwrap().gossip().replica().clock().clone();
    world.is_cut = true;
    world.write(0, later);
    world.run(60 * SECOND);

    let since = world.wall();
    let cleo = world.hosts.id(CLEO);
    let unconfirmed = world.hosts.core(0).unwrap().gossip().shown(cleo).unconfirmed().unwrap();
    let known = Gossip::Known { writes, members: 3, behind: vec![(cleo, unconfirmed)], absent: vec![cleo] };
    world.perform(0, Output::Event(Event::Gossip(known)));
    world.lines(0, since).concat()
}

#[test]
fn a_member_that_is_behind_misses_named_keys_and_no_expired_value() {
    let set = |key: &str| Op::Set { key: key.parse().unwrap(), value: b"v".to_vec().try_into().unwrap() };
    let brief = || Op::Leased { term: chinwag_crdt::LeaseDuration::Ms(3_000), op: Box::new(set("lock")) };
    let line = known_line_after(vec![set("lunch"), brief()]);
    assert!(
        line.contains("keys=todo") && line.ends_with("behind=cleo unconfirmed=1 unconfirmed_keys=lunch"),
        "{line}"
    );
    let line = known_line_after(vec![brief()]);
    assert!(line.contains("offline=cleo") && !line.contains("behind"), "{line}");
}
