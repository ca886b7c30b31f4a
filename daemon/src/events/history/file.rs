//! The per-minute history of member health on disk: a file of fixed size, which survives a `kill -9` and is never synced.
//!
//! The header lists the members, and one column for each minute has their health marks. The header and each column have a
//! checksum, so a damaged column loses one minute, and a damaged header the file. When the set of members changes, the file
//! is rewritten.

use super::ring::{MINUTES, Ring};
use chinwag_base::NodeId;
use chinwag_base::limits::HISTORY_ROWS_MAX;
use chinwag_os::fs::{private_options, write_all_at};
use std::fs::{self, File, OpenOptions};
use std::io::{BufReader, BufWriter, ErrorKind, Read, Write};
use std::path::Path;

/// The format's name and version.
const FORMAT: &[u8; 17] = b"chinwag history 1";
const ID_BYTES: usize = 32;
const CHECKSUM_BYTES: usize = 4;
/// The header's size: the format, this daemon's id, the number of members, their ids, and the checksum.
const HEADER_BYTES: usize = FORMAT.len() + ID_BYTES + 2 + HISTORY_ROWS_MAX * ID_BYTES + CHECKSUM_BYTES;
/// A column's size: the minute, one mark per member, one mark for all members without a row, the number of writes, and the
/// checksum.
const COLUMN_BYTES: usize = 8 + HISTORY_ROWS_MAX + 2 + CHECKSUM_BYTES;
pub(crate) const FILE_BYTES: usize = HEADER_BYTES + MINUTES * COLUMN_BYTES;

/// The content of the history file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct HistoryFileContent {
    pub(crate) members: Vec<NodeId>,
    /// Minutes since 1970, each with its [`Ring::column`].
    pub(crate) minutes: Vec<(u64, Vec<u8>)>,
    /// The number of columns with a wrong checksum.
    pub(crate) damaged: usize,
}

/// Bytes to write to the history file, copied from the ring buffer so that its lock isn't held meanwhile.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Update {
    /// The header, if the whole file is rewritten.
    header: Option<Vec<u8>>,
    /// Minutes with their health marks, in file order.
    minutes: Vec<(u64, Vec<u8>)>,
}

impl Update {
    /// An update that rewrites the file with the whole ring.
    pub(crate) fn full(ring: &Ring, me: NodeId) -> Self {
        let members: Vec<NodeId> = ring.members().collect();
        let mut header = Vec::with_capacity(HEADER_BYTES);
        header.extend(FORMAT);
        header.extend(me.as_bytes());
        header.extend((members.len() as u16).to_le_bytes());
        members.iter().for_each(|id| header.extend(id.as_bytes()));
        let present = ring.minute();
        let kept = present.saturating_sub(MINUTES as u64 - 1)..=present;
        let mut minutes: Vec<(u64, Vec<u8>)> = kept.map(|minute| (minute, ring.column(minute))).collect();
        minutes.sort_by_key(|(minute, _)| column_index(*minute));
        Update { header: Some(with_checksum(header, HEADER_BYTES)), minutes }
    }

    /// An update that overwrites one minute. The file's header must list the same members as the ring.
    pub(crate) fn minute(ring: &Ring, minute: u64) -> Self {
        Update { header: None, minutes: vec![(minute, ring.column(minute))] }
    }

    /// Writes the update to `path`, without an fsync. The ring must not be locked meanwhile, because a disk may hang.
    pub(crate) fn write(&self, path: &Path) -> std::io::Result<()> {
        let mut columns = self.minutes.iter().map(|(minute, marks)| {
            (column_index(*minute), with_checksum([&minute.to_le_bytes()[..], marks].concat(), COLUMN_BYTES))
        });
        let Some(header) = &self.header else {
            let file = OpenOptions::new().write(true).open(path)?;
            return columns.try_for_each(|(index, column)| {
                write_all_at(&file, &column, (HEADER_BYTES + index * COLUMN_BYTES) as u64)
            });
        };
        let new = path.with_extension("new");
        let write = || {
            let file = private_options().write(true).create(true).truncate(true).open(&new)?;
            let mut file = BufWriter::new(file);
            file.write_all(header)?;
            for (_, column) in columns {
                file.write_all(&column)?;
            }
            file.into_inner()?;
            chinwag_os::fs::rename(&new, path)
        };
        // After a failure the partial file is removed: on a full disk the store needs the space.
        write().inspect_err(|_| drop(fs::remove_file(&new)))
    }
}

/// The index of a minute's column.
fn column_index(minute: u64) -> usize {
    (minute % MINUTES as u64) as usize
}

/// Pads `bytes` to `len`, of which the last four are the checksum.
fn with_checksum(mut bytes: Vec<u8>, len: usize) -> Vec<u8> {
    bytes.resize(len - CHECKSUM_BYTES, 0);
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

/// Strips the checksum; `None` if it is wrong.
fn verify_checksum(bytes: &[u8]) -> Option<&[u8]> {
    let (body, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
    (crc32fast::hash(body).to_le_bytes() == *checksum).then_some(body)
}

/// Reads the file of the daemon `me`. A missing file counts as empty.
///
/// # Errors
/// The reason why the file is unusable.
pub(crate) fn read(path: &Path, me: NodeId) -> Result<HistoryFileContent, String> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(HistoryFileContent::default()),
        Err(error) => return Err(error.to_string()),
    };
    match file.metadata() {
        Ok(metadata) if metadata.len() == FILE_BYTES as u64 => parse(BufReader::new(file), me),
        Ok(_) => Err("it has the wrong size".into()),
        Err(error) => Err(error.to_string()),
    }
}

pub(super) fn parse(mut file: impl Read, me: NodeId) -> Result<HistoryFileContent, String> {
    let failed = |error: std::io::Error| error.to_string();
    let mut header = [0; HEADER_BYTES];
    file.read_exact(&mut header).map_err(failed)?;
    let header = verify_checksum(&header).ok_or("its checksum is wrong")?;
    let header = header.strip_prefix(FORMAT).ok_or("it has a different format")?;
    let (owner, header) = header.split_at(ID_BYTES);
    if owner != me.as_bytes() {
        return Err("it belongs to another daemon".into());
    }
    let (count, ids) = header.split_at(2);
    let count = usize::from(u16::from_le_bytes([count[0], count[1]]));
    let members = ids.as_chunks().0.iter().take(count).map(|id| NodeId::from_bytes(*id)).collect();
    let mut recorded = HistoryFileContent { members, ..HistoryFileContent::default() };
    let mut column = [0; COLUMN_BYTES];
    for _ in 0..MINUTES {
        file.read_exact(&mut column).map_err(failed)?;
        match verify_checksum(&column).and_then(<[u8]>::split_first_chunk) {
            Some((minute, marks)) => {
                let marks = &marks[..recorded.members.len() + 2];
                if marks.iter().any(|mark| *mark != 0) {
                    recorded.minutes.push((u64::from_le_bytes(*minute), marks.to_vec()));
                }
            }
            None => recorded.damaged += 1,
        }
    }
    Ok(recorded)
}
