//! The command `chinwag relay serve` as a process.

use super::serve::stop_requests;
use crate::config::{Listen, LogFormat, amount, log_filter};
use crate::data_dir;
use crate::events::{EventSink, log};
use crate::relay::Server;
use chinwag_api::{Failure, Kind};
use chinwag_base::relay::RelayCode;
use chinwag_os::service::{Notification, notify};
use std::path::PathBuf;

/// The arguments of `chinwag relay serve`.
#[derive(Debug, clap::Args)]
pub struct RelayArgs {
    /// The code that `chinwag relay add` has printed, which starts with cwrelay
    #[arg(value_name = "CODE")]
    code: RelayCode,
    /// Listen on this PORT, IP or IP:PORT, and not on all interfaces at the port in the code; may be repeated
    #[arg(long, value_name = "ADDRESS")]
    listen: Vec<Listen>,
    /// Keep the members' sealed letters in this directory [default: ~/.local/share/chinwag-relay, beside the
    /// default data directory]
    #[arg(long, value_name = "DIR")]
    mail: Option<PathBuf>,
    /// Keep at most this many bytes of letters, such as 2GiB [default: half of the free disk, up to 8GiB]
    #[arg(long, value_name = "BYTES", value_parser = amount::mail_max)]
    mail_max: Option<usize>,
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
    let mail_dir = args.mail.clone().unwrap_or_else(default_mail_dir);
    let mail_max = args.mail_max.map(|bytes| bytes as u64);
    let mut server = Server::start(&args.code, &args.listen, mail_dir, mail_max, events.clone()).await?;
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

/// A member's daemon may run on the same machine, so this is not inside its data directory.
fn default_mail_dir() -> PathBuf {
    let data = data_dir::default_dir().unwrap_or_else(|_| "/var/lib/chinwag".into());
    data.with_file_name("chinwag-relay")
}
