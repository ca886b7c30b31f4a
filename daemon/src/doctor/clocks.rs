//! Checks for clock skew, and finds the machine whose clock is wrong.
//!
//! Members exchange their wall time when they connect. Two differing clocks don't show which one is right;
//! with three or more, the majority decides.
//!
//! The member that was dialled can't tell a slow link from a clock that is behind. Its reading has no known
//! error and proves nothing, so the clock is read again, with a round trip.

use crate::engine::Engine;
use crate::ops::monitoring::logs::read_clock;
use chinwag_api::{CheckStatus, Finding, human};
use chinwag_base::NodeId;
use chinwag_base::limits::CLOCK_AHEAD_MS_MAX;
use chinwag_net::transport::ClockOffset;
use chinwag_os::clock;
use chinwag_os::hints::SYNC_CLOCK;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// A clock offset above this is an error instead of a warning, because leases and invites expire at
/// noticeably wrong times.
const SEVERE_OFFSET_MS: u64 = 5 * 60 * 1_000;
/// The maximum number of members that one finding names.
const LISTED_MEMBERS_MAX: usize = 4;
/// The most clocks that are read again at once.
const READ_AGAIN_MAX: usize = 16;
/// The time for reading them. It covers a round trip on a very slow link, and is below the CLI's timeout.
const READ_TIMEOUT: Duration = Duration::from_secs(4);

/// Compares the local clock with those of the connected members, whose `names` are given.
/// An offline member may have set its clock since it was read.
pub(super) async fn examine(engine: &Engine, names: &BTreeMap<NodeId, String>) -> Finding {
    read_again(engine, |id, offset| {
        names.contains_key(id) && (offset.error_ms.is_none() || is_clock_off(offset))
    })
    .await;
    let named =
        offsets(engine).into_iter().filter_map(|(id, offset)| Some((names.get(&id)?.clone(), offset)));
    compare(named.collect())
}

/// Whether the local clock is wrong. It sends a request only if readings without a known error suggest so.
pub(crate) async fn is_local_clock_off(engine: &Engine) -> bool {
    if !do_all_differ_alike(&Vec::from_iter(offsets(engine).into_values())) {
        return false;
    }
    let connections = engine.gauges().connections;
    read_again(engine, |id, offset| connections.contains_key(id) && offset.error_ms.is_none()).await;
    let measured = offsets(engine).into_values().filter(|offset| offset.error_ms.is_some());
    do_all_differ_alike(&Vec::from_iter(measured))
}

fn offsets(engine: &Engine) -> BTreeMap<NodeId, ClockOffset> {
    engine.clocks().offsets(clock::now(), clock::wall())
}

/// Reads the doubtful clocks again, those with the largest offsets first.
async fn read_again(engine: &Engine, is_doubtful: impl Fn(&NodeId, &ClockOffset) -> bool) {
    let mut doubtful = Vec::from_iter(offsets(engine));
    doubtful.retain(|(id, offset)| is_doubtful(id, offset));
    doubtful.sort_by_key(|(_, offset)| std::cmp::Reverse(offset.ahead_ms.unsigned_abs()));
    let reads: Vec<_> = doubtful.iter().take(READ_AGAIN_MAX).map(|(id, _)| read_clock(engine, *id)).collect();
    // A member that doesn't answer keeps its reading.
    let _ = timeout(READ_TIMEOUT, join_all(reads)).await;
}

/// Builds the finding from each member's name and offset.
fn compare(mut readings: Vec<(String, ClockOffset)>) -> Finding {
    readings.retain(|(_, offset)| offset.error_ms.is_some());
    if readings.is_empty() {
        return Finding::unknown("clock", "not compared: the clock of no connected member has been measured");
    }

    let mut off: Vec<&(String, ClockOffset)> = readings.iter().filter(|(_, d)| is_clock_off(d)).collect();
    off.sort_by_key(|(_, d)| std::cmp::Reverse(min_offset_ms(d)));
    let agreeing = readings.len() - off.len();
    let Some((first, worst)) = off.first() else {
        return agreement_finding(&readings);
    };

    let offsets: Vec<ClockOffset> = readings.iter().map(|(_, offset)| *offset).collect();
    let (message, machine) = if do_all_differ_alike(&offsets) {
        // If all other clocks differ in the same way, this machine's is probably the wrong one.
        let least = offsets.iter().map(|offset| offset.ahead_ms.unsigned_abs()).min().unwrap_or(0);
        let by = human::duration(Duration::from_millis(least));
        let direction = if worst.ahead_ms > 0 { "behind" } else { "ahead of" };
        (
            format!(
                "this machine's clock is {by} or more {direction} those of all {} members that were compared",
                off.len()
            ),
            "this machine",
        )
    } else {
        let clocks = list_offsets(&off);
        match agreeing {
            0 if off.len() == 1 => {
                (format!("{clocks}; one of the two is wrong"), "the machine that is wrong")
            }
            0 => (clocks, "each machine that is wrong"),
            1 => (format!("{clocks}; one other member agrees with it"), first.as_str()),
            n => (format!("{clocks}; {n} other members agree with it"), first.as_str()),
        }
    };

    let status =
        if min_offset_ms(worst) > SEVERE_OFFSET_MS { CheckStatus::Bad } else { CheckStatus::Warning };
    Finding::new("clock", status, message).hint(format!("{SYNC_CLOCK}, on {machine}"))
}

/// The finding if no clock is off.
fn agreement_finding(readings: &[(String, ClockOffset)]) -> Finding {
    let most = readings.iter().map(|(_, offset)| max_offset_ms(offset)).max().unwrap_or(0);
    let oldest = readings.iter().map(|(_, offset)| offset.age).max().unwrap_or_default();
    let of = if readings.len() == 1 { readings[0].0.clone() } else { format!("{} members", readings.len()) };
    let message = format!("within {most} ms of {of}, measured up to {} ago", human::duration(oldest));
    Finding::good("clock", message)
}

fn list_offsets(off: &[&(String, ClockOffset)]) -> String {
    let mut clocks = Vec::new();
    for (name, offset) in off.iter().take(LISTED_MEMBERS_MAX) {
        clocks.push(format!("{name}'s clock is {}", describe_offset(offset)));
    }
    if off.len() > LISTED_MEMBERS_MAX {
        clocks.push(format!("{} more differ", off.len() - LISTED_MEMBERS_MAX));
    }
    clocks.join(", ")
}

/// Whether there are at least two other clocks, and all differ from the local one in the same direction.
fn do_all_differ_alike(offsets: &[ClockOffset]) -> bool {
    let ahead = offsets.iter().filter(|offset| offset.ahead_ms > 0).count();
    offsets.len() > 1 && (ahead == 0 || ahead == offsets.len()) && offsets.iter().all(is_clock_off)
}

/// The absolute clock offset minus the measurement's error.
fn min_offset_ms(offset: &ClockOffset) -> u64 {
    offset.ahead_ms.unsigned_abs().saturating_sub(offset.error_ms.unwrap_or(0))
}

/// The absolute clock offset plus the measurement's error.
fn max_offset_ms(offset: &ClockOffset) -> u64 {
    offset.ahead_ms.unsigned_abs().saturating_add(offset.error_ms.unwrap_or(0))
}

/// Whether a member's clock differs from ours by more than the tolerance,
/// even allowing for the measurement's error.
fn is_clock_off(offset: &ClockOffset) -> bool {
    min_offset_ms(offset) > CLOCK_AHEAD_MS_MAX
}

fn describe_offset(offset: &ClockOffset) -> String {
    let by = human::duration(Duration::from_millis(offset.ahead_ms.unsigned_abs()));
    format!("{by} {} this one", if offset.ahead_ms > 0 { "ahead of" } else { "behind" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status_and_message(readings: &[(&str, i64, Option<u64>)]) -> (CheckStatus, String) {
        let age = Duration::from_secs(60);
        let reading = |&(name, ahead_ms, error_ms): &(&str, _, _)| {
            (name.to_owned(), ClockOffset { ahead_ms, error_ms, age })
        };
        let finding = compare(readings.iter().map(reading).collect());
        assert_eq!(finding.status.needs_action(), !finding.tries.is_empty(), "{finding:?}");
        let tries = if finding.tries.is_empty() { String::new() } else { format!(" | {}", finding.tries[0]) };
        (finding.status, finding.message + &tries)
    }

    #[test]
    fn a_clock_offset_within_the_measurement_error_is_not_a_problem() {
        assert_eq!(status_and_message(&[]).0, CheckStatus::Unknown);
        assert_eq!(status_and_message(&[("beta", -120, Some(3))]).0, CheckStatus::Good);
        assert_eq!(status_and_message(&[("beta", 900, Some(600))]).0, CheckStatus::Good);
    }

    #[test]
    fn a_reading_without_a_known_error_proves_nothing() {
        assert_eq!(status_and_message(&[("beta", -1_500, None)]).0, CheckStatus::Unknown);
        let (status, message) = status_and_message(&[("beta", -1_500, None), ("gamma", 20, Some(300))]);
        assert_eq!(status, CheckStatus::Good);
        assert!(message.starts_with("within 320 ms of gamma,"), "{message}");
    }

    #[test]
    fn the_finding_names_the_wrong_clock_and_its_offset() {
        let ntp = format!("{SYNC_CLOCK}, on");
        for (readings, status, expected) in [
            (
                &[("beta", 7_200_000, Some(3))][..],
                CheckStatus::Bad,
                format!(
                    "beta's clock is 2h00m ahead of this one; one of the two is wrong | {ntp} the machine that is wrong"
                ),
            ),
            (
                &[("beta", -2_000, Some(0)), ("gamma", 3, Some(1))],
                CheckStatus::Warning,
                format!(
                    "beta's clock is 2.0 s behind this one; one other member agrees with it | {ntp} beta"
                ),
            ),
            (
                &[("beta", -2_000, Some(0)), ("gamma", -2_100, Some(1))],
                CheckStatus::Warning,
                format!(
                    "this machine's clock is 2.0 s or more ahead of those of all 2 members that were compared | {ntp} this machine"
                ),
            ),
            (
                &[
                    ("beta", -2_000, Some(0)),
                    ("gamma", 7_200_000, Some(1)),
                    ("delta", 0, Some(0)),
                    ("eta", 1, Some(0)),
                ],
                CheckStatus::Bad,
                format!(
                    "gamma's clock is 2h00m ahead of this one, beta's clock is 2.0 s behind this one; 2 other members agree with it | {ntp} gamma"
                ),
            ),
        ] {
            assert_eq!(status_and_message(readings), (status, expected));
        }

        assert_eq!(
            status_and_message(&[("beta", i64::MIN, Some(0)), ("gamma", i64::MAX, Some(0))]).0,
            CheckStatus::Bad
        );
    }
}
