//! The errors for a command that can't use the daemon that it means, and their hints.

use super::{Choice, NAME_ENV, Selection, Selector};
use crate::daemon;
use crate::nearest::nearest;
use crate::stopped::{self, Member};
use chinwag_api::runtime::{Account, Entry, Running};
use chinwag_api::{Failure, Kind};
use chinwag_os::autostart::{self, Autostart};
use chinwag_os::dirs;
use chinwag_os::hints::{quote, set_variable};
use std::path::Path;

/// The most stale runtime files that an error lists; more would bury the hint.
const STALE_FILES_SHOWN_MAX: usize = 5;
/// The most daemons that an error names; a lab has up to 64.
const DAEMONS_NAMED_MAX: usize = 8;

const LAB_HINT: &str = "chinwag lab 3";

impl Selection {
    /// Adds to the system service's error `no_overlay` how to reach the daemon of the user who called `sudo`,
    /// which that user may have meant.
    pub(crate) fn with_callers_daemon_hint(&self, failure: Failure) -> Failure {
        let is_service = self.first_reached.get().is_some_and(|first| first.account == Account::Service);
        if !is_service || !self.selector.is_empty() {
            return failure;
        }

        let default = self.default_data_of(Account::SudoCaller);
        let mut daemons = self.runtime.list_all();
        daemons.retain(|daemon| daemon.account == Account::SudoCaller);
        let of_default = daemons.iter().find(|daemon| Some(daemon.entry.data.as_path()) == default);
        let Some(daemon) = of_default.or(daemons.first()) else { return failure };
        failure.because("this is the system service").hint(format!(
            "chinwag {} …    uses {}",
            self.flag_for(daemon),
            describe(Account::SudoCaller)
        ))
    }

    /// A flag that selects `daemon`. Its name may not, because all daemons are named after their machine by
    /// default.
    fn flag_for(&self, daemon: &Running) -> String {
        let Entry { name, overlay_name, socket, .. } = &daemon.entry;
        if self.is_selected_by_name(daemon) {
            return format!("-n {name}");
        }
        if let Some(overlay) = overlay_name
            && self.selects(&Selector { overlay: Some(overlay.clone()), ..Selector::default() }, daemon)
        {
            return format!("--overlay {overlay}");
        }
        format!("--socket {}", quote(socket))
    }

    fn is_selected_by_name(&self, daemon: &Running) -> bool {
        let by_name = Selector { name: Some(daemon.entry.name.clone()), ..Selector::default() };
        match daemon.account {
            // Two running daemons never have one name, so only a stopped member can take it.
            Account::Own => self.rivals(&by_name, daemon).is_empty() || self.selects(&by_name, daemon),
            _ => self.selects(&by_name, daemon),
        }
    }

    fn selects(&self, selector: &Selector, daemon: &Running) -> bool {
        matches!(self.choose(selector), Choice::Running(chosen) if *chosen == *daemon)
    }

    /// The running daemons that `-n` can select.
    fn selectable(&self) -> Vec<Running> {
        let mut daemons = self.runtime.list_all();
        daemons.retain(|daemon| self.is_selected_by_name(daemon));
        daemons
    }

    pub(super) fn ambiguous_failure(&self, daemons: &[Running]) -> Failure {
        if let [only] = daemons {
            return self.rivals_failure(only);
        }
        let first = &daemons[0].entry;
        let of = self.of_overlay();
        let message =
            format!("{} daemons{of} are running ({}); pick one with -n", daemons.len(), names(daemons));
        let failure = Failure::new(Kind::Ambiguous, message).hint(format!("chinwag -n {} …", first.name));
        // Suggest `--overlay` only if exactly one running daemon belongs to that overlay.
        let in_overlay = daemons.iter().filter(|daemon| daemon.entry.overlay_name == first.overlay_name);
        match &first.overlay_name {
            Some(overlay) if in_overlay.count() == 1 => {
                failure.hint(format!("chinwag --overlay {overlay} …"))
            }
            _ => failure.hint(set_variable(NAME_ENV, first.name.as_str())),
        }
    }

    /// The error for the only `running` daemon, while a stopped member could be meant too.
    fn rivals_failure(&self, running: &Running) -> Failure {
        let Entry { name, overlay_name, .. } = &running.entry;
        let of = overlay_name.as_ref().map(|overlay| format!(" in {overlay}")).unwrap_or_default();
        let mut failure = Failure::new(Kind::Ambiguous, "several members are set up here; pick one")
            .because(format!("{name} is running{of}"))
            .hint(format!("chinwag {} …", self.flag_for(running)));
        for data in self.rivals(&self.selector, running) {
            failure = match Member::read(&data) {
                Some(member) if stopped::check(&data).is_ok() => member.add_to(failure),
                _ => failure.because(format!("{} has a member too", data.display())),
            };
        }
        failure
    }

    /// The error for a daemon that the command has reached before, and that has no socket now.
    pub(super) fn gone_failure(&self, entry: &Entry) -> Failure {
        if let Err(failure) = stopped::check(&entry.data) {
            return failure;
        }
        Failure::new(Kind::Unreachable, format!("{} is no longer running", entry.name))
            .hint(stopped::up_command(self.default_data_of(Account::Own), &entry.data))
    }

    /// The error for the daemon of `account` on the directory `data`, which is meant and has no socket.
    pub(super) fn stopped_failure(&self, account: Account, data: &Path) -> Failure {
        if account == Account::Own
            && let Err(error) = self.runtime.list()
        {
            return error.into();
        }
        if let Err(failure) = stopped::check(data) {
            return failure;
        }

        let running = self.selectable();
        let mut failure = if account != Account::Own {
            Failure::new(Kind::Unreachable, format!("{} is not running", describe(account)))
        } else if running.is_empty() {
            self.nothing_runs_failure()
        } else if self.selector.is_empty() {
            Failure::new(Kind::Unreachable, "the default daemon is not running")
        } else {
            self.no_match_failure()
        };
        if !running.is_empty() {
            failure = failure.because(format!("-n selects one that runs: {}", names(&running)));
        }

        let has_left = daemon::has_archive(data) && !daemon::has_member(data);
        if has_left {
            failure = failure.because(format!("the member in {} has left its overlay", data.display()));
        }
        match Member::read(data) {
            Some(member) => self.with_start_hints(failure, &[member]),
            None if has_left && account == Account::Own => {
                if let Some(first) = running.first() {
                    failure = failure.hint(format!("chinwag -n {} …", first.entry.name));
                }
                failure.hint("chinwag init NAME").hint("chinwag join TOKEN")
            }
            // The start explains what is wrong with the member's files.
            None => failure.hint(stopped::up_command(self.default_data_of(Account::Own), data)),
        }
    }

    /// The error for a command that means no daemon and no single member.
    pub(super) fn no_daemon_failure(&self) -> Failure {
        if let Err(error) = self.runtime.list() {
            return error.into();
        }
        let mut members = Vec::new();
        for (_, default) in &self.accounts {
            for data in stopped::directories(default.as_deref(), &self.runtime) {
                if let Err(failure) = stopped::check(&data) {
                    return failure;
                }
                members.extend(Member::read(&data));
            }
        }

        let (selected, others): (Vec<Member>, _) =
            members.into_iter().partition(|member| self.selector.allows_member(member));
        let running = self.selectable();
        let mut failure = self.nothing_runs_failure();
        if !running.is_empty() {
            failure = self.no_match_failure().because(format!("running: {}", names(&running)));
        }
        if !selected.is_empty() {
            return self.with_start_hints(failure, &selected);
        }

        if let Some(first) = running.first() {
            let wanted = self.selector.name.as_ref().map_or("", |name| name.as_str());
            let near = nearest(wanted, running.iter().map(|daemon| daemon.entry.name.as_str()));
            failure = failure.hint(format!("chinwag -n {} …", near.unwrap_or(first.entry.name.as_str())));
        } else if let Some(closed) = self.closed_service_failure() {
            failure = closed;
        } else if others.is_empty() {
            let hints = ["chinwag init NAME", "chinwag join TOKEN", "chinwag up", LAB_HINT];
            failure = hints.into_iter().fold(failure, Failure::hint);
        } else {
            // `chinwag -n NAME up` would rename the member of the default directory.
            failure = failure.hint(LAB_HINT);
        }
        others.iter().fold(failure, |failure, member| member.add_to(failure))
    }

    /// Adds that the `members` are stopped, and the commands that start them.
    fn with_start_hints(&self, failure: Failure, members: &[Member]) -> Failure {
        let default = self.default_data_of(Account::Own);
        let mut failure = members.iter().fold(failure, |failure, member| member.add_to(failure));
        failure.tries.extend(members.iter().map(|member| stopped::up_command(default, member.data())));

        if let [only] = members
            && !only.is_former()
            && !stopped::is_of_another_user(only.data())
            && matches!(Autostart::of(only.data()).read(), Ok(None))
            && autostart::check_manager().is_ok()
        {
            let flag = stopped::data_flag(default, only.data());
            return failure.hint(format!("chinwag autostart on{flag}, to start it at each login too"));
        }
        failure
    }

    fn no_match_failure(&self) -> Failure {
        let named = self.selector.name.as_ref().map(|name| format!(" named {name}")).unwrap_or_default();
        Failure::new(Kind::Unreachable, format!("no daemon{named}{} is running", self.of_overlay()))
    }

    fn of_overlay(&self) -> String {
        self.selector.overlay.as_ref().map(|overlay| format!(" of overlay {overlay}")).unwrap_or_default()
    }

    fn nothing_runs_failure(&self) -> Failure {
        let stale = self.runtime.list().unwrap_or_default().stale;
        let found = match stale.len() {
            0 => "empty".to_owned(),
            1 => "one stale file".to_owned(),
            n => format!("{n} stale files"),
        };
        let mut failure = Failure::new(Kind::Unreachable, "no daemon is running for this user")
            .because(format!("looked in {}: {found}", self.runtime.path().display()));
        for stale in stale.iter().take(STALE_FILES_SHOWN_MAX) {
            failure = failure.because(format!("{}: {}", stale.file, stale.why));
        }
        failure
    }

    /// The error for a user beside a running system service, which that user can't ask.
    fn closed_service_failure(&self) -> Option<Failure> {
        let service = dirs::SYSTEM_SERVICE.filter(|_| self.runtime.searches(Account::Service))?;
        if self.default_data_of(Account::Service).is_some() || !Path::new(service.runtime).is_dir() {
            return None;
        }
        let message = "the daemon on this machine is a system service that only root can use";
        let failure = Failure::new(Kind::Unreachable, message)
            .because(format!("its runtime directory {} belongs to another user", service.runtime));
        Some(failure.hint("sudo chinwag …").hint("chinwag up, for a daemon of your own"))
    }
}

/// The error for a new daemon in the default directory, while commands mean the daemon of `account`.
pub(super) fn would_hide(account: Account) -> Failure {
    let meant = describe(account);
    Failure::new(Kind::Refused, format!("a new daemon in the default directory would hide {meant}"))
        .because("nothing was changed")
        .hint(format!("the command without -n and --overlay, for {meant}"))
        .hint("--data DIR, for a further daemon")
}

fn describe(account: Account) -> &'static str {
    match account {
        Account::Own => "your daemon",
        Account::Service => "the system service",
        Account::SudoCaller => "the daemon of the user who called sudo",
    }
}

/// Lists the daemons' names, as in `alpha, beta`.
/// If their overlays differ, each name is followed by its overlay.
fn names(daemons: &[Running]) -> String {
    let entries: Vec<&Entry> = daemons.iter().map(|daemon| &daemon.entry).collect();
    let differ = entries.iter().any(|entry| entry.overlay_name != entries[0].overlay_name);
    let name = |entry: &&Entry| match &entry.overlay_name {
        Some(overlay) if differ => format!("{} in {overlay}", entry.name),
        _ => entry.name.to_string(),
    };
    let mut names: Vec<String> = entries.iter().take(DAEMONS_NAMED_MAX).map(name).collect();
    if entries.len() > DAEMONS_NAMED_MAX {
        names.push(format!("{} more", entries.len() - DAEMONS_NAMED_MAX));
    }
    names.join(", ")
}
