//! Values for the tests of several modules.

use chinwag_api::{AppliedOp, Change, DhtResponse, DhtTraceEntry, Status};
use chinwag_base::NodeId;

/// Makes a command line parse alike in every shell, whatever `CHINWAG_*` variables it has.
pub(crate) fn without_variables(command: clap::Command) -> clap::Command {
    command.mut_args(|arg| arg.env(None)).mut_subcommands(without_variables)
}

pub(crate) fn id() -> NodeId {
    NodeId::from_bytes([7; 32])
}

/// Builds a change of `key` whose optional fields are empty.
pub(crate) fn change(key: &str, what: AppliedOp, origin: &str) -> Change {
    Change {
        at_unix_ms: u64::MAX,
        key: key.into(),
        field: Vec::new(),
        what,
        origin: origin.into(),
        transferred_from: None,
        age_ms: 0,
        was: vec![],
        concurrent: false,
        other_kinds: Vec::new(),
        position: None,
    }
}

pub(crate) fn dht_trace_entry(name: &str, rank: u64, response: DhtResponse) -> DhtTraceEntry {
    DhtTraceEntry {
        name: name.into(),
        id: id(),
        rank,
        owner: true,
        after_us: 0,
        took_us: Some(1_000),
        response,
        why: None,
    }
}

/// The status of a daemon that is alone in the overlay `home`.
pub(crate) fn status() -> Status {
    let status = serde_json::json!({
        "name": "alpha", "id": id(), "generation": "1", "overlay": {"name": "home", "id": "0".repeat(32)},
        "role": "admin", "pid": 7, "release": "0.3.0", "protocol": 1, "uptime_ms": 1, "healthy": true,
        "problems": [], "members": {"connecting": 0, "alive": 1, "suspect": 0, "down": 0, "stopped": 0},
        "keys": 0, "conflicts": 0, "digest": "0".repeat(32), "in_sync": {"members": 1, "of": 1},
        "only_here": 0, "behind": 0, "gossip": {"queue": 0, "queue_max": 1, "rounds_per_s": 0.0},
        "addresses": [], "socket": "/s", "data": "/d",
    });
    serde_json::from_value(status).unwrap()
}
