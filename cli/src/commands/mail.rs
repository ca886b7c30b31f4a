use super::config::{SavedChanges, Target};
use crate::context::Context;
use crate::daemon::config::Change;
use crate::daemon::prepare_mail_folder;
use crate::exit::Abort;
use chinwag_api::{Client, Exit, Failure, Kind};
use chinwag_base::key::printable;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// After three seconds the daemon says that a folder hangs.
const LISTING_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Let laptops that are never awake together exchange letters
///
/// A member leaves its writes and files in sealed letters for each member that is away. They wait at a relay
/// (`chinwag relay add`) or in a folder, and `chinwag status` shows how far they are.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag mail folder ~/Dropbox")]
pub(crate) struct MailArgs {
    #[command(subcommand)]
    command: MailCommand,
}

#[derive(Debug, clap::Subcommand)]
enum MailCommand {
    Folder(FolderArgs),
}

/// Exchange letters through a folder that reaches each laptop
///
/// Run this on each laptop, with a folder that Dropbox, iCloud Drive, Syncthing, a share or a USB stick brings to
/// all of them. chinwag uses only its own directory there. To end it: `chinwag config unset mail_folder`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag mail folder ~/Dropbox
  chinwag mail folder /media/ada/stick")]
struct FolderArgs {
    /// The folder, which must exist
    #[arg(value_name = "PATH")]
    path: PathBuf,
}

impl MailArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let MailCommand::Folder(FolderArgs { path }) = self.command;
        let client = context.client()?;
        let status = client.status().await?;
        let Some(overlay) = &status.overlay else {
            let failure = Failure::new(Kind::NoOverlay, "this daemon belongs to no overlay yet");
            return Err(failure.hint("chinwag init NAME    or: chinwag join INVITE").into());
        };
        let (folder, dir) = prepare_mail_folder(&path, overlay.id)?;

        let change = Change::set("mail_folder", &folder)?;
        let target = Target { data: &status.data, file: None, daemon: Some(&client) };
        let saved = SavedChanges::new(&[change], target).await?;
        let settings = saved.settings()?;
        if let Err(failure) = check_in_use(&client, &folder).await {
            saved.report_effect(&mut context.out)?;
            saved.undo().await?;
            return Err(failure.because("the setting is unchanged").into());
        }
        if !context.out.json(&settings)? {
            context.out.done(&format!("letters now go through {}", shown(&dir)))?;
            context
                .out
                .note("Each other laptop needs this command too, with its own path to that folder.")?;
            context.out.note("A member gets letters once its own first letter has arrived here.")?;
        }
        Ok(Exit::Yes)
    }
}

/// The daemon may run as another user, or in a sandbox.
async fn check_in_use(client: &Client, folder: &str) -> Result<(), Failure> {
    let deadline = Instant::now() + LISTING_TIMEOUT;
    let failure = Failure::new(Kind::Refused, format!("the daemon cannot use {}", printable(folder)));
    loop {
        let status = client.status().await?;
        let mut carriers = status.mail.iter().flat_map(|mail| &mail.carriers);
        match carriers.find(|carrier| carrier.is_folder && carrier.name == folder) {
            Some(carrier) if let Some(problem) = &carrier.problem => {
                return Err(failure.because(format!("for the daemon, it {problem}")));
            }
            // A new member reads no letters until its keys have arrived.
            Some(carrier) if carrier.is_listed || status.is_joining() => return Ok(()),
            _ if Instant::now() >= deadline => return Err(failure.hint("chinwag status")),
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

fn shown(path: &Path) -> String {
    printable(&path.to_string_lossy()).into_owned()
}
