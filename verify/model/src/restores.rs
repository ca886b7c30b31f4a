//! Two members write one key, damage their stores, and restore what they have saved, in every order.
//!
//! The replicas and the plans are the daemon's ([`chinwag_crdt::restore`]). Each write of a client has a
//! value of its own: a register's value, an element, or one digit of a counter. So a reader can tell which of
//! those writes a key shows, also after a restore has repeated them under new dots.
//!
//! A restore takes three steps, between which the other member may do anything: the announcement, the plan,
//! and its commit. A restore that fails can be repeated.

mod replicas;

use chinwag_base::{Key, Value, WallTime};
use chinwag_crdt::restore::{announcement, other_announcer, record, withdrawal};
use chinwag_crdt::{Dot, KeyContent, KeyRestore, Kind, Op, Replica, Restore};
use replicas::{StoredReplica, node_of};
use stateright::{Model, Property};
use std::hash::{Hash, Hasher};

pub const NO_DOUBLING: &str = "no increment counts twice";
pub const NO_RETURN: &str = "a restore writes no value that a known write has removed";
pub const NO_HARM: &str = "a restore removes only values that the damaged store had replaced";
pub const NO_FRAGMENT: &str = "a restore leaves no saved value out, unless the key has changed";

const MEMBERS: usize = 2;
/// A write adds a power of this number to the counter, so a digit above 1 is an increment that counts twice.
const DIGIT: i128 = 8;

/// The daemon's rules, or a mutant of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    Correct,
    /// A member restores although the other is not in sync, as it would with a partial list of members.
    RestoresAlone,
    IgnoresAnnouncements,
    WritesNoRecord,
    /// A key is replaced although it has a write that the damaged store lacked.
    IgnoresNewerWrites,
    /// A saved value is written although the overlay has removed it.
    IgnoresRemovals,
    /// A key that exists is never changed, as in an import with `--existing skip`.
    SkipsPresentKeys,
    /// The saved content replaces the present one, as in an import with `--existing overwrite`.
    OverwritesPresentKeys,
}

#[derive(Debug, Clone)]
pub struct Restores {
    pub rules: Rules,
    /// A register, a counter or a set.
    pub kind: Kind,
    /// The number of writes of clients, including deletes.
    pub writes: usize,
    /// Each member's store is damaged once at most.
    pub faults: usize,
}

/// A set of the clients' writes, by their numbers.
type Bits = u8;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct State {
    members: [Member; MEMBERS],
    /// The dot of each client's write, and the values that it has removed.
    writes: Vec<(Dot, Bits)>,
    /// The property that a restore has violated.
    violation: Option<&'static str>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Member {
    store: StoredReplica,
    is_damaged: bool,
    /// The state that was read in the damaged store, until it is restored.
    saved: Option<StoredReplica>,
    phase: Phase,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Phase {
    Idle,
    Announced,
    Planned(KeyRestore),
}

impl Hash for Phase {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        format!("{self:?}").hash(hasher);
    }
}

/// A step of one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Write,
    Delete,
    /// Fetches what the other member has: from its log if possible, and otherwise by a state transfer.
    Sync,
    /// The new store has the last `kept` rows of the log.
    Damage {
        kept: usize,
    },
    Announce,
    /// Gives way to the other member's announcement.
    Withdraw,
    Plan,
    Commit,
}

fn key() -> Key {
    "k".parse().expect("a key, because it is a letter")
}

/// The writes whose values `replica` shows; `None` if one of them counts twice.
fn shown(replica: &Replica) -> Option<Bits> {
    let bit = |value: &Value| 1 << value.as_bytes()[0];
    match replica.get(&key()) {
        Some(KeyContent::Register { siblings, .. }) => {
            Some(siblings.iter().fold(0, |all, it| all | bit(&it.value)))
        }
        Some(KeyContent::Set(elements)) => Some(elements.iter().fold(0, |all, it| all | bit(it))),
        Some(KeyContent::Counter(total)) => {
            let bits = (0..8).filter(|number| total / DIGIT.pow(*number) % DIGIT == 1);
            let sum: i128 = bits.clone().map(|number| DIGIT.pow(number)).sum();
            (sum == total).then(|| bits.map(|number| 1 << number).sum())
        }
        _ => Some(0),
    }
}

impl State {
    /// Each write of a client is later than all earlier writes.
    fn wall(&self) -> WallTime {
        WallTime::from_unix_ms(1_000 + self.writes.len() as u64)
    }

    /// The values that were removed by the writes for whose dots `is_known` returns true.
    fn removed_by(&self, is_known: impl Fn(Dot) -> bool) -> Bits {
        self.writes.iter().filter(|(dot, _)| is_known(*dot)).fold(0, |all, (_, removed)| all | removed)
    }

    fn write_for_client(&mut self, me: usize, op: Op) -> Option<()> {
        let before = shown(&self.members[me].store.load())?;
        let wall = self.wall().plus_ms(1);
        let dot = self.members[me].store.write(&[op], wall)?;
        let after = shown(&self.members[me].store.load()).unwrap_or(before);
        self.writes.push((dot, before & !after));
        Some(())
    }

    /// The property that a restore of `saved` violates by changing `before` to `after`.
    fn judge(&self, saved: &Replica, before: &Replica, after: &Replica) -> Option<&'static str> {
        let old = shown(before)?;
        let new = shown(after)?;
        if new & !old & self.removed_by(|dot| before.clock().covers(dot)) != 0 {
            Some(NO_RETURN)
        } else if old & !new & !self.removed_by(|dot| saved.clock().covers(dot)) != 0 {
            Some(NO_HARM)
        } else if shown(saved)? & !new & !self.removed_by(|_| true) != 0 {
            Some(NO_FRAGMENT)
        } else {
            None
        }
    }
}

impl Restores {
    fn client_write(&self, number: usize) -> Op {
        let value = Value::new([number as u8]).expect("a value, because it is one byte");
        match self.kind {
            Kind::Counter => Op::Increment { key: key(), by: DIGIT.pow(number as u32) as i64 },
            Kind::Set => Op::Add { key: key(), element: value },
            _ => Op::Set { key: key(), value },
        }
    }

    /// `None` if the member must wait.
    fn plan(&self, state: &State, me: usize) -> Option<KeyRestore> {
        let member = &state.members[me];
        let present = member.store.load();
        let is_in_sync = member.store.agrees_with(&state.members[1 - me].store);
        if !is_in_sync && self.rules != Rules::RestoresAlone {
            return None;
        }
        if other_announcer(&present).is_some() && self.rules != Rules::IgnoresAnnouncements {
            return None;
        }
        let saved = member.saved.as_ref()?;
        let saved = match self.rules {
            Rules::IgnoresNewerWrites => saved.load_covering(present.clock()),
            _ => saved.load(),
        };
        let restore = Restore::new(saved, &present);
        let compared = match self.rules {
            Rules::IgnoresRemovals => member.store.load_without_removals(),
            Rules::SkipsPresentKeys if present.get(&key()).is_some() => return Some(KeyRestore::Unneeded),
            Rules::OverwritesPresentKeys => {
                let empty = StoredReplica::new(me).load();
                let KeyRestore::Write(ops) = restore.plan(&empty, &key(), state.wall()) else { return None };
                let delete = Op::IfPresent { op: Box::new(Op::Delete { key: key(), kind: None }) };
                return Some(KeyRestore::Write([vec![delete], ops].concat()));
            }
            _ => present,
        };
        Some(restore.plan(&compared, &key(), state.wall()))
    }

    fn commit(&self, state: &mut State, me: usize, plan: KeyRestore) -> Option<()> {
        let wall = state.wall();
        let member = &mut state.members[me];
        let saved = member.saved.take()?.load();
        let before = member.store.load();
        let is_restored = match plan {
            KeyRestore::Superseded | KeyRestore::Expired => false,
            KeyRestore::Unneeded => true,
            KeyRestore::Write(mut ops) => {
                ops.extend((self.rules != Rules::WritesNoRecord).then(|| record([&key()], me as u64)));
                // A write since the plan refuses it.
                member.store.write(&ops, wall).is_some()
            }
        };
        let after = member.store.load();
        member.store.write(&[withdrawal(node_of(me))], wall)?;
        member.phase = Phase::Idle;
        if is_restored {
            state.violation = state.violation.or(state.judge(&saved, &before, &after));
        }
        Some(())
    }
}

impl Model for Restores {
    type State = State;
    type Action = (usize, Step);

    fn init_states(&self) -> Vec<State> {
        let member =
            |me| Member { store: StoredReplica::new(me), is_damaged: false, saved: None, phase: Phase::Idle };
        vec![State { members: [member(0), member(1)], writes: Vec::new(), violation: None }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        let faults = state.members.iter().filter(|member| member.is_damaged).count();
        for (me, member) in state.members.iter().enumerate() {
            let mut steps = vec![Step::Sync];
            // By symmetry, the first member makes the first write.
            if state.writes.len() < self.writes && (me == 0 || !state.writes.is_empty()) {
                steps.extend([Step::Write, Step::Delete]);
            }
            if faults < self.faults && !member.is_damaged && member.store.has_cell(&key()) {
                steps.extend([Step::Damage { kept: 0 }, Step::Damage { kept: 1 }]);
            }
            match member.phase {
                Phase::Idle => steps.extend(member.saved.as_ref().map(|_| Step::Announce)),
                // The member with the higher id gives way, once, which keeps the number of writes finite.
                Phase::Announced if me == 1 && member.store.own_writes() < 2 => {
                    steps.extend([Step::Plan, Step::Withdraw]);
                }
                Phase::Announced => steps.push(Step::Plan),
                Phase::Planned(_) => steps.push(Step::Commit),
            }
            actions.extend(steps.into_iter().map(|step| (me, step)));
        }
    }

    fn next_state(&self, state: &State, (me, step): Self::Action) -> Option<State> {
        let mut next = state.clone();
        let member = &mut next.members[me];
        match step {
            Step::Write => next.write_for_client(me, self.client_write(state.writes.len()))?,
            Step::Delete => next.write_for_client(me, Op::Delete { key: key(), kind: None })?,
            Step::Sync => member.store.sync_from(&state.members[1 - me].store)?,
            Step::Damage { kept } => {
                member.saved = Some(member.store.clone());
                member.store = member.store.replaced(kept);
                member.is_damaged = true;
            }
            Step::Announce => {
                member.store.write(&[announcement(node_of(me))], state.wall())?;
                member.phase = Phase::Announced;
            }
            Step::Withdraw => {
                other_announcer(&member.store.load())?;
                member.store.write(&[withdrawal(node_of(me))], state.wall())?;
                member.phase = Phase::Idle;
            }
            Step::Plan => member.phase = Phase::Planned(self.plan(state, me)?),
            Step::Commit => {
                let Phase::Planned(plan) = member.phase.clone() else { return None };
                self.commit(&mut next, me, plan)?;
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NO_DOUBLING, |_, state: &State| {
                state.members.iter().all(|member| shown(&member.store.load()).is_some())
            }),
            Property::always(NO_RETURN, |_, state: &State| state.violation != Some(NO_RETURN)),
            Property::always(NO_HARM, |_, state: &State| state.violation != Some(NO_HARM)),
            Property::always(NO_FRAGMENT, |_, state: &State| state.violation != Some(NO_FRAGMENT)),
        ]
    }
}
