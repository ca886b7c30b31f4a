//! Fault injection for `chinwag lab`.

use crate::engine::State;
use chinwag_api::{Failure, Kind, LabCut};

/// Partitions this daemon from exactly the given members. An empty list heals the partition.
pub(crate) async fn cut(state: &State, cut: LabCut) -> Result<LabCut, Failure> {
    let engine = state.member_engine().await?;
    if !state.config().lab {
        return Err(Failure::new(Kind::Refused, "only the daemons of a lab can be partitioned")
            .because("this one was not started by `chinwag lab`")
            .hint("chinwag lab 5"));
    }
    engine.cut(cut.ids.iter().copied().collect());
    Ok(cut)
}
