//! Snapshots: all keys in a file, once a day, so that `chinwag restore` can undo a mistake.
//!
//! `snapshots/2026-12-23-023713.jsonl` in the data directory (the time is UTC) has a line for each key, as `chinwag export`
//! prints it. Keys are read page by page while the daemon works, so each line is true at its own moment. No snapshot is
//! taken while the state is the same as in the newest.
//!
//! Kept are the snapshots of the last 24 hours, the newest of each of seven days, and that of each of the four weeks before,
//! together 4 GiB at most. A snapshot that would leave less than 1 GiB on the disk is not finished.
//!
//! Retention counts the days that have a snapshot, so a clock that jumps ahead expires none. A snapshot that is dated in the
//! future ranks after all others: either its clock was wrong, or the clock is wrong now and later snapshots look older.

use crate::engine::State;
use crate::events::LogEvent;
use crate::http;
use chinwag_api::event::Level;
use chinwag_api::export::{Damage, Encoder, Verifier};
use chinwag_api::{Failure, Kind, SnapshotTaken};
use chinwag_base::limits::{SNAPSHOT_FREE_BYTES_MIN, SNAPSHOTS_BYTES_MAX};
use chinwag_base::{Moment, WallTime};
use chinwag_os::clock;
use chinwag_os::fs::{create_private_dir_all, free_bytes, sync_dir};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde::Serialize;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The time between two snapshots.
const EVERY: Duration = Duration::from_secs(24 * 3_600);
/// How often it is checked whether a snapshot is due. A daemon that has just started has other work first.
const LOOK_EVERY: Duration = Duration::from_secs(600);
/// The pause after a snapshot that could not be taken.
const RETRY_EVERY: Duration = Duration::from_secs(3_600);
/// Pause between two pages, in which the node handles everything else.
const PAUSE: Duration = Duration::from_millis(2);
/// Snapshots of the last 24 hours that are kept.
const RECENT_MAX: usize = 24;
/// Days of which the newest snapshot is kept.
const DAYS: usize = 7;
/// Weeks before these days of which the newest snapshot is kept.
const WEEKS: usize = 4;

/// A snapshot that is dated further ahead is in the future. Names run ahead a little if several are taken in one second.
const AHEAD_MS_MAX: u64 = 3_600_000;

const DIR: &str = "snapshots";
const SUFFIX: &str = ".jsonl";
const NAME: &str = "%Y-%m-%d-%H%M%S";
/// A snapshot that is being written, or that a crash has interrupted.
const UNFINISHED: &str = "unfinished";

/// A snapshot on the disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Snapshot {
    /// The name: the time in UTC, such as `2026-12-23-023713`.
    pub name: String,
    /// The file.
    #[serde(rename = "file")]
    pub path: PathBuf,
    /// When it was taken, to the second.
    #[serde(rename = "taken_unix_ms")]
    pub at: WallTime,
    /// The size of the file.
    pub bytes: u64,
}

impl Snapshot {
    /// Reads the file and verifies its checksums.
    ///
    /// # Errors
    /// `InvalidData` if it has changed since it was written; otherwise the system's.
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
        let Some(at) = taken_at(name) else { continue };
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

fn sort(snapshots: &mut [Snapshot], now: WallTime) {
    snapshots.sort_by_key(|one| (one.at > now.plus_ms(AHEAD_MS_MAX), std::cmp::Reverse(one.at)));
}

fn taken_at(name: &str) -> Option<WallTime> {
    let at = jiff::civil::DateTime::strptime(NAME, name).ok()?.to_zoned(TimeZone::UTC).ok()?;
    Some(WallTime::from_unix_ms(at.timestamp().as_millisecond().try_into().ok()?))
}

fn time_of(at: WallTime) -> Timestamp {
    Timestamp::from_millisecond(at.unix_ms() as i64).unwrap_or_default()
}

/// Takes a snapshot a day, as long as the daemon runs.
pub(crate) async fn keep(shared: Arc<State>) {
    let mut next = Moment::ZERO;
    loop {
        sleep(LOOK_EVERY).await;
        if clock::now() < next || !is_due(&shared, clock::wall()) {
            continue;
        }
        next = clock::now() + EVERY;
        if let Err(failure) = take(&shared).await {
            let why = failure.to_string();
            shared.events().emit(LogEvent::new(Level::Warn, "snapshot.failed").with("why", why));
            next = clock::now() + RETRY_EVERY;
        }
    }
}

/// Whether the newest snapshot is a day old. One from the future was taken while the clock was wrong.
fn is_due(shared: &State, now: WallTime) -> bool {
    let newest = list(shared.data_dir().path()).ok().and_then(|all| Some(all.first()?.at));
    newest.is_none_or(|at| at.unix_ms().abs_diff(now.unix_ms()) >= EVERY.as_millis() as u64)
}

/// Takes a snapshot now, unless the newest one has the same content.
///
/// # Errors
/// `storage` if the disk has too little space or refuses. Nothing is left behind then.
pub(crate) async fn take(shared: &State) -> Result<SnapshotTaken, Failure> {
    let _alone = shared.locks().snapshot.lock().await;
    let dir = shared.data_dir().path().join(DIR);
    let unfinished = dir.join(UNFINISHED);
    let taken = write(shared, &dir, &unfinished).await;
    // It has been renamed, or is of no use.
    let _ = fs::remove_file(&unfinished);
    let taken = taken?;
    if !taken.unchanged {
        let (name, keys, bytes) = (&taken.name, taken.keys, taken.bytes);
        shared.events().emit(
            LogEvent::new(Level::Info, "snapshot.taken")
                .with("name", name.as_str())
                .with("keys", keys)
                .with("bytes", bytes),
        );
    }
    Ok(taken)
}

async fn write(shared: &State, dir: &Path, unfinished: &Path) -> Result<SnapshotTaken, Failure> {
    let failed = |error: io::Error| refused(error.to_string());
    create_private_dir_all(dir).map_err(failed)?;
    let file = chinwag_os::fs::open_private(unfinished).map_err(failed)?;
    file.set_len(0).map_err(failed)?;
    let mut lines = BufWriter::new(file);
    let (mut encoder, mut keys, mut bytes, mut after) = (Encoder::default(), 0, 0, None);
    loop {
        let free = free_bytes(dir).unwrap_or(u64::MAX);
        if free < SNAPSHOT_FREE_BYTES_MIN {
            return Err(refused(format!("only {} are free on the disk", crate::doctor::size(free))));
        }
        let engine = shared.engine().await?;
        let page = http::page(&engine, String::new(), after, false, u32::MAX).await?;
        let mut text = encoder.push(&page.cells);
        if page.next.is_none() {
            text += &std::mem::take(&mut encoder).finish();
        }
        lines.write_all(text.as_bytes()).map_err(failed)?;
        bytes += text.len() as u64;
        keys += page.cells.len() as u64;
        if bytes > SNAPSHOTS_BYTES_MAX {
            return Err(refused(format!("all keys take more than {} MiB", SNAPSHOTS_BYTES_MAX >> 20)));
        }
        after = page.next;
        if after.is_none() {
            break;
        }
        sleep(PAUSE).await;
    }
    let file = lines.into_inner().map_err(|error| failed(error.into_error()))?;
    let (dir, unfinished) = (dir.to_owned(), unfinished.to_owned());
    let data = shared.data_dir().path().to_owned();
    let finished = tokio::task::spawn_blocking(move || {
        file.sync_all()?;
        let before = list(&data)?;
        if let Some(newest) = before.first().filter(|newest| newest.bytes == bytes)
            && hash_of(&newest.path)? == hash_of(&unfinished)?
        {
            return Ok((newest.name.clone(), true));
        }
        let at = next_time(&before, clock::wall());
        let name = time_of(at).strftime(NAME).to_string();
        fs::rename(&unfinished, dir.join(format!("{name}{SUFFIX}")))?;
        sync_dir(&dir)?;
        for old in expendable(&list(&data)?) {
            fs::remove_file(&old.path)?;
        }
        Ok((name, false))
    });
    let finished = finished.await.map_err(|error| refused(error.to_string()))?;
    let (name, unchanged) = finished.map_err(failed)?;
    Ok(SnapshotTaken { name, keys, bytes, unchanged })
}

/// The time of a new snapshot: `now`, or just after the newest that isn't dated in the future.
fn next_time(snapshots: &[Snapshot], now: WallTime) -> WallTime {
    let present = snapshots.iter().map(|one| one.at).filter(|at| *at <= now.plus_ms(AHEAD_MS_MAX));
    present.map(|at| at.plus_ms(1_000)).fold(now, WallTime::max)
}

fn refused(why: String) -> Failure {
    Failure::new(Kind::Storage, "no snapshot could be taken").because(why)
}

fn hash_of(path: &Path) -> io::Result<blake3::Hash> {
    Ok(blake3::Hasher::new().update_reader(File::open(path)?)?.finalize())
}

/// The snapshots to remove. They are sorted, the newest first, which is always kept. If room is short, those of days come before
/// those of weeks, and further ones of the last day come last.
fn expendable(snapshots: &[Snapshot]) -> Vec<&Snapshot> {
    // The last day ends with the second newest, because the newest may have a wrong date.
    let end = snapshots.get(1).map(|one| one.at).unwrap_or_default();
    let (mut days, mut weeks, mut kept) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for (number, snapshot) in snapshots.iter().enumerate() {
        let date = time_of(snapshot.at).to_zoned(TimeZone::UTC).date();
        let week = date.iso_week_date();
        let age_ms = end.unix_ms().saturating_sub(snapshot.at.unix_ms());
        if days.len() < DAYS && days.insert(date) {
            kept.push((0, number));
        } else if !days.contains(&date) && weeks.len() < WEEKS && weeks.insert((week.year(), week.week())) {
            kept.push((1, number));
        } else if number < RECENT_MAX && age_ms < EVERY.as_millis() as u64 {
            kept.push((2, number));
        }
    }
    kept.sort();
    let mut room = SNAPSHOTS_BYTES_MAX;
    kept.retain(|(_, number)| {
        let bytes = snapshots[*number].bytes;
        let is_kept = *number == 0 || bytes <= room;
        room = room.saturating_sub(if is_kept { bytes } else { 0 });
        is_kept
    });
    let is_kept = |number: usize| kept.iter().any(|(_, kept)| *kept == number);
    snapshots.iter().enumerate().filter(|(number, _)| !is_kept(*number)).map(|(_, one)| one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;
    const NOON: u64 = 1_800_014_400_000;

    fn snapshot(hours_ago: u64, bytes: u64) -> Snapshot {
        let at = WallTime::from_unix_ms(NOON - hours_ago * HOUR_MS);
        let name = time_of(at).strftime(NAME).to_string();
        Snapshot { path: format!("{name}{SUFFIX}").into(), at, name, bytes }
    }

    fn kept(snapshots: &[Snapshot]) -> Vec<u64> {
        let gone = expendable(snapshots);
        let kept = snapshots.iter().filter(|one| !gone.contains(one));
        kept.map(|one| (NOON - one.at.unix_ms()) / HOUR_MS).collect()
    }

    #[test]
    fn a_name_is_the_time_in_utc() {
        let one = snapshot(0, 1);
        assert_eq!(one.name, "2027-01-15-120000");
        assert_eq!(taken_at(&one.name), Some(one.at));
        assert_eq!(taken_at("2027-01-15"), None);
    }

    #[test]
    fn seven_days_and_the_four_weeks_before_are_kept() {
        let mut all = Vec::new();
        for hours_ago in (0..100).map(|day| 24 * day).rev() {
            all.insert(0, snapshot(hours_ago, 1));
            let gone: Vec<Snapshot> = expendable(&all).into_iter().cloned().collect();
            all.retain(|one| !gone.contains(one));
        }
        let days: Vec<u64> = all.iter().map(|one| (NOON - one.at.unix_ms()) / HOUR_MS / 24).collect();
        assert_eq!(days[..DAYS], [0, 1, 2, 3, 4, 5, 6]);
        assert_eq!(days.len(), DAYS + WEEKS, "{days:?}");
        assert!(days[DAYS + 1..].windows(2).all(|pair| pair[1] - pair[0] == 7), "{days:?}");
    }

    #[test]
    fn all_of_the_last_day_are_kept_and_later_only_its_newest() {
        let hourly: Vec<Snapshot> = (0..40).map(|hour| snapshot(hour, 1)).collect();
        let kept = kept(&hourly);
        assert_eq!(kept[..24], (0..24).collect::<Vec<_>>());
        assert_eq!(kept.len(), 25, "{kept:?}");
    }

    #[test]
    fn a_snapshot_under_a_wrong_clock_removes_none_and_does_not_affect_later_names() {
        let noon = WallTime::from_unix_ms(NOON);
        let ahead = Snapshot { at: noon.plus_ms(9_000 * HOUR_MS), ..snapshot(0, 2) };
        let mut all = vec![ahead.clone(), snapshot(1, 1), snapshot(2, 1), snapshot(30, 1)];
        assert_eq!(expendable(&all).len(), 0);
        sort(&mut all, noon);
        assert_eq!((all.last(), next_time(&all, noon)), (Some(&ahead), noon));
        assert_eq!(next_time(&[snapshot(0, 1)], noon), noon.plus_ms(1_000));
    }

    #[test]
    fn together_they_have_a_limit_and_older_days_come_before_more_of_today() {
        let today = (0..12).map(|hour| snapshot(hour, SNAPSHOTS_BYTES_MAX / 8));
        let all: Vec<Snapshot> =
            today.chain((1..5).map(|day| snapshot(24 * day, SNAPSHOTS_BYTES_MAX / 8))).collect();
        assert_eq!(kept(&all), [0, 1, 2, 3, 24, 48, 72, 96]);
        let large: Vec<Snapshot> = (0..4).map(|day| snapshot(24 * day, SNAPSHOTS_BYTES_MAX / 2)).collect();
        assert_eq!(kept(&large), [0, 24]);
        assert_eq!(kept(&[snapshot(0, 2 * SNAPSHOTS_BYTES_MAX), snapshot(24, 1)]), [0]);
    }
}
