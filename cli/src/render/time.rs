//! Timestamps in local time.

use super::text::UNKNOWN;
use chinwag_api::human;
use jiff::{Timestamp, ZonedDateTime};

/// Returns the wall-clock time in milliseconds since the Unix epoch.
pub(crate) fn now_unix_ms() -> u64 {
    u64::try_from(Timestamp::now().as_millisecond()).unwrap_or_default()
}

/// A moment in local time, with its date unless that is today: `02:37:13`, `21 Dec 02:37`,
/// `3 Jan 2027 02:37`.
pub(crate) fn timestamp(unix_ms: u64) -> String {
    format_at(unix_ms, &ZonedDateTime::now(), false)
}

/// Like [`timestamp`], to the millisecond: `02:37:13.118`, `21 Dec 02:37:13.118`.
pub(crate) fn timestamp_ms(unix_ms: u64) -> String {
    format_at(unix_ms, &ZonedDateTime::now(), true)
}

/// A past moment for a list that spans days: `today 08:10`, `yesterday 17:52`, `21 Dec 02:37`.
pub(crate) fn day_and_time(unix_ms: u64) -> String {
    format_day_and_time(unix_ms, &ZonedDateTime::now())
}

/// A past moment: `4m12s ago` within an hour, and otherwise as [`day_and_time`].
pub(crate) fn past_moment(unix_ms: u64) -> String {
    match now_unix_ms().checked_sub(unix_ms).filter(|age_ms| *age_ms < 3_600_000) {
        Some(age_ms) => format!("{} ago", human::duration_ms(age_ms as f64)),
        None => day_and_time(unix_ms),
    }
}

fn format_day_and_time(unix_ms: u64, now: &ZonedDateTime) -> String {
    match in_zone_of(now, unix_ms) {
        Some(at) if at.date() == now.date() => at.strftime("today %H:%M").to_string(),
        Some(at) if at.date().tomorrow().ok() == Some(now.date()) => {
            at.strftime("yesterday %H:%M").to_string()
        }
        _ => format_at(unix_ms, now, false),
    }
}

fn in_zone_of(now: &ZonedDateTime, unix_ms: u64) -> Option<ZonedDateTime> {
    Some(
        Timestamp::from_millisecond(unix_ms.try_into().ok()?)
            .ok()?
            .to_zoned_datetime(now.time_zone().clone()),
    )
}

/// Formats a future time with the time left: `21 Dec 02:37 (in 3d00h)`.
pub(crate) fn timestamp_with_countdown(unix_ms: u64) -> String {
    let left = unix_ms.saturating_sub(now_unix_ms());
    format!("{} (in {})", timestamp(unix_ms), human::duration_ms(left as f64))
}

fn format_at(unix_ms: u64, now: &ZonedDateTime, with_ms: bool) -> String {
    let Some(timestamp) = in_zone_of(now, unix_ms) else { return UNKNOWN.into() };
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
        let now: ZonedDateTime = "2026-12-18T04:12:00[UTC]".parse().unwrap();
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

    #[test]
    fn the_last_two_days_have_names() {
        let now: ZonedDateTime = "2027-01-01T08:10+01:00[+01:00]".parse().unwrap();
        let before = |hours: u64| now.timestamp().as_millisecond() as u64 - hours * 3_600_000;
        let texts = [8, 9, 33].map(|hours| format_day_and_time(before(hours), &now));
        assert_eq!(texts, ["today 00:10", "yesterday 23:10", "30 Dec 2026 23:10"]);
    }
}
