//! Forwards the web page's requests to a daemon: a fixed list of reads.

use super::ErrorResponse;
use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::{Uri, header};
use axum::response::IntoResponse;
use axum::routing::get;
use chinwag_api::{Client, Failure, Kind, paths};
use std::future::Future;
use std::time::Duration;

/// The timeout for a daemon's reply. It is below the 3 s after which the page reports the daemon as
/// unresponsive.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The timeout for requests that query other members. The daemon itself waits up to 5 s for those members.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(6);
/// The size limit of a daemon's reply.
const REPLY_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The API paths whose `GET` requests are forwarded, because the web page needs them.
const FORWARDED_READ_PATHS: [&str; 10] = [
    paths::STATUS,
    paths::MEMBERS,
    paths::TIMELINE,
    paths::WRITES,
    paths::KEYS,
    paths::REACH,
    paths::SERVICES,
    paths::FILES,
    paths::DHT_POSITIONS,
    paths::DHT_RECORDS,
];
/// The forwarded read paths that are followed by a member's name or a hash, as in `/v1/explain/NAME`.
const FORWARDED_READ_PATHS_WITH_NAME: [&str; 3] = [paths::EXPLAIN, paths::DIFF, paths::DHT_FIND_BLOB];
/// The forwarded read paths that are followed by a key. A browser removes `.` and `..` from a path, even if
/// they are escaped, so the page sends `/v1/trace?key=KEY` for `/v1/trace/KEY`.
const FORWARDED_READ_PATHS_WITH_KEY: [&str; 3] = [paths::TRACE, paths::PAST, paths::DHT_FIND_CELL];
/// The forwarded paths that get [`MEMBERS_TIMEOUT`].
const PATHS_THAT_QUERY_MEMBERS: [&str; 5] =
    [paths::REACH, paths::TRACE, paths::FILES, paths::DHT_FIND_CELL, paths::DHT_FIND_BLOB];

/// The daemons that the page can ask.
pub(crate) trait Daemons: Clone + Send + Sync + 'static {
    /// Returns a client of the daemon that `?as=NAME` names, or of the page's default daemon.
    fn find(&self, name: Option<&str>) -> impl Future<Output = Result<Client, Failure>> + Send;
}

/// Builds the forwarded routes below `/v1/`.
/// Other API paths, such as `write`, `leave` or `invite`, are not forwarded.
pub(crate) fn proxy<D: Daemons>(daemons: D) -> Router {
    let mut router = Router::new();
    for path in FORWARDED_READ_PATHS.into_iter().chain(FORWARDED_READ_PATHS_WITH_KEY) {
        router = router.route(path, get(read::<D>));
    }
    for path in FORWARDED_READ_PATHS_WITH_NAME {
        router = router.route(&format!("{path}/{{*name}}"), get(read::<D>));
    }
    router.with_state(daemons)
}

async fn read<D: Daemons>(
    State(daemons): State<D>,
    RawQuery(query): RawQuery,
    uri: Uri,
) -> Result<impl IntoResponse, ErrorResponse> {
    let (name, query) = take_parameter(query.as_deref().unwrap_or_default(), "as")?;
    let target = daemon_target(uri.path(), &query)?;
    let waits = PATHS_THAT_QUERY_MEMBERS.iter().any(|path| uri.path().starts_with(path));
    let timeout = if waits { MEMBERS_TIMEOUT } else { ANSWER_TIMEOUT };
    let client = daemons.find(name.as_deref()).await?.with_timeout(timeout);
    let reply = client.forward(&target, REPLY_BYTES_MAX).await?;
    Ok(([(header::CONTENT_TYPE, "application/json")], reply))
}

/// The path and query that the daemon gets for those of the page.
fn daemon_target(path: &str, query: &str) -> Result<String, Failure> {
    let mut target = path.to_owned();
    let mut query = query.to_owned();
    if FORWARDED_READ_PATHS_WITH_KEY.contains(&path) {
        let (key, rest) = take_parameter(&query, "key")?;
        let key = key.ok_or_else(|| Failure::new(Kind::BadRequest, "this path needs `key` in its query"))?;
        target = format!("{path}/{}", paths::escape(&key));
        query = rest;
    }
    Ok(if query.is_empty() { target } else { format!("{target}?{query}") })
}

/// Splits a query into the value of the parameter `name`, and the remaining query.
fn take_parameter(query: &str, name: &str) -> Result<(Option<String>, String), Failure> {
    let mut value = None;
    let mut rest = Vec::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        match pair.split_once('=') {
            Some((given, escaped)) if given == name => {
                let invalid = || Failure::new(Kind::BadRequest, format!("`{name}` has an invalid escape"));
                value = Some(paths::unescape(escaped).ok_or_else(invalid)?.into_owned());
            }
            _ => rest.push(pair),
        }
    }
    Ok((value, rest.join("&")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_daemon_name_in_the_as_parameter_is_split_off_the_forwarded_query() {
        let split = |query| take_parameter(query, "as").unwrap();
        assert_eq!(split(""), (None, String::new()));
        assert_eq!(split("siblings&limit=3"), (None, "siblings&limit=3".into()));
        assert_eq!(split("limit=3&as=b%20c&after=x"), (Some("b c".into()), "limit=3&after=x".into()));
        assert!(take_parameter("as=%ff", "as").is_err());
    }

    #[test]
    fn a_key_moves_from_the_query_into_one_segment_of_the_path() {
        assert_eq!(daemon_target(paths::TRACE, "key=..").unwrap(), "/v1/trace/..");
        assert_eq!(daemon_target(paths::PAST, "key=../stop&field=a").unwrap(), "/v1/past/..%2Fstop?field=a");
        assert_eq!(daemon_target(paths::KEYS, "key=a").unwrap(), "/v1/keys?key=a");
        assert!(daemon_target(paths::PAST, "").is_err());
    }
}
