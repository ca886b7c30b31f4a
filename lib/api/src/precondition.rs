//! HTTP's conditional requests (RFC 9110, section 13), which every server of chinwag refuses on a write.
//!
//! No reply has an `ETag` or a `Last-Modified` to compare. Ignoring the header would overwrite a value that
//! the client wanted to keep. A conditional write has a [`Condition`](crate::write::Condition) in its body
//! instead.

use crate::{Failure, Kind, paths};

const HEADERS: [&str; 3] = ["If-Match", "If-None-Match", "If-Unmodified-Since"];

/// The header for which a request must be refused. `None` for a read, and for a write without a precondition.
pub fn refused_header(method: &str, has_header: impl Fn(&str) -> bool) -> Option<&'static str> {
    let is_read = matches!(method, "GET" | "HEAD");
    HEADERS.into_iter().find(|header| !is_read && has_header(header))
}

/// The error for a write with this header.
pub fn failure(header: &str) -> Failure {
    Failure::new(Kind::BadRequest, format!("a write cannot have the header {header}"))
        .because("nothing was changed")
        .hint(format!("POST {}    its operations take a condition in `if`", paths::WRITE))
}
