//! Many members start at once, and some are killed: chinwag's daemons compared with serf's agents.

use crate::agents::{Agents, NotMet, System};
use crate::{Figures, MIB, Setup, plot};
use anyhow::{Context as _, Result, ensure};
use chinwag_bench::cost::{cpu_of, memory_of};
use chinwag_bench::program::Program;
use chinwag_bench::report::{self, note, number, us};
use clap::ValueEnum;
use serde::Serialize;
use serde_json::{Map, json};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Start many members at once, then kill some, compared with serf
#[derive(Debug, clap::Args)]
pub struct MeetArgs {
    /// Number of agents
    #[arg(long, value_name = "N,...", value_delimiter = ',', default_value = "10,30,100", value_parser = clap::value_parser!(u16).range(2..=250))]
    nodes: Vec<u16>,
    /// Number of rounds, each with a fresh start and some agents killed
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=100))]
    rounds: u8,
    /// Number of agents killed at once [default: a tenth, at least one]
    #[arg(long, value_name = "N")]
    gone: Option<u16>,
    /// Waiting time before the cost is measured, and before any agent is killed
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=600))]
    settle: u64,
    /// Duration of the cost measurement, in the first round
    #[arg(long, value_name = "SECONDS", default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Time limit for convergence and for detection
    #[arg(long, value_name = "SECONDS", default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..=600))]
    limit: u64,
    /// Measure only one of the systems
    #[arg(long)]
    only: Option<SystemChoice>,
    /// Plot the median time to meet against the number of agents, as SVG
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum SystemChoice {
    Chinwag,
    Serf,
}

/// Results of all rounds.
#[derive(Debug, Default, Serialize)]
struct Rounds {
    nodes: u16,
    gone: u16,
    /// A round in which the agents didn't meet counts with the limit.
    join_ms: Vec<f64>,
    never_met: u8,
    /// The time from the start until a write is on all members. Empty for serf.
    first_write_ms: Vec<f64>,
    all_down_ms: Vec<f64>,
    /// Rounds in which an agent didn't detect the deaths within the limit.
    incomplete: u32,
    false_deaths: usize,
    idle_cpu_percent_median: f64,
    idle_cpu_percent_max: f64,
    resident_mib_median: f64,
    private_mib_median: f64,
}

pub async fn run(args: MeetArgs, setup: &Setup) -> Result<Figures> {
    let program = &setup.program;
    let built_s_ago = program.age().unwrap_or_default().as_secs();

    let mut results = Vec::new();
    for &nodes in &args.nodes {
        for system in [System::Chinwag, System::Serf] {
            let left_out = matches!(
                (args.only, system),
                (Some(SystemChoice::Chinwag), System::Serf) | (Some(SystemChoice::Serf), System::Chinwag)
            );
            if !left_out {
                note(&format!("{nodes} of {} ...", system.name()));
                results.push((system, measure(&args, program, system, nodes).await?));
            }
        }
    }

    if let Some(path) = &args.plot {
        let line = |system: System| {
            let rounds = results.iter().filter(|(of, _)| *of == system).map(|(_, rounds)| rounds);
            (system.name(), rounds.map(|of| (f64::from(of.nodes), median(&of.join_ms) / 1e3)).collect())
        };
        plot::draw(path, &[System::Chinwag, System::Serf].map(line))?;
    }

    let mut systems = Map::new();
    for (system, figures) in &results {
        let of = systems.entry(system.name()).or_insert_with(|| json!([]));
        of.as_array_mut().context("an array, because it was made one")?.push(serde_json::to_value(figures)?);
    }
    let result = json!({
        "bench": "daily meet", "rounds": args.rounds, "settle_s": args.settle, "idle_s": args.seconds, "limit_s": args.limit,
        "systems": systems, "built_s_ago": built_s_ago,
    });

    let head = [
        "",
        "join",
        "write on all",
        "killed",
        "all down",
        "false deaths",
        "idle, % of a core",
        "most",
        "resident MiB",
        "private MiB",
    ];
    let lines: Vec<Vec<String>> =
        results.iter().map(|(system, figures)| table_row(*system, figures)).collect();
    let text = format!(
        "median (most) of {} rounds, chinwag built {} min ago\n\n{}",
        args.rounds,
        built_s_ago / 60,
        report::table(&head, &lines),
    );
    Ok(Figures { json: result, text })
}

async fn measure(args: &MeetArgs, program: &Program, system: System, nodes: u16) -> Result<Rounds> {
    let gone = args.gone.unwrap_or((nodes / 10).max(1));
    ensure!(gone < nodes, "--gone must be less than each of --nodes");
    let settle = Duration::from_secs(args.settle);
    let limit = Duration::from_secs(args.limit);

    let mut figures = Rounds { nodes, gone, ..Rounds::default() };
    for round in 0..args.rounds {
        let mut agents = match Agents::start(system, program, usize::from(nodes), limit).await {
            Err(error) if error.is::<NotMet>() => {
                figures.join_ms.push(to_millis(limit));
                figures.never_met += 1;
                continue;
            }
            started => started?,
        };

        figures.join_ms.push(to_millis(agents.joined));
        figures.first_write_ms.extend(agents.write_to_all(limit).await?.map(to_millis));

        tokio::time::sleep(settle).await;
        if round == figures.never_met {
            measure_idle_cost(&agents, Duration::from_secs(args.seconds), &mut figures).await?;
        }

        match agents.kill(usize::from(gone), limit).await? {
            Some(after) => figures.all_down_ms.push(to_millis(after)),
            None => figures.incomplete += 1,
        }
        figures.false_deaths += agents.false_deaths();
    }

    Ok(figures)
}

async fn measure_idle_cost(agents: &Agents, during: Duration, figures: &mut Rounds) -> Result<()> {
    let read = || agents.running().iter().map(|agent| cpu_of(agent.pid())).collect::<Result<Vec<_>>>();
    let begun = Instant::now();
    let before = read()?;
    tokio::time::sleep(during).await;
    let elapsed = begun.elapsed();
    let after = read()?;
    let used = before.iter().zip(&after).map(|(before, after)| after.saturating_sub(*before));
    let cpu: Vec<f64> = used.map(|used| used.as_secs_f64() / elapsed.as_secs_f64() * 100.0).collect();
    let memory: Vec<_> =
        agents.running().iter().map(|agent| memory_of(agent.pid())).collect::<Result<_>>()?;
    figures.idle_cpu_percent_median = median(&cpu);
    figures.idle_cpu_percent_max = maximum(&cpu);
    figures.resident_mib_median =
        median(&memory.iter().map(|m| m.resident_bytes as f64 / MIB).collect::<Vec<_>>());
    figures.private_mib_median =
        median(&memory.iter().map(|m| m.private_bytes as f64 / MIB).collect::<Vec<_>>());
    Ok(())
}

fn table_row(system: System, figures: &Rounds) -> Vec<String> {
    let times = |of: &[f64]| match of {
        [] => "-".to_owned(),
        of => format!("{} ({})", us(median(of) * 1e3), us(maximum(of) * 1e3)),
    };
    let with_misses = |times, misses| if misses > 0 { format!("{times}, {misses} never") } else { times };
    vec![
        format!("{} {}", figures.nodes, system.name()),
        with_misses(times(&figures.join_ms), u32::from(figures.never_met)),
        times(&figures.first_write_ms),
        figures.gone.to_string(),
        with_misses(times(&figures.all_down_ms), figures.incomplete),
        figures.false_deaths.to_string(),
        number(figures.idle_cpu_percent_median),
        number(figures.idle_cpu_percent_max),
        number(figures.resident_mib_median),
        number(figures.private_mib_median),
    ]
}

fn to_millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1_000.0
}

fn median(of: &[f64]) -> f64 {
    let mut sorted = of.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted.len() {
        0 => 0.0,
        n if n % 2 == 1 => sorted[n / 2],
        n => f64::midpoint(sorted[n / 2 - 1], sorted[n / 2]),
    }
}

fn maximum(of: &[f64]) -> f64 {
    of.iter().copied().fold(0.0, f64::max)
}
