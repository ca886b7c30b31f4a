//! Reloading the configuration on SIGHUP. The log filter and the tags change at once; other settings need a restart.

use crate::config::{Config, DaemonArgs};
use crate::events::{LogEvent, log};
use crate::handle::Handle;
use chinwag_api::Failure;
use chinwag_api::event::Level;

/// Applies changes of `config.toml` to a running daemon.
pub(super) struct Reloader<'a> {
    args: &'a DaemonArgs,
    log: &'a log::Guard,
    /// The settings in effect.
    active: Config,
}

impl<'a> Reloader<'a> {
    pub(super) fn new(args: &'a DaemonArgs, log: &'a log::Guard, active: Config) -> Self {
        Reloader { args, log, active }
    }

    /// Reloads the configuration and logs the result. An invalid configuration changes nothing.
    pub(super) async fn reload(&mut self, daemon: &Handle) {
        let result = self.apply(daemon).await;
        daemon.record_reload_result(result.as_ref().err());
        let events = daemon.event_sink();
        match result {
            Ok(pending) => {
                events.emit(
                    LogEvent::new(Level::Info, "config.reloaded").with("log", self.active.log.as_str()),
                );
                if !pending.is_empty() {
                    events.emit(
                        LogEvent::new(Level::Warn, "config.needs_restart")
                            .with("settings", pending.join(", ")),
                    );
                }
            }
            Err(failure) => {
                events.emit(LogEvent::new(Level::Error, "config.refused").with("why", failure.to_string()));
            }
        }
    }

    /// Returns the keys of the changed settings that need a restart.
    async fn apply(&mut self, daemon: &Handle) -> Result<Vec<String>, Failure> {
        let config = Config::from_args(self.args)?;
        if config.log != self.active.log {
            self.log.set_filter(&config.log)?;
            self.active.log.clone_from(&config.log);
        }
        if config.tags != self.active.tags {
            daemon.set_tags(config.tags.clone()).await?;
            self.active.tags.clone_from(&config.tags);
        }
        Ok(self.active.changed_keys(&config))
    }
}
