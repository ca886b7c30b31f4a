//! Settings: flag over environment over file over default. A name given by a flag is stored in the data directory, and comes
//! before the default.
//!
//! The file is TOML, `config.toml` in the data directory unless `--config` names another. An unknown key is an error with
//! its line, its column and the nearest name.

pub(crate) mod amount;

use crate::store::data_dir::{self, DataDir};
use chinwag_api::runtime::Runtime;
use chinwag_api::{Failure, Kind, text_file};
use chinwag_base::address::Network;
use chinwag_base::{Address, Invite, Name, OverlayName, Tag, Tags};
use clap::{Args, ValueEnum};
use serde::Deserialize;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// The port that a daemon of an overlay takes if it is free.
pub const PORT: u16 = 7171;

/// The default port of an open door.
pub const GATEWAY_PORT: u16 = 7172;

/// The flags of `chinwagd` and of `chinwag up`.
#[derive(Debug, Clone, Default, Args)]
pub struct DaemonArgs {
    /// Keep the daemon's data in this directory [default: $XDG_DATA_HOME/chinwag or ~/.local/share/chinwag]
    #[arg(long, value_name = "DIR", env = "CHINWAG_DATA")]
    pub data: Option<PathBuf>,
    /// The name of this daemon, also for later starts on the same data [default: the host's name]
    #[arg(long, value_name = "NAME")]
    pub name: Option<Name>,
    /// Listen here: PORT, IP, IP:PORT (port 0: any free one) or a multiaddr; may be repeated [default: every
    /// interface, port 7171 or a free one]
    #[arg(long, value_name = "ADDR")]
    pub listen: Vec<Listen>,
    /// Let libp2p programs that are not members get blobs by Kademlia, at this address: IP, IP:PORT (TCP and QUIC)
    /// or a multiaddr; may be repeated [default: none; port 7172]
    #[arg(long, value_name = "ADDR", env = "CHINWAG_OPEN", value_delimiter = ',')]
    pub open: Vec<Open>,
    /// Join an overlay first: an invite, or @FILE to wait for a file that holds one
    #[arg(long, value_name = "INVITE", env = "CHINWAG_JOIN", hide_env_values = true)]
    pub join: Option<String>,
    /// Tag this member, for example role=db; may be repeated [default: none]
    #[arg(long, value_name = "NAME=VALUE", env = "CHINWAG_TAGS", value_delimiter = ',')]
    pub tag: Vec<Tag>,
    /// Run this command when a member comes up, is suspected, goes down, leaves or changes [default: none]
    #[arg(long, value_name = "COMMAND", env = "CHINWAG_ON_MEMBER")]
    pub on_member: Option<String>,
    /// Find members on the local network by multicast DNS [default: on]
    #[arg(long, value_enum, value_name = "WHETHER", env = "CHINWAG_MDNS")]
    pub mdns: Option<Switch>,
    /// Take a snapshot of all keys once a day, for `chinwag restore` [default: on]
    #[arg(long, value_enum, value_name = "WHETHER", env = "CHINWAG_SNAPSHOTS")]
    pub snapshots: Option<Switch>,
    /// The same as --mdns off
    #[arg(long)]
    pub no_mdns: bool,
    /// Announce this address too, because it is forwarded to this machine: IP, IP:PORT or a multiaddr; may be repeated
    /// [default: none; the port of --listen, or 7171]
    #[arg(long, value_name = "ADDR", env = "CHINWAG_ANNOUNCE", value_delimiter = ',')]
    pub announce: Vec<Announce>,
    /// Don't relay for members that can't connect to each other
    #[arg(long)]
    pub no_relay: bool,
    /// Don't ask the router to forward a port (PCP, NAT-PMP, UPnP) when a member has no direct connection
    #[arg(long)]
    pub no_port_mapping: bool,
    /// Find members that have moved through the BitTorrent DHT: mainline for the public one, or HOST:PORT,… of nodes of
    /// another one [default: none]
    #[arg(long, value_name = "PLACE", env = "CHINWAG_MEET")]
    pub meet: Option<Meet>,
    /// On TERM or Ctrl-C, leave the overlay for good, as `chinwag leave` does: for a container without a volume
    #[arg(long, env = "CHINWAG_LEAVE_ON_TERMINATE")]
    pub leave_on_terminate: bool,
    /// Keep this much history for members that are away; a member that lacks more gets whole values [default: 32MiB]
    #[arg(long, value_name = "BYTES", env = "CHINWAG_HISTORY_MAX", value_parser = amount::history_max)]
    pub history_max: Option<usize>,
    /// Write a checkpoint of the state after this many writes; more make the start slower, fewer the disk busier
    /// [default: 4096]
    #[arg(long, value_name = "WRITES", env = "CHINWAG_CHECKPOINT_EVERY", value_parser = amount::checkpoint_every)]
    pub checkpoint_every: Option<u64>,
    /// Found an overlay of this name first, unless the data directory already belongs to it
    #[arg(long, value_name = "OVERLAY", env = "CHINWAG_INIT", conflicts_with = "join")]
    pub init: Option<OverlayName>,
    /// Keep an invite in this file, renewed every half hour, for daemons that start with --join @FILE
    #[arg(long, value_name = "FILE", env = "CHINWAG_INVITE_TO")]
    pub invite_to: Option<PathBuf>,
    /// How fast failures are detected
    #[arg(long, value_enum, value_name = "PROFILE")]
    pub profile: Option<ProfileName>,
    /// Read settings from this file [default: config.toml in the data directory]
    #[arg(long, value_name = "FILE", env = "CHINWAG_CONFIG")]
    pub config: Option<PathBuf>,
    /// Log from this level on: error, warn, info, debug or trace; or by a filter such as chinwag=debug,libp2p_swarm=info
    #[arg(long, value_name = "FILTER", env = "CHINWAG_LOG")]
    pub log: Option<String>,
    /// The format of the log
    #[arg(long, value_enum, value_name = "FORMAT", env = "CHINWAG_LOG_FORMAT")]
    pub log_format: Option<LogFormat>,
    /// Run in the background, unless the daemon already runs; the log goes to chinwagd.log in the data directory
    #[arg(long, short)]
    pub detach: bool,
    /// Leave when standard input ends, so that the daemon does not outlive the program that starts it
    #[arg(long, hide = true)]
    pub stop_on_stdin_close: bool,
    /// Accept `POST /v1/lab/cut`, which cuts this daemon off from others
    #[arg(long, hide = true)]
    pub lab: bool,
    /// Put values and generations into the log, for tests that check a history. Never use it with real data
    #[arg(long, hide = true)]
    pub log_private: bool,
}

/// How fast failures are detected, and how patient the detector is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum, Deserialize)]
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

/// On or off.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Switch {
    /// On.
    On,
    /// Off.
    Off,
}

/// The format of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// A line for people.
    #[default]
    Text,
    /// A JSON object a line.
    Json,
}

/// Where to listen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listen {
    /// TCP and QUIC on every interface, by IPv4 and IPv6.
    Port(u16),
    /// TCP and QUIC, on one port number.
    Both(SocketAddr),
    /// One transport.
    One(Address),
}

impl Listen {
    fn socket(self) -> SocketAddr {
        match self {
            Listen::Port(port) => SocketAddr::from(([0, 0, 0, 0], port)),
            Listen::Both(socket) | Listen::One(Address { socket, .. }) => socket,
        }
    }
}

impl FromStr for Listen {
    type Err = String;
    fn from_str(s: &str) -> Result<Self, String> {
        if let Some(listen) = at_an_ip(s, PORT) {
            return Ok(listen);
        }
        if let Ok(port) = s.trim_start_matches(':').parse::<u16>() {
            return Ok(Listen::Port(port));
        }
        Err("expected PORT, IP, IP:PORT or a multiaddr such as /ip4/127.0.0.1/tcp/7171".into())
    }
}

/// A place to listen that has an IP address, on `port` if it names none.
fn at_an_ip(s: &str, port: u16) -> Option<Listen> {
    let one = || s.parse().map(Listen::One).ok();
    let both = || s.parse().map(Listen::Both).ok();
    let ip = || s.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().ok();
    one().or_else(both).or_else(|| Some(Listen::Both(SocketAddr::new(ip()?, port))))
}

impl<'de> Deserialize<'de> for Listen {
    fn deserialize<D: serde::Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
    }
}

/// Where to open a gateway: as [`Listen`], but with another default port, and always with an IP address, so that no door opens
/// on every interface by accident.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Open(pub Listen);

impl FromStr for Open {
    type Err = String;
    fn from_str(s: &str) -> Result<Self, String> {
        at_an_ip(s, GATEWAY_PORT)
            .map(Open)
            .ok_or_else(|| "expected IP, IP:PORT or a multiaddr such as /ip4/127.0.0.1/tcp/7172".into())
    }
}

impl<'de> Deserialize<'de> for Open {
    fn deserialize<D: serde::Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
    }
}

/// An address that a router or a cloud forwards to this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Announce(pub Listen);

impl FromStr for Announce {
    type Err = String;
    fn from_str(s: &str) -> Result<Self, String> {
        let usable = at_an_ip(s, 0).filter(|at| Network::of(at.socket().ip()) < Network::Loopback);
        usable
            .map(Announce)
            .ok_or_else(|| "expected an IP address that other machines can dial, such as 203.0.113.10".into())
    }
}

impl Announce {
    /// The address, with the port of the first listener if it names none.
    fn with_port_of(mut self, listen: &[Listen]) -> Listen {
        let mut ports = [self.0].into_iter().chain(listen.iter().copied()).map(|at| at.socket().port());
        let port = ports.find(|port| *port != 0).unwrap_or(PORT);
        if let Listen::Both(socket) | Listen::One(Address { socket, .. }) = &mut self.0 {
            socket.set_port(port);
        }
        self.0
    }
}

impl<'de> Deserialize<'de> for Announce {
    fn deserialize<D: serde::Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
    }
}

/// The BitTorrent DHT that serves as a meeting place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Meet {
    /// The public one.
    Mainline,
    /// The one of these nodes, each as `HOST:PORT`.
    At(Vec<String>),
}

impl FromStr for Meet {
    type Err = String;
    fn from_str(s: &str) -> Result<Self, String> {
        let is_node = |node: &str| {
            node.split_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
        };
        match s {
            "mainline" => Ok(Meet::Mainline),
            _ if s.split(',').all(is_node) => Ok(Meet::At(s.split(',').map(Into::into).collect())),
            _ => {
                Err("expected mainline, or HOST:PORT of nodes of a BitTorrent DHT, separated by commas"
                    .into())
            }
        }
    }
}

impl<'de> Deserialize<'de> for Meet {
    fn deserialize<D: serde::Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
    }
}

/// Where an invite comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JoinBy {
    /// The invite itself.
    Invite(Invite),
    /// A file that holds one, or will hold one later.
    File(PathBuf),
}

/// All settings of a daemon, with their defaults filled in. Programs that embed a daemon begin with [`Config::new`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The data directory.
    pub data: PathBuf,
    /// The member's name.
    pub name: Name,
    /// Where to listen; empty means every interface, on [`PORT`], the last port or a free one. Without an overlay a
    /// daemon does not listen at all.
    pub listen: Vec<Listen>,
    /// Where to open a door for programs that are not members; empty means none. Without an overlay there is none either.
    pub open: Vec<Listen>,
    /// The overlay to join first.
    pub join: Option<JoinBy>,
    /// The overlay to found first, unless there is one.
    pub init: Option<OverlayName>,
    /// The file that holds an invite for other daemons.
    pub invite_to: Option<PathBuf>,
    /// How fast failures are detected.
    pub profile: ProfileName,
    /// The member's tags.
    pub tags: Tags,
    /// The shell command for each event of a member.
    pub on_member: Option<String>,
    /// Find members on the local network, and be found there. Nothing is sent without an overlay, or by a daemon that
    /// listens on loopback only.
    pub mdns: bool,
    /// Addresses that are forwarded to this machine.
    pub announce: Vec<Listen>,
    /// Relay for members that can't connect to each other.
    pub relay: bool,
    /// Ask the router for a port mapping when a member in another network has no direct connection.
    pub port_mapping: bool,
    /// Where to look for members that have moved.
    pub meet: Option<Meet>,
    /// Take a snapshot of all keys once a day.
    pub snapshots: bool,
    /// Leave the overlay for good when the process is terminated.
    pub leave_on_terminate: bool,
    /// Bytes of the log of writes that are kept for members that lack them.
    pub history_max: usize,
    /// Writes between two checkpoints of the state.
    pub checkpoint_every: u64,
    /// The runtime directory, for the API's socket and for other daemons of this machine; `None` is neither.
    pub runtime_dir: Option<PathBuf>,
    /// Whether the API may cut the daemon off from other members. Only the daemons of a lab allow it.
    pub lab: bool,
    /// Whether events have values and generations. For tests only.
    pub log_private: bool,
}

impl Config {
    /// A daemon in `data`, called `name`, with the defaults of everything else. It announces itself in no runtime
    /// directory and so has no API socket.
    pub fn new(data: impl Into<PathBuf>, name: Name) -> Self {
        let gossip = chinwag_gossip::Config::default();
        Config {
            data: data.into(),
            name,
            listen: Vec::new(),
            open: Vec::new(),
            join: None,
            init: None,
            invite_to: None,
            profile: ProfileName::default(),
            tags: Tags::new(),
            on_member: None,
            mdns: true,
            announce: Vec::new(),
            relay: true,
            port_mapping: true,
            meet: None,
            snapshots: true,
            leave_on_terminate: false,
            history_max: gossip.log_bytes_max,
            checkpoint_every: gossip.checkpoint_rows,
            runtime_dir: None,
            lab: false,
            log_private: false,
        }
    }

    /// The configuration that flags, environment and file make together, and how to log.
    ///
    /// # Errors
    /// A file that cannot be read, a key that is not known, a value of the wrong type, an invite that is none.
    pub fn from_args(args: &DaemonArgs) -> Result<(Self, Logging), Failure> {
        let data = match &args.data {
            Some(dir) => dir.clone(),
            None => data_dir::default_dir()?,
        };
        let file = match &args.config {
            Some(path) => File::read(path)?.ok_or_else(|| {
                Failure::new(Kind::BadRequest, format!("there is no file {}", path.display()))
            })?,
            None => File::read(&data.join("config.toml"))?.unwrap_or_default(),
        };
        let name = args.name.clone().or(file.name).or_else(|| DataDir::read_only(&data).last_name());
        let default = Config::new(data, name.unwrap_or_else(data_dir::default_name));
        let listen =
            Some(args.listen.clone()).filter(|listen| !listen.is_empty()).or(file.listen).unwrap_or_default();
        let open = Some(args.open.clone()).filter(|open| !open.is_empty()).or(file.open);
        let announce = Some(args.announce.clone()).filter(|announce| !announce.is_empty()).or(file.announce);
        let config = Config {
            listen: listen.clone(),
            open: open.unwrap_or_default().into_iter().map(|Open(listen)| listen).collect(),
            join: args.join.as_deref().map(JoinBy::parse).transpose()?,
            init: args.init.clone(),
            invite_to: args.invite_to.clone(),
            profile: args.profile.or(file.profile).unwrap_or_default(),
            tags: merge_tags(file.tags.unwrap_or_default(), &args.tag)?,
            on_member: args.on_member.clone().or(file.on_member).filter(|command| !command.trim().is_empty()),
            mdns: !args.no_mdns
                && args.mdns.map_or(file.mdns.unwrap_or(default.mdns), |mdns| mdns == Switch::On),
            announce: announce.unwrap_or_default().into_iter().map(|at| at.with_port_of(&listen)).collect(),
            relay: !args.no_relay && file.relay.unwrap_or(default.relay),
            port_mapping: !args.no_port_mapping && file.port_mapping.unwrap_or(default.port_mapping),
            meet: args.meet.clone().or(file.meet),
            snapshots: args
                .snapshots
                .map_or(file.snapshots.unwrap_or(true), |snapshots| snapshots == Switch::On),
            leave_on_terminate: args.leave_on_terminate || file.leave_on_terminate.unwrap_or(false),
            history_max: args.history_max.or(file.history_max).unwrap_or(default.history_max),
            checkpoint_every: args
                .checkpoint_every
                .or(file.checkpoint_every)
                .unwrap_or(default.checkpoint_every),
            runtime_dir: Some(Runtime::of_user().path().to_owned()),
            lab: args.lab,
            log_private: args.log_private,
            ..default
        };
        let logging = Logging {
            filter: args.log.clone().or(file.log).unwrap_or_else(|| "warn,chinwag=info".into()),
            format: args.log_format.or(file.log_format).unwrap_or_default(),
        };
        Ok((config, logging))
    }
}

/// The file's tags, overridden by those of flags or environment.
fn merge_tags(mut tags: Tags, more: &[Tag]) -> Result<Tags, Failure> {
    tags.extend(more.iter().map(|tag| (tag.name.clone(), tag.value.clone())));
    chinwag_base::tag::check(&tags).map_err(|e| Failure::new(Kind::BadRequest, e.to_string()))?;
    Ok(tags)
}

impl JoinBy {
    fn parse(text: &str) -> Result<Self, Failure> {
        match text.strip_prefix('@') {
            Some(file) => Ok(JoinBy::File(file.into())),
            None => Ok(JoinBy::Invite(parse_invite(text)?)),
        }
    }
}

/// Parses an invite.
///
/// # Errors
/// A usage error, which distinguishes a mistyped invite from other text.
pub fn parse_invite(text: &str) -> Result<Invite, Failure> {
    text.parse().map_err(|e: chinwag_base::InviteError| {
        let hint = match e {
            chinwag_base::InviteError::Version => "run the same version of chinwag on both machines",
            _ => "copy the whole token that `chinwag invite` printed on the other machine",
        };
        Failure::new(Kind::InviteMistyped, e.to_string()).hint(hint)
    })
}

/// What to log and how.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Logging {
    /// A filter in the language of tracing-subscriber.
    pub filter: String,
    /// The form.
    pub format: LogFormat,
}

/// `config.toml`.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct File {
    name: Option<Name>,
    listen: Option<Vec<Listen>>,
    open: Option<Vec<Open>>,
    profile: Option<ProfileName>,
    tags: Option<Tags>,
    on_member: Option<String>,
    mdns: Option<bool>,
    announce: Option<Vec<Announce>>,
    relay: Option<bool>,
    port_mapping: Option<bool>,
    meet: Option<Meet>,
    snapshots: Option<bool>,
    leave_on_terminate: Option<bool>,
    #[serde(default, deserialize_with = "amount::history_max_in_file")]
    history_max: Option<usize>,
    #[serde(default, deserialize_with = "amount::checkpoint_every_in_file")]
    checkpoint_every: Option<u64>,
    log: Option<String>,
    log_format: Option<LogFormat>,
}

impl File {
    fn read(path: &Path) -> Result<Option<Self>, Failure> {
        match text_file::read(path) {
            Ok(text) => Self::parse(&text, path).map(Some),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(Failure::new(Kind::BadRequest, format!("cannot read {}", path.display()))
                .because(e.to_string())),
        }
    }

    pub(crate) fn parse(text: &str, path: &Path) -> Result<Self, Failure> {
        toml::from_str(text).map_err(|error| {
            let at = error.span().map_or(0, |span| span.start);
            let (line, column) = line_and_column(text, at);
            let place = format!("{}:{line}:{column}", path.display());
            let message = error.message().lines().next().unwrap_or_default();
            let unknown = message.strip_prefix("unknown field `");
            let Some((key, known)) = unknown.and_then(|rest| rest.split_once("`, expected one of ")) else {
                return Failure::new(Kind::BadRequest, format!("{place}: {message}"));
            };
            let known = known.replace('`', "");
            let likeness = |name: &str| strsim::jaro_winkler(name, key);
            let nearest = known.split(", ").max_by(|a, b| likeness(a).total_cmp(&likeness(b)));
            let error = Failure::new(Kind::BadRequest, format!("{place}: there is no setting `{key}`"));
            match nearest.filter(|near| likeness(near) > 0.7) {
                Some(near) => error.hint(format!("{near} = …")),
                None => error.because(format!("settings are {known}")),
            }
        })
    }
}

fn line_and_column(text: &str, at: usize) -> (usize, usize) {
    let before = text.get(..at).unwrap_or(text);
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    (line, column)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<File, String> {
        File::parse(text, Path::new("c.toml")).map_err(|e| e.to_string())
    }

    /// The settings of a daemon on `dir` whose file has this text.
    fn configured(dir: &tempfile::TempDir, text: &str, args: DaemonArgs) -> Result<Config, String> {
        std::fs::write(dir.path().join("config.toml"), text).unwrap();
        let args = DaemonArgs { data: Some(dir.path().to_owned()), ..args };
        Config::from_args(&args).map(|(config, _)| config).map_err(|e| e.to_string())
    }

    #[test]
    fn an_announced_address_takes_the_listening_port_unless_it_has_one() {
        let port = |announce: &str, listen: &str| {
            announce.parse::<Announce>().unwrap().with_port_of(&[listen.parse().unwrap()]).socket().port()
        };
        assert_eq!(
            [port("203.0.113.10", "443"), port("203.0.113.10:80", "443"), port("203.0.113.10", "0")],
            [443, 80, PORT]
        );
        assert!(["example.org", "0.0.0.0", "127.0.0.1"].iter().all(|bad| bad.parse::<Announce>().is_err()));
    }

    #[test]
    fn a_file_sets_what_it_names() {
        let file =
            parse("name = 'ada'\nlisten = ['[::1]:0', '/ip4/127.0.0.1/tcp/7171']\nprofile = 'fast'").unwrap();
        assert_eq!(file.name.unwrap().as_str(), "ada");
        assert_eq!(file.profile, Some(ProfileName::Fast));
        assert_eq!(file.listen.unwrap().len(), 2);
        assert_eq!(parse(""), Ok(File::default()));
    }

    #[test]
    fn an_unknown_key_is_told_with_its_place_and_the_nearest_name() {
        let error = parse("name = 'ada'\n  lisen = ['127.0.0.1:0']\n").unwrap_err();
        assert!(error.starts_with("c.toml:2:3: there is no setting `lisen`"), "{error}");
        assert!(error.contains("try: listen"), "{error}");
        let error = parse("zzz = 1").unwrap_err();
        assert!(error.contains("settings are name, listen"), "{error}");
    }

    #[test]
    fn a_file_may_come_from_any_editor() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.toml");
        let name = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            File::read(&path).map(|file| file.unwrap().name.unwrap().to_string()).map_err(|e| e.to_string())
        };
        assert_eq!(name(b"\xef\xbb\xbfname = 'ada'\r\nmdns = false\r\n").as_deref(), Ok("ada"));
        assert_eq!(name(b"name = 'ada'").as_deref(), Ok("ada"), "no last newline");
        assert!(name(b"\xff\xfen\0").unwrap_err().contains("the file is UTF-16 text"));
    }

    #[test]
    fn a_wrong_value_is_told_with_its_place() {
        assert!(parse("profile = 'quick'").unwrap_err().starts_with("c.toml:1:11: unknown variant"));
        assert!(parse("name = 'a b'").unwrap_err().starts_with("c.toml:1:8: a name has"));
        assert!(parse("name = ").unwrap_err().starts_with("c.toml:1:8: "));
        assert!(parse("listen = ['nowhere']").unwrap_err().contains("expected PORT, IP"));
    }

    #[test]
    fn discovery_is_turned_off_by_flag_environment_or_file_in_this_order() {
        let dir = tempfile::tempdir().unwrap();
        let mdns = |text: &str, mdns, no_mdns| {
            configured(&dir, text, DaemonArgs { mdns, no_mdns, ..DaemonArgs::default() }).unwrap().mdns
        };
        assert!(mdns("", None, false));
        assert!(!mdns("mdns = false", None, false));
        assert!(mdns("mdns = false", Some(Switch::On), false));
        assert!(!mdns("mdns = true", Some(Switch::Off), false));
        assert!(!mdns("mdns = true", Some(Switch::On), true));
    }

    #[test]
    fn a_name_comes_from_flag_file_last_flag_or_host_in_this_order() {
        let dir = tempfile::tempdir().unwrap();
        let name = |text: &str, flag: Option<&str>| {
            let name = flag.map(|name| name.parse().unwrap());
            configured(&dir, text, DaemonArgs { name, ..DaemonArgs::default() }).unwrap().name
        };
        assert_eq!(name("", None), data_dir::default_name());
        DataDir::open(dir.path()).unwrap().save_name(&"cy".parse().unwrap());
        assert_eq!(name("", None).as_str(), "cy");
        assert_eq!(name("name = 'ada'", None).as_str(), "ada");
        assert_eq!(name("name = 'ada'", Some("bob")).as_str(), "bob");
    }

    #[test]
    fn tags_of_flags_take_the_place_of_those_of_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let tags = |text: &str, flags: &[&str]| {
            let tag = flags.iter().map(|flag| flag.parse().unwrap()).collect();
            configured(&dir, text, DaemonArgs { tag, ..DaemonArgs::default() }).map(|config| config.tags)
        };
        let of = |pairs: &[(&str, &str)]| Ok(pairs.iter().map(|(n, v)| ((*n).into(), (*v).into())).collect());
        let file = "[tags]\nrole = 'db'\nrack = '2'";
        assert_eq!(tags("", &[]), of(&[]));
        assert_eq!(tags(file, &["role=web", "zone=a"]), of(&[("rack", "2"), ("role", "web"), ("zone", "a")]));
        assert!(tags("[tags]\n'a b' = 'c'", &[]).unwrap_err().contains("a tag's name has"));
        assert!(tags("[tags]\nrole = 3", &[]).unwrap_err().contains("expected a string"));
    }

    #[test]
    fn a_door_is_opened_where_it_is_said() {
        let both = |s: &str| Open(Listen::Both(s.parse().unwrap()));
        assert_eq!("127.0.0.1:0".parse(), Ok(both("127.0.0.1:0")));
        assert_eq!("[::1]".parse(), Ok(both("[::1]:7172")));
        assert!(matches!("/ip4/0.0.0.0/tcp/1".parse(), Ok(Open(Listen::One(_)))));
        assert!("7172".parse::<Open>().is_err(), "a port alone would be every interface");
        assert_eq!(parse("open = ['127.0.0.1']").unwrap().open, Some(vec![both("127.0.0.1:7172")]));
        assert!(parse("open = ['7172']").unwrap_err().contains("expected IP, IP:PORT"));
    }

    #[test]
    fn addresses_to_listen_on() {
        let both = |s: &str| Listen::Both(s.parse().unwrap());
        assert_eq!("127.0.0.1:0".parse(), Ok(both("127.0.0.1:0")));
        assert_eq!("127.0.0.1".parse(), Ok(both("127.0.0.1:7171")));
        assert_eq!("::1".parse(), Ok(both("[::1]:7171")));
        assert_eq!("[::1]".parse(), Ok(both("[::1]:7171")));
        assert_eq!("9000".parse(), Ok(Listen::Port(9000)));
        assert!(matches!("/ip4/127.0.0.1/udp/1/quic-v1".parse(), Ok(Listen::One(_))));
        assert!("x".parse::<Listen>().is_err());
        assert!("127.0.0.1:99999".parse::<Listen>().is_err());
    }
}
