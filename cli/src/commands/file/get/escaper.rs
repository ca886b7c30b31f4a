//! Makes text that arrives in pieces safe for a terminal.

use crate::render::text;

#[derive(Default)]
pub(super) struct Escaper {
    /// The first bytes of a character that continues in the next piece.
    rest: Vec<u8>,
}

impl Escaper {
    /// Returns the escaped text of the next piece; `None` if it is not UTF-8.
    pub(super) fn escape(&mut self, piece: &[u8]) -> Option<String> {
        let mut bytes = [&self.rest, piece].concat();
        let whole = match std::str::from_utf8(&bytes) {
            Err(error) if error.error_len().is_none() => error.valid_up_to(),
            _ => bytes.len(),
        };
        self.rest = bytes.split_off(whole);
        String::from_utf8(bytes).ok().map(|text| text::lines(&text))
    }

    pub(super) fn is_within_character(&self) -> bool {
        !self.rest.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaping_works_when_a_character_is_split_across_two_chunks() {
        let bytes = "größe\u{9b}\n".as_bytes();
        for at in 0..=bytes.len() {
            let mut escaper = Escaper::default();
            let text = escaper.escape(&bytes[..at]).unwrap() + &escaper.escape(&bytes[at..]).unwrap();
            assert_eq!(text, "größe\\u{9b}\n", "split at {at}");
        }
    }
}
