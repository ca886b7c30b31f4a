//! Snapshots: files with all keys, from which `chinwag data restore` can undo a mistake.
//!
//! `snapshots/2026-12-23-023713.jsonl` in the data directory (the time is UTC) has a line for each key, as
//! `chinwag data export` prints it. It shows one moment, although it is written page by page while the daemon
//! runs. A snapshot that equals the previous one is discarded.
//!
//! Retention keeps all snapshots of the last 24 hours, then one a day for seven days, then one a week for
//! four weeks, up to 4 GiB in total. A snapshot is abandoned if less than 1 GiB of the disk is free.
//!
//! Retention counts the days that have a snapshot, so a clock that jumps ahead expires no snapshot. A
//! snapshot that is dated in the future ranks after all other snapshots: either its clock was wrong, or the
//! clock is wrong now and later snapshots look older.

use crate::engine::State;
use crate::events::LogEvent;
use crate::ops::keys::read;
use chinwag_api::export::ExportFile;
use chinwag_api::export::{Damage, Verifier};
use chinwag_api::{Cell, CellsQuery, Failure, Kind, SnapshotTaken, UnsentOrigin};
use chinwag_base::WallTime;
use chinwag_base::key::printable;
use chinwag_base::limits::{SNAPSHOT_FREE_BYTES_MIN, SNAPSHOTS_BYTES_MAX};
use chinwag_os::clock;
use chinwag_os::fs::{create_private_dir_all, free_bytes, sync_dir};
use chinwag_os::task::spawn_blocking;
use chinwag_store::{DataFile, unsent};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use serde::Serialize;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const DAY: Duration = Duration::from_hours(24);
/// Maximum number of snapshots kept from the last 24 hours.
const RECENT_SNAPSHOTS_MAX: usize = 24;
/// Number of daily snapshots kept.
const DAILY_SNAPSHOTS: usize = 7;
/// Number of weekly snapshots kept, in addition to the newer daily snapshots.
const WEEKLY_SNAPSHOTS: usize = 4;

/// Tolerance for snapshots dated in the future.
/// Names run slightly ahead if several snapshots are taken in one second.
const FUTURE_DATE_TOLERANCE_MS: u64 = 3_600_000;

/// Why a daemon may have no snapshot.
pub const FIRST_SNAPSHOT: &str = "a daemon takes its first one ten minutes after it has started";

const DIR: &str = DataFile::Snapshots.name();
const SUFFIX: &str = ".jsonl";
const NAME_FORMAT: &str = "%Y-%m-%d-%H%M%S";
/// The file name of a snapshot that is being written, or that a crash has interrupted.
const TEMP_FILE: &str = "unfinished";

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Snapshot {
    /// The name: the time in UTC, such as `2026-12-23-023713`.
    pub name: String,
    #[serde(rename = "file")]
    pub path: PathBuf,
    /// The time of the snapshot, to the second.
    #[serde(rename = "taken_unix_ms")]
    pub at: WallTime,
    /// The size of the file.
    pub bytes: u64,
}

impl Snapshot {
    /// Reads the file and verifies its checksums.
    ///
    /// # Errors
    /// `InvalidData` if the file has changed since it was written, or the error of reading it.
    pub(crate) fn verify(&self) -> io::Result<()> {
        let invalid = |damage: Damage| io::Error::new(io::ErrorKind::InvalidData, damage);
        let mut verifier = Verifier::default();
        for line in BufReader::new(File::open(&self.path)?).split(b'\n') {
            if !verifier.line(&line?).map_err(invalid)? {
                return Err(invalid(Damage::Checksum));
            }
        }
        verifier.finish().map_err(invalid)
    }
}

/// Whether a daemon's data directory has an export of a damaged store that is not imported yet.
pub fn has_salvaged_keys(data: &Path) -> bool {
    unsent::files(data).iter().any(|(_, origin)| *origin == UnsentOrigin::Salvaged)
}

/// The snapshots in a daemon's data directory, the newest first, and those dated in the future last.
///
/// # Errors
/// If the directory exists and cannot be read.
pub fn list(data: &Path) -> io::Result<Vec<Snapshot>> {
    let files = match fs::read_dir(data.join(DIR)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        files => files?,
    };
    let mut snapshots = Vec::new();
    for file in files {
        let file = file?;
        let name = file.file_name();
        let Some(name) = name.to_str().and_then(|name| name.strip_suffix(SUFFIX)) else { continue };
        // The parser is lenient, and a user's file must not be deleted as an old snapshot.
        let Some(at) = taken_at(name).filter(|at| name_at(*at) == name) else { continue };
        snapshots.push(Snapshot {
            name: name.to_owned(),
            path: file.path(),
            at,
            bytes: file.metadata()?.len(),
        });
    }
    sort(&mut snapshots, clock::wall());
    Ok(snapshots)
}

/// Opens the snapshot that a client names, and returns its full name. `name` only selects from the list, and
/// is never used as a path.
pub(super) fn open(data: &Path, name: &str) -> Result<(File, String), Failure> {
    let failed = |error: io::Error| {
        Failure::new(Kind::Storage, format!("cannot read the snapshots in {}", data.display()))
            .caused_by(error)
    };
    let snapshots = list(data).map_err(failed)?;
    if snapshots.is_empty() {
        return Err(Failure::new(Kind::NotFound, "there are no snapshots yet")
            .because(FIRST_SNAPSHOT)
            .hint("chinwag data snapshots --take"));
    }
    let snapshot = find(&snapshots, name, &ZonedDateTime::now())?;
    Ok((File::open(&snapshot.path).map_err(failed)?, snapshot.name.clone()))
}

/// Returns the newest snapshot whose name begins with `wanted`. `latest` means the newest of all, and
/// `yesterday` the newest from before today.
fn find<'a>(snapshots: &'a [Snapshot], wanted: &str, now: &ZonedDateTime) -> Result<&'a Snapshot, Failure> {
    let midnight = now.start_of_day().map_or(0, |midnight| midnight.timestamp().as_millisecond());
    let is_selected = |snapshot: &&Snapshot| match wanted {
        "latest" => true,
        "yesterday" => i64::try_from(snapshot.at.unix_ms()).is_ok_and(|at| at < midnight),
        _ => snapshot.name.starts_with(wanted),
    };
    snapshots.iter().find(is_selected).ok_or_else(|| {
        Failure::new(Kind::NotFound, format!("there is no snapshot {}", printable(wanted)))
            .hint("chinwag data snapshots")
    })
}

fn sort(snapshots: &mut [Snapshot], now: WallTime) {
    snapshots.sort_by_key(|snapshot| {
        (snapshot.at > now.plus_ms(FUTURE_DATE_TOLERANCE_MS), std::cmp::Reverse(snapshot.at))
    });
}

fn taken_at(name: &str) -> Option<WallTime> {
    let at =
        jiff::civil::DateTime::strptime(NAME_FORMAT, name).ok()?.to_zoned_datetime(TimeZone::UTC).ok()?;
    Some(WallTime::from_unix_ms(at.timestamp().as_millisecond().try_into().ok()?))
}

fn name_at(at: WallTime) -> String {
    timestamp(at).strftime(NAME_FORMAT).to_string()
}

fn timestamp(at: WallTime) -> Timestamp {
    Timestamp::from_millisecond(at.unix_ms() as i64).unwrap_or_default()
}

/// Takes a snapshot, unless the newest snapshot has the same content.
/// Dropping the future doesn't interrupt the work.
///
/// # Errors
/// `storage` if the disk has too little space or fails, or the refusal of a read. No partial file remains.
pub(crate) async fn take(state: &Arc<State>) -> Result<SnapshotTaken, Failure> {
    state.check_readable(&*state.engine().await?).await?;
    let task = tokio::spawn(take_exclusive(state.clone()));
    task.await.map_err(|e| Failure::new(Kind::Internal, "the snapshot task panicked").caused_by(e))?
}

async fn take_exclusive(state: Arc<State>) -> Result<SnapshotTaken, Failure> {
    let _guard = state.locks().snapshot.lock().await;
    let dir = state.data_dir().path().join(DIR);
    let temp = dir.join(TEMP_FILE);
    let taken = write(&state, &dir, &temp).await;
    // If the temporary file still exists, it is incomplete or a duplicate of the newest snapshot.
    let _ = tokio::fs::remove_file(&temp).await;
    let taken = taken?;
    if !taken.unchanged {
        let name = &taken.name;
        let keys = taken.keys;
        let bytes = taken.bytes;
        state.events().emit(LogEvent::SnapshotTaken { name: name.to_string(), keys, bytes });
    }
    Ok(taken)
}

async fn write(state: &State, dir: &Path, temp: &Path) -> Result<SnapshotTaken, Failure> {
    let dir = dir.to_owned();
    let temp = temp.to_owned();
    let paths = (dir.clone(), temp.clone());
    let mut file = on_disk(move || create(&paths.0, &paths.1)).await?;

    let mut keys = 0;
    let mut cursor = None;
    loop {
        let page = read::cells(state, CellsQuery { cursor, includes: true, ..CellsQuery::default() }).await?;
        keys += page.cells.len() as u64;
        let dir = dir.clone();
        let is_last = page.next.is_none();
        file = on_disk(move || append(file, &dir, &page.cells, is_last)).await?;
        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }

    let bytes = file.bytes();
    let data = state.data_dir().path().to_owned();
    let finished = on_disk(move || {
        file.sync()?;
        keep_if_changed(&data, &dir, &temp, bytes)
    });
    let (name, unchanged) = finished.await?;
    Ok(SnapshotTaken { name, keys, bytes, unchanged })
}

/// Makes `temp`, which has this many `bytes`, the newest snapshot in `dir`, unless it equals the newest one.
/// Returns the name of the newest snapshot, and whether that is unchanged.
fn keep_if_changed(data: &Path, dir: &Path, temp: &Path, bytes: u64) -> io::Result<(String, bool)> {
    let before = list(data)?;
    if let Some(newest) = before.first().filter(|newest| newest.bytes == bytes)
        && hash_of(&newest.path)? == hash_of(temp)?
    {
        return Ok((newest.name.clone(), true));
    }

    let at = next_time(&before, clock::wall());
    let name = name_at(at);
    chinwag_os::fs::rename(temp, dir.join(format!("{name}{SUFFIX}")))?;
    sync_dir(dir)?;

    for old in select_for_deletion(&list(data)?) {
        fs::remove_file(&old.path)?;
    }
    Ok((name, false))
}

/// Runs `work` on a thread that may block.
async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Failure> {
    let result = spawn_blocking(work).await.unwrap_or_else(|panic| Err(panic.into()));
    result.map_err(|why| Failure::new(Kind::Storage, "cannot take a snapshot").caused_by(why))
}

fn create(dir: &Path, temp: &Path) -> io::Result<ExportFile> {
    create_private_dir_all(dir)?;
    let file = chinwag_os::fs::open_private(temp)?;
    file.set_len(0)?;
    ExportFile::from_file(temp, file)
}

fn append(mut file: ExportFile, dir: &Path, cells: &[Cell], is_last: bool) -> io::Result<ExportFile> {
    let free = free_bytes(dir).unwrap_or(u64::MAX);
    if free < SNAPSHOT_FREE_BYTES_MIN {
        return Err(io::Error::other(format!(
            "only {} are free on the disk",
            chinwag_api::human::size(free)
        )));
    }
    let is_written = file.append(cells, is_last, SNAPSHOTS_BYTES_MAX)?;
    let too_large =
        || io::Error::other(format!("the snapshot would exceed {} MiB", SNAPSHOTS_BYTES_MAX >> 20));
    is_written.then_some(file).ok_or_else(too_large)
}

/// Returns the time for a new snapshot: `now`, but later than every snapshot that isn't dated in the future.
fn next_time(snapshots: &[Snapshot], now: WallTime) -> WallTime {
    let present = snapshots
        .iter()
        .map(|snapshot| snapshot.at)
        .filter(|at| *at <= now.plus_ms(FUTURE_DATE_TOLERANCE_MS));
    present.map(|at| at.plus_ms(1_000)).fold(now, WallTime::max)
}

fn hash_of(path: &Path) -> io::Result<blake3::Hash> {
    Ok(blake3::Hasher::new().update_reader(File::open(path)?)?.finalize())
}

/// Selects the snapshots to delete from a list that is sorted newest first; the newest is always kept. Under
/// the size limit, daily snapshots are kept first, then weekly snapshots,
/// then further snapshots of the last 24 hours.
fn select_for_deletion(snapshots: &[Snapshot]) -> Vec<&Snapshot> {
    // The last 24 hours are counted back from the second newest snapshot,
    // because the newest may have a wrong date.
    let end = snapshots.get(1).map(|snapshot| snapshot.at).unwrap_or_default();

    let mut days = BTreeSet::new();
    let mut weeks = BTreeSet::new();
    let mut kept = Vec::new();
    for (index, snapshot) in snapshots.iter().enumerate() {
        let date = timestamp(snapshot.at).to_zoned_datetime(TimeZone::UTC).date();
        let week = date.iso_week_date();
        let age_ms = end.unix_ms().saturating_sub(snapshot.at.unix_ms());
        if days.len() < DAILY_SNAPSHOTS && days.insert(date) {
            kept.push((0, index));
        } else if !days.contains(&date)
            && weeks.len() < WEEKLY_SNAPSHOTS
            && weeks.insert((week.year(), week.week()))
        {
            kept.push((1, index));
        } else if index < RECENT_SNAPSHOTS_MAX && age_ms < DAY.as_millis() as u64 {
            kept.push((2, index));
        }
    }

    kept.sort();
    let mut budget = SNAPSHOTS_BYTES_MAX;
    kept.retain(|(_, index)| {
        let bytes = snapshots[*index].bytes;
        let is_kept = *index == 0 || bytes <= budget;
        budget = budget.saturating_sub(if is_kept { bytes } else { 0 });
        is_kept
    });

    let is_kept = |index: usize| kept.iter().any(|(_, kept)| *kept == index);
    snapshots.iter().enumerate().filter(|(index, _)| !is_kept(*index)).map(|(_, snapshot)| snapshot).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;
    const NOON: u64 = 1_800_014_400_000;

    fn snapshot(hours_ago: u64, bytes: u64) -> Snapshot {
        let at = WallTime::from_unix_ms(NOON - hours_ago * HOUR_MS);
        let name = name_at(at);
        Snapshot { path: format!("{name}{SUFFIX}").into(), at, name, bytes }
    }

    fn kept_ages_in_hours(snapshots: &[Snapshot]) -> Vec<u64> {
        let removed = select_for_deletion(snapshots);
        let kept = snapshots.iter().filter(|snapshot| !removed.contains(snapshot));
        kept.map(|snapshot| (NOON - snapshot.at.unix_ms()) / HOUR_MS).collect()
    }

    #[test]
    fn a_snapshot_is_named_after_its_time_in_utc() {
        let snapshot = snapshot(0, 1);
        assert_eq!(snapshot.name, "2027-01-15-120000");
        assert_eq!(taken_at(&snapshot.name), Some(snapshot.at));
        assert_eq!(taken_at("2027-01-15"), None);
    }

    #[test]
    fn a_snapshot_is_selected_by_prefix_or_by_day() {
        let now: ZonedDateTime = "2026-12-23T09:00+01:00[Europe/Berlin]".parse().unwrap();
        let at = |hours_ago: u64| {
            WallTime::from_unix_ms(now.timestamp().as_millisecond() as u64 - hours_ago * 3_600_000)
        };
        let snapshot = |name: &str, hours_ago| Snapshot {
            name: name.into(),
            path: name.into(),
            at: at(hours_ago),
            bytes: 1,
        };
        let all = [
            snapshot("2026-12-23-060000", 2),
            snapshot("2026-12-22-230500", 8),
            snapshot("2026-12-22-220500", 10),
            snapshot("2026-12-21-220500", 33),
        ];
        let named = |wanted| find(&all, wanted, &now).map(|snapshot| snapshot.name.as_str());
        assert_eq!(named("latest"), Ok("2026-12-23-060000"));
        assert_eq!(named("yesterday"), Ok("2026-12-22-220500"), "by this machine's midnight");
        assert_eq!(named("2026-12-22"), Ok("2026-12-22-230500"));
        assert!(named("2025").is_err());
    }

    #[test]
    fn retention_keeps_seven_daily_and_four_weekly_snapshots() {
        let mut all = Vec::new();
        for hours_ago in (0..100).map(|day| 24 * day).rev() {
            all.insert(0, snapshot(hours_ago, 1));
            let removed: Vec<Snapshot> = select_for_deletion(&all).into_iter().cloned().collect();
            all.retain(|snapshot| !removed.contains(snapshot));
        }
        let days: Vec<u64> =
            all.iter().map(|snapshot| (NOON - snapshot.at.unix_ms()) / HOUR_MS / 24).collect();
        assert_eq!(days[..DAILY_SNAPSHOTS], [0, 1, 2, 3, 4, 5, 6]);
        assert_eq!(days.len(), DAILY_SNAPSHOTS + WEEKLY_SNAPSHOTS, "{days:?}");
        assert!(days[DAILY_SNAPSHOTS + 1..].array_windows().all(|[day, next]| next - day == 7), "{days:?}");
    }

    #[test]
    fn retention_keeps_all_snapshots_of_the_last_24_hours() {
        let hourly: Vec<Snapshot> = (0..40).map(|hour| snapshot(hour, 1)).collect();
        let kept = kept_ages_in_hours(&hourly);
        assert_eq!(kept[..24], (0..24).collect::<Vec<_>>());
        assert_eq!(kept.len(), 25, "{kept:?}");
    }

    #[test]
    fn a_future_dated_snapshot_neither_expires_older_snapshots_nor_shifts_later_names() {
        let noon = WallTime::from_unix_ms(NOON);
        let ahead = Snapshot { at: noon.plus_ms(9_000 * HOUR_MS), ..snapshot(0, 2) };
        let mut all = vec![ahead.clone(), snapshot(1, 1), snapshot(2, 1), snapshot(30, 1)];
        assert_eq!(select_for_deletion(&all).len(), 0);
        sort(&mut all, noon);
        assert_eq!((all.last(), next_time(&all, noon)), (Some(&ahead), noon));
        assert_eq!(next_time(&[snapshot(0, 1)], noon), noon.plus_ms(1_000));
    }

    #[test]
    fn the_size_limit_prefers_daily_snapshots_to_those_of_the_last_24_hours() {
        let today = (0..12).map(|hour| snapshot(hour, SNAPSHOTS_BYTES_MAX / 8));
        let all: Vec<Snapshot> =
            today.chain((1..5).map(|day| snapshot(24 * day, SNAPSHOTS_BYTES_MAX / 8))).collect();
        assert_eq!(kept_ages_in_hours(&all), [0, 1, 2, 3, 24, 48, 72, 96]);
        let large: Vec<Snapshot> = (0..4).map(|day| snapshot(24 * day, SNAPSHOTS_BYTES_MAX / 2)).collect();
        assert_eq!(kept_ages_in_hours(&large), [0, 24]);
        assert_eq!(kept_ages_in_hours(&[snapshot(0, 2 * SNAPSHOTS_BYTES_MAX), snapshot(24, 1)]), [0]);
    }
}
