//! The choice of the daemon that a command means.
//!
//! For example, root runs `chinwag set db/password …` while the system service restarts. The command must
//! fail, and not reach whichever daemon happens to run. So the choice depends on what is set up. It goes
//! through the [accounts](Account) in order: the user's own, and for root also the system service's and that
//! of the user who called `sudo`.
//!
//! - Without flags, a command means the first account's default member, even while that is stopped, and after
//!   it has left. The service is also meant while it runs without an overlay. If no account has a default
//!   member, the command means the only running daemon of the first account that has any, unless another
//!   member is set up.
//! - `-n` and `--overlay` mean the first account that has such a daemon or such a stopped member. If they fit
//!   members of several overlays, the choice doesn't depend on which of those runs either.
//! - `--data` means the daemon on that directory, and `--socket` reaches any daemon.
//!
//! [`Selection::choose`] is that rule, and running.md describes it for users. Once a command has reached a
//! daemon, it returns only to the same user, data directory and [overlay](same_overlay).
//!
//! Only these three accounts count, because they are trusted already, while any other user could run a daemon
//! under any name. A daemon can write any name and data directory into its runtime file, so a command that
//! reconnects compares the owner of the runtime directory too.
//!
//! A member that has left still counts, because a repeated `chinwag leave` would otherwise leave the user's
//! other overlay too. A new member of root would hide the service, so `up`, `init` and `join` create none
//! without `--data`. A daemon without a runtime file may still be running, so a member counts as stopped only
//! if no process holds the lock of its data directory.
//!
//! `sudo` doesn't pass on the caller's `XDG_DATA_HOME`, so a member in such a directory is found only while
//! it runs. So is one whose directory only `CHINWAG_DATA` names, for a command without that variable.

mod failures;
mod same_overlay;

pub(crate) use same_overlay::is_overlay_change;

use crate::daemon;
use crate::stopped::{self, Member};
use chinwag_api::runtime::{Account, Entry, Running, Runtime};
use chinwag_api::{Client, Failure, Overlay};
use chinwag_base::{Name, OverlayId, OverlayName};
use chinwag_os::{User, dirs};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// The environment variable for `-n`.
pub(crate) const NAME_ENV: &str = "CHINWAG_NAME";
/// The environment variable for `--overlay`.
pub(crate) const OVERLAY_ENV: &str = "CHINWAG_OVERLAY";

/// The values of `-n`, `--overlay` and `--socket`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Selector {
    pub(crate) name: Option<Name>,
    pub(crate) overlay: Option<OverlayName>,
    pub(crate) socket: Option<PathBuf>,
}

impl Selector {
    pub(crate) fn is_empty(&self) -> bool {
        self.name.is_none() && self.overlay.is_none() && self.socket.is_none()
    }

    /// Whether `-n` and `--overlay` allow this member.
    pub(crate) fn allows_member(&self, member: &Member) -> bool {
        self.allows(member.name(), Some(member.overlay()))
    }

    fn allows_daemon(&self, entry: &Entry) -> bool {
        self.allows(&entry.name, entry.overlay_name.as_ref())
    }

    fn allows(&self, name: &Name, overlay: Option<&OverlayName>) -> bool {
        self.name.as_ref().is_none_or(|wanted| wanted == name)
            && self.overlay.as_ref().is_none_or(|wanted| Some(wanted) == overlay)
    }
}

/// The daemon that a command means, for a command that also works without a running one.
pub(crate) enum Found {
    Running(Client),
    /// The data directory of a daemon that has no socket. It is stopped, unless [`stopped::check`] fails.
    Directory(PathBuf),
    /// No daemon runs, and no member is meant.
    Nothing,
}

/// The result of the rule.
enum Choice {
    Running(Box<Running>),
    Stopped {
        account: Account,
        data: PathBuf,
    },
    /// Daemons of one account, none of which is its default. A single one has [rivals](Selection::rivals).
    Several(Vec<Running>),
    Nothing,
}

/// Finds the daemon of one command. Clones share the daemon that the command has reached first.
#[derive(Debug, Clone)]
pub(crate) struct Selection {
    selector: Selector,
    runtime: Runtime,
    /// The accounts in the order of the rule, each with its canonical default data directory if it is known.
    accounts: Vec<(Account, Option<PathBuf>)>,
    first_reached: Arc<OnceLock<Running>>,
    /// The first overlay in which the command has seen that daemon.
    overlay: Arc<OnceLock<OverlayId>>,
}

impl Selection {
    /// `default_data` is the default data directory of this process.
    pub(crate) fn new(selector: Selector, runtime: Runtime, default_data: Option<&Path>) -> Self {
        let accounts = accounts(&runtime, default_data);
        Selection { selector, runtime, accounts, first_reached: Arc::default(), overlay: Arc::default() }
    }

    pub(crate) fn selector(&self) -> &Selector {
        &self.selector
    }

    /// Whether a command without flags would mean no daemon and no member.
    pub(crate) fn has_no_default(&self) -> bool {
        matches!(self.choose(&Selector::default()), Choice::Nothing)
    }

    /// The data directory of the daemon that the command has reached, if that daemon has an entry.
    pub(crate) fn reached_data(&self) -> Option<&Path> {
        self.first_reached.get().map(|first| first.entry.data.as_path())
    }

    /// A client of the daemon that the command means. A command that reconnects must call this each time,
    /// because another daemon, even another user's, can take over a socket's path.
    ///
    /// # Errors
    /// `unreachable` if that daemon is not running, `ambiguous` if several could be meant, and `has_overlay`
    /// if it has joined another overlay since the first call.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        if let Some(first) = self.first_reached.get() {
            return self.reconnect(first);
        }
        if let Some(socket) = &self.selector.socket {
            return Ok(self.reach_socket(socket));
        }
        match self.choose(&self.selector) {
            Choice::Running(running) => Ok(self.reach(*running)),
            Choice::Stopped { account, data } => Err(self.stopped_failure(account, &data)),
            Choice::Several(daemons) => Err(self.ambiguous_failure(&daemons)),
            Choice::Nothing => Err(self.no_daemon_failure()),
        }
    }

    /// Like [`client`](Self::client), but a stopped daemon is no error.
    ///
    /// # Errors
    /// If several daemons could be meant, or the flags match none of the running ones.
    pub(crate) fn find(&self) -> Result<Found, Failure> {
        if let Some(socket) = &self.selector.socket {
            return Ok(Found::Running(self.reach_socket(socket)));
        }
        match self.choose(&self.selector) {
            Choice::Running(running) => Ok(Found::Running(self.reach(*running))),
            Choice::Stopped { data, .. } => Ok(Found::Directory(data)),
            Choice::Several(daemons) => Err(self.ambiguous_failure(&daemons)),
            Choice::Nothing if self.runtime.list_all().is_empty() => Ok(Found::Nothing),
            Choice::Nothing => Err(self.no_daemon_failure()),
        }
    }

    /// The daemon that `--data DATA` means, whatever the other flags say.
    pub(crate) fn find_at(&self, data: &Path) -> Found {
        match self.runtime.find(data) {
            Some(running) => Found::Running(self.reach(running)),
            None => Found::Directory(data.to_owned()),
        }
    }

    /// The daemon for `init` or `join`; `None` if the command needs a new daemon of this user, which `-n`
    /// then names. Among several daemons it ignores those that have an overlay, such as those of a lab.
    ///
    /// # Errors
    /// If several daemons without an overlay run, or another user's daemon is meant and can't be used.
    pub(crate) fn find_for_init_or_join(&self, data: Option<&Path>) -> Result<Option<Client>, Failure> {
        if let Some(data) = data {
            return Ok(self.runtime.find(data).map(|running| self.reach(running)));
        }
        if let Some(socket) = &self.selector.socket {
            return Ok(Some(self.reach_socket(socket)));
        }
        let choice = match self.choose(&self.selector) {
            Choice::Several(mut daemons) if self.selector.overlay.is_none() => {
                daemons.retain(|running| running.entry.overlay.is_none());
                only_or_default(daemons, None).unwrap_or(Choice::Nothing)
            }
            choice => choice,
        };
        match choice {
            Choice::Running(running) => Ok(Some(self.reach(*running))),
            Choice::Several(daemons) => Err(self.ambiguous_failure(&daemons)),
            Choice::Stopped { account, data } if account != Account::Own => {
                Err(self.stopped_failure(account, &data))
            }
            Choice::Stopped { .. } | Choice::Nothing => self.check_default_is_own().map(|()| None),
        }
    }

    /// The data directory for `up` without `--data`: that of another user's running daemon if the rule means
    /// it, and `None` for the user's default directory. `name` is the value of a typed `-n`.
    ///
    /// # Errors
    /// If another user's daemon is meant, and is stopped or has another name.
    pub(crate) fn data_for_up(&self, name: Option<&Name>) -> Result<Option<PathBuf>, Failure> {
        match self.choose(&Selector { name: name.cloned(), ..Selector::default() }) {
            // An entry can name any directory, and `up` would start a daemon there if it found none.
            Choice::Running(running)
                if running.account != Account::Own && self.runtime.find(&running.entry.data).is_some() =>
            {
                Ok(Some(running.entry.data))
            }
            Choice::Stopped { account, data } if account != Account::Own => {
                Err(self.stopped_failure(account, &data))
            }
            _ => self.check_default_is_own().map(|()| None),
        }
    }

    /// Refuses a new daemon in this user's default directory while commands without flags mean another user's
    /// daemon. As a member, the new daemon would hide that one from then on.
    fn check_default_is_own(&self) -> Result<(), Failure> {
        let account = match self.choose(&Selector::default()) {
            Choice::Running(running) => running.account,
            Choice::Stopped { account, .. } => account,
            Choice::Several(daemons) if daemons[0].account == Account::Service => Account::Service,
            Choice::Several(_) | Choice::Nothing => Account::Own,
        };
        if account == Account::Own { Ok(()) } else { Err(failures::would_hide(account)) }
    }

    /// Applies the rule to `-n` and `--overlay`.
    fn choose(&self, selector: &Selector) -> Choice {
        let has_flags = selector.name.is_some() || selector.overlay.is_some();
        if !has_flags && let Some(choice) = self.choose_default() {
            return choice;
        }

        let running = self.runtime.search(|entry| selector.allows_daemon(entry));
        for (account, default) in &self.accounts {
            let daemons = running.iter().filter(|daemon| daemon.account == *account).cloned().collect();
            match only_or_default(daemons, default.as_deref()) {
                Some(Choice::Running(running)) => return self.unless_rivalled(selector, running),
                Some(choice) => return choice,
                None => {}
            }
            if !has_flags {
                continue;
            }

            let mut members = stopped::members(default.as_deref(), &self.runtime);
            members.retain(|member| selector.allows_member(member));
            let Some(first) = members.first() else { continue };
            // The flags fit several stopped members, and the error lists them all.
            if members.len() > 1 && Some(first.data()) != default.as_deref() {
                return Choice::Nothing;
            }
            return Choice::Stopped { account: *account, data: first.data().to_owned() };
        }
        Choice::Nothing
    }

    /// Chooses `running`, the only daemon that the flags allow, unless a stopped member could be meant.
    fn unless_rivalled(&self, selector: &Selector, running: Box<Running>) -> Choice {
        let account = running.account;
        let default = self.default_data_of(account);
        if Some(running.entry.data.as_path()) == default {
            return Choice::Running(running);
        }
        match self.rivals(selector, &running).into_iter().next() {
            None => Choice::Running(running),
            // The default member would also be meant if both ran.
            Some(data) if Some(data.as_path()) == default => Choice::Stopped { account, data },
            Some(_) => Choice::Several(vec![*running]),
        }
    }

    /// The data directories of the stopped members that a command could mean as well as `running`.
    fn rivals(&self, selector: &Selector, running: &Running) -> Vec<PathBuf> {
        let mut rivals = Vec::new();
        for (account, default) in &self.accounts {
            rivals.extend(stopped::directories(default.as_deref(), &self.runtime));
            if *account == running.account {
                break;
            }
        }
        rivals.retain(|data| daemon::has_member(data) && daemon::canonical(data) != running.entry.data);

        if selector.name.is_some() || selector.overlay.is_some() {
            let is_rival = |member: Member| {
                selector.allows_member(&member)
                    && Some(member.overlay()) != running.entry.overlay_name.as_ref()
            };
            rivals.retain(|data| Member::read(data).is_some_and(is_rival));
        }
        rivals
    }

    /// The daemon that is set up for commands without flags, if there is one.
    fn choose_default(&self) -> Option<Choice> {
        for (account, default) in &self.accounts {
            let Some(data) = default else { continue };
            let stopped = || Choice::Stopped { account: *account, data: data.clone() };
            let running = self.runtime.find(data).map(Box::new);
            // After a leave, the next `set` or `leave` must not go on to another overlay.
            if daemon::has_member(data) || daemon::has_archive(data) {
                return Some(running.map_or_else(stopped, Choice::Running));
            }

            // The package starts the service without an overlay, and `sudo chinwag init` must reach it.
            if *account == Account::Service {
                let mut daemons = self.runtime.list_all();
                daemons.retain(|daemon| daemon.account == Account::Service);
                if let Some(choice) = only_or_default(daemons, Some(data)) {
                    return Some(choice);
                }
            }

            // A daemon has no socket while it starts, for example while it waits for its invite.
            if running.is_none() && daemon::lock_holder(data).is_some() {
                return Some(stopped());
            }
        }
        None
    }

    fn reach(&self, running: Running) -> Client {
        Client::new(&self.record_first(running).entry.socket)
    }

    /// Records `running`, unless the command has reached a daemon before. Returns the first one.
    fn record_first(&self, running: Running) -> &Running {
        let first = self.first_reached.get_or_init(|| running);
        if let Some(overlay) = first.entry.overlay {
            self.overlay.get_or_init(|| overlay);
        }
        first
    }

    fn reach_socket(&self, socket: &Path) -> Client {
        // A forwarded socket has no entry beside it, so only its path identifies the daemon.
        let is_same = |entry: &Entry| entry.socket.file_name() == socket.file_name();
        if let Some(running) = runtime_of(socket).search(is_same).pop() {
            self.record_first(running);
        }
        Client::new(socket)
    }

    /// Finds the daemon of the same user and data directory as `first`. Its socket may have changed, because
    /// the daemon has another name now, or its runtime directory was deleted at a logout.
    fn reconnect(&self, first: &Running) -> Result<Client, Failure> {
        let find_in = |runtime: &Runtime| {
            let daemons = runtime.search(|entry| entry.data == first.entry.data);
            daemons.into_iter().find(|daemon| daemon.user == first.user).map(|daemon| daemon.entry)
        };
        let typed = self.selector.socket.as_ref();
        let entry = match typed {
            Some(typed) => {
                find_in(&runtime_of(typed)).filter(|found| found.socket.file_name() == typed.file_name())
            }
            None => find_in(&self.runtime),
        };
        let entry = entry.ok_or_else(|| self.gone_failure(&first.entry))?;
        if let Some((id, name)) = entry.overlay.zip(entry.overlay_name) {
            self.keep_to(&Overlay { name, id })?;
        }
        Ok(Client::new(typed.unwrap_or(&entry.socket)))
    }

    fn default_data_of(&self, account: Account) -> Option<&Path> {
        self.accounts.iter().find(|(other, _)| *other == account)?.1.as_deref()
    }
}

/// The accounts whose daemons this process may mean, with their default data directories.
fn accounts(runtime: &Runtime, default_data: Option<&Path>) -> Vec<(Account, Option<PathBuf>)> {
    let mut own = default_data.map(daemon::canonical);
    let mut others = Vec::new();

    if let Some(service) = dirs::SYSTEM_SERVICE.filter(|_| runtime.searches(Account::Service)) {
        let me = User::current();
        if me.is_superuser() || User::owner_of(Path::new(service.runtime)) == Some(me) {
            others.push((Account::Service, Some(daemon::canonical(Path::new(service.data)))));
        }
    }

    if runtime.searches(Account::SudoCaller) {
        // `sudo -E`, and `sudo` on macOS, keep `HOME`. Root's default directory is then the caller's.
        let is_from_home = default_data == dirs::data().as_deref();
        let inherited = own.take_if(|own| is_from_home && User::owner_of(own) == User::sudo_caller());
        let data = inherited.or_else(|| Some(daemon::canonical(&dirs::data_of_sudo_caller()?)));
        others.push((Account::SudoCaller, data));
    }

    [(Account::Own, own)].into_iter().chain(others).collect()
}

/// Chooses among the running `daemons` of one account: the only one, or that of the directory `default`.
/// `None` if there are none.
fn only_or_default(mut daemons: Vec<Running>, default: Option<&Path>) -> Option<Choice> {
    // A name is unique only within one runtime directory, so the first directory hides the later ones.
    let first_socket = daemons.first()?.entry.socket.clone();
    daemons.retain(|daemon| daemon.entry.socket.parent() == first_socket.parent());

    let at = match daemons.len() {
        1 => Some(0),
        _ => daemons.iter().position(|daemon| Some(daemon.entry.data.as_path()) == default),
    };
    Some(match at {
        Some(at) => Choice::Running(Box::new(daemons.swap_remove(at))),
        None => Choice::Several(daemons),
    })
}

/// The runtime directory that contains `socket`.
fn runtime_of(socket: &Path) -> Runtime {
    Runtime::of_any_owner(daemon::canonical(&socket.with_file_name(".")))
}
