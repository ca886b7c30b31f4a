use crate::context::Context;
use crate::exit::Abort;
use crate::{daemon, select};
use chinwag_api::{Exit, InitRequest};
use chinwag_base::key::printable;
use chinwag_base::{Name, OverlayName};
use std::path::PathBuf;

/// Create an overlay, with this machine as its first member
///
/// A running daemon becomes the first member. Without one the data directory is prepared, and `chinwag up` starts the
/// daemon.
#[derive(Debug, clap::Args)]
pub(crate) struct InitArgs {
    /// The overlay's name: lower-case letters and digits
    overlay: OverlayName,
    /// Use this data directory, and the daemon that runs on it if one does
    #[arg(long, value_name = "DIR", env = "CHINWAG_DATA")]
    data: Option<PathBuf>,
    /// Also keep the root key on this machine's disk, where `chinwag config root-code` finds it
    #[arg(long)]
    keep_root: bool,
}

impl InitArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let running = select::find_for_init_or_join(
            &context.global.selector(),
            self.data.as_deref(),
            &context.runtime,
        )?;
        let is_running = running.is_some();
        let name: Option<Name> = context.global.name.clone();
        let reply = match running {
            Some(client) => {
                client.init(&InitRequest { name: self.overlay, keep_root: self.keep_root }).await?
            }
            None => daemon::init_overlay(self.data.as_deref(), name, self.overlay, self.keep_root)?,
        };
        if context.out.json(&reply)? {
            return Ok(Exit::Yes);
        }
        let (overlay, name) = (&reply.overlay.name, &reply.name);
        context.out.done(&format!("overlay {overlay} made, {name} is its first member"))?;
        context.out.note(
            "Write its root code down. It evicts any machine that is stolen, and is not shown again:",
        )?;
        context.out.line(&format!("  {}", printable(&reply.root)))?;
        // If other daemons are running, the suggested command must select the new daemon with `-n`.
        let is_alone = context.runtime.list().is_ok_and(|listing| listing.live.is_empty());
        let invite = match is_running || is_alone || context.global.name.is_some() {
            true => "chinwag invite".to_owned(),
            false => format!("chinwag -n {} invite", reply.name),
        };
        let up = if is_running { "" } else { "chinwag up -d && " };
        let next = context.out.localize_hint(&format!("{up}{invite}"));
        context.out.note(&format!("Next: {next}"))?;
        Ok(Exit::Yes)
    }
}
