use crate::context::Context;
use crate::exit::Abort;
use crate::select;
use chinwag_api::{Exit, Schema, Version};
use chinwag_base::key::printable;
use chinwag_base::{PROTOCOL_VERSION, PROTOCOL_VERSION_MIN};
use serde::Serialize;

/// Show the version of this program, and of the daemon if one runs
#[derive(Debug, clap::Args)]
pub(crate) struct VersionArgs {}

/// The output of `version --json`: the versions of this program and of the daemon.
#[derive(Debug, Serialize)]
struct Versions {
    version: String,
    protocol: u16,
    protocol_min: u16,
    daemon: Option<Version>,
}

impl Schema for Versions {
    const SCHEMA: &'static str = "chinwag.versions/1";
}

impl VersionArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        // An unreachable daemon is not an error here.
        let daemon = match select::find(&context.global.selector(), &context.runtime) {
            Ok(Some(client)) => client.version().await.ok(),
            _ => None,
        };
        let versions = Versions {
            version: env!("CARGO_PKG_VERSION").into(),
            protocol: PROTOCOL_VERSION,
            protocol_min: PROTOCOL_VERSION_MIN,
            daemon,
        };
        if context.out.json(&versions)? {
            return Ok(Exit::Yes);
        }
        context.out.line(&format!("chinwag  {}, protocol {}", versions.version, versions.protocol))?;
        if let Some(daemon) = &versions.daemon {
            context.out.line(&format!(
                "chinwagd {}, protocol {}",
                printable(&daemon.version),
                daemon.protocol
            ))?;
        }
        Ok(Exit::Yes)
    }
}
