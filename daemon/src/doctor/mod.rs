//! The checks of `chinwag doctor` and `chinwag check`.
//!
//! A check measures and does not guess: what it cannot see is [`Verdict::Unknown`]. Each problem has a hint that names what to
//! do, and no hint deletes data. `home` and `machine` need no running daemon; `live` asks one.
//!
//! [`Verdict::Unknown`]: chinwag_api::Verdict::Unknown

mod check;
pub(crate) mod clocks;
mod databases;
mod home;
pub(crate) mod live;
mod machine;
pub(crate) mod quic;

pub(crate) use check::check;
pub use check::check_home;
pub use home::examine_home;
pub use machine::examine_machine;

use crate::engine::State;
use crate::engine::health::CHECK_DISK;
use chinwag_api::{Doctor, Failure, Finding, Kind};
use std::time::Duration;
use tokio::time::timeout;

/// Time for examining the data directory, and also for waiting for an earlier examination. The sum is below the CLI's timeout.
const DATA_DIR_TIMEOUT: Duration = Duration::from_secs(4);

/// Runs all checks of `chinwag doctor` on a running daemon.
pub(crate) async fn examine(state: &State) -> Result<Doctor, Failure> {
    let (on_disk, live) = tokio::join!(examine_data_dir_with_timeout(state), live::examine(state));
    let findings = [on_disk?, examine_machine(), live?].concat();
    Ok(Doctor::new(Some(state.name().to_string()), state.data_dir().path().to_owned(), findings))
}

/// A hanging disk becomes a finding. Its examination keeps the lock, so at most one thread is ever blocked.
async fn examine_data_dir_with_timeout(state: &State) -> Result<Vec<Finding>, Failure> {
    let disk_hangs =
        || vec![Finding::bad("disk", "the disk of the data directory does not answer", CHECK_DISK)];
    let Ok(guard) = timeout(DATA_DIR_TIMEOUT, state.locks().doctor.clone().lock_owned()).await else {
        return Ok(disk_hangs());
    };
    let dir = state.data_dir().path().to_owned();
    let task = tokio::task::spawn_blocking(move || {
        let _guard = guard;
        examine_home(&dir)
    });
    let Ok(findings) = timeout(DATA_DIR_TIMEOUT, task).await else { return Ok(disk_hangs()) };
    findings.map_err(|e| Failure::new(Kind::Internal, "the doctor task panicked").because(e.to_string()))
}

/// `3 days`, `1 hour`, `2.5 s`, `12 ms`: two digits are enough to know what to do.
pub(crate) fn span(duration: Duration) -> String {
    let ms = duration.as_secs_f64() * 1_000.0;
    let whole = |n: f64, noun: &str| format!("{n:.0} {noun}{}", if n.round() == 1.0 { "" } else { "s" });
    match ms {
        _ if ms < 10.0 => format!("{ms:.1} ms"),
        _ if ms < 1_000.0 => format!("{ms:.0} ms"),
        _ if ms < 120_000.0 => format!("{:.1} s", ms / 1_000.0),
        _ if ms < 5_400_000.0 => whole(ms / 60_000.0, "minute"),
        _ if ms < 129_600_000.0 => whole(ms / 3_600_000.0, "hour"),
        _ => whole(ms / 86_400_000.0, "day"),
    }
}

/// `512 B`, `3.2 MiB`, `51 GiB`.
pub(crate) fn size(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut n = bytes as f64;
    let mut unit = 0;
    while n >= 1024.0 && unit + 1 < UNITS.len() {
        n /= 1024.0;
        unit += 1;
    }
    if unit == 0 || n >= 10.0 { format!("{n:.0} {}", UNITS[unit]) } else { format!("{n:.1} {}", UNITS[unit]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_sizes_are_short() {
        let ms = |ms| span(Duration::from_millis(ms));
        assert_eq!((ms(3), ms(250), ms(2_500)), ("3.0 ms".into(), "250 ms".into(), "2.5 s".into()));
        assert_eq!((ms(180_000), ms(7_199_600)), ("3 minutes".into(), "2 hours".into()));
        assert_eq!(span(Duration::from_secs(3 * 86_400)), "3 days");
        assert_eq!(
            (size(512), size(3_355_443), size(54_760_833_024)),
            ("512 B".into(), "3.2 MiB".into(), "51 GiB".into())
        );
    }
}
