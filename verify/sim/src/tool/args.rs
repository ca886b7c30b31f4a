//! Command-line flags. Their doc comments are the help text.

use chinwag_membership::Profile;
use chinwag_sim::plan::{HOSTS_MAX, MailCarrier, Transport};
use chinwag_sim::swarm::Overrides;
use clap::Parser;
use std::path::PathBuf;

/// Runs complete chinwag overlays in virtual time, each from one seed
///
/// Each seed draws an overlay, its network, clients and faults. Every host runs the daemon's own node, and
/// checkers read every event: no acknowledged write is lost, no deleted value returns, counters are exact,
/// replicas converge after faults, no live member is declared down, every crash is detected, every bound
/// holds. Exit status: 0 if all seeds passed, 1 if any failed, 2 for invalid arguments.
#[derive(Debug, Parser)]
#[command(name = "chinwag-sim", version)]
pub(crate) struct Args {
    /// The seed, or the first of several
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) seed: u64,
    /// Run this many seeds, one after the other
    #[arg(long, value_name = "N")]
    pub(crate) seeds: Option<u64>,
    /// Number of hosts, instead of the seed's choice
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(HOSTS_MAX)))]
    pub(crate) nodes: Option<u32>,
    /// Packet loss: 5% or 0.05
    #[arg(long, value_name = "FRACTION", value_parser = share)]
    pub(crate) loss: Option<f64>,
    /// One partition of this length, with half of the hosts on each side, and no other fault
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) partition: Option<u64>,
    /// Number of writes
    #[arg(long, value_name = "N")]
    pub(crate) writes: Option<u32>,
    /// Duration of faults and client operations: 30s, 5m
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) duration: Option<u64>,
    /// Timings of the failure detector: fast, lan or wan
    #[arg(long, value_name = "NAME", value_parser = profile)]
    pub(crate) profile: Option<Profile>,
    /// Transport of the lanes: tcp, quic or datagrams
    #[arg(long, value_name = "NAME", value_parser = transport)]
    pub(crate) transport: Option<Transport>,
    /// No faults except those requested by other flags, and a network with latency only
    #[arg(long)]
    pub(crate) quiet: bool,
    /// Whether hosts are shut down, sleep for weeks, leave and join, instead of the seed's choice
    #[arg(long, value_name = "BOOL")]
    pub(crate) laptops: Option<bool>,
    /// Let the clients put, remove and restore files, on a few hosts; --writes counts these operations
    #[arg(long, conflicts_with_all = ["partition", "laptops"])]
    pub(crate) files: bool,
    /// Draw only households: a server, and laptops that sleep, stop, move and need it as their relay
    #[arg(long, conflicts_with_all = ["nodes", "loss", "partition", "writes", "duration", "profile", "transport", "quiet", "laptops", "files"])]
    pub(crate) households: bool,
    /// Draw only households whose laptops are never awake together, with or without a server
    #[arg(long, conflicts_with_all = ["nodes", "loss", "partition", "writes", "duration", "profile", "transport", "quiet", "laptops", "files", "households"])]
    pub(crate) shifts: bool,
    /// Draw only laptops behind routers, whose relay servers restart, freeze and lie
    #[arg(long, conflicts_with_all = ["nodes", "loss", "partition", "writes", "duration", "profile", "transport", "quiet", "laptops", "files", "households", "shifts"])]
    pub(crate) relays: bool,
    /// Draw only laptops that are never awake together, with a faulty carrier of mail: relay or folder
    #[arg(long, value_name = "CARRIER", value_parser = carrier, conflicts_with_all = ["nodes", "loss", "partition", "writes", "duration", "profile", "transport", "quiet", "laptops", "households", "shifts", "relays"])]
    pub(crate) mail: Option<MailCarrier>,
    /// Run the plan in this TOML file instead of drawing one
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seed", "seeds", "nodes", "loss", "partition", "writes", "duration", "profile", "transport", "quiet", "laptops", "files", "households", "shifts", "relays", "mail"])]
    pub(crate) scenario: Option<PathBuf>,
    /// Write the plan of the first seed to this TOML file, without running it
    #[arg(long, value_name = "FILE")]
    pub(crate) save: Option<PathBuf>,
    /// Print every frame, event and fault as text
    #[arg(long, conflicts_with = "json")]
    pub(crate) trace: bool,
    /// Reduce the plan of the first failing seed as far as possible, and write it to shrunk-SEED.toml
    #[arg(long)]
    pub(crate) shrink: bool,
    /// Run every Nth seed twice and compare the event hashes; 0 to disable
    #[arg(long, value_name = "N", default_value_t = 10)]
    pub(crate) twice_every: u64,
    /// Number of threads, each running one seed at a time [default: number of cores]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,
    /// Print one JSON object instead of a report
    #[arg(long)]
    pub(crate) json: bool,
    /// Write plots of the first seed's run to this folder, as SVG
    #[arg(long, value_name = "DIR")]
    pub(crate) plot: Option<PathBuf>,
    /// Play these scenario files (prose, commands, ----, trace) and compare the output
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["scenario", "seeds", "save", "shrink", "plot"])]
    pub(crate) script: Vec<PathBuf>,
    /// Update the expected output in the scenario files instead of comparing it
    #[arg(long, requires = "script")]
    pub(crate) bless: bool,
}

impl Args {
    /// The plan properties that the flags set, instead of letting the seed draw them.
    pub(crate) fn overrides(&self) -> Overrides {
        Overrides {
            hosts: self.nodes,
            loss: self.loss,
            partition_ms: self.partition,
            writes: self.writes,
            duration_ms: self.duration,
            profile: self.profile,
            transport: self.transport,
            quiet: self.quiet,
            laptops: self.laptops,
            files: self.files,
            households: self.households,
            shifts: self.shifts,
            relays: self.relays,
            mail: self.mail,
        }
    }

    /// The flags that repeat the run of a seed.
    pub(crate) fn replay_flags(&self, seed: u64) -> String {
        let mut words = vec![format!("--seed {seed}")];
        words.extend(self.nodes.map(|n| format!("--nodes {n}")));
        words.extend(self.loss.map(|share| format!("--loss {share}")));
        words.extend(self.partition.map(|ms| format!("--partition {ms}ms")));
        words.extend(self.writes.map(|n| format!("--writes {n}")));
        words.extend(self.duration.map(|ms| format!("--duration {ms}ms")));
        words.extend(self.profile.map(|profile| format!("--profile {profile:?}").to_lowercase()));
        words.extend(self.transport.map(|transport| format!("--transport {transport:?}").to_lowercase()));
        words.extend(self.quiet.then(|| "--quiet".to_owned()));
        words.extend(self.laptops.map(|laptops| format!("--laptops {laptops}")));
        words.extend(self.files.then(|| "--files".to_owned()));
        words.extend(self.households.then(|| "--households".to_owned()));
        words.extend(self.shifts.then(|| "--shifts".to_owned()));
        words.extend(self.relays.then(|| "--relays".to_owned()));
        words.extend(self.mail.map(|carrier| format!("--mail {carrier:?}").to_lowercase()));
        format!("cargo run --release -p chinwag-sim -- {} --trace", words.join(" "))
    }
}

fn share(text: &str) -> Result<f64, String> {
    let invalid = || format!("`{text}` is not a fraction; expected 5% or 0.05, at most 95%");
    let share = match text.strip_suffix('%') {
        Some(percent) => percent.trim().parse::<f64>().map_err(|_| invalid())? / 100.0,
        None => text.parse().map_err(|_| invalid())?,
    };
    if (0.0..=0.95).contains(&share) { Ok(share) } else { Err(invalid()) }
}

/// Parses a time into milliseconds.
fn time(text: &str) -> Result<u64, String> {
    let parsed: jiff::SignedDuration =
        text.parse().map_err(|_| format!("`{text}` is not a duration; expected 30s or 5m"))?;
    u64::try_from(parsed.as_millis()).map_err(|_| format!("`{text}` is negative"))
}

/// Parses a duration of at least one second.
fn duration(text: &str) -> Result<u64, String> {
    match time(text)? {
        ms if ms < 1_000 => Err(format!("`{text}` is too short; expected at least 1s")),
        ms => Ok(ms),
    }
}

fn profile(text: &str) -> Result<Profile, String> {
    match text {
        "fast" => Ok(Profile::Fast),
        "lan" => Ok(Profile::Lan),
        "wan" => Ok(Profile::Wan),
        _ => Err("fast, lan or wan".to_owned()),
    }
}

fn carrier(text: &str) -> Result<MailCarrier, String> {
    match text {
        "relay" => Ok(MailCarrier::Relay),
        "folder" => Ok(MailCarrier::Folder),
        _ => Err("relay or folder".to_owned()),
    }
}

fn transport(text: &str) -> Result<Transport, String> {
    match text {
        "tcp" => Ok(Transport::Tcp),
        "quic" => Ok(Transport::Quic),
        "datagrams" => Ok(Transport::Datagrams),
        _ => Err("tcp, quic or datagrams".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_flag_definitions_are_consistent() {
        Args::command().debug_assert();
    }

    #[test]
    fn percentages_and_durations_are_parsed() {
        assert_eq!(share("5%"), Ok(0.05));
        assert_eq!(share("0.2"), Ok(0.2));
        assert!(share("120%").is_err() && share("-1%").is_err() && share("few").is_err());
        assert_eq!(time("30s"), Ok(30_000));
        assert_eq!(time("250ms"), Ok(250));
        assert!(time("-1s").is_err() && time("30").is_err());
    }

    #[test]
    fn the_replay_command_repeats_the_original_flags() {
        let args = Args::parse_from([
            "chinwag-sim",
            "--nodes",
            "9",
            "--loss",
            "5%",
            "--partition",
            "30s",
            "--quiet",
        ]);
        let words = args.replay_flags(7);
        let again: Vec<&str> = words.split_once("-- ").unwrap().1.split(' ').collect();
        let parsed = Args::parse_from(["chinwag-sim"].into_iter().chain(again));
        assert_eq!((parsed.overrides(), parsed.seed), (args.overrides(), 7));
    }
}
