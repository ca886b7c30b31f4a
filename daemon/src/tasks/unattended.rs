//! Overlays that form without commands: for containers, and machines that are set up by a script.
//!
//! One daemon founds the overlay (`--init`) and keeps a valid invite in a file (`--invite-to`). The others wait for that file
//! (`--join @FILE`) and keep reading it, because an invite has the present addresses of its maker: when all members have
//! other addresses after a restart, the file is the only place where they find each other.

use crate::config::{Config, JoinBy, parse_invite};
use crate::engine::Engine;
use crate::engine::State;
use crate::engine::health::{Problem, ProblemKind, Problems};
use crate::events::EventSink;
use crate::events::LogEvent;
use crate::net::transport::identify;
use crate::ops::invite;
use crate::ops::join::has_overlay;
use crate::store::data_dir::{Credentials, DataDir};
use crate::store::state::Offer;
use chinwag_api::event::Level;
use chinwag_api::{Failure, Kind, text_file};
use chinwag_base::limits::INVITE_USES_MAX;
use chinwag_base::{Invite, NodeId, OverlayName};
use chinwag_os::clock;
use chinwag_os::fs::replace;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// How long an invite in a file is valid. A copy of the file admits for so long and no longer.
const INVITE_LIFE: Duration = Duration::from_secs(3_600);
/// An invite is replaced at half its life, so that each reader has at least the other half.
const RENEW_EVERY: Duration = Duration::from_secs(1_800);
/// The pause after an invite could not be made or written.
const RETRY_EVERY: Duration = Duration::from_secs(5);
/// Addresses change one by one; the invite is written once they are stable.
const SETTLE: Duration = Duration::from_millis(200);
/// How often a file with an invite is read again.
const FOLLOW_EVERY: Duration = Duration::from_secs(5);
/// How long the inviter may take to answer at one of its addresses.
const FIND_WITHIN: Duration = Duration::from_secs(5);
/// The longest pause between two searches for an inviter that does not answer.
const FIND_EVERY_MAX: Duration = Duration::from_secs(300);

/// Keeps a supervisor that restarts the daemon from undoing `chinwag leave`: `--join @FILE` would join again, and `--init` would
/// found a second overlay of the same name. A daemon that leaves on every TERM is meant to join on every start.
///
/// # Errors
/// A usage error, after which a service is not restarted, if the home has left its overlay and one of these flags is set.
pub(crate) fn check_not_left(data_dir: &DataDir, config: &Config) -> Result<(), Failure> {
    let undone = match (&config.init, &config.join) {
        (Some(name), _) => format!("--init would found a new overlay that is also named {name}"),
        (_, Some(JoinBy::File(path))) if !config.leave_on_terminate => {
            format!("--join would join again by the invite in {}", path.display())
        }
        _ => return Ok(()),
    };
    let (None, Some(archive)) = (data_dir.credentials()?, data_dir.find_archive()) else { return Ok(()) };
    Err(Failure::new(Kind::BadRequest, "this daemon has left its overlay")
        .because(undone)
        .hint(format!("if that is meant, move {} out of the data directory", archive.display())))
}

/// Founds the overlay `name`, unless this home belongs to it already.
///
/// # Errors
/// If the home belongs to another overlay, or the disk refuses.
pub(crate) fn found(data_dir: &DataDir, name: &OverlayName) -> Result<(), Failure> {
    match data_dir.credentials()? {
        None => data_dir.init_overlay(name.clone(), true, clock::entropy).map(|_| ()),
        Some(credentials) if credentials.name == *name => Ok(()),
        Some(credentials) => Err(has_overlay(&credentials)),
    }
}

/// Removes the invite of an earlier process life: its addresses may be out of date.
///
/// # Errors
/// If the directory does not exist, the path is not that of a regular file, or the file cannot be removed.
pub(crate) fn clear(path: &Path) -> Result<(), Failure> {
    let refused = |why: String| {
        Failure::new(Kind::Permission, format!("cannot keep an invite in {}", path.display())).because(why)
    };
    let dir = path.parent().filter(|dir| *dir != Path::new("")).unwrap_or(Path::new("."));
    if !dir.is_dir() {
        return Err(refused(format!("there is no directory {}", dir.display()))
            .hint(format!("mkdir -m 700 {}", dir.display())));
    }
    // A rename replaces the file again and again, which would destroy a link or a device such as /dev/stdout.
    if fs::symlink_metadata(path).is_ok_and(|meta| !meta.is_file()) {
        return Err(refused("it is not a regular file".into()));
    }
    match fs::remove_file(path) {
        Err(e) if e.kind() != ErrorKind::NotFound => Err(refused(e.to_string())),
        _ => Ok(()),
    }
}

/// Keeps a valid invite in the file, as long as the daemon runs.
pub(crate) async fn keep_invite(daemon: Arc<State>, path: PathBuf) {
    let mut addresses = daemon.watch_addresses();
    let mut told = None;
    loop {
        addresses.mark_unchanged();
        let renewed = renew(&daemon, &path).await;
        let patience = if renewed.is_ok() { RENEW_EVERY } else { RETRY_EVERY };
        match &renewed {
            Ok(()) => daemon.reported().clear(ProblemKind::Invite),
            Err(failure) => daemon.reported().report(Problem::new(
                ProblemKind::Invite,
                format!("there is no valid invite in {}: {}", path.display(), failure.message),
                failure.tries.first().map_or("see `invite.unwritten` in the daemon's log", String::as_str),
            )),
        }
        let why = renewed.err().map(|failure| failure.to_string());
        if let Some(why) = why.as_ref().filter(|why| told.as_ref() != Some(*why)) {
            daemon.events().emit(
                LogEvent::new(Level::Warn, "invite.unwritten")
                    .with("file", path.display().to_string())
                    .with("why", why.as_str()),
            );
        }
        told = why;
        if timeout(patience, addresses.changed()).await.is_ok() {
            sleep(SETTLE).await;
        }
    }
}

async fn renew(daemon: &Arc<State>, path: &Path) -> Result<(), Failure> {
    let invite = invite::create(daemon, INVITE_USES_MAX, INVITE_LIFE, Offer::MEMBER).await?;
    replace(path, format!("{invite}\n").as_bytes()).map_err(|e| {
        Failure::new(Kind::Storage, format!("cannot write {}", path.display())).because(e.to_string())
    })
}

/// Shows a member the way to the maker of the invite that it was started with, as long as the daemon runs. An invite in a file
/// may be replaced at any time.
pub(crate) async fn follow_invite(daemon: Arc<State>, join: JoinBy) {
    let mut follower = Follower::new(join);
    loop {
        if let Ok(engine) = daemon.engine().await {
            follower.look(&engine, daemon.reported(), daemon.events()).await;
        }
        sleep(FOLLOW_EVERY).await;
    }
}

struct Follower {
    join: JoinBy,
    /// What the file had when it was last read.
    text: String,
    /// The invite in it, if this daemon can use it.
    invite: Option<Invite>,
    inviter: Option<NodeId>,
    /// When the inviter is looked for again, and how long after that.
    again: Instant,
    pause: Duration,
}

impl Follower {
    fn new(join: JoinBy) -> Self {
        let (again, pause) = (Instant::now(), FOLLOW_EVERY);
        Follower { join, text: String::new(), invite: None, inviter: None, again, pause }
    }

    async fn look(&mut self, engine: &Engine, problems: &Problems, log: &EventSink) {
        let Some(credentials) = engine.credentials() else { return };
        if let Some(text) = self.changed() {
            (self.again, self.pause, self.inviter) = (Instant::now(), FOLLOW_EVERY, None);
            let usable = usable(&text, credentials);
            match &usable {
                Ok(_) => problems.clear(ProblemKind::Join),
                Err(failure) => {
                    let (invite, why) = (self.source(), failure.to_string());
                    log.emit(
                        LogEvent::new(Level::Warn, "invite.ignored")
                            .with("invite", invite.as_str())
                            .with("why", why),
                    );
                    let message = format!("the invite in {invite} is ignored: {}", failure.message);
                    let hint = failure.tries.first().map_or("remove --join", String::as_str);
                    problems.report(Problem::new(ProblemKind::Join, message, hint));
                }
            }
            (self.text, self.invite) = (text, usable.ok());
        }
        let Some(invite) = &self.invite else { return };
        if self.inviter.is_none() && Instant::now() >= self.again {
            self.inviter = identify(engine.keypair(), &invite.addresses, FIND_WITHIN).await.ok();
            (self.again, self.pause) = (Instant::now() + self.pause, (2 * self.pause).min(FIND_EVERY_MAX));
        }
        if let Some(inviter) = self.inviter.filter(|inviter| *inviter != engine.id()) {
            // Membership dials it, unless it is connected.
            engine.seed(inviter, invite.addresses.clone());
        }
    }

    /// The text with the invite, if it has changed. A file that is gone, or is still being written, has not.
    fn changed(&self) -> Option<String> {
        let text = match &self.join {
            JoinBy::Invite(invite) => format!("{invite}\n"),
            JoinBy::File(path) => text_file::read(path).ok()?,
        };
        let is_whole = text.ends_with('\n') || parse_invite(&text).is_ok();
        (is_whole && text != self.text).then_some(text)
    }

    fn source(&self) -> String {
        match &self.join {
            JoinBy::Invite(_) => "--join".to_owned(),
            JoinBy::File(path) => path.display().to_string(),
        }
    }
}

/// The invite in `text`, if a member with these papers can use it.
fn usable(text: &str, credentials: &Credentials) -> Result<Invite, Failure> {
    let invite = parse_invite(text)?;
    if invite.is_to(credentials.overlay()) {
        return Ok(invite);
    }
    // Two overlays may have one name.
    let other = if invite.overlay_name == credentials.name {
        "another overlay of that name"
    } else {
        invite.overlay_name.as_str()
    };
    Err(Failure::new(
        Kind::HasOverlay,
        format!("this daemon belongs to overlay {}, and the invite is to {other}", credentials.name),
    )
    .hint("a daemon of its own for each overlay: --data DIR"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_not_replaced_by_an_invite() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("stdout");
        std::os::unix::fs::symlink("/proc/self/fd/1", &link).unwrap();
        assert_eq!(clear(&link).unwrap_err().because, ["it is not a regular file"]);
        assert!(link.is_symlink());
    }

    #[test]
    fn an_overlay_is_founded_once() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        let (name, other) = ("home".parse().unwrap(), "other".parse().unwrap());
        found(&data_dir, &name).unwrap();
        let credentials = data_dir.credentials().unwrap().unwrap();
        found(&data_dir, &name).unwrap();
        assert_eq!(data_dir.credentials().unwrap(), Some(credentials), "the second start changes nothing");
        let refused = found(&data_dir, &other).unwrap_err();
        assert_eq!(refused.kind, Kind::HasOverlay);
    }

    #[test]
    fn a_restart_does_not_undo_a_leave() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        let name: OverlayName = "home".parse().unwrap();
        let plain = Config::new(dir.path(), "ada".parse().unwrap());
        let founds = Config { init: Some(name.clone()), ..plain.clone() };
        let joins = Config { join: Some(JoinBy::File("invite".into())), ..plain.clone() };
        let transient = Config { leave_on_terminate: true, ..joins.clone() };
        let starts =
            || [&plain, &founds, &joins, &transient].map(|config| check_not_left(&data_dir, config).is_ok());
        assert_eq!(starts(), [true; 4]);

        found(&data_dir, &name).unwrap();
        data_dir.archive(data_dir.identity().unwrap().unwrap().id()).unwrap();
        assert_eq!(starts(), [true, false, false, true]);
        found(&data_dir, &name).unwrap();
        assert_eq!(starts(), [true; 4], "it is a member again");
    }

    #[test]
    fn a_place_for_an_invite_is_checked_before_it_is_needed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("invite");
        clear(&path).unwrap();
        fs::write(&path, "old\n").unwrap();
        clear(&path).unwrap();
        assert!(!path.exists());
        let refused = clear(&dir.path().join("missing/invite")).unwrap_err();
        assert!(refused.to_string().contains("there is no directory"), "{refused}");
        fs::create_dir(&path).unwrap();
        assert!(clear(&path).is_err(), "a directory is no file");
        clear(Path::new("an-invite-that-is-missing")).expect("the working directory is there");
    }
}
