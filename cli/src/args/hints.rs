//! Hints for commands and flags that have another name in other tools.

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Subcommand names of other tools, each with the chinwag command to suggest. A name that also takes the same arguments is an
/// alias in [`Command`](crate::args::Command) instead.
const SUBCOMMANDS: [(&[&str], &str); 19] = [
    (&["remove", "unset", "erase", "drop"], "chinwag del KEY, or chinwag rm KEY ELEMENT for a set"),
    (&["ps", "info", "whoami", "show"], "chinwag status"),
    (&["start", "run", "serve"], "chinwag up"),
    (&["events", "journal"], "chinwag logs -f"),
    (&["settings"], "chinwag config show"),
    (&["create", "new", "found"], "chinwag init NAME"),
    (&["connect", "pair", "link"], "chinwag join TOKEN"),
    (&["token", "share"], "chinwag invite"),
    (&["kick", "ban", "revoke", "block"], "chinwag evict MEMBER"),
    (&["promote", "admin"], "chinwag grant MEMBER --role admin"),
    (&["subscribe", "follow", "tail"], "chinwag watch"),
    (&["dump", "backup", "save"], "chinwag export > FILE"),
    (&["load"], "chinwag import FILE"),
    (&["push", "append", "insert"], "chinwag add KEY ELEMENT"),
    (&["inc", "increment", "count", "counter"], "chinwag incr KEY"),
    (&["decr", "dec", "decrement"], "chinwag incr KEY -1"),
    (&["upload", "send"], "chinwag dht add FILE"),
    (&["download", "cat", "fetch"], "chinwag dht cat HASH"),
    (&["test", "ping"], "chinwag reach, or chinwag doctor"),
];

/// Adds a hint to a usage error, if one is known.
pub(crate) fn with_hint(mut error: clap::Error) -> clap::Error {
    if let Some(hint) = hint_for_usage_error(&error) {
        // clap's own suggestion of a similar name would distract from the hint.
        error.remove(ContextKind::SuggestedSubcommand);
        let hint = ContextValue::StyledStrs(vec![StyledStr::from(hint)]);
        error.insert(ContextKind::Suggested, hint);
    } else if let Some(nearest) = nearest_suggested_commands(&error) {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(nearest));
    }
    error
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

fn hint_for_usage_error(error: &clap::Error) -> Option<&'static str> {
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.clone()),
        Some(ContextValue::StyledStr(text)) => Some(text.to_string()),
        _ => None,
    };
    match error.kind() {
        ErrorKind::InvalidSubcommand => {
            let typed = text(ContextKind::InvalidSubcommand)?;
            SUBCOMMANDS.iter().find(|(names, _)| names.contains(&typed.as_str())).map(|(_, hint)| *hint)
        }
        ErrorKind::MissingRequiredArgument if text(ContextKind::Usage)?.contains("chinwag rm ") => {
            Some("rm removes elements of a set; a whole key: chinwag del KEY")
        }
        ErrorKind::UnknownArgument if text(ContextKind::InvalidArg)? == "--watch" => {
            Some("watch -n 1 chinwag members; changes of keys: chinwag watch")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Cli;

    fn error_text(line: &str) -> String {
        let error = Cli::command_with_grouped_help().try_get_matches_from(line.split(' ')).unwrap_err();
        assert_eq!(error.exit_code(), 2, "{line}");
        with_hint(error).to_string()
    }

    #[test]
    fn an_unknown_subcommand_suggests_the_equivalent_chinwag_command() {
        for (line, hint) in [
            ("chinwag events", "tip: chinwag logs -f"),
            ("chinwag ps", "tip: chinwag status"),
            ("chinwag remove greeting", "tip: chinwag del KEY"),
            ("chinwag rm greeting", "a whole key: chinwag del KEY"),
            ("chinwag members --watch", "tip: watch -n 1 chinwag members"),
        ] {
            assert!(error_text(line).contains(hint), "{}", error_text(line));
        }
        assert!(error_text("chinwag stauts").contains("'status'"), "clap's own suggestion stays");
        let list = error_text("chinwag lst");
        assert!(list.contains("'ls'") && list.contains("'list'") && !list.contains("'stop'"), "{list}");
    }

    #[test]
    fn subcommand_hints_cover_only_unknown_names_and_suggest_existing_commands() {
        let command = Cli::command_with_grouped_help();
        for (names, hint) in SUBCOMMANDS {
            for name in names {
                assert!(command.find_subcommand(name).is_none(), "{name} has become a command");
            }
            if let Some(suggested) = hint.strip_prefix("chinwag ") {
                let name = suggested.split([' ', ',']).next().unwrap();
                assert!(command.find_subcommand(name).is_some(), "{hint}");
            }
        }
    }

    #[test]
    fn subcommand_aliases_from_other_tools_parse() {
        for line in [
            "chinwag ls",
            "chinwag list app/*",
            "chinwag put k v",
            "chinwag write k v",
            "chinwag read k",
            "chinwag delete k",
            "chinwag peers",
        ] {
            assert!(Cli::command_with_grouped_help().try_get_matches_from(line.split(' ')).is_ok(), "{line}");
        }
        let help =
            Cli::command_with_grouped_help().try_get_matches_from(["chinwag", "help", "get"]).unwrap_err();
        assert_eq!((help.exit_code(), help.kind()), (0, ErrorKind::DisplayHelp));
    }
}
