//! The daemon's settings.
//!
//! Each setting is one field of [`Config`]. The field `on_member` is the flag `--on-member`, the environment variable
//! `CHINWAG_ON_MEMBER` and the key `on_member` in `config.toml`, in this order of precedence. Its doc comment is the help.

mod address;
mod amount;
mod args;
pub(crate) mod file;

pub use address::{GATEWAY_PORT, Listen, PORT, RendezvousDht};
pub use args::{DaemonArgs, InviteSource, Overrides, parse_invite};

use crate::store::data_dir::{self, DataDir};
use chinwag_api::runtime::Runtime;
use chinwag_api::{Failure, Kind};
use chinwag_base::tag::{self, TagError};
use chinwag_base::{Name, OverlayName, Tag, Tags};
use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The configuration of a daemon. A program that embeds one starts from [`Config::new`].
#[derive(Debug, Clone, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(default = "args::defaults", deny_unknown_fields)]
#[group(skip)]
pub struct Config {
    /// The member's name, kept for later starts on the same data [default: the host name]
    #[arg(long, value_name = "NAME", required = false)]
    pub name: Name,
    /// Listen at PORT, IP, IP:PORT (port 0: any free one) or a multiaddr; may be repeated [default: every interface, port
    /// 7171 or a free one]
    #[arg(long, value_name = "ADDR")]
    pub listen: Vec<Listen>,
    /// Let libp2p programs that are not members get blobs by Kademlia at IP, IP:PORT or a multiaddr; may be repeated
    /// [default: none; port 7172]
    #[arg(long, value_name = "ADDR", value_parser = Listen::parse_gateway)]
    #[serde(deserialize_with = "address::deserialize_gateway")]
    pub open: Vec<Listen>,
    /// Also announce an address that is forwarded to this machine: IP, IP:PORT or a multiaddr; may be repeated [default:
    /// none; the port of --listen, or 7171]
    #[arg(long, value_name = "ADDR", value_parser = Listen::parse_external)]
    #[serde(deserialize_with = "address::deserialize_external")]
    pub announce: Vec<Listen>,
    /// Find members on the local network by multicast DNS
    #[arg(long, default_value = "on")]
    pub mdns: bool,
    /// Relay for members that can't connect to each other
    #[arg(long, default_value = "on")]
    pub relay: bool,
    /// Ask the router to forward a port (PCP, NAT-PMP, UPnP) when a member has no direct connection
    #[arg(long, default_value = "on")]
    pub port_mapping: bool,
    /// Find members that have moved through a BitTorrent DHT: mainline for the public one, or HOST:PORT,… of bootstrap nodes
    /// [default: none]
    #[arg(long, value_name = "DHT")]
    pub rendezvous: Option<RendezvousDht>,
    /// The timing of failure detection
    #[arg(long, value_enum, value_name = "PROFILE", default_value_t)]
    pub profile: ProfileName,
    /// Tag this member, for example role=db,zone=a; adds to the tags in config.toml
    #[arg(long, value_name = "NAME=VALUE,…", value_parser = parse_tags, default_value = "", hide_default_value = true)]
    pub tags: Tags,
    /// Run this shell command when a member comes up, is suspected, goes down, leaves or changes
    #[arg(long, value_name = "COMMAND")]
    pub on_member: Option<String>,
    /// Create an overlay of this name first, unless the data directory already belongs to it
    #[arg(long, value_name = "OVERLAY")]
    pub init: Option<OverlayName>,
    /// Keep an invite in this file, renewed every half hour, for daemons that start with --join @FILE
    #[arg(long, value_name = "FILE")]
    pub invite_to: Option<PathBuf>,
    /// On TERM or Ctrl-C, leave the overlay permanently, like `chinwag leave`: for a container without a volume
    #[arg(long, default_value = "off")]
    pub leave_on_terminate: bool,
    /// Take a snapshot of all keys once a day, for `chinwag restore`
    #[arg(long, default_value = "on")]
    pub snapshots: bool,
    /// Keep this much history for offline members; one that lacks more gets a state transfer. K, M and G are powers of 1000;
    /// KiB, MiB and GiB of 1024
    #[arg(long, value_name = "BYTES", value_parser = amount::history_max, default_value = "32MiB")]
    #[serde(deserialize_with = "amount::deserialize_history_max")]
    pub history_max: usize,
    /// Write a checkpoint of the state after this many writes; more make the start slower, fewer the disk busier
    #[arg(long, value_name = "WRITES", value_parser = amount::checkpoint_every, default_value = "4096")]
    #[serde(deserialize_with = "amount::deserialize_checkpoint_every")]
    pub checkpoint_every: u64,
    /// The log level (error, warn, info, debug or trace), or a filter such as chinwag=debug,libp2p_swarm=info
    #[arg(long, value_name = "FILTER", default_value = "warn,chinwag=info")]
    pub log: String,
    /// The format of the log
    #[arg(long, value_enum, value_name = "FORMAT", default_value_t)]
    pub log_format: LogFormat,

    /// Accept `POST /v1/lab/cut`, which partitions this daemon from others. For `chinwag lab` only
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub lab: bool,
    /// Log values and generations, for tests that check a history. Never use it with real data
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub log_private: bool,
    /// The data directory.
    #[arg(skip)]
    #[serde(skip)]
    pub data: PathBuf,
    /// The invite with which to join an overlay first.
    #[arg(skip)]
    #[serde(skip)]
    pub join: Option<InviteSource>,
    /// The directory for the API's socket and for finding other local daemons. `None` disables both.
    #[arg(skip)]
    #[serde(skip)]
    pub runtime_dir: Option<PathBuf>,
}

/// The timing profile of the failure detector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProfileName {
    /// One wired network.
    Fast,
    /// Laptops on one network.
    #[default]
    Lan,
    /// Across the internet.
    Wan,
}

/// The format of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// One line of text per event.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

impl Config {
    /// The default configuration of a daemon called `name`, with the data directory `data`. It ignores the environment and
    /// `config.toml`, and has no runtime directory and so no API socket.
    pub fn new(data: impl Into<PathBuf>, name: Name) -> Self {
        Config { data: data.into(), name, ..args::defaults() }
    }

    /// Combines flags, environment, file and defaults.
    ///
    /// # Errors
    /// If the file is unreadable, has an unknown key or an invalid value, or if the invite is invalid.
    pub fn from_args(args: &DaemonArgs) -> Result<Self, Failure> {
        let data = args.data.clone().map_or_else(data_dir::default_dir, Ok)?;
        let default_name = DataDir::read_only(&data).last_name().unwrap_or_else(data_dir::default_name);
        let file = match &args.config {
            Some(path) => Some(file::read(path, &default_name)?.ok_or_else(|| {
                Failure::new(Kind::BadRequest, format!("there is no file {}", path.display()))
            })?),
            None => file::read(&data.join("config.toml"), &default_name)?,
        };
        let mut config = Config { data, ..file.unwrap_or_else(|| Config::new("", default_name)) };

        let mut tags = std::mem::take(&mut config.tags);
        args.settings.apply(&mut config);
        tags.append(&mut config.tags);
        tag::check(&tags).map_err(|e| Failure::new(Kind::BadRequest, e.to_string()))?;
        config.tags = tags;

        config.join = args.join.as_deref().map(InviteSource::parse).transpose()?;
        if config.join.is_some() && config.init.is_some() {
            return Err(Failure::new(Kind::BadRequest, "--join cannot be used with `init` in config.toml"));
        }
        config.announce.iter_mut().for_each(|address| address.default_port_from(&config.listen));
        config.on_member.take_if(|command| command.trim().is_empty());
        config.runtime_dir = Some(Runtime::of_user().path().to_owned());
        Ok(config)
    }

    /// The keys of the settings whose values differ in `other`.
    pub(crate) fn changed_keys(&self, other: &Config) -> Vec<String> {
        // Only a path that isn't UTF-8 fails to serialize.
        let [old, new] = [self, other].map(|config| serde_json::to_value(config).unwrap_or_default());
        let settings = old.as_object().into_iter().flatten();
        settings
            .filter(|(key, value)| new.get(key.as_str()) != Some(*value))
            .map(|(key, _)| key.clone())
            .collect()
    }
}

fn parse_tags(text: &str) -> Result<Tags, TagError> {
    text.split_terminator(',').map(|tag| tag.parse().map(|Tag { name, value }| (name, value))).collect()
}

#[cfg(test)]
mod tests;
