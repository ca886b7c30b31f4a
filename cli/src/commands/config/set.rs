use super::Target;
use super::save::SavedChanges;
use super::show::shown;
use crate::context::Context;
use crate::daemon::config::{self, Change, Listen};
use crate::exit::Abort;
use crate::stopped;
use chinwag_api::Exit;
use chinwag_base::key::printable;
use clap_complete::{ArgValueCandidates, CompletionCandidate};
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};

/// Change a setting
///
/// The value is saved in config.toml, whose comments are kept. A running daemon applies `log` and `tags` at once, and other
/// settings after `chinwag restart`. `chinwagd --help` describes each setting.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag config set mdns off
  chinwag config set listen 192.168.1.20,10.8.0.3
  chinwag config set tags.role db  # keeps the other tags")]
pub(super) struct SetArgs {
    /// A name from `chinwag config show`, or tags.NAME for one tag
    #[arg(add = setting_names())]
    setting: String,
    /// The value, as for the flag: on or off for a switch, commas in a list
    #[arg(allow_negative_numbers = true)]
    value: String,
}

impl SetArgs {
    pub(super) async fn run(self, context: &mut Context, target: Target<'_>) -> Result<Exit, Abort> {
        let saved = SavedChanges::new(&[Change::set(&self.setting, &self.value)?], target).await?;
        let message =
            format!("saved {} = {} in {}", printable(&self.setting), shown(&self.value), saved.file());
        let exit = finish(context, target, &saved, &message)?;
        // The value stays saved, because the address may belong to a VPN that is down.
        if matches!(self.setting.as_str(), "listen" | "open")
            && let Some(ip) = find_missing_ip(&self.value)
        {
            let data = stopped::data_flag(context.default_data.as_deref(), target.data);
            let setting = &self.setting;
            let way_back = match (target.daemon, target.file) {
                (Some(_), _) => context.out.localize_hint(&format!("chinwag config unset {setting}")),
                (None, None) => format!("chinwag config unset {setting}{data}"),
                (None, Some(_)) => format!("remove `{setting}` from {}", saved.file()),
            };
            context.out.note(&format!(
                "! This machine does not have the address {ip} now, so the daemon may not start.\n  try: {way_back}"
            ))?;
        }
        Ok(exit)
    }
}

/// Returns the first IP in a list of listen addresses that this machine doesn't have.
fn find_missing_ip(addresses: &str) -> Option<IpAddr> {
    let is_missing =
        |ip: IpAddr| UdpSocket::bind((ip, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable);
    addresses
        .split(',')
        .filter_map(|address| match address.trim().parse::<Listen>().ok()? {
            Listen::Port(_) => None,
            Listen::Socket(socket) => Some(socket.ip()),
            Listen::Multiaddr(address) => Some(address.socket.ip()),
        })
        .find(|ip| !ip.is_unspecified() && is_missing(*ip))
}

/// Reset a setting to its default
///
/// The setting is removed from config.toml, whose comments are kept.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  chinwag config unset listen\n  chinwag config unset tags.role")]
pub(super) struct UnsetArgs {
    /// A name from `chinwag config show`, or tags.NAME for one tag
    #[arg(add = setting_names())]
    setting: String,
}

impl UnsetArgs {
    pub(super) async fn run(self, context: &mut Context, target: Target<'_>) -> Result<Exit, Abort> {
        let saved = SavedChanges::new(&[Change::unset(&self.setting)], target).await?;
        let (setting, file) = (printable(&self.setting), saved.file());
        let message = match saved.has_changed() {
            true => format!("removed {setting} from {file}"),
            false => format!("{setting} is not set in {file}; nothing changed"),
        };
        finish(context, target, &saved, &message)
    }
}

fn finish(
    context: &mut Context,
    target: Target<'_>,
    saved: &SavedChanges,
    message: &str,
) -> Result<Exit, Abort> {
    let settings = saved.settings()?;
    if !context.out.json(&settings)? {
        context.out.done(message)?;
        saved.report_effect(&mut context.out)?;
        if saved.has_changed() && saved.is_in_effect() {
            context.out.note("The change is in effect.")?;
        }
        if target.daemon.is_none() {
            let data = stopped::data_flag(context.default_data.as_deref(), target.data);
            let next = match target.file {
                // Such a file usually belongs to a system service, which `up` doesn't start.
                Some(_) => "It reads the file at its next start.".to_owned(),
                None => format!("To start it: {}", context.out.localize_hint(&format!("chinwag up{data}"))),
            };
            context.out.note(&format!("The daemon is not running. {next}"))?;
        }
    }
    Ok(Exit::Yes)
}

fn setting_names() -> ArgValueCandidates {
    ArgValueCandidates::new(|| config::setting_names().into_iter().map(CompletionCandidate::new).collect())
}
