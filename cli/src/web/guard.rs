//! Origin and token checks for each request.
//!
//! Any website can make a browser send requests to `127.0.0.1`, and any user of this machine can connect to
//! that address. To stop websites, `Host` must name this machine, which defeats DNS rebinding, and a `POST`
//! needs the page's own `Origin`. To stop both websites and other users, every request except for the page's
//! files needs the token.

use super::ErrorResponse;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use chinwag_api::{Failure, Kind, precondition};
use std::fmt;
use std::sync::Arc;

/// The access token: 128 random bits, which are only revealed in the printed URL.
pub(super) struct Token([u8; 16]);

impl Token {
    pub(super) fn random() -> Self {
        Token(rand::random())
    }

    /// Compares in constant time, so timing doesn't leak a matching prefix.
    fn matches(&self, guess: &str) -> bool {
        let token = self.to_string();
        let differ = token.bytes().zip(guess.bytes()).fold(0, |differ, (a, b)| differ | (a ^ b));
        token.len() == guess.len() && differ == 0
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        chinwag_base::hex::write(f, &self.0)
    }
}

/// Refuses requests that another website can cause.
pub(super) async fn origin(request: Request, next: Next) -> Response {
    let host = single_header(request.headers(), header::HOST).filter(|host| is_loopback_host(host));
    let Some(host) = host else {
        let failure = Failure::new(Kind::Refused, "this server is only for 127.0.0.1 and localhost")
            .because("the header Host names something else");
        return ErrorResponse { status: StatusCode::MISDIRECTED_REQUEST, failure }.into_response();
    };
    let is_safe = matches!(*request.method(), Method::GET | Method::HEAD);
    if !is_safe && single_header(request.headers(), header::ORIGIN) != Some(&format!("http://{host}")) {
        let failure = Failure::new(Kind::Permission, "another website must not change anything here");
        return ErrorResponse::from(failure).into_response();
    }
    next.run(request).await
}

/// Refuses requests without the token.
pub(super) async fn token(State(token): State<Arc<Token>>, request: Request, next: Next) -> Response {
    let bearer = single_header(request.headers(), header::AUTHORIZATION)
        .and_then(|value| value.strip_prefix("Bearer "));
    if !bearer.is_some_and(|guess| token.matches(guess)) {
        let failure = Failure::new(Kind::Permission, "this request has no valid token")
            .hint("open the whole address that chinwag printed, including the part after #");
        return ErrorResponse { status: StatusCode::UNAUTHORIZED, failure }.into_response();
    }
    next.run(request).await
}

/// Refuses a write with `If-Match` or a similar header, which no route would honour.
pub(super) async fn preconditions(request: Request, next: Next) -> Response {
    match precondition::refused_header(request.method().as_str(), |name| request.headers().contains_key(name))
    {
        Some(header) => ErrorResponse::from(precondition::failure(header)).into_response(),
        None => next.run(request).await,
    }
}

/// Returns a header's value if the header occurs exactly once.
fn single_header(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    let mut values = headers.get_all(name).iter();
    let value = values.next()?.to_str().ok()?;
    values.next().is_none().then_some(value)
}

/// Whether `Host` names this machine. Any port is accepted, because an SSH tunnel may change the port.
fn is_loopback_host(host: &str) -> bool {
    let (name, port) = host.split_once(':').unwrap_or((host, "80"));
    let is_port = port.bytes().all(|b| b.is_ascii_digit()) && port.parse::<u16>().is_ok();
    is_port && (name == "127.0.0.1" || name.eq_ignore_ascii_case("localhost"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_host_headers_are_accepted() {
        for host in ["127.0.0.1", "127.0.0.1:7180", "localhost:1", "LOCALHOST:65535"] {
            assert!(is_loopback_host(host), "{host}");
        }
        for host in [
            "",
            ":80",
            "evil.example",
            "evil.example:7180",
            "127.0.0.1.evil.example",
            "127.0.0.1:",
            "127.0.0.1:+1",
            "127.0.0.1:70000",
            "127.0.0.1:80:80",
            "127.0.0.2",
            "0.0.0.0:80",
            "[::1]:80",
            "localhost.",
            " localhost",
            "localhost:80@evil.example",
        ] {
            assert!(!is_loopback_host(host), "{host}");
        }
    }

    #[test]
    fn a_web_token_is_long_and_random_and_only_an_exact_guess_matches() {
        let token = Token::random();
        let other = Token::random();
        let text = token.to_string();
        assert_eq!(text.len(), 32);
        assert!(token.matches(&text) && !other.matches(&text));
        for wrong in ["", &text[..31], &format!("{text}0"), &text.replace(&text[..1], "x")] {
            assert!(!token.matches(wrong), "{wrong}");
        }
    }
}
