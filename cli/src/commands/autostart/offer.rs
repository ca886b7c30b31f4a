//! The last step of `init` and `join`, which makes the setup of a laptop one command.

use super::switch::{self, Detail};
use crate::context::Context;
use crate::exit::Abort;
use crate::{daemon, start};
use chinwag_api::{Client, Failure, human};
use chinwag_os::autostart::Autostart;
use std::path::Path;

#[derive(Debug, clap::Args)]
pub(in crate::commands) struct AutostartFlag {
    /// Start the daemon at each login [default: ask on a terminal, else off]
    #[arg(long, value_name = "on|off", num_args = 0..=1, default_missing_value = "on")]
    #[arg(value_parser = human::parse_switch)]
    autostart: Option<bool>,
}

impl AutostartFlag {
    /// Fails if the flag asks for autostart and the machine has none. Call it before anything is changed.
    pub(in crate::commands) fn check(&self, data: Option<&Path>) -> Result<(), Failure> {
        if self.autostart != Some(true) {
            return Ok(());
        }
        let data = data.map_or_else(daemon::default_dir, |data| Ok(data.to_owned()))?;
        switch::check_manager(&data).map_err(|failure| failure.because("nothing was changed"))
    }

    /// Turns autostart on for `daemon` if the flag or the person at the terminal says so.
    /// Without either, prints the command.
    pub(in crate::commands) async fn offer(
        &self,
        context: &mut Context,
        daemon: &Client,
    ) -> Result<(), Abort> {
        if self.autostart == Some(false) {
            return Ok(());
        }
        let data = match context.selection.reached_data() {
            Some(data) => data.to_owned(),
            None => daemon.status().await?.data,
        };
        if self.autostart.is_none() && !ask(context, &data)? {
            return Ok(());
        }
        switch::on(context, &data, Detail::Location).await.map_err(|abort| match abort {
            Abort::Failure(failure) => {
                failure.because("only autostart failed: this machine is a member").into()
            }
            other => other,
        })
    }
}

fn ask(context: &mut Context, data: &Path) -> std::io::Result<bool> {
    // Another user's daemon is the system service, which starts at boot.
    if !start::is_own(data) || matches!(Autostart::of(data).read(), Ok(Some(_))) {
        return Ok(false);
    }
    if let Err(failure) = switch::check_manager(data) {
        // Only a daemon in the background has a log file. One in the foreground already has something that
        // starts it, such as a container's engine.
        if !daemon::log_file(data).exists() {
            return Ok(false);
        }
        let why = &failure.message;
        let tries = human::alternatives(&failure.tries, 2);
        context
            .out
            .note(&format!("The daemon won't start by itself after a reboot: {why}.\n  try: {tries}"))?;
        return Ok(false);
    }
    if context.is_interactive() && context.confirm_by_default("Start the daemon at each login?")? {
        return Ok(true);
    }
    let hint = context.out.localize_hint("To start it at each login: chinwag autostart on");
    context.out.note(&hint).map(|()| false)
}
