//! Input of commands: a value, or one JSON object a line, from a file or from standard input.

use crate::render::output::Output;
use chinwag_api::text_file::{self, UnsupportedFormat};
use chinwag_api::{Bytes, Failure, Kind};
use chinwag_base::key::printable;
use chinwag_base::limits::VALUE_BYTES_MAX;
use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal as _, Read as _};
use std::path::Path;

/// Returns the bytes of a value argument. `-` reads the value from standard input, unchanged.
pub(crate) fn value(argument: &str, out: &mut Output) -> Result<Bytes, Failure> {
    if argument != "-" {
        return Ok(argument.into());
    }
    prompt(out);
    let mut bytes = Vec::new();
    let read = io::stdin().lock().take(VALUE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|e| read_failure("standard input", &e))?;
    if bytes.len() > VALUE_BYTES_MAX {
        return Err(Failure::new(Kind::TooLarge, format!("a value has at most {VALUE_BYTES_MAX} bytes"))
            .because("every member keeps every value in memory")
            .hint("chinwag file put PATH"));
    }
    Ok(bytes.into())
}

/// Prints a prompt if standard input is a terminal.
pub(crate) fn prompt(out: &mut Output) {
    if io::stdin().is_terminal() {
        // A failure to print the prompt doesn't matter.
        let _ = out.note("reading from the terminal; Ctrl-D ends the input");
    }
}

/// Reads the non-blank lines of a file or of standard input. It accepts a byte order mark, CRLF, surrounding spaces and a missing
/// last newline; for an unsupported format, such as gzip, the error names the format.
pub(crate) struct Lines {
    input: Box<dyn BufRead>,
    name: String,
    number: u64,
    line_bytes_max: usize,
}

/// A non-blank line of the input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Line {
    /// The line number, from 1.
    pub(crate) number: u64,
    /// The line without its newline and surrounding spaces.
    pub(crate) bytes: Vec<u8>,
    /// Whether the input ended before a newline.
    is_last: bool,
}

impl Lines {
    /// Opens `file`, or standard input if `file` is `None` or `-`.
    pub(crate) fn open(
        file: Option<&Path>,
        line_bytes_max: usize,
        out: &mut Output,
    ) -> Result<Self, Failure> {
        let (input, name): (Box<dyn BufRead>, _) = match file.filter(|file| *file != Path::new("-")) {
            None => {
                prompt(out);
                (Box::new(io::stdin().lock()), "standard input".to_owned())
            }
            Some(path) => {
                let name = printable(&path.to_string_lossy()).into_owned();
                let file = File::open(path).map_err(|e| read_failure(&name, &e))?;
                (Box::new(BufReader::new(file)), name)
            }
        };
        Ok(Lines { input, name, number: 0, line_bytes_max })
    }

    /// The next line that is not blank.
    pub(crate) fn next(&mut self) -> Result<Option<Line>, Failure> {
        if self.number == 0 {
            self.check_format_and_skip_bom()?;
        }
        loop {
            let mut bytes = Vec::new();
            // Read at most one byte beyond the limit, which detects an overlong line without buffering all of it.
            let most = self.line_bytes_max as u64 + 1;
            let read = self.input.by_ref().take(most).read_until(b'\n', &mut bytes);
            if read.map_err(|e| read_failure(&self.name, &e))? == 0 {
                return Ok(None);
            }
            self.number += 1;
            if bytes.len() > self.line_bytes_max {
                return Err(at_line(self.number, Failure::new(Kind::TooLarge, "the line is too long"))
                    .because(format!("a line has at most {} bytes", self.line_bytes_max)));
            }
            let text = bytes.trim_ascii();
            if !text.is_empty() {
                let is_last = !bytes.ends_with(b"\n");
                return Ok(Some(Line { number: self.number, bytes: text.to_vec(), is_last }));
            }
        }
    }

    /// Skips a byte order mark, and refuses input in an unsupported format, such as gzip or UTF-16.
    fn check_format_and_skip_bom(&mut self) -> Result<(), Failure> {
        let first = self.input.fill_buf().map_err(|e| read_failure(&self.name, &e))?;
        if let Some(UnsupportedFormat { format, filter }) = text_file::unsupported_format(first) {
            let input = if self.name == "standard input" { "FILE" } else { &self.name };
            return Err(Failure::new(Kind::BadRequest, format!("{} is {format}", self.name))
                .hint(format!("{filter} < {input} | chinwag …")));
        }
        if first.starts_with(text_file::BOM) {
            self.input.consume(text_file::BOM.len());
        }
        Ok(())
    }
}

impl Line {
    /// Builds the error for a line that does not parse. It reports the parser's reason `why`, unless a common mistake such as a
    /// JSON array explains the error.
    pub(crate) fn parse_failure(&self, message: &str, why: String) -> Failure {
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

fn read_failure(name: &str, error: &io::Error) -> Failure {
    Failure::new(Kind::BadRequest, format!("cannot read {name}")).because(error.to_string())
}

/// Prefixes the message of `failure` with a line number.
pub(crate) fn at_line(number: u64, mut failure: Failure) -> Failure {
    failure.message = format!("line {number}: {}", failure.message);
    failure
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &'static [u8], max: usize) -> Lines {
        Lines { input: Box::new(text), name: "it".into(), number: 0, line_bytes_max: max }
    }

    #[test]
    fn lines_tolerate_a_bom_crlf_and_blank_lines() {
        let mut lines = lines(b"\xef\xbb\xbf{}\n\n  \t\r\n {\"a\":1} \r\nlast", 99);
        let line = |number, bytes: &[u8], is_last| Some(Line { number, bytes: bytes.to_vec(), is_last });
        assert_eq!(lines.next(), Ok(line(1, b"{}", false)));
        assert_eq!(lines.next(), Ok(line(4, b"{\"a\":1}", false)));
        assert_eq!(lines.next(), Ok(line(5, b"last", true)), "the last line needs no newline");
        assert_eq!(lines.next(), Ok(None));
        assert_eq!(self::lines(b"", 9).next(), Ok(None));
    }

    #[test]
    fn an_unsupported_format_is_named_with_a_conversion_hint() {
        for (bytes, expected) in [
            (&b"\x1f\x8b\x08\0"[..], "it is compressed (gzip); try: gunzip < it | chinwag"),
            (b"\xff\xfe{\0}\0", "it is UTF-16 text; try: iconv -f UTF-16"),
            (b"{\0}\0", "it is UTF-16 text; try: iconv -f UTF-16LE"),
        ] {
            let failure = lines(bytes, 99).next().unwrap_err().to_string();
            assert!(failure.starts_with(expected), "{failure}");
        }
        let why =
            |text| lines(text, 99).next().unwrap().unwrap().parse_failure("no", "why".into()).to_string();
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
        assert_eq!(lines.next().unwrap().unwrap().number, 1);
        let failure = lines.next().unwrap_err();
        assert_eq!(
            (failure.kind, failure.message.as_str()),
            (Kind::TooLarge, "line 2: the line is too long")
        );
    }

    #[test]
    fn the_error_for_an_unreadable_file_has_its_path() {
        let (mut out, dir) =
            (Output::from_writers(io::sink(), io::sink(), false), tempfile::tempdir().unwrap());
        let mut open = |path: &Path| Lines::open(Some(path), 9, &mut out).and_then(|mut lines| lines.next());
        let missing = open(Path::new("/nowhere/x")).unwrap_err();
        assert_eq!((missing.kind, missing.message.as_str()), (Kind::BadRequest, "cannot read /nowhere/x"));
        let directory = open(dir.path()).unwrap_err();
        assert!(directory.because[0].contains("directory"), "{directory}");
    }
}
