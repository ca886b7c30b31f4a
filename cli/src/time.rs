//! Durations as people type them, and moments with their date.
//!
//! One parser reads every flag that takes a duration, and it reads all that [`human::duration_ms`]
//! prints. One formatter shows every moment.

use crate::text::UNKNOWN;
use chinwag_api::human;
use chinwag_base::limits::INVITE_LIFE_MAX_S;
use jiff::{SignedDuration, Span, SpanRelativeTo, Timestamp, Zoned};
use std::time::Duration;

const DAY: Duration = Duration::from_secs(86_400);
/// The longest life of a DHT record; the daemon refuses more.
const RECORD_LIFE_MAX: Duration = Duration::from_secs(365 * 86_400);

/// `90s`, `1h30m`, `3d00h`, `2.9 s`; a number without a unit is seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let seconds = |n: f64| Duration::try_from_secs_f64(n).ok();
    let with_unit = |span: Span| -> Option<Duration> {
        let length: SignedDuration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
        length.try_into().ok()
    };
    let text = text.trim();
    let parsed = match text.parse::<f64>() {
        Ok(number) => seconds(number),
        Err(_) => text.parse::<Span>().ok().and_then(with_unit),
    };
    parsed.ok_or_else(|| "expected a duration such as 30s, 10m, 1h30m or 7d".into())
}

/// How long to wait: a day at most.
pub(crate) fn timeout(text: &str) -> Result<Duration, String> {
    duration(text).and_then(|wait| if wait <= DAY { Ok(wait) } else { Err("expected at most 1d".into()) })
}

/// How long something exists: at least a millisecond.
pub(crate) fn ttl(text: &str) -> Result<Duration, String> {
    duration(text)
        .and_then(|ttl| if ttl.as_millis() > 0 { Ok(ttl) } else { Err("expected at least 1ms".into()) })
}

/// The life of a DHT record: from a second to a year.
pub(crate) fn record_life(text: &str) -> Result<Duration, String> {
    life(text, RECORD_LIFE_MAX)
}

/// The life of an invite: from a second to [`INVITE_LIFE_MAX_S`].
pub(crate) fn invite_life(text: &str) -> Result<Duration, String> {
    life(text, Duration::from_secs(INVITE_LIFE_MAX_S))
}

/// The membership of a guest: from a second to ten years.
pub(crate) fn guest_life(text: &str) -> Result<Duration, String> {
    life(text, DAY * 3_650)
}

fn life(text: &str, max: Duration) -> Result<Duration, String> {
    let life = duration(text)?;
    match (Duration::from_secs(1)..=max).contains(&life) {
        true => Ok(life),
        false => Err(format!("expected 1s to {}d", max.as_secs() / DAY.as_secs())),
    }
}

/// A duration as the API has it.
pub(crate) fn to_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The wall clock.
pub(crate) fn now_unix_ms() -> u64 {
    u64::try_from(Timestamp::now().as_millisecond()).unwrap_or_default()
}

/// A moment in local time, with its date unless that is today: `02:37:13`, `21 Dec 02:37`, `3 Jan 2027 02:37`.
pub(crate) fn moment(unix_ms: u64) -> String {
    shown(unix_ms, &Zoned::now(), false)
}

/// The same to the millisecond: `02:37:13.118`, `21 Dec 02:37:13.118`.
pub(crate) fn moment_ms(unix_ms: u64) -> String {
    shown(unix_ms, &Zoned::now(), true)
}

/// `21 Dec 02:37 (in 3d00h)`.
pub(crate) fn moment_ahead(unix_ms: u64) -> String {
    let left = unix_ms.saturating_sub(now_unix_ms());
    format!("{} (in {})", moment(unix_ms), human::duration_ms(left as f64))
}

fn shown(unix_ms: u64, now: &Zoned, with_ms: bool) -> String {
    let moment = i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let Some(moment) = moment else { return UNKNOWN.into() };
    let moment = moment.to_zoned(now.time_zone().clone());
    let is_today = moment.date() == now.date();
    let date = match (is_today, moment.year() == now.year()) {
        (true, _) => "",
        (false, true) => "%-d %b ",
        (false, false) => "%-d %b %Y ",
    };
    let time = match (with_ms, is_today) {
        (true, _) => "%H:%M:%S.%3f",
        (false, true) => "%H:%M:%S",
        (false, false) => "%H:%M",
    };
    moment.strftime(&format!("{date}{time}")).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_one_form_everywhere() {
        for (text, ms) in [
            ("30s", 30_000),
            ("30", 30_000),
            ("0.5", 500),
            ("250ms", 250),
            ("10m", 600_000),
            ("1h30m", 5_400_000),
            ("72h", 259_200_000),
            ("1d", 86_400_000),
            ("3d00h", 259_200_000),
            ("2w", 1_209_600_000),
            ("1 day 2 hours", 93_600_000),
            ("0", 0),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for bad in
            ["", "m", "soon", "-1", "-1d", "1d ago", "1 month", "1y", "inf", "nan", "1e400", "5 apples"]
        {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn every_duration_that_is_printed_can_be_typed() {
        for ms in [0.4, 9.96, 210.0, 999.6, 2_900.0, 59_951.0, 252_000.0, 11_100_000.0, 187_200_000.0, 9e11] {
            let printed = human::duration_ms(ms);
            let read = duration(&printed).unwrap_or_else(|e| panic!("{printed}: {e}"));
            assert_eq!(human::duration_ms(read.as_secs_f64() * 1_000.0), printed);
        }
    }

    #[test]
    fn each_use_has_its_bounds() {
        assert_eq!(timeout("1d"), Ok(DAY));
        assert!(timeout("25h").is_err());
        assert!(ttl("0").is_err() && ttl("0.1ms").is_err() && ttl("10000d").is_ok());
        assert_eq!(record_life("365d"), Ok(RECORD_LIFE_MAX));
        assert!(record_life("366d").is_err() && record_life("10ms").is_err());
        assert_eq!(invite_life("30d"), Ok(30 * DAY));
        assert_eq!(invite_life("31d"), Err("expected 1s to 30d".into()));
    }

    #[test]
    fn a_moment_has_its_date_unless_it_is_today() {
        let now: Zoned = "2026-12-18T04:12:00[UTC]".parse().unwrap();
        let at = |text: &str| text.parse::<Timestamp>().unwrap().as_millisecond() as u64;
        let both = |text: &str| (shown(at(text), &now, false), shown(at(text), &now, true));
        let pair = |a: &str, b: &str| (a.to_owned(), b.to_owned());
        assert_eq!(both("2026-12-18T02:37:13.118Z"), pair("02:37:13", "02:37:13.118"));
        assert_eq!(both("2026-12-21T02:37:13.118Z"), pair("21 Dec 02:37", "21 Dec 02:37:13.118"));
        assert_eq!(both("2027-01-03T02:37:13.118Z"), pair("3 Jan 2027 02:37", "3 Jan 2027 02:37:13.118"));
        assert_eq!(both("2026-12-17T23:59:59.999Z").0, "17 Dec 23:59");
        for never in [u64::MAX, i64::MAX as u64] {
            assert_eq!(shown(never, &now, true), UNKNOWN);
        }
    }
}
