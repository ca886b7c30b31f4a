mod source;

use super::autostart::AutostartFlag;
use super::config;
use crate::context::Context;
use crate::daemon::{self, DaemonArgs, SettingFlags};
use crate::exit::Abort;
use crate::render::text;
use crate::{namesakes, progress, start, stopped};
use chinwag_api::{Client, Exit, Failure, JoinReply, JoinRequest, Kind, Status, Unsent, UnsentDeletion};
use chinwag_base::key::printable;
use indicatif::ProgressBar;
use std::path::PathBuf;
use std::pin::pin;
use std::time::{Duration, Instant};

const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval at which a joining daemon's progress is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The wait for the overlay's state ends after this time without progress.
/// The join itself is complete by then.
const CATCH_UP_IDLE_TIMEOUT: Duration = Duration::from_secs(3);

/// Join an overlay with an invite
///
/// Without an argument it asks for the invite, or reads it from standard input. Prefer that, or @FILE, for an
/// invite with several uses: the other users of this machine can see a command's arguments.
///
/// Starts the daemon in the background, unless it is already running, and offers to start it at each login.
/// A new member has the name of its machine, or that of `-n NAME`.
///
/// On a member it only dials the inviter, as `chinwag connect` does.
///
/// A machine that was evicted, or has lost its credentials, takes the overlay's keys.
/// Its own keys that the overlay doesn't have are saved to a file for `chinwag data import`.
/// The services, snapshots and undo files of another overlay are set aside.
///
/// Also takes the settings of `chinwag daemon --help`, such as --listen, and saves them for later starts.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag join
  chinwag join @invite.txt
  chinwag join cw2home-7QX4-M2KD-9ZTA-8FJ2-C0A8-0114-0G3B-N5WR")]
pub(crate) struct JoinArgs {
    /// The invite, which starts with cw2 or cw3; or @FILE that has it; or - for standard input
    #[arg(value_name = "TOKEN")]
    words: Vec<String>,
    /// The data directory of the daemon
    #[arg(long, value_name = "DIR", env = "CHINWAG_DATA")]
    data: Option<PathBuf>,
    #[command(flatten)]
    autostart: AutostartFlag,
    #[command(flatten)]
    settings: SettingFlags,
}

struct Joined {
    reply: JoinReply,
    /// Whether the node has only reconnected.
    was_member: bool,
    /// Whether the overlay's keys have arrived.
    is_ready: bool,
}

/// Names the files with keys that the overlay lacks, and the command that imports each.
pub(super) fn print_unsent(context: &mut Context, files: &[Unsent]) -> std::io::Result<()> {
    for unsent in files {
        let import = context.out.localize_hint(&printable(&unsent.command()));
        context.out.note(&format!(
            "This machine had {} with writes that the overlay doesn't have. An import shares them with all its members, so review the file first, or delete it:\n  {import}",
            text::count(unsent.keys, "key")
        ))?;
    }
    Ok(())
}

/// Names the directories with the files of the overlays to which this machine has belonged.
pub(super) fn print_set_aside(context: &mut Context, dirs: &[PathBuf]) -> std::io::Result<()> {
    for dir in dirs {
        context.out.note(&format!(
            "Files of an earlier overlay, such as its snapshots, are set aside in {}",
            dir.display()
        ))?;
    }
    Ok(())
}

impl JoinArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let token = source::read(&self.words)?;
        // Parse the token first, so that a typing error fails before a daemon starts or dials.
        daemon::parse_invite(&token)?;
        self.autostart.check(self.data.as_deref())?;

        let running = context.selection.find_for_init_or_join(self.data.as_deref())?;
        let args = DaemonArgs::from_env(context.global.name.as_ref(), None)?;
        let args = DaemonArgs { data: self.data.clone(), ..args };
        let saved = config::save(&self.settings, &args, running.as_ref()).await?;

        let joined = match &running {
            Some(client) => join(context, client, token, true).await.map(|joined| (joined, client.clone())),
            None => start_and_join(context, &args, token).await,
        };
        if joined.is_err() {
            saved.undo().await;
        }
        let (Joined { reply, was_member, is_ready }, client) = joined?;

        saved.report(&mut context.out)?;
        if !context.out.json(&reply)? {
            context.out.done(&summary(&reply, was_member))?;
            namesakes::warn(&mut context.out, &client).await?;
            print_left_behind(context, &reply)?;
        }

        if !is_ready {
            let wait = context.out.localize_hint("chinwag wait");
            context
                .out
                .note(&format!("! Not all keys have arrived, so reads are still refused. Next: {wait}"))?;
        }
        self.autostart.offer(context, &client).await?;
        Ok(Exit::Yes)
    }
}

/// Lists the keys, deletions, files and records of an earlier membership that the overlay lacks.
fn print_left_behind(context: &mut Context, reply: &JoinReply) -> Result<(), Abort> {
    print_unsent(context, &reply.unsent)?;
    print_set_aside(context, &reply.set_aside)?;
    if !reply.unsent_deletions.is_empty() {
        let deletions = reply.unsent_deletions.iter().map(UnsentDeletion::parts);
        let names = text::names(&Vec::from_iter(deletions.map(|(of, name)| format!("{of} {name}"))));
        context.out.note(&format!(
            "These deletions of this machine have reached no member, and are undone: {names}"
        ))?;
    }
    for (name, hash) in &reply.unsent_files {
        let get = context.out.localize_hint(&format!("chinwag file get {hash}"));
        context.out.note(&format!(
            "The overlay doesn't have the file {}. To read it here:\n  {get}",
            printable(name)
        ))?;
    }
    if !reply.unsent_records.is_empty() {
        let records = text::names(&reply.unsent_records);
        context.out.note(&format!("These DHT records of this machine are left behind: {records}"))?;
    }
    if let Some(file) = &reply.unsent_records_file {
        let put = context.out.localize_hint("chinwag dht put KEY VALUE");
        context.out.note(&format!("Their values are in {}. To keep one:\n  {put}", file.display()))?;
    }
    Ok(())
}

/// Starts a daemon in the background, and joins with it.
async fn start_and_join(
    context: &mut Context,
    args: &DaemonArgs,
    token: String,
) -> Result<(Joined, Client), Failure> {
    let started = start::start(context, args).await?;
    let client = started.client();
    let joined = join(context, &client, token, started.was_running).await;
    if joined.is_err() && !started.was_running {
        // The daemon was started for this join only. A failure to stop it must not hide the join's error.
        let _ = start::stop(&client).await;
    }
    Ok((joined?, client))
}

/// `was_running` is false for a daemon that was started for this join, and is stopped if that fails.
async fn join(
    context: &Context,
    client: &Client,
    token: String,
    was_running: bool,
) -> Result<Joined, Failure> {
    let before = client.status().await?;
    let request = JoinRequest { token, timeout_ms: Some(JOIN_TIMEOUT.as_millis() as u64) };
    let joined = join_and_catch_up(context, client, &request).await;
    let (mut reply, after) =
        joined.map_err(|failure| with_retry_hint(failure, context, &before, was_running))?;
    reply.members = after.in_sync.of;
    reply.keys = after.keys;
    // An evicted node has joined anew, with another identity key.
    Ok(Joined {
        reply,
        was_member: before.overlay.is_some() && after.id == before.id,
        is_ready: !after.is_joining(),
    })
}

/// Names `up --join` if the inviter can't be reached now, and that command would keep trying. It doesn't for a
/// daemon that has credentials, for that of another user, and for one that a service manager starts.
fn with_retry_hint(failure: Failure, context: &Context, daemon: &Status, was_running: bool) -> Failure {
    if failure.kind != Kind::InviterUnreachable || daemon.overlay.is_some() {
        return failure;
    }
    if !start::is_own(&daemon.data) || start::Service::of(&daemon.data).is_some() {
        return failure;
    }
    // `up` passes the invite only to a daemon that it starts.
    let down = if was_running { "chinwag down && " } else { "" };
    let data = stopped::data_flag(context.default_data.as_deref(), &daemon.data);
    failure.hint(format!("to keep trying while the invite is valid: {down}chinwag up{data} --join TOKEN"))
}

/// Joins, and waits until the new member is in sync with another member, or until no cell has arrived for
/// [`CATCH_UP_IDLE_TIMEOUT`]. Returns the reply, and the last status.
async fn join_and_catch_up(
    context: &Context,
    client: &Client,
    request: &JoinRequest,
) -> Result<(JoinReply, Status), Failure> {
    let mut transfer_bar = TransferBar::default();
    let mut join = pin!(client.join(request));
    let reply = loop {
        tokio::select! {
            reply = &mut join => break reply?,
            () = tokio::time::sleep(POLL_INTERVAL) => {
                // The status request may be delayed while the daemon restarts its node for the new overlay.
                if let Ok(status) = client.status().await {
                    transfer_bar.update(context, &status);
                }
            }
        }
    };

    // The transfer of a large state continues after the daemon has replied to the join.
    let mut last_progress = Instant::now();
    loop {
        let status = client.status().await?;
        if transfer_bar.update(context, &status) {
            last_progress = Instant::now();
        }
        let is_in_sync = status.in_sync.members > 1 && !status.is_joining();
        if is_in_sync || last_progress.elapsed() >= CATCH_UP_IDLE_TIMEOUT {
            return Ok((reply, status));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// A progress bar for the incoming state transfer.
#[derive(Default)]
struct TransferBar {
    cells: u64,
    bar: Option<ProgressBar>,
}

impl TransferBar {
    /// Updates the bar, and returns whether more cells have arrived.
    fn update(&mut self, context: &Context, status: &Status) -> bool {
        let Some(transfer) = &status.transfer else { return false };
        let bar = self.bar.get_or_insert_with(|| progress::cells_bar(context, &transfer.from));
        bar.set_length(transfer.of.unwrap_or(0).max(transfer.cells));
        bar.set_position(transfer.cells);
        let has_advanced = self.cells != transfer.cells;
        self.cells = transfer.cells;
        has_advanced
    }
}

/// Formats the result: `joined home through ada (192.168.1.20) in 0.4 s: 2 members, 14 keys`.
/// `was_member` means that the node only reconnected, which also works with an expired invite.
fn summary(reply: &JoinReply, was_member: bool) -> String {
    let verb = if was_member { "already a member of" } else { "joined" };
    let how = if was_member { ", reconnected" } else { "" };
    let place = reply.inviter.address.map(|at| at.socket.ip().to_string()).or(reply.inviter.relay.clone());
    let address = place.map(|place| format!(" ({})", printable(&place))).unwrap_or_default();
    format!(
        "{verb} {}{how} through {}{address} in {:.1} s: {}, {}",
        reply.overlay.name,
        printable(&reply.inviter.name),
        reply.after_ms as f64 / 1_000.0,
        text::count(reply.members, "member"),
        text::count(reply.keys, "key")
    )
}
