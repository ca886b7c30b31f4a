//! The names of variables: how a key gets one, and which ones a shell or the loader interprets.

use super::readers::{BASH, NONE, NPM, Readers};

/// What [`is_variable`] checks, for errors.
pub(super) const RULE: &str = "only A-Z, a-z, 0-9 and _, and no digit first";

/// The letter case of the variables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case {
    /// A name that is a variable already stays as it is, such as `http_proxy`. Any other gets capitals.
    Kept,
    /// Each name gets capitals.
    Upper,
}

pub(super) fn is_variable(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
}

/// Converts `db/host` to `DB_HOST`. The result may still be no variable.
pub(super) fn to_variable(name: &str, case: Case) -> String {
    if case == Case::Kept && is_variable(name) {
        return name.to_owned();
    }
    let convert = |c: char| if matches!(c, '/' | '-' | '.') { '_' } else { c.to_ascii_uppercase() };
    name.chars().map(convert).collect()
}

/// Whether a shell, the dynamic loader or Node would run `value` in the variable `name`, or code that it selects.
pub fn is_reserved(name: &str, value: &[u8]) -> bool {
    match name {
        // These select the programs and the libraries of each later command.
        "PATH" | "GCONV_PATH" | "LOCPATH" => true,
        // The shell expands these, which runs the commands in them.
        "MAILPATH" | "PROMPT_COMMAND" | "PS0" | "PS1" | "PS2" | "PS3" | "PS4" => true,
        // The shell evaluates these as arithmetic, where an array's index can run a command.
        "BASHPID" | "HISTCMD" | "MAILCHECK" | "OPTIND" | "RANDOM" | "SECONDS" | "SRANDOM" => true,
        // Together these make bash truncate any file.
        "HISTFILE" | "HISTFILESIZE" => true,
        // An interactive shell expands this, and runs that file. Applications use it for a word such as `test`.
        "ENV" => value.iter().any(|byte| b"$`/".contains(byte)),
        // Several options of Node run a `data:` URL. Its parsers drop quotes, backslashes and control characters.
        "NODE_OPTIONS" => {
            let is_dropped = |c: char| matches!(c, '"' | '\\') || c.is_control();
            String::from_utf8_lossy(value).replace(is_dropped, "").to_ascii_lowercase().contains("data:")
        }
        // The variables of bash, and of the loaders of Linux and macOS.
        _ => ["BASH_", "LD_", "DYLD_"].iter().any(|start| name.starts_with(start)),
    }
}

/// The readers that can't set the variable `name`.
pub(super) fn unable_to_set(name: &str) -> Readers {
    match name {
        "_" | "BASHOPTS" | "COMP_WORDBREAKS" | "DIRSTACK" | "EPOCHREALTIME" | "EPOCHSECONDS" | "EUID"
        | "FUNCNAME" | "GROUPS" | "LINENO" | "PIPESTATUS" | "PPID" | "SHELLOPTS" | "UID" => BASH,
        "__proto__" => NPM,
        _ => NONE,
    }
}

/// Whether the variable gives the shell a locale that may have another encoding than UTF-8, such as Big5.
pub(super) fn is_other_locale(name: &str, value: &[u8]) -> bool {
    if !matches!(name, "LANG" | "LC_ALL" | "LC_CTYPE") || matches!(value, b"" | b"C" | b"POSIX") {
        return false;
    }
    let value = String::from_utf8_lossy(value);
    let encoding = value.split_once('.').map_or("", |(_, encoding)| encoding);
    !["UTF-8", "UTF8"].iter().any(|utf8| encoding.eq_ignore_ascii_case(utf8))
}
