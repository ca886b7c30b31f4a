//! Compares the membership protocols of chinwag and foca on one simulated network, in virtual time.
//!
//! ```console
//! $ cargo run --release --bin membership -- crash --nodes 128 --seeds 20
//! ```

use anyhow::{Result, ensure};
use chinwag_bench::figures::Figures;
use chinwag_bench::machine::Machine;
use chinwag_bench::membership::Overlay;
use chinwag_bench::membership::chinwag::{Chinwag, Identities};
use chinwag_bench::membership::experiment::{self, Experiment};
use chinwag_bench::membership::foca::FocaOverlay;
use chinwag_bench::membership::options::{Delivery, Part, Setting, Share, Span, Speed, Stall, System};
use chinwag_bench::membership::targets;
use chinwag_bench::report::{self, note};
use chinwag_bench::summary::{self, Target};
use clap::{Args, Parser, Subcommand};
use serde_json::{Map, Value, json};
use std::process::ExitCode;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Measure detection time, accuracy and traffic of membership protocols
#[derive(Debug, Parser)]
#[command(name = "membership")]
struct Command {
    #[command(subcommand)]
    what: Benchmark,
}

#[derive(Debug, Subcommand)]
enum Benchmark {
    /// Members vanish with their hosts: time until all others detect it
    Crash {
        /// Kill the processes instead: connections are reset, and dials refused
        #[arg(long)]
        kill: bool,
        /// Number of members: a number, or a share such as 50%
        #[arg(long, value_name = "N", default_value = "1")]
        gone: Part,
        /// Number of crashes per overlay, one after the other, among the remaining members;
        /// each counts as a run
        #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1_000))]
        crashes: u16,
        /// Time limit; a longer run counts as incomplete
        #[arg(long, value_name = "TIME", default_value = "120s")]
        limit: Span,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// All members join through one at once: time until all know each other
    Join {
        /// Time limit; a longer run counts as incomplete
        #[arg(long, value_name = "TIME", default_value = "600s")]
        limit: Span,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// An idle overlay: its traffic
    Steady {
        /// Duration
        #[arg(long = "for", value_name = "TIME", default_value = "60s")]
        lasts: Span,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// 5 % of the members stall repeatedly: number of false deaths
    Stalls {
        /// Duration of each stall
        #[arg(long, value_name = "RANGE", default_value = "1-5s")]
        stall: Stall,
        /// Duration
        #[arg(long = "for", value_name = "TIME", default_value = "5m")]
        lasts: Span,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Some members are cut off: accuracy of the views a minute after the partition ends
    Partition {
        /// Number of members: a number, or a share such as 50%
        #[arg(long, value_name = "N", default_value = "10%", value_parser = split)]
        split: Part,
        /// Duration
        #[arg(long = "for", value_name = "TIME", default_value = "60s")]
        lasts: Span,
        #[command(flatten)]
        common: CommonArgs,
    },
}

#[derive(Debug, Clone, Args)]
struct CommonArgs {
    /// Number of members
    #[arg(long, value_name = "N", default_value_t = 128, value_parser = clap::value_parser!(u16).range(2..=8_192))]
    nodes: u16,
    /// Runs, each with a seed of its own
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    seeds: u64,
    /// The first seed
    #[arg(long, value_name = "SEED", default_value_t = 1)]
    seed: u64,
    /// Profile of the failure detectors
    #[arg(long, value_enum, default_value_t = Speed::Lan)]
    profile: Speed,
    /// Packet loss
    #[arg(long, value_name = "SHARE", default_value = "0%")]
    loss: Share,
    /// Delivery of chinwag's frames under loss; foca sends datagrams
    #[arg(long, value_enum, default_value_t = Delivery::Streams)]
    delivery: Delivery,
    /// Waiting time after all members have joined
    #[arg(long, value_name = "TIME", default_value = "20s")]
    settle: Span,
    /// Which systems
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [System::Chinwag, System::Foca])]
    systems: Vec<System>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

/// A number alone is a percentage here, as in `10` and `90`.
fn split(text: &str) -> Result<Part, String> {
    match text.parse()? {
        Part::Count(percent) if percent <= 100 => Ok(Part::Share(percent as f64 / 100.0)),
        Part::Count(percent) => Err(format!("{percent} is no percentage")),
        share @ Part::Share(_) => Ok(share),
    }
}

impl Benchmark {
    fn parts(&self) -> (&'static str, Experiment, &CommonArgs) {
        match self {
            Benchmark::Crash { kill, gone, crashes, limit, common } => {
                let times = usize::from(*crashes);
                ("crash", Experiment::Crash { times, gone: *gone, kill: *kill, limit: limit.0 }, common)
            }
            Benchmark::Join { limit, common } => ("join", Experiment::Join { limit: limit.0 }, common),
            Benchmark::Steady { lasts, common } => ("steady", Experiment::Steady { lasts: lasts.0 }, common),
            Benchmark::Stalls { stall, lasts, common } => {
                ("stalls", Experiment::Stalls { stall: *stall, lasts: lasts.0 }, common)
            }
            Benchmark::Partition { split, lasts, common } => {
                ("partition", Experiment::Partition { split: *split, lasts: lasts.0 }, common)
            }
        }
    }
}

fn main() -> ExitCode {
    report::end(run())
}

fn run() -> Result<ExitCode> {
    let command = Command::parse();
    let (name, experiment, common) = command.what.parts();
    let nodes = usize::from(common.nodes);
    if let Experiment::Crash { times, gone, .. } = experiment {
        let gone = match gone {
            Part::Count(gone) => gone,
            Part::Share(_) => gone.of(nodes),
        };
        ensure!(
            (1..nodes).contains(&(gone * times)),
            "--gone {gone}, {times} times: of {nodes} members, 1 to {} can be gone",
            nodes - 1
        );
    }
    let setting =
        Setting { nodes, profile: common.profile.into(), loss: common.loss.0, delivery: common.delivery };
    let machine = Machine::here();
    let identities = Rc::new(Identities::new(nodes));

    let mut systems = common.systems.clone();
    systems.sort();
    systems.dedup();
    let mut by_system = Map::new();
    let mut columns = Vec::new();
    let mut targets = Vec::new();
    for system in systems {
        let begun = Instant::now();
        let figures = measure(system, experiment, &setting, common, &identities);
        let mut object = figures.json();
        object.insert("took_s".to_owned(), json!((begun.elapsed().as_secs_f64() * 10.0).round() / 10.0));
        if system == System::Chinwag {
            targets = targets::targets(experiment, &setting, &figures);
            object.insert("targets".to_owned(), json!(targets));
        }
        by_system.insert(system.to_string(), Value::Object(object));
        columns.push((system.to_string(), figures));
    }
    let mut result = json!({
        "bench": "membership", "experiment": name, "nodes": nodes, "seeds": common.seeds, "first_seed": common.seed,
        "profile": setting.profile, "loss": setting.loss, "delivery": setting.delivery,
        "settle_s": common.settle.0.as_secs_f64(),
    });
    if let (Value::Object(result), Value::Object(details)) = (&mut result, experiment_parameters(experiment))
    {
        result.extend(details);
        result.insert("systems".to_owned(), Value::Object(by_system));
        result.insert("machine".to_owned(), json!(machine));
    }
    let text = format_report(name, experiment, &setting, common, &columns, &targets, &machine);
    report::print(common.json, &result, &text)?;
    Ok(ExitCode::SUCCESS)
}

fn measure(
    system: System,
    experiment: Experiment,
    setting: &Setting,
    common: &CommonArgs,
    identities: &Rc<Identities>,
) -> Figures {
    /// Interval of progress messages.
    const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

    let mut runs = Vec::new();
    let mut last_progress = Instant::now();
    for seed in common.seed..common.seed.saturating_add(common.seeds) {
        let mut overlay: Box<dyn Overlay> = match system {
            System::Chinwag => Box::new(Chinwag::new(setting, identities.clone(), seed)),
            System::Foca => Box::new(FocaOverlay::new(setting, seed)),
        };
        runs.extend(experiment::run(experiment, setting, common.settle.0, seed, overlay.as_mut()));

        if last_progress.elapsed() > PROGRESS_INTERVAL {
            last_progress = Instant::now();
            let done = seed - common.seed + 1;
            note(&format!("{system}: {done} of {} seeds", common.seeds));
        }
    }

    Figures::of(&runs)
}

/// The parameters of the experiment, in addition to the common ones.
fn experiment_parameters(experiment: Experiment) -> Value {
    let part = |part: Part| match part {
        Part::Count(count) => json!(count),
        Part::Share(share) => json!(format!("{}%", share * 100.0)),
    };
    match experiment {
        Experiment::Crash { times, gone, kill, limit } => {
            json!({ "crashes": times, "gone": part(gone), "kill": kill, "limit_s": limit.as_secs_f64() })
        }
        Experiment::Join { limit } => json!({ "limit_s": limit.as_secs_f64() }),
        Experiment::Steady { lasts } => json!({ "for_s": lasts.as_secs_f64() }),
        Experiment::Stalls { stall, lasts } => json!({
            "stall_s": [stall.shortest.as_secs_f64(), stall.longest.as_secs_f64()], "for_s": lasts.as_secs_f64(),
        }),
        Experiment::Partition { split, lasts } => {
            json!({ "split": part(split), "for_s": lasts.as_secs_f64() })
        }
    }
}

fn format_report(
    name: &str,
    experiment: Experiment,
    setting: &Setting,
    common: &CommonArgs,
    columns: &[(String, Figures)],
    targets: &[Target],
    machine: &Machine,
) -> String {
    let details = experiment_parameters(experiment);
    let details: Vec<String> = details
        .as_object()
        .into_iter()
        .flatten()
        .map(|(key, value)| {
            format!("{key} {}", value.as_str().map_or_else(|| value.to_string(), str::to_owned))
        })
        .collect();

    let table = summary::table(columns, targets);
    format!(
        "{name} of {} members, {} seeds from {}, {:?}, {} % lost, {}\n\n{table}\n{}\n",
        setting.nodes,
        common.seeds,
        common.seed,
        common.profile,
        setting.loss * 100.0,
        details.join(", "),
        machine.line(),
    )
}
