//! The checks and messages of `--exclude`, for `put` and `get`.

use crate::render::output::{Output, Tone};
use crate::render::text;
use chinwag_api::{Failure, Kind};
use chinwag_base::key::printable;
use chinwag_folder::Exclusions;
use chinwag_os::fs::real_path;
use clap::ArgMatches;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

/// The long help of the flag.
pub(super) const FORMS: &str = "As in tar and rsync, a pattern is a name at any depth (.env, '*.tmp'), the end of \
    a path (project/.env, '**/.env'), a path from the top of the folder (/.env, ./.env), or an absolute path. \
    *, ? and [a-z] are wildcards. After a leading slash they match no slash, so '/*.js' keeps src/main.js. \
    A final slash matches only directories. \
    The command names each pattern that has matched nothing.";

pub(super) fn note_left_out(out: &mut Output, argument: &str) -> io::Result<()> {
    out.note(&format!("left out {}: it matches --exclude", printable(argument)))
}

pub(super) fn nothing_left_failure() -> Failure {
    Failure::new(Kind::BadRequest, "--exclude leaves out every argument")
        .hint("--exclude /NAME    means only an entry at the top of a folder")
}

/// Names the patterns that have matched nothing, and returns whether there are any.
pub(super) fn warn_of_unmatched(out: &mut Output, exclusions: &Exclusions) -> io::Result<bool> {
    let sign = out.paint_message(Tone::Warning, "!");
    let unmatched = exclusions.unmatched();
    for pattern in &unmatched {
        out.note(&format!("{sign} --exclude {} has matched nothing", printable(&text::argument(pattern))))?;
    }
    Ok(!unmatched.is_empty())
}

/// Refuses an argument of a put that lies inside another one, or repeats it. A shell turns
/// `put . --exclude .env*` into `put . --exclude .env .env.production`, which would share the second file.
pub(super) fn check_not_expanded(arguments: &[PathBuf], patterns: &[String]) -> Result<(), Failure> {
    let nested = if patterns.is_empty() { Vec::new() } else { nested_arguments(arguments) };
    let Some((inner, outer)) = nested.first() else { return Ok(()) };

    // The shell has left the first match of a wildcard as the pattern. Several wildcards may be unquoted.
    let pattern_of = |path: &Path| {
        let text = path.to_string_lossy();
        patterns.iter().max_by_key(|pattern| wildcard_for(&[pattern, &text]).len())
    };
    let pattern = pattern_of(inner);
    let siblings = nested.iter().filter(|(other, _)| pattern_of(other) == pattern);
    let mut matches = Vec::from_iter(siblings.map(|(other, _)| other.to_string_lossy()));
    matches.extend(pattern.map(Cow::from));
    let wildcard = wildcard_for(&Vec::from_iter(matches.iter().map(|text| &**text)));

    let message = match inner == outer {
        true => format!("{} is an argument twice", inner.display()),
        false => format!("the argument {} lies inside the argument {}", inner.display(), outer.display()),
    };
    Err(expanded_failure(message, &wildcard))
}

fn expanded_failure(message: String, wildcard: &str) -> Failure {
    let example = if wildcard == "*" { "*.tmp" } else { wildcard };
    Failure::new(Kind::BadRequest, message)
        .because("the shell may have expanded a pattern of --exclude; nothing was stored")
        .hint(format!("--exclude {}    in quotes", text::argument(example)))
}

// The order of a put's words, which clap's derived fields don't keep. A shell turns `put src --exclude .env*`
// into `put src --exclude .env .env.production`, in which no argument lies inside another one.
#[derive(Debug)]
pub(super) struct Order {
    /// A pattern that names a local file and stands between two arguments, and the argument after it.
    interruption: Option<(String, PathBuf)>,
}

impl Order {
    pub(super) fn check(&self) -> Result<(), Failure> {
        let Some((pattern, argument)) = &self.interruption else { return Ok(()) };
        let message = format!("the argument {} follows --exclude {}", argument.display(), printable(pattern));
        let failure = expanded_failure(message, &wildcard_for(&[pattern, &argument.to_string_lossy()]));
        Err(failure.hint("write all arguments before --exclude"))
    }
}

impl clap::FromArgMatches for Order {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let arguments = by_position::<PathBuf>(matches, "paths");
        let interruption = by_position::<String>(matches, "exclude").into_iter().find_map(|(at, pattern)| {
            let next = arguments.get(&(at + 1))?;
            let follows_argument = arguments.range(..at).next().is_some();
            let is_local = Path::new(&pattern).symlink_metadata().is_ok();
            (follows_argument && is_local).then(|| (pattern, next.clone()))
        });
        Ok(Order { interruption })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Order::from_arg_matches(matches)?;
        Ok(())
    }
}

impl clap::Args for Order {
    fn augment_args(command: clap::Command) -> clap::Command {
        command
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        command
    }
}

/// The values of the flag or argument `id`, by their positions on the command line.
fn by_position<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, id: &str) -> BTreeMap<usize, T> {
    let values = matches.get_many::<T>(id).into_iter().flatten().cloned();
    matches.indices_of(id).into_iter().flatten().zip(values).collect()
}

/// Each argument that lies inside another one or repeats an earlier one, with that other argument.
fn nested_arguments(arguments: &[PathBuf]) -> Vec<(&Path, &Path)> {
    let by_real_path: BTreeMap<PathBuf, &Path> =
        arguments.iter().filter_map(|path| Some((real_path(path).ok()?, path.as_path()))).collect();
    let mut earlier = BTreeSet::new();
    let mut nested = Vec::new();
    for path in arguments.iter().map(PathBuf::as_path) {
        // A symbolic link lies where its name is, and not where its target is.
        let place = match (path.parent(), path.file_name()) {
            (Some(parent), Some(name)) => real_path(Path::new(".").join(parent)).map(|dir| dir.join(name)),
            _ => real_path(path),
        };
        let Ok(place) = place else { continue };
        if let Some(outer) = place.ancestors().skip(1).find_map(|dir| by_real_path.get(dir)) {
            nested.push((path, *outer));
        } else if !earlier.insert(place) {
            nested.push((path, path));
        }
    }
    nested
}

/// The common beginning of `texts`, a star, and their common end.
fn wildcard_for(texts: &[&str]) -> String {
    let mut start = texts[0];
    while !texts.iter().all(|text| text.starts_with(start)) {
        start = &start[..start.floor_char_boundary(start.len() - 1)];
    }
    let mut end = &texts[0][start.len()..];
    while !texts.iter().all(|text| text[start.len()..].ends_with(end)) {
        end = &end[end.ceil_char_boundary(1)..];
    }
    format!("{start}*{end}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_suggested_wildcard_matches_all_names_that_the_shell_has_put_in() {
        assert_eq!(wildcard_for(&[".env", ".env.production"]), ".env*");
        assert_eq!(wildcard_for(&["a1.log", "a2.log", "b.log"]), "*.log");
        assert_eq!(wildcard_for(&["aa", "aaa"]), "aa*");
        assert_eq!(wildcard_for(&["é", "è"]), "*");
    }
}
