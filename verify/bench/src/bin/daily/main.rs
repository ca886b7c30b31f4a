//! What a user notices, measured from outside on real processes,
//! beside the program that the user would otherwise run.
//!
//! ```console
//! $ cargo run --release --no-default-features --bin daily -- file
//! ```

mod agents;
mod bulk;
mod change;
mod chinwag;
mod cluster;
mod dropouts;
mod etcd;
mod fanout;
mod file;
mod files;
mod grpc;
mod hosts;
mod idle;
mod keys;
mod link;
mod mail;
mod meet;
mod nats;
mod peers;
mod plot;
mod recover;
mod requests;
mod rsync;
mod store;
mod store_client;
mod syncthing;
mod timing;
mod wake;

use anyhow::{Context as _, Result, ensure};
use chinwag_bench::machine::Machine;
use chinwag_bench::program::Program;
use chinwag_bench::scratch::{self, Store};
use chinwag_bench::{report, wire};
use clap::{Parser, Subcommand};
use cluster::Cluster;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use tempfile::TempDir;

const MIB: f64 = 1_048_576.0;

/// Measure everyday tasks on real processes, compared with other programs
#[derive(Debug, Parser)]
#[command(name = "daily")]
struct Args {
    #[command(subcommand)]
    task: Task,
    /// Directory of chinwag
    #[arg(long, global = true, value_name = "DIR")]
    bin_dir: Option<PathBuf>,
    /// Directory for the members' data, on the disk to measure
    #[arg(long, global = true, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Delay each flush of the members by this much, as on a Mac or an SD card; needs strace
    #[arg(long, global = true, value_name = "MS")]
    flush_ms: Option<u64>,
    /// Print one JSON object
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Task {
    /// Leave three members alone, compared with serf and Syncthing
    Idle {
        /// Duration of the measurement
        #[arg(long, value_name = "SECONDS", default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..=86_400))]
        seconds: u64,
    },
    /// Write to a majority of three members, compared with etcd and NATS
    Writes {
        /// The numbers of concurrent clients
        #[arg(long, value_name = "N,...", value_delimiter = ',', default_value = "1,16", value_parser = clap::value_parser!(u16).range(1..=500))]
        clients: Vec<u16>,
        #[command(flatten)]
        length: RunLength,
    },
    /// Read at one of three members, compared with etcd and NATS
    Reads(RunLength),
    /// Time a write until a watcher at another member receives it, compared with etcd and NATS
    Watch(RunLength),
    /// Count the bytes that steady writes, lone writes and presence cost each member
    Fanout {
        /// The sizes of the overlay
        #[arg(long, value_name = "N,...", value_delimiter = ',', default_value = "3,6,12,25", value_parser = clap::value_parser!(u16).range(2..=100))]
        members: Vec<u16>,
    },
    /// Restart one of three members that has missed writes, compared with etcd
    Catchup {
        /// The number of missed writes
        #[arg(long, value_name = "N", default_value_t = 20_000)]
        writes: usize,
    },
    /// Load many keys into one member and restart it, compared with etcd
    Memory {
        /// The number of keys
        #[arg(long, value_name = "N", default_value_t = 300_000)]
        keys: usize,
    },
    Bulk(bulk::BulkArgs),
    Meet(meet::MeetArgs),
    Mail(mail::MailArgs),
    Wake(wake::WakeArgs),
    Dropouts(dropouts::DropoutArgs),
    Recover(recover::RecoverArgs),
    File(file::FileArgs),
    Files(files::FilesArgs),
    Folder(file::FolderArgs),
    Change(change::ChangeArgs),
    /// Send a file over a slow link, and write meanwhile, compared with rsync
    Link(link::LinkArgs),
    /// Count the copies of a file that cross the slow link of one of four members, compared with rsync
    Copies(link::LinkArgs),
}

#[derive(Debug, clap::Args)]
struct RunLength {
    /// Duration of each measurement
    #[arg(long, value_name = "SECONDS", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,
}

impl RunLength {
    fn duration(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }
}

/// The program and the disk that all tasks use.
struct Setup {
    program: Program,
    dir: Option<PathBuf>,
    flush_ms: Option<u64>,
}

impl Setup {
    /// An empty cluster on the disk to measure.
    fn cluster(&self) -> Result<Cluster> {
        Ok(Cluster::new(self.directory()?, self.flush_ms))
    }

    fn directory(&self) -> Result<TempDir> {
        scratch::directory(Store::Disk, self.dir.as_deref())
    }
}

/// The result of a task, as a JSON object and as text.
struct Figures {
    json: Value,
    text: String,
}

impl Figures {
    /// A table with one row for each system. The names of the columns are also those of the JSON fields.
    fn table<const N: usize>(task: &str, title: &str, columns: [&str; N], rows: &[(&str, [f64; N])]) -> Self {
        Self::table_of("system", task, title, columns, rows)
    }

    /// Like [`Figures::table`], with the name of each row in the JSON field `subject`.
    fn table_of<const N: usize>(
        subject: &str,
        task: &str,
        title: &str,
        columns: [&str; N],
        rows: &[(&str, [f64; N])],
    ) -> Self {
        let mut lines = Vec::new();
        let mut objects = Vec::new();
        for (name, figures) in rows {
            lines.push([name.to_string()].into_iter().chain(figures.map(report::number)).collect());
            let mut object = json!({subject: name});
            columns.iter().zip(figures).for_each(|(column, figure)| object[*column] = json!(figure));
            objects.push(object);
        }
        let head: Vec<&str> = [""].into_iter().chain(columns).collect();
        Figures {
            json: json!({"bench": format!("daily {task}"), "title": title, "rows": objects}),
            text: format!("{title}\n\n{}", report::table(&head, &lines)),
        }
    }
}

fn main() -> ExitCode {
    report::end(run())
}

#[tokio::main]
async fn run() -> Result<ExitCode> {
    let args = Args::parse();
    if matches!(args.task, Task::Link(_) | Task::Copies(_) | Task::Dropouts(_) | Task::Wake(_))
        && let Some(code) = wire::enter_namespace()?
    {
        return Ok(code);
    }
    // That task starts its members without a `Cluster`.
    ensure!(args.flush_ms.is_none() || !matches!(args.task, Task::Meet(_)), "`meet` doesn't take --flush-ms");

    let machine = Machine::here();
    let setup =
        Setup { program: Program::find(args.bin_dir.as_deref())?, dir: args.dir, flush_ms: args.flush_ms };

    let Figures { mut json, mut text } = match args.task {
        Task::Idle { seconds } => idle::run(&setup, seconds).await?,
        Task::Writes { clients, length } => requests::writes(&setup, &clients, length.duration()).await?,
        Task::Reads(length) => requests::reads(&setup, length.duration()).await?,
        Task::Watch(length) => requests::watch(&setup, length.duration()).await?,
        Task::Fanout { members } => fanout::run(&setup, &members).await?,
        Task::Catchup { writes } => keys::catch_up(&setup, writes).await?,
        Task::Memory { keys } => keys::memory(&setup, keys).await?,
        Task::Bulk(task) => task.run(&setup).await?,
        Task::Meet(task) => meet::run(task, &setup).await?,
        Task::Mail(task) => task.run(&setup).await?,
        Task::Wake(task) => task.run(&setup).await?,
        Task::Dropouts(task) => task.run(&setup).await?,
        Task::Recover(task) => task.run(&setup).await?,
        Task::File(task) => task.run(&setup).await?,
        Task::Files(task) => task.run(&setup).await?,
        Task::Folder(task) => task.run(&setup).await?,
        Task::Change(task) => task.run(&setup).await?,
        Task::Link(task) => task.transfer(&setup).await?,
        Task::Copies(task) => task.copies(&setup).await?,
    };

    json["machine"] = json!(machine);
    if let Some(ms) = args.flush_ms {
        json["flush_ms"] = json!(ms);
        text += &format!("\nEach flush was delayed by {ms} ms.");
    }

    report::print(args.json, &json, &format!("{text}\n{}\n", machine.line()))
        .context("standard output is closed")?;
    Ok(ExitCode::SUCCESS)
}
