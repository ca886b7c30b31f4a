//! Paths that no shell has expanded.
//!
//! A unit of systemd, an env file and `config.toml` pass `~/chinwag` or `$HOME/chinwag` on as they are, and a
//! shell does so with `@~/invite`. The daemon would create a directory with the name `~`. Expanding the path
//! here would be a guess, because a service has another home and other variables than its author.

use chinwag_base::key::printable;
use clap::builder::{PathBufValueParser, TypedValueParser};
use std::path::{Path, PathBuf};

/// The parser of every flag that takes a path.
pub fn path_parser() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| check_expanded(&path).map(|()| path))
}

/// Refuses a path with a name that was meant for a shell, unless an entry of that name exists.
///
/// # Errors
/// The reason, with that name.
pub fn check_expanded(path: &Path) -> Result<(), String> {
    for ancestor in path.ancestors() {
        let name = ancestor.file_name().unwrap_or_default().to_string_lossy();
        if is_for_a_shell(&name, ancestor != path) && ancestor.symlink_metadata().is_err() {
            let name = printable(&name);
            return Err(format!("no shell has expanded `{name}` here; write the whole path, without quotes"));
        }
    }
    Ok(())
}

/// Recognises `~`, `~ada/`, `$HOME`, `${HOME}`, systemd's `%h/`, `%APPDATA%/` and an opening quote. The last
/// name of a path has fewer rules, because a file may be called `~draft` or `%20`.
fn is_for_a_shell(name: &str, is_directory: bool) -> bool {
    let is_variable = |rest: &str| rest.starts_with(|c: char| c == '{' || c.is_ascii_uppercase());
    let has_variable = name.split('$').skip(1).any(is_variable) && (is_directory || name.starts_with('$'));
    name == "~" || has_variable || (is_directory && name.starts_with(['~', '%', '"', '\'']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_for_a_shell_is_refused_unless_it_exists() {
        let dir = tempfile::tempdir().unwrap();
        let check = |path: &str| check_expanded(&dir.path().join(path));
        for path in ["~", "~/a", "~ada/a", "$HOME", "${HOME}/a", "home/cw-$USER/a", "%h/a", "'/a'", "\"/a\""]
        {
            assert!(check(path).unwrap_err().starts_with("no shell has expanded `"), "{path}");
        }
        for path in ["a/b", "a~/b~", "~draft", "%20", "5$", "Main$Inner.class", "it's/a"] {
            assert_eq!(check(path), Ok(()), "{path}");
        }
        std::fs::create_dir(dir.path().join("~")).unwrap();
        assert_eq!(check("~/a"), Ok(()));
    }
}
