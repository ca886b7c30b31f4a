//! Creates an overlay, and stops the daemon. The submodules change the set of members:
//!
//! - [`invite`] and [`join`] add a member, and [`leave`] and [`evict`] remove one.
//! - [`grants`] lists and raises the members' roles, and [`admins`] names the admins for an error's hint.

pub(super) mod admins;
pub(crate) mod evict;
pub(crate) mod grants;
pub(crate) mod invite;
pub(crate) mod join;
pub(crate) mod leave;

use crate::data_dir::{self, store_failure};
use crate::engine::authorizer::stored_exclusion;
use crate::engine::{State, StopMode, StopReason};
use chinwag_api::{Failure, InitReply, InitRequest, Kind, Overlay, StopReply, StopRequest};
use chinwag_base::{Keypair, Name, NodeId, OverlayId, RootCode};
use chinwag_os::clock;
use chinwag_store::{Credentials, DataDir, DataFile, FileGroup, unsent};
use std::path::Path;
use std::sync::Arc;

/// Creates an overlay with this node as its first admin, and without keys.
pub(crate) async fn init(state: &Arc<State>, request: InitRequest) -> Result<InitReply, Failure> {
    let _guard = state.locks().join.lock().await;
    let engine = state.engine().await?;
    if let Some(credentials) = engine.valid_credentials() {
        return Err(has_overlay_failure(credentials));
    }
    check_no_unloaded_member(state.data_dir(), engine.credentials())?;
    let id = engine.id();
    drop(engine);

    let name = state.name().clone();
    let root = root_of(&request)?;
    if request.dry_run {
        return Ok(preview(&name, id, request, &root));
    }
    state.restart(None, move |data_dir| create(data_dir, &name, request, &root)).await
}

/// Like `POST /v1/init`, for the data directory `data` of the member `name`, while no daemon uses it.
///
/// # Errors
/// If the node is a member of an overlay, the directory is in use, or a file can't be read or written.
pub fn init_overlay(data: &Path, name: &Name, request: InitRequest) -> Result<InitReply, Failure> {
    let data_dir = data_dir::open(data)?;
    match data_dir.credentials().map_err(store_failure)? {
        Some(credentials) if stored_exclusion(&data_dir).is_none() => Err(has_overlay_failure(&credentials)),
        _ => {
            let root = root_of(&request)?;
            match request.dry_run {
                true => Ok(preview(name, identity(&data_dir)?.id(), request, &root)),
                false => create(&data_dir, name, request, &root),
            }
        }
    }
}

fn root_of(request: &InitRequest) -> Result<RootCode, Failure> {
    match &request.root {
        Some(code) => code.parse().map_err(|why| Failure::new(Kind::BadRequest, format!("{why}"))),
        None => Ok(RootCode(Keypair::from_secret(clock::entropy()))),
    }
}

fn identity(data_dir: &DataDir) -> Result<Keypair, Failure> {
    data_dir.keypair(DataFile::IdentityKey, clock::entropy).map_err(store_failure)
}

/// The reply to a dry run.
fn preview(name: &Name, id: NodeId, request: InitRequest, root: &RootCode) -> InitReply {
    InitReply {
        overlay: Overlay { name: request.name, id: OverlayId::of_root(&root.0.id()) },
        name: name.to_string(),
        id,
        root: root.to_string(),
        unsent: Vec::new(),
        set_aside: Vec::new(),
    }
}

fn create(
    data_dir: &DataDir,
    name: &Name,
    request: InitRequest,
    root: &RootCode,
) -> Result<InitReply, Failure> {
    let key = identity(data_dir)?;
    let credentials = data_dir
        .init_overlay_with_keys(name, request.name, request.keep_root, &key, &root.0)
        .map_err(store_failure)?;
    Ok(InitReply {
        overlay: describe(&credentials),
        name: name.to_string(),
        id: credentials.grant.node(),
        root: root.to_string(),
        unsent: unsent::list(data_dir.path()),
        set_aside: data_dir.list(FileGroup::OldOverlays),
    })
}

/// Refuses to replace a member whose files have appeared since the daemon read its directory, as when a disk
/// is mounted late. `loaded` is what the daemon has read.
pub(super) fn check_no_unloaded_member(
    data_dir: &DataDir,
    loaded: Option<&Credentials>,
) -> Result<(), Failure> {
    let Some(stored) = data_dir.credentials().map_err(store_failure)? else { return Ok(()) };
    // A daemon knows of its own eviction before the disk does.
    if loaded == Some(&stored) || stored_exclusion(data_dir).is_some() {
        return Ok(());
    }
    let message = format!("{} already has a member of overlay {}", data_dir.path().display(), stored.name);
    Err(Failure::new(Kind::HasOverlay, message)
        .because("its files have appeared since the daemon started, as when a disk is mounted late")
        .hint("chinwag restart    runs that member"))
}

/// The error for creating an overlay on a daemon that already belongs to an overlay.
pub(crate) fn has_overlay_failure(credentials: &Credentials) -> Failure {
    Failure::new(Kind::HasOverlay, format!("this daemon already belongs to overlay {}", credentials.name))
        .hint("start a second daemon with its own data directory: --data DIR")
}

/// Requests a stop or restart, and returns at once, so that the reply is sent before the process exits.
pub(crate) async fn stop(state: &State, request: StopRequest) -> Result<StopReply, Failure> {
    let reply = StopReply { name: state.name().to_string(), pid: std::process::id() };

    if let Some(launch) = state.config().launch().filter(|_| request.restart)
        && let Err(mut why) = launch.check().await.and(check_addresses(state).await)
    {
        let message = format!("{} was not restarted, because it would not start again", state.name());
        why.because.insert(0, std::mem::replace(&mut why.message, message));
        let file = state.config().settings().file.filter(|_| why.kind == Kind::BadRequest);
        why.tries.extend(file.map(|file| format!("correct {}", file.display())));
        return Err(why.because("it keeps running as before"));
    }

    // A daemon that is stuck may need the restart most.
    if request.restart && state.engine().await?.check_responsive().is_ok() {
        crate::ops::data::store::check_restart(state)
            .await
            .map_err(|why| why.because("it keeps running as before"))?;
    }
    if request.dry_run {
        return Ok(reply);
    }

    let (verb, mode) =
        if request.restart { ("restart", StopMode::Restart) } else { ("stop", StopMode::Stop) };
    if let Some(command) = chinwag_os::service::control_command(verb) {
        let message = format!("{} is a systemd service, which only systemd can {verb}", state.name());
        return Err(Failure::new(Kind::Refused, message).hint(command));
    }
    state.stop(StopReason::Requested(mode));
    Ok(reply)
}

/// Fails if an address of the next start can't be bound.
/// Only the running daemon knows which ports it would free.
async fn check_addresses(state: &State) -> Result<(), Failure> {
    let next = super::config::list(state).await;
    next.invalid
        .filter(|_| !next.unusable.is_empty())
        .map_or(Ok(()), |why| Err(Failure::new(Kind::Taken, why)))
}

pub(super) fn describe(credentials: &Credentials) -> Overlay {
    Overlay { name: credentials.name.clone(), id: credentials.overlay() }
}
