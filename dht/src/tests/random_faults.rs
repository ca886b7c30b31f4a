//! Random puts, deletes, crashes, restarts, hung nodes and lost messages: no acknowledged put is lost.

use super::world::*;
use crate::{Config, Edit, Outcome, RequestId};
use std::collections::{BTreeMap, BTreeSet};

const NODES: u8 = 7;

/// Runs one random scenario, and checks that every acknowledged add survives.
/// Returns the numbers of adds and crashes.
fn run_random_scenario(seed: u64) -> (usize, usize) {
    let mut world = World::new(NODES, Config::default(), seed);
    world.loss = [0.0, 0.0, 0.03, 0.1][world.random_below(4) as usize];
    let mut open: BTreeMap<RequestId, (String, u64)> = BTreeMap::new();
    // Per key, the elements with an acknowledged add.
    let mut acknowledged: BTreeMap<String, BTreeSet<u64>> = BTreeMap::new();
    let mut dead: Option<u8> = None;
    let mut hung: Option<u8> = None;
    let mut crashes = 0;
    for turn in 0..150 {
        let key = format!("set/{}", world.random_below(5));
        let alive: Vec<u8> = (1..=NODES).filter(|n| Some(*n) != dead && Some(*n) != hung).collect();
        let n = alive[world.random_below(alive.len() as u64) as usize];
        let request = world.submit(n, edit(&key, Edit::Add(value(&turn.to_string()))));
        open.insert(request, (key, turn));
        let pause = world.random_below(200);
        world.run(ms(pause));
        match world.random_below(20) {
            // Fewer than w = 3 owners fail at once: one is dead, another one hangs.
            0 if dead.is_none() => {
                let n = 1 + world.random_below(u64::from(NODES)) as u8;
                if hung != Some(n) {
                    world.kill(n);
                    dead = Some(n);
                    crashes += 1;
                }
            }
            1 | 2 => {
                if let Some(n) = dead.take() {
                    world.restart(n);
                }
            }
            3 if hung.is_none() => {
                let n = 1 + world.random_below(u64::from(NODES)) as u8;
                if dead != Some(n) {
                    world.hang(n);
                    hung = Some(n);
                }
            }
            4 | 5 => {
                if let Some(n) = hung.take() {
                    world.resume(n);
                }
            }
            _ => {}
        }
        open.retain(|request, (key, turn)| match world.take_reply(*request) {
            Some(reply) => {
                if let Ok(Outcome::Stored { .. }) = reply.result {
                    acknowledged.entry(key.clone()).or_default().insert(*turn);
                }
                false
            }
            None => true,
        });
    }
    if let Some(n) = hung {
        world.resume(n);
    }
    if let Some(n) = dead {
        world.restart(n);
    }
    world.loss = 0.0;
    world.run(ms(200_000));
    let mut total = 0;
    for (key, turns) in &acknowledged {
        let shown: BTreeSet<u64> = world.get(1, key).iter().map(|text| text.parse().unwrap()).collect();
        let lost: Vec<_> = turns.difference(&shown).collect();
        assert!(lost.is_empty(), "seed {seed}: {key} has lost {lost:?}");
        assert!(world.owners_agree(&cell(key)), "seed {seed}: the owners of {key} differ");
        total += turns.len();
    }
    for n in world.running_nodes() {
        assert_eq!(world.dht(n).open_requests(), 0, "seed {seed}: {n} has open requests");
        assert_eq!(world.dht(n).pending_handoffs(), 0, "seed {seed}: {n} still hands off");
    }
    (total, crashes)
}

#[test]
fn one_run_with_random_faults_loses_no_acknowledged_put() {
    assert!(run_random_scenario(0).0 > 0);
}

#[test]
#[ignore = "slow"]
fn many_runs_with_random_faults_lose_no_acknowledged_put() {
    let number_in = |variable, default| std::env::var(variable).map_or(default, |text| text.parse().unwrap());
    let first: u64 = number_in("CHINWAG_SEED", 0);
    let seeds = number_in("CHINWAG_TRIALS", 100);
    let mut puts = 0;
    let mut crashes = 0;
    for seed in first..first + seeds {
        let (p, c) = run_random_scenario(seed);
        puts += p;
        crashes += c;
    }
    assert!(puts > seeds as usize * 100 && crashes > seeds as usize / 2, "{puts} puts, {crashes} crashes");
}
