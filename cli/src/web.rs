//! The web page: a small HTTP server on loopback, in front of daemons.
//!
//! The CLI serves the page, never a daemon, and only while the command runs. [`Server`] binds `127.0.0.1`.
//! [`guard`] refuses requests from other websites and from other users of the machine.
//! Accepted requests reach the page's files, the API paths that [`proxy`] allows, or a lab's own routes.
//!
//! A browser can't connect to the daemon's socket, and every user of the machine can reach a TCP port. If the
//! daemon served the page, that port would be open all day, for a page that is looked at for minutes.
//!
//! The page shows texts that other members have chosen, which may contain a script. So it inserts them only
//! as text nodes, and its content security policy allows only its own files. It has no framework and no build
//! step, so Cargo alone builds all of chinwag. `chinwag top` shows the same summary, so that is written in
//! Rust and in JavaScript, and both are tested with the same cases.

mod connections;
mod guard;
mod lab;
mod proxy;

pub(crate) use lab::{
    LabAction, LabControl, LabCutChange, LabProcess, LabState, LabValues, MemberValues, lab_routes,
};
pub(crate) use proxy::{Daemons, proxy};

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Router, middleware};
use chinwag_api::{Failure, Kind, Schema, to_json};
use guard::Token;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio::net::TcpListener;

/// The content security policy: only the page's own script and server.
/// Text from other members cannot become markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
                      trusted-types 'none'";

/// Files of `page/` with their text.
macro_rules! files {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("web/page/", $name)))),*] };
}

/// The files of the web page. They contain no overlay data, so they are served without a token.
const FILES: &[(&str, &str)] = files![
    "index.html",
    "app.css",
    "app.js",
    "calls.js",
    "dht.js",
    "draw.js",
    "files.js",
    "history.js",
    "id-space.js",
    "keys.js",
    "lab.js",
    "member.js",
    "moments.js",
    "overview.js",
    "phi.js",
    "reach.js",
    "server.js",
    "services.js",
    "strip.js",
    "text.js",
    "summary.js",
    "token.js",
    "view.js"
];

/// The web server's bound socket, and its access token.
pub(crate) struct Server {
    listener: TcpListener,
    address: SocketAddr,
    token: Arc<Token>,
}

impl Server {
    /// Binds `port` on `127.0.0.1`. Port 0 selects a free port.
    ///
    /// # Errors
    /// `taken` if the port is in use, or `permission` if the system refuses it.
    pub(crate) async fn bind(port: u16) -> Result<Self, Failure> {
        let failed = |error: io::Error| match chinwag_os::net::is_port_taken(&error) {
            true => {
                Failure::new(Kind::Taken, format!("port {port} of 127.0.0.1 is in use by another program"))
                    .hint("chinwag web    picks a free port")
            }
            false => Failure::new(Kind::Permission, format!("cannot listen on 127.0.0.1:{port}"))
                .because(error.to_string()),
        };
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        Ok(Server { listener, address, token: Arc::new(Token::random()) })
    }

    /// The page's address. The token is in the fragment, which a browser sends to no server.
    pub(crate) fn url(&self) -> String {
        format!("http://{}/#{}", self.address, self.token)
    }

    /// Serves the page and `routes` until the returned future is dropped.
    pub(crate) async fn serve(self, routes: Router) {
        connections::serve(self.listener, guarded_router(self.token, routes)).await;
    }
}

fn guarded_router(token: Arc<Token>, routes: Router) -> Router {
    let routes = routes
        .fallback(async || {
            ErrorResponse::from(Failure::new(Kind::NotFound, "the page's server has no such path"))
        })
        .method_not_allowed_fallback(async || {
            ErrorResponse::from(Failure::new(Kind::WrongMethod, "this path does not accept this method"))
        })
        .layer(middleware::from_fn(guard::preconditions))
        .layer(middleware::from_fn_with_state(token, guard::token));
    // Browsers ask for an icon without the page's token, and log each refusal.
    let mut files = Router::new().route("/favicon.ico", get(async || StatusCode::NO_CONTENT));
    for (name, text) in FILES {
        let path = if *name == "index.html" { "/".to_owned() } else { format!("/{name}") };
        files = files.route(&path, get(async || ([(header::CONTENT_TYPE, content_type(name))], *text)));
    }
    files
        .fallback_service(routes)
        .layer(middleware::from_fn(guard::origin))
        .layer(middleware::map_response(with_security_headers))
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        _ => "text/javascript; charset=utf-8",
    }
}

async fn with_security_headers(mut response: Response) -> Response {
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-store"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// A reply: one JSON object with its schema.
pub(crate) struct Reply<T>(pub(crate) T);

impl<T: Schema> IntoResponse for Reply<T> {
    fn into_response(self) -> Response {
        ([(header::CONTENT_TYPE, "application/json")], to_json(&self.0)).into_response()
    }
}

/// An error response (`chinwag.error/1`). The HTTP status follows from the error's kind,
/// unless an access check sets it.
pub(crate) struct ErrorResponse {
    status: StatusCode,
    failure: Failure,
}

impl From<Failure> for ErrorResponse {
    fn from(failure: Failure) -> Self {
        let status = StatusCode::from_u16(failure.kind.http_status());
        ErrorResponse { status: status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), failure }
    }
}

impl IntoResponse for ErrorResponse {
    fn into_response(self) -> Response {
        (self.status, Reply(self.failure)).into_response()
    }
}

#[cfg(test)]
mod tests;
