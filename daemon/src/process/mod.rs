//! A daemon as a process: flags, signals, the background, restarts, and how an error is printed.
//!
//! TERM and INT leave the overlay; a second one ends the process at once. HUP reads the configuration again
//! ([`crate::process::reload`]). A restart replaces the process's program in place, so that flags, environment, log and
//! process id stay ([`crate::process::launch`]). Notifications for a service manager are in [`crate::process::service`].

pub(crate) mod launch;
pub(crate) mod reload;
pub(crate) mod service;

use crate::config::{Config, DaemonArgs, JoinBy, Logging};
use crate::engine::StopMode;
use crate::engine::authorizer::stored_exclusion;
use crate::events::LogEvent;
use crate::events::log;
use crate::handle::{Daemon, Handle};
use crate::ops::join::has_overlay;
use crate::process::launch::Launch;
use crate::process::reload::Reload;
use crate::store::data_dir::{Credentials, DataDir};
use chinwag_api::event::Level;
use chinwag_api::runtime::{Entry, Runtime};
use chinwag_api::{Failure, Kind};
use chinwag_base::{Name, NodeId, OverlayName, RootCode};
use chinwag_os::clock;
use chinwag_os::fs::private_options;
use chinwag_os::service::{Notification, notify};
use chinwag_os::signal::{Incoming, Signals};
use chinwag_os::{process, reaper};
use clap::{Arg, Args as _, CommandFactory, Parser};
use std::fs::File;
use std::io::{IsTerminal, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// How long a daemon in the background may take until it answers.
const DETACH_WITHIN: Duration = Duration::from_secs(20);
/// How long a data directory may be locked by a daemon that has not published itself: after two starts at once, or until it
/// notices that its runtime directory is gone, which it checks every five seconds.
const STARTING_MAX: Duration = Duration::from_secs(7);
/// Bytes of the log that are searched for the error of a failed start.
const ERROR_BYTES_MAX: u64 = 16 * 1024;
/// Flags of [`DaemonArgs`] that change nothing in a running daemon, or are refused. All others need a restart.
const NO_SETTINGS: [&str; 6] = ["data", "name", "join", "init", "detach", "lab"];

/// Founds an overlay in the home `data`, whose daemon must not be running. Returns this node's papers, its id and the root code. Without
/// `keeps_root` the code is nowhere else.
///
/// # Errors
/// If a daemon runs there, an overlay is there already, or the disk refuses.
pub fn found(
    data: &Path,
    name: OverlayName,
    keeps_root: bool,
) -> Result<(Credentials, NodeId, RootCode), Failure> {
    let data_dir = DataDir::open(data)?;
    let (credentials, root) = data_dir.init_overlay(name, keeps_root, clock::entropy)?;
    Ok((credentials, data_dir.keypair(clock::entropy)?.id(), root))
}

/// The name that a daemon will have when it starts on the home `data`. A name given here is stored for it.
///
/// # Errors
/// If a daemon runs there, or its `config.toml` is wrong.
pub fn name_at(data: &Path, given: Option<Name>) -> Result<Name, Failure> {
    if let Some(name) = &given {
        DataDir::open(data)?.save_name(name);
    }
    let args = DaemonArgs { data: Some(data.to_owned()), name: given, ..DaemonArgs::default() };
    Config::from_args(&args).map(|(config, _)| config.name)
}

/// A member of a peer-to-peer overlay: agrees with the others on who is alive and on a shared, replicated state
#[derive(Debug, Parser)]
#[command(name = "chinwagd", version)]
struct Args {
    #[command(flatten)]
    daemon: DaemonArgs,
}

/// The command line of `chinwagd`, for its manual page.
pub fn command() -> clap::Command {
    Args::command()
}

/// The program `chinwagd`.
pub fn main() -> ExitCode {
    run(&Args::parse().daemon)
}

/// Runs a daemon until it is asked to end, or starts one in the background: `chinwagd` and `chinwag up`.
pub fn run(args: &DaemonArgs) -> ExitCode {
    hide_invite(args);
    let result = if reaper::is_needed() {
        reaper::run().map_err(|e| {
            Failure::new(Kind::Permission, "the daemon cannot be started").because(e.to_string())
        })
    } else {
        try_run(args).map(|()| ExitCode::SUCCESS)
    };
    match result {
        Ok(code) => code,
        Err(failure) => {
            let _ = writeln!(std::io::stderr(), "{}", failure.report());
            ExitCode::from(failure.exit().code())
        }
    }
}

/// Replaces this process by one without the invite in its command line, if it has one and is going to be the daemon.
fn hide_invite(args: &DaemonArgs) {
    if launch::shows_invite(args)
        && !args.detach
        && let Ok(launch) = Launch::of_process(args)
    {
        let error = process::exec(&mut launch.command());
        let _ = writeln!(std::io::stderr(), "warning: the invite stays in the process list: {error}");
    }
}

fn try_run(args: &DaemonArgs) -> Result<(), Failure> {
    let (config, logging) = Config::from_args(args)?;
    let is_detached = process::is_detached();
    if args.detach && !is_detached {
        return detach(args, &config);
    }
    let launch = Launch::of_process(args)?;
    let log_file = is_detached.then(|| log_file(&config.data));
    if is_detached {
        process::leave_terminal();
    }
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().map_err(|e| {
            Failure::new(Kind::Permission, "the system refuses threads or sockets").because(e.to_string())
        })?;
    let result = runtime.block_on(serve(args, config, logging, log_file));
    // The store is closed, so a thread that still blocks has nothing to lose.
    runtime.shutdown_timeout(Duration::from_millis(200));
    match result? {
        StopMode::Stop | StopMode::Leave => Ok(()),
        StopMode::Restart => Err(start_again(&launch)),
    }
}

/// Replaces this process's program by itself, or by its new version. It returns only if that fails.
fn start_again(launch: &Launch) -> Failure {
    let error = process::exec(&mut launch.command());
    Failure::new(Kind::Permission, "the daemon has stopped and cannot start again").because(error.to_string())
}

async fn serve(
    args: &DaemonArgs,
    config: Config,
    logging: Logging,
    log_file: Option<PathBuf>,
) -> Result<StopMode, Failure> {
    let log = log::install(&logging, log_file)?;
    let mut stop = stop_signals(args.stop_on_stdin_close)?;
    // On a terminal, HUP says that the terminal is closed.
    let mut hangup = listen_for(&[Incoming::Hangup])?;
    let is_on_terminal = std::io::stdin().is_terminal();
    let mut reload = Reload::new(args.clone(), config.clone(), logging);
    notify(Notification::Starting(&beginning(&config)));
    let daemon = tokio::select! {
        daemon = Daemon::start(config) => daemon?,
        // Waiting for an invite can take for ever.
        _ = stop.recv() => return Ok(StopMode::Stop),
        () = hangup.recv(), if is_on_terminal => return Ok(StopMode::Stop),
    };
    if let Some(name) = &args.name {
        daemon.save_name(name);
    }
    announce(&daemon).await;
    let stopped = tokio::select! {
        stopped = daemon.stopped() => stopped,
        _ = stop.recv() => {
            daemon.leave_on_terminate().await;
            Ok(StopMode::Stop)
        }
        () = service::report_status(&daemon) => Ok(StopMode::Stop),
        () = hang_ups(&mut hangup, &mut reload, &log, &daemon, is_on_terminal) => Ok(StopMode::Stop),
    };
    if let Err(failure) = &stopped {
        // Standard error gets it too, but `chinwag logs` can't read that.
        daemon.log().emit(LogEvent::new(Level::Error, "daemon.failed").with("why", failure.to_string()));
    }
    let ending = stopped.as_ref().copied().unwrap_or_default();
    match ending {
        // A manager that heard of a stop would end the process that starts again.
        StopMode::Restart => notify(Notification::Reloading),
        StopMode::Stop | StopMode::Leave => notify(Notification::Stopping("leaving the overlay")),
    }
    tokio::select! {
        ended = daemon.end(ending) => ended.and(stopped),
        // A second signal ends the process at once.
        _ = stop.recv() => stopped.map(|_| StopMode::Stop),
    }
}

/// The first thing that a daemon does, for the service manager's status.
fn beginning(config: &Config) -> String {
    match &config.join {
        Some(JoinBy::File(path)) => {
            format!("waiting for an invite in {}, or opening the store", path.display())
        }
        Some(JoinBy::Invite(invite)) => format!("joining {}", invite.overlay_name),
        None => "opening the store".into(),
    }
}

/// Reads the configuration again at each HUP; on a terminal it returns at the first.
async fn hang_ups(
    hangup: &mut Signals,
    reload: &mut Reload,
    log: &log::Guard,
    daemon: &Handle,
    is_on_terminal: bool,
) {
    loop {
        hangup.recv().await;
        if is_on_terminal {
            return;
        }
        notify(Notification::Reloading);
        reload.again(log, daemon).await;
        notify(Notification::Ready);
    }
}

/// Logs that the daemon runs, and the command to go on with.
async fn announce(daemon: &Handle) {
    let overlay = daemon.overlay().await.ok().flatten();
    let overlay = overlay.map_or_else(|| "none".to_owned(), |credentials| credentials.name.to_string());
    let next = if overlay == "none" { "chinwag init NAME, or chinwag join TOKEN" } else { "chinwag status" };
    daemon.log().emit(
        LogEvent::new(Level::Info, "daemon.started")
            .with("name", daemon.name().as_str())
            .with("overlay", overlay)
            .with("version", env!("CARGO_PKG_VERSION"))
            .with("pid", std::process::id())
            .with("next", next),
    );
}

/// A message for each reason to stop.
fn stop_signals(stdin_too: bool) -> Result<mpsc::Receiver<()>, Failure> {
    let (tell, stop) = mpsc::channel(2);
    let mut signals = listen_for(&[Incoming::Terminate, Incoming::Interrupt])?;
    let on_signal = tell.clone();
    tokio::spawn(async move {
        loop {
            signals.recv().await;
            let _ = on_signal.try_send(());
        }
    });
    if stdin_too {
        // A thread, because a read of standard input cannot be cancelled.
        std::thread::spawn(move || {
            let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
            let _ = tell.blocking_send(());
        });
    }
    Ok(stop)
}

fn listen_for(signals: &[Incoming]) -> Result<Signals, Failure> {
    Signals::listen(signals)
        .map_err(|e| Failure::new(Kind::Internal, "cannot listen for signals").because(e.to_string()))
}

/// The log of a daemon in the background.
pub fn log_file(data: &Path) -> PathBuf {
    data.join("chinwagd.log")
}

/// Starts this very command in the background, and returns once the daemon answers. One that runs already is left as it
/// is.
fn detach(args: &DaemonArgs, config: &Config) -> Result<(), Failure> {
    let runtime = Runtime::of_user();
    if let Some(entry) = running(&runtime, &config.data)? {
        return keep(args, config, &entry);
    }
    let failed = |what: &str, e: std::io::Error| Failure::new(Kind::Permission, what).because(e.to_string());
    let path = log_file(&config.data);
    let mut log = private_options()
        .read(true)
        .append(true)
        .create(true)
        .open(&path)
        .map_err(|e| failed("cannot write the log", e))?;
    let start = log.seek(SeekFrom::End(0)).unwrap_or(0);
    let to_log = || log.try_clone().map(Stdio::from);
    let mut child = Launch::of_process(args)?
        .detached()
        .stdin(Stdio::null())
        .stdout(to_log().map_err(|e| failed("cannot write the log", e))?)
        .stderr(to_log().map_err(|e| failed("cannot write the log", e))?)
        .spawn()
        .map_err(|e| failed("cannot start the daemon", e))?;

    let by = Instant::now() + DETACH_WITHIN;
    while Instant::now() < by {
        if let Ok(Some(entry)) = runtime.entry_of(child.id()) {
            return report_running(config, &entry, "is running");
        }
        if let Ok(Some(status)) = child.try_wait() {
            // Another start at the same moment may have come first.
            if let Ok(Some(entry)) = running(&runtime, &config.data) {
                return keep(args, config, &entry);
            }
            return Err(failure_in_log(&config.data, start, status.code()));
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    Err(Failure::new(Kind::Timeout, "the daemon does not answer yet")
        .because(format!("see {}", path.display())))
}

/// The daemon that runs on this data directory. Without one the directory exists, and is free, when this returns.
fn running(runtime: &Runtime, data: &Path) -> Result<Option<Entry>, Failure> {
    let by = Instant::now() + STARTING_MAX;
    loop {
        if let Ok(data) = data.canonicalize()
            && let Some(entry) = runtime.list_all()?.into_iter().flatten().find(|entry| entry.data == data)
        {
            return Ok(Some(entry));
        }
        match DataDir::open(data) {
            Ok(_) => return Ok(None),
            Err(taken) if taken.kind == Kind::Taken && Instant::now() < by => {}
            Err(failure) => return Err(failure),
        }
    }
}

/// Prints that the daemon runs already, if that is all that was asked for.
fn keep(args: &DaemonArgs, config: &Config, entry: &Entry) -> Result<(), Failure> {
    let refused = |what: String| {
        let pid = entry.pid;
        Failure::new(
            Kind::Taken,
            format!("{} (pid {pid}) already runs on {}", entry.name, entry.data.display()),
        )
        .because(what)
    };
    // Where its name was taken, it has a number: ada-2.
    let number =
        |name: &Name| entry.name.as_str().strip_prefix(name.as_str())?.strip_prefix('-')?.parse::<u32>().ok();
    let has_name = |name: &Name| entry.name == *name || number(name).is_some();
    if let Some(name) = args.name.as_ref().filter(|name| !has_name(name)) {
        let why = format!("a daemon named {name} needs a data directory of its own");
        return Err(refused(why).hint(format!("chinwag up -d --name {name} --data DIR")));
    }
    let credentials = DataDir::read_only(&config.data).credentials()?;
    match (&config.init, &config.join, &credentials) {
        (Some(overlay), _, None) => {
            return Err(refused(format!("it does not belong to {overlay} yet"))
                .hint(format!("chinwag init {overlay}")));
        }
        (Some(overlay), _, Some(credentials)) if credentials.name != *overlay => {
            return Err(has_overlay(credentials));
        }
        (_, Some(JoinBy::Invite(invite)), Some(credentials)) if !invite.is_to(credentials.overlay()) => {
            return Err(has_overlay(credentials));
        }
        (_, Some(_), None) => {
            return Err(refused("it has not joined an overlay yet".into()).hint("chinwag join TOKEN"));
        }
        _ => {}
    }
    report_running(config, entry, "is already running")?;
    let typed = std::env::args_os().filter_map(|word| word.into_string().ok());
    let typed = typed.map(|word| word.split('=').next().unwrap_or_default().to_owned());
    let flags = DaemonArgs::augment_args(clap::Command::new("up"));
    let is_setting = |word: &String| {
        let mut settings = flags.get_arguments().filter_map(Arg::get_long);
        settings.any(|long| !NO_SETTINGS.contains(&long) && word.strip_prefix("--") == Some(long))
    };
    let mut unused: Vec<String> = typed.filter(is_setting).collect();
    unused.dedup();
    if !unused.is_empty() {
        let mut err = std::io::stderr();
        let _ = writeln!(
            err,
            "It keeps its settings. To change {}: chinwag stop, and then this command again.",
            unused.join(" and ")
        );
    }
    Ok(())
}

/// Prints that the daemon runs, and whether it is a member.
///
/// # Errors
/// If it was to join, and is a former member: `--join` gives it no new key.
fn report_running(config: &Config, entry: &Entry, how: &str) -> Result<(), Failure> {
    let excluded = stored_exclusion(&DataDir::read_only(&config.data));
    if let Some(why) = excluded.clone().filter(|_| config.join.is_some()) {
        return Err(why.because(format!(
            "{} {how} (pid {}), but --join does not admit it again",
            entry.name, entry.pid
        )));
    }
    let log = log_file(&config.data);
    // A daemon in the foreground has no log file, but may have had one.
    let log = if log.exists() { format!("; its log is {}", log.display()) } else { String::new() };
    let mut out = std::io::stdout();
    let _ = writeln!(out, "✓ {} {how} (pid {}){log}", entry.name, entry.pid);
    if entry.overlay.is_none() {
        let _ = writeln!(out, "It belongs to no overlay yet. Next: chinwag init NAME, or chinwag join TOKEN");
    }
    if let Some(why) = excluded {
        let _ = writeln!(out, "! It is no member: {}. See chinwag status", why.message);
    }
    Ok(())
}

/// The error of a start in the background that failed, from what its log has after `start`. `code` is its exit code.
pub fn failure_in_log(data: &Path, start: u64, code: Option<i32>) -> Failure {
    let mut said = String::new();
    let _ = File::open(log_file(data)).and_then(|mut log| {
        log.seek(SeekFrom::Start(start))?;
        log.take(ERROR_BYTES_MAX).read_to_string(&mut said)
    });
    let lines: Vec<&str> = said.lines().collect();
    let Some(at) = lines.iter().rposition(|line| line.starts_with("error: ")) else {
        let failure =
            Failure::new(kind_of_exit(code), "the daemon ended at its start, without an error message");
        return lines.last().map_or(failure.clone(), |last| failure.because(*last));
    };
    let message = lines[at].trim_start_matches("error: ");
    lines[at + 1..].iter().fold(Failure::new(kind_of_exit(code), message), |failure, line| {
        match line.trim().strip_prefix("try: ") {
            Some(hint) => failure.hint(hint),
            None => failure.because(line.trim()),
        }
    })
}

fn kind_of_exit(code: Option<i32>) -> Kind {
    match code {
        Some(2) => Kind::BadRequest,
        Some(4) => Kind::Permission,
        Some(5) => Kind::Timeout,
        _ => Kind::Internal,
    }
}
