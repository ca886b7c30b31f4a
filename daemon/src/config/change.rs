//! Changes of `config.toml`, as `chinwag config set` and the flags of `chinwag up` request them.
//!
//! A value is written as for its flag, and that flag's parser validates it.

use super::args::{defaults, flags, setting_flags, setting_names};
use super::{Config, file};
use chinwag_api::Failure;
use chinwag_base::key::printable;
use chinwag_base::{Tag, Tags};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use std::error::Error as _;

/// The only setting that is a table.
pub(super) const TAGS: &str = "tags";

/// A valid change of one setting.
#[derive(Debug, Clone)]
pub struct Change {
    name: String,
    action: Action,
}

#[derive(Debug, Clone)]
pub(super) enum Action {
    Set(toml_edit::Value),
    Unset,
    ReplaceTags(Tags),
    SetTag(Tag),
    UnsetTag(String),
}

impl Change {
    /// Sets the setting `key`, or with `tags.NAME` one tag. `text` is written as for the flag.
    ///
    /// # Errors
    /// If there is no such setting, or the value is invalid. The error has the allowed values.
    pub fn set(key: &str, text: &str) -> Result<Self, Failure> {
        if let Some(tag) = key.strip_prefix("tags.") {
            let tag = Tag::new(tag, text).map_err(|e| file::invalid_value(TAGS, &e.to_string()))?;
            return Ok(Change { name: TAGS.into(), action: Action::SetTag(tag) });
        }

        let name = key.replace('-', "_");
        let Some(flag) = setting_flags().find(|flag| flag.get_id() == name.as_str()) else {
            return Err(file::unknown_setting(key, |name| format!("chinwag config set {name} …")));
        };
        let config = parse_value(&flag, text).map_err(|why| file::invalid_value(&name, &why))?;

        // The serialized setting shows which TOML type it has. Text stays as it was typed.
        let action = match &serde_json::to_value(&config).unwrap_or_default()[&name] {
            serde_json::Value::Object(_) => Action::ReplaceTags(config.tags),
            serde_json::Value::Bool(is_on) => Action::Set((*is_on).into()),
            serde_json::Value::Number(number) => Action::Set(number.as_i64().unwrap_or(i64::MAX).into()),
            serde_json::Value::Array(_) => Action::Set(text.split(',').collect()),
            // In the file, a relative path would start at the file's directory instead of the working
            // directory.
            _ => {
                match config.invite_to.or(config.mail_folder).and_then(|path| std::path::absolute(path).ok())
                {
                    Some(path) => Action::Set(path.display().to_string().into()),
                    None => Action::Set(text.into()),
                }
            }
        };
        Ok(Change { name, action })
    }

    /// Removes the setting `key`, or with `tags.NAME` one tag.
    /// The key may be a mistyped one that the file contains.
    pub fn unset(key: &str) -> Self {
        if let Some(tag) = key.strip_prefix("tags.") {
            return Change { name: TAGS.into(), action: Action::UnsetTag(tag.into()) };
        }
        let name = setting_names().into_iter().find(|name| *name == key.replace('-', "_"));
        Change { name: name.unwrap_or_else(|| key.into()), action: Action::Unset }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn action(&self) -> &Action {
        &self.action
    }
}

/// Returns the default configuration with `text` as the value of `flag`, or else the allowed values.
fn parse_value(flag: &Arg, text: &str) -> Result<Config, String> {
    let word = format!("--{}={text}", flag.get_long().unwrap_or_default());
    let mut config = defaults();
    let matches = Command::new("config").args(flags()).try_get_matches_from(["config", &word]);
    matches.and_then(|matches| config.update_from_arg_matches(&matches)).map_err(|error| {
        let values = flag.get_possible_values();
        let values: Vec<&str> = values.iter().map(|value| value.get_name()).collect();
        match error.source() {
            Some(why) => printable(&why.to_string()).into_owned(),
            None if values.is_empty() => "expected a value".into(),
            None => format!("expected one of {}", values.join(", ")),
        }
    })?;
    Ok(config)
}

/// The flags of `chinwag up`, `init` and `join` that are saved in `config.toml`.
///
/// They have no environment variables, because only what a person has typed should last.
/// Only `chinwag daemon --help` lists them.
#[derive(Debug, Clone, Default)]
pub struct SettingFlags(Vec<(String, String)>);

impl SettingFlags {
    /// One change for each flag that was given, and for each tag,
    /// because `--tags` adds to the tags in the file.
    ///
    /// # Errors
    /// As for [`Change::set`].
    pub fn changes(&self) -> Result<Vec<Change>, Failure> {
        let mut changes = Vec::new();
        for (name, text) in &self.0 {
            let change = Change::set(name, text)?;
            match change.action {
                Action::ReplaceTags(tags) => changes.extend(tags.into_iter().map(|(name, value)| Change {
                    name: TAGS.into(),
                    action: Action::SetTag(Tag { name, value }),
                })),
                _ => changes.push(change),
            }
        }
        Ok(changes)
    }

    /// The commands have their own `--name`.
    /// `--init` is a request for one start, and would conflict with a later join.
    fn flags() -> impl Iterator<Item = Arg> {
        setting_flags().filter(|flag| flag.get_id() != "name" && flag.get_id() != "init")
    }
}

impl Args for SettingFlags {
    fn augment_args(command: Command) -> Command {
        command.args(Self::flags().map(|flag| flag.hide(true)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SettingFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut given = Vec::new();
        for flag in Self::flags() {
            let name = flag.get_id().as_str();
            if matches.value_source(name) == Some(ValueSource::CommandLine) {
                let words = matches.get_raw(name).into_iter().flatten().map(|word| word.to_str());
                let words: Option<Vec<&str>> = words.collect();
                let words = words.ok_or_else(|| clap::Error::new(clap::error::ErrorKind::InvalidUtf8))?;
                given.push((name.to_owned(), words.join(",")));
            }
        }
        Ok(SettingFlags(given))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
