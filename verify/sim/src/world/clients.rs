//! Simulated clients: their requests to the nodes, and the answers.

use super::World;
use super::machine::Open;
use crate::checkers::ttl;
use crate::observation::{Answer, Fact, Host, Request};
use crate::plan::{WaitFor, Wish};
use chinwag_base::{Key, Moment, NodeId, RequestId, Value};
use chinwag_crdt::{Dot, Kind, Op, Read, Term};
use chinwag_dht::{Edit, Outcome, RecordKey, RecordOp};
use chinwag_gossip::Reply::Written;
use chinwag_gossip::Wait;
use chinwag_membership::Reply::Reach;
use chinwag_membership::{UnreachablePeer, UnreachableReason};
use chinwag_node::{Input, Node, Reply};
use rand::RngExt;
use std::sync::Arc;
use std::time::Duration;

/// How long a client waits for acknowledgements of other members.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// How long a client waits for the owners of a record.
const ASK_MAX: Duration = Duration::from_secs(5);
/// How long a final read waits: lossy streams may need several retries.
const READ_MAX: Duration = Duration::from_secs(15);
/// Fraction of writes whose token a client then awaits at another node.
const TOKENS: f64 = 0.2;

impl World {
    pub(super) fn next_request(&mut self) -> u64 {
        self.requests += 1;
        self.requests
    }

    /// Performs a client's write, if it is possible at this time.
    pub(crate) fn write(&mut self, host: Host, wishes: &[Wish], wait: WaitFor) {
        if self.serving(host).is_none() {
            return self.count("clients_without_a_daemon");
        }
        let number = self.next_request();
        let Some(node) = &self.machines[host.index()].node else { return };
        let mut ops: Vec<Op> = Vec::new();
        for (at, wish) in wishes.iter().enumerate() {
            let draw = self.rng.random::<u64>();
            // Two operations on one key in one write may contradict each other; that isn't tested here.
            if let Some(op) = op_of(node, *wish, &format!("{number}.{at}"), draw)
                && ops.iter().all(|other| other.key() != op.key())
            {
                ops.push(op);
            }
        }
        if ops.is_empty() {
            return self.count("clients_without_work");
        }
        self.ask_to_write(host, number, ops, wait);
    }

    /// Performs the given operations as one write.
    pub(crate) fn write_ops(&mut self, host: Host, ops: Vec<Op>, wait: WaitFor) {
        let number = self.next_request();
        if self.serving(host).is_some() {
            self.ask_to_write(host, number, ops, wait);
        }
    }

    fn ask_to_write(&mut self, host: Host, number: u64, ops: Vec<Op>, wait: WaitFor) {
        let request = Request(number);
        self.keys.extend(ops.iter().map(|op| op.key().clone()));
        self.observe(Fact::Asked { request, host, ops: Arc::from(ops.clone()) });
        self.machines[host.index()].open.insert(number, Open::Write(request, wait));
        self.count("writes");
        let wait = match wait {
            WaitFor::Local => Wait::Local,
            WaitFor::Majority => Wait::Majority,
            WaitFor::Online => Wait::Online,
            WaitFor::All => Wait::All,
        };
        // Every second client gives no timeout, so that its wait ends once the online members can't meet it.
        let wait_until =
            (wait != Wait::Local && number.is_multiple_of(2)).then(|| self.moment_of(host) + WAIT_MAX);
        self.give(host, chinwag_gossip::Input::Write { request: RequestId(number), ops, wait, wait_until });
    }

    /// Handles a node's answer to a request.
    pub(crate) fn answered(&mut self, host: Host, request: RequestId, reply: Reply, node: &Node) {
        let Some(open) = self.machines[host.index()].open.remove(&request.0) else { return };
        match (open, reply) {
            (Open::Write(request, wait), Reply::Gossip(Written(Ok(written)))) => {
                if written.met {
                    self.wait_met(host, request, wait, &written.token);
                }
                self.acknowledged(request, &written)
            }
            (Open::Write(request, _), Reply::Gossip(Written(Err(_)))) => {
                self.count("writes_refused");
                self.observe(Fact::Answered { request, answer: Answer::Refused });
            }
            (Open::Leave(leaving), Reply::Left(result)) => self.leave_answered(host, leaving, result),
            (Open::Reach { running }, Reply::Membership(Reach(Some(reached)))) => {
                self.called(host, running, &reached)
            }
            (Open::Await { request, token }, Reply::Visible(Some(told))) => {
                let holds = holds(node, &token);
                self.count(if told { "tokens_honoured" } else { "tokens_late" });
                self.observe(Fact::Awaited { host, request, told, holds });
            }
            (Open::Put(request), Reply::Dht(reply)) => {
                let stored = matches!(reply.result, Ok(Outcome::Stored { .. }));
                self.count(if stored { "puts_stored" } else { "puts_failed" });
                self.observe(Fact::RecordAnswered { request, stored });
            }
            (Open::Read(key), Reply::Dht(reply)) => {
                let elements = match &reply.result {
                    Ok(Outcome::Found(None)) => Some(Vec::new()),
                    Ok(Outcome::Found(Some(record))) => Some(elements(record)),
                    _ => None,
                };
                self.count("records_read");
                self.observe(Fact::RecordShown { host, key, elements });
            }
            _ => {}
        }
    }

    fn acknowledged(&mut self, request: Request, written: &chinwag_gossip::Written) {
        let disks = self.honest().map(|machine| &machine.disk);
        // A hostile member counts as a holder if it says so.
        let durable_on =
            disks.filter(|disk| disk.holds_all(&written.token)).count() + self.plan.hostile.len();
        for dot in &written.token {
            self.written.insert(*dot, request);
        }
        self.count(if written.met { "writes_acknowledged" } else { "waits_not_met" });
        let answer = Answer::Written { holders: written.holders, durable_on, met: written.met };
        self.observe(Fact::Answered { request, answer });
        if self.rng.random_bool(TOKENS) {
            self.take_token(request, written.token.clone());
        }
    }

    /// Awaits a token at another node.
    fn take_token(&mut self, request: Request, token: Vec<Dot>) {
        let running: Vec<Host> = self.hosts().filter(|host| self.machines[host.index()].serves()).collect();
        if running.is_empty() {
            return;
        }
        let host = running[self.rng.random_range(0..running.len())];
        let number = self.next_request();
        self.machines[host.index()].open.insert(number, Open::Await { request, token: token.clone() });
        let until: Moment = self.moment_of(host) + ASK_MAX;
        self.give(host, Input::Await { request: RequestId(number), token, until });
    }

    /// Adds an element to a record.
    pub(crate) fn put(&mut self, host: Host, record: u32) {
        if !self.machines[host.index()].runs() {
            return self.count("clients_without_a_daemon");
        }
        let number = self.next_request();
        let (request, key, element) = (Request(number), key("rec", record), value(&number.to_string()));
        let fact = Fact::RecordAsked { request, host, key: key.clone(), element: element.clone() };
        self.observe(fact);
        self.machines[host.index()].open.insert(number, Open::Put(request));
        self.count("puts");
        let ask = RecordOp::Put { key, edit: Edit::Add(element), expires: None, quorum: None };
        self.ask(host, number, ask, ASK_MAX);
    }

    /// Deletes a record.
    pub(crate) fn delete_record(&mut self, host: Host, record: u32) {
        if !self.machines[host.index()].runs() {
            return self.count("clients_without_a_daemon");
        }
        let number = self.next_request();
        let (request, key) = (Request(number), key("rec", record));
        self.observe(Fact::RecordDeleteAsked { request, key: key.clone() });
        self.machines[host.index()].open.insert(number, Open::Put(request));
        self.count("record_deletes");
        self.ask(
            host,
            number,
            RecordOp::Put { key, edit: Edit::Delete, expires: None, quorum: None },
            ASK_MAX,
        );
    }

    /// Makes a reach call from a running host.
    pub(crate) fn call_roll(&mut self) {
        let running = self.running();
        if running.is_empty() {
            return;
        }
        let host = running[self.rng.random_range(0..running.len())];
        let number = self.next_request();
        self.machines[host.index()].open.insert(number, Open::Reach { running: running.len() });
        self.give(host, chinwag_membership::Input::Reach { request: RequestId(number) });
    }

    fn called(&mut self, host: Host, running: usize, reached: &chinwag_membership::ReachResult) {
        let runs = |id: &NodeId| self.host_of(id).is_some_and(|host| self.machines[host.index()].runs());
        let answered = reached.reports.len();
        let unheard = reached.reports.iter().flat_map(|(report, _)| &report.unreachable);
        // With datagram loss, all pings to a peer may be lost.
        let counts = |unheard: &&UnreachablePeer| {
            unheard.why != UnreachableReason::Silent || self.plan.network.loss == 0.0
        };
        let unheard = unheard.filter(|unheard| runs(&unheard.id)).filter(counts).count();
        self.observe(Fact::Called { host, running, answered, unheard });
    }

    /// Reads a record through a node.
    pub(crate) fn read_record(&mut self, host: Host, key: Key) {
        let number = self.next_request();
        self.machines[host.index()].open.insert(number, Open::Read(key.clone()));
        self.ask(host, number, RecordOp::Get { key: RecordKey::Cell(key), quorum: None }, READ_MAX);
    }

    fn ask(&mut self, host: Host, number: u64, ask: RecordOp, at_most: Duration) {
        let until = self.moment_of(host) + at_most;
        self.give(host, chinwag_dht::Input::Request { request: RequestId(number), op: ask, until });
    }
}

/// Whether a node's clock covers these writes.
fn holds(node: &Node, token: &[Dot]) -> bool {
    let replica = node.gossip().replica();
    token.iter().all(|dot| replica.clock().covers(*dot))
}

/// The elements of a record that is a set.
pub(crate) fn elements(record: &chinwag_dht::Record) -> Vec<Value> {
    match &record.content {
        chinwag_dht::Content::Cell(cell) => match cell.read() {
            Some(Read::Set(elements)) => elements,
            _ => Vec::new(),
        },
        chinwag_dht::Content::Blob(_) => Vec::new(),
    }
}

/// The operation for a wish at this node; `None` if there is nothing to delete, remove or reset.
fn op_of(node: &Node, wish: Wish, name: &str, draw: u64) -> Option<Op> {
    let replica = node.gossip().replica();
    Some(match wish {
        Wish::Set(k) if draw.is_multiple_of(RARE) => {
            let term = if draw & 1 << 20 == 0 { Term::Ms(500 + draw % 4_000) } else { Term::Ephemeral };
            let op = Op::Set { key: place("lent", k), value: value(name) };
            Op::Leased { term, op: Box::new(op) }
        }
        Wish::Set(k) if draw % RARE == 1 => {
            let key = place("flag", k);
            match replica.get(&key) {
                Some(_) => Op::Disable { key },
                None => Op::Enable { key },
            }
        }
        Wish::Set(k) if draw % RARE == 2 => {
            let map = key("map", k);
            match replica.kinds(&map)[..] {
                [Kind::Map] if draw & 3 << 20 == 0 => Op::Delete { key: map, kind: Some(Kind::Map) },
                _ => {
                    let field =
                        map.field(&format!("f{}", draw >> 32 & 3)).expect("a field, because it is letters");
                    Op::Set { key: field, value: value(name) }
                }
            }
        }
        Wish::Set(k) => Op::Set { key: place("reg", k), value: value(name) },
        Wish::Ttl(ms) => {
            let key = format!("{}/{name}", ttl::NAMESPACE).parse().expect("a key, because it is short");
            Op::Leased { term: Term::Ms(ms), op: Box::new(Op::Set { key, value: value(name) }) }
        }
        Wish::Delete(k) => {
            let key = place("reg", k);
            replica.get(&key)?;
            Op::Delete { key, kind: Some(Kind::Register) }
        }
        Wish::Add(k) => Op::Add { key: place("set", k), element: value(name) },
        Wish::Remove(k) => {
            let key = place("set", k);
            let Some(Read::Set(elements)) = replica.get(&key) else { return None };
            let element = elements.get(draw as usize % elements.len().max(1))?.clone();
            Op::Remove { key, element }
        }
        Wish::Increment(k) => Op::Increment { key: place("count", k), by: 1 + (draw % 1_000) as i64 },
        Wish::Tally(k) => Op::Increment { key: place("tally", k), by: (draw % 2_001) as i64 - 1_000 },
        Wish::ResetTally(k) => {
            let key = place("tally", k);
            replica.get(&key)?;
            Op::Delete { key, kind: Some(Kind::Counter) }
        }
    })
}

/// One in this many writes is a lease, a flag or a field of a larger map.
const RARE: u64 = 16;

/// Puts every third key into a map, which must make no difference to the rules of each kind.
fn place(namespace: &str, number: u32) -> Key {
    let root = key(namespace, number);
    match number % 3 {
        2 => root.field("f").expect("a field, because it is a letter"),
        _ => root,
    }
}

pub(crate) fn key(namespace: &str, number: u32) -> Key {
    format!("{namespace}/{number}").parse().expect("a key, because it is letters, a slash and digits")
}

fn value(text: &str) -> Value {
    Value::new(text.as_bytes()).expect("a value, because it is a few digits")
}
