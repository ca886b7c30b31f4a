//! Parsers for the flags that take a duration.
//! They accept every form that [`chinwag_api::human::duration`] prints.

use chinwag_api::human;
use chinwag_base::limits::INVITE_TTL_S_MAX;
use jiff::civil::{Date, DateTime, Time};
use jiff::{SignedDuration, Span, SpanRelativeTo, Timestamp, ZonedDateTime};
use std::time::Duration;

const DAY: Duration = Duration::from_hours(24);
/// The longest ttl of a DHT record; the daemon refuses more.
const RECORD_TTL_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Parses a duration such as `90s`, `1h30m`, `3d00h`, `1.5d` or `2.9 s`, in any letter case. A number without
/// a unit means seconds.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    if human::has_comma_in_number(text) {
        return Err("expected a number without a comma, such as 86400s or 1.5h".into());
    }
    if may_mean_months(text) {
        return Err("M may mean minutes or months; expected a duration such as 6m or 180d".into());
    }

    let text = text.to_ascii_lowercase();
    let unit = text.trim_start_matches(|c: char| !c.is_ascii_alphabetic());
    let number = text[..text.len() - unit.len()].trim_end().parse::<f64>();
    let parsed = match (text.parse::<f64>(), number) {
        (Ok(seconds), _) => Duration::try_from_secs_f64(seconds).ok(),
        // jiff takes a fraction only of hours and shorter units.
        (_, Ok(number)) if ["d", "day", "days", "w", "week", "weeks"].contains(&unit) => {
            length_of(&format!("1{unit}"))
                .and_then(|one| Duration::try_from_secs_f64(one.as_secs_f64() * number).ok())
        }
        _ => length_of(&text),
    };
    parsed.ok_or_else(|| "expected a duration such as 30s, 10m, 1h30m or 7d".into())
}

fn length_of(span: &str) -> Option<Duration> {
    let span: Span = span.parse().ok()?;
    let length: SignedDuration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    length.try_into().ok()
}

/// Whether the first unit is `M`, which systemd and others read as months. After another unit, as in `1H30M`
/// or ISO 8601's `PT6M`, it can only mean minutes.
fn may_mean_months(text: &str) -> bool {
    text.split(|c: char| !c.is_ascii_alphabetic()).find(|unit| !unit.is_empty()) == Some("M")
}

/// Parses a duration for which no unit is the obvious one, so that a number alone is refused.
pub(crate) fn with_unit(text: &str) -> Result<Duration, String> {
    if is_bare_number(text) {
        return Err("expected a number with a unit, such as 12h or 30d".into());
    }
    parse(text)
}

fn is_bare_number(text: &str) -> bool {
    text.trim().parse::<f64>().is_ok()
}

/// Parses the value of `--since` to Unix milliseconds: an age, a local time of day, a date, a weekday, or
/// `yesterday`.
pub(crate) fn since(text: &str) -> Result<u64, String> {
    let at = moment_before(&ZonedDateTime::now(), text.trim());
    let at = at.ok_or("expected a past time such as 10m, 09:00, yesterday, friday or '2026-12-24 18:00'")?;
    Ok(u64::try_from(at.as_millisecond()).unwrap_or(0))
}

fn moment_before(now: &ZonedDateTime, text: &str) -> Option<Timestamp> {
    // A number alone could be an age in any unit, an hour of the day, or a Unix time.
    if is_bare_number(text) {
        return None;
    }
    // Text with a colon is a time of day, although 09:00:00 would also parse as a duration.
    if !text.contains(':')
        && let Ok(age) = parse(text)
    {
        return Some(now.timestamp().checked_sub(age).unwrap_or(Timestamp::MIN));
    }
    let text = with_date(now, text)?;
    let moment = match text.parse::<Timestamp>() {
        Ok(moment) => moment,
        // Text without an offset is local time.
        Err(_) => {
            let local: DateTime = text.parse().ok()?;
            now.time_zone().to_timestamp(local).ok()?
        }
    };
    if moment <= now.timestamp() { Some(moment) } else { None }
}

/// Gives `9:00` or `yesterday 9:00` its date, as in `2026-03-01 09:00`. Returns other text unchanged.
fn with_date(now: &ZonedDateTime, text: &str) -> Option<String> {
    let today = now.date();
    let yesterday = today.yesterday().ok()?;
    // Text with a dash has its own date.
    if !text.contains('-')
        && let Ok(time) = with_leading_zero(text).parse::<Time>()
    {
        let date = if time <= now.time() { today } else { yesterday };
        return Some(format!("{date} {time}"));
    }
    // A weekday may have a T too, but no dash.
    let separators: &[char] = if text.contains('-') { &[' ', 'T', 't'] } else { &[' '] };
    let (day, time) = text.split_once(separators).unwrap_or((text, ""));
    let date = named_day(today, day).map_or_else(|| day.to_owned(), |date| date.to_string());
    Some(if time.is_empty() { date } else { format!("{date} {}", with_leading_zero(time.trim())) })
}

/// Turns `9:00` into `09:00`, as ISO 8601 demands.
fn with_leading_zero(time: &str) -> String {
    if time.find(':') == Some(1) { format!("0{time}") } else { time.to_owned() }
}

/// The date of `today`, `yesterday`, or a weekday such as `friday` or `Fri`. On a Friday, `friday` is a week
/// ago, because a list that begins too early hides nothing.
fn named_day(today: Date, name: &str) -> Option<Date> {
    let name = name.to_ascii_lowercase();
    let mut days = today.series(Span::new().days(-1));
    let has_name = |day: &Date| day.strftime("%A").to_string().to_ascii_lowercase().starts_with(&name);
    match name.as_str() {
        "today" => Some(today),
        "yesterday" => days.nth(1),
        _ if name.len() >= 3 => days.skip(1).take(7).find(has_name),
        _ => None,
    }
}

/// Parses a timeout of at most a day.
pub(crate) fn timeout(text: &str) -> Result<Duration, String> {
    parse(text).and_then(|wait| if wait <= DAY { Ok(wait) } else { Err("expected at most 1d".into()) })
}

/// Parses a ttl of at least a millisecond.
pub(crate) fn ttl(text: &str) -> Result<Duration, String> {
    parse(text)
        .and_then(|ttl| if ttl.as_millis() > 0 { Ok(ttl) } else { Err("expected at least 1ms".into()) })
}

/// Parses the ttl of a DHT record: from a second to a year.
pub(crate) fn record_ttl(text: &str) -> Result<Duration, String> {
    bounded_ttl(text, RECORD_TTL_MAX)
}

/// Parses the ttl of an invite: from a second to [`INVITE_TTL_S_MAX`].
pub(crate) fn invite_ttl(text: &str) -> Result<Duration, String> {
    bounded_ttl(text, Duration::from_secs(INVITE_TTL_S_MAX))
}

fn bounded_ttl(text: &str, max: Duration) -> Result<Duration, String> {
    let ttl = parse(text)?;
    match (Duration::from_secs(1)..=max).contains(&ttl) {
        true => Ok(ttl),
        false => Err(format!("expected 1s to {}d", max.as_secs() / DAY.as_secs())),
    }
}

/// Converts a duration to the API's milliseconds.
pub(crate) fn to_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_parse_with_and_without_units() {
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
            ("1H", 3_600_000),
            ("1H30M", 5_400_000),
            ("250MS", 250),
            ("6 Min", 360_000),
            ("PT6M", 360_000),
            ("1.5d", 129_600_000),
            ("0.5 Weeks", 302_400_000),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for bad in
            ["", "m", "soon", "-1", "-1d", "1d ago", "1 month", "1y", "inf", "nan", "1e400", "5 apples"]
        {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_capital_m_is_refused_where_it_may_mean_months() {
        for text in ["6M", "6 M", "1.5M", "6M2D"] {
            assert!(parse(text).unwrap_err().contains("minutes or months"), "{text}");
        }
    }

    #[test]
    fn a_comma_is_neither_a_decimal_point_nor_a_separator_of_thousands() {
        for text in ["86,400", "86,400s", "1,5h", "1h 1,800s", "PT86,400S"] {
            assert!(parse(text).unwrap_err().contains("without a comma"), "{text}");
        }
        assert_eq!(parse("1h, 30m"), Ok(Duration::from_secs(5_400)));
    }

    #[test]
    fn a_duration_that_needs_a_unit_refuses_a_number_alone() {
        for text in ["7", " 7 ", "0", "0.5", "1e3"] {
            assert!(with_unit(text).unwrap_err().contains("with a unit"), "{text}");
        }
        assert_eq!(with_unit("7d"), Ok(7 * DAY));
    }

    #[test]
    fn every_printed_duration_can_be_parsed_again() {
        for ms in [0.4, 9.96, 210.0, 999.6, 2_900.0, 59_951.0, 252_000.0, 11_100_000.0, 187_200_000.0, 9e11] {
            let printed = human::duration_ms(ms);
            let read = parse(&printed).unwrap_or_else(|e| panic!("{printed}: {e}"));
            assert_eq!(human::duration_ms(read.as_secs_f64() * 1_000.0), printed);
        }
    }

    #[test]
    fn each_duration_flag_enforces_its_range() {
        assert_eq!(timeout("1d"), Ok(DAY));
        assert!(timeout("25h").is_err());
        assert!(ttl("0").is_err() && ttl("0.1ms").is_err() && ttl("10000d").is_ok());
        assert_eq!(record_ttl("365d"), Ok(RECORD_TTL_MAX));
        assert!(record_ttl("366d").is_err() && record_ttl("10ms").is_err());
        assert_eq!(invite_ttl("30d"), Ok(30 * DAY));
        assert_eq!(invite_ttl("31d"), Err("expected 1s to 30d".into()));
    }

    #[test]
    fn since_takes_an_age_a_time_of_day_and_a_date() {
        let now: ZonedDateTime = "2026-12-31T10:00+01:00[+01:00]".parse().unwrap();
        for (text, utc) in [
            ("90s", "31 08:58"),
            ("1h", "31 08:00"),
            ("9:00", "31 08:00"),
            ("09:30:00", "31 08:30"),
            ("17:00", "30 16:00"),
            ("today", "30 23:00"),
            ("yesterday", "29 23:00"),
            ("yesterday 17:52", "30 16:52"),
            ("monday", "27 23:00"),
            ("Fri 9:30", "25 08:30"),
            ("thursday", "23 23:00"),
            ("2026-12-24 18:00", "24 17:00"),
            ("2026-12-24 9:00", "24 08:00"),
            ("2026-12-24T9:00", "24 08:00"),
            ("2026-12-24 9:00:30", "24 08:00"),
            ("9:30:00", "31 08:30"),
            ("1.5D", "29 21:00"),
            ("2026-12-24", "23 23:00"),
            ("2026-12-24T18:00:00Z", "24 18:00"),
        ] {
            assert_eq!(
                moment_before(&now, text).expect(text).strftime("%d %H:%M").to_string(),
                utc,
                "{text}"
            );
        }

        for text in ["", "soon", "25:00", "t", "mondays", "monday noon", "2027-01-01", "-1h", "6M"] {
            assert_eq!(moment_before(&now, text), None, "{text}");
        }
        for number in ["9", "0", "1.5", "090000", "20261224", "1798700000", "86,400", "86,400s"] {
            assert_eq!(moment_before(&now, number), None, "{number}");
        }
    }
}
