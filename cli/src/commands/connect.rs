use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::{ConnectRequest, Exit};
use chinwag_base::key::printable;

/// Dial a member at an address that this daemon doesn't know
///
/// Members find each other by themselves on one network, through a relay, and at their last addresses. This
/// command is for the rest, such as a laptop that was away while the others moved. One member is enough,
/// because it sends the addresses of the others.
///
/// The daemon first reads the key at that address, and goes on only if it is the key of a member that it
/// knows. Exits with 1 if no daemon answers there, or a stranger does.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag connect 100.64.0.7
  chinwag connect home.example.org:443")]
pub(crate) struct ConnectArgs {
    /// The member's IP address or DNS name, with its port unless that is 7171
    address: String,
}

impl ConnectArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let reply = context.client()?.connect(&ConnectRequest { address: self.address }).await?;
        if context.out.json(&reply)? {
            return Ok(Exit::Yes);
        }

        let name = printable(&reply.name);
        let socket = reply.address.socket;
        context.out.done(&format!("connected to {name} at {socket}"))?;
        if !reply.announced && !reply.address.is_loopback() {
            context.out.note(&format!(
                "{name} doesn't announce this address, so it won't be dialled again when the connection ends. \
                 To keep it, run on {name}: chinwag config set announce {socket} && chinwag restart"
            ))?;
        }
        Ok(Exit::Yes)
    }
}
