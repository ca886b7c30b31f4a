//! Binds the API's socket, and replaces it after it was deleted.

use crate::engine::State;
use crate::events::{LogEvent, LogLine};
use chinwag_api::event::Level;
use chinwag_api::runtime::Runtime;
use chinwag_api::{Failure, Kind};
use chinwag_os::clock;
use chinwag_os::socket::LocalListener;
use std::io;
use std::path::Path;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) fn bind(path: &Path) -> Result<LocalListener, Failure> {
    let failed = |e: io::Error| {
        Failure::new(Kind::Permission, format!("cannot listen on {}", path.display())).because(e.to_string())
    };
    LocalListener::bind(path).map_err(failed)
}

/// Waits until the socket's file is deleted.
pub(super) async fn wait_until_deleted(state: &State) {
    while state.registration().socket().exists() {
        clock::tick(POLL_INTERVAL).await;
    }
}

/// Claims the name and binds the socket again: in the same directory,
/// or else in the user's current runtime directory.
pub(super) async fn claim_again(state: &State) -> LocalListener {
    state.registration().release();
    loop {
        let dir = state.config().runtime_dir.as_ref().expect("a directory, because there was a socket");
        let claim = Runtime::at(dir).claim(state.name()).or_else(|_| Runtime::of_user().claim(state.name()));
        match claim.map_err(Failure::from).and_then(|claim| Ok((bind(claim.socket())?, claim))) {
            Ok((listener, claim)) => {
                let socket = claim.socket().to_owned();
                state.events().emit(LogEvent::RuntimeMoved { socket });
                state.registration().replace(claim);
                state.publish().await;
                return listener;
            }
            Err(why) => {
                let event = LogEvent::RuntimeUnwritable { why: why.to_string() };
                state.events().emit(LogLine::at(Level::Debug, event));
            }
        }
        clock::tick(POLL_INTERVAL).await;
    }
}
