//! The command `chinwag relay serve` as a process.

use super::serve::stop_requests;
use crate::config::{Listen, LogFormat, log_filter};
use crate::events::{EventSink, log};
use crate::relay::Server;
use chinwag_api::{Failure, Kind};
use chinwag_base::relay::RelayCode;
use chinwag_os::service::{Notification, notify};

/// The arguments of `chinwag relay serve`.
#[derive(Debug, clap::Args)]
pub struct RelayArgs {
    /// The code that `chinwag relay add` has printed, which starts with cwrelay
    #[arg(value_name = "CODE")]
    code: RelayCode,
    /// Listen on this PORT, IP or IP:PORT, and not on all interfaces at the port in the code; may be repeated
    #[arg(long, value_name = "ADDRESS")]
    listen: Vec<Listen>,
    /// The log level: error, warn, info, debug or trace
    #[arg(long, value_name = "FILTER", value_parser = log_filter::check, default_value = "info")]
    log: String,
    /// The format of the log
    #[arg(long, value_enum, value_name = "FORMAT", default_value_t)]
    log_format: LogFormat,
}

/// Runs a relay server on the current runtime, until TERM or INT.
///
/// # Errors
/// If an address can't be bound, or the network fails.
pub async fn serve_relay(args: &RelayArgs) -> Result<(), Failure> {
    let filter = log_filter::parse(&args.log).map_err(|why| Failure::new(Kind::BadRequest, why))?;
    let _log = log::install_with(filter, args.log_format, None);
    let mut stop = stop_requests(false)?;
    chinwag_os::process::raise_open_files_limit();

    let events = EventSink::in_memory();
    let mut server = Server::start(&args.code, &args.listen, events.clone()).await?;
    notify(Notification::Ready);
    let result = tokio::select! {
        failure = server.run() => Err(failure),
        _ = stop.recv() => Ok(()),
        () = events.log_summaries() => Ok(()),
    };
    notify(Notification::Stopping("stopping"));
    server.stop().await;
    result
}
