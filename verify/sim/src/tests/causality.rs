//! What a member shows on its way to the final state, after a dropout or an absence.

use super::mutants::fault_free_plan;
use crate::checkers::{Causality, Checkers};
use crate::observation::{Answer, Fact, Host, Observation};
use crate::plan::{Action, NetworkPlan, Plan, Transport, WaitFor};
use crate::world::World;
use chinwag_base::{Key, Value};
use chinwag_crdt::{ChangeKind, Op};
use chinwag_membership::Profile;
use std::time::Duration;

const A: Host = Host(0);
const B: Host = Host(1);
const C: Host = Host(2);
/// Each scenario runs with these seeds, because the seed decides whether a replaced connection loses its
/// frames.
const SEEDS: std::ops::Range<u64> = 0..6;

/// An overlay on a LAN over TCP, whose clients write to one key.
struct Overlay {
    world: World,
    observations: Vec<Observation>,
}

fn key() -> Key {
    "note".parse().unwrap()
}

impl Overlay {
    fn new(seed: u64, hosts: u32) -> Self {
        let network =
            NetworkPlan { transport: Transport::Tcp, latency_us: (200, 2_000), ..Default::default() };
        let heal_ms = u64::from(u32::MAX);
        let steps = Vec::new();
        let plan =
            Plan { hosts, profile: Profile::Lan, network, heal_ms, steps, ..fault_free_plan(seed, 0.0) };
        let mut overlay = Overlay { world: World::new(plan), observations: Vec::new() };
        overlay.run_ms(12_000);
        overlay
    }

    fn run_ms(&mut self, ms: u64) {
        self.world.run_until(self.world.now() + Duration::from_millis(ms));
        self.observations.extend(self.world.drain_observations());
    }

    fn act(&mut self, action: Action) {
        self.world.run_action(action);
    }

    fn write(&mut self, host: Host, op: Op, wait: WaitFor) {
        self.world.write_ops(host, vec![op], wait);
        self.run_ms(20);
    }

    fn set(&mut self, host: Host, text: &str) {
        let value = Value::new(text.as_bytes()).unwrap();
        self.write(host, Op::Set { key: key(), value }, WaitFor::Local);
    }

    fn delete(&mut self, host: Host, wait: WaitFor) {
        self.write(host, Op::Delete { key: key(), kind: None }, wait);
    }

    fn restart(&mut self, host: Host) {
        self.act(Action::Kill { host });
        self.act(Action::Start { host, damage: None });
        self.run_ms(1_000);
    }

    /// Sets the key on `host` during a dropout of four seconds, and returns once its connection is replaced.
    fn set_during_dropout(&mut self, host: Host, text: &str) {
        self.act(Action::Partition { side: vec![host] });
        self.set(host, text);
        self.run_ms(4_000);
        self.act(Action::RestoreAll);
        self.run_ms(800);
        assert!(self.world.tally().contains_key("connections_replaced"));
    }

    fn is_last_wait_met(&self) -> bool {
        let mut facts = self.observations.iter().rev().map(|observation| &observation.fact);
        let last =
            facts.find(|fact| matches!(fact, Fact::WriteRequested { .. } | Fact::WriteAnswered { .. }));
        matches!(last, Some(Fact::WriteAnswered { answer: Answer::Written { met: true, .. }, .. }))
    }

    /// Asserts that `reader` reports exactly these changes, and that no member breaks causality.
    #[track_caller]
    fn assert_history(mut self, reader: Host, expected: &[&str]) {
        self.run_ms(10_000);
        let mut checkers = Checkers::new(vec![Box::new(Causality::default())]);
        let mut history = Vec::new();
        for observation in &self.observations {
            checkers.observe(observation);
            if let Fact::Applied { host, what, .. } = &observation.fact
                && *host == reader
            {
                history.push(match what {
                    ChangeKind::Set { value, concurrent: false, shown: true, .. } => value.as_text().unwrap(),
                    ChangeKind::Deleted { survives: false, .. } => "delete",
                    other => panic!("{reader} reports {other:?}"),
                });
            }
        }
        assert_eq!(history, expected);
        assert_eq!(checkers.violations(), []);
    }
}

#[test]
fn a_confirmed_delete_after_a_dropout_leaves_no_older_value() {
    for seed in SEEDS {
        let mut overlay = Overlay::new(seed, 2);
        overlay.set(B, "one");
        overlay.set_during_dropout(B, "two");
        overlay.delete(B, WaitFor::All);
        assert!(overlay.is_last_wait_met());
        overlay.act(Action::PowerCut { host: B });
        assert_eq!(overlay.world.node(A).unwrap().gossip().replica().get(&key()), None);
        overlay.assert_history(A, &["one", "two", "delete"]);
    }
}

#[test]
fn the_only_writer_of_a_key_has_no_conflict_after_a_dropout() {
    for seed in SEEDS {
        let mut overlay = Overlay::new(seed, 2);
        overlay.set(B, "one");
        overlay.set_during_dropout(B, "two");
        overlay.set(B, "three");
        overlay.assert_history(A, &["one", "two", "three"]);
    }
}

#[test]
fn a_returning_member_shows_the_turns_of_two_writers_in_order() {
    for seed in SEEDS {
        let mut overlay = Overlay::new(seed, 3);
        overlay.act(Action::Kill { host: C });
        for (writer, text) in [(A, "one"), (B, "two"), (A, "three"), (B, "four")] {
            overlay.set(writer, text);
        }
        overlay.act(Action::Start { host: C, damage: None });
        overlay.assert_history(C, &["one", "two", "three", "four"]);
    }
}

#[test]
fn a_set_after_a_restart_follows_the_delete_before_it() {
    for seed in SEEDS {
        let mut overlay = Overlay::new(seed, 3);
        overlay.set(A, "one");
        overlay.act(Action::Partition { side: vec![C] });
        overlay.delete(A, WaitFor::Local);
        overlay.restart(A);
        overlay.act(Action::RestoreAll);
        // The write races with the catch-up, at another moment in each run.
        overlay.run_ms(seed * 100);
        overlay.set(A, "two");
        overlay.assert_history(C, &["one", "delete", "two"]);
    }
}

#[test]
fn a_set_follows_another_members_delete() {
    for seed in SEEDS {
        let mut overlay = Overlay::new(seed, 3);
        overlay.set(A, "one");
        overlay.act(Action::Cut { from: B, to: C });
        overlay.delete(B, WaitFor::Local);
        overlay.set(A, "two");
        overlay.assert_history(C, &["one", "delete", "two"]);
    }
}
