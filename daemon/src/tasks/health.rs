//! Whether this daemon can do its work.
//!
//! A missing error proves nothing: a disk that hangs returns no error, it never returns. So the tasks and threads that the
//! daemon depends on note when they began their present step ([`Progress`]), and a step that exceeds its bound is a problem
//! like a failed one. Beside them, tasks report what they cannot do at present ([`Standing`]), such as a file for invites that
//! cannot be written. `/healthz`, `/readyz`, `chinwag status`, `chinwag doctor`, the service manager and the metric
//! `chinwag_healthy` all read the same list.

use crate::doctor::{clocks, span};
use crate::events::LogEvent;
use crate::handle::Shared;
use chinwag_api::event::Level;
use chinwag_api::{Finding, Problem};
use chinwag_base::limits::{DISK_LOOK_STUCK_MS, FREE_BYTES_MIN};
use chinwag_os::{Progress, clock, lock};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// How often the disk's free space and the listeners are checked.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// How long a daemon in an overlay may listen on no address: sockets take a moment to open, and to move to another network.
const DEAF_MAX: Duration = Duration::from_secs(10);
/// How long a health check waits while one engine replaces another, as when a daemon joins an overlay.
const ENGINE_WITHIN: Duration = Duration::from_secs(2);

/// Something that keeps the daemon from its work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Trouble {
    kind: &'static str,
    message: String,
    hint: String,
    is_stuck: bool,
}

impl Trouble {
    pub(crate) fn new(kind: &'static str, message: impl Into<String>, hint: impl Into<String>) -> Self {
        Trouble { kind, message: message.into(), hint: hint.into(), is_stuck: false }
    }

    /// The same, caused by a step that does not end.
    pub(crate) fn stuck(self) -> Self {
        Trouble { is_stuck: true, ..self }
    }

    /// What other members show of it; `None` if it is over in a moment.
    fn health(&self) -> Option<&'static str> {
        Some(match self.kind {
            "space" => "disk_full",
            "disk" => "disk_stuck",
            "storage" | "records" if self.is_stuck => "disk_stuck",
            "storage" => "writes_refused",
            "records" => "records_refused",
            "node" | "network" => "stuck",
            "listen" => "not_listening",
            "sync" => "sync_stuck",
            "restarting" | "leaving" => return None,
            kind => kind,
        })
    }

    /// Its stable name.
    pub(crate) const fn kind(&self) -> &'static str {
        self.kind
    }
}

impl From<Trouble> for Problem {
    fn from(trouble: Trouble) -> Self {
        Problem { kind: trouble.kind.into(), message: trouble.message }
    }
}

/// What tasks of this daemon cannot do at present, one problem of each kind.
#[derive(Debug, Default)]
pub(crate) struct Standing {
    troubles: Mutex<BTreeMap<&'static str, Trouble>>,
    disk_look: Progress,
}

impl Standing {
    /// Reports a problem, in place of an earlier one of its kind.
    pub(crate) fn report(&self, trouble: Trouble) {
        lock(&self.troubles).insert(trouble.kind, trouble);
    }

    /// The problem of this kind is over.
    pub(crate) fn clear(&self, kind: &'static str) {
        lock(&self.troubles).remove(kind);
    }

    fn set(&self, kind: &'static str, trouble: Option<Trouble>) {
        match trouble {
            Some(trouble) => self.report(trouble),
            None => self.clear(kind),
        }
    }

    fn troubles(&self) -> Vec<Trouble> {
        let disk = self.disk_look.stuck().map(|lasted| {
            let message = format!("the disk of the data directory has not answered for {}", span(lasted));
            Trouble::new("disk", message, CHECK_DISK)
        });
        disk.into_iter().chain(lock(&self.troubles).values().cloned()).collect()
    }
}

/// What to try when the disk hangs.
pub(crate) const CHECK_DISK: &str =
    "dmesg    shows errors of the disk; a network disk may have lost its server";

/// Everything that keeps this daemon from its work, the disk first. It answers also while the disk or the node hangs.
pub(crate) async fn troubles(shared: &Shared) -> Vec<Trouble> {
    let Ok(engine) = timeout(ENGINE_WITHIN, shared.engine.read()).await else {
        let message = "the daemon is restarting its node, and that takes longer than usual";
        return vec![Trouble::new("restarting", message, "see the daemon's log")];
    };
    let Some(engine) = engine.as_ref() else {
        return vec![Trouble::new("leaving", "the daemon is stopping", "start it again: chinwag up")];
    };
    let mut troubles = engine.troubles();
    troubles.extend(shared.standing.troubles());
    troubles
}

/// The same as findings of `chinwag doctor`, without those kinds that it examines by itself.
pub(crate) async fn findings(shared: &Shared) -> Vec<Finding> {
    let troubles = troubles(shared).await.into_iter();
    let troubles = troubles.filter(|trouble| !["space", "listen"].contains(&trouble.kind));
    troubles.map(|trouble| Finding::bad(trouble.kind, trouble.message, trouble.hint)).collect()
}

/// Looks after what no task would notice by itself, and logs when the daemon becomes unhealthy or healthy. Runs as long as
/// the daemon.
pub(crate) async fn watch(shared: Arc<Shared>) {
    let (mut deaf, mut was_healthy) = (None, true);
    loop {
        look(&shared, &mut deaf).await;
        let troubles = troubles(&shared).await;
        if troubles.is_empty() != was_healthy {
            was_healthy = troubles.is_empty();
            if was_healthy {
                shared.log.emit(LogEvent::new(Level::Info, "daemon.healthy"));
            } else {
                let problems: Vec<&str> = troubles.iter().map(|trouble| trouble.message.as_str()).collect();
                shared.log.emit(
                    LogEvent::new(Level::Warn, "daemon.unhealthy").with("problems", problems.join("; ")),
                );
            }
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Spreads the worst problem of this daemon to the other members, as its tag `health`. Runs as long as the daemon, and apart from
/// [`watch`], which a disk that hangs can stop.
pub(crate) async fn spread(shared: Arc<Shared>) {
    let mut spread = None;
    loop {
        sleep(LOOK_EVERY).await;
        let troubles = troubles(&shared).await;
        let health = worst(&troubles).or_else(|| is_clock_off(&shared).then_some("clock_off"));
        if health != spread && shared.set_health(health).await.is_ok() {
            spread = health;
        }
    }
}

/// A full disk explains most of the others; else the first.
fn worst(troubles: &[Trouble]) -> Option<&'static str> {
    let full = troubles.iter().find(|trouble| trouble.kind == "space");
    full.into_iter().chain(troubles).find_map(Trouble::health)
}

/// Whether the clocks of all other members differ from this one. That keeps the daemon from no work, so it is no trouble.
fn is_clock_off(shared: &Shared) -> bool {
    let engine = shared.engine.try_read().ok().and_then(|engine| engine.clone());
    engine.is_some_and(|engine| {
        let differences = engine.clocks.differences(clock::now(), clock::wall());
        clocks::is_ours_off(&differences.into_values().collect::<Vec<_>>())
    })
}

async fn look(shared: &Shared, deaf: &mut Option<Instant>) {
    let standing = &shared.standing;
    let dir = shared.home.dir().to_owned();
    standing.disk_look.begin(DISK_LOOK_STUCK_MS);
    // It may never return, so one such look is under way at a time.
    let free = tokio::task::spawn_blocking(move || free_bytes(&dir)).await.ok().flatten();
    standing.disk_look.end();
    standing.set("space", free.and_then(no_space));

    let Ok(engine) = shared.running().await else { return };
    standing.set("deleted", crate::store::missing::while_running(&shared.home, engine.papers.is_some()));
    if engine.papers.is_none() {
        return;
    }
    let is_deaf = shared.addresses().is_empty();
    *deaf = is_deaf.then(|| deaf.unwrap_or_else(Instant::now));
    standing.set(
        "listen",
        deaf.filter(|since| since.elapsed() > DEAF_MAX).map(|_| {
            let message = "it listens on no address, so no member can connect to it";
            Trouble::new(
                "listen",
                message,
                "check the setting `listen` against the addresses of this machine: ip address",
            )
        }),
    );
}

/// The problem of differences that make no progress, given each peer's name and the time since the last progress.
pub(crate) fn sync_stuck(peers: &[(String, Duration)]) -> Option<Trouble> {
    let (name, lasted) = peers.iter().max_by_key(|(_, lasted)| *lasted)?;
    let others = if peers.len() > 1 { format!(" and {} more", peers.len() - 1) } else { String::new() };
    let message = format!("the sync with {name}{others} has made no progress for {}", span(*lasted));
    Some(Trouble::new("sync", message, format!("chinwag diff {name}    and chinwag doctor on that member")))
}

pub(crate) fn free_bytes(dir: &Path) -> Option<u64> {
    let stat = rustix::fs::statvfs(dir).ok()?;
    Some(stat.f_bavail.saturating_mul(stat.f_frsize))
}

fn no_space(free: u64) -> Option<Trouble> {
    (free < FREE_BYTES_MIN).then(|| {
        let message =
            format!("the disk is full: {} are free, and a write may need more", crate::doctor::size(free));
        Trouble::new("space", message, "free space on the disk; the daemon needs no restart")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_one_problem_until_it_is_cleared() {
        let standing = Standing::default();
        assert_eq!(standing.troubles(), []);
        standing.report(Trouble::new("invite", "no directory", "mkdir"));
        standing.report(Trouble::new("invite", "no permission", "chmod"));
        standing.report(Trouble::new("config", "line 3", "edit it"));
        let messages: Vec<String> = standing.troubles().into_iter().map(|trouble| trouble.message).collect();
        assert_eq!(messages, ["line 3", "no permission"]);
        standing.clear("invite");
        standing.clear("config");
        assert_eq!(standing.troubles(), []);
    }

    #[test]
    fn other_members_see_the_worst_problem() {
        let of = |kind| Trouble::new(kind, "", "");
        assert_eq!(worst(&[]), None);
        assert_eq!(worst(&[of("leaving")]), None);
        assert_eq!(worst(&[of("storage"), of("space")]), Some("disk_full"));
        assert_eq!(worst(&[of("storage").stuck(), of("listen")]), Some("disk_stuck"));
        assert_eq!(worst(&[of("storage")]), Some("writes_refused"));
        assert_eq!(worst(&[of("config")]), Some("config"));
    }

    #[test]
    fn a_stuck_sync_is_a_problem_that_names_the_longest_one() {
        assert_eq!(sync_stuck(&[]), None);
        let peers = [("bob", 61), ("cleo", 90)].map(|(name, s)| (name.to_owned(), Duration::from_secs(s)));
        let trouble = sync_stuck(&peers).unwrap();
        assert!(trouble.message.starts_with("the sync with cleo and 1 more has made no progress for "));
        assert_eq!(worst(&[trouble]), Some("sync_stuck"));
    }

    #[test]
    fn a_disk_without_room_for_one_write_is_a_problem() {
        assert!(no_space(0).is_some_and(|trouble| trouble.message.contains("0 B are free")));
        assert_eq!(no_space(FREE_BYTES_MIN), None);
    }
}
