//! The routes of files. Their bodies are streams, so they don't count against the budgets for buffered
//! bodies.

use super::extract::{Daemon, Query, Segment};
use super::response::{ApiResult, json};
use super::{Api, budget};
use crate::ops::files::{self, Download, Put};
use axum::Router;
use axum::body::{Body, BodyDataStream};
use axum::http::{HeaderMap, header};
use axum::response::IntoResponse as _;
use axum::routing::{get, post};
use bytes::Bytes;
use chinwag_api::{Failure, FileGetQuery, FilePutQuery, FileStored, paths};
use futures::{StreamExt as _, stream};

pub(super) fn routes() -> Router<Api> {
    let file = format!("{}/{{name}}", paths::FILES);
    let versions = format!("{file}/versions");
    let restore = format!("{file}/restore");
    let remove = async |d: Daemon, Segment(name): Segment, Query(q)| json(files::remove(&d, &name, q).await);
    Router::new()
        .route(paths::FILES, get(async |d: Daemon, Query(q)| json(files::list(&d, q).await)))
        .route(&file, get(get_file).put(put_file).delete(remove))
        .route(&versions, get(async |d: Daemon, Segment(name)| json(files::versions(&d, &name).await)))
        .route(
            &restore,
            post(async |d: Daemon, Segment(name), Query(q)| json(files::restore(&d, &name, q).await)),
        )
}

async fn put_file(
    daemon: Daemon,
    Segment(name): Segment,
    Query(query): Query<FilePutQuery>,
    headers: HeaderMap,
    body: Body,
) -> ApiResult {
    let len: Option<u64> =
        headers.get(header::CONTENT_LENGTH).and_then(|len| len.to_str().ok()?.parse().ok());
    let mut body = body.into_data_stream();
    let stored = store(&daemon, &name, query, len, &mut body).await;
    if stored.is_err() {
        budget::discard(body);
    }
    json(stored)
}

/// The body has no time limit, because it may come from a slow pipe.
async fn store(
    daemon: &Daemon,
    name: &str,
    query: FilePutQuery,
    len: Option<u64>,
    body: &mut BodyDataStream,
) -> Result<FileStored, Failure> {
    let mut put = Put::begin(daemon, name, query).await?;
    put.check_room(len.or(query.expected_bytes)).await?;
    while let Some(bytes) = body.next().await {
        let bytes = bytes.map_err(budget::incomplete_body)?;
        put.write(&bytes).await?;
    }
    put.finish().await
}

/// A failure of the first chunk is an error reply. A later one breaks off the body, and a request from that
/// offset gets the reason.
async fn get_file(daemon: Daemon, Segment(name): Segment, Query(query): Query<FileGetQuery>) -> ApiResult {
    let mut download = files::get(&daemon, &name, query).await?;
    let length = download.total_bytes().to_string();
    let first = download.next().await?;
    let body = stream::iter(first.map(Ok)).chain(stream::try_unfold(download, next_piece));
    let headers =
        [(header::CONTENT_TYPE, "application/octet-stream".to_owned()), (header::CONTENT_LENGTH, length)];
    Ok((headers, Body::from_stream(body)).into_response())
}

async fn next_piece(mut download: Download) -> Result<Option<(Bytes, Download)>, Failure> {
    let piece = download.next().await;
    if piece.is_err() {
        // hyper discards its buffer when a body fails, and writes it out while a body is pending.
        tokio::task::yield_now().await;
    }
    Ok(piece?.map(|bytes| (bytes, download)))
}
