//! `chinwag doctor --store`: verifies the store of the replicated state, and the records of the DHT.

use crate::data_dir::{check_utf8, store_failure};
use crate::engine::{Command, ReplicaSummary, State};
use crate::ops;
use crate::ops::data::snapshots;
use chinwag_api::english;
use chinwag_api::{BlobHash, Check, CheckQuery, CheckedRecords, CheckedStore, Failure, Finding, Kind};
use chinwag_base::{DiskError, DiskErrorKind};
use chinwag_os::task::spawn_blocking;
use chinwag_store::{DataDir, DataFile, ExaminedRecords, ExaminedStore, StoreError};
use std::path::Path;
use std::sync::Arc;

/// The maximum number of damaged rows or faults that one finding lists.
const LISTED_ITEMS_MAX: usize = 4;

const RESTART_HINT: &str = "chinwag up    saves what is intact; other members send the rest again";
const REPORT_HINT: &str =
    "copy the data directory, and report this: the cause is a bug in chinwag or bad memory in this machine";
const RESYNC_HINT: &str = "if chinwag members shows that the others have all writes (BEHIND 0): stop the daemon, rename store.redb, start it; they send everything again";

/// Checks the store in the data directory `dir`, on which no daemon runs. Nothing is changed.
///
/// # Errors
/// If there is no such directory, or its store cannot be opened, for example because a daemon uses it.
pub fn check_data_dir(dir: &Path, blobs: bool) -> Result<Check, Failure> {
    check_utf8(dir)?;
    if !dir.is_dir() {
        return Err(Failure::new(Kind::BadRequest, format!("there is no data directory {}", dir.display()))
            .hint("use another one: --data DIR"));
    }

    let data_dir = DataDir::unlocked(dir);
    let (store, dht) = data_dir.examine(blobs).map_err(store_failure)?;
    let as_disk_error =
        |damage: StoreError| DiskError::new(DiskErrorKind::Damaged, damage.because.join("; "));
    let dht = dht.map(|examined| examined.map_err(as_disk_error));

    let live =
        Finding::unknown("live", "no daemon is running on it, so it was not compared with a daemon's memory");
    let path = data_dir.file(DataFile::Store);
    let mut findings = match store {
        Some(Ok(examined)) => return Ok(build_report(None, dir, examined, dht, vec![live])),
        None => vec![super::databases::missing_finding("store", &path)],
        Some(Err(damage)) => {
            let message = format!("{}: {}", damage.message, damage.because.join("; "));
            vec![Finding::bad("rows", message, RESTART_HINT)]
        }
    };
    findings.extend(dht.as_ref().map(records_finding));
    let records = dht.and_then(Result::ok).map(|examined| examined.counts);
    Ok(Check::new(None, dir.to_owned(), None, records, findings))
}

/// Checks a running daemon's store, and compares it with the replica in memory.
/// A damaged database is written anew from memory, and a damaged blob is fetched from its other owners.
pub(crate) async fn check(state: &Arc<State>, query: CheckQuery) -> Result<Check, Failure> {
    let guard = state.locks().check.clone().try_lock_owned().map_err(|_| {
        Failure::new(Kind::Busy, "another check is running").hint("try again when it has finished")
    })?;
    let state = state.clone();
    let task = tokio::spawn(async move {
        // The check keeps running if the client disconnects, so it must keep the lock too.
        let _guard = guard;
        check_and_repair(&state, query).await
    });
    task.await.map_err(panic_failure)?
}

async fn check_and_repair(state: &Arc<State>, query: CheckQuery) -> Result<Check, Failure> {
    let mut repairs = Vec::new();
    let (examined, mut dht, live) = match examine_running(state, query).await {
        Err(damage) if damage.kind == Kind::Damaged => {
            ops::data::store::rewrite_databases(state)
                .await
                .map_err(|why| why.because(damage.message.clone()))?;
            repairs.push(format!("{}; the daemon has written it anew from memory", damage.message));
            examine_running(state, query).await?
        }
        result => result?,
    };

    if let Ok(records) = &mut dht {
        let repaired = ops::files::repair_blobs(&*state.engine().await?, &records.bad_blobs).await?;
        // The messages of damaged blobs contain their hashes.
        let is_repaired = |bad: &str| repaired.iter().any(|hash: &BlobHash| bad.contains(&hash.to_string()));
        records.bad.retain(|bad| !is_repaired(bad));
        records.counts.damaged = records.bad.len() as u64;
        if !repaired.is_empty() {
            repairs.push(format!(
                "{} fetched again from other members",
                english::count(repaired.len() as u64, "damaged blob")
            ));
        }
    }

    let mut findings = vec![compare_with_replica(&examined, live)];
    let hint = "nothing is lost, but check the disk: it has lost or changed bytes";
    findings.extend(repairs.into_iter().map(|repair| Finding::warning("repair", repair, hint)));
    // The report reads and hashes all snapshots.
    let state = state.clone();
    let name = Some(state.name().to_string());
    let report = move || build_report(name, state.data_dir().path(), examined, Some(dht), findings);
    spawn_blocking(report).await.map_err(panic_failure)
}

/// Reads both databases from the disk. The summary describes the replica at the same commit.
///
/// # Errors
/// [`Kind::Damaged`] if a database or the journal is damaged.
async fn examine_running(
    state: &State,
    query: CheckQuery,
) -> Result<(ExaminedStore, RecordsResult, ReplicaSummary), Failure> {
    let damaged = |file: &str, why: String| Failure::new(Kind::Damaged, format!("{file} was damaged: {why}"));
    if ops::data::store::is_database_missing(state) {
        return Err(damaged("a database", "it was deleted or emptied".to_owned()));
    }
    let engine = state.engine().await?;
    let (snapshot, live) =
        engine.request(Command::Snapshot).await?.map_err(|why| damaged("store.redb", why.to_string()))?;
    let storage = engine.storage().clone();
    let task = spawn_blocking(move || {
        let (examined, records) = storage.examine(snapshot, query.blobs).map_err(store_failure)?;
        let Some(records) = records else { return Err(damaged("the store", list_first(&examined.bad, 0))) };
        Ok((examined, records, live))
    });
    task.await.map_err(panic_failure)?
}

fn panic_failure(panic: tokio::task::JoinError) -> Failure {
    Failure::new(Kind::Internal, "the check task panicked").because(panic.to_string())
}

/// The examined DHT records, or the error of reading them.
type RecordsResult = Result<ExaminedRecords, DiskError>;

fn build_report(
    name: Option<String>,
    dir: &Path,
    examined: ExaminedStore,
    dht: Option<RecordsResult>,
    live: Vec<Finding>,
) -> Check {
    let mut findings = vec![rows_finding(&examined), log_finding(&examined), cells_finding(&examined)];
    findings.extend(live);
    findings.extend(dht.as_ref().map(records_finding));
    findings.extend(damaged_snapshots(dir));
    let records = dht.and_then(Result::ok).map(|examined| examined.counts);
    Check::new(name, dir.to_owned(), Some(examined.counts), records, findings)
}

/// Reports on the DHT's records. Damaged records are recoverable,
/// because each record's other owners have copies.
fn records_finding(dht: &RecordsResult) -> Finding {
    const REFETCH_HINT: &str =
        "a running daemon fetches them from the other members; start those that are offline";
    match dht {
        Err(why) => {
            let hint = if why.kind() == DiskErrorKind::Damaged { RESTART_HINT } else { "chinwag status" };
            Finding::bad("records", format!("the records of the DHT cannot be read: {why}"), hint)
        }
        Ok(examined) if !examined.bad.is_empty() => {
            let message = format!(
                "{} of the DHT damaged: {}",
                english::count(examined.counts.damaged, "record"),
                list_first(&examined.bad, 0)
            );
            Finding::bad("records", message, REFETCH_HINT)
        }
        Ok(ExaminedRecords { counts: CheckedRecords { rows, blobs, blobs_read, .. }, .. }) => {
            let read = match (blobs, blobs_read) {
                (0, _) => String::new(),
                (_, true) => ", and each blob matches its hash".to_owned(),
                (_, false) => "; --blobs verifies the blobs too".to_owned(),
            };
            Finding::good(
                "records",
                format!(
                    "{} of the DHT, including {}{read}",
                    english::count(*rows, "record"),
                    english::count(*blobs, "blob")
                ),
            )
        }
    }
}

fn damaged_snapshots(dir: &Path) -> Option<Finding> {
    let damaged: Vec<String> = match snapshots::list(dir) {
        Err(error) => vec![error.to_string()],
        Ok(all) => {
            let errors =
                all.iter().filter_map(|snapshot| Some((snapshot.path.display(), snapshot.verify().err()?)));
            // The daemon may remove an old snapshot meanwhile.
            let errors = errors.filter(|(_, error)| error.kind() != std::io::ErrorKind::NotFound);
            errors.map(|(path, error)| format!("{path}: {error}")).collect()
        }
    };
    (!damaged.is_empty()).then(|| {
        let message = format!(
            "{} can't be restored: {}",
            english::count(damaged.len() as u64, "snapshot"),
            list_first(&damaged, 0)
        );
        Finding::bad(
            "snapshots",
            message,
            "chinwag data snapshots --take, and move the damaged files elsewhere",
        )
    })
}

/// Joins the first few items, and appends the number of remaining items plus `more`.
fn list_first(items: &[String], more: usize) -> String {
    let shown = items.iter().take(LISTED_ITEMS_MAX).cloned().collect::<Vec<_>>().join("; ");
    match items.len().saturating_sub(LISTED_ITEMS_MAX) + more {
        0 => shown,
        more => format!("{shown}; and {more} more"),
    }
}

/// Reports the store's damaged rows.
fn rows_finding(examined: &ExaminedStore) -> Finding {
    let rows = &examined.counts;
    let all = rows.log_rows + rows.cell_rows + rows.checkpoint_rows + rows.invite_rows;
    if examined.bad.is_empty() {
        return Finding::good(
            "rows",
            format!("{} readable, with the right checksums", english::count(all, "row")),
        );
    }
    // `all` is no total for these: it lacks the damaged rows of the log, and rows that are lost.
    let damaged = english::count(examined.bad.len() as u64, "damaged row");
    let message = format!("{damaged}: {}", list_first(&examined.bad, 0));
    Finding::bad("rows", message, RESTART_HINT)
}

fn log_finding(examined: &ExaminedStore) -> Finding {
    let gaps: Vec<String> = examined
        .gaps
        .iter()
        .map(|gap| match gap.start() == gap.end() {
            true => gap.start().to_string(),
            false => format!("{} to {}", gap.start(), gap.end()),
        })
        .collect();
    if gaps.is_empty() {
        let CheckedStore { log_rows: rows, position, .. } = examined.counts;
        return Finding::good("log", format!("no rows are missing: {rows} up to position {position}"));
    }
    Finding::bad("log", format!("rows are missing at position {}", list_first(&gaps, 0)), RESYNC_HINT)
}

fn cells_finding(examined: &ExaminedStore) -> Finding {
    let audit = &examined.audit;
    let faults: Vec<String> = audit.faults.iter().map(ToString::to_string).collect();
    if !faults.is_empty() {
        return Finding::bad("keys", list_first(&faults, audit.more), REPORT_HINT).hint(RESYNC_HINT);
    }
    if examined.checkpoint_agrees == Some(false) {
        let message = "the keys do not match the digest in the checkpoint";
        return Finding::bad("keys", message, RESYNC_HINT).hint(REPORT_HINT);
    }
    let CheckedStore { keys, notes, .. } = examined.counts;
    let counts = format!("{} and {}", english::count(keys, "key"), english::count(notes, "pending removal"));
    Finding::good("keys", format!("{counts} match the clock, the log and the digests"))
}

/// Compares the store with the replica in memory, at the same commit.
fn compare_with_replica(examined: &ExaminedStore, live: ReplicaSummary) -> Finding {
    let CheckedStore { position, keys, digest, clock_digest, .. } = examined.counts;
    let live_digest = live.state;
    let live_clock = live.clock;
    let live_keys = live.keys as u64;
    if (position, keys, digest, clock_digest) == (live.position, live_keys, live_digest, live_clock) {
        return Finding::good("live", "the daemon has the same state".to_owned());
    }
    let message = format!(
        "the daemon and its disk differ: position {} and {position}, {} and {}, digest {live_digest:#} and {digest:#}, clock {live_clock:#} and {clock_digest:#}",
        live.position,
        english::count(live_keys, "key"),
        english::count(keys, "key"),
    );
    Finding::bad("live", message, "save the data: chinwag data export -o FILE, and then chinwag restart")
        .hint(REPORT_HINT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::CheckStatus;
    use chinwag_base::Digest;
    use chinwag_crdt::{Audit, Fault};
    use std::ops::RangeInclusive;

    fn healthy_store() -> ExaminedStore {
        ExaminedStore {
            counts: CheckedStore { position: 3, keys: 1, ..Default::default() },
            ..Default::default()
        }
    }

    fn live_summary() -> ReplicaSummary {
        ReplicaSummary { position: 3, clock: Digest::EMPTY, state: Digest::EMPTY, keys: 1 }
    }

    fn check(examined: ExaminedStore, live: ReplicaSummary) -> (bool, Vec<(String, CheckStatus)>) {
        let live = vec![compare_with_replica(&examined, live)];
        let check = build_report(None, Path::new("/d"), examined, Some(Ok(ExaminedRecords::default())), live);
        assert!(check.findings.iter().all(|f| !f.status.needs_action() || !f.tries.is_empty()));
        (check.healthy, check.findings.into_iter().map(|f| (f.check, f.status)).collect())
    }

    #[test]
    fn damaged_rows_are_not_counted_out_of_the_readable_ones() {
        let mut examined = healthy_store();
        examined.counts.log_rows = 1;
        examined.bad = vec!["position 1".into(), "position 2".into()];
        assert_eq!(rows_finding(&examined).message, "2 damaged rows: position 1; position 2");
    }

    fn finding(name: &str, status: CheckStatus) -> (String, CheckStatus) {
        (name.to_owned(), status)
    }

    #[test]
    fn a_store_that_matches_the_replica_in_memory_is_healthy() {
        let good = ["rows", "log", "keys", "live", "records"].map(|check| finding(check, CheckStatus::Good));
        assert_eq!(check(healthy_store(), live_summary()), (true, good.to_vec()));
    }

    #[test]
    fn each_kind_of_store_damage_or_mismatch_makes_the_check_unhealthy() {
        let bad = |examined: ExaminedStore, live: ReplicaSummary, finding: (String, CheckStatus)| {
            let (healthy, findings) = check(examined, live);
            assert!(!healthy && findings.contains(&finding), "{findings:?}");
        };

        bad(
            ExaminedStore { bad: vec!["k: wrong".into()], ..healthy_store() },
            live_summary(),
            finding("rows", CheckStatus::Bad),
        );
        bad(
            ExaminedStore { gaps: vec![RangeInclusive::new(2, 2)], ..healthy_store() },
            live_summary(),
            finding("log", CheckStatus::Bad),
        );
        bad(
            ExaminedStore { checkpoint_agrees: Some(false), ..healthy_store() },
            live_summary(),
            finding("keys", CheckStatus::Bad),
        );
        let audit = Audit { faults: vec![Fault::Clock], ..healthy_store().audit };
        bad(ExaminedStore { audit, ..healthy_store() }, live_summary(), finding("keys", CheckStatus::Bad));
        bad(
            healthy_store(),
            ReplicaSummary { position: 4, ..live_summary() },
            finding("live", CheckStatus::Bad),
        );
        bad(healthy_store(), ReplicaSummary { keys: 2, ..live_summary() }, finding("live", CheckStatus::Bad));
        bad(
            healthy_store(),
            ReplicaSummary { state: Digest::of("test", b""), ..live_summary() },
            finding("live", CheckStatus::Bad),
        );
        bad(
            healthy_store(),
            ReplicaSummary { clock: Digest::of("test", b""), ..live_summary() },
            finding("live", CheckStatus::Bad),
        );
    }

    #[test]
    fn damaged_dht_records_are_reported() {
        let status_of = |dht: RecordsResult| records_finding(&dht).status;
        let bad = ExaminedRecords { bad: vec!["a blob".into()], ..ExaminedRecords::default() };
        assert_eq!(
            (status_of(Ok(bad)), status_of(Err(std::io::Error::other("no").into()))),
            (CheckStatus::Bad, CheckStatus::Bad)
        );
        let counts = CheckedRecords { rows: 2, blobs: 1, blobs_read: true, ..Default::default() };
        let finding = records_finding(&Ok(ExaminedRecords { counts, ..Default::default() }));
        assert!(finding.message.ends_with("each blob matches its hash"), "{finding:?}");
    }

    #[test]
    fn a_finding_truncates_a_long_list_and_counts_the_rest() {
        let items: Vec<String> = (0..6).map(|n| n.to_string()).collect();
        assert_eq!(list_first(&items, 10), "0; 1; 2; 3; and 12 more");
        assert_eq!(list_first(&items[..2], 0), "0; 1");
    }

    #[test]
    fn a_directory_without_a_store_has_nothing_to_check() {
        let dir = tempfile::tempdir().unwrap();
        let check = check_data_dir(dir.path(), false).unwrap();
        assert!(check.healthy && check.store.is_none(), "{check:?}");
        assert!(check_data_dir(&dir.path().join("missing"), false).is_err());
    }
}
