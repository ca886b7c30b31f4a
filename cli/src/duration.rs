//! Parsers for the flags that take a duration.
//! They accept every form that [`chinwag_api::human::duration`] prints.

use chinwag_base::limits::INVITE_TTL_S_MAX;
use jiff::{SignedDuration, Span, SpanRelativeTo};
use std::time::Duration;

const DAY: Duration = Duration::from_secs(86_400);
/// The longest ttl of a DHT record; the daemon refuses more.
const RECORD_TTL_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Parses a duration such as `90s`, `1h30m`, `3d00h` or `2.9 s`. A number without a unit means seconds.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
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
    use chinwag_api::human;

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
}
