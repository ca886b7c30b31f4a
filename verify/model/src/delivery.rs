//! Three members deliver a few writes in causal order, in every order of events.
//!
//! For example, a sets a key, b reads it and deletes it, and a sets it again. The third member must apply
//! these writes in that order, however they reach it. There are two ways:
//!
//! - A *push* names the writes that it follows, in `after`. The receiver holds the bundle until it has them.
//! - A *fetch* follows the peer's log, which is in causal order already. If the log was cut, the peer answers
//!   `Cut`, and the member needs a state transfer.
//!
//! Both end in one queue in front of the disk. A member counts a queued bundle as received, so a failed
//! commit must drop all that relied on the queue. `order` has the promise and its exception.
//!
//! Unlike the other models, this one doesn't call the daemon's code. A bundle is one write, a clock has a bit
//! for each write, and a clock is its own digest. The model allows more orders than the daemon has:
//!
//! - A push may arrive at any time, repeatedly or never.
//! - There are no timers and no turns, so a member may fetch from any peer, and an answer may be late.
//! - A commit has one bundle. A commit of several, with the own writes first, is a series of such steps.
//!
//! Hostile members and refused bundles are left out.

mod fetch;
mod member;
mod order;
mod rules;
mod state;
mod steps;
mod writes;

pub use order::Promise;
pub use rules::Rules;
pub use state::State;
pub use steps::{Fault, Step};
pub use writes::Op;

use stateright::{Model, Property};

pub const CAUSAL_ORDER: &str = "a member applies a write only after its past";
pub const CONVERGENCE: &str = "no member is blocked for good";

const MEMBERS: usize = 3;

/// A member needs a few rounds for each write that it fetches, and for each state transfer.
const RECOVERY_ROUNDS: usize = 20;

#[derive(Debug, Clone)]
pub struct Delivery {
    pub rules: Rules,
    pub promise: Promise,
    /// At most four writes with their authors. They happen in this order, but at any time.
    pub script: &'static [(usize, Op)],
    /// The faults, each with its member. Each may happen once, at any time.
    pub faults: &'static [(usize, Fault)],
    /// Whether the pushes between members 0 and 2 pass through member 1.
    pub has_relay: bool,
    /// If not, then members take the remaining bundles of a cut log.
    pub serves_transfers: bool,
    /// A digest replaces a longer list.
    pub after_max: u32,
    /// With 0, a bundle that arrives too early is dropped. That leaves out no order of writes, because the
    /// same push may arrive again.
    pub held_max: u32,
    pub queue_max: usize,
    pub chunk_max: usize,
    /// The open `Want`s of all members together.
    pub wants_max: usize,
}

fn others(me: usize) -> impl Iterator<Item = usize> {
    (0..MEMBERS).filter(move |other| *other != me)
}

impl Delivery {
    /// Whether the members converge from `state` if they take turns, all further pushes are lost, and no
    /// further fault happens.
    fn converges(&self, state: &State) -> bool {
        let mut state = state.clone();
        for _ in 0..RECOVERY_ROUNDS {
            if state.has_converged(self) {
                return true;
            }
            for me in 0..MEMBERS {
                for step in Step::of_catch_up(me) {
                    if state.allows(self, me, step) {
                        state.take(self, me, step);
                    }
                }
            }
        }
        false
    }
}

impl Model for Delivery {
    type State = State;
    type Action = (usize, Step);

    fn init_states(&self) -> Vec<State> {
        assert!(self.script.len() <= writes::WRITES_MAX);
        vec![State::new()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        for me in 0..MEMBERS {
            let allowed = Step::all(self, me).filter(|step| state.allows(self, me, *step));
            actions.extend(allowed.map(|step| (me, step)));
        }
    }

    fn next_state(&self, state: &State, (me, step): Self::Action) -> Option<State> {
        let mut next = state.clone();
        next.take(self, me, step);
        next.forget_unused(self);
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(CAUSAL_ORDER, |_, state: &State| state.is_promise_kept()),
            Property::always(CONVERGENCE, Self::converges),
        ]
    }
}
