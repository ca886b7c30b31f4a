//! The daemon's settings. This process edits the file, because a daemon may be stopped,
//! or unable to write to it.

pub(crate) mod root_code;
mod save;
mod set;
mod show;
mod token;

pub(super) use save::SavedChanges;
pub(crate) use save::save;

use crate::context::Context;
use crate::daemon::{self, DaemonArgs, config};
use crate::exit::Abort;
use crate::select::Found;
use crate::stopped;
use chinwag_api::{Client, Exit, Failure, Kind, Settings};
use chinwag_os::fs::real_path;
use std::path::{Path, PathBuf};

/// Show and change the daemon's settings
///
/// Settings are saved in config.toml in the data directory.
/// These commands also work while the daemon is stopped.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag config show
  chinwag config set mdns off")]
pub(crate) struct ConfigArgs {
    /// Use this data directory, and the daemon that runs on it if one does
    #[arg(long, global = true, value_name = "DIR", env = "CHINWAG_DATA")]
    data: Option<PathBuf>,
    /// The configuration file of a stopped daemon [default: config.toml in the data directory]
    #[arg(long, global = true, value_name = "FILE", env = "CHINWAG_CONFIG")]
    config: Option<PathBuf>,
    #[command(subcommand)]
    command: ConfigCommand,
}

/// The commands, in the order of the help.
#[derive(Debug, clap::Subcommand)]
enum ConfigCommand {
    Show(show::ShowArgs),
    Set(set::SetArgs),
    Unset(set::UnsetArgs),
    Token(token::TokenArgs),
    RootCode(root_code::RootCodeArgs),
}

impl ConfigArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let (data, running) = self.select(context).await?;
        let file = self.config.or_else(|| stopped::config_file(&data).filter(|_| running.is_none()));
        let target = Target { data: &data, file: file.as_deref(), daemon: running.as_ref() };
        match self.command {
            ConfigCommand::Show(args) => args.run(context, target).await,
            ConfigCommand::Set(args) => args.run(context, target).await,
            ConfigCommand::Unset(args) => args.run(context, target).await,
            ConfigCommand::Token(args) => args.run(context, &data),
            ConfigCommand::RootCode(args) => args.run(context, &data),
        }
    }

    /// Returns the data directory, and its daemon if that is running.
    async fn select(&self, context: &Context) -> Result<(PathBuf, Option<Client>), Failure> {
        let selector = context.selection.selector();
        let found = match &self.data {
            Some(data) if selector.is_empty() => Ok(context.selection.find_at(data)),
            _ => context.selection.find(),
        };
        let not_running = match found {
            Ok(Found::Running(client)) => return Ok((client.status().await?.data, Some(client))),
            Ok(Found::Directory(data)) if self.data.is_none() || selector.is_empty() => {
                return daemon::check_supported(&data).map(|()| (data, None));
            }
            Ok(_) => Failure::new(Kind::Unreachable, "the selected daemon is not running"),
            Err(failure) if failure.kind == Kind::Unreachable => failure,
            Err(failure) => return Err(failure),
        };

        // Only the directory is left to identify the daemon, and it must not be that of another daemon.
        let data = self.data.clone().map_or_else(daemon::default_dir, Ok)?;
        let own = Target { data: &data, file: self.config.as_deref(), daemon: None }.read_file().ok();
        let is_other = selector.name.as_ref().is_some_and(|name| own.is_some_and(|own| own.name != *name))
            || selector.overlay.is_some() && daemon::overlay_of(&data) != selector.overlay
            || context.runtime.find(&data).is_some();
        if is_other {
            return Err(not_running.hint("select a stopped daemon by its data directory alone: --data DIR"));
        }

        daemon::check_supported(&data)?;
        Ok((data, None))
    }
}

/// The daemon whose settings a command reads or changes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Target<'a> {
    /// Its data directory.
    pub(super) data: &'a Path,
    /// The value of `--config`.
    pub(super) file: Option<&'a Path>,
    /// Its client, if it is running.
    pub(super) daemon: Option<&'a Client>,
}

impl Target<'_> {
    /// The error for a daemon that is running although it has no client, because its socket can't be found.
    fn missing_socket(self) -> Option<Failure> {
        if self.daemon.is_some() { None } else { stopped::check(self.data).err() }
    }

    /// The settings of the running daemon, or those with which this process would start one.
    async fn settings(self) -> Result<Settings, Failure> {
        let Some(client) = self.daemon else { return Ok(self.read_file()?.checked_settings(&[])) };
        let settings = client.config().await?;
        match (self.file, &settings.file) {
            (Some(given), Some(file)) if real_path(given).ok() != real_path(file).ok() => {
                let message = format!("the running daemon reads {}, not {}", file.display(), given.display());
                Err(Failure::new(Kind::BadRequest, message)
                    .hint("leave --config out, or stop the daemon first"))
            }
            _ => Ok(settings),
        }
    }

    /// The configuration file.
    async fn path(self) -> Result<PathBuf, Failure> {
        if self.daemon.is_none() {
            return Ok(config::file_path(self.data, self.file));
        }
        self.settings().await?.file.ok_or_else(|| {
            Failure::new(Kind::Refused, "this daemon has no configuration file")
                .because("the program that embeds it chooses its settings")
        })
    }

    /// Combines the file with this process's environment.
    fn read_file(self) -> Result<config::Config, Failure> {
        let data = Some(self.data.to_owned());
        let config = self.file.map(Path::to_owned);
        config::Config::inspect(&DaemonArgs { data, config, ..DaemonArgs::from_env(None, None)? })
    }
}
