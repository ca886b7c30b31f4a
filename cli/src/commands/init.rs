use super::autostart::AutostartFlag;
use super::config;
use crate::context::Context;
use crate::daemon::{self, DaemonArgs, SettingFlags};
use crate::exit::Abort;
use crate::render::output::Output;
use crate::start;
use chinwag_api::{Client, Exit, Failure, InitReply, InitRequest, Kind, to_printable_json};
use chinwag_base::OverlayName;
use chinwag_base::key::printable;
use std::io;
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

        let request = InitRequest { keep_root: self.keep_root, ..InitRequest::new(self.overlay) };
        let reply = create(&mut context.out, running.as_ref(), &args, request).await;
        // A refused command leaves the settings as they were.
        if reply.is_err() {
            saved.undo().await;
        }
        let reply = reply?;

        context.out.on_stored();
        print_created(context, &reply)?;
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

/// Prints the root code, and then creates the overlay. So the command can end at any moment without leaving
/// an overlay whose code was never shown.
async fn create(
    out: &mut Output,
    running: Option<&Client>,
    args: &DaemonArgs,
    request: InitRequest,
) -> Result<InitReply, Failure> {
    let preview = send(running, args, InitRequest { dry_run: true, ..request.clone() }).await?;
    print_root(out, &preview).map_err(|error| {
        Failure::new(Kind::BadRequest, "the root code cannot be printed, so no overlay was created")
            .because(error.to_string())
    })?;
    let created = send(running, args, InitRequest { root: Some(preview.root), ..request }).await;
    if created.is_err() && out.is_json() {
        // The error matters more than the end of the object.
        let _ = out.line("}");
    }
    created.map_err(|failure| failure.because("keep the root code until a repeated init prints another"))
}

async fn send(
    running: Option<&Client>,
    args: &DaemonArgs,
    request: InitRequest,
) -> Result<InitReply, Failure> {
    // A running daemon has the lock of its directory, so it must create the overlay itself.
    match running {
        Some(client) => client.init(&request).await,
        None => daemon::init_overlay(args, request),
    }
}

/// With `--json` it prints the start of the object, which [`print_created`] completes.
fn print_root(out: &mut Output, preview: &InitReply) -> io::Result<()> {
    if out.is_json() {
        return out.raw(split_json(preview).0.as_bytes());
    }
    out.note("Write down this root code, in case this machine is lost or stolen. It is not shown again:")?;
    out.line(&format!("  {}", printable(&preview.root)))
}

/// Splits the JSON of `reply` after the root code. A dry run has the same fields up to there.
fn split_json(reply: &InitReply) -> (String, String) {
    let mut start = to_printable_json(reply);
    let root = format!("\"{}\"", reply.root);
    let rest = start.split_off(start.find(&root).map_or(0, |at| at + root.len()));
    (start, rest)
}

fn print_created(context: &mut Context, reply: &InitReply) -> Result<(), Abort> {
    if context.out.is_json() {
        return Ok(context.out.line(&split_json(reply).1)?);
    }
    let overlay = &reply.overlay.name;
    let name = &reply.name;
    context.out.done(&format!("overlay {overlay} created, {name} is its first member"))?;
    super::join::print_unsent(context, &reply.unsent)?;
    super::join::print_set_aside(context, &reply.set_aside)?;
    Ok(())
}
