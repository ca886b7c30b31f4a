mod offer;
mod status;
mod switch;

pub(super) use offer::AutostartFlag;
pub(super) use switch::remove_after_leave;

use crate::context::Context;
use crate::exit::Abort;
use crate::select::Found;
use crate::{daemon, stopped};
use chinwag_api::{Exit, Failure, Kind};
use status::Report;
use std::path::{Path, PathBuf};

/// Start the daemon at each login
///
/// Uses a systemd user unit on Linux, a LaunchAgent on macOS, and the user's Run key on Windows.
/// Each data directory has its own entry. The daemon reads its settings from config.toml.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  chinwag autostart on\n  chinwag autostart status")]
pub(crate) struct AutostartArgs {
    #[command(subcommand)]
    action: Option<Action>,
    /// The daemon's data directory [default: that of the selected daemon]
    #[arg(long, global = true, value_name = "DIR", env = "CHINWAG_DATA")]
    data: Option<PathBuf>,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Start the daemon now and at each login
    ///
    /// Prints the entry that it writes. A running daemon restarts under the service manager.
    /// Repeat it after you move the program.
    #[command(after_help = "Examples:\n  chinwag autostart on\n  chinwag autostart on --data work")]
    On,
    /// Don't start the daemon at login
    ///
    /// A running daemon continues in the background until `chinwag down`.
    #[command(after_help = "Examples:\n  chinwag autostart off")]
    Off,
    /// Show whether the daemon starts at login
    ///
    /// The exit code is 1 if autostart is off or can't work, for example because the program was moved.
    #[command(after_help = "Examples:\n  chinwag autostart status")]
    Status,
}

impl AutostartArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let data = self.data_dir(context)?;
        daemon::check_utf8(&data)?;
        match self.action {
            Some(Action::On) => switch::on(context, &data, switch::Detail::Text).await?,
            Some(Action::Off) => switch::off(context, &data).await?,
            Some(Action::Status) | None => return Report::read(context, &data)?.print(context),
        }
        if context.out.is_json() {
            Report::read(context, &data)?.print(context)?;
        }
        Ok(Exit::Yes)
    }

    /// `--data`, else the directory of the selected daemon, whether it runs or not,
    /// else the default directory.
    fn data_dir(&self, context: &Context) -> Result<PathBuf, Failure> {
        if let Some(data) = &self.data {
            return Ok(data.clone());
        }

        let unknown = || Failure::new(Kind::BadRequest, "the data directory of this daemon is unknown");
        let data = match context.selection.find() {
            Ok(Found::Running(_)) => context.selection.reached_data().map(Path::to_owned).ok_or_else(unknown),
            Ok(Found::Directory(data)) => Ok(data),
            Ok(Found::Nothing) => {
                let members = stopped::members(context.default_data.as_deref(), &context.runtime);
                match members.iter().find(|member| context.selection.selector().allows_member(member)) {
                    Some(member) => Ok(member.data().to_owned()),
                    None if members.is_empty() => return daemon::default_dir(),
                    None => Err(unknown()),
                }
            }
            Err(failure) => Err(failure),
        };
        let data = data.map_err(|failure| failure.hint("--data DIR"))?;

        if stopped::is_of_another_user(&data) {
            let message = format!("root can't start the daemon of {} at login", data.display());
            return Err(Failure::new(Kind::Refused, message)
                .because("that directory belongs to another user")
                .hint("for your own daemon, run this command without sudo")
                .hint("for the system service: sudo systemctl enable chinwag"));
        }
        Ok(data)
    }
}
