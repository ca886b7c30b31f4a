//! Extractors for the parts of a request. Unlike axum's own, they reject with the API's JSON errors.

use super::Api;
use super::budget::Body;
use super::caller::Caller;
use super::response::ApiError;
use crate::engine::State;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::Uri;
use axum::http::request::Parts;
use chinwag_api::json::plain;
use chinwag_api::{Failure, Kind, paths};
use serde::de::DeserializeOwned;
use std::sync::Arc;

const ESCAPE_RULE: &str =
    "`%` begins an escape of two hexadecimal digits, and the decoded bytes must be UTF-8";

pub(super) type Daemon = axum::extract::State<Arc<State>>;

pub(super) struct Query<T>(pub(super) T);

impl<T: DeserializeOwned> FromRequestParts<Api> for Query<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &Api) -> Result<Self, ApiError> {
        Ok(Query(parse_query(&parts.uri)?))
    }
}

pub(crate) fn parse_query<T: DeserializeOwned>(uri: &Uri) -> Result<T, Failure> {
    let query = axum::extract::Query::try_from_uri(uri);
    query.map(|query| query.0).map_err(|rejection| invalid_query(&rejection.body_text()))
}

/// Parses a query in steps, where one type can't describe it: a parameter may be repeated, or a flag decides
/// which other parameters are valid. A route takes those out, and then parses the rest like a [`Query`].
pub(super) struct QueryParser<'a> {
    /// Each remaining `name` or `name=value`, still percent-encoded.
    rest: Vec<&'a str>,
    /// The names that the route has asked for.
    taken: Vec<&'static str>,
}

impl<'a> QueryParser<'a> {
    pub(super) fn new(uri: &'a Uri) -> Self {
        QueryParser {
            rest: uri.query().unwrap_or_default().split_terminator('&').collect(),
            taken: Vec::new(),
        }
    }

    /// Removes each parameter with this name, and returns their values in order.
    pub(super) fn take_all(&mut self, name: &'static str) -> Result<Vec<String>, Failure> {
        self.taken.push(name);
        let mut values = Vec::new();
        for parameter in std::mem::take(&mut self.rest) {
            let (given, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            if given != name {
                self.rest.push(parameter);
                continue;
            }
            // In a query, unlike in a path, `+` stands for a space.
            let value = value.replace('+', " ");
            let Some(value) = paths::unescape(&value) else {
                return Err(invalid_query(&format!("{name}: {ESCAPE_RULE}")));
            };
            values.push(value.into_owned());
        }
        Ok(values)
    }

    /// Removes a flag, and returns whether it is on.
    pub(super) fn take_flag(&mut self, name: &'static str) -> Result<bool, Failure> {
        let Some(value) = self.take_all(name)?.pop() else { return Ok(false) };
        paths::parse_flag(&value).map_err(|why| invalid_query(&format!("{name}: {why}")))
    }

    /// Parses the remaining parameters, which are all optional.
    pub(super) fn finish<T: DeserializeOwned + Default>(self) -> Result<T, Failure> {
        if self.rest.is_empty() {
            return Ok(T::default());
        }

        let uri = Uri::try_from(format!("/?{}", self.rest.join("&")));
        let uri = uri.map_err(|error| invalid_query(&error.to_string()))?;
        // The error for an unknown parameter lists only those of `T`.
        parse_query(&uri).map_err(|failure| {
            failure.because(format!("this path also takes `{}`", self.taken.join("` and `")))
        })
    }
}

/// Rewrites axum's message without the names of Rust types.
fn invalid_query(message: &str) -> Failure {
    let message = message.rsplit("query string: ").next().unwrap_or_default();
    // The message starts with the parameter's name, which an "unknown field" error repeats.
    let why = match message.split_once(": ") {
        Some((_, unknown)) if unknown.starts_with("unknown field ") => plain(unknown),
        Some((name, rest)) if !name.contains(' ') => format!("`{name}`: {}", plain(rest)),
        _ => plain(message),
    };
    let why = why.replace("there is no field", "there is no parameter");
    Failure::new(Kind::BadRequest, "the query of this request is not valid").because(why)
}

/// The percent-decoded end of the path: a member's name, a key or a hash.
pub(super) struct Segment(pub(super) String);

impl FromRequestParts<Api> for Segment {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, ApiError> {
        let segment = axum::extract::Path::from_request_parts(parts, api).await;
        segment.map(|axum::extract::Path(segment)| Segment(segment)).map_err(|_| invalid_path().into())
    }
}

/// The error for a path with invalid percent-encoding.
pub(super) fn invalid_path() -> Failure {
    Failure::new(Kind::BadRequest, "the path is not valid").because(ESCAPE_RULE)
}

impl FromRequest<Api> for Body {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Api) -> Result<Self, ApiError> {
        let caller = Caller::of(api.server, request.extensions())?;
        Ok(caller.receive(request.into_body(), &api.requests).await?)
    }
}
