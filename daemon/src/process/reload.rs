//! SIGHUP: the configuration is read again. The log filter and the tags change at once; the log names other settings that
//! have changed, which take effect at a restart.
//!
//! On a terminal, HUP says that the terminal is closed, and the daemon leaves.

use crate::config::{Config, DaemonArgs, Logging};
use crate::events::LogEvent;
use crate::events::log;
use crate::handle::Handle;
use chinwag_api::Failure;
use chinwag_api::event::Level;

/// The settings that a running daemon uses.
pub(crate) struct Reload {
    args: DaemonArgs,
    config: Config,
    logging: Logging,
}

impl Reload {
    pub(crate) fn new(args: DaemonArgs, config: Config, logging: Logging) -> Self {
        Reload { args, config, logging }
    }

    /// Reads the configuration again and logs the result. A wrong configuration changes nothing.
    pub(crate) async fn again(&mut self, log: &log::Guard, daemon: &Handle) {
        let read = self.try_again(log, daemon).await;
        daemon.settings_read(read.as_ref().err());
        match read {
            Ok(waiting) => {
                daemon.log().emit(
                    LogEvent::new(Level::Info, "config.reloaded").with("log", self.logging.filter.as_str()),
                );
                if !waiting.is_empty() {
                    let settings = waiting.join(", ");
                    daemon
                        .log()
                        .emit(LogEvent::new(Level::Warn, "config.needs_restart").with("settings", settings));
                }
            }
            Err(failure) => {
                let why = failure.to_string();
                daemon.log().emit(LogEvent::new(Level::Error, "config.refused").with("why", why));
            }
        }
    }

    async fn try_again(&mut self, log: &log::Guard, daemon: &Handle) -> Result<Vec<&'static str>, Failure> {
        let (config, logging) = Config::from_args(&self.args)?;
        if logging.filter != self.logging.filter {
            log.set_filter(&logging.filter)?;
            self.logging.filter.clone_from(&logging.filter);
        }
        if config.tags != self.config.tags {
            daemon.set_tags(config.tags.clone()).await?;
            self.config.tags.clone_from(&config.tags);
        }
        Ok(waiting(&self.config, &config, self.logging.format != logging.format))
    }
}

/// The settings that differ from those in use, and that only a restart can change.
fn waiting(running: &Config, read: &Config, log_format: bool) -> Vec<&'static str> {
    let differ = [
        ("name", running.name != read.name),
        ("listen", running.listen != read.listen),
        ("open", running.open != read.open),
        ("profile", running.profile != read.profile),
        ("on_member", running.on_member != read.on_member),
        ("mdns", running.mdns != read.mdns),
        ("announce", running.announce != read.announce),
        ("relay", running.relay != read.relay),
        ("port_mapping", running.port_mapping != read.port_mapping),
        ("meet", running.meet != read.meet),
        ("snapshots", running.snapshots != read.snapshots),
        ("leave_on_terminate", running.leave_on_terminate != read.leave_on_terminate),
        ("history_max", running.history_max != read.history_max),
        ("checkpoint_every", running.checkpoint_every != read.checkpoint_every),
        ("log_format", log_format),
    ];
    differ.into_iter().filter(|(_, differs)| *differs).map(|(name, _)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{File, ProfileName};

    #[test]
    fn settings_that_need_a_restart_are_named() {
        let running = Config::new("/d", "ada".parse().unwrap());
        assert_eq!(waiting(&running, &running, false), [""; 0]);
        let profile = Config { profile: ProfileName::Wan, ..running.clone() };
        assert_eq!(waiting(&running, &profile, false), ["profile"]);
        let silent = Config { mdns: false, ..running.clone() };
        assert_eq!(waiting(&running, &silent, false), ["mdns"]);
        let all = Config {
            name: "bob".parse().unwrap(),
            listen: vec!["9000".parse().unwrap()],
            open: vec!["9001".parse().unwrap()],
            on_member: Some("true".into()),
            announce: vec!["203.0.113.10".parse().unwrap()],
            relay: false,
            port_mapping: false,
            meet: "mainline".parse().ok(),
            snapshots: false,
            leave_on_terminate: true,
            history_max: 65_536,
            checkpoint_every: 64,
            profile: ProfileName::Wan,
            ..silent
        };
        // An unknown setting is answered with the names of all.
        let failure = File::parse("zzz = 1", "config.toml".as_ref()).unwrap_err();
        let settings = failure.because[0].strip_prefix("settings are ").unwrap().split(", ");
        let named: Vec<&str> = settings.filter(|name| !["tags", "log"].contains(name)).collect();
        assert_eq!(waiting(&running, &all, true), named, "every setting of the file");
    }
}
