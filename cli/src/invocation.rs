//! Rewrites suggested commands so that they work as this program was invoked.
//!
//! Errors of the daemon and of the CLI say `chinwag get greeting`. If the daemon was chosen by a flag, the suggestion needs
//! that flag too, and a program that is not in `PATH`, as after `cargo run`, is called by its path.

use chinwag_os::fs::real_path;
use chinwag_os::hints::{quote, quote_program};
use clap::ArgMatches;
use clap::parser::ValueSource;
use std::path::{Path, PathBuf};

/// The program name that hints contain before they are rewritten.
const PROGRAM: &str = "chinwag";
/// The search path of `sudo`, regardless of the user's `PATH`.
const SUDO_PATH: [&str; 6] = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];
/// Text that can precede a command within a hint.
const BEFORE_A_COMMAND: [&str; 5] = ["&& ", ": ", "    ", "| ", "sudo "];

/// The program's path, and the flags that selected its daemon.
#[derive(Debug, Clone)]
pub(crate) struct Invocation {
    program: String,
    /// The program's name or path under `sudo`.
    program_for_root: String,
    name: String,
    /// The flags `--overlay` and `--socket` as they were typed.
    selector_flags: String,
    data: String,
}

impl Default for Invocation {
    /// An invocation as plain `chinwag`, without flags.
    fn default() -> Self {
        let (program, none) = (PROGRAM.to_owned(), String::new());
        Invocation {
            program_for_root: program.clone(),
            program,
            name: none.clone(),
            selector_flags: none.clone(),
            data: none,
        }
    }
}

impl Invocation {
    /// Reads the invocation of this process.
    pub(crate) fn new(matches: &ArgMatches) -> Self {
        let flag = |id: &str, flag: &str| explicit_value(matches, id).map(|value| format!(" {flag} {value}"));
        let flag = |id: &str, name: &str| flag(id, name).unwrap_or_default();
        let argv0 = std::env::args_os().next().map(PathBuf::from).unwrap_or_default();
        let program = std::env::current_exe().unwrap_or_else(|_| argv0.clone());
        let path = std::env::var_os("PATH").unwrap_or_default();
        let in_path = std::env::split_paths(&path).any(|dir| is_installed_in(&dir, &program));
        let for_root = SUDO_PATH.iter().any(|dir| is_installed_in(Path::new(dir), &program));
        Invocation {
            program: if in_path { PROGRAM.into() } else { quote_program(&argv0) },
            program_for_root: if for_root { PROGRAM.into() } else { quote_program(&program) },
            name: flag("name", "-n"),
            selector_flags: flag("in_overlay", "--overlay") + &flag("socket", "--socket"),
            data: flag("data", "--data"),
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
        // Leave hints for another machine unchanged: this machine's path and flags don't apply there.
        if text.replace("autostart on", "").contains(" on ") || text.contains(" there") {
            return text.to_owned();
        }
        let mut localized = String::with_capacity(text.len());
        let mut pieces = text.split("chinwag ");
        localized += pieces.next().unwrap_or_default();
        for piece in pieces {
            let begins =
                localized.is_empty() || BEFORE_A_COMMAND.iter().any(|text| localized.ends_with(text));
            let command = piece.split([' ', ',', ';']).next().unwrap_or_default();
            localized += match begins {
                true if localized.ends_with("sudo ") => &self.program_for_root,
                true => &self.program,
                false => PROGRAM,
            };
            // A hint such as `chinwag -n NAME …` already selects a daemon, and gets no further flags.
            if begins && command.starts_with(|c: char| c.is_ascii_lowercase()) {
                let (selector_flags, data) = self.flags(command);
                // Don't add `--data` to a hint that already names a data directory.
                let data = if piece.contains("--data ") { "" } else { data };
                localized += &format!("{selector_flags} {command}{data}{}", &piece[command.len()..]);
            } else {
                localized += &format!(" {piece}");
            }
        }
        localized
    }

    /// Returns the flags to insert before the subcommand `command`, and the flags to insert after it.
    fn flags(&self, command: &str) -> (String, &str) {
        let Invocation { name, selector_flags, data, .. } = self;
        match command {
            "lab" | "completions" => (String::new(), ""),
            "up" => (name.clone(), data),
            "autostart" | "config" | "init" | "join" | "doctor" => (format!("{name}{selector_flags}"), data),
            _ => (format!("{name}{selector_flags}"), ""),
        }
    }
}

/// An argument's value if it was typed, and not taken from the environment.
fn explicit_value(matches: &ArgMatches, id: &str) -> Option<String> {
    // clap panics when it is asked for an argument that the command does not have.
    let is_typed =
        matches.ids().any(|known| known == id) && matches.value_source(id) == Some(ValueSource::CommandLine);
    let value = || matches.get_raw(id).and_then(|mut values| values.next()).map(quote);
    is_typed.then(value).flatten().or_else(|| explicit_value(matches.subcommand()?.1, id))
}

fn is_installed_in(dir: &Path, program: &Path) -> bool {
    let found = real_path(dir.join(PROGRAM).with_extension(std::env::consts::EXE_EXTENSION));
    found.is_ok_and(|found| real_path(program).is_ok_and(|program| program == found))
}
