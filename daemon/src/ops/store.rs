//! The store: checked, compacted, and copied to a snapshot.

use crate::doctor::check_running;
use crate::engine::Command;
use crate::http::{Answered, Daemon, Reply, parse_query};
use crate::ops::snapshots;
use axum::extract::State;
use axum::http::Uri;
use chinwag_api::{Check, CheckQuery, Compacted, Failure, Kind, SnapshotTaken};

pub(crate) async fn check(State(daemon): Daemon, uri: Uri) -> Answered<Check> {
    let query: CheckQuery = parse_query(&uri)?;
    let alone = daemon.locks().check.clone().try_lock_owned().map_err(|_| {
        Failure::new(Kind::Busy, "another check is under way").hint("try again when it has ended")
    })?;
    let unreadable = |why: String| Failure::new(Kind::Storage, "the store cannot be read").because(why);
    let engine = daemon.engine().await?;
    let (snapshot, live) = engine.request(Command::Snapshot).await?.map_err(unreadable)?;
    let records = engine.records().reader();
    let (name, data_dir) = (daemon.name().to_string(), daemon.data_dir().path().to_owned());
    let path = daemon.data_dir().store_path();
    let checked = tokio::task::spawn_blocking(move || {
        // To the end, whether or not the client still waits.
        let _alone = alone;
        let examined = snapshot.examine(&path)?;
        let records = records.examine(query.blobs);
        Ok::<_, Failure>(check_running(name, &data_dir, examined, records, live))
    });
    let checked = checked.await;
    Ok(Reply(
        checked
            .map_err(|e| Failure::new(Kind::Internal, "the check ended by a bug").because(e.to_string()))??,
    ))
}

pub(crate) async fn compact(State(daemon): Daemon) -> Answered<Compacted> {
    let engine = daemon.engine().await?;
    let compacted = engine.request(Command::Compact).await?.map_err(|why| {
        Failure::new(Kind::Storage, "the store could not be compacted; nothing is lost")
            .because(why)
            .hint("try again in a moment; if the disk is full, free space first")
    })?;
    let look = move |node: &chinwag_node::Node, reporter: &crate::events::Reporter, _| {
        let replica = node.gossip().replica();
        Compacted {
            before_bytes: compacted.before,
            after_bytes: compacted.after,
            log_entries: replica.log_len() as u64,
            log_for: node.gossip().log_waits_for().iter().map(|id| reporter.name(id)).collect(),
        }
    };
    Ok(Reply(engine.query(look).await?))
}

pub(crate) async fn snapshot(State(daemon): Daemon) -> Answered<SnapshotTaken> {
    // To the end, whether or not the client still waits.
    let taken = tokio::spawn(async move { snapshots::take(&daemon).await }).await;
    let ended = |e: tokio::task::JoinError| {
        Failure::new(Kind::Internal, "the snapshot ended by a bug").because(e.to_string())
    };
    Ok(Reply(taken.map_err(ended)??))
}
