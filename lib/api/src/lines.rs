//! Reading input that has one JSON object a line: a batch of operations, or an export.

use crate::text_file::{self, UnsupportedFormat};
use crate::{Failure, Kind};
use chinwag_os::hints::quote;
use std::io::{self, BufRead, Read as _};

/// Reads the non-blank lines of a file or of standard input. It accepts a byte order mark, CRLF, surrounding
/// spaces and a missing last newline; for an unsupported format, such as gzip, the error names the format.
pub struct Lines<R> {
    input: R,
    name: String,
    number: u64,
    line_bytes_max: usize,
}

/// A non-blank line of the input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// The line number, from 1.
    pub number: u64,
    /// The line without its newline and surrounding spaces.
    pub bytes: Vec<u8>,
    /// Whether the input ended before a newline.
    pub is_last: bool,
}

impl<R: BufRead> Lines<R> {
    /// Skips a byte order mark. `name` is for errors.
    ///
    /// # Errors
    /// `bad_request` if `input` can't be read, or has an unsupported format, such as gzip or UTF-16.
    pub fn new(mut input: R, name: &str, line_bytes_max: usize) -> Result<Self, Failure> {
        let first = input.fill_buf().map_err(|e| read_failure(name, &e))?;
        if let Some(UnsupportedFormat { format, filter }) = text_file::unsupported_format(first) {
            let file = if name.ends_with(" input") { "FILE".to_owned() } else { quote(name) };
            return Err(Failure::new(Kind::BadRequest, format!("{name} is {format}"))
                .hint(format!("{filter} < {file} | chinwag …")));
        }
        if first.starts_with(text_file::BOM) {
            input.consume(text_file::BOM.len());
        }
        Ok(Lines { input, name: name.to_owned(), number: 0, line_bytes_max })
    }

    /// The input that has not been read yet.
    pub fn into_input(self) -> R {
        self.input
    }

    /// The next line that is not blank.
    ///
    /// # Errors
    /// `bad_request` if the input can't be read; `too_large` for an overlong line.
    pub fn next_line(&mut self) -> Result<Option<Line>, Failure> {
        loop {
            let mut bytes = Vec::new();
            // Read at most one byte beyond the limit, which detects an overlong line without buffering all of
            // it.
            let most = self.line_bytes_max as u64 + 1;
            let read = self.input.by_ref().take(most).read_until(b'\n', &mut bytes);
            if read.map_err(|e| read_failure(&self.name, &e))? == 0 {
                return Ok(None);
            }
            self.number += 1;
            if bytes.len() > self.line_bytes_max {
                return Err(too_long_failure(self.number, self.line_bytes_max));
            }
            let is_last = !bytes.ends_with(b"\n");
            // Concatenated files have a byte order mark at the start of each.
            if bytes.starts_with(text_file::BOM) {
                bytes.drain(..text_file::BOM.len());
            }
            // The line may be large, so it is trimmed without a copy.
            bytes.truncate(bytes.trim_ascii_end().len());
            bytes.drain(..bytes.len() - bytes.trim_ascii_start().len());
            if !bytes.is_empty() {
                return Ok(Some(Line { number: self.number, bytes, is_last }));
            }
        }
    }
}

impl Line {
    /// Builds the error for a line that does not parse. It reports the parser's reason `why`, unless a common
    /// mistake such as a JSON array explains the error.
    pub fn parse_failure(&self, message: &str, why: String) -> Failure {
        let failure = at_line(self.number, Failure::new(Kind::BadRequest, message));
        match self.bytes.as_slice() {
            [b'[', ..] => {
                failure.because("it is a JSON array, not one object a line").hint("jq -c '.[]' FILE")
            }
            b"{" => failure.because("the object continues on the next line").hint("jq -c . FILE"),
            bytes if self.is_last && !bytes.ends_with(b"}") => {
                failure.because("the input ends within this line")
            }
            _ => failure.because(why),
        }
    }
}

/// The error for an input that can't be read.
pub fn read_failure(name: &str, error: &io::Error) -> Failure {
    Failure::new(Kind::BadRequest, format!("cannot read {name}")).because(error.to_string())
}

/// The error for the line `number`, which exceeds `bytes_max`.
pub fn too_long_failure(number: u64, bytes_max: usize) -> Failure {
    at_line(number, Failure::new(Kind::TooLarge, "the line is too long"))
        .because(format!("a line has at most {bytes_max} bytes"))
}

/// Prefixes the message of `failure` with a line number.
pub fn at_line(number: u64, mut failure: Failure) -> Failure {
    failure.message = format!("line {number}: {}", failure.message);
    failure
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &'static [u8], max: usize) -> Lines<&'static [u8]> {
        Lines::new(text, "it", max).unwrap()
    }

    #[test]
    fn lines_tolerate_a_bom_crlf_and_blank_lines() {
        let mut lines = lines(b"\xef\xbb\xbf{}\n\n  \t\r\n {\"a\":1} \r\n\xef\xbb\xbflast", 99);
        let line = |number, bytes: &[u8], is_last| Some(Line { number, bytes: bytes.to_vec(), is_last });
        assert_eq!(lines.next_line(), Ok(line(1, b"{}", false)));
        assert_eq!(lines.next_line(), Ok(line(4, b"{\"a\":1}", false)));
        assert_eq!(lines.next_line(), Ok(line(5, b"last", true)), "the last line needs no newline");
        assert_eq!(lines.next_line(), Ok(None));
        assert_eq!(self::lines(b"", 9).next_line(), Ok(None));
    }

    #[test]
    fn an_unsupported_format_is_named_with_a_conversion_hint() {
        for (bytes, expected) in [
            (&b"\x1f\x8b\x08\0"[..], "it is compressed (gzip); try: gunzip < it | chinwag"),
            (b"\xff\xfe{\0}\0", "it is UTF-16 text; try: iconv -f UTF-16"),
            (b"{\0}\0", "it is UTF-16 text; try: iconv -f UTF-16LE"),
        ] {
            let failure = Lines::new(bytes, "it", 99).map(drop).unwrap_err().to_string();
            assert!(failure.starts_with(expected), "{failure}");
        }
        let failure = Lines::new(&b"\x1f\x8b"[..], "my keys.gz", 99).map(drop).unwrap_err();
        let mark = if cfg!(windows) { '"' } else { '\'' };
        assert_eq!(failure.tries, [format!("gunzip < {mark}my keys.gz{mark} | chinwag …")]);

        let why = |text| {
            lines(text, 99).next_line().unwrap().unwrap().parse_failure("no", "why".into()).to_string()
        };
        assert_eq!(
            why(b"[{}]"),
            "line 1: no: it is a JSON array, not one object a line; try: jq -c '.[]' FILE"
        );
        assert_eq!(why(b"{\n"), "line 1: no: the object continues on the next line; try: jq -c . FILE");
        assert_eq!(why(b"{\"key\":\"a"), "line 1: no: the input ends within this line");
        assert_eq!(why(b"{\"key\":\"a\n"), "line 1: no: why");
    }

    #[test]
    fn an_overlong_line_is_refused() {
        let mut lines = lines(b"ab\n0123456789", 4);
        assert_eq!(lines.next_line().unwrap().unwrap().number, 1);
        let failure = lines.next_line().unwrap_err();
        assert_eq!(
            (failure.kind, failure.message.as_str()),
            (Kind::TooLarge, "line 2: the line is too long")
        );
    }
}
