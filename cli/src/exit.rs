//! The ways in which a command ends early.

use chinwag_api::{Exit, Failure};

/// The reason why a command ends early.
#[derive(Debug, derive_more::From)]
pub(crate) enum Abort {
    Failure(Failure),
    /// The reader of the output has closed it, as in `chinwag keys | head`. This is no error.
    BrokenPipe,
}

impl From<std::io::Error> for Abort {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::BrokenPipe => Abort::BrokenPipe,
            // As for an input that can't be read: the daemon has refused nothing.
            _ => Abort::Failure(
                Failure::new(chinwag_api::Kind::BadRequest, "the output cannot be written")
                    .because(error.to_string()),
            ),
        }
    }
}

/// Runs a streaming command, and cancels it when the future `closed` reports that standard output was closed.
pub(crate) async fn until_output_closed(
    closed: impl Future<Output = ()>,
    command: impl Future<Output = Result<Exit, Abort>>,
) -> Result<Exit, Abort> {
    tokio::select! {
        biased;
        ended = command => ended,
        () = closed => Err(Abort::BrokenPipe),
    }
}
