//! Starts a node.

use super::{Error, ErrorKind, Node, Result};
use crate::config::{Config, DaemonArgs, InviteSource, parse_invite};
use crate::data_dir::overlay_of;
use crate::handle::Handle;
use chinwag_base::key::printable;
use std::fmt::Display;
use std::path::PathBuf;
use std::str::FromStr;

/// The settings of a node that is about to start; see [`Node::builder`].
///
/// All other settings come from `config.toml` in the data directory, as for `chinwag daemon`.
/// Environment variables are ignored.
#[must_use = "call `start`"]
pub struct Builder {
    data: PathBuf,
    name: Option<String>,
    overlay: Option<String>,
    invite: Option<String>,
    listen: Vec<String>,
    tags: Vec<(String, String)>,
    mdns: Option<bool>,
    port_mapping: Option<bool>,
    serves_api: bool,
}

impl Builder {
    pub(super) fn new(data: PathBuf) -> Self {
        Builder {
            data,
            name: None,
            overlay: None,
            invite: None,
            listen: Vec::new(),
            tags: Vec::new(),
            mdns: None,
            port_mapping: None,
            serves_api: false,
        }
    }

    /// The member's name. The default is the name under which it joined, and at first the host name.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Creates an overlay with this node as its admin, unless the data directory already belongs to an
    /// overlay of this name.
    pub fn create(mut self, overlay: impl Into<String>) -> Self {
        self.overlay = Some(overlay.into());
        self
    }

    /// Joins an overlay with an invite, unless the data directory already belongs to that overlay.
    ///
    /// The start returns when this node has the overlay's keys, or when none has arrived for ten seconds. In
    /// that case reads fail with [`ErrorKind::Inconclusive`] until they have.
    pub fn join(mut self, invite: impl Into<String>) -> Self {
        self.invite = Some(invite.into());
        self
    }

    /// Listens for other members at `PORT`, `IP`, `IP:PORT` or a multiaddr; port 0 is any free one. May be
    /// repeated. The default is every interface, with the port of the previous start, 7171 or a free one.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen.push(address.into());
        self
    }

    /// Adds a tag, which all members see in [`Node::members`].
    pub fn tag(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.tags.push((name.into(), value.into()));
        self
    }

    /// Whether the node announces itself on the local network by multicast DNS, and finds members there.
    /// It is on by default. Without it, the node dials only the addresses of its invite and of known members.
    pub fn mdns(mut self, is_on: bool) -> Self {
        self.mdns = Some(is_on);
        self
    }

    /// Whether the node asks the router to forward its port (PCP or NAT-PMP) when it has no direct
    /// connection to a member. It is on by default.
    pub fn port_mapping(mut self, is_on: bool) -> Self {
        self.port_mapping = Some(is_on);
        self
    }

    /// Also serves the HTTP API on a local socket, so that `chinwag -n NAME status` and the other commands
    /// reach this node.
    pub fn serve_api(mut self) -> Self {
        self.serves_api = true;
        self
    }

    /// Starts the node on the current tokio runtime, which needs its I/O and time drivers. The node keeps one
    /// of the runtime's blocking threads while it runs, and needs further ones for short tasks.
    ///
    /// Without [`create`](Self::create) and [`join`](Self::join), the node stays a member of the data
    /// directory's overlay. If there is none, reads and writes fail with [`ErrorKind::NoOverlay`] until
    /// [`Node::join`] has succeeded, and a watch waits.
    ///
    /// # Errors
    /// [`ErrorKind::BadRequest`] for an invalid setting, [`ErrorKind::Taken`] if another node uses the data
    /// directory or the port, [`ErrorKind::HasOverlay`] if the data directory belongs to another overlay, or
    /// the reason why the invite failed. Nothing is left running.
    pub async fn start(self) -> Result<Node> {
        let mut config = self.config()?;

        // A first join runs after the start, as `chinwag join` does,
        // because it then waits for the inviter's keys.
        let first_invite = self.invite.filter(|_| overlay_of(&self.data).is_none());
        if first_invite.is_some() {
            config.join = None;
        }
        let node = Node::new(Handle::start(config).await?);

        let opened = match first_invite {
            Some(invite) => node.join(invite).await,
            None => node.opened().await,
        };
        if let Err(error) = opened {
            node.stop().await;
            return Err(error);
        }
        Ok(node)
    }

    /// The settings of `config.toml`, overridden by those of this builder.
    fn config(&self) -> Result<Config> {
        let mut config =
            Config::from_args(&DaemonArgs { data: Some(self.data.clone()), ..DaemonArgs::default() })?;

        if let Some(name) = &self.name {
            config.name = parse("name", name)?;
        }
        match (&self.overlay, &self.invite) {
            (Some(_), Some(_)) => {
                return Err(Error::new(
                    ErrorKind::BadRequest,
                    "a node can't both create and join an overlay",
                ));
            }
            (Some(overlay), None) => config.init = Some(parse("overlay name", overlay)?),
            (None, Some(invite)) => {
                config.init = None;
                config.join = Some(InviteSource::Invite(parse_invite(invite)?));
            }
            (None, None) => {}
        }

        if !self.listen.is_empty() {
            config.saved.remove("listen");
            config.listen =
                self.listen.iter().map(|address| parse("address", address)).collect::<Result<_>>()?;
        }
        config.mdns = self.mdns.unwrap_or(config.mdns);
        config.port_mapping = self.port_mapping.unwrap_or(config.port_mapping);

        config.tags.extend(self.tags.iter().cloned());
        chinwag_base::tag::check(&config.tags)
            .map_err(|why| Error::new(ErrorKind::BadRequest, why.to_string()))?;

        if !self.serves_api {
            config.runtime_dir = None;
        }
        // A reload of the file would drop the settings of this builder.
        config.origin = None;
        Ok(config)
    }
}

fn parse<T: FromStr<Err: Display>>(what: &str, text: &str) -> Result<T> {
    text.parse().map_err(|why: T::Err| {
        Error::new(ErrorKind::BadRequest, format!("`{}` is not a valid {what}", printable(text)))
            .because(why.to_string())
    })
}
