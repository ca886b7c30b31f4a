//! Saves settings, makes a running daemon reload them, and reports which of them are in effect.

use super::Target;
use crate::daemon::config::{self, Change, Edit};
use crate::daemon::{Background, DaemonArgs, SettingFlags};
use crate::exit::Abort;
use crate::render::output::Output;
use crate::render::text;
use chinwag_api::{Client, Failure, Kind, Setting, SettingSource, Settings};
use chinwag_base::key::printable;
use std::path::PathBuf;

/// Saves the settings that `up`, `init` or `join` was given, before the command starts the daemon of `args`.
/// `selected` is the running daemon that the command has selected instead.
/// The name in `args` is saved only for a daemon that is not running.
///
/// # Errors
/// If a daemon of another name runs on the data directory, the file is invalid or can't be written, a given
/// address can't be bound, or a running daemon doesn't reload the file. The file is unchanged then.
pub(crate) async fn save(
    flags: &SettingFlags,
    args: &DaemonArgs,
    selected: Option<&Client>,
) -> Result<SavedFlags, Failure> {
    let (data, running) = match selected {
        // Only the daemon knows its file.
        Some(client) => (PathBuf::new(), Some(client.clone())),
        None => {
            let background = Background::new(args.clone())?;
            let running = background.find_running()?.map(|entry| Client::new(entry.socket));
            (background.config().data.clone(), running)
        }
    };
    let target = Target { data: &data, file: args.config.as_deref(), daemon: running.as_ref() };

    let name = args.settings.name().filter(|_| running.is_none());
    let name = name.map(|name| Change::set("name", name.as_str())).transpose()?;
    let changes: Vec<Change> = name.into_iter().chain(flags.changes()?).collect();
    if changes.is_empty() {
        return Ok(SavedFlags(None));
    }

    let saved = SavedChanges::new(&changes, target).await?;
    if let Err(failure) = &saved.settings {
        saved.edit.undo()?;
        return Err(failure.clone());
    }
    saved.undo_if_unusable().await?;
    Ok(SavedFlags(Some(saved)))
}

/// The result of [`save`]; `None` if no setting was given.
#[must_use = "the command must report or undo the saved settings"]
pub(crate) struct SavedFlags(Option<SavedChanges>);

impl SavedFlags {
    /// Prints which settings were saved, and which of them are not in effect.
    pub(crate) fn report(&self, out: &mut Output) -> Result<(), Abort> {
        let Some(saved) = &self.0 else { return Ok(()) };
        if saved.has_changed() {
            out.note(&format!("Saved {} in {}", text::list(&saved.names), saved.file()))?;
        }
        saved.report_effect(out)
    }

    /// Restores the file after the command has failed, so that a wrong setting doesn't block the next start.
    pub(crate) async fn undo(&self) {
        if let Some(saved) = &self.0 {
            // An error here must not hide that of the command.
            let _ = saved.undo().await;
        }
    }
}

/// Changes that are in the file.
pub(in crate::commands) struct SavedChanges {
    names: Vec<String>,
    edit: Edit,
    daemon: Option<Client>,
    /// All settings after the changes, or the reason why they can't be loaded.
    settings: Result<Settings, Failure>,
}

impl SavedChanges {
    /// Edits the file, and makes a running daemon reload it.
    pub(in crate::commands) async fn new(changes: &[Change], target: Target<'_>) -> Result<Self, Failure> {
        let edit = config::edit(&target.path().await?, changes)?;
        let settings = match target.daemon {
            Some(daemon) => daemon.reload_config().await,
            None => target.settings().await,
        };
        let mut names: Vec<String> = changes.iter().map(|change| change.name().to_owned()).collect();
        names.dedup();
        Ok(SavedChanges { names, edit, daemon: target.daemon.cloned(), settings })
    }

    pub(in crate::commands) async fn undo(&self) -> Result<(), Failure> {
        self.edit.undo()?;
        if let Some(daemon) = &self.daemon {
            // The daemon has applied nothing that would last.
            let _ = daemon.reload_config().await;
        }
        Ok(())
    }

    /// Restores the file and fails if a changed setting has an address that can't be bound.
    /// The daemon would only wait for it.
    pub(super) async fn undo_if_unusable(&self) -> Result<(), Failure> {
        let Ok(Settings { unusable, .. }) = &self.settings else { return Ok(()) };
        let Some(why) = self.names.iter().find_map(|name| unusable.get(name)) else { return Ok(()) };
        self.undo().await?;
        Err(Failure::new(Kind::Taken, why)
            .because("nothing was changed")
            .hint("choose another address or port")
            .hint(format!("if it will be usable later, write it into {}", text::argument(self.file()))))
    }

    pub(super) fn file(&self) -> String {
        printable(&self.edit.path().to_string_lossy()).into_owned()
    }

    pub(super) fn has_changed(&self) -> bool {
        self.edit.has_changed()
    }

    /// Whether a running daemon uses the file's values of all changed settings.
    pub(super) fn is_in_effect(&self) -> bool {
        let is_used = |setting: &Setting| {
            setting.after_restart.is_none()
                && matches!(setting.source, SettingSource::File | SettingSource::Default)
        };
        self.daemon.is_some() && self.settings().is_ok_and(|listing| listing.settings.iter().all(is_used))
    }

    /// The changed settings.
    ///
    /// # Errors
    /// If the file has another error, or the daemon did not reload it.
    pub(in crate::commands) fn settings(&self) -> Result<Settings, Failure> {
        let mut listing = self.settings.clone().map_err(|failure| match self.has_changed() {
            true => failure.because(format!("the change is saved in {}, but is not in effect", self.file())),
            false => failure,
        })?;
        listing.settings.retain(|setting| self.names.contains(&setting.name));
        Ok(listing)
    }

    /// Prints which of the changed settings need a restart, or are overridden.
    pub(in crate::commands) fn report_effect(&self, out: &mut Output) -> Result<(), Abort> {
        let mut pending = Vec::new();
        for Setting { name, source, after_restart, .. } in self.settings()?.settings {
            let owner = if self.daemon.is_some() { "the running daemon's" } else { "this" };
            let overrider = match source {
                SettingSource::Flag => format!("--{} on {owner} command line", name.replace('_', "-")),
                SettingSource::Environment => {
                    format!("CHINWAG_{} in {owner} environment", name.to_uppercase())
                }
                _ => {
                    pending.extend(after_restart.map(|_| name));
                    continue;
                }
            };
            out.note(&format!("! {overrider} takes precedence over the file."))?;
        }
        if !pending.is_empty() {
            let restart = out.localize_hint("chinwag restart");
            out.note(&format!("Changing {} needs a restart: {restart}", text::list(&pending)))?;
        }
        Ok(())
    }
}
