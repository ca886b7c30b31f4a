//! One pattern of `--exclude`, in the forms of tar and rsync.
//!
//! For the entry `conf/.env` of the folder `/home/ada/project`:
//!
//! | form | examples | it is compared with |
//! |---|---|---|
//! | no slash | `.env`, `.e*` | the entry's name |
//! | a slash | `conf/.env`, `project/conf/.env`, `**/.env` | each ending of `project/conf/.env` |
//! | `/` or `./` first | `./conf/.env`, `/project/conf/.env` | all of `conf/.env` or `project/conf/.env` |
//! | any with a slash | `/home/ada/project/conf/.env`, `../project/conf/.env` | also the entry's real path |
//!
//! A final slash doesn't count as one, and restricts the pattern to directories. As in tar, `*` matches
//! slashes too. After a leading slash it doesn't, as in rsync and git: `/*.js` keeps `src/main.js`.

use super::Root;
use chinwag_api::file::normalize_name;
use chinwag_os::fs::real_path;
use glob::MatchOptions;
use std::path::{MAIN_SEPARATOR, Path, PathBuf};

#[derive(Debug)]
pub(super) struct Pattern {
    form: Form,
    glob: Glob,
    /// The pattern as a local path: the real path of the directory with which it begins, and the rest.
    local: Option<(PathBuf, Glob)>,
    is_for_dirs: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    Name,
    Ending,
    Whole,
}

impl Pattern {
    /// A relative pattern refers to the current directory at this call.
    pub(super) fn new(typed: &str) -> Self {
        let typed = typed.replace(MAIN_SEPARATOR, "/");
        let text = typed.trim_end_matches('/');
        let names: Vec<&str> = text.split('/').filter(|name| !matches!(*name, "" | ".")).collect();
        let path = names.join("/");
        // rsync's `/**.pem` matches at any depth, and the crate `glob` has one rule for all stars of a pattern.
        let has_deep_star = names.iter().any(|name| name.contains("**") && *name != "**");
        let require_literal_separator = text.starts_with('/') && !has_deep_star;
        let options = MatchOptions { require_literal_separator, ..MatchOptions::new() };
        let (form, glob) = if text.starts_with('/') || text.starts_with("./") {
            (Form::Whole, Glob::new(&path, options))
        } else if text.contains('/') {
            (Form::Ending, Glob::new(&format!("**/{path}"), options))
        } else {
            (Form::Name, Glob::new(&path, options))
        };
        let local = if form == Form::Name { None } else { split_at_real_dir(text, options) };
        Pattern { form, glob, local, is_for_dirs: typed.ends_with('/') }
    }

    /// `inner` is the entry's path in `root`, and is empty for the root itself.
    pub(super) fn matches(&self, root: &Root, inner: &Path, mut is_dir: impl FnMut() -> bool) -> bool {
        let named = root.name.join(inner);
        let is_root = inner.is_empty();
        let matches_in_root = match self.form {
            Form::Name | Form::Ending if is_root && !root.is_name_typed => false,
            Form::Name => named.file_name().is_some_and(|name| self.glob.matches(Path::new(name))),
            Form::Ending => self.glob.matches(&named),
            // For the folder `app`, `/app` means the entry of that name, such as the program that it builds.
            Form::Whole if is_root => self.glob.matches(&named) && !is_dir(),
            Form::Whole => self.glob.matches(inner) || self.glob.matches(&named),
        };
        (matches_in_root || self.matches_locally(root, inner)) && (!self.is_for_dirs || is_dir())
    }

    fn matches_locally(&self, root: &Root, inner: &Path) -> bool {
        let Some((dir, rest)) = &self.local else { return false };
        root.real_paths.iter().any(|real| match real.join(inner).strip_prefix(dir) {
            Ok(below) => !below.is_empty() && rest.matches(below),
            Err(_) => false,
        })
    }
}

/// Resolves the longest beginning of `pattern` that is a directory, without the last name.
fn split_at_real_dir(pattern: &str, options: MatchOptions) -> Option<(PathBuf, Glob)> {
    for (slash, _) in pattern.rmatch_indices('/') {
        let (dir, rest) = pattern.split_at(slash + 1);
        if let Ok(real) = real_path(dir) {
            return Some((real, Glob::new(rest, options)));
        }
    }
    Some((real_path(".").ok()?, Glob::new(pattern, options)))
}

/// A pattern with both meanings of its brackets. `*.[oa]` has a class of characters, but `[id].tsx` is the
/// name of a file.
#[derive(Debug)]
struct Glob {
    meanings: Vec<glob::Pattern>,
    options: MatchOptions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Brackets {
    Class,
    Literal,
}

impl Glob {
    fn new(text: &str, options: MatchOptions) -> Self {
        let text = normalize_name(text);
        let mut meanings = Vec::from([Brackets::Class, Brackets::Literal].map(|it| translate(&text, it)));
        meanings.dedup();
        // Only a class can be invalid, and its brackets are then literal.
        let meanings = meanings.iter().filter_map(|meaning| glob::Pattern::new(meaning).ok()).collect();
        Glob { meanings, options }
    }

    fn matches(&self, path: &Path) -> bool {
        let text = normalize_name(&path.to_string_lossy().replace(MAIN_SEPARATOR, "/"));
        self.meanings.iter().any(|pattern| pattern.matches_with(&text, self.options))
    }
}

/// Translates to the syntax of the crate `glob`, which has no backslash and no `[^…]`, and allows several stars
/// only as a whole name.
fn translate(text: &str, brackets: Brackets) -> String {
    let mut translated = String::new();
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' => {
                let literal = chars.next_if(|next| matches!(next, '*' | '?' | '[' | ']')).unwrap_or(c);
                translated += &glob::Pattern::escape(&literal.to_string());
            }
            '[' if brackets == Brackets::Literal => translated += "[[]",
            '[' if chars.next_if_eq(&'^').is_some() => translated += "[!",
            '*' => {
                let begins_name = translated.is_empty() || translated.ends_with('/');
                let is_repeated = chars.peek() == Some(&'*');
                while chars.next_if_eq(&'*').is_some() {}
                let is_any_depth = begins_name && is_repeated && chars.peek() == Some(&'/');
                translated += if is_any_depth { "**" } else { "*" };
            }
            _ => translated.push(c),
        }
    }
    translated
}
