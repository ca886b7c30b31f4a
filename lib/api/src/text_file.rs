//! Reading text files that other systems and editors wrote: skips a byte order mark, and recognises UTF-16
//! and compression.

use chinwag_os::hints::quote;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// The UTF-8 byte order mark, which Windows editors write.
pub const BOM: &[u8] = b"\xef\xbb\xbf";
/// The maximum size of a settings or invite file.
/// It is far above any real file, and makes a wrong path fail quickly.
const BYTES_MAX: u64 = 4 * 1024 * 1024;

/// A recognised format other than UTF-8 text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnsupportedFormat {
    /// The format's name.
    pub format: &'static str,
    /// A shell command that converts this format on standard input to UTF-8 text.
    pub filter: &'static str,
}

/// Recognises a format other than UTF-8 text by the first bytes of a file.
pub fn unsupported_format(first: &[u8]) -> Option<UnsupportedFormat> {
    let utf16 = UnsupportedFormat { format: "UTF-16 text", filter: "iconv -f UTF-16 -t UTF-8" };
    let known: [(&[u8], UnsupportedFormat); 9] = [
        (b"\x1f\x8b", UnsupportedFormat { format: "compressed (gzip)", filter: "gunzip" }),
        (b"\x28\xb5\x2f\xfd", UnsupportedFormat { format: "compressed (zstd)", filter: "unzstd" }),
        (b"\xfd7zXZ", UnsupportedFormat { format: "compressed (xz)", filter: "unxz" }),
        (b"BZh", UnsupportedFormat { format: "compressed (bzip2)", filter: "bunzip2" }),
        (b"PK\x03\x04", UnsupportedFormat { format: "compressed (zip)", filter: "funzip" }),
        (b"\xff\xfe", utf16),
        (b"\xfe\xff", utf16),
        (b"{\0", UnsupportedFormat { filter: "iconv -f UTF-16LE -t UTF-8", ..utf16 }),
        (b"\0{", UnsupportedFormat { filter: "iconv -f UTF-16BE -t UTF-8", ..utf16 }),
    ];
    known
        .into_iter()
        .find(|(magic, _)| first.starts_with(magic))
        .map(|(_, unsupported_format)| unsupported_format)
}

/// Reads a whole text file of at most 4 MiB, without its byte order mark.
///
/// # Errors
/// I/O errors, and `InvalidData` with the reason if the file is too large or not UTF-8.
pub fn read(path: &Path) -> io::Result<String> {
    read_opened(path, File::open(path)?)
}

/// As [`read`], for a file that the caller has opened at `path`.
pub fn read_opened(path: &Path, file: File) -> io::Result<String> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidData, why);
    let mut bytes = Vec::new();
    file.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(invalid(format!("the file is larger than {BYTES_MAX} bytes")));
    }
    if let Some(UnsupportedFormat { format, filter }) = unsupported_format(&bytes) {
        let path = quote(path);
        return Err(invalid(format!("the file is {format}; convert it: {filter} < {path} > NEW")));
    }
    decode(&bytes).map(str::to_owned).map_err(invalid)
}

/// The text in `bytes`, without its byte order mark.
///
/// # Errors
/// The reason, with the first line that is not UTF-8.
pub fn decode(bytes: &[u8]) -> Result<&str, String> {
    let bytes = bytes.trim_prefix(BOM);
    std::str::from_utf8(bytes).map_err(|error| {
        let line = 1 + bytes[..error.valid_up_to()].iter().filter(|byte| **byte == b'\n').count();
        format!("line {line} is not UTF-8 text")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_accepts_a_bom_and_names_unsupported_formats() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("my file");
        let read = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            super::read(&path).map_err(|e| e.to_string())
        };
        assert_eq!(read(b"a = 1\r\n").as_deref(), Ok("a = 1\r\n"));
        assert_eq!(read(b"\xef\xbb\xbfa").as_deref(), Ok("a"));
        assert_eq!(read(b"").as_deref(), Ok(""));
        assert!(read(b"\xff\xfea\0").unwrap_err().contains("UTF-16 text; convert it: iconv"));
        let mark = if cfg!(windows) { '"' } else { '\'' };
        assert!(read(b"\x1f\x8b\x08").unwrap_err().ends_with(&format!("my file{mark} > NEW")));
        assert_eq!(read(b"a\nb\xff").unwrap_err(), "line 2 is not UTF-8 text");
        assert!(read(&vec![b' '; BYTES_MAX as usize + 1]).unwrap_err().contains("larger"));
        assert!(super::read(dir.path()).is_err() && super::read(Path::new("/nowhere")).is_err());
    }
}
