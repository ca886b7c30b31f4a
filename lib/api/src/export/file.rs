//! Writes the data directory's files in the format of an export: snapshots, undo files, and the
//! values that a state transfer replaces or a join leaves behind.

use super::Encoder;
use crate::Cell;
use chinwag_os::fs::{open_private, sync_dir};
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

/// The start of the name of every undo file: an export of the values that a request deletes or overwrites.
pub const UNDO_PREFIX: &str = "replaced-by-";

/// A private file to which exports are appended.
#[derive(Debug)]
pub struct ExportFile {
    path: PathBuf,
    file: File,
    encoder: Encoder,
    /// The file's length when it was opened.
    start: u64,
    bytes: u64,
}

impl ExportFile {
    /// Opens the file, or creates it.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::from_file(path, open_private(path)?)
    }

    /// Continues after the last complete line of `file`. A crash may have left a partial line.
    pub fn from_file(path: &Path, mut file: File) -> io::Result<Self> {
        let start = end_of_last_complete_line(&mut file)?;
        file.set_len(start)?;
        file.seek(SeekFrom::Start(start))?;
        Ok(ExportFile { path: path.to_owned(), file, encoder: Encoder::default(), start, bytes: start })
    }

    /// The path with which the file was opened.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The file's length, with all that was appended.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Appends cells to the current export, and ends that export if `is_last`.
    /// Returns false, and writes nothing, if the file would exceed `bytes_max`.
    pub fn append<'a>(
        &mut self,
        cells: impl IntoIterator<Item = &'a Cell>,
        is_last: bool,
        bytes_max: u64,
    ) -> io::Result<bool> {
        let mut text = self.encoder.push(cells);
        if is_last {
            text += &std::mem::take(&mut self.encoder).finish();
        }
        if self.bytes + text.len() as u64 > bytes_max {
            return Ok(false);
        }
        self.file.write_all(text.as_bytes())?;
        self.bytes += text.len() as u64;
        Ok(true)
    }

    /// Makes the file and its name durable.
    pub fn sync(&self) -> io::Result<()> {
        self.file.sync_all()?;
        self.path.parent().map_or(Ok(()), sync_dir)
    }

    /// Removes all that was appended, and the file if that leaves it empty.
    /// If this fails, the extra lines are harmless.
    pub fn roll_back(self) {
        let _ = self.file.set_len(self.start);
        if self.start == 0 {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Whether `imported` has the same bytes as the file at `path`. An import has no path of its own, because a
/// client sends the bytes.
pub fn is_copy_of(path: &Path, mut imported: &File) -> io::Result<bool> {
    if fs::metadata(path)?.len() != imported.metadata()?.len() {
        return Ok(false);
    }
    imported.rewind()?;
    let mut original = BufReader::new(File::open(path)?);
    let mut copy = Vec::new();
    loop {
        let block = original.fill_buf()?;
        if block.is_empty() {
            return Ok(true);
        }
        copy.resize(block.len(), 0);
        imported.read_exact(&mut copy)?;
        if copy != block {
            return Ok(false);
        }
        original.consume(copy.len());
    }
}

fn end_of_last_complete_line(file: &mut File) -> io::Result<u64> {
    let mut end = file.metadata()?.len();
    let mut block = [0; 4_096];
    while end > 0 {
        let from = end.saturating_sub(block.len() as u64);
        let block = &mut block[..(end - from) as usize];
        file.seek(SeekFrom::Start(from))?;
        file.read_exact(block)?;
        if let Some(at) = block.iter().rposition(|byte| *byte == b'\n') {
            return Ok(from + at as u64 + 1);
        }
        end = from;
    }
    Ok(0)
}
