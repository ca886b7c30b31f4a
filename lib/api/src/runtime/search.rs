//! The search for running daemons in all runtime directories that a process may use.

use super::{Entry, Runtime};
use chinwag_os::fs::real_path;
use chinwag_os::{User, dirs};
use std::path::Path;

/// The user whom a runtime directory serves, as the current process sees that user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Account {
    /// The user of this process. The directory of `$CHINWAG_RUNTIME_DIR` counts as that user's.
    Own,
    /// The user of the system service.
    Service,
    /// The user who called `sudo`.
    SudoCaller,
}

/// A running daemon, and where it was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Running {
    /// The daemon's description of itself.
    pub entry: Entry,
    /// The account whose runtime directory has the entry.
    pub account: Account,
    /// The owner of that directory. Unlike the entry, a daemon can't choose it.
    pub user: User,
}

/// The directories to search after the user's directory `own`. Some may be missing now, and exist later.
pub(super) fn further_dirs(own: &Path) -> Vec<Runtime> {
    let of_user = |account: Account, user: User| {
        let paths = dirs::runtimes_of(&user).into_iter();
        paths.map(move |path| Runtime { account, owner: Some(user.clone()), ..Runtime::at(path) })
    };

    let mut places: Vec<Runtime> = of_user(Account::Own, User::current()).collect();
    places.retain(|place| place.path != own);
    if let Some(service) = dirs::SYSTEM_SERVICE {
        // Only root can create this directory, so its owner is the service's user.
        places.push(Runtime { account: Account::Service, ..Runtime::of_any_owner(service.runtime) });
    }
    if let Some(caller) = User::sudo_caller() {
        places.extend(of_user(Account::SudoCaller, caller));
    }
    places
}

impl Runtime {
    /// Whether a search includes the directories of `account`.
    pub fn searches(&self, account: Account) -> bool {
        self.places().any(|place| place.account == account)
    }

    /// Lists the running daemons: those of this user, of the system service, and of the user who called
    /// `sudo`, in this order.
    ///
    /// A directory that fails its [check](Self::check) is skipped. Any user can create `/tmp/chinwag-0`,
    /// and that must not keep root from the other directories.
    pub fn list_all(&self) -> Vec<Running> {
        self.search(|_| true)
    }

    /// Like [`list_all`](Self::list_all), but connects only to the daemons whose entry is `wanted`.
    pub fn search(&self, wanted: impl Fn(&Entry) -> bool) -> Vec<Running> {
        let mut found = Vec::new();
        for place in self.places() {
            let Ok(Some(user)) = place.checked_owner() else { continue };
            let entries = place.entries().unwrap_or_default().into_iter().filter(&wanted);
            for entry in entries.filter_map(|entry| entry.if_live().ok()) {
                found.push(Running { entry, account: place.account, user: user.clone() });
            }
        }
        found
    }

    /// The daemon that runs on the data directory `data`.
    pub fn find(&self, data: &Path) -> Option<Running> {
        let data = real_path(data).ok()?;
        // An entry can name any directory, so another user's entry counts only for that user's directory.
        let is_credible = |running: &Running| {
            running.account == Account::Own || User::owner_of(&data).as_ref() == Some(&running.user)
        };
        self.search(|entry| entry.data == data).into_iter().find(is_credible)
    }

    fn places(&self) -> impl Iterator<Item = &Runtime> {
        std::iter::once(self).chain(&self.elsewhere)
    }
}
