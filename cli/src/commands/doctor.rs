use crate::context::Context;
use crate::exit::Abort;
use crate::render::output::Tone;
use crate::render::text::{UNKNOWN, count, list};
use crate::{daemon, select};
use chinwag_api::runtime::{Listing, Runtime};
use chinwag_api::{CheckStatus, Client, Doctor, Exit, Failure, Finding, Kind};
use chinwag_base::key::printable;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The timeout for a daemon's reply. A daemon that is merely slow replies much sooner.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);

/// Find problems, and say what to do about each
///
/// Checks the data directory, the disk, the keys and the grant, and with a running daemon also its listeners, its
/// connections, UDP, multicast and the clocks. ✗ does not work, ! will need attention soon, ✓ is fine, and – could not be
/// checked. Problems come first. Exits 1 if there are any.
#[derive(Debug, clap::Args)]
pub(crate) struct DoctorArgs {
    /// Check this data directory, and the daemon that runs on it [default: the chosen daemon's]
    #[arg(long, value_name = "DIR", env = "CHINWAG_DATA")]
    data: Option<PathBuf>,
}

impl DoctorArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let report = self.examine(context).await?;
        let exit = if report.healthy { Exit::Yes } else { Exit::No };
        if context.out.json(&report)? {
            return Ok(exit);
        }
        print_findings(context, &report.findings)?;
        Ok(exit)
    }

    async fn examine(&self, context: &Context) -> Result<Doctor, Failure> {
        let mut findings = vec![check_runtime_dir(&context.runtime)];
        let listing = context.runtime.list().unwrap_or_default();
        findings.extend(check_running_daemons(&listing).await);
        // `check_runtime_dir` above has already reported a runtime directory that cannot be used.
        let usable = context.runtime.check().is_ok();
        let client = match &self.data {
            Some(data) if usable && context.global.name.is_none() && context.global.socket.is_none() => {
                select::find_at(data, &context.runtime)?
            }
            _ if usable || context.global.socket.is_some() => {
                select::find(&context.global.selector(), &context.runtime)?
            }
            _ => None,
        };
        let Some(client) = client else {
            let data = self.data.clone().map_or_else(daemon::default_dir, Ok)?;
            daemon::check_utf8(&data)?;
            findings.push(no_daemon_finding(&data, self.data.is_some()));
            return Ok(offline_report(None, data, findings));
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
}

/// Reports that no daemon runs. That is a problem only if the data directory belongs to an overlay.
fn no_daemon_finding(data: &Path, is_named: bool) -> Finding {
    let unchecked = "network, members and clocks were not checked";
    let Some(overlay) = daemon::overlay_of(data) else {
        let message = format!("no daemon runs, so {unchecked}");
        return Finding::unknown("daemon", message).hint("chinwag up");
    };
    let message = format!("no daemon runs, so this machine is missing in overlay {overlay}; {unchecked}");
    let of = if is_named { format!(" --data {}", data.display()) } else { String::new() };
    Finding::bad("daemon", message, format!("chinwag up{of}"))
}

/// Builds the report for a data directory without a responding daemon.
fn offline_report(name: Option<String>, data: PathBuf, mut findings: Vec<Finding>) -> Doctor {
    findings.extend(daemon::examine(&data));
    Doctor::new(name, data, findings)
}

/// Prints one line for each finding, and then the number of problems.
pub(super) fn print_findings(context: &mut Context, findings: &[Finding]) -> std::io::Result<()> {
    let width = findings.iter().map(|finding| finding.check.chars().count()).max().unwrap_or(0);
    for finding in findings {
        print_finding(context, finding, width)?;
    }
    let problems = findings.iter().filter(|finding| finding.status.needs_action()).count() as u64;
    context.out.note(&match problems {
        0 => "No problems found.".to_owned(),
        1 => "1 problem needs attention.".to_owned(),
        n => format!("{} need attention.", count(n, "problem")),
    })
}

fn print_finding(context: &mut Context, finding: &Finding, width: usize) -> std::io::Result<()> {
    let (tone, sign) = match finding.status {
        CheckStatus::Good => (Tone::Good, "✓"),
        CheckStatus::Unknown => (Tone::Faint, UNKNOWN),
        CheckStatus::Warning => (Tone::Warning, "!"),
        CheckStatus::Bad => (Tone::Bad, "✗"),
    };
    let sign = context.out.paint(tone, sign);
    let check = printable(&finding.check);
    context.out.line(&format!("{sign} {check:<width$}  {}", printable(&finding.message)))?;
    if !finding.tries.is_empty() {
        let tries: Vec<String> =
            finding.tries.iter().map(|hint| context.out.localize_hint(&printable(hint))).collect();
        context.out.line(&format!("  {:<width$}  try: {}", "", tries.join("    or: ")))?;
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
                format!("{} (pid {}) runs and does not answer: {}", entry.name, entry.pid, failure.message),
                format!("see its log; if it hangs: kill {}, then chinwag up", entry.pid),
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
    let theirs = client.version().await?.version;
    let ours = env!("CARGO_PKG_VERSION");
    Ok(match theirs == ours {
        true => Finding::good("version", format!("chinwag and chinwagd {ours}")),
        false => Finding::warning(
            "version",
            format!("this program is chinwag {ours}, and the daemon is chinwagd {theirs}"),
            "chinwag restart",
        ),
    })
}
