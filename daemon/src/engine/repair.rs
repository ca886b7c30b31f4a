//! Replaces damaged databases when an engine starts or stops, and logs that.
//!
//! Only a stop writes a database from memory: no commit runs beside it then. So a running daemon repairs a
//! database by restarting its engine.

use super::State;
use crate::events::{EventSink, LogEvent};
use chinwag_api::{Failure, Kind};
use chinwag_node::Node;
use chinwag_store::data_dir::DataDir;
use chinwag_store::state::database::verify;
use chinwag_store::{dht, repair};
use std::path::{Path, PathBuf};
use tokio::task::spawn_blocking;

/// The number of unreadable keys that the log names.
const LOGGED_KEYS_MAX: usize = 10;

/// Replaces the store by what can be read in it. `damage` is `None` if the store is missing.
pub(super) async fn salvage_store(state: &State, damage: Option<Failure>) -> Result<(), Failure> {
    let path = state.data_dir().store_path();
    if let Some(damage) = &damage {
        repair::check_not_repairing(&path, damage)?;
    }
    let credentials = state.data_dir().credentials()?;
    let store = path.clone();
    let (aside, unreadable) = spawn_blocking(move || repair::salvage_store(&store, credentials.as_ref()))
        .await
        .map_err(|panic| {
            Failure::new(Kind::Internal, "the repair of the store panicked").because(panic.to_string())
        })??;
    // `store.missing` reports the other case.
    if let Some(damage) = damage {
        let first: Vec<String> = unreadable.iter().take(LOGGED_KEYS_MAX).map(ToString::to_string).collect();
        let unreadable = (!first.is_empty()).then(|| first.join(","));
        state.events().emit(replaced_event(&path, &aside, &damage, unreadable));
    }
    Ok(())
}

/// Opens the index of records, and replaces it first if it is damaged.
pub(super) fn open_records(state: &State) -> Result<dht::Opened, Failure> {
    let path = state.data_dir().records_path();
    let damage = match dht::open(&path) {
        Err(failure) if failure.kind == Kind::Damaged => failure,
        opened => return opened,
    };
    repair::check_not_repairing(&path, &damage)?;
    let aside = repair::salvage_records(&path)?;
    state.events().emit(replaced_event(&path, &aside, &damage, None));
    // The caller takes `Damaged` for damage of the store.
    dht::open(&path).map_err(|failure| Failure::new(Kind::Storage, failure.to_string()))
}

/// Verifies the closed databases in the data directory `dir`, and writes each one that is damaged or deleted
/// anew from `node`. Returns whether it has replaced any.
pub(super) fn rewrite_damaged(dir: &Path, node: &Node, events: &EventSink) -> bool {
    let data_dir = DataDir::read_only(dir);
    // The user has deleted or moved the whole directory, and may have started another daemon there.
    if data_dir.identity().is_ok_and(|key| key.is_none_or(|key| key.id() != node.membership().me())) {
        return false;
    }
    let check = |path: PathBuf, rewrite: &dyn Fn(&Path) -> Result<PathBuf, Failure>| {
        // A sector that can't be read counts too: the next start would refuse it.
        let Err(damage) = verify(&path) else { return false };
        let rewritten = rewrite(&path);
        events.emit(match &rewritten {
            Ok(aside) => LogEvent::StoreRewritten {
                path,
                why: damage.because.join("; "),
                kept: aside.exists().then(|| aside.clone()),
            },
            Err(why) => LogEvent::StorageFailed { entries: None, why: why.to_string() },
        });
        rewritten.is_ok()
    };
    let store = check(data_dir.store_path(), &|path| repair::rewrite_store(path, node.gossip()));
    let records = check(data_dir.records_path(), &|path| repair::rewrite_records(path, node.dht().store()));
    store || records
}

fn replaced_event(path: &Path, aside: &Path, damage: &Failure, unreadable: Option<String>) -> LogEvent {
    let kept = aside.exists().then(|| aside.to_owned());
    LogEvent::StoreReplaced { path: path.to_owned(), why: damage.because.join("; "), kept, unreadable }
}
