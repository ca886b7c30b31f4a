use super::autostart::AutostartFlag;
use super::config;
use crate::context::Context;
use crate::daemon::{self, DaemonArgs, SettingFlags};
use crate::exit::Abort;
use crate::start;
use chinwag_api::{Exit, InitReply, InitRequest};
use chinwag_base::OverlayName;
use chinwag_base::key::printable;
use std::path::PathBuf;

/// Create an overlay, with this machine as its first member
///
/// Starts the daemon in the background, unless it is already running, and offers to start it at each login.
/// A new member has the name of its machine, or that of `-n NAME`.
///
/// Also takes the settings of `chinwag daemon --help`, such as --listen, and saves them for later starts.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  chinwag init home\n  chinwag init home --autostart on\n  chinwag -n atwork init work --data work  # a second overlay"
)]
pub(crate) struct InitArgs {
    /// The overlay's name: lower-case letters and digits
    overlay: OverlayName,
    /// Use this data directory, and the daemon that runs on it if one does
    #[arg(long, value_name = "DIR", env = "CHINWAG_DATA")]
    data: Option<PathBuf>,
    /// Also keep the root key on this machine's disk, where `chinwag config root-code` finds it
    #[arg(long)]
    keep_root: bool,
    /// Only prepare the data directory, for example for `chinwag daemon`
    #[arg(long, conflicts_with = "autostart")]
    no_start: bool,
    #[command(flatten)]
    autostart: AutostartFlag,
    #[command(flatten)]
    settings: SettingFlags,
}

impl InitArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        // Checked first, because a later refusal would leave a new overlay behind.
        self.autostart.check(self.data.as_deref())?;
        let mut running = context.selection.find_for_init_or_join(self.data.as_deref())?;
        let is_running = running.is_some();
        let is_alone = context.selection.has_no_default();
        let args =
            DaemonArgs { data: self.data, ..DaemonArgs::from_env(context.global.name.as_ref(), None)? };
        let saved = config::save(&self.settings, &args, running.as_ref()).await?;

        let request = InitRequest { name: self.overlay, keep_root: self.keep_root };
        // A running daemon has the lock of its directory, so it must create the overlay itself.
        let reply = match &running {
            Some(client) => client.init(&request).await,
            None => daemon::init_overlay(&args, request),
        };
        // A refused command leaves the settings as they were.
        if reply.is_err() {
            saved.undo().await;
        }
        let reply = reply?;

        // The root code is printed before the start, which may fail.
        if !context.out.json(&reply)? {
            print_created(context, &reply)?;
        }
        saved.report(&mut context.out)?;

        let mut name = reply.name;
        if !is_running && !self.no_start {
            let started = start::start(context, &args).await.map_err(|failure| {
                failure.because("the overlay was created, but its daemon is not running").hint("chinwag up")
            })?;
            if !context.out.is_json() {
                started.print(context)?;
            }
            name = started.entry.name.to_string();
            running = Some(started.client());
        }
        if let Some(client) = &running {
            self.autostart.offer(context, client).await?;
        }

        // Beside other daemons, the suggested command must select the new daemon with `-n`.
        let invite = match is_running || is_alone || context.global.name.is_some() {
            true => "chinwag invite".to_owned(),
            false => format!("chinwag -n {name} invite"),
        };
        let up = if !is_running && self.no_start { "chinwag up && " } else { "" };
        let next = context.out.localize_hint(&format!("{up}{invite}"));
        context.out.note(&format!("Next: {next}"))?;
        Ok(Exit::Yes)
    }
}

fn print_created(context: &mut Context, reply: &InitReply) -> Result<(), Abort> {
    let overlay = &reply.overlay.name;
    let name = &reply.name;
    context.out.done(&format!("overlay {overlay} created, {name} is its first member"))?;
    context
        .out
        .note("Write down its root code, in case this machine is lost or stolen. It is not shown again:")?;
    context.out.line(&format!("  {}", printable(&reply.root)))?;
    super::join::print_unsent(context, &reply.unsent)?;
    super::join::print_set_aside(context, &reply.set_aside)?;
    Ok(())
}
