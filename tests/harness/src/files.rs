//! Copies and damages the files of a data directory.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

pub fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        if file.path().is_dir() {
            copy_dir(&file.path(), &to.join(file.file_name()));
        } else {
            fs::copy(file.path(), to.join(file.file_name())).unwrap();
        }
    }
}

/// Flips a bit `offset` bytes after the start of each occurrence of `text`, in place.
pub fn flip(file: &Path, text: &[u8], offset: usize) {
    let bytes = fs::read(file).unwrap();
    let open = fs::File::options().write(true).open(file).unwrap();
    let found: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(text)).collect();
    assert!(!found.is_empty(), "{} lacks the text", file.display());
    found.iter().for_each(|at| open.write_all_at(&[bytes[at + offset] ^ 1], (at + offset) as u64).unwrap());
}

/// Overwrites the first page of a file with zeros.
pub fn zero_header(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    bytes[..4_096].fill(0);
    fs::write(file, bytes).unwrap();
}
