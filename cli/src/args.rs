//! The command line.

mod hints;

use crate::context::{Global, HEADING};
use crate::daemon::config;
use crate::invocation::Invocation;
use crate::select::Selector;
use crate::{commands, complete};
use chinwag_api::{Failure, Kind, to_json};
use clap::error::ErrorKind;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueHint};
use std::ffi::OsString;
use std::io::{self, Write as _};
use std::sync::OnceLock;

/// The release and the commit. The program passes them in, so that a commit doesn't rebuild this crate.
pub(crate) static VERSION: OnceLock<&str> = OnceLock::new();

/// Share keys and files between your machines, without a server
#[derive(Debug, Parser)]
#[command(name = "chinwag", version = VERSION.get().copied().unwrap_or(env!("CARGO_PKG_VERSION")), max_term_width = 100)]
#[command(after_help = "Examples:
  chinwag init home           # create an overlay on the first machine
  chinwag invite              # prints the command to run on the next one
  chinwag set greeting hello
  chinwag get greeting        # on any member

Exit codes:
    0  success                  5  timed out
    1  no, or --wait not met    6  --if not met, or the key exists
    2  usage error              7  unknown: members are offline or not ready
    3  no daemon answers       70  internal error
    4  refused                130  interrupted

A refused write is not stored. After 3, 5 or 130, a write may be stored.")]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The commands, in the order of the help.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    #[command(alias = "put")]
    Set(commands::set::SetArgs),
    Get(commands::get::GetArgs),
    #[command(alias = "rm")]
    Del(commands::del::DelArgs),
    #[command(alias = "ls")]
    Keys(commands::keys::KeysArgs),
    Watch(commands::watch::WatchArgs),
    Run(commands::run::RunArgs),
    History(commands::history::HistoryArgs),
    Incr(commands::incr::IncrArgs),
    Sadd(commands::sadd::SaddArgs),
    Srem(commands::srem::SremArgs),
    #[command(alias = "files")]
    File(commands::file::FileArgs),
    Init(commands::init::InitArgs),
    Invite(commands::invite::InviteArgs),
    Join(commands::join::JoinArgs),
    Connect(commands::connect::ConnectArgs),
    #[command(alias = "relays")]
    Relay(commands::relay::RelayArgs),
    Mail(commands::mail::MailArgs),
    Leave(commands::leave::LeaveArgs),
    Grant(commands::grant::GrantArgs),
    Evict(commands::evict::EvictArgs),
    Status(commands::status::StatusArgs),
    #[command(alias = "peers")]
    Members(commands::members::MembersArgs),
    Ip(commands::ip::IpArgs),
    Logs(commands::logs::LogsArgs),
    Top(commands::top::TopArgs),
    Web(commands::web::WebArgs),
    Wait(commands::wait::WaitArgs),
    Explain(commands::explain::ExplainArgs),
    Doctor(commands::doctor::DoctorArgs),
    #[command(alias = "start")]
    Up(Box<commands::up::UpArgs>),
    #[command(alias = "stop")]
    Down(commands::down::DownArgs),
    Restart(commands::restart::RestartArgs),
    Daemon(Box<commands::daemon::ForegroundArgs>),
    Autostart(commands::autostart::AutostartArgs),
    Config(commands::config::ConfigArgs),
    Lab(commands::lab::LabArgs),
    #[command(alias = "service")]
    Services(commands::services::ServicesArgs),
    Dht(commands::dht::DhtArgs),
    Data(commands::data::DataArgs),
    Completions(commands::completions::CompletionsArgs),
    #[command(hide = true)]
    Man(commands::man::ManArgs),
    /// Print the version
    #[command(hide = true, after_help = "Examples:\n  chinwag version")]
    Version,
}

/// The headings of `--help`, each with its commands, the most used first.
/// A test checks that they cover [`Command`].
const GROUPS: [(&str, &[&str]); 5] = [
    (
        "Keys and files",
        &["set", "get", "del", "keys", "watch", "run", "history", "incr", "sadd", "srem", "file"],
    ),
    ("Overlay", &["init", "invite", "join", "connect", "relay", "mail", "leave", "grant", "evict"]),
    ("Observe", &["status", "members", "ip", "logs", "top", "web", "wait", "explain", "doctor"]),
    ("Daemon", &["up", "down", "restart", "daemon", "autostart", "config", "lab"]),
    ("More", &["services", "dht", "data", "completions"]),
];

/// The commands that `-h` lists, in the order in which a new user needs them.
const FIRST_COMMANDS: [&str; 12] =
    ["init", "invite", "join", "set", "get", "keys", "members", "status", "logs", "doctor", "up", "down"];

const FIRST_STEPS: &str = "Examples:
  chinwag lab --tour  # see three daemons at work on this machine
  chinwag init home   # create an overlay on the first machine

`chinwag --help` lists all commands, and each has its own --help.";

impl Cli {
    /// Parses the process's arguments. A usage error ends the process with exit code 2, help with 0.
    pub(crate) fn from_process() -> Self {
        let words = without_list(std::env::args_os().collect());
        let matches = Cli::match_words(&words).unwrap_or_else(|error| {
            let line: Vec<String> = std::env::args_os().map(|word| word.display().to_string()).collect();
            let Selector { name, overlay, socket } = complete::typed_selector(&line);
            let invocation = Invocation::selecting(name, overlay, socket, Command::has_subcommand);
            match config::variable_failure(&error) {
                Some(failure) => exit_with_failure(&failure),
                None => exit_with(&hints::with_hint(error, &invocation)),
            }
        });
        if let Err(failure) = config::check_directory_variables() {
            exit_with_failure(&failure);
        }
        let mut cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| exit_with(&error));
        cli.global.invocation = Invocation::new(&matches, Command::has_subcommand);
        cli
    }

    /// Parses a command line. A request for help is an error that has its text.
    fn match_words(words: &[OsString]) -> Result<clap::ArgMatches, clap::Error> {
        let is_brief = words.len() == 1 || words.iter().any(|word| word == "-h");
        let command = if is_brief { Cli::command_with_overview() } else { Cli::command_with_grouped_help() };
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        let error = match with_common_parsing(command).try_get_matches_from(words) {
            Ok(matches) => return Ok(matches),
            Err(error) => error,
        };

        // clap hides a global option in all commands or in none, so a subcommand's help needs a second pass.
        let is_help = matches!(
            error.kind(),
            ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
        );
        if is_help && !error.to_string().starts_with(&about) {
            return Cli::command().mut_args(|global| global.hide(true)).try_get_matches_from(words);
        }
        Err(error)
    }

    /// Builds the clap command, with a help text that fits a terminal of 80 by 24.
    fn command_with_overview() -> clap::Command {
        let command = Cli::command();
        let list = list_commands(&command, &FIRST_COMMANDS);
        command.help_template(format!(
            "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{list}\n{FIRST_STEPS}"
        ))
    }

    /// Builds the clap command, with a help text that lists the subcommands under the headings of [`GROUPS`].
    pub(crate) fn command_with_grouped_help() -> clap::Command {
        let command = Cli::command();
        let mut groups = String::new();
        for (title, names) in GROUPS {
            groups += &format!("\n{title}:\n{}", list_commands(&command, names));
        }
        command.help_template(format!(
            "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n{groups}\n{HEADING}:\n{{options}}{{after-help}}"
        ))
    }
}

/// Applies the rules that hold for each argument of each command: a word out of a list ignores letter case,
/// and a path must not contain what only a shell expands.
fn with_common_parsing(command: clap::Command) -> clap::Command {
    let apply = |arg: clap::Arg| match arg.get_value_hint() {
        _ if !arg.get_action().takes_values() => arg,
        ValueHint::AnyPath => arg.value_parser(config::path_parser()),
        _ => arg.ignore_case(true),
    };
    command.mut_args(apply).mut_subcommands(with_common_parsing)
}

/// A line for each of these subcommands, with its summary.
fn list_commands(command: &clap::Command, names: &[&str]) -> String {
    let mut lines = String::new();
    for name in names {
        let about = command.find_subcommand(name).and_then(clap::Command::get_about);
        lines += &format!("  {name:<11} {}\n", about.map(ToString::to_string).unwrap_or_default());
    }
    lines
}

/// The parser stops at an error, so it may not have seen `--json`.
fn wants_json() -> bool {
    std::env::args_os().take_while(|word| word != "--").any(|word| word == "--json")
}

fn exit_with_failure(failure: &Failure) -> ! {
    let text = if wants_json() { to_json(failure) } else { failure.report() };
    let _ = writeln!(io::stderr(), "{text}");
    std::process::exit(failure.exit().code().into())
}

/// Prints the help or a usage error, and ends the process.
fn exit_with(error: &clap::Error) -> ! {
    let text = error.to_string();
    let Some(text) = text.strip_prefix("error: ").filter(|_| wants_json()) else { error.exit() };
    let words: Vec<&str> = text.split("\n\n").take(1).flat_map(str::split_whitespace).collect();
    exit_with_failure(&Failure::new(Kind::BadRequest, words.join(" ")))
}

/// Removes `list` or `ls` after a command that is a plural, as in `members list`.
fn without_list(mut words: Vec<OsString>) -> Vec<OsString> {
    const PLURALS: [&str; 6] = ["members", "peers", "keys", "services", "service", "snapshots"];
    let is_list = |pair: &[OsString]| {
        (pair[1] == "list" || pair[1] == "ls") && PLURALS.iter().any(|plural| pair[0] == *plural)
    };
    // The plural may also be an argument, as in `chinwag sadd words keys list`.
    if let Some(at) = words.windows(2).position(is_list)
        && let Ok(matches) = Cli::command().try_get_matches_from(&words[..=at])
        && let Some((name, below)) = matches.subcommand()
        && PLURALS.contains(&below.subcommand_name().unwrap_or(name))
    {
        words.remove(at + 1);
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::without_variables;
    use std::collections::BTreeSet;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        let words = without_list(line.split_whitespace().map(OsString::from).collect());
        without_variables(with_common_parsing(Cli::command_with_grouped_help()))
            .try_get_matches_from(words)
            .and_then(|m| Cli::from_arg_matches(&m))
    }

    #[test]
    fn the_clap_definition_is_valid() {
        with_common_parsing(Cli::command_with_grouped_help()).debug_assert();
    }

    #[test]
    fn every_command_is_in_one_help_group_and_has_a_help_text() {
        let command = Cli::command();
        let grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        let shown = command.get_subcommands().filter(|sub| !sub.is_hide_set());
        let known: BTreeSet<&str> = shown.map(clap::Command::get_name).collect();
        assert_eq!(grouped.iter().copied().collect::<BTreeSet<_>>(), known);
        assert_eq!(grouped.len(), known.len(), "none twice");
        for sub in command.get_subcommands() {
            assert!(sub.get_about().is_some(), "{}", sub.get_name());
        }
        let help = Cli::command_with_grouped_help().render_help().to_string();
        let headings: Vec<&str> = help.lines().filter(|line| line.ends_with(':')).take(3).collect();
        assert_eq!(headings, ["Keys and files:", "Overlay:", "Observe:"]);
        assert!(help.contains("\nObserve:\n  status   "), "{help}");
        assert!(help.contains("--json"), "{help}");
    }

    #[test]
    fn a_usage_error_exits_with_2_and_suggests_a_similar_command() {
        let error = parse("chinwag stauts").unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert!(error.to_string().contains("'status'"), "{error}");
        assert_eq!(parse("chinwag").unwrap_err().exit_code(), 2);
        assert_eq!(parse("chinwag --help").unwrap_err().exit_code(), 0);
        assert_eq!(parse("chinwag -n bad/name status").unwrap_err().exit_code(), 2);
        assert_eq!(parse("chinwag lab 65").unwrap_err().exit_code(), 2);
        assert_eq!(parse("chinwag lab 0").unwrap_err().exit_code(), 2);
        assert_eq!(parse("chinwag set k v --wait some").unwrap_err().exit_code(), 2);
        assert_eq!(parse("chinwag sadd k").unwrap_err().exit_code(), 2);
        for condition in ["hello", "version=9c1f", "="] {
            let error = parse(&format!("chinwag set k v --if {condition}")).unwrap_err();
            assert_eq!(error.exit_code(), 2, "{condition}");
        }
    }

    #[test]
    fn habits_from_other_programs_work_and_stay_out_of_the_help() {
        let command = |line: &str| format!("{:?}", parse(&format!("chinwag {line}")).unwrap().command);
        for (habit, meant) in [
            ("start", "up"),
            ("stop", "down"),
            ("ls -l", "keys -l"),
            ("rm k", "del k"),
            ("put k v", "set k v"),
            ("peers", "members"),
            ("service add web --port 80", "services add web --port 80"),
            ("-n ada members list --all", "members --all"),
            ("keys list cfg/", "keys cfg/"),
            ("service ls", "services"),
            ("data snapshots list", "data snapshots"),
            ("files list", "file ls"),
            ("dht list", "dht ls"),
        ] {
            assert_eq!(command(habit), command(meant));
        }

        assert_eq!(command("version"), "Version");
        for line in ["set members list", "sadd words keys list", "keys -- list", "watch k -- echo keys list"]
        {
            assert!(command(line).contains("\"list\""), "{line}");
        }

        let help = Cli::command_with_grouped_help().render_long_help().to_string();
        assert!(!help.contains("alias") && !help.contains("\n  version"), "{help}");
    }

    #[test]
    fn words_and_units_ignore_letter_case() {
        let command = |line: &str| format!("{:?}", parse(&format!("chinwag {line}")).unwrap().command);
        for line in [
            "logs --level WARN",
            "members --state Down",
            "invite --role ADMIN --expires 1H",
            "set k v --wait ALL --if Absent",
            "dht put k v --ttl Never",
            "init home --autostart OFF",
        ] {
            assert_eq!(command(line), command(&line.to_ascii_lowercase()));
        }
    }

    #[test]
    fn the_name_flag_is_accepted_before_or_after_the_subcommand() {
        for line in ["chinwag -n beta status", "chinwag status -n beta", "chinwag status --name=beta"] {
            assert_eq!(parse(line).unwrap().global.name.unwrap().as_str(), "beta", "{line}");
        }
    }

    #[test]
    fn the_overlay_flag_is_distinct_from_the_argument_of_init() {
        let overlay = |line: &str| parse(line).unwrap().global.overlay.map(|overlay| overlay.to_string());
        assert_eq!(overlay("chinwag --overlay home status").as_deref(), Some("home"));
        assert_eq!(overlay("chinwag status --overlay=home").as_deref(), Some("home"));
        assert_eq!(overlay("chinwag init home"), None);
        assert_eq!(overlay("chinwag --overlay work init home").as_deref(), Some("work"));
    }

    #[test]
    fn a_negative_number_parses_as_an_argument_and_not_as_a_flag() {
        let cli = parse("chinwag incr visits -3").unwrap();
        let Command::Incr(incr) = cli.command else { panic!("{:?}", cli.command) };
        assert_eq!(incr.by, -3);
        assert!(parse("chinwag set temperature -3").is_ok());
    }

    #[test]
    fn the_short_help_fits_a_screen_and_only_the_full_help_has_the_global_options() {
        let help = |line: &str| {
            Cli::match_words(&Vec::from_iter(line.split(' ').map(OsString::from))).unwrap_err().to_string()
        };
        let short = help("chinwag -h");
        assert!(short.lines().count() < 24 && short.lines().all(|line| line.len() <= 80), "{short}");
        assert!(FIRST_COMMANDS.into_iter().all(Command::has_subcommand));

        assert!(help("chinwag --help").contains(HEADING));
        for line in ["chinwag get -h", "chinwag help get", "chinwag dht put --help"] {
            assert!(!help(line).contains(HEADING), "{}", help(line));
        }
    }
}
