//! Settings that are amounts, with their bounds.

use chinwag_base::limits::STATE_BYTES_MAX;
use serde::de::{Deserialize, Deserializer, Error};

/// With less, a single large write could leave the history before any member has received it.
const HISTORY_BYTES_MIN: usize = 64 * 1024;
/// History is kept in memory, and never needs more than the largest state.
const HISTORY_BYTES_MAX: usize = STATE_BYTES_MAX;
/// With fewer, checkpoints would write more than the writes themselves.
const CHECKPOINT_EVERY_MIN: u64 = 64;
/// With more, a start takes minutes.
const CHECKPOINT_EVERY_MAX: u64 = 1_000_000;

/// The bytes of history kept for members that are away.
pub(crate) fn history_max(text: &str) -> Result<usize, String> {
    let bytes = parse_bytes(text).ok_or("expected a number of bytes, such as 32MiB or 65536")?;
    let is_possible = (HISTORY_BYTES_MIN as u64..=HISTORY_BYTES_MAX as u64).contains(&bytes);
    if is_possible { Ok(bytes as usize) } else { Err("expected 64KiB to 1GiB".into()) }
}

/// The number of writes between two checkpoints.
pub(crate) fn checkpoint_every(text: &str) -> Result<u64, String> {
    let writes = text.trim().parse().ok();
    writes
        .filter(|writes| (CHECKPOINT_EVERY_MIN..=CHECKPOINT_EVERY_MAX).contains(writes))
        .ok_or_else(|| format!("expected {CHECKPOINT_EVERY_MIN} to {CHECKPOINT_EVERY_MAX} writes"))
}

/// [`history_max`] in a file: a number or a text.
pub(crate) fn history_max_in_file<'de, D: Deserializer<'de>>(d: D) -> Result<Option<usize>, D::Error> {
    in_file(d, history_max)
}

/// [`checkpoint_every`] in a file: a number or a text.
pub(crate) fn checkpoint_every_in_file<'de, D: Deserializer<'de>>(d: D) -> Result<Option<u64>, D::Error> {
    in_file(d, checkpoint_every)
}

fn in_file<'de, D: Deserializer<'de>, T>(
    d: D,
    parse: fn(&str) -> Result<T, String>,
) -> Result<Option<T>, D::Error> {
    let value = toml::Value::deserialize(d)?;
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    parse(&text).map(Some).map_err(D::Error::custom)
}

/// `65536`, `64KiB`, `32M`: powers of 1,024 in any case.
fn parse_bytes(text: &str) -> Option<u64> {
    let text = text.trim();
    let digits = text.trim_end_matches(|c: char| !c.is_ascii_digit());
    let unit = text.get(digits.len()..)?.trim().to_ascii_lowercase();
    let factor: u64 = match unit.trim_end_matches('b').trim_end_matches('i') {
        "" if unit.is_empty() || unit == "b" => 1,
        "k" => 1 << 10,
        "m" => 1 << 20,
        "g" => 1 << 30,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_have_units_of_1024() {
        for (text, bytes) in [
            ("65536", Some(65_536)),
            ("64KiB", Some(65_536)),
            ("64 kb", Some(65_536)),
            ("2M", Some(2 << 20)),
            ("1g", Some(1 << 30)),
            ("12B", Some(12)),
            ("", None),
            ("M", None),
            ("1.5M", None),
            ("-1", None),
            ("12i", None),
            ("3 apples", None),
            ("99999999999G", None),
        ] {
            assert_eq!(parse_bytes(text), bytes, "{text}");
        }
    }

    #[test]
    fn an_amount_has_bounds() {
        assert_eq!(history_max("64KiB"), Ok(65_536));
        assert!(history_max("63KiB").unwrap_err().contains("64KiB to 1GiB"));
        assert!(history_max("2GiB").is_err());
        assert!(history_max("much").unwrap_err().contains("such as 32MiB"));
        assert_eq!(checkpoint_every("64"), Ok(64));
        assert!(checkpoint_every("63").unwrap_err().contains("64 to 1000000"));
    }

    #[test]
    fn in_a_file_an_amount_is_a_number_or_a_text() {
        #[derive(serde::Deserialize)]
        struct Of {
            #[serde(deserialize_with = "history_max_in_file")]
            h: Option<usize>,
        }
        let parse = |text: &str| toml::from_str::<Of>(text).map(|of| of.h).map_err(|e| e.to_string());
        assert_eq!(parse("h = 65536"), Ok(Some(65_536)));
        assert_eq!(parse("h = '1 MiB'"), Ok(Some(1 << 20)));
        for wrong in ["-1", "true", "[1]"] {
            assert!(parse(&format!("h = {wrong}")).unwrap_err().contains("expected a number of bytes"));
        }
    }
}
