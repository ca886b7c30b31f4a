//! The commands: one file each. A further one is its file, its line in [`crate::args`] and its line here.

pub(crate) mod add;
mod after;
mod backup;
pub(crate) mod batch;
pub(crate) mod check;
pub(crate) mod compact;
pub(crate) mod completions;
pub(crate) mod del;
pub(crate) mod dht;
pub(crate) mod diff;
pub(crate) mod disable;
pub(crate) mod doctor;
pub(crate) mod enable;
pub(crate) mod evict;
pub(crate) mod explain;
pub(crate) mod export;
pub(crate) mod get;
pub(crate) mod grant;
pub(crate) mod grants;
pub(crate) mod import;
pub(crate) mod incr;
pub(crate) mod init;
pub(crate) mod invite;
pub(crate) mod join;
pub(crate) mod keys;
pub(crate) mod lab;
pub(crate) mod leave;
pub(crate) mod logs;
pub(crate) mod man;
pub(crate) mod members;
mod progress;
pub(crate) mod reach;
pub(crate) mod restart;
pub(crate) mod restore;
pub(crate) mod rm;
pub(crate) mod root;
pub(crate) mod set;
pub(crate) mod snapshots;
pub(crate) mod status;
pub(crate) mod stop;
pub(crate) mod top;
pub(crate) mod trace;
pub(crate) mod up;
pub(crate) mod version;
pub(crate) mod wait;
pub(crate) mod watch;
pub(crate) mod web;
mod write;

pub(crate) use explain::{conclusion, words as evidence_words};
pub(crate) use get::summary;
pub(crate) use watch::what;
pub(crate) use write::place;

use crate::args::{Cli, Command, Global};
use crate::output::Output;
use crate::{End, finish};
use crate::{choose, daemon};
use chinwag_api::runtime::Runtime;
use chinwag_api::{Client, Exit, Failure, Kind};
use std::process::ExitCode;
use std::time::Instant;

/// The flags, the runtime directory and the output of a command.
pub(crate) struct Context {
    pub(crate) global: Global,
    pub(crate) runtime: Runtime,
    pub(crate) out: Output,
    /// When the process started, for the times that are shown.
    pub(crate) started: Instant,
}

impl Context {
    /// Whether a person at a terminal can answer a question.
    pub(crate) fn can_ask(&self) -> bool {
        use std::io::IsTerminal as _;
        !self.out.is_json() && std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
    }

    /// Asks a question to which the default answer is no.
    pub(crate) fn confirm(&mut self, question: &str) -> std::io::Result<bool> {
        self.out.prose(&format!("{question} [y/N]"))?;
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer)?;
        Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
    }

    /// A client of the daemon that the flags choose, or of the default one.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        choose::daemon(&self.global, &self.runtime)
    }
}

/// Runs a command from its arguments to its exit code.
pub(crate) fn run(cli: Cli, started: Instant) -> ExitCode {
    let Cli { global, command } = cli;
    let mut out = Output::standard(global.json, global.color, global.called.clone());
    if let Command::Up(args) = command {
        if global.called.chooses() {
            return finish(Err(args.chooses(global.overlay.as_ref()).into()), &mut out);
        }
        // A daemon brings its own runtime.
        return daemon::run(&args.daemon);
    }
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            let failure =
                Failure::new(Kind::Permission, "the system gives no event queue").because(error.to_string());
            return finish(Err(failure.into()), &mut out);
        }
    };
    let mut context = Context { global, runtime: Runtime::of_user(), out, started };
    let result = runtime.block_on(dispatch(command, &mut context));
    finish(result, &mut context.out)
}

/// Runs a command that streams, until its output is `closed`.
async fn while_read(
    closed: impl Future<Output = ()>,
    command: impl Future<Output = Result<Exit, End>>,
) -> Result<Exit, End> {
    tokio::select! {
        biased;
        ended = command => ended,
        () = closed => Err(End::ReaderGone),
    }
}

/// Runs a command that asks a daemon.
pub(crate) async fn dispatch(command: Command, context: &mut Context) -> Result<Exit, End> {
    match command {
        Command::Up(_) => unreachable!("`run` takes it, because a daemon brings its own runtime"),
        Command::Stop(args) => args.run(context).await,
        Command::Restart(args) => args.run(context).await,
        Command::Lab(args) => args.run(context).await,
        Command::Init(args) => args.run(context).await,
        Command::Invite(args) => args.run(context).await,
        Command::Join(args) => args.run(context).await,
        Command::Leave(args) => args.run(context).await,
        Command::Status(args) => args.run(context).await,
        Command::Logs(args) => while_read(context.out.closed(), args.run(context)).await,
        Command::Wait(args) => args.run(context).await,
        Command::Top(args) => args.run(context).await,
        Command::Members(args) => args.run(context).await,
        Command::Explain(args) => args.run(context).await,
        Command::Reach(args) => args.run(context).await,
        Command::Web(args) => args.run(context).await,
        Command::Doctor(args) => args.run(context).await,
        Command::Check(args) => args.run(context).await,
        Command::Diff(args) => args.run(context).await,
        Command::Trace(args) => args.run(context).await,
        Command::Evict(args) => args.run(context).await,
        Command::Grant(args) => args.run(context).await,
        Command::Grants(args) => args.run(context).await,
        Command::Root(args) => args.run(context).await,
        Command::Compact(args) => args.run(context).await,
        Command::Set(args) => args.run(context).await,
        Command::Get(args) => args.run(context).await,
        Command::Del(args) => args.run(context).await,
        Command::Incr(args) => args.run(context).await,
        Command::Add(args) => args.run(context).await,
        Command::Rm(args) => args.run(context).await,
        Command::Enable(args) => args.run(context).await,
        Command::Disable(args) => args.run(context).await,
        Command::Batch(args) => args.run(context).await,
        Command::Keys(args) => args.run(context).await,
        Command::Export(args) => args.run(context).await,
        Command::Import(args) => args.run(context).await,
        Command::Snapshots(args) => args.run(context).await,
        Command::Restore(args) => args.run(context).await,
        Command::Watch(args) => while_read(context.out.closed(), args.run(context)).await,
        Command::Dht(args) => args.run(context).await,
        Command::Completions(args) => args.run(context).await,
        Command::Man(args) => args.run(context).await,
        Command::Version(args) => args.run(context).await,
    }
}
