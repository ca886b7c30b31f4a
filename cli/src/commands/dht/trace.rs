//! Renders the trace of a DHT request: a row for each queried member, with a bar for its response time.

use crate::render::text::{self, Align, UNKNOWN};
use chinwag_api::{DhtTraceEntry, human};
use chinwag_base::key::printable;

/// The width of the bars' time axis, in terminal columns.
const TIME_AXIS_WIDTH: usize = 32;

const COLUMNS: [(&str, Align); 5] = [
    ("RANK", Align::Right),
    ("NAME", Align::Left),
    ("RTT", Align::Right),
    ("ASKED, ANSWERED", Align::Left),
    ("RESPONSE", Align::Left),
];

/// Renders the trace as a table with a heading. Returns no lines if no member was queried.
pub(super) fn lines(asked: &[DhtTraceEntry]) -> Vec<String> {
    if asked.is_empty() {
        return Vec::new();
    }

    let end = |a: &DhtTraceEntry| a.after_us.saturating_add(a.took_us.unwrap_or(0));
    let whole_us = asked.iter().map(end).max().unwrap_or(0).max(1);
    let rows: Vec<Vec<String>> = asked
        .iter()
        .map(|a| {
            let name = printable(&a.name);
            let mut response = a.response.to_string();
            if let Some(why) = &a.why {
                response += &format!(": {}", printable(why));
            }
            vec![
                a.rank.to_string(),
                if a.owner { name.into_owned() } else { format!("{name} (stands in)") },
                a.took_us.map_or_else(|| UNKNOWN.into(), format_rtt),
                response_time_bar(a.after_us, a.took_us, whole_us),
                response,
            ]
        })
        .collect();

    text::table(&COLUMNS, &rows)
}

/// Formats a round-trip time: `85 µs`, `1.2 ms`.
fn format_rtt(us: u64) -> String {
    if us < 950 { format!("{us} µs") } else { human::duration_ms(us as f64 / 1_000.0) }
}

/// Draws a bar from the request to the response: `   ├─────●`.
/// Without a response, the bar is dashed up to the right edge.
fn response_time_bar(after_us: u64, took_us: Option<u64>, whole_us: u64) -> String {
    let column =
        |us: u64| (us.min(whole_us) as u128 * (TIME_AXIS_WIDTH - 2) as u128 / whole_us as u128) as usize;
    let from = column(after_us);
    let blank = " ".repeat(from);
    match took_us {
        Some(took) => {
            let to = column(after_us.saturating_add(took));
            format!("{blank}├{}●", "─".repeat(to - from))
        }
        None => format!("{blank}├{}", "╌".repeat(TIME_AXIS_WIDTH - 1 - from)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::DhtResponse;

    fn trace_entry(rank: u64, after_us: u64, took_us: Option<u64>, response: DhtResponse) -> DhtTraceEntry {
        let name = ["alpha", "beta", "al\u{1b}[2J"][rank as usize];
        DhtTraceEntry {
            owner: rank < 2,
            after_us,
            took_us,
            ..crate::fixtures::dht_trace_entry(name, rank, response)
        }
    }

    #[test]
    fn a_dht_trace_renders_each_members_response_time_as_a_table_row() {
        let rows = lines(&[
            trace_entry(0, 0, Some(1_200), DhtResponse::Holds),
            trace_entry(1, 0, None, DhtResponse::Late),
            trace_entry(2, 600, Some(600), DhtResponse::Absent),
        ]);
        assert_eq!(
            rows,
            [
                "RANK  NAME                        RTT  ASKED, ANSWERED                   RESPONSE",
                "   0  alpha                    1.2 ms  ├──────────────────────────────●  holds",
                "   1  beta                          –  ├╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌╌  late",
                "   2  al\\u{1b}[2J (stands in)  600 µs                 ├───────────────●  absent",
            ]
        );
        assert!(lines(&[]).is_empty());
    }

    #[test]
    fn a_dht_trace_draws_a_bar_even_for_extreme_response_times() {
        for (after, took) in [(0, Some(0)), (u64::MAX, Some(u64::MAX)), (u64::MAX, None), (0, None)] {
            let row = &lines(&[trace_entry(0, after, took, DhtResponse::Holds)])[1];
            assert!(row.contains('├'), "{row}");
        }
    }
}
