//! Server-sent events, as a daemon sends them: the HTML standard's format ("9.2.6 Interpreting an event
//! stream"), in which a daemon ends each line with a line feed.
//!
//! An event is lines of `field: text` up to an empty line; several `data` lines are joined by line feeds; a
//! line that starts with a colon is a comment, which keeps a stream alive.
//! `id` and `retry` are ignored: a broken stream is an error, and the caller decides whether to reconnect.

/// The maximum size of one event in bytes, including comments. The largest real event is a change with a few
/// concurrent values of 64 KiB.
pub const EVENT_BYTES_MAX: usize = 8 * 1024 * 1024;

/// A parsed server-sent event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The event's name; empty if it has none.
    pub name: String,
    /// The event's data lines, joined.
    pub data: String,
}

/// The error for an event that exceeds [`EVENT_BYTES_MAX`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("an event has more than {EVENT_BYTES_MAX} bytes")]
pub struct TooLarge;

/// An incremental parser. Input may be split at any byte.
#[derive(Debug, Default)]
pub struct Parser {
    line: Vec<u8>,
    name: String,
    data: Vec<String>,
    /// Bytes read since the last event. The count is limited, so that neither a very long line nor very many
    /// lines exhaust memory.
    size: usize,
}

impl Parser {
    /// A parser at the start of a stream.
    pub fn new() -> Self {
        Parser::default()
    }

    /// Parses more bytes of the stream, and returns the events that these bytes complete.
    ///
    /// # Errors
    /// [`TooLarge`], after which the parser must not be used.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<Vec<Event>, TooLarge> {
        let mut events = Vec::new();
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.size += part.len();
            if self.size > EVENT_BYTES_MAX {
                return Err(TooLarge);
            }
            self.line.extend_from_slice(part);
            if self.line.ends_with(b"\n") {
                events.extend(self.end_of_line());
            }
        }
        Ok(events)
    }

    fn end_of_line(&mut self) -> Option<Event> {
        let bytes = std::mem::take(&mut self.line);
        let line = String::from_utf8_lossy(&bytes[..bytes.len() - 1]);
        if line.is_empty() {
            self.size = 0;
            let name = std::mem::take(&mut self.name);
            let data = std::mem::take(&mut self.data);
            return (!data.is_empty()).then(|| Event { name, data: data.join("\n") });
        }
        let (field, text) = line.split_once(':').unwrap_or((&line, ""));
        let text = text.trim_prefix(' ');
        match field {
            "event" => text.clone_into(&mut self.name),
            "data" => self.data.push(text.to_owned()),
            // Ignore comments (an empty field name), `id`, `retry` and unknown fields.
            _ => {}
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn event(name: &str, data: &str) -> Event {
        Event { name: name.into(), data: data.into() }
    }

    fn all(text: &str) -> Vec<Event> {
        Parser::new().feed(text.as_bytes()).unwrap()
    }

    #[test]
    fn an_empty_line_ends_an_event() {
        assert_eq!(all("event: change\ndata: {}\n\n"), [event("change", "{}")]);
        assert_eq!(all("data: a\ndata:b\ndata\n\n"), [event("", "a\nb\n")]);
        assert_eq!(all("event: x\n\ndata: y\n\n"), [event("", "y")], "no data, no event, no name left");
        assert_eq!(all("data: a\n"), [], "an event that is cut off is none");
        assert_eq!(all("data:  two\n\n"), [event("", " two")], "one space belongs to the colon");
    }

    #[test]
    fn comments_ids_and_unknown_fields_are_ignored() {
        assert_eq!(all(": alive\n\nid: 7\nretry: 3\nflux: x\ndata: a\n\n"), [event("", "a")]);
    }

    #[test]
    fn an_endless_event_is_refused() {
        let chunk = vec![b'x'; 1024 * 1024];
        let mut parser = Parser::new();
        assert_eq!((0..9).find_map(|_| parser.feed(&chunk).err()), Some(TooLarge), "one line");
        let mut parser = Parser::new();
        let lines = "data: x\n".repeat(128 * 1024);
        assert_eq!((0..12).find_map(|_| parser.feed(lines.as_bytes()).err()), Some(TooLarge), "many lines");
        let mut parser = Parser::new();
        let alive = ": alive\n\n".repeat(128 * 1024);
        assert_eq!(
            (0..12).find_map(|_| parser.feed(alive.as_bytes()).err()),
            None,
            "a long quiet stream is none"
        );
    }

    proptest! {
        #[test]
        fn split_input_yields_the_same_events(
            text in "(data|event|id|:|: |x|\r|\n|\n\n){0,40}",
            cut in 0usize..64,
        ) {
            let cut = cut.min(text.len());
            let mut parser = Parser::new();
            let mut parts = parser.feed(&text.as_bytes()[..cut]).unwrap();
            parts.extend(parser.feed(&text.as_bytes()[cut..]).unwrap());
            prop_assert_eq!(parts, all(&text));
        }

        #[test]
        fn the_parser_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = Parser::new().feed(&bytes);
        }
    }
}
