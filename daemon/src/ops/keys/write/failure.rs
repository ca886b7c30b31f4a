//! Converts the gossip protocol's write errors to the API's.

use crate::data_dir::disk;
use crate::roster::names::{key_as_arguments, key_as_pattern_arguments};
use chinwag_api::{Failure, Kind};
use chinwag_crdt::OpError;
use chinwag_gossip::WriteError;

/// Converts a write error to an API error, with its kind, the index of the failed operation, and hints.
pub(super) fn write_failure(error: WriteError) -> Failure {
    // The error of a batch wraps that of its operation, which the matches below need.
    let (op, error) = match error {
        WriteError::Op(error) => {
            let (index, error) = error.parts();
            (Some(index), WriteError::Op(error))
        }
        error => (None, error),
    };

    let message = match &error {
        // The content that the key has instead becomes a cause, below.
        WriteError::Op(OpError::Unmet { key, .. }) => format!("the condition on {key} is not met"),
        other => other.to_string(),
    };
    let kind = failure_kind(&error);
    let mut failure = Failure::new(kind, message);
    failure.op = op;

    match (kind, error) {
        (_, WriteError::Storage(why)) => failure.hint(disk::hint(why.kind())),
        (Kind::ConditionFailed, WriteError::Op(OpError::Unmet { key, found, version })) => {
            let failure = failure.because(found.to_string());
            match version {
                Some(version) => failure
                    .because(format!("its version is {version}"))
                    .hint(format!("chinwag get {} --siblings", key_as_arguments(&key))),
                None => failure,
            }
        }
        (Kind::Conflict, WriteError::Op(OpError::Conflict { key, .. })) => failure.hint(format!(
            "chinwag del {} --kind TYPE    deletes one of the types",
            key_as_pattern_arguments(&key)
        )),
        (_, WriteError::Op(OpError::WrongKind { key, is, wanted })) => failure
            .because(format!(
                "{} makes a {is}, {} a {wanted}",
                creating_command(is),
                creating_command(wanted)
            ))
            .hint("another key")
            .hint(format!("chinwag del {}    deletes the {is}", key_as_pattern_arguments(&key))),
        _ => failure,
    }
}

fn failure_kind(error: &WriteError) -> Kind {
    match error {
        WriteError::Op(op) => match op {
            OpError::WrongKind { .. } => Kind::WrongKind,
            OpError::Conflict { .. } => Kind::Conflict,
            OpError::NotLeasable { .. } => Kind::BadRequest,
            // Every removal is an `Op::IfPresent`.
            OpError::NoSuchKey { .. } | OpError::KindNotLive { .. } | OpError::NoSuchElement { .. } => {
                Kind::Internal
            }
            OpError::Overflow { .. } => Kind::Overflow,
            OpError::Unmet { .. } => Kind::ConditionFailed,
            _ => Kind::TooLarge,
        },
        WriteError::Leaving => Kind::Leaving,
        WriteError::Busy { .. } | WriteError::TooManyWaits { .. } | WriteError::RestartedTooOften => {
            Kind::Busy
        }
        WriteError::TooManyOps { .. } => Kind::TooLarge,
        WriteError::NoRole => Kind::NotMember,
        WriteError::Storage(_) | WriteError::UndoFailed => Kind::Storage,
    }
}

/// The command or flag that creates a value of this type.
fn creating_command(kind: chinwag_crdt::Kind) -> &'static str {
    use chinwag_crdt::Kind;
    match kind {
        Kind::Register => "`chinwag set`",
        Kind::Counter => "`chinwag incr`",
        Kind::Set => "`chinwag sadd`",
        Kind::Flag => "`chinwag set --flag`",
        Kind::Map => "`--field`",
    }
}
