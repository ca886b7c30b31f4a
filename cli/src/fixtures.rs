//! Values for the tests of several modules.

use chinwag_api::{AppliedOp, Change, DhtResponse, DhtTraceEntry};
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
