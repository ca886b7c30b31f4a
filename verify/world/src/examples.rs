//! Encoded examples: values as a release has written them, which every later release must decode to the same
//! meaning.
//!
//! A file of examples has two lines for each, and comments after `#`:
//!
//! ```text
//! 10 010607      the protocol version or the format that brought it, and its bytes. This line never changes.
//! Want { .. }    the decoded value. This line follows the names in the code.
//! ```

mod variants;

pub use variants::Variants;

use chinwag_base::{codec, hex};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;

const EXAMPLE_BYTES_MAX: usize = 1 << 20;

/// The two lines for a value.
pub fn lines(version: u16, value: &(impl Serialize + Debug)) -> String {
    format!("{version} {}\n{value:?}", hex::encode(&codec::encode(value)))
}

/// Decodes a file of examples, and returns each with its version.
///
/// # Panics
/// If an example doesn't decode, has another meaning than its second line, or is now encoded differently.
pub fn read<T: Serialize + DeserializeOwned + Debug>(file: &str) -> Vec<(u16, T)> {
    let text: Vec<&str> = file.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    assert!(!text.is_empty(), "the file has no examples");
    let example = |pair: &[&str]| {
        let (version, bytes) = pair[0].split_once(' ').expect("a version and bytes");
        let version = version.parse().expect("a number");
        let bytes = hex::decode(bytes).expect("hexadecimal");
        let value: T = codec::decode::<EXAMPLE_BYTES_MAX, _>(&bytes)
            .unwrap_or_else(|why| panic!("a released encoding no longer decodes ({why}): {pair:#?}"));
        assert_eq!(lines(version, &value), pair.join("\n"), "a released encoding has changed");
        (version, value)
    };
    text.chunks(2).map(example).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Message {
        Ping { from: u8, to: u8 },
        Replies(Vec<Result<i64, String>>),
    }

    #[test]
    fn an_example_decodes_to_its_value() {
        let examples = read("# A comment.\n8 000102\nPing { from: 1, to: 2 }\n");
        assert_eq!(examples, [(8, Message::Ping { from: 1, to: 2 })]);
    }

    #[test]
    #[should_panic = "has changed"]
    fn swapped_fields_are_noticed() {
        read::<Message>("8 000102\nPing { to: 1, from: 2 }\n");
    }

    #[test]
    fn a_variant_without_an_example_is_found_at_any_depth() {
        let mut variants = Variants::default();
        variants.add(&Message::Replies(vec![Ok(-300)]));
        assert_eq!(variants.missing(), ["Message::Ping", "Result::Err"]);
        variants.add(&(Message::Ping { from: 1, to: 255 }, Message::Replies(vec![Err("no".into())])));
        assert_eq!(variants.missing(), [""; 0]);
    }
}
