//! Faults that a lab injects.

use crate::http::{Answered, Daemon, Reply, Text, parse};
use axum::extract::State;
use chinwag_api::{Failure, Kind, LabCut};

pub(crate) async fn cut(State(daemon): Daemon, body: Text) -> Answered<LabCut> {
    if !daemon.config().lab {
        return Err(Failure::new(Kind::Refused, "only the daemons of a lab can be cut off")
            .because("this one was not started by `chinwag lab`")
            .hint("chinwag lab 5")
            .into());
    }
    let cut: LabCut = parse(&body)?;
    daemon.engine().await?.cut(cut.ids.iter().copied().collect());
    Ok(Reply(cut))
}
