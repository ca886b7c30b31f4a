//! The only way from an operation to the keys. A read states what its answer depends on, and is refused if
//! this member may have lost that, or has just joined and may not have it yet ([`chinwag_crdt::loss`]).

use crate::engine::{Engine, awaited};
use crate::roster::Names;
use chinwag_api::{Failure, Kind, Pattern};
use chinwag_base::{FileName, Key};
use chinwag_crdt::Replica;
use chinwag_node::{Node, files};

/// The part of the state that an answer depends on.
#[derive(Clone, Copy)]
pub(in crate::ops) enum Scope<'a> {
    Key(&'a Key),
    Keys(&'a Pattern),
    File(&'a FileName),
    Files,
    Services,
    All,
}

/// The replica, for reads within `scope`.
///
/// # Errors
/// `inconclusive` if keys within that scope may be missing.
pub(in crate::ops) fn read<'a>(
    node: &'a Node,
    names: &Names,
    scope: Scope<'_>,
) -> Result<&'a Replica, Failure> {
    let replica = unchecked(node);
    let Some(lost) = lost_within(replica, scope) else { return Ok(replica) };
    if let Some(joining) = awaited::joining_problem(node, names) {
        let mut failure = Failure::new(Kind::Inconclusive, format!("{lost} may not have arrived here yet"));
        failure.tries.extend(joining.hint);
        return Err(failure.because(joining.message));
    }
    Err(Failure::new(Kind::Inconclusive, format!("this member may have lost {lost}"))
        .because("its disk was damaged, and other members have not returned what it had")
        .hint(awaited::hint(node, names)))
}

/// The replica, for statistics, and for work that stays right if keys are missing.
pub(in crate::ops) fn unchecked(node: &Node) -> &Replica {
    node.gossip().replica()
}

/// Checks a request that depends on all of the state, or would pass it on as complete. A loss begins only
/// with an engine, so the check stays valid for the rest of the request.
pub(in crate::ops) async fn check_complete(engine: &Engine) -> Result<(), Failure> {
    engine.query(|node, names, _| read(node, names, Scope::All).map(drop)).await?
}

fn lost_within(replica: &Replica, scope: Scope<'_>) -> Option<String> {
    match scope {
        _ if replica.integrity().may_read_all() => None,
        Scope::Key(key) => replica.may_have_lost(key).then(|| key.to_string()),
        // A pattern that ends with a slash stands for all keys below it.
        Scope::Keys(pattern) => match pattern.literal().filter(|key| !key.ends_with('/')).map(str::parse) {
            Some(Ok(key)) => lost_within(replica, Scope::Key(&key)),
            _ => Some("some of these keys".into()),
        },
        Scope::File(name) => files::may_have_lost(replica, name).then(|| format!("the file {name}")),
        Scope::Files => Some("the names of files".into()),
        Scope::Services => Some("services".into()),
        Scope::All => Some("keys or files".into()),
    }
}
