//! Listing and reloading the settings. The log filter, the tags, `metered` and the folder for mail change at once;
//! other settings need a restart.

use crate::config::{Config, MailFolder};
use crate::engine::State;
use crate::engine::problem::{Problem, ProblemKind};
use crate::events::{LogEvent, log};
use chinwag_api::{Failure, Kind, Settings};
use chinwag_os::task::spawn_blocking;

/// Lists the settings in effect, and those that the file would change at a restart.
pub(crate) async fn list(state: &State) -> Settings {
    let active = state.active_config().lock().await;
    match read_again(&active).await {
        Ok(next) => compare(state, &active, &next),
        Err(failure) => {
            Settings { invalid: active.origin.is_some().then(|| failure.to_string()), ..active.settings() }
        }
    }
}

/// Reads the file again, applies what needs no restart, and logs the result.
///
/// # Errors
/// If the file is invalid. That changes no setting, and is a health problem until a reload succeeds.
pub(crate) async fn reload(state: &State) -> Result<Settings, Failure> {
    let mut active = state.active_config().lock().await;
    let events = state.events();
    let problems = state.reported_problems();

    let next = match read_again(&active).await {
        Ok(next) => next,
        Err(failure) if active.origin.is_none() => return Err(failure),
        Err(failure) => {
            events.emit(LogEvent::ConfigRefused { why: failure.to_string() });
            let hint = match failure.tries.first() {
                Some(hint) if failure.kind == Kind::Permission => hint,
                _ => "correct the settings: chinwag config set, or chinwag config unset",
            };
            problems.report(Problem::new(
                ProblemKind::Config,
                format!("the reloaded settings were refused, and the previous ones still apply: {failure}"),
                hint,
            ));
            return Err(failure);
        }
    };
    problems.clear(ProblemKind::Config);

    // An equal setting may have another source now, which decides whether `RUST_LOG` applies.
    log::set_filter(&next)?;
    active.log.clone_from(&next.log);
    if next.tags != active.tags {
        state.set_tags(next.tags.clone()).await?;
        active.tags.clone_from(&next.tags);
    }
    if next.metered != active.metered {
        state.set_metered(next.metered).await?;
        active.metered = next.metered;
    }

    if next.mail_folder.is_some() || active.mail_folder.is_some() {
        state.set_mail_folder(MailFolder::of(&next)).await?;
    }
    active.mail_folder.clone_from(&next.mail_folder);
    active.mail_max = next.mail_max;

    events.emit(LogEvent::ConfigReloaded { log: active.log.to_string() });
    let settings = compare(state, &active, &next);
    let pending = settings.settings.iter().filter(|setting| setting.after_restart.is_some());
    let pending: Vec<&str> = pending.map(|setting| setting.name.as_str()).collect();
    if !pending.is_empty() {
        events.emit(LogEvent::ConfigNeedsRestart { settings: pending.join(", ") });
    }
    Ok(settings)
}

async fn read_again(active: &Config) -> Result<Config, Failure> {
    let Some(origin) = active.origin.clone() else {
        return Err(Failure::new(Kind::Refused, "this daemon has no configuration file")
            .because("the program that embeds it chooses its settings"));
    };
    spawn_blocking(move || origin.read_again())
        .await
        .map_err(|panic| Failure::new(Kind::Internal, "reading the settings panicked").caused_by(panic))?
}

/// Lists the `active` settings, each with its value in `next` if that differs,
/// and checks that `next` could listen.
fn compare(state: &State, active: &Config, next: &Config) -> Settings {
    let mut listing = active.settings();
    let mut own_ports: Vec<u16> = state.addresses().iter().map(|address| address.socket.port()).collect();
    own_ports.extend(active.addresses().map(|(_, listen)| listen.first().socket.port()));
    let next = next.checked_settings(&own_ports);
    listing.invalid = next.invalid;
    listing.unusable = next.unusable;
    for (setting, next) in listing.settings.iter_mut().zip(next.settings) {
        // A member that has joined under a name with a suffix keeps the suffix.
        if setting.value == next.value || next.name == "name" && next.value == state.name().as_str() {
            setting.source = next.source;
        } else {
            setting.after_restart = Some(next.value);
        }
    }
    listing
}
