//! The routes that read and write the replicated keys.
//!
//! All of them address a key in the same way. The rest of the path is the key, with its slashes, and the
//! query names a field of a map. So `/v1/keys/user/7?field=address&field=city` is the field `city` within the
//! field `address` of the key `user/7`.
//!
//! A *cell* is the content of a key or field, with its type and version. `?json` returns one instead of the
//! plain value, and `?values` lists them instead of the keys alone.

use super::budget::{self, Body};
use super::caller::Caller;
use super::extract::{Daemon, Query, QueryParser, Segment};
use super::response::{
    ApiResult, Json, LARGE_JSON_BYTES, content_type_of, json, offload, with_content_type, write_status,
};
use super::{Api, sse};
use crate::ops;
use crate::ops::keys::write::Batch;
use crate::ops::keys::{key_changes, read};
use crate::ops::monitoring::timeline;
use axum::Router;
use axum::http::Uri;
use axum::response::IntoResponse as _;
use axum::routing::{get, post};
use chinwag_api::{
    CellQuery, CellsQuery, DeleteRequest, Failure, ImportQuery, KeyQuery, KeyWriteQuery, KeysQuery, WriteOp,
    WriteRequest, paths,
};
use futures::TryStreamExt as _;

pub(super) fn routes() -> Router<Api> {
    Router::new()
        .route(paths::KEYS, get(list_keys))
        .route(&format!("{}/{{*key}}", paths::KEYS), get(get_key).put(put_key).delete(delete_key))
        .route(paths::WRITE, post(write))
        .route(paths::DELETE, post(delete))
        .route(paths::BARRIER, post(barrier))
        .route(paths::IMPORT, post(import))
        .route(paths::WATCH, get(sse::watch))
        .route(paths::WRITES, get(async |d: Daemon, Query(q)| json(timeline::latest_writes(&d, q).await)))
        .route(&format!("{}/{{*key}}", paths::TRACE), get(trace))
        .route(&format!("{}/{{*key}}", paths::ANSWERS), get(answers))
        .route(&format!("{}/{{*key}}", paths::PAST), get(past).delete(clear_past))
        .route(paths::PAST, get(async |d: Daemon, Query(q)| json(key_changes::list(&d, q).await)))
}

pub(super) async fn list_keys(daemon: Daemon, caller: Caller, uri: Uri) -> ApiResult {
    let mut query = QueryParser::new(&uri);
    if query.take_flag("values")? {
        let mut query: CellsQuery = query.finish()?;
        caller.check_pattern(query.pattern.as_deref())?;
        let _turn = caller.turn_to_read(&mut query.token, query.timeout_ms).await?;
        let page = read::cells(&daemon, query).await?;
        return Ok(offload(true, || Json(page).into_response()).await?);
    }

    let mut query: KeysQuery = query.finish()?;
    caller.check_pattern(query.pattern.as_deref())?;
    let _turn = caller.turn_to_read(&mut query.token, query.timeout_ms).await?;
    json(read::keys(&daemon, query).await)
}

pub(super) async fn get_key(daemon: Daemon, caller: Caller, Segment(key): Segment, uri: Uri) -> ApiResult {
    caller.check_key(&key)?;
    let mut query = QueryParser::new(&uri);
    let field = query.take_all("field")?;
    if query.take_flag("json")? {
        let mut query: CellQuery = query.finish()?;
        let _turn = caller.turn_to_read(&mut query.token, query.timeout_ms).await?;
        let cell = read::cell(&daemon, &key, &field, query).await.map_err(|why| caller.redact(why))?;
        let is_large = cell.content.bytes() > LARGE_JSON_BYTES;
        return Ok(offload(is_large, || Json(cell).into_response()).await?);
    }

    let mut query: KeyQuery = query.finish()?;
    let _turn = caller.turn_to_read(&mut query.token, query.timeout_ms).await?;
    let (value, losers) =
        read::plain_value(&daemon, &key, &field, query).await.map_err(|why| caller.redact(why))?;
    let mut response = with_content_type(content_type_of(value.as_bytes()), value.as_bytes().to_vec());
    if losers > 0 {
        // Of concurrent values the body has only the winner, so a header shows how many there are.
        response.headers_mut().insert("chinwag-conflict", (losers + 1).into());
    }
    Ok(response)
}

pub(super) async fn put_key(
    daemon: Daemon,
    caller: Caller,
    Segment(key): Segment,
    uri: Uri,
    body: Body,
) -> ApiResult {
    write_one(&daemon, &caller, WriteOp::Set { key, value: body.to_vec().into() }, &uri).await
}

pub(super) async fn delete_key(daemon: Daemon, caller: Caller, Segment(key): Segment, uri: Uri) -> ApiResult {
    write_one(&daemon, &caller, WriteOp::Del { key, kind: None }, &uri).await
}

/// Applies `op` with the field and the options in the query of `uri`.
async fn write_one(daemon: &Daemon, caller: &Caller, op: WriteOp, uri: &Uri) -> ApiResult {
    let mut query = QueryParser::new(uri);
    let field = query.take_all("field")?;
    let options: KeyWriteQuery = query.finish()?;
    commit(daemon, caller, Batch::new(options.into_request(op, field))?).await
}

async fn commit(daemon: &Daemon, caller: &Caller, batch: Batch) -> ApiResult {
    let reply = caller.write(daemon, batch).await?;
    Ok((write_status(reply.met), Json(reply)).into_response())
}

pub(super) async fn write(daemon: Daemon, caller: Caller, body: Body) -> ApiResult {
    let is_large = body.len() > LARGE_JSON_BYTES;
    // The closure returns the body, so that the body counts against the budget until the write has finished.
    let (batch, _body) =
        offload(is_large, || (WriteRequest::from_json(&body).and_then(Batch::new), body)).await?;
    commit(&daemon, &caller, batch?).await
}

async fn delete(daemon: Daemon, body: Body) -> ApiResult {
    let reply = ops::keys::write::delete(&daemon, DeleteRequest::from_json(&body)?, |_| true).await?;
    Ok(offload(true, || (write_status(reply.met), Json(reply)).into_response()).await?)
}

pub(super) async fn barrier(daemon: Daemon, caller: Caller) -> ApiResult {
    let wait = ops::keys::barrier::pass_for_removal(&daemon, None);
    json(match &caller {
        Caller::Socket => wait.await,
        Caller::Port(pass) => pass.share().run(0, wait).await,
    })
}

/// The body is a stream without a time limit, because it may come from a slow pipe.
async fn import(daemon: Daemon, Query(query): Query<ImportQuery>, body: axum::body::Body) -> ApiResult {
    let mut body = body.into_data_stream();
    let imported =
        ops::data::import::import(&daemon, query, (&mut body).map_err(budget::incomplete_body)).await;
    let imported = imported.inspect_err(|_| budget::discard(body))?;
    Ok(offload(true, || (write_status(imported.is_complete()), Json(imported)).into_response()).await?)
}

async fn answers(daemon: Daemon, Segment(key): Segment, uri: Uri) -> ApiResult {
    json(ops::keys::answers::ask_all(&daemon, &key, &only_field(&uri)?).await)
}

async fn trace(daemon: Daemon, Segment(key): Segment, uri: Uri) -> ApiResult {
    json(ops::keys::trace::trace(&daemon, &key, &only_field(&uri)?).await)
}

async fn past(daemon: Daemon, Segment(key): Segment, uri: Uri) -> ApiResult {
    json(ops::keys::past::list(&daemon, &key, &only_field(&uri)?).await)
}

async fn clear_past(daemon: Daemon, Segment(key): Segment, uri: Uri) -> ApiResult {
    json(ops::keys::past::clear(&daemon, &key, &only_field(&uri)?).await)
}

/// Returns the field that a query names, and refuses all other parameters. If they were ignored, a request
/// with a mistyped `field` would apply to the whole key.
fn only_field(uri: &Uri) -> Result<Vec<String>, Failure> {
    #[derive(Default, serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct NoOptions {}

    let mut query = QueryParser::new(uri);
    let field = query.take_all("field")?;
    query.finish::<NoOptions>()?;
    Ok(field)
}
