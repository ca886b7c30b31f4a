//! Formats keys as the lines of a `.env` file. [`dotenv`] has the rules.

use super::{Place, RenderedDocument};
use chinwag_api::dotenv::{self, Case, Reason, Source, Unfit};
use chinwag_api::{Cell, Failure, Kind};

pub(super) fn render(cells: &[Cell], prefix: &str, case: Case) -> Result<RenderedDocument, Failure> {
    let refuse = |unfit| refusal(unfit, "--format env");
    let mut writer = dotenv::Writer::default();
    let mut text = String::new();
    for cell in cells {
        for variable in dotenv::variables(cell, prefix, case).map_err(refuse)? {
            text += &writer.line(&variable).map_err(refuse)?;
        }
    }
    Ok(RenderedDocument { text, notes: writer.notes() })
}

/// The error for a key that doesn't fit `target`.
pub(crate) fn refusal(unfit: Unfit, target: &'static str) -> Failure {
    let Unfit { source, reason } = unfit;
    let Source::Key(key, field) = source else { return Failure::new(Kind::CheckFailed, reason.to_string()) };
    let place = Place { target, key: &key, field };
    match reason {
        Reason::Binary => place.binary(),
        Reason::TypeConflict => place.type_conflict(),
        Reason::Backtick | Reason::FurtherVariables | Reason::EscapeInLocale(_) => {
            place.refusal(reason.to_string()).hint("chinwag run PREFIX -- COMMAND    needs no quotes")
        }
        // Another name would not help these.
        Reason::Kind(_) | Reason::Nul => place.refusal(reason.to_string()).hint("a key outside this prefix"),
        _ => place.refusal(reason.to_string()).hint("another name, or a key outside this prefix"),
    }
}
