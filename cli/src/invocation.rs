//! Rewrites suggested commands so that they work as this program was invoked.
//!
//! Errors of the daemon and of the CLI say `chinwag get greeting`. If the daemon was chosen by a flag, the
//! suggestion needs that flag too, and a program that is not in `PATH`, as after `cargo run`,
//! is called by its path.
//!
//! Only a hint's syntax decides what is rewritten, never its prose. A command is for the selected daemon. A
//! command for another machine stands in backticks, and a user's text in the quotes of [`quote`]; both stay
//! as they are.

mod dashes;

use crate::daemon::{self, DaemonArgs};
use chinwag_api::Wait;
use chinwag_api::runtime::Runtime;
use chinwag_base::{Name, OverlayName};
use chinwag_os::fs::real_path;
use chinwag_os::hints::{quote, quote_program};
use clap::ArgMatches;
use clap::parser::ValueSource;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

/// The program name that hints contain before they are rewritten.
const PROGRAM: &str = "chinwag";
/// The search path of `sudo`, regardless of the user's `PATH`.
const SUDO_PATH: [&str; 6] = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];
/// The flags with which a hint selects a daemon itself.
const SELECTOR_FLAGS: [&str; 2] = ["-n", "--overlay"];

/// The program's path, and the flags that selected its daemon.
#[derive(Debug, Clone)]
pub(crate) struct Invocation {
    program: String,
    /// The program's name or path under `sudo`.
    program_for_root: String,
    name: String,
    /// The flags `--overlay` and `--socket` as they were typed.
    selector_flags: String,
    data: Option<PathBuf>,
    wait: Option<Wait>,
    is_subcommand: IsSubcommand,
}

/// Whether a word is one of the program's subcommands.
type IsSubcommand = fn(&str) -> bool;

impl Default for Invocation {
    /// An invocation as plain `chinwag`, without flags.
    fn default() -> Self {
        Invocation {
            program: PROGRAM.to_owned(),
            program_for_root: PROGRAM.to_owned(),
            name: String::new(),
            selector_flags: String::new(),
            data: None,
            wait: None,
            // There is nothing to insert, so no command needs to be found.
            is_subcommand: |_| false,
        }
    }
}

impl Invocation {
    /// Reads the invocation of this process.
    pub(crate) fn new(matches: &ArgMatches, is_subcommand: IsSubcommand) -> Self {
        let typed = |id: &str| explicit_value(matches, id);
        Invocation {
            name: flag("-n", typed("name")),
            selector_flags: flag("--overlay", typed("in_overlay")) + &flag("--socket", typed("socket")),
            data: typed("data").map(PathBuf::from),
            wait: typed("wait").and_then(|text| text.to_str()?.parse().ok()),
            ..Invocation::without_flags(is_subcommand)
        }
    }

    /// The invocation of this process, if its command line is invalid except for these flags.
    pub(crate) fn selecting(
        name: Option<Name>,
        overlay: Option<OverlayName>,
        socket: Option<PathBuf>,
        is_subcommand: IsSubcommand,
    ) -> Self {
        let overlay = flag("--overlay", overlay.as_ref().map(OverlayName::as_str));
        Invocation {
            name: flag("-n", name.as_ref().map(Name::as_str)),
            selector_flags: overlay + &flag("--socket", socket),
            ..Invocation::without_flags(is_subcommand)
        }
    }

    /// Whether the command has a `--wait` that counts offline members, so that an eviction lowers its goal.
    pub(crate) fn waits_for_offline_members(&self) -> bool {
        matches!(self.wait, Some(Wait::All | Wait::Majority))
    }

    fn without_flags(is_subcommand: IsSubcommand) -> Self {
        let argv0 = std::env::args_os().next().map(PathBuf::from).unwrap_or_default();
        let program = std::env::current_exe().unwrap_or_else(|_| argv0.clone());
        let path = std::env::var_os("PATH").unwrap_or_default();
        let in_path = std::env::split_paths(&path).any(|dir| is_installed_in(&dir, &program));
        let for_root = SUDO_PATH.iter().any(|dir| is_installed_in(Path::new(dir), &program));
        Invocation {
            program: if in_path { PROGRAM.into() } else { quote_program(&argv0) },
            program_for_root: if for_root { PROGRAM.into() } else { quote_program(&program) },
            is_subcommand,
            ..Invocation::default()
        }
    }

    /// Overrides the paths of the program, so that tests don't depend on the machine.
    #[cfg(test)]
    pub(crate) fn installed_at(self, program: &str, program_for_root: &str) -> Self {
        Invocation { program: program.into(), program_for_root: program_for_root.into(), ..self }
    }

    /// Whether `-n` was typed.
    pub(crate) fn has_name(&self) -> bool {
        !self.name.is_empty()
    }

    /// Whether `--overlay` or `--socket` was typed.
    pub(crate) fn selects_daemon(&self) -> bool {
        !self.selector_flags.is_empty()
    }

    /// Returns the directory to add to `PATH`; `None` if a shell already finds the program by its name.
    pub(crate) fn dir_missing_from_path(&self) -> Option<PathBuf> {
        let program = std::env::current_exe().ok().filter(|_| self.program != PROGRAM)?;
        program.parent().map(Path::to_owned)
    }

    /// Inserts the program's path and the daemon's flags into each command of a hint.
    pub(crate) fn localize_hint(&self, text: &str) -> String {
        let text = self.protect_dashes(text);
        let words = split_words(&text);
        let mut localized: Vec<String> = words.iter().map(ToString::to_string).collect();
        let starts: Vec<usize> = (0..words.len()).filter(|at| self.starts_command(&words, *at)).collect();
        for (number, &start) in starts.iter().enumerate() {
            let is_sudo = words[..start].last() == Some(&"sudo");
            localized[start].clone_from(if is_sudo { &self.program_for_root } else { &self.program });
            // A hint such as `chinwag -n NAME …` already selects a daemon, and gets no further flags.
            let Some(command) = self.subcommand_in(words[start + 1]) else { continue };
            let (before, after) = self.flags(command);
            localized[start] += &before;
            let end = starts.get(number + 1).copied().unwrap_or(words.len());
            if !words[start..end].contains(&"--data") {
                localized[start + 1].insert_str(command.len(), &after);
            }
        }
        localized.join(" ")
    }

    /// Applies [`dashes::protect`] to each command of a hint.
    fn protect_dashes(&self, text: &str) -> String {
        let words = split_words(text);
        let mut protected = Vec::new();
        let mut at = 0;
        while at < words.len() {
            let (replacement, len) = match self.starts_command(&words, at) {
                true => dashes::protect(&words[at..]),
                false => (vec![words[at].to_owned()], 1),
            };
            protected.extend(replacement);
            at += len;
        }
        protected.join(" ")
    }

    /// Returns the flags to insert before the subcommand `command`, and the flags to insert after it.
    fn flags(&self, command: &str) -> (String, String) {
        let selector = format!("{}{}", self.name, self.selector_flags);
        let data = flag("--data", self.data.as_ref());
        match command {
            "lab" | "completions" => (String::new(), String::new()),
            "up" | "daemon" => (self.name.clone(), data),
            "autostart" | "config" | "init" | "join" | "doctor" | "logs" => (selector, data),
            // The other commands have no `--data`, and would reach the default daemon without a name.
            _ if selector.is_empty() => (flag("-n", self.name_of_daemon_on_data()), String::new()),
            _ => (selector, String::new()),
        }
    }

    /// The name of the daemon on the directory of `--data`, whether it runs or not.
    fn name_of_daemon_on_data(&self) -> Option<String> {
        let data = real_path(self.data.as_ref()?).ok()?;
        if let Some(running) = Runtime::of_user().find(&data) {
            return Some(running.entry.name.to_string());
        }
        let args = DaemonArgs { data: Some(data), ..DaemonArgs::default() };
        Some(daemon::config::Config::inspect(&args).ok()?.name.to_string())
    }

    /// Whether the word at `at` is the program of a command. It may also be prose, or the name of a key or
    /// daemon.
    fn starts_command(&self, words: &[&str], at: usize) -> bool {
        let is_flag_value = words[..at].last().is_some_and(|before| SELECTOR_FLAGS.contains(before));
        let continues =
            |next: &&str| self.subcommand_in(next).is_some() || SELECTOR_FLAGS.contains(next) || *next == "…";
        words[at] == PROGRAM && !is_flag_value && words.get(at + 1).is_some_and(continues)
    }

    /// The subcommand that `word` names, without the sentence's punctuation after it.
    fn subcommand_in<'a>(&self, word: &'a str) -> Option<&'a str> {
        Some(word.trim_end_matches([',', ';', ':', '.'])).filter(|name| (self.is_subcommand)(name))
    }
}

/// A flag with its value, after a space. Empty without a value.
fn flag(name: &str, value: Option<impl AsRef<OsStr>>) -> String {
    let Some(value) = value else { return String::new() };
    let separator = if value.as_ref().as_encoded_bytes().starts_with(b"-") { '=' } else { ' ' };
    format!(" {name}{separator}{}", quote(value))
}

/// Splits `text` at each space outside quotes and backticks.
fn split_words(text: &str) -> Vec<&str> {
    let mut open_quote = None;
    let mut previous = ' ';
    let is_separator = |c: char| {
        match open_quote {
            Some(open) if c == open => open_quote = None,
            Some(_) => {}
            // An apostrophe as in `don't`, or the escaped one of `'it'\''s'`.
            None if c == '\'' && (previous.is_alphanumeric() || previous == '\\') => {}
            None => open_quote = matches!(c, '\'' | '"' | '`').then_some(c),
        }
        previous = c;
        c == ' ' && open_quote.is_none()
    };
    text.split(is_separator).collect()
}

/// An argument's value if it was typed, and not taken from the environment.
fn explicit_value(matches: &ArgMatches, id: &str) -> Option<OsString> {
    // clap panics when it is asked for an argument that the command does not have.
    let is_typed =
        matches.ids().any(|known| known == id) && matches.value_source(id) == Some(ValueSource::CommandLine);
    if is_typed
        && let Some(mut values) = matches.get_raw(id)
        && let Some(value) = values.next()
    {
        return Some(value.to_owned());
    }
    let (_, subcommand) = matches.subcommand()?;
    explicit_value(subcommand, id)
}

fn is_installed_in(dir: &Path, program: &Path) -> bool {
    let found = real_path(dir.join(PROGRAM).with_extension(std::env::consts::EXE_EXTENSION));
    found.is_ok_and(|found| real_path(program).is_ok_and(|program| program == found))
}
