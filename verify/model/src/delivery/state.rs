//! The three members and the network between them: which steps are possible, and what each does.

use super::fetch::{Fetch, Stage};
use super::member::Member;
use super::order::Order;
use super::writes::{After, Bits, Bundle, bit, contains};
use super::{Delivery, Fault, MEMBERS, Rules, Step, others};

const RELAY: usize = 1;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct State {
    members: [Member; MEMBERS],
    /// By requester, and then by peer.
    fetches: [[Fetch; MEMBERS]; MEMBERS],
    /// The push of each write so far. The network keeps it for ever.
    pushes: Vec<Bundle>,
    /// The pushes that the relay has forwarded.
    relayed: Bits,
    /// The faults that have happened, by their places in the model's list.
    faults: Bits,
    order: Order,
}

impl State {
    pub(super) fn new() -> Self {
        State {
            members: std::array::from_fn(|_| Member::new()),
            fetches: Default::default(),
            pushes: Vec::new(),
            relayed: 0,
            faults: 0,
            order: Order::default(),
        }
    }

    pub(super) fn is_promise_kept(&self) -> bool {
        self.order.is_kept()
    }

    /// Whether each member has all writes that some member can still send.
    pub(super) fn has_converged(&self, model: &Delivery) -> bool {
        let mut available = 0;
        for member in &self.members {
            available |= if model.serves_transfers { member.clock() } else { member.logged() };
        }
        self.members.iter().all(|member| contains(member.clock(), available))
    }

    /// Clears what can't affect a later step, so that equivalent states are counted once.
    pub(super) fn forget_unused(&mut self, model: &Delivery) {
        let remaining = &model.script[self.pushes.len()..];
        let mut digests_in_use = if remaining.is_empty() { 0 } else { u16::MAX };
        for push in &self.pushes {
            if let After::Clock(digest) = push.after {
                digests_in_use |= 1 << digest;
            }
        }
        for me in 0..MEMBERS {
            let will_write = remaining.iter().any(|(author, _)| *author == me);
            self.members[me].forget_unused(will_write, digests_in_use);
            let clock = self.members[me].clock();
            self.order.forget_unused(model.promise, me, clock);
            for peer in others(me) {
                self.fetches[me][peer].forget_unused(model, self.members[peer].log(), clock);
            }
        }
    }
}

/// Which steps are possible.
impl State {
    pub(super) fn allows(&self, model: &Delivery, me: usize, step: Step) -> bool {
        let member = &self.members[me];
        let stage = |peer: usize| self.fetches[me][peer].stage();
        match step {
            Step::Write => model.script.get(self.pushes.len()).is_some_and(|(author, _)| *author == me),
            Step::ReceivePush { write } => self.can_receive_push(model, me, write),
            Step::Release { write } => {
                contains(member.held(), bit(write))
                    && member.has_past_of(self.push_to(model, me, write), model.rules)
            }
            Step::DropHeld { write } => contains(member.held(), bit(write)),
            Step::Commit => !member.queue().is_empty(),
            Step::Want { peer } => {
                *stage(peer) == Stage::Idle
                    && self.is_behind(model, me, peer)
                    && self.open_wants() < model.wants_max
            }
            Step::Answer { peer } => matches!(stage(peer), Stage::Asked { .. }),
            Step::ReceiveChunk { peer } => matches!(stage(peer), Stage::Answered { .. }),
            Step::EndFetch { peer } => self.fetches[me][peer] != Fetch::default(),
            Step::AcceptGaps { peer } => *stage(peer) == Stage::Cut && self.must_accept_gaps(model, me),
            Step::OpenTransfer { peer } => {
                *stage(peer) == Stage::Cut
                    && model.serves_transfers
                    && member.transfer().is_none()
                    && self.is_behind(model, me, peer)
            }
            Step::FinishTransfer => member.transfer().is_some(),
            Step::Suffer { fault, write } => self.can_suffer(model, me, fault, write),
        }
    }

    fn can_receive_push(&self, model: &Delivery, me: usize, write: usize) -> bool {
        if write >= self.pushes.len() || model.script[write].0 == me {
            return false;
        }
        if needs_relay(model, me, write) && !contains(self.relayed, bit(write)) {
            return false;
        }
        let is_new = !contains(self.members[me].received(model.rules), bit(write));
        is_new || model.has_relay && me == RELAY
    }

    fn is_behind(&self, model: &Delivery, me: usize, peer: usize) -> bool {
        !contains(self.members[me].received(model.rules), self.members[peer].clock())
    }

    fn open_wants(&self) -> usize {
        self.fetches.iter().flatten().filter(|fetch| fetch.has_open_want()).count()
    }

    /// Whether neither a state transfer nor another log can help the member.
    fn must_accept_gaps(&self, model: &Delivery, me: usize) -> bool {
        if model.serves_transfers || model.rules == Rules::NeverAcceptsGaps {
            return false;
        }
        others(me).all(|peer| self.fetches[me][peer].is_log_cut() || !self.is_behind(model, me, peer))
    }

    fn can_suffer(&self, model: &Delivery, me: usize, fault: Fault, write: usize) -> bool {
        let member = &self.members[me];
        let is_possible = match fault {
            Fault::FailedCommit => !member.queue().is_empty(),
            Fault::Restart => true,
            Fault::AbortedTransfer => member.transfer().is_some(),
            Fault::CutLog | Fault::DamagedRow | Fault::LostRow => contains(member.logged(), bit(write)),
        };
        is_possible && self.unused_fault(model, me, fault).is_some()
    }

    fn unused_fault(&self, model: &Delivery, me: usize, fault: Fault) -> Option<usize> {
        let mut unused = (0..model.faults.len()).filter(|place| !contains(self.faults, bit(*place)));
        unused.find(|place| model.faults[*place] == (me, fault))
    }
}

/// What the steps do.
impl State {
    /// Takes a step that [`State::allows`].
    pub(super) fn take(&mut self, model: &Delivery, me: usize, step: Step) {
        let member = &mut self.members[me];
        let fetches = &mut self.fetches[me];
        match step {
            Step::Write => self.write(model, me),
            Step::ReceivePush { write } | Step::Release { write } => self.receive_push(model, me, write),
            Step::DropHeld { write } => member.drop_held(write),
            Step::Commit => self.commit(model, me),
            Step::Want { peer } => fetches[peer].want(member.received(model.rules)),
            Step::Answer { peer } => {
                let skipped = fetches[peer].answer(model, &self.members[peer]);
                self.order.on_skip(me, skipped);
            }
            Step::ReceiveChunk { peer } => fetches[peer].on_chunk(model, member, &self.pushes),
            Step::EndFetch { peer } => fetches[peer].end(),
            Step::AcceptGaps { peer } => fetches[peer].accept_gaps(),
            Step::OpenTransfer { peer } => self.open_transfer(me, peer),
            Step::FinishTransfer => {
                member.finish_transfer(model.rules);
                self.order.on_transfer(member.clock());
            }
            Step::Suffer { fault, write } => self.suffer(model, me, fault, write),
        }
    }

    fn write(&mut self, model: &Delivery, me: usize) {
        let member = &mut self.members[me];
        let number = self.pushes.len();
        let clock = member.clock();
        // A client can read the cells of a state transfer before the clock covers them.
        self.order.on_write(number, clock | member.transfer().unwrap_or(0));
        let push = member.write(model, number);
        self.order.on_apply(model.promise, me, me, push, clock);
        self.pushes.push(push);
    }

    fn receive_push(&mut self, model: &Delivery, me: usize, write: usize) {
        // The relay forwards at once, even a bundle that it holds or drops.
        if model.has_relay && me == RELAY {
            self.relayed |= bit(write);
        }
        let push = self.push_to(model, me, write);
        self.members[me].on_push(model, push);
    }

    fn push_to(&self, model: &Delivery, me: usize, write: usize) -> Bundle {
        let push = self.pushes[write];
        if model.rules == Rules::RelayDropsAfter && needs_relay(model, me, write) {
            return Bundle { after: After::NOTHING, ..push };
        }
        push
    }

    fn commit(&mut self, model: &Delivery, me: usize) {
        let clock = self.members[me].clock();
        if let Some(bundle) = self.members[me].commit() {
            let author = model.script[bundle.number].0;
            self.order.on_apply(model.promise, me, author, bundle, clock);
        }
    }

    fn open_transfer(&mut self, me: usize, peer: usize) {
        let context = self.members[peer].clock();
        self.order.on_skip(me, context & !self.members[me].clock());
        self.members[me].open_transfer(context);
        self.fetches[me][peer].end();
    }

    fn suffer(&mut self, model: &Delivery, me: usize, fault: Fault, write: usize) {
        let place =
            self.unused_fault(model, me, fault).expect("the step is allowed only for an unused fault");
        self.faults |= bit(place);
        let member = &mut self.members[me];
        match fault {
            Fault::FailedCommit => {
                member.fail_commit(model.rules);
                for fetch in &mut self.fetches[me] {
                    fetch.on_failed_commit(model.rules);
                }
            }
            Fault::Restart => self.restart(model, me),
            Fault::AbortedTransfer => member.abort_transfer(),
            Fault::CutLog => member.cut_log_through(write),
            Fault::DamagedRow => member.damage_row(write),
            Fault::LostRow => {
                member.lose_row(write);
                self.order.on_loss(me, write, member.clock());
                self.restart(model, me);
            }
        }
    }

    /// A restart ends the member's connections, and with them the fetches in both directions.
    fn restart(&mut self, model: &Delivery, me: usize) {
        self.members[me].restart(model.rules);
        for peer in others(me) {
            self.fetches[me][peer].end();
            self.fetches[peer][me].end();
        }
    }
}

/// Whether the push of that write reaches the member only through the relay.
fn needs_relay(model: &Delivery, me: usize, write: usize) -> bool {
    model.has_relay && me != RELAY && model.script[write].0 != RELAY
}
