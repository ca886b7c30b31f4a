//! Runs a parsed command line, and turns its result into an exit code.

mod other_member;

use crate::args::{Cli, Command};
use crate::context::Context;
use crate::exit::{Abort, until_output_closed};
use crate::render::output::Output;
use crate::{daemon, namesakes};
use chinwag_api::runtime::Runtime;
use chinwag_api::{Exit, Failure, Kind};
use clap::CommandFactory as _;
use std::process::ExitCode;
use std::time::Instant;

/// Runs a command from its arguments to its exit code.
pub(crate) fn run(cli: Cli, started: Instant) -> ExitCode {
    let Cli { global, command } = cli;
    let mut out = Output::standard(global.json, global.color, global.invocation.clone());
    if let Command::Daemon(args) = command {
        // The daemon creates its own tokio runtime.
        return args.run(&global).unwrap_or_else(|failure| finish(Err(failure.into()), &mut out));
    }

    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            let failure =
                Failure::new(Kind::Permission, "cannot start the async runtime").because(error.to_string());
            return finish(Err(failure.into()), &mut out);
        }
    };

    let mut context = Context::new(global, Runtime::of_user(), daemon::default_dir().ok(), out, started);

    let counts_offline = context.global.invocation.waits_for_offline_members();
    let result = match runtime.block_on(dispatch(command, &mut context)) {
        Err(Abort::Failure(failure)) if failure.kind == Kind::Unreachable => {
            Err(runtime.block_on(other_member::failure(&context)).unwrap_or(failure).into())
        }
        Err(Abort::Failure(failure)) if failure.kind == Kind::NoOverlay => {
            Err(context.selection.with_callers_daemon_hint(failure).into())
        }
        Err(Abort::Failure(failure)) if failure.kind == Kind::WaitNotMet && counts_offline => {
            match context.client() {
                Ok(client) => Err(runtime.block_on(namesakes::add_to(failure, &client)).into()),
                Err(_) => Err(failure.into()),
            }
        }
        result => result,
    };
    finish(result, &mut context.out)
}

/// Runs a command that asks a daemon.
pub(crate) async fn dispatch(command: Command, context: &mut Context) -> Result<Exit, Abort> {
    let result = run_command(command, context).await;
    let written = context.out.wait_for_reader();
    let exit = result?;
    written?;
    Ok(exit)
}

async fn run_command(command: Command, context: &mut Context) -> Result<Exit, Abort> {
    match command {
        Command::Daemon(_) => unreachable!("`run` takes it, because a daemon brings its own runtime"),
        Command::Up(args) => args.run(context).await,
        Command::Down(args) => args.run(context).await,
        Command::Restart(args) => args.run(context).await,
        Command::Config(args) => args.run(context).await,
        Command::Autostart(args) => args.run(context).await,
        Command::Lab(args) => args.run(context).await,
        Command::Init(args) => args.run(context).await,
        Command::Invite(args) => args.run(context).await,
        Command::Join(args) => args.run(context).await,
        Command::Connect(args) => args.run(context).await,
        Command::Relay(args) => args.run(context).await,
        Command::Mail(args) => args.run(context).await,
        Command::Leave(args) => args.run(context).await,
        Command::Status(args) => args.run(context).await,
        Command::Logs(args) => until_output_closed(context.out.closed(), args.run(context)).await,
        Command::Wait(args) => args.run(context).await,
        Command::Top(args) => args.run(context).await,
        Command::Members(args) => args.run(context).await,
        Command::Ip(args) => args.run(context).await,
        Command::Explain(args) => args.run(context).await,
        Command::Web(args) => args.run(context).await,
        Command::Doctor(args) => args.run(context).await,
        Command::Evict(args) => args.run(context).await,
        Command::Grant(args) => args.run(context).await,
        Command::Set(args) => args.run(context).await,
        Command::Get(args) => args.run(context).await,
        Command::Del(args) => args.run(context).await,
        Command::Incr(args) => args.run(context).await,
        Command::Sadd(args) => args.run(context).await,
        Command::Srem(args) => args.run(context).await,
        Command::Keys(args) => args.run(context).await,
        Command::Run(args) => args.run(context).await,
        Command::History(args) => args.run(context).await,
        Command::Watch(args) => args.run(context).await,
        Command::Data(args) => args.run(context).await,
        Command::File(args) => args.run(context).await,
        Command::Services(args) => args.run(context).await,
        Command::Dht(args) => args.run(context).await,
        Command::Completions(args) => args.run(context).await,
        Command::Version => {
            Ok(context.out.raw(Cli::command().render_version().as_bytes()).map(|()| Exit::Yes)?)
        }
        Command::Man(args) => args.run(Cli::command(), context),
    }
}

/// Prints a command's error, if any, and returns its exit code.
pub(crate) fn finish(result: Result<Exit, Abort>, out: &mut Output) -> ExitCode {
    let exit = match result {
        Ok(exit) => exit,
        Err(Abort::BrokenPipe) => Exit::Yes,
        Err(Abort::Failure(failure)) => {
            // If standard error is closed too, the exit code still reports the error.
            let _ = out.failure(&failure);
            failure.exit()
        }
    };
    ExitCode::from(exit.code())
}
