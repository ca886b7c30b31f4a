use crate::complete;
use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::{CatalogMember, Client, Exit, Failure, HealthStatus, Kind, MemberState};
use chinwag_base::key::printable;
use std::time::Duration;

/// How long a daemon that has just started may take to connect to the member.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Print the IP address at which this machine reaches a member
///
/// Exits with 1 and prints no address if the member is reached only through a relay or a NAT.
/// The same holds for an offline member, because another machine may have its address by now.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag ip bob
  ssh \"$(chinwag ip bob)\"")]
pub(crate) struct IpArgs {
    /// The member's name; if several share it, the one that is online
    #[arg(add = complete::members())]
    member: String,
}

impl IpArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let mut member = loop {
            let found = self.find(&client).await;
            let is_early = match &found {
                Ok(member) => member.state == MemberState::Connecting,
                Err(failure) => failure.kind == Kind::Busy,
            };
            if !is_early || context.started.elapsed() > CONNECT_TIMEOUT {
                break found?;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };

        if !member.state.is_online() {
            // The member may be back, perhaps at another address, without having reached this daemon yet.
            let dialled = client.dial_and_explain(&member.id.to_string()).await?;
            if dialled.member.state.is_online() {
                member = self.find(&client).await?;
            }
        }

        if !member.direct {
            let message = format!("this machine has no address for {}", member.name);
            let failure = Failure::new(Kind::CheckFailed, message)
                .because("it is reached only through a relay or a NAT, which only chinwag's traffic passes");
            return Err(failure.hint("connect both machines to one network, or to a VPN").into());
        }

        let is_printed = context.out.json(&member)?;
        if member.health.status != HealthStatus::Passing {
            let state = printable(&member.health.output);
            context.out.note(&format!("! {state}; its last known address is {}", member.address))?;
            return Ok(Exit::No);
        }
        if !is_printed {
            context.out.line(&member.address.to_string())?;
        }
        Ok(Exit::Yes)
    }

    async fn find(&self, client: &Client) -> Result<CatalogMember, Failure> {
        let catalog = client.services().await?;
        let found = match catalog.member_named(|name| name == self.member) {
            Some(member) => Some(member),
            // The daemon also resolves ids, and has the errors for unknown and ambiguous names.
            None => catalog.member(&client.explain(&self.member).await?.member.id),
        };
        found.cloned().ok_or_else(|| Failure::new(Kind::Busy, format!("{} is still joining", self.member)))
    }
}
