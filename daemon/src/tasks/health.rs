//! Periodic health checks, and the tag `health` that shows their result to other members.
//!
//! `/healthz`, `status`, `doctor`, the service manager and the metrics all read one list of problems, so that
//! they can't disagree. Errors alone can't fill that list, because a disk that hangs returns none. So the
//! threads of the disk and the tasks of the node and the network record when their current step began, and a
//! step that takes too long is a problem too.

use crate::data_dir::disk;
use crate::doctor::clocks;
use crate::engine::problem::{Problem, ProblemKind, health_tag};
use crate::engine::{Engine, State};
use chinwag_api::human;
use chinwag_base::DiskErrorKind;
use chinwag_base::limits::{DISK_QUERY_STUCK_MS, FREE_BYTES_MIN, SYNC_STUCK_MS};
use chinwag_os::clock;
use chinwag_os::task::spawn_blocking;
use chinwag_store::{DataDir, DataFile};
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::sync::oneshot;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The time after a start within which an earlier problem shows again. A stuck sync takes the longest.
const RECURRENCE_TIME: Duration = Duration::from_millis(2 * SYNC_STUCK_MS);

/// Checks the disk and the data directory, and logs when the daemon becomes unhealthy or healthy.
pub(super) async fn check(state: Arc<State>) {
    let disk = FreeSpaceThread::start(state.data_dir().path().to_owned());
    loop {
        let free_bytes = check_free_space(&state, &disk).await;
        if let Ok(engine) = state.engine().await {
            check_files(&state, engine.credentials().is_some());
            if free_bytes.is_none_or(|free| free >= FREE_BYTES_MIN) {
                recheck_full_disk(&state, &engine).await;
            }
        }

        if state.uptime() > RECURRENCE_TIME {
            state.reported_problems().adopt_warning(state.events());
        }
        let problems = state.problems().await;
        if !is_leaving(&state, &problems) {
            state.reported_problems().log_change(&problems, state.events());
        }
        next_check().await;
    }
}

/// Whether the daemon is stopping, or has left its overlay. Both were requested, and deserve no warning.
fn is_leaving(state: &State, problems: &[Problem]) -> bool {
    let has_left = |engine: Arc<Engine>| engine.authorizer().access_list().leave(&engine.id()).is_some();
    problems.iter().any(|problem| match problem.kind() {
        ProblemKind::Leaving => true,
        ProblemKind::Evicted => state.try_engine().is_none_or(has_left),
        _ => false,
    })
}

/// Keeps the tag `health` up to date. It is a separate task, because a hung disk blocks [`check`].
pub(super) async fn update_tag(state: Arc<State>) {
    let mut current = None;
    loop {
        next_check().await;
        let mut tag = health_tag(&state.problems().await);
        if tag.is_none() && is_clock_off(&state).await {
            tag = Some("clock_off");
        }
        if tag != current && state.set_health_tag(tag).await.is_ok() {
            current = tag;
        }
    }
}

/// Waits for the next check. One that comes late is skipped: after a pause of the process, every task seems
/// stuck for a moment.
async fn next_check() {
    loop {
        let due = clock::next_tick(clock::now(), CHECK_INTERVAL);
        clock::Timer::new().until(due).await;
        if clock::now().since(due) < CHECK_INTERVAL {
            return;
        }
        // The next tick may be only milliseconds away.
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Whether the local clock differs from all other members' clocks. The daemon still works then, so this is
/// not a [`Problem`].
async fn is_clock_off(state: &State) -> bool {
    let Some(engine) = state.try_engine() else { return false };
    clocks::is_local_clock_off(&engine).await
}

/// Queries the free space of a directory on one lasting thread, so that a check starts no thread.
/// It is a thread of tokio's pool, because an empty pool panics if the system refuses a new thread.
struct FreeSpaceThread(mpsc::Sender<oneshot::Sender<Option<u64>>>);

impl FreeSpaceThread {
    fn start(dir: PathBuf) -> Self {
        let (sender, queries) = mpsc::channel::<oneshot::Sender<_>>();
        spawn_blocking(move || {
            for reply in queries {
                let _ = reply.send(chinwag_os::fs::free_bytes(&dir).ok());
            }
        });
        FreeSpaceThread(sender)
    }

    async fn free_bytes(&self) -> Option<u64> {
        let (reply, free) = oneshot::channel();
        self.0.send(reply).ok()?;
        free.await.ok()?
    }
}

/// Reports a full disk, and returns the free bytes if they are known.
async fn check_free_space(state: &State, disk: &FreeSpaceThread) -> Option<u64> {
    let problems = state.reported_problems();
    problems.disk_probe().begin(DISK_QUERY_STUCK_MS);
    let free = disk.free_bytes().await;
    problems.disk_probe().end();
    problems.set(ProblemKind::Space, free.and_then(disk_full_problem));
    free
}

/// Ends the problem that a full disk has refused writes, if the disk takes a test write now. An idle daemon
/// makes no other write that would show this.
async fn recheck_full_disk(state: &Arc<State>, engine: &Engine) {
    let Some(refused_at) = engine.disk_full_at() else { return };
    // Received writes are retried each second, and they may need more room than the test.
    if clock::now().since(refused_at) < CHECK_INTERVAL {
        return;
    }

    let probe = state.reported_problems().disk_probe();
    let owned_state = Arc::clone(state);
    probe.begin(DISK_QUERY_STUCK_MS);
    let has_room = spawn_blocking(move || owned_state.data_dir().has_room()).await;
    probe.end();
    if has_room.unwrap_or(false) {
        engine.end_disk_full(refused_at);
    }
}

fn check_files(state: &State, is_member: bool) {
    let lost = state.data_dir().lost_files(is_member);
    let problem = lost.first().map(|file| lost_file_problem(state.data_dir(), *file));
    state.reported_problems().set(ProblemKind::Deleted, problem);
}

fn lost_file_problem(data_dir: &DataDir, file: DataFile) -> Problem {
    const EXPORT: &str = "chinwag data export -o FILE    saves the keys";
    const FREE_SPACE: &str =
        "if this lasts, free space on the disk, so that the daemon can write the file anew";
    const RESTORE: &str = "restore the file from a backup";
    let (consequence, hint) = match file {
        DataFile::Lock => ("the keys and the membership are lost", EXPORT),
        // The daemon writes these two anew within seconds, if the disk has room.
        DataFile::Store => ("the keys are lost here", FREE_SPACE),
        DataFile::Records => ("the DHT records are lost here", FREE_SPACE),
        DataFile::IdentityKey => ("this member's identity is lost", RESTORE),
        DataFile::Credentials => ("the membership is lost", RESTORE),
        DataFile::Members => ("the members and evictions are lost here", RESTORE),
        _ => ("its content is lost", RESTORE),
    };
    let loss = match file {
        DataFile::Lock => "the data directory was deleted".to_owned(),
        _ => format!("{} was deleted or emptied", data_dir.file(file).display()),
    };
    Problem::new(ProblemKind::Deleted, format!("{loss}: {consequence} when this daemon ends"), hint)
}

fn disk_full_problem(free_bytes: u64) -> Option<Problem> {
    (free_bytes < FREE_BYTES_MIN).then(|| {
        let free = human::size(free_bytes);
        let message = format!("the disk is full: {free} are free, and a write may need more");
        Problem::new(ProblemKind::Space, message, disk::hint(DiskErrorKind::Full))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_without_space_for_one_write_is_a_problem() {
        assert!(disk_full_problem(0).is_some_and(|problem| problem.message().contains("0 B are free")));
        assert_eq!(disk_full_problem(FREE_BYTES_MIN), None);
    }
}
