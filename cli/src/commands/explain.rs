mod sync;

use crate::complete;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::evidence::{conclusion, describe_dated_evidence, last_dial, latest_incident, learned};
use crate::render::output::{Output, Tone};
use crate::render::summary::format_unreplicated_files;
use crate::render::text::{self, Align};
use chinwag_api::mail::{self, Delivery, Place};
use chinwag_api::{
    Diff, EvidenceEntry, EvidenceKind, Exit, Explanation, Member, MemberState, Schema, UnreplicatedFiles,
    human,
};
use chinwag_base::key::printable;
use clap::builder::NonEmptyStringValueParser;
use serde::Serialize;

/// Show why and since when a member is down, and what it missed
///
/// The first line is the conclusion. The last lines show the writes that either side was missing when the two
/// last compared. A member that isn't connected is dialled first.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag explain bob
  chinwag explain bob --verbose")]
pub(crate) struct ExplainArgs {
    /// The member's name, or its id or a unique part of that
    #[arg(value_name = "MEMBER", add = complete::members(), value_parser = NonEmptyStringValueParser::new())]
    member: String,
    /// Also show the evidence of the latest incident
    ///
    /// It lists which members could not reach the member, which were asked to check, and what they found.
    /// Another daemon may have more evidence than this one.
    #[arg(long, short)]
    verbose: bool,
    /// Show the evidence of all incidents since this daemon's start
    #[arg(long)]
    all: bool,
}

/// The output of `explain --json`.
#[derive(Debug, Serialize)]
struct Explained {
    #[serde(flatten)]
    explanation: Explanation,
    /// The comparison with the member; null if its writes are unknown.
    sync: Option<Diff>,
    /// Where this daemon's writes are on their way to the member, if it has mail.
    #[serde(skip_serializing_if = "Option::is_none")]
    mail: Option<Delivery>,
    /// The same for its files.
    #[serde(skip_serializing_if = "Option::is_none")]
    mailed_files: Option<Delivery>,
    /// As in the daemon's status.
    #[serde(skip_serializing_if = "Option::is_none")]
    unreplicated_files: Option<UnreplicatedFiles>,
}

impl Schema for Explained {
    const SCHEMA: &'static str = Explanation::SCHEMA;
}

impl ExplainArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let explanation = client.dial_and_explain(&self.member).await?;
        let sync = sync::compare(&client, &explanation.member).await?;
        // The explanation stands without it.
        let status = client.status().await.ok();
        let (mail, unreplicated_files) =
            status.map(|it| (it.mail, it.unreplicated_files)).unwrap_or_default();
        let (writes, files) = mail.map(|mail| (mail.writes, mail.files)).unwrap_or_default();
        let of_member = |all: Vec<Delivery>| all.into_iter().find(|it| it.member == explanation.member.name);
        let explained = Explained {
            sync,
            mail: of_member(writes),
            mailed_files: of_member(files),
            unreplicated_files,
            explanation,
        };
        if !context.out.json(&explained)? {
            context.out.line(&conclusion(&explained.explanation))?;
            if let Some(last_dial) = last_dial(&explained.explanation) {
                context.out.line(&last_dial)?;
            }
            if let Some(relay) = &explained.explanation.member.relay {
                context.out.line(&format!("It is connected through the relay {}.", printable(relay)))?;
            }
            if let Some(learned) = learned(&explained.explanation) {
                context.out.line(&learned)?;
            }
            if self.verbose || self.all {
                self.print_evidence(&mut context.out, &explained.explanation)?;
            }
            for (what, delivery) in [("writes are", &explained.mail), ("files are", &explained.mailed_files)]
            {
                for place in mail::describe(delivery.iter().filter(|it| it.place != Place::OnDisk)) {
                    context.out.line(&format!("This daemon's {what} {}.", printable(&place)))?;
                }
            }
            if let Some(files) = &explained.unreplicated_files {
                context.out.line(&format!("{}.", printable(&format_unreplicated_files(files))))?;
            }
            if let Some(diff) = &explained.sync {
                sync::print(&mut context.out, diff)?;
            }
        }
        Ok(Exit::Yes)
    }

    fn print_evidence(&self, out: &mut Output, explanation: &Explanation) -> std::io::Result<()> {
        let all = &explanation.evidence[..];
        let evidence = if self.all { all } else { latest_incident(all) };
        if evidence.is_empty() {
            return out.note(
                "There are no recent incidents since this daemon's start; `chinwag logs` has older ones.",
            );
        }
        let rows: Vec<Vec<String>> = evidence
            .iter()
            .map(|entry| vec![format_entry_age(entry), describe_entry(&explanation.member, entry)])
            .collect();
        out.table(&[("AGO", Align::Right), ("WHAT", Align::Left)], &rows, |row| tone(&evidence[row]))?;
        if self.all {
            out.note("`chinwag logs` has the incidents before this daemon's start.")?;
        } else if evidence.len() < all.len() {
            out.note("--all includes earlier incidents.")?;
        }
        Ok(())
    }
}

/// Formats the age of an evidence entry, as a range from first to last occurrence if the entry was repeated.
fn format_entry_age(entry: &EvidenceEntry) -> String {
    let first = human::duration_ms(entry.first_ms as f64);
    let last = human::duration_ms(entry.last_ms as f64);
    if entry.times < 2 || first == last { last } else { format!("{first} to {last}") }
}

fn describe_entry(member: &Member, entry: &EvidenceEntry) -> String {
    let text = describe_dated_evidence(member, entry);
    if entry.times < 2 { text } else { format!("{text}, {} times", text::thousands(entry.times.into())) }
}

fn tone(entry: &EvidenceEntry) -> Option<Tone> {
    match &entry.what {
        EvidenceKind::Accused { state: MemberState::Suspect, .. } => Some(Tone::Warning),
        EvidenceKind::Accused { .. } | EvidenceKind::SilenceTimeout { .. } => Some(Tone::Bad),
        _ => None,
    }
}
