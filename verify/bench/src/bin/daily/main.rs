//! What a user notices, measured from outside on real processes, beside the program that the user would otherwise run.
//!
//! ```console
//! $ cargo run --release --no-default-features --bin daily -- file
//! ```

mod chinwag;
mod cluster;
mod file;
mod syncthing;

use anyhow::{Context as _, Result};
use chinwag_bench::machine::Machine;
use chinwag_bench::processes::Binaries;
use chinwag_bench::report;
use chinwag_bench::scratch::{self, Store};
use clap::{Parser, Subcommand};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::ExitCode;
use tempfile::TempDir;

/// Measure everyday tasks on real processes, compared with other programs
#[derive(Debug, Parser)]
#[command(name = "daily")]
struct Args {
    #[command(subcommand)]
    task: Task,
    /// Directory of chinwag and chinwagd
    #[arg(long, global = true, value_name = "DIR")]
    bin_dir: Option<PathBuf>,
    /// Directory for the members' data, on the disk to measure
    #[arg(long, global = true, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Print one JSON object
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Task {
    File(file::FileArgs),
}

/// The programs and the disk that all tasks use.
struct Setup {
    binaries: Binaries,
    dir: Option<PathBuf>,
}

impl Setup {
    fn directory(&self) -> Result<TempDir> {
        scratch::directory(Store::Disk, self.dir.as_deref())
    }
}

/// The result of a task, as a JSON object and as text.
struct Figures {
    json: Value,
    text: String,
}

fn main() -> ExitCode {
    report::end(run())
}

#[tokio::main]
async fn run() -> Result<ExitCode> {
    let args = Args::parse();
    let machine = Machine::here();
    let setup = Setup { binaries: Binaries::find(args.bin_dir.as_deref())?, dir: args.dir };
    let Figures { mut json, text } = match args.task {
        Task::File(task) => task.run(&setup).await?,
    };
    json["machine"] = json!(machine);
    report::print(args.json, &json, &format!("{text}\n{}\n", machine.line()))
        .context("standard output is closed")?;
    Ok(ExitCode::SUCCESS)
}
