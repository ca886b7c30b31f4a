//! Three members write, damage their disks and repair each other, in every order.
//!
//! The decisions are the daemon's: [`Integrity`] and [`can_repair`]. The state is abstract, a bit for each
//! write, because [`cells`](crate::cells) checks the merge itself. Any two members may meet at any time while
//! the third is absent, and any member may cut its log, after which its peers need a state transfer. The last
//! members may be readers, which send entries but no cells. The confirmed clock is saved at once, and
//! connected members exchange what they can within a repair's timeout.

use chinwag_base::{Generation, Key, ReplicaId};
use chinwag_crdt::loss::can_repair;
use chinwag_crdt::{CaughtUp, Checkpoint, Clock, Dot, Integrity};
use stateright::{Model, Property};

pub const NOTHING_DENIED: &str = "no confirmed write is denied while a member has it";
pub const NO_HARM: &str = "no healthy member loses a value";
pub const CONVERGENCE: &str = "connected writers converge";

const MEMBERS: usize = 3;
const KEYS: [&str; 2] = ["a", "b"];

/// The daemon's rules, or a mutant of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    Correct,
    /// Only a writer that covers the whole clock repairs a cell.
    RepairNeedsAllWrites,
    RepairIgnoresAbsentMembers,
    RepairIgnoresReaders,
    /// A repair waits for the writes of a member whose own cell is damaged too.
    RepairAwaitsDamagedCopies,
    /// A repair gives writes up before the other members have exchanged what they have.
    RepairOvertakesExchanges,
    /// A cell is never given up while a member is a reader.
    GivingUpAwaitsReaders,
    GivingUpComparesOnlyClocks,
    QuarantineServesCells,
    /// A start misses an outdated cell beside a damaged one, and only a peer with an equal clock reveals it.
    VerifiesAtEqualClocks,
    AnyWriterCompletes,
    /// Catching up with each member in turn ends the wait for a confirmed write.
    MembersInTurnComplete,
}

#[derive(Debug, Clone)]
pub struct Repairs {
    pub rules: Rules,
    pub writes: usize,
    pub faults: u8,
    /// The number of readers, at most two.
    pub readers: usize,
}

/// A set of writes or of members, by their numbers.
type Bits = u8;

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct State {
    members: [Member; MEMBERS],
    /// The key of each write, and the values that it has replaced.
    writes: Vec<(usize, Bits)>,
    faults: u8,
    are_readers_promoted: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Member {
    integrity: Integrity,
    clock: Bits,
    values: Bits,
    log: Bits,
    quarantined: Option<usize>,
    confirmed: Bits,
    /// The members with which it has caught up while it is incomplete.
    reached: Bits,
    history: History,
}

/// What only the checker knows of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum History {
    /// All values that it has ever had.
    Healthy(Bits),
    Damaged,
    Outdated,
    LossAccepted,
}

impl Default for History {
    fn default() -> Self {
        History::Healthy(0)
    }
}

/// A step of one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Write {
        key: usize,
    },
    CutLog,
    DamageCell {
        key: usize,
    },
    /// The other key's row also has its earlier content.
    DamageTwoCells {
        key: usize,
    },
    LoseStore,
    AcceptLoss,
    PromoteReaders,
    Fetch {
        peer: usize,
    },
    Transfer {
        peer: usize,
    },
    Repair {
        peer: usize,
        are_all_connected: bool,
    },
    /// The only writer ends its quarantine.
    GiveUp,
    Compare {
        peer: usize,
    },
    CompareAll,
}

fn key_of(number: usize) -> Key {
    KEYS[number].parse().expect("a key, because it is a letter")
}

fn clock_of(writes: Bits) -> Clock {
    let writer = ReplicaId { generation: Generation::new(1), ..ReplicaId::ZERO };
    let mut clock = Clock::new();
    (0..8).filter(|n| writes >> n & 1 == 1).for_each(|n| _ = clock.insert(Dot::new(writer, n + 1)));
    clock
}

fn others(me: usize) -> impl Iterator<Item = usize> {
    (0..MEMBERS).filter(move |other| *other != me)
}

impl State {
    fn writes_to(&self, key: usize) -> Bits {
        self.writes.iter().enumerate().map(|(n, write)| Bits::from(write.0 == key) << n).sum()
    }

    fn replaced_by(&self, writes: Bits) -> Bits {
        let chosen = self.writes.iter().enumerate().filter(|(n, _)| writes >> n & 1 == 1);
        chosen.fold(0, |all, (_, write)| all | write.1)
    }

    fn is_nothing_denied(&self) -> bool {
        // What remains in a quarantined cell can be sent only from the log. A repair saves it to a file.
        let unservable = |it: &Member| it.quarantined.map_or(0, |key| self.writes_to(key) & !it.log);
        let current = self.members.iter().fold(0, |all, it| all | it.values & !unservable(it))
            & !self.replaced_by(Bits::MAX);
        self.members.iter().filter(|it| it.history != History::LossAccepted).all(|member| {
            let missing = member.confirmed & current & !member.values;
            (0..KEYS.len())
                .all(|key| missing & self.writes_to(key) == 0 || !member.integrity.may_read(&key_of(key)))
        })
    }

    fn is_unharmed(&self) -> bool {
        self.members.iter().all(|member| match member.history {
            History::Healthy(had) => had & !member.values & !self.replaced_by(Bits::MAX) == 0,
            _ => true,
        })
    }
}

impl Member {
    fn agrees_with(&self, other: &Member) -> bool {
        self.clock == other.clock && self.values == other.values
    }

    fn lose_store(&mut self) {
        *self = Member { confirmed: self.confirmed, history: History::Damaged, ..Member::default() };
        self.integrity.on_row_lost(Generation::new(1));
    }

    fn quarantine(&mut self, key: usize, writes: Bits) {
        let mut checkpoint: Checkpoint = Checkpoint {
            loss: self.integrity.loss().clone(),
            unsettled: !self.integrity.may_settle_peer(),
            ..Checkpoint::default()
        };
        checkpoint.quarantine(key_of(key));
        self.integrity = Integrity::recovered(&checkpoint);
        self.quarantined = Some(key);
        self.values &= !writes | self.log;
        self.reached = 0;
        if self.history != History::LossAccepted {
            self.history = History::Damaged;
        }
    }

    fn end_quarantine(&mut self) {
        self.quarantined = None;
        self.integrity.on_quarantine_ended();
    }

    fn end_loss_if(&mut self, caught_up: CaughtUp, rules: Rules) {
        let is_ignored = matches!(
            (rules, caught_up),
            (Rules::AnyWriterCompletes, _) | (Rules::MembersInTurnComplete, CaughtUp::WithEach)
        );
        if self.integrity.may_end_loss(caught_up, self.confirmed & !self.clock != 0 && !is_ignored) {
            self.integrity.end_loss();
            self.reached = 0;
        }
    }
}

impl Repairs {
    fn is_writer(&self, state: &State, member: usize) -> bool {
        state.are_readers_promoted || member < MEMBERS - self.readers
    }

    /// The steps that connected members take by themselves.
    fn protocol_steps() -> impl Iterator<Item = (usize, Step)> {
        (0..MEMBERS).flat_map(|me| {
            let with = |peer| {
                [
                    Step::Fetch { peer },
                    Step::Transfer { peer },
                    Step::Compare { peer },
                    Step::Repair { peer, are_all_connected: false },
                    Step::Repair { peer, are_all_connected: true },
                ]
            };
            others(me).flat_map(with).chain([Step::GiveUp, Step::CompareAll]).map(move |step| (me, step))
        })
    }

    /// Whether the members agree, can take a step, or tell the operator which one to take.
    fn converges(&self, state: &State) -> bool {
        let is_done =
            |member: &Member| member.agrees_with(&state.members[0]) && member.integrity.may_settle_peer();
        state.members.iter().all(is_done)
            || (0..MEMBERS).any(|me| self.suggests_promotion(state, me))
            || Self::protocol_steps().any(|step| self.next_state(state, step).is_some())
    }

    /// Whether the hint of `me` names a reader, because no other writer can send that reader's state.
    fn suggests_promotion(&self, state: &State, me: usize) -> bool {
        let agree = |a: usize, b: usize| state.members[a].agrees_with(&state.members[b]);
        let (writers, readers): (Vec<_>, Vec<_>) = others(me).partition(|it| self.is_writer(state, *it));
        let awaits_repair = state.members[me].quarantined.is_some() && !writers.is_empty();
        let has_own_state =
            |reader| (awaits_repair || !agree(me, reader)) && writers.iter().all(|it| !agree(*it, reader));
        state.members[me].integrity.awaits(ReplicaId::ZERO.node) && readers.into_iter().any(has_own_state)
    }

    fn transfer(&self, state: &State, member: &mut Member, peer: usize) -> Option<()> {
        let source = &state.members[peer];
        let serves = source.integrity.may_serve_cells() || self.rules == Rules::QuarantineServesCells;
        let is_behind = source.clock & !member.clock & !source.log != 0;
        let differs = source.clock == member.clock && source.values != member.values;
        let are_settled = source.integrity.may_settle_peer() && member.integrity.may_settle_peer();
        let is_revealed = [source, member].iter().any(|it| it.history == History::Outdated);
        let is_needed = is_behind || differs && !are_settled && !is_revealed;
        (is_needed && serves && self.is_writer(state, peer) && member.quarantined.is_none()).then(|| {
            let ours = member.clock | state.replaced_by(member.clock);
            let theirs = source.clock | state.replaced_by(source.clock);
            member.values = member.values & (source.values | !theirs) | source.values & !ours;
            member.clock |= source.clock;
            member.integrity.on_cells_received();
        })
    }

    fn repair(&self, state: &State, me: usize, peer: usize, are_all_connected: bool) -> Option<Member> {
        let key = state.members[me].quarantined.filter(|_| self.is_writer(state, peer))?;
        let mut member = state.members[me].clone();
        let third = MEMBERS - me - peer;
        let is_asked = |source: usize, other: Option<Bits>| {
            let source = state.members[source].clock;
            let elsewhere = other.map(|other| clock_of(source | other));
            can_repair(ReplicaId::ZERO, &clock_of(member.clock), &clock_of(source), elsewhere.as_ref())
        };
        let source = &state.members[peer];
        let has_third_failed = state.members[third].quarantined == Some(key)
            && self.is_writer(state, third)
            && is_asked(third, Some(source.clock));
        let is_exchanging = |(me, peer)| {
            [Step::Fetch { peer }, Step::Transfer { peer }]
                .into_iter()
                .any(|step| self.next_state(state, (me, step)).is_some())
        };
        let is_unsettled_reader =
            !self.is_writer(state, third) && !state.members[third].integrity.may_settle_peer();
        let is_early = !source.agrees_with(&state.members[third])
            && (is_unsettled_reader || [(peer, third), (third, peer)].into_iter().any(is_exchanging));
        let on_third = match self.rules {
            Rules::RepairIgnoresAbsentMembers => Some(0),
            Rules::RepairNeedsAllWrites => None,
            _ if !are_all_connected => None,
            Rules::RepairIgnoresReaders if !self.is_writer(state, third) => Some(0),
            rules if is_early && rules != Rules::RepairOvertakesExchanges => None,
            rules if has_third_failed && rules != Rules::RepairAwaitsDamagedCopies => Some(0),
            _ => Some(state.members[third].clock),
        };
        if !is_asked(peer, on_third) {
            return None;
        }
        if source.quarantined != Some(key) {
            let cell = state.writes_to(key);
            member.values &= !(cell & source.clock & !source.values);
            member.values |= cell & source.values & !state.replaced_by(member.log);
            member.integrity.on_cells_received();
        } else if !has_third_failed && !self.is_reader_in_sync(state, me, third) {
            return None;
        }
        member.end_quarantine();
        Some(member)
    }

    fn is_reader_in_sync(&self, state: &State, me: usize, peer: usize) -> bool {
        match self.rules {
            _ if self.is_writer(state, peer) => false,
            Rules::GivingUpAwaitsReaders => false,
            Rules::GivingUpComparesOnlyClocks => state.members[me].clock == state.members[peer].clock,
            _ => state.members[me].agrees_with(&state.members[peer]),
        }
    }

    fn compare(&self, state: &State, member: &mut Member, peer: usize) {
        let other = &state.members[peer];
        if member.agrees_with(other) && other.integrity.may_settle_peer() {
            member.integrity.on_settled_peer_agrees();
        }
        if member.integrity.may_read_all() || member.quarantined.is_some() || other.clock & !member.clock != 0
        {
            return;
        }
        member.reached |= 1 << peer;
        if member.reached.count_ones() as usize == MEMBERS - 1 {
            member.end_loss_if(CaughtUp::WithEach, self.rules);
        }
        // The online members may have agreed on cells that the peer has received.
        if self.is_writer(state, peer) && other.integrity.may_read_all() && other.quarantined.is_none() {
            member.end_loss_if(CaughtUp::WithWriter, self.rules);
        }
    }
}

impl Model for Repairs {
    type State = State;
    type Action = (usize, Step);

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        actions.extend(Self::protocol_steps());
        actions.extend((self.readers > 0 && state.faults > 0).then_some((0, Step::PromoteReaders)));
        for (me, member) in state.members.iter().enumerate() {
            let mut steps = vec![Step::CutLog];
            steps.extend((!member.integrity.may_read_all()).then_some(Step::AcceptLoss));
            // By symmetry, the first member makes the first write, to the first key.
            if state.writes.len() < self.writes
                && self.is_writer(state, me)
                && (me == 0 || !state.writes.is_empty())
            {
                steps.extend((0..KEYS.len().min(state.writes.len() + 1)).map(|key| Step::Write { key }));
            }
            if state.faults < self.faults && member.clock != 0 {
                steps.push(Step::LoseStore);
                let cells = (0..KEYS.len())
                    .filter(|key| member.quarantined.is_none() && member.values & state.writes_to(*key) != 0);
                steps.extend(cells.flat_map(|key| [Step::DamageCell { key }, Step::DamageTwoCells { key }]));
            }
            actions.extend(steps.into_iter().map(|step| (me, step)));
        }
    }

    fn next_state(&self, state: &State, (me, step): Self::Action) -> Option<State> {
        let mut member = state.members[me].clone();
        match step {
            Step::Write { key } => {
                let write = 1 << state.writes.len();
                member.values = member.values & !state.writes_to(key) | write;
                member.clock |= write;
                member.log |= write;
            }
            Step::CutLog => member.log = 0,
            Step::DamageCell { key } => member.quarantine(key, state.writes_to(key)),
            Step::DamageTwoCells { key } if self.rules == Rules::VerifiesAtEqualClocks => {
                member.quarantine(key, Bits::MAX);
                member.history = History::Outdated;
            }
            // The checkpoint's sketch reveals the second cell, and the start replaces the store.
            Step::DamageTwoCells { .. } | Step::LoseStore => member.lose_store(),
            Step::AcceptLoss => {
                member.integrity.end_loss();
                member.reached = 0;
                if member.history == History::Damaged {
                    member.history = History::LossAccepted;
                }
            }
            Step::PromoteReaders => return Some(State { are_readers_promoted: true, ..state.clone() }),
            Step::Fetch { peer } => {
                let new = state.members[peer].log & !member.clock;
                member.clock |= new;
                member.log |= new;
                member.values =
                    member.values & !state.replaced_by(new) | new & !state.replaced_by(member.clock);
            }
            Step::Transfer { peer } => self.transfer(state, &mut member, peer)?,
            Step::Repair { peer, are_all_connected } => {
                member = self.repair(state, me, peer, are_all_connected)?
            }
            Step::GiveUp if others(me).all(|peer| self.is_reader_in_sync(state, me, peer)) => {
                member.end_quarantine()
            }
            Step::Compare { peer } => self.compare(state, &mut member, peer),
            Step::CompareAll if state.members.iter().all(|other| other.agrees_with(&member)) => {
                member.integrity.on_settled_peer_agrees();
                member.end_loss_if(CaughtUp::WithAll, self.rules);
            }
            Step::GiveUp | Step::CompareAll => {}
        }
        if member == state.members[me] {
            return None;
        }
        let mut next = state.clone();
        match step {
            Step::Write { key } => next.writes.push((key, state.members[me].values & state.writes_to(key))),
            Step::DamageCell { .. } | Step::DamageTwoCells { .. } | Step::LoseStore => next.faults += 1,
            Step::Fetch { peer } | Step::Transfer { peer } => {
                let shared = member.clock & state.members[peer].clock;
                member.confirmed |= shared;
                next.members[peer].confirmed |= shared;
            }
            _ => {}
        }
        if let History::Healthy(had) = &mut member.history {
            *had |= member.values;
        }
        next.members[me] = member;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NOTHING_DENIED, |_, state: &State| state.is_nothing_denied()),
            Property::always(NO_HARM, |_, state: &State| state.is_unharmed()),
            Property::always(CONVERGENCE, Self::converges),
        ]
    }
}
