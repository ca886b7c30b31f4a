//! Creates an overlay, and stops the daemon.

use crate::engine::{Engine, ExistingStore, State, StopMode, StopReason};
use crate::store::data_dir::Credentials;
use chinwag_api::{Failure, InitReply, InitRequest, Kind, Overlay, StopReply, StopRequest};
use chinwag_os::clock;
use std::sync::Arc;

/// Creates an overlay with this node as its first admin. The keys and values in the node's store are kept.
pub(crate) async fn init(state: &Arc<State>, request: InitRequest) -> Result<InitReply, Failure> {
    let _guard = state.locks().join.lock().await;
    let (credentials, root) =
        state.data_dir().init_overlay(request.name, request.keep_root, clock::entropy)?;
    state.restart(&credentials, None, ExistingStore::Keep).await?;
    Ok(InitReply {
        overlay: describe(&credentials),
        name: state.name().to_string(),
        id: state.engine().await?.id(),
        root: root.to_string(),
    })
}

/// Requests a stop or restart, and returns at once, so that the reply is sent before the process exits.
pub(crate) fn stop(state: &State, request: StopRequest) -> Result<StopReply, Failure> {
    let (verb, mode) =
        if request.restart { ("restart", StopMode::Restart) } else { ("stop", StopMode::Stop) };
    if let Some(command) = chinwag_os::service::control_command(verb) {
        let message = format!("{} is a systemd service, which only systemd can {verb}", state.name());
        return Err(Failure::new(Kind::Refused, message).hint(command));
    }
    state.stop(StopReason::Requested(mode));
    Ok(StopReply { name: state.name().to_string(), pid: std::process::id() })
}

pub(super) fn describe(credentials: &Credentials) -> Overlay {
    Overlay { name: credentials.name.clone(), id: credentials.overlay() }
}

/// Returns the node's credentials, or `no_overlay` if it has none.
pub(super) fn require_overlay(engine: &Engine) -> Result<&Credentials, Failure> {
    engine.credentials().ok_or_else(|| Failure::new(Kind::NoOverlay, "this daemon belongs to no overlay yet"))
}
