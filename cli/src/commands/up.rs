use super::config;
use crate::context::Context;
use crate::daemon::{self, DaemonArgs, SettingFlags};
use crate::exit::Abort;
use crate::lab::restart;
use crate::start::{self, Started};
use crate::stopped;
use chinwag_api::status::{INCOMPLETE_PROBLEM, JOINING_PROBLEM};
use chinwag_api::{Exit, Failure, Kind, Schema, Status};
use chinwag_base::key::printable;
use chinwag_base::{Name, OverlayName};
use clap::builder::NonEmptyStringValueParser;
use serde::Serialize;
use std::path::PathBuf;

/// Start the daemon in the background
///
/// Waits up to two seconds for the first sync with the other members. Succeeds if the daemon is already
/// running. The log goes to chinwag.log in the data directory. With autostart on, the service manager runs
/// the daemon. `chinwag daemon` runs it in the foreground.
///
/// It starts only a daemon of your own. So where root's commands mean the system service, or the daemon of
/// the user who called sudo, it starts nothing without --data.
///
/// Also takes the settings of `chinwag daemon --help`, such as --listen, and saves them for later starts.
#[derive(Debug, Default, clap::Args)]
#[command(
    after_help = "Examples:\n  chinwag up\n  chinwag up --listen 7000 --mdns off  # saved for later starts\n  chinwag up --data work --name atwork  # a second daemon"
)]
pub(crate) struct UpArgs {
    /// Keep the daemon's data in this directory [default: chinwag in the user's data directory]
    #[arg(long, value_name = "DIR", env = "CHINWAG_DATA")]
    data: Option<PathBuf>,
    /// Read and save settings in this file [default: config.toml in the data directory]
    #[arg(long, value_name = "FILE", env = "CHINWAG_CONFIG")]
    config: Option<PathBuf>,
    /// Create an overlay of this name first, unless the data directory already belongs to it
    #[arg(long, value_name = "OVERLAY")]
    init: Option<OverlayName>,
    /// Join an overlay first: an invite, or @FILE to wait for a file that contains one
    #[arg(
        long,
        value_name = "INVITE",
        env = "CHINWAG_JOIN",
        hide_env_values = true,
        value_parser = NonEmptyStringValueParser::new(),
        conflicts_with = "init"
    )]
    join: Option<String>,
    /// Stands for CHINWAG_RUNTIME_DIR in an autostart entry on Windows
    #[arg(long, value_name = "DIR", hide = true)]
    runtime_dir: Option<PathBuf>,
    #[command(flatten)]
    settings: SettingFlags,
    #[arg(skip)]
    is_in_lab: bool,
}

/// The output of `--json`.
#[derive(Serialize)]
struct Up {
    name: Name,
    pid: u32,
    was_running: bool,
    /// Whether the first sync has completed; absent if the daemon was running, or is no member.
    #[serde(skip_serializing_if = "Option::is_none")]
    synced: Option<bool>,
}

impl Schema for Up {
    const SCHEMA: &'static str = "chinwag.up/1";
}

/// The error of `up --join` if the daemon runs, but has not reached the inviter. `join` is the flag's value.
fn not_joined_failure(status: &Status, join: &str) -> Failure {
    let failure = Failure::new(
        Kind::InviterUnreachable,
        format!("{} runs, but belongs to no overlay yet", status.name),
    );
    match status.problems.iter().find(|problem| problem.kind == "join") {
        Some(problem) => {
            let failure = problem
                .hint
                .iter()
                .fold(failure.because(problem.message.clone()), |f, hint| f.hint(hint.clone()));
            failure.hint(format!("chinwag -n {} status", status.name))
        }
        // With autostart, the service manager has started the daemon again, without the invite.
        None => {
            let why = match join.strip_prefix('@') {
                Some(file) => format!("{file} has no invite, or the inviter could not be reached"),
                None => "the inviter could not be reached".to_owned(),
            };
            failure.because(why).hint("chinwag join TOKEN")
        }
    }
}

impl UpArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        if context.global.invocation.selects_daemon() {
            return Err(self.selector_error(context.global.overlay.as_ref()).into());
        }
        // CHINWAG_NAME selects a daemon, and must not rename one.
        let name = context.global.name.clone().filter(|_| context.global.invocation.has_name());
        if let Some(name) = &name
            && let Some(data) = self.lab_data(context, name).await
        {
            return UpArgs { data: Some(data), is_in_lab: true, ..self }.start(context, None).await;
        }
        let data = match self.data {
            Some(data) => Some(data),
            None => context.selection.data_for_up(name.as_ref())?,
        };
        UpArgs { data, ..self }.start(context, name.as_ref()).await
    }

    /// The data directory of a lab's daemon, if `-n` means that one.
    async fn lab_data(&self, context: &Context, name: &Name) -> Option<PathBuf> {
        let stopped = stopped::members(context.default_data.as_deref(), &context.runtime);
        let data = restart::data_of(name, &context.runtime).await?;
        let selector = context.selection.selector();
        let is_another = stopped.iter().any(|member| selector.allows_member(member) && member.data() != data);
        // CHINWAG_DATA, as in the container's image, only moves the default directory.
        let is_from_variable = self.data == std::env::var_os("CHINWAG_DATA").map(PathBuf::from);
        let is_default = self.data.is_none() || is_from_variable;
        (is_default && self.init.is_none() && self.join.is_none() && !is_another).then_some(data)
    }

    /// Does what `chinwag up --data DATA` does.
    pub(crate) async fn start_at(context: &mut Context, data: PathBuf) -> Result<Exit, Abort> {
        let config = DaemonArgs::from_env(None, None)?.config;
        UpArgs { data: Some(data), config, ..UpArgs::default() }.start(context, None).await
    }

    async fn start(self, context: &mut Context, name: Option<&Name>) -> Result<Exit, Abort> {
        let environment = DaemonArgs::from_env(name, self.init.as_ref())?;
        let args = DaemonArgs {
            data: self.data,
            config: self.config,
            join: self.join,
            runtime_dir: self.runtime_dir,
            ..environment
        };

        // The daemon reads its settings from the file, so they are saved before it starts.
        let saved = config::save(&self.settings, &args, None).await?;
        let by_lab = match &args.data {
            Some(data) if self.is_in_lab => restart::request(data, &context.runtime).await,
            _ => Ok(false),
        };
        let started = match &by_lab {
            Ok(_) => start::start(context, &args).await,
            Err(failure) => Err(failure.clone()),
        };

        match &started {
            // After a timeout the daemon is still starting, with these settings.
            Err(failure) if failure.kind != Kind::Timeout => saved.undo().await,
            _ => saved.report(&mut context.out)?,
        }
        let mut started = started?;
        if by_lab? {
            // The daemon was found running only because the lab has just started it for this command.
            started.was_running = false;
        }

        if let Some(join) = &args.join {
            check_joined(&started, join).await?;
        }

        let entry = &started.entry;
        let was_running = started.was_running;
        // The next command should not read old values. A daemon without an overlay, or a former member, has
        // no peers to wait for.
        let mut synced = None;
        if !was_running && entry.overlay.is_some() && started.exclusion.is_none() {
            synced = Some(start::wait_for_first_sync(&started.client()).await);
        }

        if context.out.json(&Up { name: entry.name.clone(), pid: entry.pid, was_running, synced })? {
            return Ok(Exit::Yes);
        }
        started.print(context)?;
        if entry.overlay.is_none() && args.join.is_none() {
            let next = context.out.localize_hint("chinwag init NAME, or chinwag join TOKEN");
            context.out.line(&format!("It belongs to no overlay yet. Next: {next}"))?;
        }
        print_problems(context, &started).await?;
        // Offline members are normal, and a script that starts the daemon at each login should stay quiet
        // about them.
        if synced == Some(false) && context.out.is_terminal() {
            context
                .out
                .note("It has not synced with another member yet, so its values may be out of date.")?;
        }
        Ok(Exit::Yes)
    }

    /// Returns the error for `up` with `--overlay` or `--socket`, which only select running daemons.
    /// `wanted` is the value of `--overlay`.
    fn selector_error(&self, wanted: Option<&OverlayName>) -> Failure {
        let data = self.data.clone().or_else(|| daemon::default_dir().ok());
        let failure = Failure::new(
            Kind::BadRequest,
            "`chinwag up` starts a daemon; --overlay and --socket choose a running one",
        );
        let name = wanted.map_or("OVERLAY", |name| name.as_str());
        match data.as_deref().and_then(daemon::overlay_of) {
            Some(own) if wanted.is_none_or(|name| *name == own) => failure.hint("chinwag up"),
            Some(own) => failure
                .because(format!(
                    "the daemon that it starts belongs to {own}; another overlay needs other data"
                ))
                .hint(format!("chinwag up --data DIR --init {name}, to found {name}"))
                .hint("chinwag up --data DIR --join TOKEN, to join it"),
            None => failure
                .hint(format!("chinwag up --init {name}, to found an overlay"))
                .hint("chinwag up --join TOKEN, to join one"),
        }
    }
}

/// Fails unless --join has made the daemon a member.
async fn check_joined(started: &Started, join: &str) -> Result<(), Abort> {
    // A former member starts, so that its keys can be exported. But with --join, the command was meant to
    // make it a member.
    if let Some(failure) = started.exclusion.clone() {
        let why = format!("{}, but --join does not admit it again", started.summary());
        return Err(failure.because(why).into());
    }
    // A daemon that can't reach its inviter runs and keeps trying. It may have succeeded since it wrote
    // its runtime entry.
    if started.entry.overlay.is_none() {
        let status = started.client().status().await?;
        if status.overlay.is_none() {
            return Err(not_joined_failure(&status, join).into());
        }
    }
    Ok(())
}

async fn print_problems(context: &mut Context, started: &Started) -> Result<(), Abort> {
    if let Some(failure) = &started.exclusion {
        let status = context.out.localize_hint("chinwag status");
        context.out.line(&format!("! It is not a member: {}. See {status}", failure.message))?;
    }
    // An address that can't be bound, missing keys and an absent disk don't stop the start, so they would go
    // unnoticed. The start has succeeded, even if this request fails.
    let problems = started.client().status().await.map(|status| status.problems).unwrap_or_default();
    let kinds = ["address", INCOMPLETE_PROBLEM, JOINING_PROBLEM, "blobs"];
    for problem in problems.iter().filter(|problem| kinds.contains(&problem.kind.as_str())) {
        context.out.note(&format!("! {}", printable(&problem.message)))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn up_for_a_second_overlay_suggests_another_data_directory() {
        let dir = tempfile::tempdir().unwrap();
        let data = Some(dir.path().to_owned());
        let up = UpArgs { data: data.clone(), ..UpArgs::default() };
        let work: OverlayName = "work".parse().unwrap();
        assert!(up.selector_error(Some(&work)).tries[0].starts_with("chinwag up --init work,"));
        daemon::init_overlay(
            &DaemonArgs { data, ..DaemonArgs::default() },
            chinwag_api::InitRequest::new("home".parse().unwrap()),
        )
        .unwrap();
        let failure = up.selector_error(Some(&work));
        assert!(failure.tries[0].starts_with("chinwag up --data DIR --init work,"), "{failure}");
        assert_eq!(up.selector_error(Some(&"home".parse().unwrap())).tries, ["chinwag up"]);
    }
}
