use crate::context::Context;
use crate::daemon::{self, RelayArgs as ServeFlags};
use crate::exit::Abort;
use crate::render::output::Tone;
use crate::render::text::{self, Align};
use chinwag_api::{Exit, Failure, Kind, Relay, RelayState};
use chinwag_base::key::printable;
use chinwag_base::relay::RelayAddress;

/// Let members in different places meet through a server
///
/// A relay runs on a server that all members can reach. It forwards their encrypted connections, and helps them
/// to connect directly. It is no member: it stores nothing, and sees neither keys nor values.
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
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag relay add relay.example.org
  chinwag relay add 203.0.113.10:443")]
struct AddArgs {
    /// The server's DNS name or IP address, with a port unless that is 7171
    #[arg(value_name = "HOST[:PORT]")]
    address: RelayAddress,
}

/// Run a relay in the foreground
///
/// Run this on the server. It needs no daemon and writes no file. It logs to standard error, and runs until TERM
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
/// Members that meet only through this relay lose each other, so add its successor first.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag relay remove relay.example.org")]
struct RemoveArgs {
    /// The relay's address, as `chinwag relay list` shows it
    #[arg(value_name = "HOST[:PORT]")]
    address: RelayAddress,
}

const COLUMNS: [(&str, Align); 4] =
    [("RELAY", Align::Left), ("STATE", Align::Left), ("ADDED BY", Align::Left), ("CARRIES", Align::Left)];

impl RelayArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        match self.command {
            RelayCommand::Add(args) => add(context, &args.address).await,
            RelayCommand::Serve(args) => serve(context, &args.flags).await,
            RelayCommand::List(_) => list(context).await,
            RelayCommand::Remove(args) => remove(context, &args.address).await,
        }
    }
}

async fn add(context: &mut Context, address: &RelayAddress) -> Result<Exit, Abort> {
    let relay = context.client()?.add_relay(&address.to_string()).await?;
    context.out.on_stored();
    if !context.out.json(&relay)? {
        let host = match address {
            RelayAddress::Ip(socket) => socket.ip().to_string(),
            RelayAddress::Host(host) => host.name.to_string(),
        };
        let port = address.port();
        context.out.note(&format!("Run this on {host}, and allow TCP and UDP port {port} there:"))?;
        context.out.line(&format!("  chinwag relay serve {}", printable(&relay.code)))?;
    }
    Ok(Exit::Yes)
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
        return context.out.note(&format!("No relays yet. Add one: {hint}"));
    }
    let names = |names: &[String]| if names.is_empty() { "-".to_owned() } else { text::names(names) };
    let row = |relay: &Relay| {
        let address = printable(&relay.address).to_string();
        let state = printable(&relay.describe()).to_string();
        vec![address, state, names(&relay.added_by), names(&relay.carries)]
    };
    let rows = Vec::from_iter(relays.iter().map(row));
    context.out.table(&COLUMNS, &rows, |index| match relays[index].state {
        RelayState::Connected => None,
        RelayState::Connecting | RelayState::Unused => Some(Tone::Warning),
        RelayState::Unreachable => Some(Tone::Bad),
    })
}

async fn remove(context: &mut Context, address: &RelayAddress) -> Result<Exit, Abort> {
    let relay = context.client()?.remove_relay(&address.to_string()).await?;
    context.out.on_stored();
    if context.out.json(&relay)? {
        return Ok(Exit::Yes);
    }
    context.out.done(&format!("{address} is removed"))?;
    if !relay.carries.is_empty() {
        let members = text::names(&relay.carries);
        let undo =
            context.out.localize_hint(&format!("chinwag relay add {}", text::argument(&relay.address)));
        context.out.note(&format!(
            "! This machine has reached {members} through it. If no other path exists, run this on each machine: {undo}"
        ))?;
    }
    Ok(Exit::Yes)
}
