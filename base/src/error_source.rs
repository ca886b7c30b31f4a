//! The source of an error that can be cloned and compared.
//!
//! For example, the error "cannot create data" keeps the [`io::Error`] behind it, so that a program can check
//! its kind. An `io::Error` is neither `Clone` nor `Eq`, but the errors of the store and of the API are both.

use std::error::Error;
use std::io;
use std::sync::Arc;

/// The value for [`Error::source`]; none by default.
///
/// All sources are equal. The error that contains one also has its text, and that is compared instead.
#[derive(Debug, Clone, Default)]
pub struct ErrorSource(Option<Arc<dyn Error + Send + Sync>>);

impl ErrorSource {
    pub fn new(error: impl Error + Send + Sync + 'static) -> Self {
        ErrorSource(Some(Arc::new(error)))
    }

    pub fn get(&self) -> Option<&(dyn Error + 'static)> {
        Some(self.0.as_deref()?)
    }
}

impl PartialEq for ErrorSource {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ErrorSource {}

/// An error with the kind, the text and the system's code of a borrowed one.
pub fn copy_io_error(error: &io::Error) -> io::Error {
    match error.raw_os_error() {
        Some(code) => io::Error::from_raw_os_error(code),
        None => io::Error::new(error.kind(), error.to_string()),
    }
}
