//! Describes the values that a `set` has replaced, if it has ended a conflict.
//!
//! For example, ada and bob edit a file while they are apart, and bob's version wins. His next `set` replaces
//! ada's version too, although he has never seen it.

use crate::engine::State;
use crate::ops::keys::answers::summary::preview;
use chinwag_api::{Failure, ReplacedValue};
use chinwag_base::Key;
use chinwag_crdt::{KeyContent, Outcome, Sibling};
use chinwag_os::clock;
use std::collections::BTreeMap;

/// The replaced values, by the index of their operation's outcome.
pub(super) type Replaced = BTreeMap<usize, Vec<ReplacedValue>>;

/// Queries the node only for a write that has ended a conflict.
pub(super) async fn describe(state: &State, outcomes: &[Outcome]) -> Replaced {
    let mut described = Replaced::new();
    for (index, outcome) in outcomes.iter().enumerate() {
        // The write is already durable, so it must not fail because the daemon is stopping.
        if let Outcome::Resolved { key, replaced } = outcome
            && let Ok(values) = describe_values(state, key.clone(), replaced.clone()).await
        {
            described.insert(index, values);
        }
    }
    described
}

async fn describe_values(
    state: &State,
    key: Key,
    replaced: Vec<Sibling>,
) -> Result<Vec<ReplacedValue>, Failure> {
    let engine = state.engine().await?;
    let past = engine.past().clone();
    let values = engine.query(move |_, names, _| {
        let earlier = past.timed_writes(&key, clock::wall(), |id| names.label(id));
        let describe = |Sibling { value, hlc, dot }| {
            let mut kept = earlier.iter().filter_map(|timed| timed.write.what.value());
            ReplacedValue {
                in_history: kept.any(|kept| kept.as_bytes() == value.as_bytes()),
                preview: preview(&KeyContent::Register { value, siblings: Vec::new() }),
                origin: names.label(&dot.replica.node),
                at_unix_ms: hlc.millis(),
            }
        };
        replaced.into_iter().map(describe).collect()
    });
    Ok(values.await?)
}
