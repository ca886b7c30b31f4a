//! Helpers of the examples: members inside this program, and clients for their sockets.

use chinwag_api::Client;
use chinwag_daemon::config::InviteSource;
use chinwag_daemon::{Config, Daemon, Failure, Handle};
use std::path::Path;
use std::time::Duration;

/// Starts the member `name` with its data directory in `dir`. A new member joins the overlay of `inviter`, or creates
/// one.
pub(crate) async fn start(dir: &Path, name: &str, inviter: Option<&Handle>) -> Result<Handle, Failure> {
    let data = dir.join(name);
    let is_new = !data.join("overlay.toml").exists();
    let join = match inviter {
        Some(inviter) if is_new => {
            Some(InviteSource::Invite(inviter.invite(1, Duration::from_secs(60)).await?))
        }
        _ => None,
    };
    if is_new && join.is_none() {
        chinwag_daemon::init_overlay(
            &data,
            "demo".parse().expect("a name of an overlay, because it is one plain word"),
            true,
        )?;
    }
    let name = name.parse().expect("a member's name, because the examples have plain ones");
    let here = "127.0.0.1:0".parse().expect("loopback, any port, because that is what it says");
    let runtime_dir = Some(dir.join("run"));
    Daemon::start(Config { listen: vec![here], join, runtime_dir, ..Config::new(data, name) }).await
}

/// A client of the member `name` whose data directory is in `dir`, over its Unix socket.
#[allow(dead_code, reason = "not every example asks by the socket")]
pub(crate) fn client(dir: &Path, name: &str) -> Client {
    Client::new(dir.join("run").join(format!("{name}.sock")))
}
