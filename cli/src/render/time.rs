//! Timestamps in local time.

use super::text::UNKNOWN;
use chinwag_api::human;
use jiff::{Timestamp, Zoned};

/// Returns the wall-clock time in milliseconds since the Unix epoch.
pub(crate) fn now_unix_ms() -> u64 {
    u64::try_from(Timestamp::now().as_millisecond()).unwrap_or_default()
}

/// A moment in local time, with its date unless that is today: `02:37:13`, `21 Dec 02:37`,
/// `3 Jan 2027 02:37`.
pub(crate) fn timestamp(unix_ms: u64) -> String {
    format_at(unix_ms, &Zoned::now(), false)
}

/// Like [`timestamp`], to the millisecond: `02:37:13.118`, `21 Dec 02:37:13.118`.
pub(crate) fn timestamp_ms(unix_ms: u64) -> String {
    format_at(unix_ms, &Zoned::now(), true)
}

/// Formats a future time with the time left: `21 Dec 02:37 (in 3d00h)`.
pub(crate) fn timestamp_with_countdown(unix_ms: u64) -> String {
    let left = unix_ms.saturating_sub(now_unix_ms());
    format!("{} (in {})", timestamp(unix_ms), human::duration_ms(left as f64))
}

fn format_at(unix_ms: u64, now: &Zoned, with_ms: bool) -> String {
    let timestamp = i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let Some(timestamp) = timestamp else { return UNKNOWN.into() };
    let timestamp = timestamp.to_zoned(now.time_zone().clone());
    let is_today = timestamp.date() == now.date();
    let date = match (is_today, timestamp.year() == now.year()) {
        (true, _) => "",
        (false, true) => "%-d %b ",
        (false, false) => "%-d %b %Y ",
    };
    let time = match (with_ms, is_today) {
        (true, _) => "%H:%M:%S.%3f",
        (false, true) => "%H:%M:%S",
        (false, false) => "%H:%M",
    };
    timestamp.strftime(&format!("{date}{time}")).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_has_its_date_unless_it_is_today() {
        let now: Zoned = "2026-12-18T04:12:00[UTC]".parse().unwrap();
        let at = |text: &str| text.parse::<Timestamp>().unwrap().as_millisecond() as u64;
        let both = |text: &str| (format_at(at(text), &now, false), format_at(at(text), &now, true));
        let pair = |a: &str, b: &str| (a.to_owned(), b.to_owned());
        assert_eq!(both("2026-12-18T02:37:13.118Z"), pair("02:37:13", "02:37:13.118"));
        assert_eq!(both("2026-12-21T02:37:13.118Z"), pair("21 Dec 02:37", "21 Dec 02:37:13.118"));
        assert_eq!(both("2027-01-03T02:37:13.118Z"), pair("3 Jan 2027 02:37", "3 Jan 2027 02:37:13.118"));
        assert_eq!(both("2026-12-17T23:59:59.999Z").0, "17 Dec 23:59");
        for never in [u64::MAX, i64::MAX as u64] {
            assert_eq!(format_at(never, &now, true), UNKNOWN);
        }
    }
}
