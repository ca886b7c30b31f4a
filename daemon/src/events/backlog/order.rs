//! Puts the times of a log in order, although the clock was wrong for some of its events.
//!
//! A merge by time would hold back all events behind one from the future. The times that agree with the most
//! others count as right: they are a longest non-decreasing subsequence. Each other time moves between its
//! right neighbours.

use chinwag_api::NodeEvent;
use chinwag_api::event::Field;
use chinwag_base::WallTime;

/// Tasks read the clock a moment before they log, so events are slightly out of order with a right clock too.
const JITTER_MS_MAX: u64 = 1_000;

/// Returns a time for each of `times`, in ascending order and up to `now`.
pub(super) fn in_order(times: &[WallTime], now: WallTime) -> Vec<WallTime> {
    // `ends[n]` is the index of the earliest time that ends a subsequence of n + 1.
    let mut ends: Vec<usize> = Vec::new();
    let mut predecessors = vec![None; times.len()];
    for (index, time) in times.iter().enumerate().filter(|(_, time)| **time <= now) {
        let length = ends.partition_point(|end| times[*end] <= *time);
        predecessors[index] = ends[..length].last().copied();
        match ends.get_mut(length) {
            Some(end) => *end = index,
            None => ends.push(index),
        }
    }
    let mut ordered = times.to_vec();
    let mut right = ends.last().copied();
    let mut latest = now;
    for (index, time) in ordered.iter_mut().enumerate().rev() {
        *time = (*time).clamp(right.map_or(WallTime::default(), |right| times[right]), latest);
        latest = *time;
        if right == Some(index) {
            right = predecessors[index];
        }
    }
    ordered
}

/// Gives an event its time from [`in_order`], and says so if that is a guess.
pub(super) fn moved_to(mut event: NodeEvent, at: WallTime) -> NodeEvent {
    if event.at_unix_ms.abs_diff(at.unix_ms()) > JITTER_MS_MAX {
        event.set(&Field::TIME, "guessed");
    }
    NodeEvent { at_unix_ms: at.unix_ms(), ..event }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn ordered(times: &[u64]) -> Vec<u64> {
        let times = Vec::from_iter(times.iter().copied().map(WallTime::from_unix_ms));
        in_order(&times, WallTime::from_unix_ms(100)).iter().map(|at| at.unix_ms()).collect()
    }

    #[test]
    fn a_wrong_time_moves_and_its_neighbours_stay() {
        assert_eq!(ordered(&[10, 500, 501, 502, 20]), [10, 20, 20, 20, 20], "in the future");
        assert_eq!(ordered(&[10, 90, 20, 30, 95]), [10, 20, 20, 30, 95], "no longer in the future");
        assert_eq!(ordered(&[10, 20, 0, 30]), [10, 20, 20, 30], "a boot without a clock");
    }

    proptest! {
        #[test]
        fn any_times_end_in_order_and_then_stay(times in prop::collection::vec(0..150u64, 0..30)) {
            let once = ordered(&times);
            prop_assert!(once.is_sorted() && once.iter().all(|at| *at <= 100));
            prop_assert_eq!(ordered(&once), once);
        }
    }
}
