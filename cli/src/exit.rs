//! The ways in which a command ends early.

use chinwag_api::{Exit, Failure};

/// The reason why a command ends early.
#[derive(Debug)]
pub(crate) enum End {
    /// The command failed.
    Failure(Failure),
    /// The reader of the output has closed it, as in `chinwag keys | head`. This is no error.
    ReaderGone,
    /// A child process has reported the error already.
    Told(Exit),
}

impl From<Failure> for End {
    fn from(failure: Failure) -> Self {
        End::Failure(failure)
    }
}

impl From<std::io::Error> for End {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::BrokenPipe => End::ReaderGone,
            _ => End::Failure(
                Failure::new(chinwag_api::Kind::Permission, "the output cannot be written")
                    .because(error.to_string()),
            ),
        }
    }
}
