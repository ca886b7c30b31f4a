//! Reading `config.toml`. Errors have a line, a column and the setting's name,
//! or the nearest name for an unknown key.

use super::change::TAGS;
use super::{Config, setting_names};
use crate::data_dir;
use chinwag_api::{Failure, Kind, text_file};
use chinwag_base::copy_io_error;
use chinwag_base::key::printable;
use chinwag_os::fs::Replacement;
use std::path::Path;
use toml_edit::Document;

/// The Jaro-Winkler similarity above which a key is suggested for a mistyped one.
const SIMILARITY_MIN: f64 = 0.7;

/// Former keys with their settings. Existing files may have them, so [`Config`] accepts each as an alias.
pub(super) const FORMER_KEYS: [(&str, &str); 1] = [("history_max", "catch_up_max")];

/// The name of the setting that a key of the file means.
pub(super) fn setting_of(key: &str) -> &str {
    FORMER_KEYS.iter().find(|(former, _)| *former == key).map_or(key, |(_, setting)| setting)
}

/// Reads the text of the file. `None` if the file is missing.
pub(super) fn read(path: &Path) -> Result<Option<String>, Failure> {
    // An error quotes the text. So under `sudo`, another user's link would show a file of root.
    let opened = chinwag_os::fs::open_input(path);
    describe_read(path, opened.and_then(|file| text_file::read_opened(path, file)))
}

/// As [`read`], for an edit: the text belongs to the file that the [`Replacement`] replaces.
pub(super) fn open_to_edit(path: &Path) -> Result<(Replacement, Option<String>), Failure> {
    let open = || {
        let replacement = Replacement::open(path)?;
        let text = match replacement.old() {
            Some(old) => Some(text_file::read_opened(path, old.try_clone()?)?),
            None => None,
        };
        Ok((replacement, text))
    };
    open().map_err(|error| read_failure(path, &error))
}

/// As [`read`], but refuses a file that another user could have written.
pub(super) fn read_checked(path: &Path) -> Result<Option<String>, Failure> {
    describe_read(path, data_dir::read_checked(path)?)
}

fn describe_read(path: &Path, read: std::io::Result<String>) -> Result<Option<String>, Failure> {
    match read {
        Ok(text) => Ok(Some(text)),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(read_failure(path, &e)),
    }
}

fn read_failure(path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(Kind::BadRequest, format!("cannot read {}", path.display())).caused_by(copy_io_error(error))
}

/// Parses the text of the file, with defaults for the settings that it omits. `path` is for error messages.
pub(crate) fn parse(text: &str, path: &Path) -> Result<Config, Failure> {
    parse_text(text).map_err(|(offset, mut failure)| {
        let (line, column) = line_and_column(text, offset);
        failure.message = format!("{}:{line}:{column}: {}", path.display(), failure.message);
        failure
    })
}

/// Checks a text that is not in a file yet, so the error has no position.
pub(super) fn check(text: &str) -> Result<(), Failure> {
    parse_text(text).map(drop).map_err(|(_, failure)| failure)
}

/// An error comes with its offset in `text`.
fn parse_text(text: &str) -> Result<Config, (usize, Failure)> {
    if let Some((offset, name)) = setting_below_tags(text) {
        let failure = Failure::new(Kind::BadRequest, format!("the setting `{name}` is below [tags]"))
            .because("every line below [tags] is a tag")
            .hint("move the line above [tags]")
            .hint(format!("\"{name}\" = …    with these quotes, if you mean a tag"));
        return Err((offset, failure));
    }
    toml::from_str(text).map_err(|error| (offset_of(&error), describe(text, &error)))
}

/// Finds a setting that was added at the end of a file whose last table is `[tags]`, and its offset.
fn setting_below_tags(text: &str) -> Option<(usize, String)> {
    let document = Document::parse(text).ok()?;
    let tags = document.get(TAGS)?.as_table().filter(|tags| !tags.is_dotted())?;
    let settings = setting_names();
    let mut spans = tags.iter().filter_map(|(name, _)| tags.key(name)?.span());
    let span = spans.find(|span| settings.iter().any(|name| name == setting_of(&text[span.clone()])))?;
    Some((span.start, text[span].to_owned()))
}

fn describe(text: &str, error: &toml::de::Error) -> Failure {
    let message = printable(error.message().lines().next().unwrap_or_default());
    match key_at(text, offset_of(error)) {
        None => Failure::new(Kind::BadRequest, message.into_owned()),
        Some(key) if setting_names().iter().any(|name| name == setting_of(&key)) => {
            invalid_value(&key, &message)
        }
        Some(key) => unknown_setting(&key, |name| format!("{name} = …")),
    }
}

fn offset_of(error: &toml::de::Error) -> usize {
    error.span().map_or(0, |span| span.start)
}

/// The error for a value of the setting `name`. `why` lists the allowed values.
pub(super) fn invalid_value(name: &str, why: &str) -> Failure {
    Failure::new(Kind::BadRequest, format!("invalid value for `{name}`: {why}"))
}

/// The error for an unknown key. `hint` formats the suggestion of a similar name.
pub(super) fn unknown_setting(key: &str, hint: impl Fn(&str) -> String) -> Failure {
    let names = setting_names();
    let similarity = |name: &str| strsim::jaro_winkler(name, setting_of(key));
    let nearest = names.iter().max_by(|a, b| similarity(a).total_cmp(&similarity(b)));
    let failure = Failure::new(Kind::BadRequest, format!("there is no setting `{}`", printable(key)));
    match nearest.filter(|name| similarity(name) > SIMILARITY_MIN) {
        Some(name) => failure.hint(hint(name)),
        None => failure.because(format!("settings are {}", names.join(", "))),
    }
}

/// The top-level key to which the byte at `offset` belongs. `None` if the text is not TOML.
fn key_at(text: &str, offset: usize) -> Option<String> {
    let document = Document::parse(text).ok()?;
    let starts = document.iter().filter_map(|(key, _)| Some((document.key(key)?.span()?.start, key)));
    // The span of a table starts at its bracket, before its key.
    let offset = offset + text.get(offset..)?.bytes().take_while(|byte| b"[ ".contains(byte)).count();
    starts.filter(|(start, _)| *start <= offset).max().map(|(_, key)| key.to_owned())
}

fn line_and_column(text: &str, offset: usize) -> (usize, usize) {
    let before = text.get(..offset).unwrap_or(text);
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    (line, column)
}
