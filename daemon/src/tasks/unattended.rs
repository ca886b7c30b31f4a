//! Unattended setup of an overlay, for containers and scripted machines.
//!
//! One daemon founds the overlay (`--init`) and maintains a valid invite in a file (`--invite-to`). The other
//! daemons wait for that file (`--join @FILE`) and keep polling it, because an invite has the inviter's
//! current addresses. If all members restart with new addresses, they find each other only through the file.

use crate::config::{Config, InviteSource, parse_invite};
use crate::data_dir::{read_checked, store_failure};
use crate::engine::Engine;
use crate::engine::State;
use crate::engine::problem::{Problem, ProblemKind, Problems};
use crate::events::EventSink;
use crate::events::LogEvent;
use crate::events::reporter::is_or_was_member;
use crate::ops::overlay::has_overlay_failure;
use crate::ops::overlay::invite;
use crate::ops::overlay::join::StartupJoin;
use chinwag_api::{Failure, Kind};
use chinwag_base::limits::INVITE_USES_MAX;
use chinwag_base::{Address, Invite, Name, NodeId, OverlayName, Role};
use chinwag_net::transport::identify;
use chinwag_os::clock;
use chinwag_os::fs::{find_other_writer, replace_in_shared_dir};
use chinwag_os::hints::quote;
use chinwag_os::task::spawn_blocking;
use chinwag_store::{Credentials, DataDir, FileGroup, plain_file};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// The lifetime of an invite in a file, which limits the use of a leaked copy.
const INVITE_TTL: Duration = Duration::from_hours(1);
/// The interval at which the invite is renewed: half of [`INVITE_TTL`], so that the file's invite is valid
/// for 30 more minutes.
const RENEW_INTERVAL: Duration = Duration::from_secs(1_800);
/// The bytes of a file that show whether it has an invite.
const INVITE_HEAD_BYTES: usize = 256;
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Addresses change one by one, so the invite is written this long after a change.
const DEBOUNCE: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Time for the inviter to answer at one of its addresses: two round trips of a congested link.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest interval between attempts to reach the inviter.
const BACKOFF_MAX: Duration = Duration::from_secs(300);

/// Checks `--init`, `--join` and `--invite-to` against the data directory, without writing.
///
/// # Errors
/// If the node has left its overlay or belongs to another than `--init` names,
/// or the invite's path is unusable.
pub(crate) fn check(data_dir: &DataDir, config: &Config) -> Result<(), Failure> {
    check_not_left(data_dir, config)?;
    if let Some(name) = &config.init {
        is_member_of(data_dir, name)?;
    }
    config.invite_to.as_deref().map_or(Ok(()), check_invite_path)
}

/// Prevents a service manager's restart from undoing `chinwag leave`: `--join @FILE` would join again, and
/// `--init` would found a second overlay of the same name.
/// With `--leave-on-terminate`, joining at each start is intended.
///
/// # Errors
/// A usage error, after which a service is not restarted, if the node has left its overlay and one of these
/// flags is set.
fn check_not_left(data_dir: &DataDir, config: &Config) -> Result<(), Failure> {
    let why = match (&config.init, &config.join) {
        (Some(name), _) => format!("--init would create a new overlay that is also named {name}"),
        (_, Some(InviteSource::File(path))) if !config.leave_on_terminate => {
            format!("--join would join again by the invite in {}", path.display())
        }
        _ => return Ok(()),
    };
    if data_dir.credentials().map_err(store_failure)?.is_some() {
        return Ok(());
    }
    let Some(archive) = data_dir.list(FileGroup::Archives).pop() else { return Ok(()) };
    Err(Failure::new(Kind::BadRequest, "this daemon has left its overlay")
        .because(why)
        .hint(format!("if you intend that, move {} out of the data directory", quote(&archive))))
}

/// Founds the overlay `name`, unless the node already belongs to it.
///
/// # Errors
/// If the node belongs to another overlay, or a write fails.
pub(crate) fn init_overlay(data_dir: &DataDir, member: &Name, name: &OverlayName) -> Result<(), Failure> {
    if !is_member_of(data_dir, name)? {
        data_dir.init_overlay(member, name.clone(), true, clock::entropy).map_err(store_failure)?;
    }
    Ok(())
}

/// Whether the node belongs to the overlay `name`; an error if it belongs to another.
fn is_member_of(data_dir: &DataDir, name: &OverlayName) -> Result<bool, Failure> {
    match data_dir.credentials().map_err(store_failure)? {
        Some(credentials) if credentials.name != *name => Err(has_overlay_failure(&credentials)),
        credentials => Ok(credentials.is_some()),
    }
}

/// Removes the invite of an earlier run, whose addresses may be out of date.
///
/// # Errors
/// If the directory doesn't exist, the path is not a regular file, or the file has something else than an
/// invite, or can't be removed.
pub(crate) fn clear_invite_file(path: &Path) -> Result<(), Failure> {
    check_invite_path(path)?;
    let head = plain_file::read(path, INVITE_HEAD_BYTES).unwrap_or_default();
    let head = String::from_utf8_lossy(&head);
    if !head.trim().is_empty() && !Invite::begins(head.trim()) {
        return Err(invite_file_failure(path)
            .because("the file has something else than an invite, and would be overwritten")
            .hint("name a new file: --invite-to FILE"));
    }
    match fs::remove_file(path) {
        Err(e) if e.kind() != ErrorKind::NotFound => Err(invite_file_failure(path).caused_by(e)),
        _ => Ok(()),
    }
}

fn check_invite_path(path: &Path) -> Result<(), Failure> {
    let dir = path.parent().filter(|dir| *dir != Path::new("")).unwrap_or(Path::new("."));
    if !dir.is_dir() {
        return Err(invite_file_failure(path)
            .because(format!("there is no directory {}", dir.display()))
            .hint(chinwag_os::hints::create_dir(dir)));
    }
    // Each renewal renames over the path, which would destroy a symlink or a device such as /dev/stdout.
    if fs::symlink_metadata(path).is_ok_and(|meta| !meta.is_file()) {
        return Err(invite_file_failure(path).because("it is not a regular file"));
    }
    if let Ok(Some(other)) = find_other_writer(path) {
        return Err(invite_file_failure(path)
            .because(other.to_string())
            .hint("choose another directory, which only you can write to"));
    }
    Ok(())
}

fn invite_file_failure(path: &Path) -> Failure {
    Failure::new(Kind::Permission, format!("cannot keep an invite in {}", path.display()))
}

/// Renews the invite in the file periodically, and when the addresses change. Never returns.
pub(crate) async fn maintain_invite_file(state: Arc<State>, path: PathBuf) {
    let mut addresses = state.watch_addresses();
    let mut last_error = None;
    loop {
        addresses.mark_unchanged();
        let renewed = renew(&state, &path).await;
        let wait = if renewed.is_ok() { RENEW_INTERVAL } else { RETRY_INTERVAL };

        match &renewed {
            Ok(()) => state.reported_problems().clear(ProblemKind::Invite),
            Err(failure) => state.reported_problems().report(Problem::new(
                ProblemKind::Invite,
                format!("there is no valid invite in {}: {}", path.display(), failure.message),
                failure.tries.first().map_or("see `invite.write_failed` in the daemon's log", String::as_str),
            )),
        }

        let why = renewed.err().map(|failure| failure.to_string());
        if let Some(why) = why.as_ref().filter(|why| last_error.as_ref() != Some(*why)) {
            state.events().emit(LogEvent::InviteWriteFailed { file: path.to_owned(), why: why.clone() });
        }
        last_error = why;

        if timeout(wait, addresses.changed()).await.is_ok() {
            sleep(DEBOUNCE).await;
        }
    }
}

async fn renew(state: &Arc<State>, path: &Path) -> Result<(), Failure> {
    let invite = invite::create(state, INVITE_USES_MAX, INVITE_TTL, Role::Member).await?;
    let file = path.to_owned();
    let written =
        spawn_blocking(move || replace_in_shared_dir(&file, format!("{invite}\n").as_bytes())).await;
    written
        .unwrap_or_else(|panic| Err(panic.into()))
        .map_err(|e| Failure::new(Kind::Storage, format!("cannot write {}", path.display())).caused_by(e))
}

/// Keeps dialling the inviter of `--join`, and follows changes of the invite's file. Never returns.
pub(crate) async fn follow_invite(state: Arc<State>, join: InviteSource, joined: StartupJoin) {
    let mut follower = InviteFollower::new(join);
    if let StartupJoin::Joined(invite, inviter, address) = joined {
        // Identifying the inviter again would cost it one more handshake, just when many may be joining.
        follower.text = format!("{invite}\n");
        follower.invite = Some(*invite);
        follower.inviter = Some((inviter, address));
        follower.next_attempt += BACKOFF_MAX;
    }
    loop {
        if let Ok(engine) = state.engine().await {
            follower.poll(&engine, state.reported_problems(), state.events()).await;
        }
        clock::tick(POLL_INTERVAL).await;
    }
}

struct InviteFollower {
    join: InviteSource,
    /// The file's content at the last read.
    text: String,
    /// The invite in `text`, if it is to our overlay.
    invite: Option<Invite>,
    inviter: Option<(NodeId, Option<Address>)>,
    /// The time of the next attempt to identify the inviter.
    next_attempt: Instant,
    backoff: Duration,
}

impl InviteFollower {
    fn new(join: InviteSource) -> Self {
        let next_attempt = Instant::now();
        let backoff = POLL_INTERVAL;
        InviteFollower { join, text: String::new(), invite: None, inviter: None, next_attempt, backoff }
    }

    async fn poll(&mut self, engine: &Engine, problems: &Problems, events: &EventSink) {
        let Some(credentials) = engine.credentials() else { return };
        if let Some(text) = self.read_if_changed() {
            self.replace_invite(text, credentials, problems, events);
        }

        let Some(invite) = &self.invite else { return };
        if Instant::now() >= self.next_attempt && !self.has_found_member(engine).await {
            let inviter = identify(engine.keypair(), invite, IDENTIFY_TIMEOUT).await;
            if let Err(error) = &inviter {
                tracing::debug!(target: "chinwag::membership", %error, "cannot reach the inviter");
            }
            self.inviter = inviter.ok();
            self.next_attempt = Instant::now() + self.backoff;
            self.backoff = (2 * self.backoff).min(BACKOFF_MAX);
            match (self.inviter, &invite.relay) {
                (Some((inviter, Some(address))), _) => engine.dial_unverified(inviter, address),
                (Some((_, None)), Some(relay)) => engine.use_invited_relay(relay.clone()),
                _ => {}
            }
        }

        if let Some((inviter, _)) = self.inviter
            && self.has_found_member(engine).await
        {
            // The membership protocol dials the inviter, unless the inviter is already connected.
            engine.seed(inviter, invite.addresses.clone());
        }
    }

    /// Starts over with the invite in `text`, or reports why that is unusable.
    fn replace_invite(
        &mut self,
        text: String,
        credentials: &Credentials,
        problems: &Problems,
        events: &EventSink,
    ) {
        self.next_attempt = Instant::now();
        self.backoff = POLL_INTERVAL;
        self.inviter = None;

        let usable = parse_usable(&text, credentials);
        match &usable {
            Ok(_) => problems.clear(ProblemKind::Join),
            Err(failure) => {
                let invite = self.source();
                let why = failure.to_string();
                events.emit(LogEvent::InviteIgnored { invite: invite.to_string(), why });
                let message = format!("the invite in {invite} is ignored: {}", failure.message);
                let hint = failure.tries.first().map_or("remove --join", String::as_str);
                problems.report(Problem::new(ProblemKind::Join, message, hint));
            }
        }

        self.text = text;
        self.invite = usable.ok();
    }

    /// Whether the node that has answered at the invite's addresses is a member, or was one. On another
    /// network a stranger may have such an address, and must not be taken for the inviter for ever.
    async fn has_found_member(&self, engine: &Engine) -> bool {
        let Some((inviter, _)) = self.inviter else { return false };
        engine.query(move |node, _, _| is_or_was_member(node, &inviter)).await.unwrap_or(false)
    }

    /// The invite's text, if it has changed. A file counts as unchanged while it is missing or partly
    /// written, or another user could have written it.
    fn read_if_changed(&self) -> Option<String> {
        let text = match &self.join {
            InviteSource::Invite(invite) => format!("{invite}\n"),
            InviteSource::File(path) => read_checked(path).ok()?.ok()?,
        };
        let is_complete = text.ends_with('\n') || parse_invite(&text).is_ok();
        (is_complete && text != self.text).then_some(text)
    }

    fn source(&self) -> String {
        match &self.join {
            InviteSource::Invite(_) => "--join".to_owned(),
            InviteSource::File(path) => path.display().to_string(),
        }
    }
}

/// Parses an invite, and checks that it is to the overlay of `credentials`.
fn parse_usable(text: &str, credentials: &Credentials) -> Result<Invite, Failure> {
    let invite = parse_invite(text)?;
    if invite.is_to(credentials.overlay()) {
        return Ok(invite);
    }
    // Two overlays may have one name.
    let other = if invite.overlay_name == credentials.name {
        "a different overlay with the same name"
    } else {
        invite.overlay_name.as_str()
    };
    Err(Failure::new(
        Kind::HasOverlay,
        format!("this daemon belongs to overlay {}, and the invite is to {other}", credentials.name),
    )
    .hint("run a separate daemon for each overlay: --data DIR"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_store::DataFile;

    #[test]
    #[cfg(unix)]
    fn a_symlink_is_refused_as_the_invite_file() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("stdout");
        std::os::unix::fs::symlink("/proc/self/fd/1", &link).unwrap();
        assert_eq!(clear_invite_file(&link).unwrap_err().because, ["it is not a regular file"]);
        assert!(link.is_symlink());
    }

    #[test]
    fn init_founds_the_overlay_only_on_the_first_start() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        let name = "home".parse().unwrap();
        let other = "other".parse().unwrap();
        init_overlay(&data_dir, &"ada".parse().unwrap(), &name).unwrap();
        let credentials = data_dir.credentials().unwrap().unwrap();
        init_overlay(&data_dir, &"ada".parse().unwrap(), &name).unwrap();
        assert_eq!(data_dir.credentials().unwrap(), Some(credentials), "the second start changes nothing");
        let refused = init_overlay(&data_dir, &"ada".parse().unwrap(), &other).unwrap_err();
        assert_eq!(refused.kind, Kind::HasOverlay);
    }

    #[test]
    fn a_restart_after_a_leave_refuses_to_found_or_join_an_overlay_again() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        let name: OverlayName = "home".parse().unwrap();
        let plain = Config::new(dir.path(), "ada".parse().unwrap());
        let founds = Config { init: Some(name.clone()), ..plain.clone() };
        let joins = Config { join: Some(InviteSource::File("invite".into())), ..plain.clone() };
        let transient = Config { leave_on_terminate: true, ..joins.clone() };
        let starts =
            || [&plain, &founds, &joins, &transient].map(|config| check_not_left(&data_dir, config).is_ok());
        assert_eq!(starts(), [true; 4]);

        init_overlay(&data_dir, &"ada".parse().unwrap(), &name).unwrap();
        let id = data_dir.read_key(DataFile::IdentityKey).unwrap().unwrap().id();
        data_dir.archive(id, chinwag_store::Disposal::Erase).unwrap();
        assert_eq!(starts(), [true, false, false, true]);
        init_overlay(&data_dir, &"ada".parse().unwrap(), &name).unwrap();
        assert_eq!(starts(), [true; 4], "it is a member again");
    }

    #[test]
    fn the_invite_path_is_validated_and_cleared_at_startup() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("invite");
        clear_invite_file(&path).unwrap();
        fs::write(&path, "my notes\n").unwrap();
        let refused = clear_invite_file(&path).unwrap_err();
        assert!(refused.to_string().contains("would be overwritten") && path.exists(), "{refused}");
        fs::write(&path, "cw2-old\n").unwrap();
        clear_invite_file(&path).unwrap();
        assert!(!path.exists());
        let refused = clear_invite_file(&dir.path().join("missing/invite")).unwrap_err();
        assert!(refused.to_string().contains("there is no directory"), "{refused}");
        fs::create_dir(&path).unwrap();
        assert!(clear_invite_file(&path).is_err(), "a directory is no file");
        clear_invite_file(Path::new("an-invite-that-is-missing")).expect("the working directory is there");
    }
}
