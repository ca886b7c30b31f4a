//! The format of a data directory, and its migration.
//!
//! One number, `FORMAT`, covers the databases, `overlay.toml`, `members` and `services.json`. Each of these
//! files states it, because a person may restore one of them from an older backup.
//! A program converts older files at its start, and refuses newer ones.
//!
//! 1. The outdated files are copied to the directory `migration.new`. `blobs` is never copied.
//! 2. Each copy passes through the `STEPS` after its format, and is synced.
//! 3. The directory is renamed to `migration`. That commits the migration.
//! 4. The copies replace the files.
//!
//! A start removes `migration.new` and finishes `migration`, before it reads any format. So an older program
//! never uses files that a committed migration is about to replace. (Garage converts each stored value as it
//! is read; here the old program can take over again after a failure.)

use crate::database::blocks::{BadBlocks, BlockReader};
use crate::database::{file_format, set_format};
use crate::error::{ErrorKind, StoreError, format_mismatch};
use crate::layout::{DataFile, FIRST_FORMAT, FileGroup, Kind, OwnFile, own_files};
use chinwag_api::human;
use chinwag_os::fs::{create_private_dir, free_bytes, open_private, rename, replace, sync_dir};
use std::fs;
use std::io::{self, BufReader, Write as _};
use std::path::{Path, PathBuf};

/// Converts a copy of one file to the next format, except for its number. It gets each file, and ignores
/// those whose layout stays. The journal of a database is beside it.
type MigrationStep = fn(&Path) -> Result<(), StoreError>;

/// The steps from [`FIRST_FORMAT`] on. A released step never changes.
const STEPS: &[MigrationStep] = &[
    // Format 12 adds the bases of counters, and changes no row.
    |_| Ok(()),
];
/// The format that this build writes.
pub(crate) const FORMAT: u64 = FIRST_FORMAT + STEPS.len() as u64;

/// The files other than databases, each with the text before its number.
pub(crate) const MARKERS: [(&str, &str); 3] =
    [("overlay.toml", "format = "), ("members", "chinwag members "), ("services.json", "\"format\": ")];
/// The extensions of the files that belong to a database.
const JOURNAL_EXTENSIONS: [&str; 2] = ["journal", "end"];
pub(crate) const UNCOMMITTED_DIR: &str = DataFile::Converting.name();
const COMMITTED_DIR: &str = DataFile::Converted.name();

/// Checks, without writing, that this build can open the data directory `dir` and has the space to convert
/// it. A database that a daemon is using counts as having the format of the other files.
/// Returns the files that need a conversion.
pub fn check(dir: &Path) -> Result<Vec<PathBuf>, StoreError> {
    check_supported(dir)?;
    Ok(outdated_files(dir, FORMAT)?.into_iter().map(|(file, _)| file).collect())
}

/// Refuses the data directory `dir` if its format is too old to convert. Call it before anything is
/// written there, because the program that wrote the directory must still export its data.
/// It opens no database, so it is quick and needs no lock.
pub fn check_supported(dir: &Path) -> Result<(), StoreError> {
    for (name, _) in MARKERS {
        let file = dir.join(name);
        if let Some(found) = stated_format(&file).filter(|found| *found < FIRST_FORMAT) {
            return Err(format_mismatch(&file, found, FORMAT));
        }
    }
    Ok(())
}

/// Converts the data directory `dir`, which this process has locked, to [`FORMAT`].
///
/// # Errors
/// As [`check`], or if a step or the disk fails.
/// The files are then unchanged, or the next start finishes the migration.
pub(super) fn migrate(dir: &Path) -> Result<(), StoreError> {
    migrate_by(dir, STEPS)
}

fn migrate_by(dir: &Path, steps: &[MigrationStep]) -> Result<(), StoreError> {
    finish(dir).map_err(conversion_failed(dir))?;
    let files = outdated_files(dir, FIRST_FORMAT + steps.len() as u64)?;
    if files.is_empty() {
        return Ok(());
    }
    let copies = dir.join(UNCOMMITTED_DIR);
    create_private_dir(&copies).map_err(conversion_failed(dir))?;
    if let Err(failure) = files.iter().try_for_each(|(file, format)| convert(file, *format, &copies, steps)) {
        let _ = finish(dir);
        return Err(
            failure.because("the data directory is unchanged, and the previous chinwag can still use it")
        );
    }
    let commit = || {
        for copy in paths_in(&copies) {
            open_private(&copy)?.sync_all()?;
        }
        sync_dir(&copies)?;
        rename(&copies, dir.join(COMMITTED_DIR))?;
        finish(dir)
    };
    commit().map_err(conversion_failed(dir))
}

/// Copies `file`, which has the format `from`, into the directory `copies`, and converts it there.
fn convert(file: &Path, from: u64, copies: &Path, steps: &[MigrationStep]) -> Result<(), StoreError> {
    let copy_of = |file: &Path| copies.join(file.file_name().unwrap_or_default());
    for file in with_journal(file) {
        copy_blocks(&file, &copy_of(&file)).map_err(conversion_failed(&file))?;
    }
    let copy = copy_of(file);
    for (format, step) in (FIRST_FORMAT..).zip(steps).filter(|(format, _)| *format >= from) {
        step(&copy)?;
        match split_at_number(&copy) {
            Some((head, _, tail)) => replace(&copy, &[head, (format + 1).to_string().into(), tail].concat())
                .map_err(conversion_failed(file))?,
            None => set_format(&copy, format + 1)?,
        }
    }
    Ok(())
}

/// Copies a file with zeros for its bad blocks, as a start would read it. Checksums show what that has cost.
fn copy_blocks(file: &Path, copy: &Path) -> io::Result<()> {
    const BUFFER_BYTES: usize = 1024 * 1024;
    let mut copy = open_private(copy)?;
    if !is_database(file) {
        return copy.write_all(&BlockReader::read_filled(file)?);
    }
    let blocks = BlockReader::open(file, BadBlocks::AsZeros)?;
    io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, blocks), &mut copy).map(drop)
}

/// Discards an uncommitted migration, and moves the files of a committed one into place.
fn finish(dir: &Path) -> io::Result<()> {
    let find = |file| own_files(dir, |kind| kind == Kind::File(file)).pop();
    if let Some(uncommitted) = find(DataFile::Converting) {
        for name in copies_in(&uncommitted)? {
            fs::remove_file(uncommitted.path.join(name))?;
        }
        remove_if_empty(&uncommitted.path)?;
    }
    let Some(committed) = find(DataFile::Converted) else { return Ok(()) };
    sync_dir(dir)?;
    for name in copies_in(&committed)? {
        rename(committed.path.join(&name), dir.join(name))?;
    }
    sync_dir(dir)?;
    remove_if_empty(&committed.path)?;
    sync_dir(dir)
}

/// The names of the copies in the directory of a migration. A user may have other files there.
fn copies_in(migration: &OwnFile) -> io::Result<Vec<String>> {
    let mut names = migration.kind.entries_in(&migration.path)?.own;
    names.retain(|name| {
        let file = Path::new(name.trim_end_matches(".new"));
        states_format(file) || is_database(&file.with_extension("redb"))
    });
    Ok(names)
}

fn remove_if_empty(dir: &Path) -> io::Result<()> {
    if paths_in(dir).next().is_none() { fs::remove_dir(dir) } else { Ok(()) }
}

fn states_format(file: &Path) -> bool {
    is_database(file) || marker(file).is_some()
}

/// The files that are older than the format `ours`, with their formats.
/// Damage is left to the code that reads each file.
fn outdated_files(dir: &Path, ours: u64) -> Result<Vec<(PathBuf, u64)>, StoreError> {
    let mut outdated = Vec::new();
    let mut bytes = 0;
    for file in paths_in(dir).filter(|file| states_format(file)) {
        bytes +=
            with_journal(&file).filter_map(|file| file.metadata().ok()).map(|about| about.len()).sum::<u64>();
        let found = stated_format(&file).or_else(|| file_format(&file, FORMAT));
        match found.filter(|found| *found != ours) {
            // Its copy would replace the link, on another disk.
            Some(found) if found < ours && file.is_symlink() => {
                let message = format!("cannot convert {}, because it is a link", file.display());
                return Err(StoreError::new(ErrorKind::LinkNotConverted, message));
            }
            Some(found) if (FIRST_FORMAT..ours).contains(&found) => outdated.push((file, found)),
            Some(found) => return Err(format_mismatch(&file, found, ours)),
            None => {}
        }
    }
    if !outdated.is_empty() {
        check_room(dir, bytes)?;
    }
    Ok(outdated)
}

/// Checks that the disk of `dir` has room to convert files of so many `bytes`.
fn check_room(dir: &Path, bytes: u64) -> Result<(), StoreError> {
    // A database that a step rewrites has its old and its new pages for a moment.
    let needed = 2 * bytes;
    let free = free_bytes(dir).unwrap_or(u64::MAX);
    if free < needed {
        return Err(StoreError::new(
            ErrorKind::NoRoomToConvert,
            format!("the disk has no room to convert {}", dir.display()),
        )
        .because(format!(
            "this chinwag needs {} for a moment, and {} are free",
            human::size(needed),
            human::size(free)
        )));
    }
    Ok(())
}

fn paths_in(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    dir.read_dir().into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Whether `file` is a store or an index of records: in use, set aside by a join, or waiting for a restore.
fn is_database(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let groups = [FileGroup::OldStores, FileGroup::OldRecords, FileGroup::Salvaged];
    [DataFile::Store, DataFile::Records].iter().any(|file| file.name() == name)
        || groups.iter().any(|group| group.has_name(&name))
}

fn with_journal(file: &Path) -> impl Iterator<Item = PathBuf> {
    let journal = JOURNAL_EXTENSIONS.map(|extension| file.with_extension(extension)).into_iter();
    journal.filter(|part| is_database(file) && part.exists()).chain([file.to_owned()])
}

fn marker(file: &Path) -> Option<&'static str> {
    MARKERS.into_iter().find(|(name, _)| file.ends_with(name)).map(|(_, marker)| marker)
}

/// The number after a file's marker, and the bytes before and after that number.
fn split_at_number(file: &Path) -> Option<(Vec<u8>, u64, Vec<u8>)> {
    let marker = marker(file)?.as_bytes();
    let bytes = fs::read(file).ok()?;
    let (head, rest) =
        bytes.split_at(bytes.windows(marker.len()).position(|at| at == marker)? + marker.len());
    let (digits, tail) = rest.split_at(rest.iter().take_while(|byte| byte.is_ascii_digit()).count());
    // Damage may have cut the number short, and its first digits are no older format.
    tail.first().filter(|byte| byte.is_ascii_whitespace() || byte.is_ascii_punctuation())?;
    Some((head.to_vec(), str::from_utf8(digits).ok()?.parse().ok()?, tail.to_vec()))
}

/// The format of a file other than a database; `None` if the file is missing, or states none.
pub(super) fn stated_format(file: &Path) -> Option<u64> {
    split_at_number(file).map(|(_, format, _)| format)
}

fn conversion_failed(path: &Path) -> impl Fn(io::Error) -> StoreError {
    move |error| {
        StoreError::new(
            ErrorKind::ConversionFailed,
            format!("cannot convert {} to a newer format", path.display()),
        )
        .caused_by(error)
    }
}

#[cfg(test)]
pub(crate) mod tests;
