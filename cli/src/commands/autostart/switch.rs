//! Turns autostart on and off, and moves a running daemon to and from the service manager.

use crate::context::Context;
use crate::daemon::config::{self, Change};
use crate::daemon::{self, Background, DaemonArgs};
use crate::exit::Abort;
use crate::render::text;
use crate::start::{self, Service};
use crate::{process, stopped};
use chinwag_api::runtime::Entry;
use chinwag_api::{Client, Failure, Kind, Setting, SettingSource, Settings, StopReply};
use chinwag_os::autostart::{self, Autostart, Job, MANAGER};
use chinwag_os::hints::quote;
use std::io;
use std::path::Path;

/// The setting that a service manager's entry turns off, because a logout must not end the membership.
const LEAVE_ON_TERMINATE: &str = "leave_on_terminate";

/// How much of a new entry is printed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    Location,
    Text,
}

/// Checks that a daemon on the directory `data` can start at login. Changes nothing.
pub(super) fn check_manager(data: &Path) -> Result<(), Failure> {
    autostart::check_manager().map_err(|error| {
        let program = daemon::program().unwrap_or_else(|_| "chinwag".into());
        let data = daemon::canonical(data);
        let up = format!("{} up --data {}", quote(program.as_os_str()), quote(data.as_os_str()));
        let manager = MANAGER.unwrap_or("a service manager");
        let message = format!("autostart needs {manager}, which is not running for this user");
        let failure = Failure::new(Kind::Refused, message).because(error.to_string());
        autostart::alternatives(&up).into_iter().fold(failure, Failure::hint)
    })
}

/// The job that this program installs for the canonical directory `data`.
pub(super) fn job(context: &Context, data: &Path) -> Result<Job, Failure> {
    let program = daemon::program().map_err(failed("cannot find this program".into()))?;
    let runtime_dir = Some(context.runtime.path()).filter(|dir| !autostart::is_implied_runtime_dir(dir));
    let log = daemon::log_file(data);
    let runtime_dir = runtime_dir.map(Path::to_owned);
    Ok(Job { program, data: data.to_owned(), log, runtime_dir })
}

/// The installed text of an entry.
pub(super) fn read(autostart: &Autostart) -> Result<Option<String>, Failure> {
    autostart.read().map_err(failed(format!("cannot read {}", autostart.location())))
}

/// Installs the entry, and runs the daemon by it.
/// After an error, the entry and the daemon are as they were before.
pub(super) async fn on(context: &mut Context, data: &Path, detail: Detail) -> Result<(), Abort> {
    check_manager(data)?;
    let background = Background::new(DaemonArgs { data: Some(data.to_owned()), ..DaemonArgs::default() })?;
    let running = background.find_running()?;
    let data = &daemon::canonical(data);
    // The entry would run the daemon as the user of this command.
    if !start::is_own(data) {
        let message = format!("{} belongs to another user", data.display());
        return Err(Failure::new(Kind::Refused, message).hint("run this command as that user").into());
    }

    let autostart = Autostart::of(data);
    let location = autostart.location();
    let text = autostart.render(&job(context, data)?).map_err(|error| {
        failed(format!("cannot write {location}"))(error).hint("move the program or the data directory")
    })?;

    // The old entry is read first, so that a failure can restore it.
    let before = read(&autostart)?;
    let is_unchanged = before.as_ref() == Some(&text);
    // A running daemon is restarted only if a manager must take it over, or must apply a changed entry.
    let is_kept = |entry: &&Entry| MANAGER.is_none() || (is_unchanged && autostart.pid() == Some(entry.pid));
    let kept = running.as_ref().filter(is_kept).cloned();

    // Only a service manager's entry can turn the setting off.
    if MANAGER.is_none() && background.config().leave_on_terminate {
        return Err(leaves_at_logout(data).into());
    }
    let mut lost = None;
    if let Some(entry) = &running {
        let current = save_running_settings(context, entry, data).await?;
        // A daemon that the manager already runs gets the same environment again.
        if autostart.pid() != Some(entry.pid) {
            lost = lost_settings_warning(&current.settings);
        }
    }

    let result = if let Err(error) = autostart.install(&text) {
        Err(failed(format!("cannot install {location}"))(error))
    } else if let Some(entry) = &kept {
        Ok(entry.clone())
    } else {
        hand_over(context, &background, data, running.as_ref()).await
    };
    let entry = match result {
        Ok(entry) => entry,
        Err(failure) => {
            let to_restart = running.is_some().then_some(&background);
            let up = stopped::up_command(context.default_data.as_deref(), data);
            return Err(roll_back(failure, &autostart, before, to_restart, &up).into());
        }
    };

    // Once the daemon has stopped, hints find its directory by this list.
    stopped::remember(context.default_data.as_deref(), data);
    // The daemon has just started, and the next command should not read old values.
    if kept.is_none() && entry.overlay.is_some() {
        start::wait_for_first_sync(&Client::new(&entry.socket)).await;
    }

    if !context.out.is_json() {
        let under = MANAGER.map(|manager| format!(" under {manager}")).unwrap_or_default();
        let name = &entry.name;
        let pid = entry.pid;
        context.out.done(&format!("{name} starts at each login, and is running{under} (pid {pid})"))?;
        if is_unchanged {
            context.out.line(&format!("{location} is unchanged"))?;
        } else {
            print_written(context, &location, &text, detail)?;
        }
    }
    for note in lost.into_iter().chain(start::ignored_variables_warning()).chain(autostart::caveat()) {
        context.out.note(&context.out.localize_hint(&note))?;
    }
    Ok(())
}

/// Saves the flags of the running daemon, and returns all its settings. Refuses a daemon that would leave its
/// overlay at each logout.
async fn save_running_settings(context: &mut Context, entry: &Entry, data: &Path) -> Result<Settings, Abort> {
    // The running daemon may have settings from flags or variables, which its file lacks.
    let current = Client::new(&entry.socket).config().await?;
    let leaves = |setting: &Setting| setting.name == LEAVE_ON_TERMINATE && setting.value == "on";
    if MANAGER.is_none() && current.settings.iter().any(leaves) {
        let failure = leaves_at_logout(data).hint("restart the daemon without that flag or variable");
        return Err(failure.into());
    }
    save_flags(context, entry, &current)?;
    Ok(current)
}

fn print_written(context: &mut Context, location: &str, text: &str, detail: Detail) -> std::io::Result<()> {
    match detail {
        Detail::Location => context.out.line(&format!("Wrote {location}")),
        Detail::Text => {
            context.out.line(&format!("Wrote {location}:"))?;
            text.lines().try_for_each(|line| context.out.line(format!("  {line}").trim_end()))
        }
    }
}

fn leaves_at_logout(data: &Path) -> Failure {
    Failure::new(Kind::Refused, format!("autostart cannot be turned on while {LEAVE_ON_TERMINATE} is on"))
        .because("each logout would end the membership")
        .hint(format!("chinwag config unset {LEAVE_ON_TERMINATE} --data {}", text::argument(data)))
}

/// Names the settings that a running daemon has from its environment, which a start at login doesn't have.
fn lost_settings_warning(settings: &[Setting]) -> Option<String> {
    let set_by_entry = ["data", "runtime_dir", LEAVE_ON_TERMINATE];
    let names: Vec<String> = settings
        .iter()
        .filter(|setting| setting.source == SettingSource::Environment)
        .map(|setting| setting.name.clone())
        .filter(|name| !set_by_entry.contains(&name.as_str()))
        .collect();
    (!names.is_empty()).then(|| {
        format!(
            "! The daemon had {} from its environment, which autostart doesn't keep. To save a setting: chinwag config set",
            text::list(&names)
        )
    })
}

/// Saves the settings that a running daemon has from its command line, such as `chinwag daemon --listen`.
/// The entry has no flags.
fn save_flags(context: &mut Context, daemon: &Entry, current: &Settings) -> Result<(), Abort> {
    let file = config::file_path(&daemon.data, None);
    if current.file.as_deref().map(daemon::canonical) != Some(daemon::canonical(&file)) {
        let message = format!("{} does not read its settings from {}", daemon.name, file.display());
        return Err(Failure::new(Kind::Refused, message)
            .because("a daemon that starts at login reads only that file")
            .hint("move the settings there, run chinwag down, and repeat this command")
            .into());
    }
    let flags =
        current.settings.iter().filter(|flag| flag.source == SettingSource::Flag && flag.name != "init");
    let changes = flags.map(|flag| match flag.value.as_str() {
        "" => Ok(Change::unset(&flag.name)),
        value => Change::set(&flag.name, value),
    });
    let changes: Vec<Change> = changes.collect::<Result<_, _>>()?;
    if !changes.is_empty() && config::edit(&file, &changes)?.has_changed() {
        let names: Vec<String> = changes.iter().map(|change| change.name().to_owned()).collect();
        context.out.note(&format!("Saved {} in {}", text::list(&names), file.display()))?;
    }
    Ok(())
}

/// Stops the daemon that is `running`, and starts one as the installed entry does.
async fn hand_over(
    context: &Context,
    background: &Background,
    data: &Path,
    running: Option<&Entry>,
) -> Result<Entry, Failure> {
    if let Some(entry) = running {
        start::stop(&Client::new(&entry.socket)).await?;
    }
    match Service::of(data) {
        Some(service) => service.start(&context.runtime, None).await,
        None => background.spawn(),
    }
}

/// Restores the entry's text from `before`, and starts the daemon `was_running` if it has been stopped.
/// Adds the result to `failure`.
fn roll_back(
    failure: Failure,
    autostart: &Autostart,
    before: Option<String>,
    was_running: Option<&Background>,
    up_command: &str,
) -> Failure {
    let failure = match before.as_ref().map_or_else(|| autostart.remove(), |text| autostart.install(text)) {
        Ok(()) if before.is_none() => failure.because("autostart stays off"),
        Ok(()) => failure.because("autostart is unchanged"),
        Err(error) => failure.because(format!("{} could not be restored: {error}", autostart.location())),
    };
    let resume = |background: &Background| background.find_running()?.map_or_else(|| background.spawn(), Ok);
    match was_running.map(resume) {
        Some(Ok(entry)) => failure.because(format!("{} is running (pid {})", entry.name, entry.pid)),
        Some(Err(_)) => failure.because("the daemon has stopped").hint(up_command),
        None => failure,
    }
}

/// Removes the entry. A daemon that the manager runs continues in the background.
pub(super) async fn off(context: &mut Context, data: &Path) -> Result<(), Abort> {
    let data = &daemon::canonical(data);
    let autostart = Autostart::of(data);
    let mut summary = format!("autostart is already off for {}", data.display());
    if read(&autostart)?.is_some() {
        let managed = autostart.pid();

        if let Some(service) = Service::of(data) {
            // Without a process, the stop only cancels a pending restart, and the manager need not answer.
            let stopped = service.stop();
            if let Some(pid) = managed {
                stopped?;
                process::wait_for_exit(&StopReply { name: String::new(), pid }).await?;
            }
        }

        remove(&autostart)?;
        summary = format!("autostart is off; removed {}", autostart.location());

        if managed.is_some() && data.exists() {
            let args = DaemonArgs { data: Some(data.clone()), ..DaemonArgs::default() };
            let up = stopped::up_command(context.default_data.as_deref(), data);
            let started = start::start(context, &args).await.map_err(|failure| {
                failure.because("autostart is off, but the daemon has stopped").hint(up)
            })?;
            start::wait_for_first_sync(&started.client()).await;
            summary += &format!("\n{} in the background", started.summary());
        }
    }

    if !context.out.is_json() {
        context.out.done(&summary)?;
    }
    Ok(())
}

/// Removes the entry of a member that has left, which would start an empty daemon at each login.
pub(in crate::commands) fn remove_after_leave(context: &mut Context, data: &Path) -> io::Result<()> {
    let autostart = Autostart::of(data);
    if !matches!(autostart.read(), Ok(Some(_))) {
        return Ok(());
    }
    match remove(&autostart) {
        Ok(()) => context.out.note(&format!("Autostart is off; removed {}", autostart.location())),
        Err(failure) => context.out.message(&format!("! Autostart is still on: {failure}")),
    }
}

fn remove(autostart: &Autostart) -> Result<(), Failure> {
    autostart.remove().map_err(failed(format!("cannot remove {}", autostart.location())))
}

fn failed(message: String) -> impl FnOnce(io::Error) -> Failure {
    move |error| Failure::new(Kind::Permission, message).because(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_names_only_settings_from_the_environment_that_are_lost() {
        let setting = |name: &str, source| Setting {
            name: name.into(),
            value: "on".into(),
            source,
            after_restart: None,
        };
        let settings = [
            setting("mdns", SettingSource::Environment),
            setting("relay", SettingSource::Flag),
            setting(LEAVE_ON_TERMINATE, SettingSource::Environment),
        ];
        assert!(lost_settings_warning(&settings).unwrap().contains("had mdns from"));
        assert_eq!(lost_settings_warning(&settings[1..]), None);
    }
}
