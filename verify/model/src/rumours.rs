//! Rumours about one member, as two others receive them in any order.
//!
//! According to SWIM (Das, Gupta, Motivala 2002, section 4.2), incarnations and an order of precedence are
//! enough for convergence: the versions (generation, incarnation, state) that members know of each other end
//! up equal in every order of arrival, and a falsely accused member can refute.
//! The checker examines every execution of the functions used by the daemon, [`chinwag_membership::rumour`].
//!
//! # State
//!
//! One *subject* and two *observers* (see [`state`]). The rules concern one member at a time, so an execution
//! with rumours about all three members consists of three such executions. The network is the set of all
//! messages ever sent. It only grows, and each message stays deliverable to every member. This models delay,
//! duplication and reordering; a loss is a delivery that never happens. Forged messages are in the network
//! from the start: records signed by a malicious member, and an accusation of an incarnation that the subject
//! may reach later.
//!
//! # Actions
//!
//! The subject receives a claim, refutes it (later, because refutations are rate-limited), changes its
//! record, stops, crashes, and restarts. An observer receives a message, and accuses the subject at any time
//! (as a failure detector may be wrong).
//!
//! # Properties
//!
//! See [`Overlay::properties`], for example: an observer's known version of the subject never decreases;
//! after all deliveries, all observers agree, and a running subject is alive in all views.
//!
//! # Bounds
//!
//! All orders of all actions are tried, without a depth limit. The number of changes, accusations and
//! restarts per execution is bounded ([`Bounds`]). Not modelled: an observer that restarts, which
//! deliberately forgets unsigned claims; and the checks that delay or reject a claim (covered by claims that
//! are never delivered).

pub mod mutants;
pub mod rules;
pub mod state;

use crate::signatures::SignatureOracle;
use chinwag_base::{Generation, Incarnation};
use chinwag_membership::rumour::{ClaimDecision, RecordDecision, SelfDecision};
use chinwag_membership::{State, Version};
use rules::Rules;
use state::{Message, ModelState, Observer, Subject};
use stateright::{Model, Property};
use std::sync::Arc;

/// An observer's version of the subject never decreases.
pub const BELIEFS_NEVER_DECREASE: &str = "beliefs never decrease";
/// When no delivery changes anything any more, both observers know the same version of the subject.
pub const OBSERVERS_AGREE: &str = "after all deliveries, all agree";
/// When no delivery changes anything any more, a running subject is alive in the views of both observers.
pub const RUNNING_SUBJECT_ENDS_ALIVE: &str = "a running member ends up alive everywhere";
/// No observer accepts an incarnation or a generation that the subject hasn't signed.
pub const ONLY_SUBJECT_INCREMENTS: &str = "only the subject raises its incarnation";
/// A member that was down or stopped is online again only with a later incarnation or generation.
pub const REVIVAL_NEEDS_NEW_INCARNATION: &str = "a dead member returns only with a later incarnation";
/// The incarnation increases by one per change of the record,
/// and by one per accused incarnation of this generation.
pub const INCARNATION_BOUNDED: &str = "false accusations do not inflate incarnations";

/// The limits of the model: the number of actions of each kind per execution.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// Changes of the subject's record, not counting a clean stop.
    pub changes: u8,
    /// Accusations by the observers' failure detectors.
    pub accusations: u8,
    /// Restarts after a crash or a clean stop.
    pub restarts: u8,
}

/// The model: three members under some [`Rules`].
#[derive(Debug, Clone)]
pub struct Overlay<R> {
    rules: R,
    bounds: Bounds,
    signatures: Arc<SignatureOracle>,
}

/// One step of the subject or of an observer.
#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    /// An observer receives a message.
    Deliver(usize, Message),
    /// An observer's failure detector accuses the subject.
    Accuse(usize, State),
    /// An observer marks the suspected subject as alive without a record from it. Only a mutant allows this.
    ClearSuspect(usize),
    /// The subject receives a claim about itself.
    ReceiveClaim(Version),
    /// The subject refutes the last accusation.
    Refute,
    /// The subject changes its record: a new address.
    Change,
    Stop,
    /// The subject's process ends.
    Crash,
    Restart,
}

pub(crate) fn version(generation: u64, incarnation: u64, state: State) -> Version {
    Version { generation: Generation::new(generation), incarnation: Incarnation::new(incarnation), state }
}

impl<R: Rules> Overlay<R> {
    /// The model under `rules`, within `bounds`.
    pub fn new(rules: R, bounds: Bounds) -> Self {
        Overlay { rules, bounds, signatures: Arc::new(SignatureOracle::new()) }
    }

    fn deliver(&self, observer: &mut Observer, message: Message) {
        match message {
            Message::Record { version, signer } => {
                let has_valid_signature = self.signatures.accepts(version, signer);
                match self.rules.on_record(observer.known, version) {
                    RecordDecision::Stale | RecordDecision::TooFarAhead => {}
                    _ if !self.rules.accepts(has_valid_signature) => {}
                    RecordDecision::Accept => observer.set_belief(Some(version)),
                }
            }
            Message::Claim(version) => match self.rules.on_claim(observer.known, version) {
                // If the requested record exists, it is in the network and may be delivered.
                ClaimDecision::Ignore | ClaimDecision::RequestRecord => {}
                ClaimDecision::Accept => observer.set_belief(Some(version)),
            },
        }
    }

    fn receive_claim(&self, subject: &mut Subject, received: Version) {
        match self.rules.on_self(subject.own, received) {
            SelfDecision::Ignore | SelfDecision::NewerGeneration | SelfDecision::UnknownIncarnation => {}
            SelfDecision::Refute => subject.accused = Some(received.incarnation),
        }
    }

    fn refute(&self, run: &mut ModelState) {
        let Some(accused) = run.subject.accused.take() else { return };
        if let Some(incarnation) = self.rules.refutation(run.subject.own, accused) {
            run.publish(Version { incarnation, ..run.subject.own });
        }
    }

    /// Whether no possible delivery changes anything any more.
    fn is_quiescent(&self, run: &ModelState) -> bool {
        let changes_nothing = |message: &Message| {
            run.observers.iter().all(|observer| {
                let mut after = observer.clone();
                self.deliver(&mut after, *message);
                after == *observer
            })
        };
        let is_answered = |received: Version| {
            let mut after = run.clone();
            self.receive_claim(&mut after.subject, received);
            self.refute(&mut after);
            after == *run
        };
        run.subject.accused.is_none()
            && run.network.iter().all(changes_nothing)
            && (!run.subject.is_running || run.claims().all(is_answered))
    }
}

impl<R: Rules> Model for Overlay<R> {
    type State = ModelState;
    type Action = Action;

    fn init_states(&self) -> Vec<ModelState> {
        vec![ModelState::new()]
    }

    fn actions(&self, run: &ModelState, actions: &mut Vec<Action>) {
        for at in 0..run.observers.len() {
            actions.extend(run.network.iter().map(|message| Action::Deliver(at, *message)));
            if run.accusations < self.bounds.accusations {
                actions.extend([State::Suspect, State::Down].map(|state| Action::Accuse(at, state)));
            }
            if self.rules.may_clear_suspect() {
                actions.push(Action::ClearSuspect(at));
            }
        }
        if run.subject.is_running {
            actions.extend(run.claims().map(Action::ReceiveClaim));
            actions.push(Action::Refute);
            actions.push(Action::Crash);
            if run.subject.own.state == State::Alive {
                actions.push(Action::Stop);
                if run.changes < self.bounds.changes {
                    actions.push(Action::Change);
                }
            }
        } else if run.restarts < self.bounds.restarts {
            actions.push(Action::Restart);
        }
    }

    fn next_state(&self, before: &ModelState, action: Action) -> Option<ModelState> {
        let mut run = before.clone();
        let own = run.subject.own;
        match action {
            Action::Deliver(at, message) => self.deliver(&mut run.observers[at], message),
            Action::Accuse(at, state) => {
                let known = run.observers[at].known?;
                if !known.state.is_online() || known.state >= state {
                    return None;
                }
                run.accusations += 1;
                run.observers[at].set_belief(Some(Version { state, ..known }));
                run.network.insert(Message::Claim(Version { state, ..known }));
            }
            Action::ClearSuspect(at) => {
                let known = run.observers[at].known?;
                if known.state != State::Suspect {
                    return None;
                }
                let cleared = Version { incarnation: known.incarnation.next(), state: State::Alive, ..known };
                run.observers[at].set_belief(Some(cleared));
            }
            Action::ReceiveClaim(received) => self.receive_claim(&mut run.subject, received),
            Action::Refute => self.refute(&mut run),
            Action::Change => {
                run.changes += 1;
                run.publish(Version { incarnation: own.incarnation.next(), ..own });
            }
            Action::Stop => {
                run.publish(Version { incarnation: own.incarnation.next(), state: State::Stopped, ..own });
            }
            Action::Crash => {
                run.subject.is_running = false;
                run.subject.accused = None;
            }
            Action::Restart => {
                run.restarts += 1;
                run.changes = 0;
                run.subject.is_running = true;
                let generation = self.rules.next_generation(own.generation);
                run.publish(Version { generation, incarnation: Incarnation::new(1), state: State::Alive });
            }
        }

        run.observers.sort();
        (run != *before).then_some(run)
    }

    fn format_action(&self, action: &Action) -> String {
        let version = |v: &Version| format!("{} at {}.{}", v.state, v.generation.get(), v.incarnation.get());
        match action {
            Action::Deliver(at, Message::Record { version: v, signer }) => {
                format!("observer {at} receives the record `{}` signed by the {signer:?}", version(v))
            }
            Action::Deliver(at, Message::Claim(v)) => {
                format!("observer {at} receives the claim `{}`", version(v))
            }
            Action::Accuse(at, state) => format!("observer {at} finds it {state}"),
            Action::ClearSuspect(at) => format!("observer {at} clears it"),
            Action::ReceiveClaim(v) => format!("the subject receives the claim `{}`", version(v)),
            Action::Refute => "the subject refutes".to_owned(),
            Action::Change => "the subject changes its record".to_owned(),
            Action::Stop => "the subject stops cleanly".to_owned(),
            Action::Crash => "the subject crashes".to_owned(),
            Action::Restart => "the subject starts again".to_owned(),
        }
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(BELIEFS_NEVER_DECREASE, |_, run: &ModelState| {
                run.observers.iter().all(|observer| observer.known >= observer.peak)
            }),
            Property::always(ONLY_SUBJECT_INCREMENTS, |_, run: &ModelState| {
                let signed = state::generation_and_incarnation(run.subject.own);
                run.observers
                    .iter()
                    .filter_map(|o| o.known)
                    .all(|v| state::generation_and_incarnation(v) <= signed)
            }),
            Property::always(REVIVAL_NEEDS_NEW_INCARNATION, |_, run: &ModelState| {
                run.observers.iter().all(|observer| observer.is_offline_or_newer_than(observer.last_absent))
            }),
            Property::always(INCARNATION_BOUNDED, |_, run: &ModelState| {
                let own = run.subject.own;
                let stop_record = u64::from(own.state == State::Stopped);
                let refuted = run.accused_incarnations(own.generation);
                own.incarnation.get() <= 1 + u64::from(run.changes) + stop_record + refuted
            }),
            Property::always(OBSERVERS_AGREE, |model, run: &ModelState| {
                let [one, other] = &run.observers;
                one.known == other.known || !model.is_quiescent(run)
            }),
            Property::always(RUNNING_SUBJECT_ENDS_ALIVE, |model, run: &ModelState| {
                let Subject { is_running, own, .. } = run.subject;
                let is_due = is_running && own.state == State::Alive;
                !is_due
                    || run.observers.iter().all(|observer| observer.known == Some(own))
                    || !model.is_quiescent(run)
            }),
            Property::sometimes(
                "the subject refutes, and all observers accept it",
                |model, run: &ModelState| {
                    let own = run.subject.own;
                    own.incarnation.get() > 2
                        && run.observers.iter().all(|observer| observer.known == Some(own))
                        && model.is_quiescent(run)
                },
            ),
            Property::sometimes("the subject returns after it was down", |_, run: &ModelState| {
                run.observers.iter().any(|o| {
                    o.last_absent.is_some()
                        && o.is_offline_or_newer_than(o.last_absent)
                        && o.sees_subject_online()
                })
            }),
        ]
    }
}
