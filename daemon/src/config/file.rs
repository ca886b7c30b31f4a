//! `config.toml`. Errors have a line and a column, and suggest the nearest name for an unknown key.

use super::Config;
use chinwag_api::{Failure, Kind, text_file};
use chinwag_base::Name;
use std::path::Path;

/// The Jaro-Winkler similarity above which a key is suggested for a mistyped one.
const SIMILARITY_MIN: f64 = 0.7;

/// Reads the configuration file, with defaults for the settings that it omits. `None` if the file is missing.
pub(super) fn read(path: &Path, default_name: &Name) -> Result<Option<Config>, Failure> {
    let text = match text_file::read(path) {
        Ok(text) => text,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(e) => {
            return Err(Failure::new(Kind::BadRequest, format!("cannot read {}", path.display()))
                .because(e.to_string()));
        }
    };
    let mut config = parse(&text, path)?;
    if !text.parse::<toml::Table>().is_ok_and(|table| table.contains_key("name")) {
        config.name = default_name.clone();
    }
    // A relative path is resolved against the file's directory, because a daemon in the background has another working directory.
    config.invite_to = config.invite_to.map(|file| path.parent().unwrap_or(path).join(file));
    Ok(Some(config))
}

/// Parses the text of the file. `path` is for error messages.
pub(crate) fn parse(text: &str, path: &Path) -> Result<Config, Failure> {
    toml::from_str(text).map_err(|error| {
        let (line, column) = line_and_column(text, error.span().map_or(0, |span| span.start));
        let position = format!("{}:{line}:{column}", path.display());
        let message = error.message().lines().next().unwrap_or_default();
        let unknown = message.strip_prefix("unknown field `");
        let Some((key, known)) = unknown.and_then(|rest| rest.split_once("`, expected one of ")) else {
            return Failure::new(Kind::BadRequest, format!("{position}: {message}"));
        };
        let known = known.replace('`', "");
        let similarity = |name: &str| strsim::jaro_winkler(name, key);
        let nearest = known.split(", ").max_by(|a, b| similarity(a).total_cmp(&similarity(b)));
        let failure = Failure::new(Kind::BadRequest, format!("{position}: there is no setting `{key}`"));
        match nearest.filter(|name| similarity(name) > SIMILARITY_MIN) {
            Some(name) => failure.hint(format!("{name} = …")),
            None => failure.because(format!("settings are {known}")),
        }
    })
}

fn line_and_column(text: &str, offset: usize) -> (usize, usize) {
    let before = text.get(..offset).unwrap_or(text);
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    (line, column)
}
