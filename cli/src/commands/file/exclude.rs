//! The messages about `--exclude` that `put` and `get` share.

use crate::render::output::{Output, Tone};
use crate::render::text;
use chinwag_api::{Failure, Kind};
use chinwag_base::key::printable;
use chinwag_folder::Exclusions;
use std::io;

/// The long help of the flag.
pub(super) const FORMS: &str = "As in tar and rsync, a pattern is a name at any depth (.env, '*.tmp'), the end of \
    a path (project/.env, '**/.env'), a path from the top of the folder (./.env), or an absolute path. \
    *, ? and [a-z] are wildcards, and a final slash matches only directories. \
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
