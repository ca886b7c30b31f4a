use crate::context::Context;
use crate::daemon::{self, RelayArgs as ServeFlags};
use crate::exit::Abort;
use crate::render::output::Tone;
use crate::render::text::{self, Align};
use chinwag_api::{Exit, Failure, Kind, Relay, RelayQuery, RelayState};
use chinwag_base::Address;
use chinwag_base::address::Transport;
use chinwag_base::key::printable;
use chinwag_base::relay::RelayAddress;
use std::time::Duration;

/// Let members in different places meet through a server
///
/// A relay runs on a server that all members can reach. It forwards their encrypted connections, and helps them
/// to connect directly. It also keeps sealed letters for members that are away. It is no member, and sees neither
/// keys nor values.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag relay add relay.example.org
  chinwag relay list")]
pub(crate) struct RelayArgs {
    #[command(subcommand)]
    command: RelayCommand,
}

/// The commands, in the order of the help.
#[derive(Debug, clap::Subcommand)]
enum RelayCommand {
    Add(AddArgs),
    Serve(ServeArgs),
    #[command(alias = "ls")]
    List(ListArgs),
    #[command(alias = "rm")]
    Remove(RemoveArgs),
}

/// Add a relay, and print the command for its server
///
/// All members learn of the relay, and each new invite names it. An overlay has at most four. Repeat the command
/// to see the code again.
///
/// A new relay gets mail: members leave sealed letters there, so they needn't be awake together.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag relay add relay.example.org
  chinwag relay add 203.0.113.10:443")]
struct AddArgs {
    /// The server's DNS name or IP address, with a port unless that is 7171
    #[arg(value_name = "HOST[:PORT]")]
    address: RelayAddress,
    /// Leave mail at this relay, if it has had none so far
    #[arg(long, conflicts_with = "no_mail")]
    mail: bool,
    /// Leave no mail at this relay, which then only forwards connections
    #[arg(long)]
    no_mail: bool,
}

/// Run a relay in the foreground
///
/// Run this on the server. It needs no daemon, and writes only the sealed letters. It logs to standard error, and runs until TERM
/// or Ctrl-C.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag relay serve cwrelay-7QX4-M2KD-9ZAA-8FJ2-C0M0-4G1G-QM0H-2WK5-DHGQ-JBK5-F1GP-TW3C-CMQ6-YWK7-ZC1H-RXMR-V")]
struct ServeArgs {
    #[command(flatten)]
    flags: ServeFlags,
}

/// List the relays, and this machine's connections to them
///
/// Exits with 1 if none is connected.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag relay list")]
struct ListArgs {}

/// Remove a relay for all members
///
/// Members that meet only through this relay lose each other, so add its successor first. The command asks
/// unless another relay is connected, and names the members that are offline.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag relay remove relay.example.org")]
struct RemoveArgs {
    /// The relay's address, as `chinwag relay list` shows it
    #[arg(value_name = "HOST[:PORT]")]
    address: RelayAddress,
    /// Don't ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
const COLUMNS: [(&str, Align); 6] = [
    ("RELAY", Align::Left),
    ("ADDRESS", Align::Left),
    ("STATE", Align::Left),
    ("MAIL", Align::Left),
    ("ADDED BY", Align::Left),
    ("CARRIES", Align::Left),
];

impl RelayArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        match self.command {
            RelayCommand::Add(args) => add(context, &args).await,
            RelayCommand::Serve(args) => serve(context, &args.flags).await,
            RelayCommand::List(_) => list(context).await,
            RelayCommand::Remove(args) => remove(context, &args).await,
        }
    }
}

async fn add(context: &mut Context, args: &AddArgs) -> Result<Exit, Abort> {
    let AddArgs { address, mail, no_mail } = args;
    let query = RelayQuery { mail: (*mail || *no_mail).then_some(*mail) };
    let client = context.client()?;
    let known = client.relays().await?.relays;
    let relay = client.add_relay(&address.to_string(), query).await?;
    context.out.on_stored();
    if !context.out.json(&relay)? {
        let host = match address {
            RelayAddress::Ip(socket) => socket.ip().to_string(),
            RelayAddress::Host(host) => host.name.to_string(),
        };
        let port = address.port();
        context.out.note(&format!("Run this on {host}, and allow TCP and UDP port {port} there:"))?;
        context.out.line(&format!("  chinwag relay serve {}", printable(&relay.code)))?;
        context.out.note(match relay.mail {
            true => "Members leave sealed letters there, so they needn't be awake together.",
            false => "Members leave no mail there. To change that, repeat this command with --mail.",
        })?;
        if matches!(address, RelayAddress::Ip(_)) {
            context.out.note(
                "With a DNS name in place of this address, the relay could move to another server without a command on any member.",
            )?;
        }
        if let Some(doubt) = doubt_about(address).await {
            let mut note = format!("! {host} {doubt}.");
            // A repetition is a repair, and must not lead to the removal of a relay that works.
            if known.iter().all(|known| known.address != relay.address) {
                let undo = format!("chinwag relay remove {}", text::argument(&relay.address));
                note += &format!(" If it is a mistake: {}", context.out.localize_hint(&undo));
            }
            context.out.note(&note)?;
        }
    }
    Ok(Exit::Yes)
}

/// Why members elsewhere may not reach this address. The server may not exist yet, so that is no error.
async fn doubt_about(address: &RelayAddress) -> Option<&'static str> {
    match address {
        RelayAddress::Ip(socket) => {
            let is_public = Address::new(Transport::Tcp, *socket).is_public();
            (!is_public).then_some("is no public address, so only machines in its network reach it")
        }
        RelayAddress::Host(host) => {
            let lookup = tokio::net::lookup_host((host.name.to_string(), host.port));
            let has_failed = tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await.is_ok_and(|it| it.is_err());
            has_failed.then_some("does not resolve here")
        }
    }
}

async fn serve(context: &Context, flags: &ServeFlags) -> Result<Exit, Abort> {
    if context.out.is_json() {
        let message = "`chinwag relay serve` doesn't take --json";
        return Err(Failure::new(Kind::BadRequest, message).hint("--log-format json").into());
    }
    daemon::serve_relay(flags).await?;
    Ok(Exit::Yes)
}

async fn list(context: &mut Context) -> Result<Exit, Abort> {
    let reply = context.client()?.relays().await?;
    if !context.out.json(&reply)? {
        print_table(context, &reply.relays)?;
    }
    let is_connected = reply.relays.iter().any(|relay| relay.state == RelayState::Connected);
    Ok(if is_connected { Exit::Yes } else { Exit::No })
}

fn print_table(context: &mut Context, relays: &[Relay]) -> std::io::Result<()> {
    if relays.is_empty() {
        let hint = context.out.localize_hint("chinwag relay add HOST");
        return context.out.note(&format!("This overlay has no relay. Add one: {hint}"));
    }
    let names = |names: &[String]| if names.is_empty() { "-".to_owned() } else { text::names(names) };
    let row = |relay: &Relay| {
        let address = printable(&relay.address).to_string();
        // Two members that show different IP addresses for one name may be at different servers.
        let ip = relay.connected_at.map_or("-".to_owned(), |at| at.socket.ip().to_string());
        let state = printable(&relay.describe()).to_string();
        let evicted = if relay.added_by_evicted { " (evicted)" } else { "" };
        let mail = if relay.mail { "yes" } else { "no" };
        vec![address, ip, state, mail.to_owned(), names(&relay.added_by) + evicted, names(&relay.carries)]
    };
    let rows = Vec::from_iter(relays.iter().map(row));
    context.out.table(&COLUMNS, &rows, |index| match relays[index].state {
        RelayState::Connected => None,
        RelayState::Connecting | RelayState::Unused => Some(Tone::Warning),
        RelayState::Unreachable => Some(Tone::Bad),
    })
}

async fn remove(context: &mut Context, args: &RemoveArgs) -> Result<Exit, Abort> {
    let address = args.address.to_string();
    if !args.yes && !confirm_removal(context, &address).await? {
        return Ok(Exit::No);
    }
    let relay = context.client()?.remove_relay(&address).await?;
    context.out.on_stored();
    if !context.out.json(&relay)? {
        context.out.done(&format!("{address} is removed"))?;
    }
    Ok(Exit::Yes)
}

/// Asks unless another relay is connected, because only a command on each member can undo the removal. The
/// connections of this machine don't show which members need the relay: an offline one may have no other path.
async fn confirm_removal(context: &mut Context, address: &str) -> Result<bool, Abort> {
    let client = context.client()?;
    let relays = client.relays().await?.relays;
    // The daemon refuses an address that isn't listed.
    let Some(relay) = relays.iter().find(|relay| relay.address == address) else { return Ok(true) };
    if relays.iter().any(|other| other.address != address && other.state == RelayState::Connected) {
        return Ok(true);
    }

    let mut reasons = Vec::new();
    if relays.len() == 1 {
        reasons.push("it is the overlay's last relay".to_owned());
    } else {
        reasons.push("no other relay is connected".to_owned());
    }
    if !relay.carries.is_empty() {
        reasons.push(format!("this machine reaches {} only through it", text::names(&relay.carries)));
    }
    let mut members = client.members().await?.members;
    members.retain(|member| !member.is_self && !member.state.is_online());
    if !members.is_empty() {
        let names = text::all_names(&Vec::from_iter(members.into_iter().map(|member| member.name)));
        reasons.push(format!("asleep or offline, and perhaps without another way back: {names}"));
    }
    reasons.push("to undo the removal, `chinwag relay add` must be run on each machine".to_owned());

    let harm = format!("members that meet only at {address} would lose each other");
    if !context.is_interactive() {
        let failure = Failure::new(Kind::Refused, format!("nothing was done: {harm}"));
        let failure = reasons.into_iter().fold(failure, |failure, reason| failure.because(reason));
        return Err(failure.hint("add another relay first").hint("repeat the command with --yes").into());
    }
    context.out.message(&format!("! The {harm}:\n  {}", reasons.join("\n  ")))?;
    Ok(context.confirm(&format!("Remove {address}?"))?)
}
