//! Simulated clients: their requests to the nodes, and the answers.

use super::World;
use super::open_request::OpenRequest;
use super::record_values::siblings;
use crate::checkers::{decisions, imports, ttl};
use crate::observation::{Answer, Fact, Host, Request};
use crate::plan::{PlannedOp, WaitFor};
use chinwag_base::{Key, Moment, NodeId, RequestId, Value};
use chinwag_crdt::{Condition, CounterBase, Dot, KeyContent, Kind, LeaseDuration, Op};
use chinwag_dht::{Content, DhtError, Edit, Outcome, RecordKey, RecordOp};
use chinwag_gossip::Reply::{Barrier, Written};
use chinwag_gossip::{BarrierPurpose, Wait};
use chinwag_membership::ReachResult;
use chinwag_membership::Reply::Reach;
use chinwag_membership::{UnreachablePeer, UnreachableReason};
use chinwag_node::{Input, Node, Reply};
use rand::RngExt;
use std::sync::Arc;
use std::time::Duration;

/// A client's timeout for acknowledgements of other members.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// A client's timeout for a DHT operation, or for a node to apply the write behind a token.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of a final read: lossy streams may need several retries.
const READ_TIMEOUT: Duration = Duration::from_secs(15);
/// Fraction of writes whose token a client then awaits at another node.
const AWAITED_TOKEN_SHARE: f64 = 0.2;

impl World {
    pub(super) fn next_request(&mut self) -> u64 {
        self.requests += 1;
        self.requests
    }

    /// Performs a client's write, if it is possible at this time.
    pub(crate) fn write(&mut self, host: Host, planned_ops: &[PlannedOp], wait: WaitFor) {
        if self.serving_node(host).is_none() {
            return self.count("clients_without_a_daemon");
        }
        let number = self.next_request();
        let Some(node) = &self.machines[host.index()].node else { return };
        let mut ops: Vec<Op> = Vec::new();
        for (at, planned) in planned_ops.iter().enumerate() {
            let draw = self.rng.random::<u64>();
            // Two operations on one key in one write may contradict each other; that isn't tested here.
            if let Some(op) = resolve_op(node, *planned, &format!("{number}.{at}"), draw)
                && ops.iter().all(|other| other.key() != op.key())
            {
                ops.push(op);
            }
        }
        if ops.is_empty() {
            return self.count("writes_without_ops");
        }
        self.submit_write(host, number, ops, wait);
    }

    /// Performs the given operations as one write.
    pub(crate) fn write_ops(&mut self, host: Host, ops: Vec<Op>, wait: WaitFor) {
        let number = self.next_request();
        if self.serving_node(host).is_some() {
            self.submit_write(host, number, ops, wait);
        }
    }

    /// Lets a client set the key of a choice if it is absent, in the two steps that the daemon takes.
    pub(crate) fn set_default(&mut self, host: Host, choice: u32) {
        let Some(node) = self.serving_node(host) else { return self.count("clients_without_a_daemon") };
        let membership = node.membership();
        let is_alone = !membership.connected().any(|peer| {
            let member = membership.member(self.moment_of(host), &peer);
            member.is_some_and(|member| member.state.is_online() && !member.is_silent)
        });
        let members = membership.records().filter_map(|record| self.host_of(&record.id())).collect();
        let key = key(decisions::NAMESPACE, choice);
        self.observe(Fact::DecisionAsked { host, key: key.clone(), is_alone, members });

        let number = self.next_request();
        let set = Op::Set { key, value: value(&number.to_string()) };
        let op = Op::If { condition: Condition::Absent, op: Box::new(set) };
        self.enter_barrier(host, number, BarrierPurpose::Decision, OpenRequest::Barrier(op));
    }

    /// Lets a client delete the key of a choice, in the two steps that the daemon takes.
    pub(crate) fn remove_choice(&mut self, host: Host, choice: u32) {
        if self.serving_node(host).is_none() {
            return self.count("clients_without_a_daemon");
        }
        let number = self.next_request();
        let open = OpenRequest::RemovalBarrier(key(decisions::NAMESPACE, choice));
        self.enter_barrier(host, number, BarrierPurpose::Removal, open);
    }

    fn enter_barrier(&mut self, host: Host, number: u64, purpose: BarrierPurpose, open: OpenRequest) {
        self.machines[host.index()].open.insert(number, open);
        let until = self.moment_of(host) + WAIT_TIMEOUT;
        self.feed(host, chinwag_gossip::Input::Barrier { request: RequestId(number), purpose, until });
    }

    fn submit_write(&mut self, host: Host, number: u64, ops: Vec<Op>, wait: WaitFor) {
        let request = Request(number);
        self.keys.extend(ops.iter().map(|op| op.key().clone()));
        self.observe(Fact::WriteRequested { request, host, ops: Arc::from(ops.clone()) });
        self.machines[host.index()].open.insert(number, OpenRequest::Write(request, wait));
        self.count("writes");
        if wait == WaitFor::Online {
            self.observe(Fact::OnlineWaitBegan { request, host });
        } else if wait == WaitFor::All {
            self.observe(Fact::FullWaitBegan { request, host });
        }
        let wait = match wait {
            WaitFor::Local => Wait::Local,
            WaitFor::Majority => Wait::Majority,
            WaitFor::Online => Wait::Online,
            WaitFor::All => Wait::All,
        };
        let wait_until =
            (wait != Wait::Local && has_timeout(request)).then(|| self.moment_of(host) + WAIT_TIMEOUT);
        let has_undo = number.is_multiple_of(2)
            && ops.iter().any(|op| matches!(op.bare(), chinwag_crdt::Op::Delete { .. }));
        self.feed(
            host,
            chinwag_gossip::Input::Write { request: RequestId(number), ops, wait, wait_until, has_undo },
        );
    }

    /// Handles a node's answer to a request.
    pub(crate) fn on_reply(&mut self, host: Host, request: RequestId, reply: Reply, node: &Node) {
        let Some(open) = self.machines[host.index()].open.remove(&request.0) else { return };
        match (open, reply) {
            (OpenRequest::Write(request, wait), Reply::Gossip(Written(Ok(written)))) => {
                if written.met {
                    self.on_wait_met(host, request, wait, &written.token);
                }
                if wait == WaitFor::All {
                    let lacking = written.lacking.iter().filter_map(|id| self.host_of(id)).collect();
                    self.observe(Fact::FullWaitEnded { request, has_timeout: has_timeout(request), lacking });
                }
                self.on_acknowledged(request, &written)
            }
            (OpenRequest::Write(request, _), Reply::Gossip(Written(Err(_)))) => {
                self.count("writes_refused");
                self.observe(Fact::WriteAnswered { request, answer: Answer::Refused });
            }
            (OpenRequest::Barrier(op), Reply::Gossip(Barrier(Ok(())))) => {
                self.count("barriers_passed");
                self.report_barrier(host, node);
                self.submit_write(host, request.0, vec![op], WaitFor::Local);
            }
            (OpenRequest::Barrier(_), _) => self.count("barriers_timed_out"),
            (OpenRequest::RemovalBarrier(key), Reply::Gossip(Barrier(result))) => {
                let is_seen = node.gossip().replica().get(&key).is_some();
                let is_behind = result.is_err();
                self.count(if is_behind { "removals_behind" } else { "removals_passed" });
                self.observe(Fact::RemovalPassed { host, key: key.clone(), is_seen, is_behind });
                if is_seen {
                    let delete = Op::Delete { key, kind: Some(Kind::Register) };
                    self.submit_write(host, request.0, vec![delete], WaitFor::Local);
                }
            }
            (OpenRequest::File(transfer), reply) => self.on_transfer_reply(host, request.0, transfer, reply),
            (OpenRequest::Leave(leaving), Reply::Left(result)) => {
                self.on_leave_answered(host, leaving, result)
            }
            (OpenRequest::Reach { running }, Reply::Membership(Reach(Some(reached)))) => {
                self.on_reach_result(host, running, &reached, node)
            }
            (OpenRequest::Await { request, token }, Reply::Visible(Some(is_reported))) => {
                let holds = holds(node, &token);
                self.count(if is_reported { "tokens_visible" } else { "tokens_late" });
                self.observe(Fact::TokenAwaited { host, request, is_reported, holds });
            }
            (OpenRequest::Put(request), Reply::Dht(reply)) => {
                let stored = matches!(reply.result, Ok(Outcome::Stored { .. }));
                self.count(if stored { "puts_stored" } else { "puts_failed" });
                self.record_values.on_answered(request);
                self.observe(Fact::RecordAnswered { request, stored });
            }
            (OpenRequest::Read(key), Reply::Dht(reply)) => self.on_record_read(host, key, reply.result),
            _ => {}
        }
    }

    fn on_record_read(&mut self, host: Host, key: Key, result: Result<Outcome, DhtError>) {
        let mut seen = self.record_values.overtaken(&key);
        let values = match result {
            Ok(Outcome::Found(Some(chinwag_dht::Record { content: Content::Cell(cell), .. }))) => {
                seen.extend(self.record_values.seen_by(&key, &cell));
                Some(siblings(&cell).into_iter().map(|sibling| sibling.value).collect())
            }
            Ok(Outcome::Found(_)) => Some(Vec::new()),
            _ => None,
        };
        self.count("records_read");
        self.observe(Fact::RecordRead { host, key, values, seen });
    }

    fn on_acknowledged(&mut self, request: Request, written: &chinwag_gossip::Written) {
        let disks = self.honest_machines().map(|machine| &machine.disk);
        // Count every hostile member as having stored the write, because it may claim so.
        let durable_on =
            disks.filter(|disk| disk.holds_all(&written.token)).count() + self.plan.hostile.len();
        for dot in &written.token {
            self.written.insert(*dot, request);
        }
        self.count(if written.met { "writes_acknowledged" } else { "waits_not_met" });
        let answer = Answer::Written { holders: written.holders, durable_on, met: written.met };
        self.observe(Fact::WriteAnswered { request, answer });
        if self.rng.random_bool(AWAITED_TOKEN_SHARE) {
            self.await_token(request, written.token.clone());
        }
    }

    /// Lets a client wait at another node until that node has applied the write behind `token`.
    fn await_token(&mut self, request: Request, token: Vec<Dot>) {
        let running: Vec<Host> =
            self.hosts().filter(|host| self.machines[host.index()].is_serving()).collect();
        if running.is_empty() {
            return;
        }
        let host = running[self.rng.random_range(0..running.len())];
        let number = self.next_request();
        self.machines[host.index()].open.insert(number, OpenRequest::Await { request, token: token.clone() });
        let until: Moment = self.moment_of(host) + REQUEST_TIMEOUT;
        self.feed(host, Input::Await { request: RequestId(number), token, until });
    }

    /// Lets a client of `host` put a new value into a DHT record.
    pub(crate) fn put(&mut self, host: Host, record: u32) {
        if !self.machines[host.index()].is_running() {
            return self.count("clients_without_a_daemon");
        }
        let number = self.next_request();
        let request = Request(number);
        let key = key("rec", record);
        let value = value(&number.to_string());
        self.observe(Fact::RecordPutRequested { request, host, key: key.clone(), value: value.clone() });
        self.record_values.on_requested(request, key.clone(), value.clone());
        self.machines[host.index()].open.insert(number, OpenRequest::Put(request));
        self.count("puts");
        let op = RecordOp::Put { key, edit: Edit::Set(value), expires: None, quorum: None };
        self.submit_dht_op(host, number, op, REQUEST_TIMEOUT);
    }

    /// Lets a client of `host` delete a DHT record.
    pub(crate) fn delete_record(&mut self, host: Host, record: u32) {
        if !self.machines[host.index()].is_running() {
            return self.count("clients_without_a_daemon");
        }
        let number = self.next_request();
        let request = Request(number);
        let key = key("rec", record);
        self.observe(Fact::RecordDeleteRequested { request, key: key.clone() });
        self.machines[host.index()].open.insert(number, OpenRequest::Put(request));
        self.count("record_deletes");
        self.submit_dht_op(
            host,
            number,
            RecordOp::Put { key, edit: Edit::Delete, expires: None, quorum: None },
            REQUEST_TIMEOUT,
        );
    }

    /// Runs `reach` on a running host, which asks every member to ping its peers.
    pub(crate) fn check_reach(&mut self) {
        let running = self.running_hosts();
        if running.is_empty() {
            return;
        }
        let host = running[self.rng.random_range(0..running.len())];
        let number = self.next_request();
        self.machines[host.index()].open.insert(number, OpenRequest::Reach { running: running.len() });
        self.feed(host, chinwag_membership::Input::Reach { request: RequestId(number) });
    }

    fn on_reach_result(&mut self, host: Host, running: usize, reached: &ReachResult, node: &Node) {
        let is_running =
            |id: &NodeId| self.host_of(id).is_some_and(|host| self.machines[host.index()].is_running());
        let answered = reached.reports.len();
        let unheard = reached.reports.iter().flat_map(|(report, _)| &report.unreachable);
        // With random loss, all pings to a peer may be lost. So may the handshake of a dial, which a partial
        // mesh needs without any fault if the other end has just closed their connection as unused.
        let is_lossy = self.plan.network.loss > 0.0;
        let is_partial_mesh = node.membership().has_partial_mesh();
        let counts = |unheard: &&UnreachablePeer| match unheard.why {
            UnreachableReason::Silent => !is_lossy,
            UnreachableReason::Unconnected => !(is_lossy && is_partial_mesh),
            UnreachableReason::Down => true,
        };
        let unheard = unheard.filter(|unheard| is_running(&unheard.id)).filter(counts).count();
        self.observe(Fact::ReachChecked { host, running, answered, unheard });
    }

    /// Reads a record through a node.
    pub(crate) fn read_record(&mut self, host: Host, key: Key) {
        let number = self.next_request();
        self.machines[host.index()].open.insert(number, OpenRequest::Read(key.clone()));
        self.submit_dht_op(
            host,
            number,
            RecordOp::Get { key: RecordKey::Cell(key), quorum: None },
            READ_TIMEOUT,
        );
    }

    pub(super) fn submit_dht_op(&mut self, host: Host, number: u64, op: RecordOp, timeout: Duration) {
        let until = self.moment_of(host) + timeout;
        self.feed(host, chinwag_dht::Input::Request { request: RequestId(number), op, until });
    }
}

/// Every second client gives no timeout, so its wait ends as soon as too few members are online for it.
fn has_timeout(request: Request) -> bool {
    request.0.is_multiple_of(2)
}

/// Whether the node's causal clock covers all dots of `token`.
fn holds(node: &Node, token: &[Dot]) -> bool {
    let replica = node.gossip().replica();
    token.iter().all(|dot| replica.clock().covers(*dot))
}

/// The concrete form of a planned operation at this node; `None` if there is nothing to delete,
/// remove or reset.
fn resolve_op(node: &Node, planned: PlannedOp, name: &str, draw: u64) -> Option<Op> {
    let replica = node.gossip().replica();
    Some(match planned {
        PlannedOp::Set(k) if draw.is_multiple_of(RARE_OP_ONE_IN) => {
            let term = if draw & 1 << 20 == 0 {
                LeaseDuration::Ms(500 + draw % 4_000)
            } else {
                LeaseDuration::Ephemeral
            };
            let op = Op::Set { key: key_or_map_field("lent", k), value: value(name) };
            Op::Leased { term, op: Box::new(op) }
        }
        PlannedOp::Set(k) if draw % RARE_OP_ONE_IN == 1 => {
            let key = key_or_map_field("flag", k);
            match replica.get(&key) {
                Some(_) => Op::Disable { key },
                None => Op::Enable { key },
            }
        }
        PlannedOp::Set(k) if draw % RARE_OP_ONE_IN == 2 => {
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
        PlannedOp::Set(k) => Op::Set { key: key_or_map_field("reg", k), value: value(name) },
        PlannedOp::Choice(k) => Op::Set { key: key(decisions::NAMESPACE, k), value: value(name) },
        PlannedOp::Large(bytes) => {
            let key = format!("large/{name}").parse().expect("a key, because it is short");
            let padded = name.to_owned() + &".".repeat(bytes.saturating_sub(name.len()));
            Op::Set { key, value: Value::new(padded.as_bytes()).ok()? }
        }
        PlannedOp::Ttl(ms) => {
            let key = format!("{}/{name}", ttl::NAMESPACE).parse().expect("a key, because it is short");
            Op::Leased { term: LeaseDuration::Ms(ms), op: Box::new(Op::Set { key, value: value(name) }) }
        }
        PlannedOp::Delete(k) => {
            let key = key_or_map_field("reg", k);
            replica.get(&key)?;
            Op::Delete { key, kind: Some(Kind::Register) }
        }
        PlannedOp::Add(k) => Op::Add { key: key_or_map_field("set", k), element: value(name) },
        PlannedOp::Remove(k) => {
            let key = key_or_map_field("set", k);
            let Some(KeyContent::Set(elements)) = replica.get(&key) else { return None };
            let element = elements.get(draw as usize % elements.len().max(1))?.clone();
            Op::Remove { key, element }
        }
        PlannedOp::Increment(k) => {
            Op::Increment { key: key_or_map_field("count", k), by: 1 + (draw % 1_000) as i64 }
        }
        PlannedOp::Tally(k) => {
            Op::Increment { key: key_or_map_field("tally", k), by: (draw % 2_001) as i64 - 1_000 }
        }
        PlannedOp::Import(k) => {
            let count = imports::COUNTS[draw as usize % imports::COUNTS.len()];
            let base = CounterBase::new(count, draw & 1 << 20 == 0)?;
            Op::Base { key: key_or_map_field(imports::NAMESPACE, k), base }
        }
        PlannedOp::Restock(k) => Op::Increment { key: key_or_map_field(imports::NAMESPACE, k), by: 1 },
        PlannedOp::ResetTally(k) => {
            let key = key_or_map_field("tally", k);
            replica.get(&key)?;
            Op::Delete { key, kind: Some(Kind::Counter) }
        }
    })
}

/// One in this many writes is an expiring value (a lease), a flag or a field of a larger map.
const RARE_OP_ONE_IN: u64 = 16;

/// Returns the key with this number; every third key is a field of a map. The checkers' rules apply to fields
/// and plain keys alike.
fn key_or_map_field(namespace: &str, number: u32) -> Key {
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
