//! Hints for commands and flags that have another name in other tools. The commonest of those names are
//! aliases instead.

use crate::invocation::Invocation;
use chinwag_base::key::printable;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Words that people guess, each with what to try instead. A guess can be wrong, so no hint removes anything.
type Guesses = [(&'static [&'static str], &'static str)];

const COMMANDS: &Guesses = &[
    (&["serve"], "chinwag up"),
    (&["exec", "env"], "chinwag run PREFIX -- COMMAND"),
    (&["shutdown", "quit", "kill", "disconnect", "logout"], "chinwag down"),
    (&["install"], "chinwag autostart on"),
    (&["settings", "configure"], "chinwag config show"),
    (&["root"], "chinwag config root-code"),
    (&["create", "new"], "chinwag init NAME"),
    (&["token"], "chinwag invite"),
    (&["pair", "link", "login"], "chinwag join TOKEN"),
    (&["dial", "reconnect"], "chinwag connect ADDRESS"),
    (
        &["rename", "name", "hostname"],
        "chinwag config set name NAME && chinwag restart    renames this member",
    ),
    (&["replace", "reinstall"], "chinwag invite    on a member; it prints the command for the new machine"),
    (&["promote", "admin"], "chinwag grant MEMBER --role admin"),
    (&["kick", "ban", "revoke", "block", "stolen"], "chinwag evict MEMBER --dry-run"),
    (&["ps", "info", "whoami", "show", "health"], "chinwag status"),
    (&["nodes", "member", "roles", "grants"], "chinwag members"),
    (&["ssh", "address", "addr"], "chinwag ip MEMBER    prints the address to give to ssh"),
    (&["log", "events", "journal", "monitor"], "chinwag logs -f"),
    (&["ui", "dashboard"], "chinwag web    or: chinwag top"),
    (&["audit", "past"], "chinwag history KEY    or: chinwag logs --all"),
    (&["conflicts", "conflict", "siblings"], "chinwag keys --conflicts"),
    (
        &["resolve", "merge"],
        "chinwag get KEY --siblings    shows a conflict, and chinwag set KEY VALUE ends it\n   \
         or: chinwag ip MEMBER    prints a member's address",
    ),
    (&["trace", "ask", "query"], "chinwag get KEY --all"),
    (&["diff", "why"], "chinwag explain MEMBER"),
    (&["check", "verify", "fsck"], "chinwag doctor    or: chinwag doctor --store"),
    (&["ping", "reach", "netcheck", "test"], "chinwag doctor --reach"),
    (&["read", "smembers", "hget"], "chinwag get KEY"),
    (&["write", "hset"], "chinwag set KEY VALUE"),
    (&["enable"], "chinwag set KEY on --flag"),
    (&["disable"], "chinwag set KEY off --flag"),
    (
        &["delete", "unset", "erase", "drop", "remove"],
        "chinwag --help    lists the commands for keys, files and members",
    ),
    (&["sync"], "chinwag wait"),
    (&["inc", "increment", "count", "counter"], "chinwag incr KEY"),
    (&["decr", "dec", "decrement"], "chinwag incr KEY -1"),
    (&["add", "push", "append", "insert"], "chinwag sadd KEY ELEMENT"),
    (&["list", "scan"], "chinwag keys    or: chinwag members"),
    (&["subscribe", "follow", "tail"], "chinwag watch"),
    (&["upload", "send", "share"], "chinwag file put PATH"),
    (&["download", "cat", "fetch"], "chinwag file get NAME"),
    (&["export", "dump", "backup", "save"], "chinwag data export -o FILE"),
    (&["import", "load"], "chinwag data import FILE"),
    (&["batch", "txn"], "chinwag data batch FILE"),
    (&["snapshot", "snapshots"], "chinwag data snapshots"),
    (&["undo", "undelete"], "chinwag data snapshots    lists recent deletes and how to undo them"),
    (&["restore", "rollback"], "chinwag data restore SNAPSHOT PATTERN --dry-run"),
    (&["compact", "gc", "vacuum", "defrag"], "chinwag data compact"),
    (&["tour", "demo"], "chinwag lab --tour"),
    (&["cut", "partition"], "chinwag lab cut NAME"),
    (&["heal"], "chinwag lab heal"),
    (&["completion"], "chinwag completions SHELL"),
];

const DHT_COMMANDS: &Guesses = &[
    (&["set", "write"], "chinwag dht put KEY VALUE"),
    (&["rm", "remove", "delete"], "chinwag dht --help"),
    (&["keys"], "chinwag dht ls"),
];

const FILE_COMMANDS: &Guesses = &[
    (&["add", "upload", "send", "share"], "chinwag file put PATH"),
    (&["cat", "download", "fetch"], "chinwag file get NAME"),
    (&["del", "delete", "remove"], "chinwag file --help"),
    (&["undo", "undelete"], "chinwag file restore --help"),
];

const DATA_COMMANDS: &Guesses = &[
    (&["dump", "backup", "save"], "chinwag data export -o FILE"),
    (&["load"], "chinwag data import FILE"),
    (&["check", "verify"], "chinwag doctor --store"),
];

const AUTOSTART_COMMANDS: &Guesses = &[
    (&["enable", "install", "add", "start"], "chinwag autostart on"),
    (&["disable", "uninstall", "remove", "rm", "stop"], "chinwag autostart off"),
    (&["show", "list", "ls", "check"], "chinwag autostart status"),
];

const CONFIG_COMMANDS: &Guesses = &[
    (&["list", "ls", "dump", "view", "path"], "chinwag config show"),
    (&["get", "read"], "chinwag config show SETTING"),
    (&["put", "write", "add", "edit", "enable", "disable"], "chinwag config set SETTING VALUE"),
    (&["del", "delete", "rm", "remove", "reset"], "chinwag config --help"),
    (&["root"], "chinwag config root-code"),
];

/// The guesses for each parent command. They apply to no other parent.
const GUESSES: [(&str, &Guesses); 6] = [
    ("", COMMANDS),
    ("autostart", AUTOSTART_COMMANDS),
    ("config", CONFIG_COMMANDS),
    ("file", FILE_COMMANDS),
    ("dht", DHT_COMMANDS),
    ("data", DATA_COMMANDS),
];

/// The commands and aliases that remove data or a member. A similar spelling is no reason to suggest one:
/// `lease` is one letter away from `leave`.
const DESTRUCTIVE: [&str; 8] = ["leave", "evict", "del", "rm", "srem", "unset", "restore", "accept-loss"];

const SET_USAGE: &str = "chinwag set KEY VALUE    or: chinwag set KEY - < FILE    or: chinwag file put PATH";

/// The commands that take a name and one value, each with its usage,
/// and with how to write a value of several words.
const SETTERS: [(&str, &str, &str); 3] = [
    ("set", SET_USAGE, "quote a value with spaces: chinwag set KEY \"TWO WORDS\""),
    ("dht put", "chinwag dht put KEY VALUE", "quote a value with spaces: chinwag dht put KEY \"TWO WORDS\""),
    (
        "config set",
        "chinwag config set SETTING VALUE",
        "join a list with commas: chinwag config set SETTING A,B",
    ),
];

/// Replaces a usage error by one with a hint, if a hint is known.
pub(crate) fn with_hint(mut error: clap::Error, invocation: &Invocation) -> clap::Error {
    if let Some((message, hint)) = hint_for_usage_error(&error) {
        let hint = invocation.localize_hint(hint);
        return clap::Error::raw(error.kind(), format!("{message}\n  try: {hint}\n"));
    }
    if error.kind() != ErrorKind::InvalidSubcommand {
        return error;
    }
    let typed = context_text(&error, ContextKind::InvalidSubcommand).unwrap_or_default();
    let mut nearest = nearest_suggested_commands(&error).unwrap_or_default();
    nearest.retain(|name| !DESTRUCTIVE.contains(&name.as_str()));
    if !nearest.is_empty() {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(nearest));
        return error;
    }
    let parent = command_of(&context_text(&error, ContextKind::Usage).unwrap_or_default());
    let help =
        if parent.is_empty() { "chinwag --help".to_owned() } else { format!("chinwag {parent} --help") };
    let hint = invocation.localize_hint(&help);
    clap::Error::raw(error.kind(), format!("unknown command `{}`\n  try: {hint}\n", printable(&typed)))
}

fn context_text(error: &clap::Error, kind: ContextKind) -> Option<String> {
    match error.get(kind)? {
        ContextValue::String(text) => Some(text.clone()),
        ContextValue::StyledStr(text) => Some(text.to_string()),
        _ => None,
    }
}

/// Returns those of clap's suggested commands that have the smallest edit distance to the typed name.
fn nearest_suggested_commands(error: &clap::Error) -> Option<Vec<String>> {
    let (Some(ContextValue::String(typed)), Some(ContextValue::Strings(similar))) =
        (error.get(ContextKind::InvalidSubcommand), error.get(ContextKind::SuggestedSubcommand))
    else {
        return None;
    };
    let errors = |name: &String| strsim::damerau_levenshtein(typed, name);
    let fewest = similar.iter().map(errors).min()?;
    Some(similar.iter().filter(|name| errors(name) == fewest).cloned().collect())
}

/// Returns the error's message, and what to try.
fn hint_for_usage_error(error: &clap::Error) -> Option<(String, &'static str)> {
    let text = |kind| context_text(error, kind);
    let command = command_of(&text(ContextKind::Usage)?);
    let setter = SETTERS.into_iter().find(|(name, ..)| command == *name);

    match error.kind() {
        ErrorKind::InvalidSubcommand => {
            let typed = text(ContextKind::InvalidSubcommand)?;
            let (_, guesses) = GUESSES.iter().find(|(parent, _)| command == *parent)?;
            let (_, hint) = guesses.iter().find(|(names, _)| names.contains(&typed.as_str()))?;
            Some((format!("unknown command `{typed}`"), hint))
        }
        ErrorKind::MissingRequiredArgument if command == "srem" => Some((
            "`srem` needs a key and the elements to remove from its set".into(),
            "chinwag srem KEY ELEMENT",
        )),
        ErrorKind::MissingRequiredArgument => {
            let (_, usage, _) = setter?;
            let Some(ContextValue::Strings(missing)) = error.get(ContextKind::InvalidArg) else {
                return None;
            };
            let message =
                format!("`{command}` needs a name and a value, with a space between them and no `=`");
            missing.iter().any(|name| name == "<VALUE>").then_some((message, usage))
        }
        ErrorKind::UnknownArgument if text(ContextKind::InvalidArg)? == "--watch" => {
            Some(("unknown option `--watch`".into(), "chinwag top    or: chinwag watch"))
        }
        ErrorKind::UnknownArgument => {
            let (_, _, hint) = setter?;
            let extra = text(ContextKind::InvalidArg).filter(|extra| !extra.starts_with('-'))?;
            Some((format!("`{command}` takes one value, but `{extra}` follows it"), hint))
        }
        _ => None,
    }
}

/// The command in a usage line: `config set` in `Usage: chinwag config set <SETTING> <VALUE>`.
/// Empty for the top level.
fn command_of(usage: &str) -> String {
    let is_name = |word: &&str| word.starts_with(|c: char| c.is_ascii_lowercase());
    usage.split_whitespace().skip(2).take_while(is_name).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Cli;
    use crate::fixtures::without_variables;

    fn error_text(line: &str) -> String {
        let error = without_variables(Cli::command_with_grouped_help())
            .try_get_matches_from(line.split_whitespace())
            .unwrap_err();
        let error = with_hint(error, &Invocation::default());
        assert_eq!(error.exit_code(), 2, "{line}");
        error.to_string()
    }

    #[test]
    fn every_guess_fails_with_its_hint() {
        for (parent, guesses) in GUESSES {
            for (names, hint) in guesses {
                for name in *names {
                    let error = error_text(&format!("chinwag {parent} {name} greeting"));
                    assert_eq!(error, format!("error: unknown command `{name}`\n  try: {hint}\n"));
                }
            }
        }
    }

    #[test]
    fn no_guess_suggests_a_command_that_removes_something() {
        for (_, hint) in GUESSES.iter().flat_map(|(_, guesses)| *guesses) {
            for command in hint.split("chinwag ") {
                let is_destructive = command.split_whitespace().any(|word| DESTRUCTIVE.contains(&word));
                let changes_nothing = command.contains("--dry-run") || command.contains("--help");
                assert!(!is_destructive || changes_nothing, "{hint}");
            }
        }
    }

    #[test]
    fn a_similar_spelling_never_leads_to_a_destructive_command() {
        for typed in ["lease", "evic", "leav", "evcit", "dell", "sram", "file rmm", "dht dell", "data accept"]
        {
            let error = error_text(&format!("chinwag {typed}"));
            assert!(error.ends_with(" --help\n") && error.lines().count() == 2, "{error}");
        }
    }

    #[test]
    fn other_usage_errors_have_a_hint_or_the_nearest_name() {
        for (line, hint) in [
            ("chinwag srem greeting", "try: chinwag srem KEY ELEMENT"),
            ("chinwag members --watch", "try: chinwag top"),
            ("chinwag set msg hello world", "try: quote a value with spaces"),
            ("chinwag config set tags a=1 b=2", "try: join a list with commas"),
            ("chinwag set a=b", "try: chinwag set KEY VALUE"),
            ("chinwag config set mdns=off", "try: chinwag config set SETTING VALUE"),
            ("chinwag set k v --flga", "'--flag'"),
            ("chinwag autostart upload", "try: chinwag autostart --help"),
            ("chinwag remove ada", "try: chinwag --help"),
            ("chinwag invite --role reader", "[possible values: member, admin]"),
            ("chinwag grant bob --role reader", "[possible values: member, admin]"),
            ("chinwag rename ada", "try: chinwag config set name NAME"),
            ("chinwag resolve lunch", "try: chinwag get KEY --siblings"),
            ("chinwag logout", "try: chinwag down"),
            ("chinwag stauts", "'status'"),
            ("chinwag data exprot", "'export'"),
        ] {
            assert!(error_text(line).contains(hint), "{}", error_text(line));
        }
    }
}
