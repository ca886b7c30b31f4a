//! Formats the results of runs, as text or JSON.

use crate::args::Args;
use chinwag_sim::checkers::causality::{WRITES_EXEMPT, WRITES_IN_ORDER};
use chinwag_sim::checkers::{MEMBER_CHECKERS, Violation};
use chinwag_sim::metrics::{Metrics, Percentiles};
use chinwag_sim::plan::Plan;
use chinwag_sim::run::Outcome;
use chinwag_sim::world::Tally;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Map, Value, json};
use std::fmt::Write;
use std::time::Duration;

/// Violations shown per seed; the first ones are the most useful.
const VIOLATIONS_SHOWN_MAX: usize = 5;
/// Minimum fraction of seeds that must have had writes, several hosts and a fault.
/// Below it, the run of all seeds fails as a whole.
const MEANINGFUL_SHARE_MIN: f64 = 0.5;

/// Prints the report to stdout. A closed pipe is ignored.
pub(crate) fn print(text: &str) {
    let _closed = std::io::Write::write_fmt(&mut std::io::stdout(), format_args!("{}\n", text.trim_end()));
}

#[allow(clippy::print_stderr, reason = "prose goes to stderr, so that stdout is the report alone")]
pub(crate) fn print_stderr(text: &str) {
    eprintln!("{}", text.trim_end());
}

/// A progress bar on stderr, if that is a terminal.
pub(crate) fn progress_bar(len: u64, unit: &str) -> ProgressBar {
    let style = format!("{{bar:40}} {{pos}}/{{len}} {unit}, {{eta}} to go");
    let style = ProgressStyle::with_template(&style).unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(len).with_style(style)
}

/// Describes a failed seed in a few lines.
pub(crate) fn describe_failure(outcome: &Outcome, replay: &str) -> String {
    let mut text = format!("seed {} failed:\n", outcome.seed);
    append_violations(&mut text, &outcome.failed);
    let _ = writeln!(text, "  replay: {replay}");
    text
}

fn append_violations(text: &mut String, failed: &[Violation]) {
    for Violation { checker, at_ms, what } in failed.iter().take(VIOLATIONS_SHOWN_MAX) {
        let _ = writeln!(text, "  {checker}, at {:.3} s: {what}", *at_ms as f64 / 1e3);
    }
    if failed.len() > VIOLATIONS_SHOWN_MAX {
        let _ = writeln!(text, "  and {} more", failed.len() - VIOLATIONS_SHOWN_MAX);
    }
}

pub(crate) fn describe_run(plan: &Plan, outcome: &Outcome, took: Duration) -> String {
    let mut text = String::new();
    let verdict = if outcome.failed.is_empty() { "passed" } else { "FAILED" };
    let _ = writeln!(
        text,
        "seed {}: {verdict} · {} hosts · {:.1} s of virtual time in {:.2} s · {} events ({}/s) · trace {:016x}",
        outcome.seed,
        plan.hosts,
        outcome.lasted.as_secs_f64(),
        took.as_secs_f64(),
        outcome.events,
        (outcome.events as f64 / took.as_secs_f64().max(1e-6)) as u64,
        outcome.trace_hash
    );
    append_violations(&mut text, &outcome.failed);
    append_metrics(&mut text, &outcome.metrics);
    append_tally(&mut text, "exercised", &outcome.exercised);
    append_tally(&mut text, "checked", &outcome.checked);
    text
}

fn append_metrics(text: &mut String, metrics: &Metrics) {
    let _ = writeln!(text, "\n  {:<26} {:>8} {:>8} {:>8} {:>8}", "", "median", "p99", "max", "of");
    for (name, values) in metrics.rows() {
        match Percentiles::of(values) {
            Some(Percentiles { count, median, p99, max }) => {
                let _ = writeln!(text, "  {name:<26} {median:>8} {p99:>8} {max:>8} {count:>8}");
            }
            None => {
                let _ = writeln!(text, "  {name:<26} {:>8} {:>8} {:>8} {:>8}", "-", "-", "-", 0);
            }
        }
    }
    let _ = writeln!(
        text,
        "  false deaths {}, false suspicions {}",
        metrics.false_deaths, metrics.false_suspicions
    );
}

/// Appends how many received writes were judged for their order, and how many were exempt.
fn append_causality(text: &mut String, checked: &Tally) {
    let count = |name: &str| checked.get(name).copied().unwrap_or(0);
    let exempt: u64 = WRITES_EXEMPT.into_iter().map(count).sum();
    let _ = writeln!(text, "causality: {} {WRITES_IN_ORDER}, {exempt} exempt", count(WRITES_IN_ORDER));
    for name in WRITES_EXEMPT.into_iter().filter(|name| count(name) > 0) {
        let _ = writeln!(text, "  {} {name}", count(name));
    }
}

fn append_tally(text: &mut String, title: &str, tally: &Tally) {
    let _ = write!(text, "\n  {title}:");
    for (at, (name, count)) in tally.iter().enumerate() {
        let _ = write!(text, "{} {name} {count}", if at % 4 == 0 { "\n   " } else { " ·" });
    }
    text.push('\n');
}

fn metrics_to_json(metrics: &Metrics) -> Value {
    let mut map = Map::new();
    for (name, values) in metrics.rows() {
        map.insert(name.to_owned(), json!(Percentiles::of(values)));
    }
    map.insert("false_deaths".to_owned(), json!(metrics.false_deaths));
    map.insert("false_suspicions".to_owned(), json!(metrics.false_suspicions));
    Value::Object(map)
}

pub(crate) fn run_to_json(outcome: &Outcome, took: Duration) -> String {
    json!({
        "schema": "chinwag-sim/run/1",
        "seed": outcome.seed,
        "trace_hash": format!("{:016x}", outcome.trace_hash),
        "events": outcome.events,
        "failed": outcome.failed,
        "converged_ms": outcome.metrics.converged_ms.first(),
        "virtual_ms": outcome.lasted.as_millis() as u64,
        "took_ms": took.as_millis() as u64,
        "meaningful": outcome.is_meaningful(),
        "metrics": metrics_to_json(&outcome.metrics),
        "exercised": outcome.exercised,
        "checked": outcome.checked,
    })
    .to_string()
}

/// The summary of many runs.
pub(crate) struct Summary {
    seeds: usize,
    meaningful: usize,
    ran_twice: usize,
    differing: Vec<u64>,
    failed: Vec<(u64, Vec<Violation>)>,
    events: u64,
    /// Hash of all event hashes.
    trace_hash: u64,
    metrics: Metrics,
    exercised: Tally,
    checked: Tally,
    /// For each count in `checked`, the number of seeds in which it was above zero.
    seeds_checked: Tally,
    hosts: Vec<u64>,
    took: Duration,
    /// Total time of all runs, summed over the cores.
    cpu_time: Duration,
}

impl Summary {
    pub(crate) fn of(all: &[SeedResult], took: Duration) -> Self {
        let mut summary = Summary {
            seeds: all.len(),
            meaningful: 0,
            ran_twice: 0,
            differing: Vec::new(),
            failed: Vec::new(),
            events: 0,
            trace_hash: 0,
            metrics: Metrics::default(),
            exercised: Tally::new(),
            checked: Tally::new(),
            seeds_checked: Tally::new(),
            hosts: Vec::new(),
            took,
            cpu_time: Duration::ZERO,
        };

        for SeedResult { outcome, took, differs } in all {
            summary.meaningful += usize::from(outcome.is_meaningful());
            summary.ran_twice += usize::from(differs.is_some());
            if *differs == Some(true) {
                summary.differing.push(outcome.seed);
            }
            if !outcome.failed.is_empty() {
                summary.failed.push((outcome.seed, outcome.failed.clone()));
            }

            summary.events += outcome.events;
            summary.trace_hash = summary.trace_hash.rotate_left(7) ^ outcome.trace_hash;
            summary.metrics.add(&outcome.metrics);
            for (into, from) in
                [(&mut summary.exercised, &outcome.exercised), (&mut summary.checked, &outcome.checked)]
            {
                for (name, count) in from {
                    *into.entry(name).or_default() += count;
                }
            }
            for (name, count) in &outcome.checked {
                *summary.seeds_checked.entry(name).or_default() += u64::from(*count > 0);
            }

            summary.hosts.extend(outcome.exercised.get("starts"));
            summary.cpu_time += *took;
        }
        summary
    }

    /// Whether every seed passed and was deterministic, and enough seeds had writes and faults.
    pub(crate) fn passed(&self) -> bool {
        self.failed.is_empty()
            && self.differing.is_empty()
            && self.meaningful as f64 >= self.seeds as f64 * MEANINGFUL_SHARE_MIN
    }

    pub(crate) fn to_text(&self) -> String {
        let mut text = String::new();
        let _ = writeln!(
            text,
            "{} of {} seeds passed in {:.1} s; {} had faults, writes and several hosts; {} ran twice, {} of these \
             differently; {} events, {}/s a core; trace {:016x}",
            self.seeds - self.failed.len(),
            self.seeds,
            self.took.as_secs_f64(),
            self.meaningful,
            self.ran_twice,
            self.differing.len(),
            self.events,
            (self.events as f64 / self.cpu_time.as_secs_f64().max(1e-6)) as u64,
            self.trace_hash
        );
        if let Some(hosts) = Percentiles::of(&self.hosts) {
            let _ = writeln!(text, "hosts: {} in the median, {} at most", hosts.median, hosts.max);
        }
        append_causality(&mut text, &self.checked);
        self.append_member_checkers(&mut text);

        for (seed, failed) in &self.failed {
            let _ = writeln!(
                text,
                "seed {seed}: {} violations, first {}: {}",
                failed.len(),
                failed[0].checker,
                failed[0].what
            );
        }
        for seed in &self.differing {
            let _ = writeln!(text, "seed {seed}: two runs differed");
        }

        append_metrics(&mut text, &self.metrics);
        append_tally(&mut text, "exercised", &self.exercised);
        append_tally(&mut text, "checked", &self.checked);
        text
    }

    /// Appends how often the checkers applied that need a particular scene.
    fn append_member_checkers(&self, text: &mut String) {
        for (checker, name) in MEMBER_CHECKERS {
            let times = self.checked.get(name).unwrap_or(&0);
            let seeds = self.seeds_checked.get(name).unwrap_or(&0);
            let failed =
                self.failed.iter().filter(|(_, all)| all.iter().any(|it| it.checker == checker)).count();
            let _ = writeln!(text, "{checker}: applied in {seeds} seeds, failed in {failed}; {times} {name}");
        }
    }

    pub(crate) fn to_json(&self, args: &Args) -> String {
        let failed: Vec<Value> = self
            .failed
            .iter()
            .map(|(seed, failed)| json!({ "seed": seed, "violations": failed, "replay": args.replay_flags(*seed) }))
            .collect();

        json!({
            "schema": "chinwag-sim/seeds/1",
            "seed": args.seed,
            "seeds": self.seeds,
            "meaningful": self.meaningful,
            "ran_twice": self.ran_twice,
            "ran_differently": self.differing,
            "trace_hash": format!("{:016x}", self.trace_hash),
            "events": self.events,
            "events_per_core_second": (self.events as f64 / self.cpu_time.as_secs_f64().max(1e-6)) as u64,
            "failed": failed,
            "converged_ms": Percentiles::of(&self.metrics.converged_ms),
            "took_ms": self.took.as_millis() as u64,
            "metrics": metrics_to_json(&self.metrics),
            "exercised": self.exercised,
            "checked": self.checked,
            "seeds_checked": self.seeds_checked,
        })
        .to_string()
    }
}

pub(crate) struct SeedResult {
    pub(crate) outcome: Outcome,
    pub(crate) took: Duration,
    /// Whether a second run of the seed gave a different trace hash; `None` if the seed ran only once.
    pub(crate) differs: Option<bool>,
}
