//! Numeric settings and their bounds.

use bytesize::ByteSize;
use chinwag_base::limits::STATE_BYTES_MAX;
use serde::de::{Deserialize, Deserializer, Error};
use serde::{Serialize, Serializer};

/// The smallest `catch_up_max`. With less, one large write could be dropped from the write log before any
/// member has received it.
const CATCH_UP_BYTES_MIN: usize = 64 * 1024;
/// The largest `catch_up_max`. The write log is kept in memory,
/// and never needs to be larger than the largest state.
const CATCH_UP_BYTES_MAX: usize = STATE_BYTES_MAX;
/// The smallest quota for mail. With less, a mailbox would have room for only one large letter.
const MAIL_BYTES_MIN: usize = 8 * 1024 * 1024;
/// The smallest `checkpoint_every`. With fewer writes, checkpoints would write more bytes than the log does.
const CHECKPOINT_EVERY_MIN: u64 = 64;
/// The largest `checkpoint_every`. With more writes, replaying the log at a start takes minutes.
const CHECKPOINT_EVERY_MAX: u64 = 1_000_000;

pub(super) fn bytes(text: &str) -> Result<usize, String> {
    let size = text.trim().parse::<ByteSize>().ok().and_then(|size| usize::try_from(size.as_u64()).ok());
    size.ok_or_else(|| "expected a number of bytes, such as 32MiB or 65536".into())
}

pub(super) fn catch_up_max(text: &str) -> Result<usize, String> {
    Some(bytes(text)?)
        .filter(|bytes| (CATCH_UP_BYTES_MIN..=CATCH_UP_BYTES_MAX).contains(bytes))
        .ok_or_else(|| "expected 64KiB to 1GiB".into())
}

pub(crate) fn mail_max(text: &str) -> Result<usize, String> {
    Some(bytes(text)?).filter(|bytes| *bytes >= MAIL_BYTES_MIN).ok_or_else(|| "expected at least 8MiB".into())
}

/// The setting `checkpoint_every`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckpointInterval {
    /// The size of the state decides.
    Auto,
    #[serde(untagged)]
    Writes(u64),
}

impl CheckpointInterval {
    pub(crate) fn writes(self) -> Option<u64> {
        match self {
            CheckpointInterval::Auto => None,
            CheckpointInterval::Writes(writes) => Some(writes),
        }
    }
}

pub(super) fn checkpoint_every(text: &str) -> Result<CheckpointInterval, String> {
    match text.trim().parse() {
        Ok(writes @ CHECKPOINT_EVERY_MIN..=CHECKPOINT_EVERY_MAX) => Ok(CheckpointInterval::Writes(writes)),
        _ if text.trim().eq_ignore_ascii_case("auto") => Ok(CheckpointInterval::Auto),
        _ => Err(format!("expected auto, or {CHECKPOINT_EVERY_MIN} to {CHECKPOINT_EVERY_MAX} writes")),
    }
}

pub(super) fn deserialize_catch_up_max<'de, D: Deserializer<'de>>(d: D) -> Result<usize, D::Error> {
    catch_up_max(&number_or_string(d)?).map_err(D::Error::custom)
}

pub(super) fn deserialize_mail_max<'de, D: Deserializer<'de>>(d: D) -> Result<usize, D::Error> {
    mail_max(&number_or_string(d)?).map_err(D::Error::custom)
}

pub(super) fn deserialize_optional_bytes<'de, D: Deserializer<'de>>(d: D) -> Result<Option<usize>, D::Error> {
    bytes(&number_or_string(d)?).map(Some).map_err(D::Error::custom)
}

pub(super) fn deserialize_checkpoint_every<'de, D: Deserializer<'de>>(
    d: D,
) -> Result<CheckpointInterval, D::Error> {
    checkpoint_every(&number_or_string(d)?).map_err(D::Error::custom)
}

/// Writes a size exactly, in the largest binary unit that divides it.
pub(super) fn serialize_bytes<S: Serializer>(bytes: &usize, s: S) -> Result<S::Ok, S::Error> {
    let units = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    let (size, unit) =
        units.into_iter().find(|(size, _)| *bytes > 0 && bytes.is_multiple_of(*size)).unwrap_or((1, ""));
    s.collect_str(&format_args!("{}{unit}", bytes / size))
}

pub(super) fn serialize_optional_bytes<S: Serializer>(
    bytes: &Option<usize>,
    s: S,
) -> Result<S::Ok, S::Error> {
    match bytes {
        Some(bytes) => serialize_bytes(bytes, s),
        None => s.serialize_none(),
    }
}

pub(super) fn number_or_string<'de, D: Deserializer<'de>>(d: D) -> Result<String, D::Error> {
    let value = toml::Value::deserialize(d)?;
    Ok(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_decimal_and_binary_units() {
        for (text, bytes) in
            [("65536", 65_536), ("64KiB", 65_536), ("70 kb", 70_000), ("1.5M", 1_500_000), ("1GiB", 1 << 30)]
        {
            assert_eq!(catch_up_max(text), Ok(bytes), "{text}");
        }
        for text in ["", "M", "-1", "12i", "3 apples", "99999999999G"] {
            assert!(catch_up_max(text).is_err(), "{text}");
        }
        for text in ["86,400", "86,400KiB", "1,5G"] {
            assert!(bytes(text).is_err() && checkpoint_every(text).is_err(), "{text}");
        }
    }

    #[test]
    fn catch_up_max_and_checkpoint_every_are_refused_outside_their_bounds() {
        assert!(catch_up_max("63KiB").unwrap_err().contains("64KiB to 1GiB"));
        assert!(catch_up_max("2GiB").is_err());
        assert!(catch_up_max("much").unwrap_err().contains("such as 32MiB"));
        assert_eq!(checkpoint_every("64"), Ok(CheckpointInterval::Writes(64)));
        assert_eq!(checkpoint_every("Auto"), Ok(CheckpointInterval::Auto));
        assert!(checkpoint_every("63").unwrap_err().contains("64 to 1000000"));
    }
}
