mod reach;
mod store;

use crate::context::Context;
use crate::exit::Abort;
use crate::render::output::Tone;
use crate::render::text::{UNKNOWN, argument, count, list};
use crate::select::Found;
use crate::{daemon, stopped};
use chinwag_api::english::by_number;
use chinwag_api::runtime::{Listing, Runtime};
use chinwag_api::{CheckStatus, Client, Doctor, Exit, Failure, Finding, Kind, human};
use chinwag_base::key::printable;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The timeout for a daemon's reply. A daemon that is merely slow replies much sooner.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);

/// Find problems and suggest a fix for each
///
/// Checks the data directory, the disk and this member's credentials. If the daemon is running, also checks
/// its ports, its connections, UDP, multicast and the clocks. Problems come first: ✗ is broken, ! needs
/// attention soon, ✓ is fine, and – was not checked. i is information, such as members that are offline.
/// Exits with 1 if there is a problem.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag doctor
  chinwag doctor --reach
  chinwag doctor --store --data /var/lib/chinwag")]
pub(crate) struct DoctorArgs {
    /// Check this data directory, whether or not a daemon runs on it [default: the daemon's]
    #[arg(long, value_name = "DIR", env = "CHINWAG_DATA")]
    data: Option<PathBuf>,
    /// Give each check that has passed its own line
    #[arg(long)]
    all: bool,
    /// Verify the store on disk instead
    ///
    /// Verifies every checksum, and compares the result with the running daemon's keys. A running
    /// daemon repairs what is found; otherwise nothing changes. Needs as much time and memory as starting the
    /// daemon.
    #[arg(long)]
    store: bool,
    /// With --store, also verify every blob of the DHT against its hash
    #[arg(long, requires = "store")]
    blobs: bool,
    /// Test which members can reach each other instead
    ///
    /// Every online member pings the members that it is connected to, and reports those that don't answer.
    /// Takes up to 4 seconds.
    #[arg(long, conflicts_with = "store")]
    reach: bool,
}

impl DoctorArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        if self.store {
            return store::run(context, self.data.as_deref(), self.blobs).await;
        }
        if self.reach {
            let client = match find_daemon(context, self.data.as_deref())? {
                Found::Running(client) => client,
                Found::Directory(data) => {
                    stopped::check(&data)?;
                    let up = stopped::up_command(context.default_data.as_deref(), &data);
                    return Err(Failure::new(Kind::Unreachable, "--reach needs a running daemon")
                        .hint(up)
                        .into());
                }
                Found::Nothing => context.client()?,
            };
            return reach::run(context, &client).await;
        }
        let report = self.examine(context).await?;
        let exit = if report.healthy { Exit::Yes } else { Exit::No };
        if context.out.json(&report)? {
            return Ok(exit);
        }
        print_findings(context, &report.findings, self.all)?;
        Ok(exit)
    }

    async fn examine(&self, context: &Context) -> Result<Doctor, Failure> {
        let mut findings = vec![check_runtime_dir(&context.runtime)];
        let listing = context.runtime.list().unwrap_or_default();
        findings.extend(check_running_daemons(&listing).await);

        let client = match find_daemon(context, self.data.as_deref())? {
            Found::Running(client) => client,
            Found::Directory(data) => return self.examine_directory(context, data, findings),
            Found::Nothing => return self.examine_directory(context, daemon::default_dir()?, findings),
        };

        match client.doctor().await {
            Ok(report) => {
                findings.push(check_daemon_version(&client).await?);
                findings.extend(report.findings);
                Ok(Doctor::new(report.name, report.data, findings))
            }
            Err(failure) if matches!(failure.kind, Kind::Timeout | Kind::Unreachable | Kind::Gone) => {
                let entry = listing.live.into_iter().find(|entry| entry.socket == client.socket());
                let Some(entry) = entry else { return Err(failure) };
                // `check_running_daemons` has already reported that this daemon does not answer.
                Ok(offline_report(Some(entry.name.to_string()), entry.data, findings))
            }
            Err(failure) => Err(failure),
        }
    }

    /// Completes the report for the directory `data`, whose daemon has no socket.
    fn examine_directory(
        &self,
        context: &Context,
        data: PathBuf,
        mut findings: Vec<Finding>,
    ) -> Result<Doctor, Failure> {
        daemon::check_utf8(&data)?;
        findings.push(no_daemon_finding(context, &data));
        // The checks ask whether this user could start the daemon, and root didn't ask for that.
        if self.data.is_none() && stopped::is_of_another_user(&data) {
            let message = format!("{} belongs to another user, so it was not checked", data.display());
            findings.push(Finding::unknown("data", message));
            return Ok(Doctor::new(None, data, findings));
        }
        Ok(offline_report(None, data, findings))
    }
}

/// Finds the daemon that `-n` or `--socket` selects, else the daemon that runs on `data`,
/// else the default one.
fn find_daemon(context: &Context, data: Option<&Path>) -> Result<Found, Failure> {
    let is_selected = context.global.name.is_some() || context.global.socket.is_some();
    match data {
        Some(data) if !is_selected => Ok(context.selection.find_at(data)),
        _ => context.selection.find(),
    }
}

/// Reports that no daemon runs. That is a problem only if the data directory belongs to an overlay.
fn no_daemon_finding(context: &Context, data: &Path) -> Finding {
    if let Err(failure) = stopped::check(data) {
        return Finding { tries: failure.tries, ..Finding::new("daemon", CheckStatus::Bad, failure.message) };
    }
    let up = stopped::up_command(context.default_data.as_deref(), data);
    let unchecked = "network, members and clocks were not checked";
    let Some(overlay) = daemon::overlay_of(data) else {
        let message = format!("no daemon is running, so {unchecked}");
        return Finding::unknown("daemon", message).hint(up);
    };
    let args = daemon::DaemonArgs { data: Some(data.to_owned()), ..daemon::DaemonArgs::default() };
    // Starting a former member would mend nothing. The check of the grant reports its removal.
    if daemon::Background::new(args).is_ok_and(|background| background.exclusion().is_some()) {
        return Finding::unknown("daemon", "no daemon is running");
    }
    let message =
        format!("no daemon is running, so this member is offline in overlay {overlay}; {unchecked}");
    let Some((why, tries)) = stopped::last_failure(data) else {
        return Finding::bad("daemon", message, up);
    };
    let finding = Finding::new("daemon", CheckStatus::Bad, format!("no daemon is running; {why}"));
    Finding { tries, ..finding }.hint(up)
}

/// Builds the report for a data directory without a responding daemon.
fn offline_report(name: Option<String>, data: PathBuf, mut findings: Vec<Finding>) -> Doctor {
    findings.extend(daemon::examine(&data));
    Doctor::new(name, data, findings)
}

/// Prints the findings, and then the number of problems. Without `all`, the passed checks share a line.
fn print_findings(context: &mut Context, findings: &[Finding], all: bool) -> std::io::Result<()> {
    let mut passed = BTreeSet::new();
    let mut listed = Vec::new();
    for finding in findings {
        if !all && finding.status == CheckStatus::Good && finding.tries.is_empty() {
            passed.insert(finding.check.as_str());
        } else {
            listed.push(finding);
        }
    }

    let width = listed.iter().map(|finding| finding.check.chars().count()).max().unwrap_or(0);
    for finding in &listed {
        print_finding(context, finding, width)?;
        // A check can have several findings. It counts as passed only if none of them is listed.
        passed.remove(finding.check.as_str());
    }

    if !passed.is_empty() {
        let checks = Vec::from_iter(passed);
        context.out.done(&printable(&checks.join(" ")))?;
    }

    let is_cut_off = findings.iter().any(|it| {
        it.status == CheckStatus::Info && matches!(it.check.as_str(), "offline" | "silent" | "members")
    });
    let problems = findings.iter().filter(|finding| finding.status.needs_action()).count() as u64;
    context.out.note(&match problems {
        0 if is_cut_off => "This machine reaches no other member.".to_owned(),
        0 => "No problems found.".to_owned(),
        n => format!("{} {} attention.", count(n, "problem"), by_number(n, "needs", "need")),
    })
}

fn print_finding(context: &mut Context, finding: &Finding, width: usize) -> std::io::Result<()> {
    let (tone, sign) = match finding.status {
        CheckStatus::Good => (Tone::Good, "✓"),
        CheckStatus::Unknown => (Tone::Faint, UNKNOWN),
        CheckStatus::Info => (Tone::Faint, "i"),
        CheckStatus::Warning => (Tone::Warning, "!"),
        CheckStatus::Bad => (Tone::Bad, "✗"),
    };
    let sign = context.out.paint(tone, sign);
    let check = printable(&finding.check);
    context.out.line(&format!("{sign} {check:<width$}  {}", printable(&finding.message)))?;
    if !finding.tries.is_empty() {
        let tries: Vec<String> =
            finding.tries.iter().map(|hint| context.out.localize_hint(&printable(hint))).collect();
        context.out.line(&format!("  {:<width$}  try: {}", "", human::alternatives(&tries, width + 4)))?;
    }
    Ok(())
}

fn check_runtime_dir(runtime: &Runtime) -> Finding {
    let path = |path: &Path| path.display().to_string();
    match runtime.check() {
        Ok(true) => Finding::good("runtime", format!("{} is private to you", path(runtime.path()))),
        Ok(false) => Finding::unknown(
            "runtime",
            format!("{} does not exist yet; the first start creates it", path(runtime.path())),
        ),
        Err(error) => {
            let failure = Failure::from(error);
            let mut finding = Finding::new("runtime", CheckStatus::Bad, failure.message);
            finding.tries = failure.tries;
            if finding.tries.is_empty() {
                finding.hint("set CHINWAG_RUNTIME_DIR to a directory of your own")
            } else {
                finding
            }
        }
    }
}

/// Checks that each running daemon of this user responds.
async fn check_running_daemons(listing: &Listing) -> Vec<Finding> {
    let mut answer = Vec::new();
    let mut findings = Vec::new();
    for entry in &listing.live {
        let client = Client::new(&entry.socket).with_timeout(REPLY_TIMEOUT);
        match client.version().await {
            Ok(_) => answer.push(entry.name.to_string()),
            Err(failure) => findings.push(Finding::bad(
                "daemon",
                format!(
                    "{} (pid {}) is running but does not answer: {}",
                    entry.name, entry.pid, failure.message
                ),
                format!(
                    "see its log; if it hangs: {}, then chinwag -n {} up --data {}",
                    chinwag_os::hints::terminate(entry.pid),
                    entry.name,
                    argument(&entry.data)
                ),
            )),
        }
    }

    match answer.as_slice() {
        [] => {}
        [one] => findings.insert(0, Finding::good("daemon", format!("{one} runs and answers"))),
        [first, ..] => {
            let message = format!("{} run and answer; choose one: chinwag -n {first}", list(&answer));
            findings.insert(0, Finding::good("daemon", message));
        }
    }

    if !listing.stale.is_empty() {
        let files: Vec<String> = listing.stale.iter().map(|stale| stale.file.clone()).collect();
        let message = format!("{} in the runtime directory belong to no running daemon", list(&files));
        findings.push(Finding::unknown("runtime", message));
    }
    findings
}

async fn check_daemon_version(client: &Client) -> Result<Finding, Failure> {
    let theirs = client.version().await?.release;
    let ours = env!("CARGO_PKG_VERSION");
    Ok(match theirs == ours {
        true => Finding::good("version", format!("this program and the daemon are chinwag {ours}")),
        false => Finding::warning(
            "version",
            format!("this program is chinwag {ours}, and the daemon is chinwag {theirs}"),
            "chinwag restart",
        ),
    })
}
