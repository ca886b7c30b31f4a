//! Errors in `CHINWAG_` variables, which name the variable: its value may come from a file that was written
//! long ago.

use super::path::check_expanded;
use chinwag_api::runtime::RUNTIME_DIR_ENV;
use chinwag_api::{Failure, Kind};
use chinwag_base::key::printable;
use clap::error::{ContextKind, ContextValue};
use std::env;
use std::error::Error as _;
use std::path::PathBuf;

/// Checks the variables that name a directory, because most commands have no flag whose parser would. To
/// ignore an empty one would select the user's own daemon, in a script that was meant for another.
///
/// # Errors
/// `bad_request`, with the variable's name.
pub fn check_directory_variables() -> Result<(), Failure> {
    for name in ["CHINWAG_DATA", RUNTIME_DIR_ENV] {
        let Some(path) = env::var_os(name).map(PathBuf::from) else { continue };
        if path.is_empty() {
            return Err(empty(name));
        }
        check_expanded(&path).map_err(|why| invalid(name, &why))?;
        // A daemon and its clients have different working directories.
        if name == RUNTIME_DIR_ENV && !path.is_absolute() {
            return Err(invalid(name, "expected an absolute path"));
        }
    }
    Ok(())
}

/// The error for a flag's value that clap has refused, if that value is in the flag's variable. clap's own
/// message names only the flag.
pub fn variable_failure(error: &clap::Error) -> Option<Failure> {
    let text_of = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        _ => None,
    };
    let flag = text_of(ContextKind::InvalidArg)?.strip_prefix("--")?.split([' ', '[']).next()?;
    let name = format!("CHINWAG_{}", flag.replace('-', "_").to_ascii_uppercase());
    let refused = text_of(ContextKind::InvalidValue)?;
    let value = env::var(&name).ok()?;
    if value != refused && !value.split(',').any(|item| item == refused) {
        return None;
    }

    Some(match (error.source(), error.get(ContextKind::ValidValue)) {
        _ if value.is_empty() => empty(&name),
        (Some(why), _) => invalid(&name, &why.to_string()),
        (None, Some(valid)) => invalid(&name, &format!("expected one of {valid}")),
        (None, None) => return None,
    })
}

fn empty(name: &str) -> Failure {
    Failure::new(Kind::BadRequest, format!("the variable {name} is empty"))
        .hint("give it a value, or unset it")
}

fn invalid(name: &str, why: &str) -> Failure {
    Failure::new(Kind::BadRequest, format!("invalid value in the variable {name}: {}", printable(why)))
}
