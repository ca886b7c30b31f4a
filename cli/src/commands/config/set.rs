use super::Target;
use super::save::SavedChanges;
use super::show::shown;
use crate::context::Context;
use crate::daemon::config::{self, Change};
use crate::exit::Abort;
use crate::stopped;
use chinwag_api::Exit;
use chinwag_base::key::printable;
use clap_complete::{ArgValueCandidates, CompletionCandidate};

/// Change a setting
///
/// The value is saved in config.toml, whose comments are kept. A running daemon applies `log`, `metered`,
/// `tags`, `mail_folder` and `mail_max` at once, and other settings after `chinwag restart`.
/// `chinwag daemon --help` describes each setting.
///
/// An address on which the daemon could not listen is refused.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag config set mdns off
  chinwag config set listen 192.168.1.20,10.8.0.3
  chinwag config set tags.role db  # keeps the other tags")]
pub(super) struct SetArgs {
    /// A name from `chinwag config show`, or tags.NAME for one tag
    #[arg(add = setting_names())]
    setting: String,
    /// The value, as for the flag: on or off for a switch, commas in a list
    #[arg(allow_negative_numbers = true)]
    value: String,
}

impl SetArgs {
    pub(super) async fn run(self, context: &mut Context, target: Target<'_>) -> Result<Exit, Abort> {
        let saved = SavedChanges::new(&[Change::set(&self.setting, &self.value)?], target).await?;
        saved.undo_if_unusable().await?;
        let message =
            format!("saved {} = {} in {}", printable(&self.setting), shown(&self.value), saved.file());
        finish(context, target, &saved, &message)
    }
}

/// Reset a setting to its default
///
/// The setting is removed from config.toml, whose comments are kept.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  chinwag config unset listen\n  chinwag config unset tags.role")]
pub(super) struct UnsetArgs {
    /// A name from `chinwag config show`, or tags.NAME for one tag
    #[arg(add = setting_names())]
    setting: String,
}

impl UnsetArgs {
    pub(super) async fn run(self, context: &mut Context, target: Target<'_>) -> Result<Exit, Abort> {
        let saved = SavedChanges::new(&[Change::unset(&self.setting)], target).await?;
        let setting = printable(&self.setting);
        let file = saved.file();
        let message = match saved.has_changed() {
            true => format!("removed {setting} from {file}"),
            false => format!("{setting} is not set in {file}; nothing changed"),
        };
        finish(context, target, &saved, &message)
    }
}

fn finish(
    context: &mut Context,
    target: Target<'_>,
    saved: &SavedChanges,
    message: &str,
) -> Result<Exit, Abort> {
    let settings = saved.settings()?;
    if !context.out.json(&settings)? {
        context.out.done(message)?;
        saved.report_effect(&mut context.out)?;
        if saved.has_changed() && saved.is_in_effect() {
            context.out.note("The change is in effect.")?;
        }

        if let Some(failure) = target.missing_socket() {
            context.out.note(&format!("! It takes effect at the next start: {failure}"))?;
        } else if target.daemon.is_none() {
            let up = stopped::up_command(context.default_data.as_deref(), target.data);
            let next = match target.file {
                // Such a file usually belongs to a system service, which `up` doesn't start.
                Some(_) => "It reads the file at its next start.".to_owned(),
                None => format!("To start it: {}", context.out.localize_hint(&up)),
            };
            context.out.note(&format!("The daemon is not running. {next}"))?;
        }
    }
    Ok(Exit::Yes)
}

fn setting_names() -> ArgValueCandidates {
    ArgValueCandidates::new(|| config::setting_names().into_iter().map(CompletionCandidate::new).collect())
}
