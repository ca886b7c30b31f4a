//! Extractors for the parts of a request. Unlike axum's own, they reject with the API's JSON errors.

use super::Api;
use super::budget::{self, Body};
use super::response::ApiError;
use crate::engine::State;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::Uri;
use axum::http::request::Parts;
use chinwag_api::json::plain;
use chinwag_api::{Failure, Kind};
use serde::de::DeserializeOwned;
use std::sync::Arc;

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
    Failure::new(Kind::BadRequest, "the path is not valid")
        .because("`%` begins an escape of two hexadecimal digits, and the decoded bytes must be UTF-8")
}

impl FromRequest<Api> for Body {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Api) -> Result<Self, ApiError> {
        Ok(budget::receive(request.into_body(), &api.requests).await?)
    }
}
