//! Experiments: faults applied to an overlay, and the resulting figures.

use super::ledger::{Belief, FalseDeath, Ledger};
use super::options::{Part, Setting, Stall};
use super::{Overlay, Suspicions};
use crate::figures::Run;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::time::Duration;

/// Interval at which conditions are checked. The exact times are in the ledger.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Members start within this time, so that their periods aren't synchronous.
const START_WINDOW: Duration = Duration::from_secs(1);
/// Time limit for the initial join. A run that exceeds it isn't counted.
const INITIAL_JOIN_TIMEOUT: Duration = Duration::from_secs(900);
/// Random delay before a crash, so that it isn't synchronous with any member's period.
const JITTER_MS: u64 = 2_000;
/// Observation time after a detected crash or after the stalls, to include late false deaths.
const OBSERVATION_TIME: Duration = Duration::from_secs(10);
/// Time limit for correct beliefs after a partition.
const HEAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Share of members that stall.
const STALLING_SHARE: f64 = 0.05;
/// Time between two stalls of a member, in milliseconds.
const STALL_GAP_MS: std::ops::RangeInclusive<u64> = 5_000..=15_000;

/// A fault scenario that is applied to an overlay, with its parameters.
#[derive(Debug, Clone, Copy)]
pub enum Experiment {
    /// Members crash.
    Crash {
        /// Number of crashes in each overlay, one after the other.
        times: usize,
        /// Number of members per crash.
        gone: Part,
        /// Whether only the processes die, and their hosts survive.
        kill: bool,
        /// Time limit for detection; a longer run counts as incomplete.
        limit: Duration,
    },
    /// All other members join through the first one, at once.
    Join {
        /// Time limit for the join; a longer run counts as incomplete.
        limit: Duration,
    },
    /// An idle overlay.
    Steady {
        /// Duration of the idle measurement.
        lasts: Duration,
    },
    /// Some members stall repeatedly.
    Stalls {
        /// Duration of each stall.
        stall: Stall,
        /// Duration of the experiment.
        lasts: Duration,
    },
    /// Some members are cut off from the others.
    Partition {
        /// Number of members cut off, including the first one.
        split: Part,
        /// Duration of the partition.
        lasts: Duration,
    },
}

/// Performs the experiment on one overlay. Returns one run, or one per crash.
pub fn run(
    experiment: Experiment,
    setting: &Setting,
    settle: Duration,
    seed: u64,
    overlay: &mut dyn Overlay,
) -> Vec<Run> {
    // A separate generator, so that all systems experience the same faults.
    let mut rng = ChaCha8Rng::seed_from_u64(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ 1);
    if let Experiment::Join { limit } = experiment {
        return vec![measure_join(setting.nodes, limit, overlay)];
    }

    let is_grown = start_members_and_settle(setting.nodes, settle, &mut rng, overlay);
    if !is_grown {
        return vec![Run { spreads: Vec::new(), sums: vec![("not_grown_runs", 1.0)] }];
    }

    let run = match experiment {
        Experiment::Crash { times, gone, kill, limit } => {
            return measure_crashes(times, settle, &mut rng, overlay, |rng, overlay| {
                measure_crash(setting.nodes, gone, kill, limit, rng, overlay)
            });
        }
        Experiment::Join { limit } => measure_join(setting.nodes, limit, overlay),
        Experiment::Steady { lasts } => measure_idle_overlay(setting.nodes, lasts, overlay),
        Experiment::Stalls { stall, lasts } => measure_stalls(setting.nodes, stall, lasts, &mut rng, overlay),
        Experiment::Partition { split, lasts } => measure_partition(split.of(setting.nodes), lasts, overlay),
    };
    vec![run]
}

/// Performs several crashes among the remaining members, each after the overlay has settled.
/// If it doesn't settle, there are no further crashes.
fn measure_crashes(
    times: usize,
    settle: Duration,
    rng: &mut ChaCha8Rng,
    overlay: &mut dyn Overlay,
    crash: impl Fn(&mut ChaCha8Rng, &mut dyn Overlay) -> Run,
) -> Vec<Run> {
    let mut runs = vec![crash(rng, overlay)];
    while runs.len() < times && wait_settled(settle, rng, overlay) {
        runs.push(crash(rng, overlay));
    }
    runs
}

/// Runs until the condition holds. Returns whether the condition held within `limit`.
fn run_until(overlay: &mut dyn Overlay, limit: Duration, holds: impl Fn(&Ledger) -> bool) -> bool {
    let end = overlay.now() + limit;
    while !holds(overlay.ledger()) {
        if overlay.now() >= end {
            return false;
        }
        overlay.run(CHECK_INTERVAL);
    }
    true
}

fn start_members_and_settle(
    nodes: usize,
    settle: Duration,
    rng: &mut ChaCha8Rng,
    overlay: &mut dyn Overlay,
) -> bool {
    for _ in 0..nodes {
        overlay.start();
        overlay.run(START_WINDOW / nodes as u32);
    }
    run_until(overlay, INITIAL_JOIN_TIMEOUT, |ledger| ledger.present_pairs() == nodes * (nodes - 1))
        && wait_settled(settle, rng, overlay)
}

/// Lets an overlay run until all remaining members know exactly each other.
/// With packet loss there are always some suspicions, and possibly a current false death.
fn wait_settled(settle: Duration, rng: &mut ChaCha8Rng, overlay: &mut dyn Overlay) -> bool {
    overlay.run(settle + Duration::from_millis(rng.random_range(0..JITTER_MS)));
    run_until(overlay, INITIAL_JOIN_TIMEOUT, Ledger::survivors_know_exactly_each_other)
}

fn false_deaths_since(ledger: &Ledger, since: Duration) -> impl Iterator<Item = &FalseDeath> {
    ledger.false_deaths().iter().filter(move |death| death.at > since)
}

fn measure_crash(
    nodes: usize,
    gone: Part,
    kill: bool,
    limit: Duration,
    rng: &mut ChaCha8Rng,
    overlay: &mut dyn Overlay,
) -> Run {
    let mut victims: Vec<usize> = (1..nodes).filter(|member| !overlay.ledger().is_dead(*member)).collect();
    victims.shuffle(rng);
    victims.truncate(gone.of(nodes));
    let begun = overlay.now();
    for victim in &victims {
        if kill { overlay.kill(*victim) } else { overlay.vanish(*victim) }
    }
    let survivors = overlay.ledger().survivors();
    let all_know =
        |ledger: &Ledger| victims.iter().all(|victim| ledger.down_verdict_count(*victim) == survivors);
    run_until(overlay, limit, all_know);
    overlay.run(OBSERVATION_TIME);
    let ledger = overlay.ledger();
    let is_complete = all_know(ledger);

    // When each survivor first accused each victim, and when it finally declared it dead.
    let mut first_suspect = None;
    let mut first_down = None;
    let mut suspected = vec![None; victims.len() * nodes];
    let mut down = suspected.clone();
    for accusation in ledger.accusations().iter().filter(|a| a.at > begun) {
        let Some(victim) = victims.iter().position(|victim| *victim == accusation.of) else { continue };
        let at = (accusation.at - begun).as_secs_f64();
        let pair = victim * nodes + accusation.by;
        first_suspect.get_or_insert(at);
        suspected[pair].get_or_insert(at);
        if accusation.belief == Belief::Down {
            first_down.get_or_insert(at);
            down[pair] = Some(at);
        }
    }
    let last = |times: Vec<Option<f64>>| {
        let times: Vec<f64> = times.into_iter().flatten().collect();
        (times.len() >= survivors * victims.len()).then(|| times.into_iter().fold(0.0, f64::max))
    };
    let all_suspect = last(suspected);
    let all_down = last(down).filter(|_| is_complete);
    let suspicions = overlay.suspicions();
    let node_seconds = (overlay.now() - begun).as_secs_f64() * survivors as f64;
    Run {
        spreads: vec![
            ("first_suspect_s", first_suspect),
            ("all_suspect_s", all_suspect.filter(|_| suspicions == Suspicions::All)),
            ("first_down_s", first_down),
            ("all_down_s", all_down),
        ],
        sums: vec![
            ("complete_runs", f64::from(u8::from(is_complete))),
            ("false_deaths", false_deaths_since(ledger, begun).count() as f64),
            ("node_seconds", node_seconds),
        ],
    }
}

fn measure_join(nodes: usize, limit: Duration, overlay: &mut dyn Overlay) -> Run {
    overlay.measure();
    (0..nodes).for_each(|_| overlay.start());
    let is_complete = run_until(overlay, limit, |ledger| ledger.views_complete_at().is_some());
    let ledger = overlay.ledger();
    let seconds = |at: Option<Duration>| at.map(|at| at.as_secs_f64());
    let per_node = |count: u64| Some(count as f64 / nodes as f64).filter(|_| is_complete);
    Run {
        spreads: vec![
            ("complete_s", seconds(ledger.views_complete_at())),
            ("views_99_percent_s", seconds(ledger.views_99_percent_complete_at())),
            ("bytes_per_node", per_node(overlay.traffic().bytes)),
            ("messages_per_node", per_node(overlay.traffic().messages)),
        ],
        sums: vec![
            ("complete_runs", f64::from(u8::from(is_complete))),
            ("false_deaths", ledger.false_deaths().len() as f64),
            ("node_seconds", overlay.now().as_secs_f64() * nodes as f64),
        ],
    }
}

fn measure_idle_overlay(nodes: usize, lasts: Duration, overlay: &mut dyn Overlay) -> Run {
    let begun = overlay.now();
    overlay.measure();
    overlay.run(lasts);
    let node_seconds = lasts.as_secs_f64() * nodes as f64;
    let suspicions = overlay.ledger().false_suspicions().iter().filter(|at| **at > begun).count();
    let traffic = overlay.traffic();
    let mut run = Run {
        spreads: vec![
            ("bytes_per_node_second", Some(traffic.bytes as f64 / node_seconds)),
            ("messages_per_node_second", Some(traffic.messages as f64 / node_seconds)),
        ],
        sums: vec![
            ("false_deaths", false_deaths_since(overlay.ledger(), begun).count() as f64),
            ("node_seconds", node_seconds),
        ],
    };
    if overlay.suspicions() == Suspicions::All {
        run.sums.push(("false_suspicions", suspicions as f64));
    }
    run
}

/// One member's stalls: start and duration.
type Stalls = Vec<(Duration, Duration)>;

fn measure_stalls(
    nodes: usize,
    stall: Stall,
    lasts: Duration,
    rng: &mut ChaCha8Rng,
    overlay: &mut dyn Overlay,
) -> Run {
    let begun = overlay.now();
    let stalling_count = Part::Share(STALLING_SHARE).of(nodes);
    // When each member next stalls or resumes. The first stall interrupts a normal period.
    let mut next: Vec<(Duration, bool)> = (0..stalling_count)
        .map(|_| (begun + Duration::from_millis(rng.random_range(0..=*STALL_GAP_MS.end())), true))
        .collect();
    let mut past_stalls: Vec<Stalls> = vec![Vec::new(); stalling_count];
    while let Some((at, which)) = next.iter().enumerate().map(|(which, (at, _))| (*at, which)).min()
        && at < begun + lasts
    {
        overlay.run(at.saturating_sub(overlay.now()));
        let member = which + 1;
        let begins = next[which].1;
        if begins {
            let longest = stall.longest.as_millis() as u64;
            let long = Duration::from_millis(rng.random_range(stall.shortest.as_millis() as u64..=longest));
            past_stalls[which].push((overlay.now(), long));
            overlay.pause(member);
            next[which] = (at + long, false);
        } else {
            overlay.resume(member);
            next[which] = (at + Duration::from_millis(rng.random_range(STALL_GAP_MS)), true);
        }
    }
    (0..stalling_count).filter(|which| !next[*which].1).for_each(|which| overlay.resume(which + 1));
    overlay.run(OBSERVATION_TIME);

    let is_stalling = |death: &&FalseDeath| (1..=stalling_count).contains(&death.of);
    let deaths: Vec<&FalseDeath> = false_deaths_since(overlay.ledger(), begun).collect();
    let of_stalling: Vec<&FalseDeath> = deaths.iter().copied().filter(is_stalling).collect();
    let before = |death: &FalseDeath| stalls_before(&past_stalls[death.of - 1], death.at);
    let after_first = of_stalling.iter().filter(|death| before(death).len() > 1).count();
    let from_third = of_stalling.iter().filter(|death| before(death).len() > 2).count();
    let healthy = deaths.len() - of_stalling.len();
    let healthy_seconds = (overlay.now() - begun).as_secs_f64() * (nodes - stalling_count) as f64;
    Run {
        spreads: vec![
            ("false_deaths_of_healthy", Some(healthy as f64)),
            ("deaths_of_stalling", Some(of_stalling.len() as f64)),
            ("deaths_of_stalling_after_first_stall", Some(after_first as f64)),
            ("deaths_of_stalling_from_third_stall", Some(from_third as f64)),
        ],
        sums: vec![
            ("stalls", past_stalls.iter().map(Vec::len).sum::<usize>() as f64),
            ("false_deaths", healthy as f64),
            ("node_seconds", healthy_seconds),
        ],
    }
}

/// A member's stalls before a given time.
fn stalls_before(stalls: &Stalls, at: Duration) -> &[(Duration, Duration)] {
    &stalls[..stalls.iter().take_while(|(began, _)| *began <= at).count()]
}

fn measure_partition(boundary: usize, lasts: Duration, overlay: &mut dyn Overlay) -> Run {
    overlay.partition(boundary);
    overlay.run(lasts);
    let wrong_before = overlay.ledger().wrong_belief_count();
    let healed = overlay.now();
    overlay.heal();
    let is_right = run_until(overlay, HEAL_TIMEOUT, |ledger| ledger.alive_pairs() == survivor_pairs(ledger));
    let took = (overlay.now() - healed).as_secs_f64();
    overlay.run((healed + HEAL_TIMEOUT).saturating_sub(overlay.now()));
    let wrong = overlay.ledger().wrong_belief_count();
    Run {
        spreads: vec![
            ("wrong_beliefs", Some(wrong as f64)),
            ("healed_s", Some(took).filter(|_| is_right)),
            ("beliefs_across_when_healed", Some(wrong_before as f64)),
        ],
        sums: vec![("complete_runs", f64::from(u8::from(wrong == 0)))],
    }
}

fn survivor_pairs(ledger: &Ledger) -> usize {
    let survivors = ledger.survivors();
    survivors * (survivors - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_death_belongs_to_the_last_stall_that_began_before_it() {
        let stalls = vec![(secs(10), secs(3)), (secs(20), secs(4)), (secs(30), secs(2))];
        assert_eq!([9, 12, 22, 31].map(|at| stalls_before(&stalls, secs(at)).len()), [0, 1, 2, 3]);
    }
}
