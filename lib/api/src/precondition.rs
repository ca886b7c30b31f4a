//! The headers that every server of chinwag refuses on a write, because ignoring them would lose data.
//!
//! A conditional request (RFC 9110, section 13) would overwrite a value that the client wanted to keep: no
//! reply has an `ETag` or a `Last-Modified` to compare. A conditional write has a
//! [`Condition`](crate::write::Condition) in its body instead.
//!
//! With `Content-Range` or `Content-Encoding`, a fragment or compressed bytes would become the value.

use crate::{Failure, Kind, paths};

/// The headers of a conditional request.
pub const CONDITIONS: [&str; 3] = ["If-Match", "If-None-Match", "If-Unmodified-Since"];
const BODY_FORMS: [&str; 2] = ["Content-Range", "Content-Encoding"];

/// The header for which a request must be refused. `None` for a read, and for a write without such a header.
pub fn refused_header(method: &str, has_header: impl Fn(&str) -> bool) -> Option<&'static str> {
    let is_read = matches!(method, "GET" | "HEAD");
    CONDITIONS.into_iter().chain(BODY_FORMS).find(|header| !is_read && has_header(header))
}

/// The error for a write with this header.
pub fn failure(header: &str) -> Failure {
    let hint = match CONDITIONS.contains(&header) {
        true => format!("POST {}    its operations take a condition in `if`", paths::WRITE),
        false => "send the whole body in one request, uncompressed, and without that header".to_owned(),
    };
    Failure::new(Kind::BadRequest, format!("a write cannot have the header {header}"))
        .because("nothing was changed")
        .hint(hint)
}
