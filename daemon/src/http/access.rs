//! Access control of `--http`, except for chinwag's own routes: [`port`](super::port) guards those.
//!
//! | request | needs |
//! |---|---|
//! | a read other than of keys, on a loopback listener, whose `Host` is `localhost` or an IP address | nothing |
//! | every other read | the read token or the write token |
//! | every other method | the write token |
//!
//! Any local user can connect to a loopback port, and any website can make a browser send requests to it. A
//! website can't read the answers, because there are no CORS headers. DNS rebinding would get around that,
//! but leaves the website's name in `Host`.

use super::consul::{ConsulError, KV_PATH};
use super::extract::parse_query;
use super::pass::{Gate, bearer_token};
use crate::data_dir::TokenScope;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use chinwag_api::{Failure, Kind};
use chinwag_base::limits::HTTP_PARAMETERS_MAX;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

const FOREIGN_HOST: &str = "its header Host is neither localhost nor an IP address";

/// Middleware that answers 403 unless the request has the token that it needs, and 414 if it has too many
/// parameters.
pub(super) async fn guard(State(gate): State<Arc<Gate>>, mut request: Request, next: Next) -> Response {
    // The token may be a parameter, so the query is parsed for strangers too.
    if request.uri().query().is_some_and(|query| query.split('&').count() > HTTP_PARAMETERS_MAX) {
        let why = format!("a request has at most {HTTP_PARAMETERS_MAX} parameters");
        return (StatusCode::URI_TOO_LONG, why).into_response();
    }

    let is_loopback = gate.state().http_address().get().is_some_and(|address| address.ip().is_loopback());
    let needed = needed_scope(request.method(), request.uri().path(), request.headers(), is_loopback);
    let is_open_to_local_host =
        needed_scope(request.method(), request.uri().path(), &HeaderMap::new(), is_loopback).is_none();
    let query: Vec<(String, String)> = parse_query(request.uri()).unwrap_or_default();
    let parameter =
        |name: &str| query.iter().find(|(given, _)| given == name).map(|(_, value)| value.as_str());
    let token = token_in(request.headers()).or(parameter("token")).map(str::to_owned);
    let is_read = needed == Some(TokenScope::Read);
    let is_waiting_read = is_read && (parameter("index").is_some() || parameter("consistent").is_some());
    // A blocking query would keep this copy while it waits.
    drop(query);

    let Some(needed) = needed else { return next.run(request).await };
    let pass = match gate.admit(token.as_deref(), needed).await {
        Ok(pass) => pass,
        // A proxy may have set that header, and the same request works without the proxy.
        Err(mut failure) if is_open_to_local_host && failure.kind == Kind::Unauthorized => {
            failure.because.insert(0, FOREIGN_HOST.to_owned());
            return refuse(failure);
        }
        Err(failure) => return refuse(failure),
    };
    request.extensions_mut().insert(pass.clone());

    // A blocking query or a slow upload would otherwise keep its part of the budgets after a renewal.
    let response = tokio::select! {
        biased;
        response = next.run(request) => response,
        failure = pass.revoked() => return refuse(if is_read { failure } else { failure.after_write() }),
    };
    // The tokens may have been renewed since the last periodic check.
    if is_waiting_read && let Err(failure) = pass.check_token().await {
        return refuse(failure);
    }
    response
}

fn needed_scope(method: &Method, path: &str, headers: &HeaderMap, is_loopback: bool) -> Option<TokenScope> {
    if !matches!(*method, Method::GET | Method::HEAD) {
        return Some(TokenScope::Write);
    }
    // A request without `Host`, such as HAProxy's health check, is not from a browser.
    let has_local_host =
        headers.get_all(header::HOST).iter().all(|host| host.to_str().is_ok_and(needs_no_dns));
    let is_open = is_loopback && has_local_host && !path.starts_with(KV_PATH);
    (!is_open).then_some(TokenScope::Read)
}

/// Whether the value of `Host` is `localhost` or an IP address, with any port.
fn needs_no_dns(host: &str) -> bool {
    let name =
        host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(name, _)| name);
    match name.strip_circumfix('[', ']') {
        Some(ip) => ip.parse::<Ipv6Addr>().is_ok(),
        None => name.eq_ignore_ascii_case("localhost") || name.parse::<Ipv4Addr>().is_ok(),
    }
}

fn token_in(headers: &HeaderMap) -> Option<&str> {
    let consul_token = headers.get("x-consul-token").and_then(|token| token.to_str().ok());
    consul_token.filter(|token| !token.is_empty()).or_else(|| bearer_token(headers))
}

/// The response to a failed check of a pass.
fn refuse(why: Failure) -> Response {
    if !matches!(why.kind, Kind::Unauthorized | Kind::Permission) {
        return ConsulError::from(why).into_response();
    }
    // Consul's clients recognise the words "Permission denied".
    (StatusCode::FORBIDDEN, format!("Permission denied: {why}")).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_localhost_and_ip_addresses_are_safe_from_dns_rebinding() {
        for host in ["localhost", "LOCALHOST:8500", "127.0.0.1", "10.0.0.1:1", "[::1]", "[::1]:8500"] {
            assert!(needs_no_dns(host), "{host}");
        }
        for host in
            ["", "evil.example:8500", "127.0.0.1.evil.example", "localhost.", "localhost:1@evil", "[evil]"]
        {
            assert!(!needs_no_dns(host), "{host}");
        }
    }

    #[test]
    fn every_request_to_a_listener_beyond_loopback_needs_a_token() {
        let needed = |method, is_loopback| needed_scope(&method, "/metrics", &HeaderMap::new(), is_loopback);
        assert_eq!(needed(Method::GET, true), None);
        assert_eq!(needed(Method::GET, false), Some(TokenScope::Read));
        assert_eq!(needed(Method::POST, true), Some(TokenScope::Write));
    }
}
