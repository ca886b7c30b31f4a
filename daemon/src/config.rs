//! The daemon's settings.
//!
//! Each setting is one field of [`Config`]. The field `on_member` is the flag `--on-member`, the environment
//! variable `CHINWAG_ON_MEMBER` and the key `on_member` in `config.toml`, in this order of precedence. Its
//! doc comment is the help. `chinwag config` and the flags of `chinwag up` derive from the same fields: see
//! [`Change`] and [`SettingFlags`].

mod address;
pub(crate) mod amount;
mod args;
mod bind_check;
mod change;
mod document;
mod edit;
pub(crate) mod file;
pub(crate) mod launch;
pub(crate) mod log_filter;
mod mail_folder;
mod origin;
mod path;
mod server_address;
mod variables;
mod word;

pub use address::{Announce, GATEWAY_PORT, Listen};
pub use amount::CheckpointInterval;
pub use args::{DaemonArgs, InviteSource, Overrides, parse_invite, setting_names};
pub use change::{Change, SettingFlags};
pub use chinwag_net::PORT;
pub use edit::{Edit, edit};
pub(crate) use mail_folder::MailFolder;
pub use mail_folder::prepare_mail_folder;
pub use origin::{Origin, file_path};
pub use path::{check_expanded, path_parser};
pub use server_address::ServerAddress;
pub use variables::{check_directory_variables, variable_failure};

use crate::data_dir;
use chinwag_api::runtime::Runtime;
use chinwag_api::{Failure, Kind, SettingSource};
use chinwag_base::tag::{self, TagError};
use chinwag_base::{HostAddress, Name, OverlayName, Tag, Tags};
use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

/// The heading in `chinwag daemon --help` of the settings for a start without a person, as in a container.
const UNATTENDED: &str = "Unattended start";
/// The heading in `chinwag daemon --help` of the settings that few daemons need.
const TUNING: &str = "Tuning";

/// The configuration of a daemon.
#[derive(Debug, Clone, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(default = "args::defaults", deny_unknown_fields)]
#[group(skip)]
pub struct Config {
    /// The member's name [default: the name under which it joined, at first the host name]
    #[arg(long, value_name = "NAME", required = false)]
    pub name: Name,
    /// Listen at PORT, IP, IP:PORT (port 0: any free one) or a multiaddr; may be repeated [default: every
    /// interface, port 7171 or a free one]
    #[arg(long, value_name = "ADDR")]
    pub listen: Vec<Listen>,
    /// Let libp2p programs that are not members get blobs by Kademlia at IP, IP:PORT or a multiaddr; may be
    /// repeated [default: none; port 7172]
    #[arg(long, value_name = "ADDR", value_parser = Listen::parse_gateway)]
    #[serde(deserialize_with = "address::deserialize_gateway")]
    pub open: Vec<Listen>,
    /// Serve metrics, services and keys to other programs by HTTP,
    /// at PORT (on 127.0.0.1) or IP:PORT [default: none]
    #[arg(long, value_name = "ADDR")]
    pub http: Option<ServerAddress>,
    /// Answer DNS queries for services and members, at PORT (on 127.0.0.1) or a private IP:PORT [default:
    /// none]
    #[arg(long, value_name = "ADDR", value_parser = ServerAddress::parse_dns)]
    #[serde(deserialize_with = "server_address::deserialize_dns")]
    pub dns: Option<ServerAddress>,
    /// Also announce an address that leads to this machine: an IP address or a DNS name, with or without
    /// :PORT, or a multiaddr; may be repeated [default: none; the port of --listen, or 7171]
    #[arg(long, value_name = "ADDR")]
    #[serde(deserialize_with = "address::deserialize_announce")]
    pub announce: Vec<Announce>,
    /// Find members on the local network by multicast DNS
    #[arg(long, default_value = "on")]
    #[serde(deserialize_with = "word::switch")]
    pub mdns: bool,
    /// Relay for members that can't connect to each other
    #[arg(long, default_value = "on")]
    #[serde(deserialize_with = "word::switch")]
    pub relay: bool,
    /// Ask the router to forward a port (PCP or NAT-PMP) when a member has no direct connection
    #[arg(long, default_value = "on")]
    #[serde(deserialize_with = "word::switch")]
    pub port_mapping: bool,
    /// Store at most this many bytes of files here, such as 20GiB; 0 stores none [default:
    /// a tenth of the disk]
    #[arg(long, value_name = "BYTES", value_parser = amount::bytes)]
    #[serde(
        serialize_with = "amount::serialize_optional_bytes",
        deserialize_with = "amount::deserialize_optional_bytes"
    )]
    pub storage_max: Option<usize>,
    /// The network is paid by the byte: accept no chunks of files, hand none off, and ping only every 20 s.
    /// Keys, and your own puts and gets, still work. But it takes about 30 s to notice that this machine is
    /// down or cut off, so ephemeral keys, services and `members --first` follow that much later
    #[arg(long, default_value = "off")]
    #[serde(deserialize_with = "word::switch")]
    pub metered: bool,
    /// Exchange letters through this folder, which `chinwag mail folder` has prepared [default: none]
    #[arg(long, value_name = "PATH", value_parser = path_parser())]
    pub mail_folder: Option<PathBuf>,
    /// Keep at most this many bytes of your own letters in that folder; a larger file moves in instalments
    #[arg(long, value_name = "BYTES", value_parser = amount::mail_max, default_value = "1GiB", help_heading = TUNING)]
    #[serde(serialize_with = "amount::serialize_bytes", deserialize_with = "amount::deserialize_mail_max")]
    pub mail_max: usize,
    /// The timing of failure detection
    #[arg(long, value_enum, value_name = "PROFILE", default_value_t, help_heading = TUNING)]
    #[serde(deserialize_with = "word::one_of")]
    pub profile: ProfileName,
    /// Tag this member, for example role=db,zone=a; adds to the tags in config.toml
    #[arg(long, value_name = "NAME=VALUE,…", value_parser = parse_tags, default_value = "", hide_default_value = true)]
    #[serde(deserialize_with = "deserialize_tags")]
    pub tags: Tags,
    /// Run this shell command when a member comes up, is suspected, goes down, leaves or changes
    #[arg(long, value_name = "COMMAND")]
    pub on_member: Option<String>,
    /// Create an overlay of this name first, unless the data directory already belongs to it
    #[arg(long, value_name = "OVERLAY", help_heading = UNATTENDED)]
    pub init: Option<OverlayName>,
    /// Keep an invite in this file, renewed every half hour, for daemons that start with --join @FILE
    #[arg(long, value_name = "FILE", value_parser = path_parser(), help_heading = UNATTENDED)]
    pub invite_to: Option<PathBuf>,
    /// On TERM or Ctrl-C, leave the overlay permanently, like `chinwag leave`:
    /// for a container without a volume
    #[arg(long, default_value = "off", help_heading = UNATTENDED)]
    #[serde(deserialize_with = "word::switch")]
    pub leave_on_terminate: bool,
    /// Take a snapshot of all keys once a day, for `chinwag data restore`
    #[arg(long, default_value = "on", help_heading = TUNING)]
    #[serde(deserialize_with = "word::switch")]
    pub snapshots: bool,
    /// Keep the earlier values of keys, for `chinwag history`; off erases them
    #[arg(long, default_value = "on", help_heading = TUNING)]
    #[serde(deserialize_with = "word::switch")]
    pub past: bool,
    /// Keep this many bytes of writes for offline members; one that has missed more gets a state transfer.
    /// K, M and G are powers of 1000; KiB, MiB and GiB of 1024
    #[arg(long, value_name = "BYTES", value_parser = amount::catch_up_max, default_value = "32MiB", help_heading = TUNING)]
    #[serde(
        alias = "history_max",
        serialize_with = "amount::serialize_bytes",
        deserialize_with = "amount::deserialize_catch_up_max"
    )]
    pub catch_up_max: usize,
    /// Write a checkpoint of the state after this many writes; more make the start slower,
    /// fewer the disk busier. auto is 4096 or more, by the size of the state
    #[arg(long, value_name = "WRITES", value_parser = amount::checkpoint_every, default_value = "auto", help_heading = TUNING)]
    #[serde(deserialize_with = "amount::deserialize_checkpoint_every")]
    pub checkpoint_every: CheckpointInterval,
    /// The log level (error, warn, info, debug or trace), or a filter such as
    /// chinwag=debug,libp2p_swarm=info. RUST_LOG is added to the default
    #[arg(long, value_name = "FILTER", value_parser = log_filter::check, default_value = "error,chinwag=info")]
    #[serde(deserialize_with = "log_filter::deserialize")]
    pub log: String,
    /// The format of the log
    #[arg(long, value_enum, value_name = "FORMAT", default_value_t, help_heading = TUNING)]
    #[serde(deserialize_with = "word::one_of")]
    pub log_format: LogFormat,

    /// Accept `POST /v1/lab/cut`, which partitions this daemon from others. For `chinwag lab` only
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub lab: bool,
    /// Log values and generations, for tests that check a history. Never use it with real data
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub log_private: bool,
    /// Use only this many observer rings and no full mesh, for tests in which a few dozen members have few
    /// connections
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub sparse_rings: Option<NonZeroUsize>,
    /// The size of Kademlia's k-buckets, for tests in which a few dozen members fill them
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub bucket_size: Option<NonZeroUsize>,
    /// Ignore what peers send about unknown members, for tests of a member list that stays incomplete
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub ignore_unknown_members: bool,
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
    /// The settings whose values come from `config.toml`.
    #[arg(skip)]
    #[serde(skip)]
    pub saved: BTreeSet<String>,
    /// The flags and the file from which these settings were read. `None` if a program has set them.
    #[arg(skip)]
    #[serde(skip)]
    pub origin: Option<Origin>,
}

/// The timing profile of the failure detector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum, Serialize)]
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// One line of text per event.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

impl Config {
    /// The default configuration of a daemon called `name`, with the data directory `data`.
    /// It ignores the environment and `config.toml`, and has no runtime directory and so no API socket.
    #[cfg(test)]
    pub(crate) fn new(data: impl Into<PathBuf>, name: Name) -> Self {
        Config { data: data.into(), name, ..args::defaults() }
    }

    /// Combines flags, environment, file and defaults.
    ///
    /// # Errors
    /// If another user could have written the data directory or the file. If the file is unreadable, has an
    /// unknown key or an invalid value, or if the invite is invalid.
    pub fn from_args(args: &DaemonArgs) -> Result<Self, Failure> {
        data_dir::check_writers(&args.data_dir()?)?;
        Config::load(args, file::read_checked)
    }

    /// As [`from_args`](Self::from_args), but also reads another user's settings, as `sudo chinwag config`
    /// does. No daemon may start with the result.
    pub fn inspect(args: &DaemonArgs) -> Result<Self, Failure> {
        Config::load(args, file::read)
    }

    fn load(args: &DaemonArgs, read: fn(&Path) -> Result<Option<String>, Failure>) -> Result<Self, Failure> {
        let data = args.data_dir()?;
        let path = file_path(&data, args.config.as_deref());
        let text = match read(&path)? {
            Some(text) => text,
            // Only the default file may be missing.
            None if args.config.is_some() => {
                return Err(Failure::new(Kind::BadRequest, format!("there is no file {}", path.display())));
            }
            None => String::new(),
        };

        let origin = Origin::new(args, &path, &text);
        let mut config = Config { data, ..file::parse(&text, &path)? };
        if origin.source("name") == SettingSource::Default {
            config.name = data_dir::default_name(&config.data);
        }
        // A relative path is resolved against the file's directory, because a daemon in the background has
        // another working directory.
        for (name, setting) in
            [("invite_to", &mut config.invite_to), ("mail_folder", &mut config.mail_folder)]
        {
            if let Some(setting) = setting {
                *setting = path.parent().unwrap_or(&path).join(&setting);
                check_expanded(setting).map_err(|why| file::invalid_value(name, &why))?;
            }
        }
        config.saved.extend(setting_names().into_iter().filter(|s| origin.source(s) == SettingSource::File));
        config.origin = Some(origin);

        // A flag replaces the file's value, except for the tags, which it adds to those of the file.
        let mut tags = std::mem::take(&mut config.tags);
        args.settings.apply(&mut config);
        tags.append(&mut config.tags);
        tag::check(&tags).map_err(|e| Failure::new(Kind::BadRequest, e.to_string()))?;
        config.tags = tags;

        config.join = match &args.join {
            Some(invite) => Some(InviteSource::parse(invite)?),
            None => None,
        };
        if config.join.is_some() && config.init.is_some() {
            return Err(Failure::new(Kind::BadRequest, "--join cannot be used with `init` in config.toml"));
        }

        address::check_announce(&config.announce).map_err(|why| file::invalid_value("announce", why))?;
        for address in &mut config.announce {
            address.default_port_from(&config.listen);
        }
        if config.on_member.as_ref().is_some_and(|command| command.trim().is_empty()) {
            config.on_member = None;
        }

        let runtime_dir = args.runtime_dir.clone().unwrap_or_else(|| Runtime::of_user().path().to_owned());
        config.runtime_dir = Some(runtime_dir);
        Ok(config)
    }

    /// The DNS name in `announce`.
    pub(crate) fn host(&self) -> Option<&HostAddress> {
        self.announce.iter().find_map(Announce::host)
    }
}

fn parse_tags(text: &str) -> Result<Tags, TagError> {
    text.split_terminator(',').map(|tag| tag.parse().map(|Tag { name, value }| (name, value))).collect()
}

fn deserialize_tags<'de, D: serde::Deserializer<'de>>(d: D) -> Result<Tags, D::Error> {
    let tags = Tags::deserialize(d)?;
    tag::check(&tags).map(|()| tags).map_err(serde::de::Error::custom)
}

#[cfg(test)]
mod tests;
