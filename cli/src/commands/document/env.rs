//! Formats keys as lines that a POSIX shell and Docker Compose read alike: `db/host` becomes `DB_HOST="…"`.
//!
//! Within double quotes, both read `\\`, `\"` and `\$` as that character, and keep a line break. A backtick
//! needs an escape for the shell, which Compose would keep, so such a value gets single quotes. Within those
//! the shell has no escapes, while Compose reads `\'` as one.
//!
//! Any member can write a key, and a shell executes the file. So neither a value nor a name may run code.

use super::{Format, Place};
use chinwag_api::{Cell, Content, Failure};
use std::collections::HashMap;

/// The variables that a shell or the dynamic loader interprets, or that a shell doesn't let a script set.
const RESERVED_NAMES: &[&str] = &[
    // These select programs, libraries or start-up files.
    "CDPATH",
    "ENV",
    "EXECIGNORE",
    "FCEDIT",
    "FPATH",
    "GCONV_PATH",
    "GLIBC_TUNABLES",
    "HOME",
    "INPUTRC",
    "LOCPATH",
    "NLSPATH",
    "PATH",
    "SHELL",
    "ZDOTDIR",
    // The shell expands these, which runs the commands in them.
    "MAIL",
    "MAILPATH",
    "PROMPT_COMMAND",
    "PS0",
    "PS1",
    "PS2",
    "PS3",
    "PS4",
    // The shell evaluates these as arithmetic, where an array's index can run a command.
    "HISTCMD",
    "MAILCHECK",
    "OPTIND",
    "RANDOM",
    "SECONDS",
    "SRANDOM",
    // These change how the shell reads and runs the rest. In a locale such as Big5, a backslash can be part
    // of a character, and then escapes nothing.
    "FUNCNEST",
    "GLOBIGNORE",
    "HISTFILE",
    "HISTFILESIZE",
    "HISTSIZE",
    "IFS",
    "LANG",
    "LC_ALL",
    "LC_COLLATE",
    "LC_CTYPE",
    "OPTERR",
    "POSIXLY_CORRECT",
    "SHELLOPTS",
    "TMOUT",
    // The shell sets these itself.
    "_",
    "DIRSTACK",
    "EPOCHREALTIME",
    "EPOCHSECONDS",
    "EUID",
    "FUNCNAME",
    "GROUPS",
    "LINENO",
    "OLDPWD",
    "OPTARG",
    "PIPESTATUS",
    "PPID",
    "PWD",
    "SHLVL",
    "UID",
];
/// The starts of further such names: those of bash, and of the loaders of Linux and macOS.
const RESERVED_STARTS: [&str; 3] = ["BASH", "LD_", "DYLD_"];

const JSON_HINT: &str = "--format json";

pub(super) fn render<'a>(cells: impl Iterator<Item = (&'a str, &'a Cell)>) -> Result<String, Failure> {
    let mut file = EnvFile::default();
    for (name, cell) in cells {
        file.push(to_variable(name), &cell.content, Place::of(cell, Format::Env))?;
    }
    Ok(file.text)
}

#[derive(Default)]
struct EnvFile<'a> {
    text: String,
    /// The source of each variable.
    places: HashMap<String, Place<'a>>,
}

impl<'a> EnvFile<'a> {
    /// Appends a line, or for a map one for each field.
    #[warn(clippy::wildcard_enum_match_arm)]
    fn push(&mut self, variable: String, content: &Content, place: Place<'a>) -> Result<(), Failure> {
        let quoted = match content {
            Content::Register { value, .. } => {
                quote(place.text(value)?).map_err(|why| place.refusal(why).hint(JSON_HINT))?
            }
            Content::Counter { count, .. } => format!("\"{count}\""),
            Content::Flag { on } => format!("\"{on}\""),
            Content::Map { fields } => {
                for (name, content) in fields {
                    self.push(format!("{variable}_{}", to_variable(name)), content, place.below(name))?;
                }
                return Ok(());
            }
            Content::Conflict { .. } => return Err(place.type_conflict()),
            Content::Set { .. } => {
                let why = "it is a set, and a variable has one value";
                return Err(place.refusal(why).hint(JSON_HINT));
            }
            other => return Err(place.refusal(format!("it is a {}", other.kind()))),
        };

        check_name(&variable).map_err(|why| place.refusal(why).hint(JSON_HINT))?;
        if let Some(first) = self.places.get(&variable) {
            let why = format!("it would be {variable}, and so would {}", first.path());
            return Err(place.refusal(why).hint(JSON_HINT));
        }
        self.text.extend([&variable, "=", &quoted, "\n"]);
        self.places.insert(variable, place);
        Ok(())
    }
}

fn to_variable(name: &str) -> String {
    let convert = |c: char| if matches!(c, '/' | '-' | '.') { '_' } else { c.to_ascii_uppercase() };
    name.chars().map(convert).collect()
}

fn check_name(variable: &str) -> Result<(), String> {
    if variable.is_empty() {
        return Err("without the prefix it has no name".into());
    }
    let has_valid_start = !variable.starts_with(|c: char| c.is_ascii_digit());
    if !has_valid_start || !variable.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        return Err(format!("{variable} is no variable, which has only A-Z, 0-9 and _, and no digit first"));
    }
    if RESERVED_NAMES.contains(&variable) || RESERVED_STARTS.iter().any(|start| variable.starts_with(start)) {
        return Err(format!("{variable} belongs to the shell or the loader, where a value could run code"));
    }
    Ok(())
}

fn quote(value: &str) -> Result<String, &'static str> {
    if value.contains('\0') {
        return Err("its value has a NUL, which no variable can hold");
    }
    if value.contains('`') {
        if value.contains(['\'', '\\']) {
            return Err(
                "its value has a backtick beside ' or \\, which a shell and Compose read differently",
            );
        }
        return Ok(format!("'{value}'"));
    }

    let mut quoted = String::with_capacity(value.len() + 2);
    quoted.push('"');
    for c in value.chars() {
        if matches!(c, '\\' | '"' | '$') {
            quoted.push('\\');
        }
        quoted.push(c);
    }
    quoted.push('"');
    Ok(quoted)
}
