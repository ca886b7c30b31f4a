//! Three members write, lose their stores and return each other's writes, in every order.
//!
//! The decisions are the daemon's: [`Integrity`]. The state is abstract, a bit for each write, because
//! [`cells`](crate::cells) checks the merge itself. Any two members may meet at any time while the third is
//! absent, and any member may cut its log, after which its peers need a state transfer. The confirmed clock
//! is saved at once.

use chinwag_base::Generation;
use chinwag_crdt::{CaughtUp, Integrity};
use stateright::{Model, Property};

pub const NOTHING_DENIED: &str = "no confirmed write is denied while a member has it";
pub const NO_HARM: &str = "no healthy member loses a value";
pub const CONVERGENCE: &str = "connected members converge";

const MEMBERS: usize = 3;
const KEYS: usize = 2;

/// The daemon's rules, or a mutant of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    Correct,
    /// A start keeps the readable cells of a damaged store under their old clock.
    KeepsOldClock,
    AnyPeerCompletes,
    /// Catching up with each member in turn ends the wait for a confirmed write.
    MembersInTurnComplete,
}

#[derive(Debug, Clone)]
pub struct Repairs {
    pub rules: Rules,
    pub writes: usize,
    pub faults: u8,
}

/// A set of writes or of members, by their numbers.
type Bits = u8;

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct State {
    members: [Member; MEMBERS],
    /// The key of each write, and the values that it has replaced.
    writes: Vec<(usize, Bits)>,
    faults: u8,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Member {
    integrity: Integrity,
    clock: Bits,
    values: Bits,
    log: Bits,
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
    /// The new store has only the log.
    DamageCell {
        key: usize,
    },
    LoseStore,
    AcceptLoss,
    Fetch {
        peer: usize,
    },
    Transfer {
        peer: usize,
    },
    Compare {
        peer: usize,
    },
    CompareAll,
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
        let current = self.members.iter().fold(0, |all, it| all | it.values) & !self.replaced_by(Bits::MAX);
        let mut members = self.members.iter().filter(|it| it.history != History::LossAccepted);
        members.all(|member| {
            member.confirmed & current & !member.values == 0 || !member.integrity.may_read_all()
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

    fn fetch(&mut self, state: &State, log: Bits) {
        let new = log & !self.clock;
        self.clock |= new;
        self.log |= new;
        self.values = self.values & !state.replaced_by(new) | new & !state.replaced_by(self.clock);
    }

    fn end_loss_if(&mut self, caught_up: CaughtUp, rules: Rules) {
        let is_ignored = matches!(
            (rules, caught_up),
            (Rules::AnyPeerCompletes, _) | (Rules::MembersInTurnComplete, CaughtUp::WithEach)
        );
        if self.integrity.may_end_loss(caught_up, self.confirmed & !self.clock != 0 && !is_ignored) {
            self.integrity.end_loss();
            self.reached = 0;
        }
    }
}

impl Repairs {
    /// The steps that connected members take by themselves.
    fn protocol_steps() -> impl Iterator<Item = (usize, Step)> {
        (0..MEMBERS).flat_map(|me| {
            let with = |peer| [Step::Fetch { peer }, Step::Transfer { peer }, Step::Compare { peer }];
            others(me).flat_map(with).chain([Step::CompareAll]).map(move |step| (me, step))
        })
    }

    /// Whether the members agree, or can take a step.
    fn converges(&self, state: &State) -> bool {
        let is_done =
            |member: &Member| member.agrees_with(&state.members[0]) && member.integrity.may_settle_peer();
        state.members.iter().all(is_done)
            || Self::protocol_steps().any(|step| self.next_state(state, step).is_some())
    }

    fn transfer(state: &State, member: &mut Member, peer: usize) -> Option<()> {
        let source = &state.members[peer];
        let is_behind = source.clock & !member.clock & !source.log != 0;
        let differs = source.clock == member.clock && source.values != member.values;
        let are_settled = source.integrity.may_settle_peer() && member.integrity.may_settle_peer();
        (is_behind || differs && !are_settled).then(|| {
            let ours = member.clock | state.replaced_by(member.clock);
            let theirs = source.clock | state.replaced_by(source.clock);
            member.values = member.values & (source.values | !theirs) | source.values & !ours;
            member.clock |= source.clock;
            member.integrity.on_cells_received();
        })
    }

    fn compare(&self, state: &State, member: &mut Member, peer: usize) {
        let other = &state.members[peer];
        if member.agrees_with(other) && other.integrity.may_settle_peer() {
            member.integrity.on_settled_peer_agrees();
        }
        if member.integrity.may_read_all() || other.clock & !member.clock != 0 {
            return;
        }
        member.reached |= 1 << peer;
        if member.reached.count_ones() as usize == MEMBERS - 1 {
            member.end_loss_if(CaughtUp::WithEach, self.rules);
        }
        // The online members may have agreed on cells that the peer has received.
        if other.integrity.may_read_all() {
            member.end_loss_if(CaughtUp::WithCompletePeer, self.rules);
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
        for (me, member) in state.members.iter().enumerate() {
            let mut steps = vec![Step::CutLog];
            steps.extend((!member.integrity.may_read_all()).then_some(Step::AcceptLoss));
            // By symmetry, the first member makes the first write, to the first key.
            if state.writes.len() < self.writes && (me == 0 || !state.writes.is_empty()) {
                steps.extend((0..KEYS.min(state.writes.len() + 1)).map(|key| Step::Write { key }));
            }
            if state.faults < self.faults && member.clock != 0 {
                steps.push(Step::LoseStore);
                let cells = (0..KEYS).filter(|key| member.values & state.writes_to(*key) != 0);
                steps.extend(cells.map(|key| Step::DamageCell { key }));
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
            Step::DamageCell { key } if self.rules == Rules::KeepsOldClock => {
                member.values &= !state.writes_to(key);
                member.history = History::Damaged;
                member.integrity.on_row_lost(Generation::new(1));
            }
            Step::DamageCell { .. } => {
                member.lose_store();
                member.fetch(state, state.members[me].log);
            }
            Step::LoseStore => member.lose_store(),
            Step::AcceptLoss => {
                member.integrity.end_loss();
                member.reached = 0;
                if member.history == History::Damaged {
                    member.history = History::LossAccepted;
                }
            }
            Step::Fetch { peer } => member.fetch(state, state.members[peer].log),
            Step::Transfer { peer } => Self::transfer(state, &mut member, peer)?,
            Step::Compare { peer } => self.compare(state, &mut member, peer),
            Step::CompareAll if state.members.iter().all(|other| other.agrees_with(&member)) => {
                member.integrity.on_settled_peer_agrees();
                member.end_loss_if(CaughtUp::WithAll, self.rules);
            }
            Step::CompareAll => {}
        }

        if member == state.members[me] {
            return None;
        }

        let mut next = state.clone();
        match step {
            Step::Write { key } => next.writes.push((key, state.members[me].values & state.writes_to(key))),
            Step::DamageCell { .. } | Step::LoseStore => next.faults += 1,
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
