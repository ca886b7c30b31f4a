//! The main task of the process: starts the daemon, handles signals, and shuts it down.
//!
//! TERM and INT stop the daemon gracefully, and a second signal exits at once. HUP reloads the configuration,
//! except on a terminal, where it means that the terminal was closed and stops the daemon.

use super::service;
use crate::config::{Config, DaemonArgs, InviteSource};
use crate::engine::{RunningDrivers, StopMode};
use crate::events::{LogEvent, log};
use crate::handle::Handle;
use chinwag_api::{Failure, Kind};
use chinwag_os::service::{Notification, notify};
use chinwag_os::signal::{ProcessSignal, Signals};
use chinwag_os::task::spawn_detached;
use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use tokio::sync::mpsc;

/// Runs a daemon until it stops. `log_file` is the file behind standard error, for rotation.
pub(super) async fn serve(
    args: &DaemonArgs,
    config: Config,
    log_file: Option<PathBuf>,
) -> Result<StopMode, Failure> {
    let _log = log::install(&config, log_file)?;
    let ignored_filter = config.log_filter().ok().and_then(|(_, why)| why);

    // The handlers are installed before the start, or a signal during it would kill the process.
    let mut stop = stop_requests(args.stop_on_stdin_close)?;
    let mut hangup = listen_for_signals(&[ProcessSignal::Hangup])?;
    // On a terminal, a hangup means that it was closed. Elsewhere it asks for a reload, by convention.
    let is_on_terminal = io::stdin().is_terminal();

    notify(Notification::Starting(&startup_status(&config)));
    let drivers = RunningDrivers::default();
    let start = Handle::start_with(config, drivers.clone());
    #[cfg(feature = "mimalloc")]
    let start = crate::tasks::memory::release_at_once_during(start);
    let started = tokio::select! {
        daemon = start => Some(daemon?),
        // A signal must be able to interrupt the start, because a join or a large store may take long.
        _ = stop.recv() => None,
        () = hangup.recv(), if is_on_terminal => None,
    };
    let Some(daemon) = started else {
        // The node connects while its keys load. Without its goodbye the peers would declare it down.
        tokio::select! {
            () = drivers.ended() => {}
            _ = stop.recv() => {}
        }
        return Ok(StopMode::Stop);
    };

    log_started(&daemon).await;
    if let Some(why) = ignored_filter {
        daemon.event_sink().emit(LogEvent::FilterIgnored { variable: "RUST_LOG", why });
    }

    let handle_hangups = async {
        loop {
            hangup.recv().await;
            if is_on_terminal {
                break;
            }
            notify(Notification::Reloading);
            daemon.reload_config().await;
            notify(Notification::Ready);
        }
    };
    let stopped = tokio::select! {
        stopped = daemon.stopped() => stopped,
        _ = stop.recv() => {
            daemon.leave_on_terminate().await;
            Ok(StopMode::Stop)
        }
        () = service::report_status(&daemon) => Ok(StopMode::Stop),
        () = handle_hangups => Ok(StopMode::Stop),
    };

    if let Err(failure) = &stopped {
        // Log the error as an event too, because `chinwag logs` can't read standard error.
        daemon.event_sink().emit(LogEvent::DaemonFailed { why: failure.to_string() });
    }

    let mode = stopped.as_ref().copied().unwrap_or_default();
    notify(match mode {
        // After `Stopping`, the service manager would kill the restarted process.
        StopMode::Restart => Notification::Reloading,
        StopMode::Stop => Notification::Stopping("stopping"),
        StopMode::Leave => Notification::Stopping("leaving the overlay"),
    });
    tokio::select! {
        ended = daemon.shut_down(mode) => ended.and(stopped),
        // A further signal ends a shutdown that takes too long, and cancels a restart.
        _ = stop.recv() => stopped.map(|_| StopMode::Stop),
    }
}

/// The status line for the service manager while the daemon starts.
fn startup_status(config: &Config) -> String {
    match &config.join {
        Some(InviteSource::File(path)) => {
            format!("waiting for an invite in {}, or opening the store", path.display())
        }
        Some(InviteSource::Invite(invite)) => format!("joining {}", invite.overlay_name),
        None => "opening the store".into(),
    }
}

/// Logs `daemon.started`, with a command to try next.
async fn log_started(daemon: &Handle) {
    let (overlay, next) = match daemon.overlay().await.ok().flatten() {
        Some(credentials) => (credentials.name.to_string(), "chinwag status"),
        None => ("none".to_owned(), "chinwag init NAME, or chinwag join TOKEN"),
    };
    daemon.event_sink().emit(LogEvent::DaemonStarted {
        name: daemon.name().to_string(),
        overlay,
        release: env!("CARGO_PKG_VERSION"),
        pid: std::process::id(),
        next,
    });
}

/// A channel with one message for each TERM or INT, and optionally one when standard input closes.
pub(super) fn stop_requests(on_stdin_close: bool) -> Result<mpsc::Receiver<()>, Failure> {
    let (sender, requests) = mpsc::channel(2);
    let mut signals = listen_for_signals(&[ProcessSignal::Terminate, ProcessSignal::Interrupt])?;
    if on_stdin_close {
        let sender = sender.clone();
        // A thread, because a read of standard input can't be cancelled.
        std::thread::spawn(move || {
            let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
            let _ = sender.blocking_send(());
        });
    }
    spawn_detached(async move {
        loop {
            signals.recv().await;
            let _ = sender.try_send(());
        }
    });
    Ok(requests)
}

fn listen_for_signals(signals: &[ProcessSignal]) -> Result<Signals, Failure> {
    Signals::listen(signals)
        .map_err(|e| Failure::new(Kind::Internal, "cannot listen for signals").because(e.to_string()))
}
