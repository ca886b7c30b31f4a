//! The command line and the environment.

use super::{Config, check_expanded, variable_failure};
use chinwag_api::human::parse_switch;
use chinwag_api::{Failure, Kind};
use chinwag_base::{Invite, InviteError, Name, OverlayName};
use clap::builder::NonEmptyStringValueParser;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use std::path::PathBuf;
use std::sync::LazyLock;

/// The flags of `chinwag daemon`. They last for one run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct DaemonArgs {
    /// Keep the daemon's data in this directory [default: $XDG_DATA_HOME/chinwag or ~/.local/share/chinwag]
    #[arg(long, value_name = "DIR", env = "CHINWAG_DATA")]
    pub data: Option<PathBuf>,
    /// Read settings from this file [default: config.toml in the data directory]
    #[arg(long, value_name = "FILE", env = "CHINWAG_CONFIG")]
    pub config: Option<PathBuf>,
    /// Join an overlay first: an invite, or @FILE to wait for a file that contains one
    #[arg(
        long,
        value_name = "INVITE",
        env = "CHINWAG_JOIN",
        hide_env_values = true,
        value_parser = NonEmptyStringValueParser::new(),
        conflicts_with = "init"
    )]
    pub join: Option<String>,
    /// Stands for CHINWAG_RUNTIME_DIR in an autostart entry,
    /// which doesn't have the environment of the user's shell
    #[arg(long, value_name = "DIR", hide = true)]
    pub runtime_dir: Option<PathBuf>,
    /// Exit with 0 if the daemon would start, and else print the error as JSON.
    /// Older releases call this before they restart
    #[arg(long, hide = true)]
    pub check: bool,
    /// Stop when standard input closes, so that the daemon does not outlive its parent
    #[arg(long, hide = true)]
    pub stop_on_stdin_close: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "clap would show a doc comment as the description of the command")]
    pub settings: Overrides,
}

impl DaemonArgs {
    /// The value of `--data`, or else the default directory.
    pub(crate) fn data_dir(&self) -> Result<PathBuf, Failure> {
        self.data.clone().map_or_else(crate::data_dir::default_dir, Ok)
    }

    /// The arguments of a daemon that starts in this process's environment, with only the flags `--name` and
    /// `--init`, and without an invite.
    ///
    /// # Errors
    /// If a `CHINWAG_` variable has an invalid value.
    pub fn from_env(name: Option<&Name>, init: Option<&OverlayName>) -> Result<Self, Failure> {
        let words = [
            Some("daemon".to_owned()),
            name.map(|name| format!("--name={name}")),
            init.map(|init| format!("--init={init}")),
        ];
        let command = DaemonArgs::augment_args(Command::new("daemon")).mut_arg("join", |join| join.env(None));
        let matches = command.try_get_matches_from(words.into_iter().flatten());
        matches.and_then(|matches| DaemonArgs::from_arg_matches(&matches)).map_err(|error| {
            variable_failure(&error).unwrap_or_else(|| {
                Failure::new(Kind::BadRequest, "a CHINWAG_ environment variable has an invalid value")
                    .because(
                        error.to_string().lines().next().unwrap_or_default().trim_start_matches("error: "),
                    )
            })
        })
    }
}

/// The settings of [`Config`] that flags or environment variables set. They override `config.toml`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Overrides(Option<ArgMatches>);

impl Overrides {
    pub(super) fn apply(&self, config: &mut Config) {
        if let Some(matches) = &self.0 {
            config.update_from_arg_matches(matches).expect("valid values, because clap has parsed them");
        }
    }

    /// Whether the command line or the environment has set the setting `name`.
    pub(super) fn source(&self, name: &str) -> Option<ValueSource> {
        self.0.as_ref()?.value_source(name)
    }

    /// The value of `--name`.
    pub fn name(&self) -> Option<&Name> {
        self.0.as_ref()?.get_one("name")
    }

    pub(crate) fn init(&self) -> Option<&OverlayName> {
        self.0.as_ref()?.get_one("init")
    }

    /// The value of a setting that is a path.
    pub(crate) fn path(&self, setting: &str) -> Option<&PathBuf> {
        self.0.as_ref()?.get_one(setting)
    }
}

impl Args for Overrides {
    fn augment_args(command: Command) -> Command {
        command.args(flags().into_iter().map(|flag| {
            let variable = format!("CHINWAG_{}", flag.get_id().as_str().to_uppercase());
            // `CHINWAG_NAME` selects a daemon for the CLI, so it must not rename one.
            // An empty variable counts as unset.
            let is_empty = std::env::var_os(&variable).is_some_and(|value| value.is_empty());
            if flag.is_hide_set() || flag.get_id() == "name" || is_empty { flag } else { flag.env(variable) }
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Overrides {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut matches = matches.clone();
        // A flag's default value must not override the value in `config.toml`.
        for id in flags().iter().map(|flag| flag.get_id().as_str()) {
            if matches.value_source(id) == Some(ValueSource::DefaultValue) {
                let _ = matches.try_clear_id(id);
            }
        }
        // clap copies the CLI's global `--name` to this flag, even if it comes from `CHINWAG_NAME`.
        if matches.value_source("name") == Some(ValueSource::EnvVariable) {
            let _ = matches.try_clear_id("name");
        }
        Ok(Overrides(Some(matches)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// The names of all settings, in the order of [`Config`].
pub fn setting_names() -> Vec<String> {
    setting_flags().map(|flag| flag.get_id().to_string()).collect()
}

pub(super) fn setting_flags() -> impl Iterator<Item = Arg> {
    flags().into_iter().filter(|flag| !flag.is_hide_set())
}

/// The flags of [`Config`], without environment variables.
/// A `bool` takes `on` or `off`, a list takes commas, and the words of an enum ignore case.
pub(super) fn flags() -> Vec<Arg> {
    let uniform = |flag: Arg| match flag.get_action() {
        ArgAction::SetTrue if !flag.is_hide_set() => flag
            .action(ArgAction::Set)
            .value_parser(parse_switch)
            .value_name("on|off")
            .num_args(0..=1)
            .default_missing_value("on")
            .hide_possible_values(true),
        ArgAction::Append => flag.value_delimiter(','),
        ArgAction::Set => flag.ignore_case(true),
        _ => flag,
    };
    let command = Config::augment_args(Command::new("config"));
    command.get_arguments().map(|flag| uniform(flag.clone().display_order(None))).collect()
}

/// The flags' default values, with a placeholder for the name.
pub(super) fn defaults() -> Config {
    static DEFAULTS: LazyLock<Config> = LazyLock::new(|| {
        let matches = Command::new("config").args(flags()).try_get_matches_from(["config", "--name=node"]);
        matches
            .and_then(|matches| Config::from_arg_matches(&matches))
            .expect("valid, because a test parses them")
    });
    DEFAULTS.clone()
}

/// The value of `--join`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InviteSource {
    Invite(Invite),
    /// A file that contains an invite, or for which the daemon waits until it does.
    File(PathBuf),
}

impl InviteSource {
    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        match text.strip_prefix('@') {
            Some(file) => match check_expanded(file.as_ref()) {
                Ok(()) => Ok(InviteSource::File(file.into())),
                Err(why) => Err(Failure::new(Kind::BadRequest, "invalid file for --join").because(why)),
            },
            None => parse_invite(text).map(InviteSource::Invite),
        }
    }
}

/// Parses an invite.
///
/// # Errors
/// `invite_mistyped`, with a hint.
pub fn parse_invite(text: &str) -> Result<Invite, Failure> {
    text.parse().map_err(|error: InviteError| {
        let hint = match error {
            InviteError::Version => "run the same version of chinwag on both machines",
            _ => "copy the whole token that `chinwag invite` printed on the other machine",
        };
        Failure::new(Kind::InviteMistyped, error.to_string()).hint(hint)
    })
}
