//! Starts one chinwag daemon in this process, through the library.

use anyhow::Result;
use chinwag_daemon::library::{Builder, Node};
use std::net::IpAddr;
use std::path::Path;

/// Starts a daemon that joins with an invite.
pub(crate) async fn join(ip: IpAddr, data: &Path, name: &str, invite: &str) -> Result<Node> {
    Ok(builder(ip, data, name).join(invite).start().await?)
}

/// A daemon that listens on TCP at `ip`, which is an IPv4 address.
pub(crate) fn builder(ip: IpAddr, data: &Path, name: &str) -> Builder {
    Node::builder(data).name(name).listen(format!("/ip4/{ip}/tcp/0"))
}
