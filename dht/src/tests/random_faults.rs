//! Random concurrent puts, crashes, restarts, hung nodes and lost messages: no acknowledged put is lost.

use super::world::*;
use crate::{Config, Outcome, RequestId};
use std::collections::{BTreeMap, BTreeSet};

const NODES: u8 = 7;

/// Runs one random scenario, and checks that every acknowledged put survives, or was replaced by a put that
/// had seen it. Returns the numbers of puts and crashes.
fn run_random_scenario(seed: u64) -> (usize, usize) {
    let mut world = World::new(NODES, Config::default(), seed);
    world.loss = [0.0, 0.0, 0.03, 0.1][world.random_below(4) as usize];
    let mut open: BTreeMap<RequestId, (String, String)> = BTreeMap::new();
    // Per key, the values with an acknowledged put.
    let mut acknowledged: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut dead: Option<u8> = None;
    let mut hung: Option<u8> = None;
    let mut crashes = 0;

    for turn in 0..150 {
        let key = format!("key/{}", world.random_below(5));
        let alive: Vec<u8> = (1..=NODES).filter(|n| Some(*n) != dead && Some(*n) != hung).collect();
        let first = world.random_below(alive.len() as u64) as usize;
        // Two members put at the same moment, so that neither value replaces the other.
        for n in [alive[first], alive[(first + 1) % alive.len()]] {
            let text = format!("{turn} by {n}");
            open.insert(world.submit(n, put(&key, &text)), (key.clone(), text));
        }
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

        open.retain(|request, (key, text)| match world.take_reply(*request) {
            Some(reply) => {
                if let Ok(Outcome::Stored { .. }) = reply.result {
                    acknowledged.entry(key.clone()).or_default().insert(text.clone());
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
    for (key, texts) in &acknowledged {
        let (reply, _) = world.execute_op(1, get(key));
        let Ok(Outcome::Found(Some(record))) = reply.result else { panic!("seed {seed}: {key}: {reply:?}") };
        // The context has the dots of the live values, and of those that a put has seen and replaced.
        let seen = record.content.cell().unwrap().context();
        let lost: Vec<_> = texts.iter().filter(|text| !seen.contains(world.put_dots[&value(text)])).collect();
        assert!(lost.is_empty(), "seed {seed}: {key} has lost {lost:?}");
        assert!(world.owners_agree(&cell(key)), "seed {seed}: the owners of {key} differ");
        total += texts.len();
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
    assert!(puts > seeds as usize * 200 && crashes > seeds as usize / 2, "{puts} puts, {crashes} crashes");
}
