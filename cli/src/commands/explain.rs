use crate::complete;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::evidence::{conclusion, describe_evidence, latest_incident};
use crate::render::output::Tone;
use crate::render::text::{self, Align};
use chinwag_api::{EvidenceEntry, EvidenceKind, Exit, MemberState, human};
use clap::builder::NonEmptyStringValueParser;

/// Show why a member is alive, suspect, down or gone
///
/// The first line is the conclusion. The evidence of the latest incident follows, in the order of time: which members could
/// not reach it, which were asked to check, and what they found. This is the evidence of the daemon that answers; another
/// daemon may have more.
#[derive(Debug, clap::Args)]
pub(crate) struct ExplainArgs {
    /// The name or the id of a member, or enough of it
    #[arg(value_name = "MEMBER", add = complete::members(), value_parser = NonEmptyStringValueParser::new())]
    member: String,
    /// Show also the evidence of earlier incidents
    #[arg(long)]
    all: bool,
}

impl ExplainArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let explained = context.client()?.explain(&self.member).await?;
        if context.out.json(&explained)? {
            return Ok(Exit::Yes);
        }
        context.out.line(&conclusion(&explained))?;
        let evidence: &[EvidenceEntry] =
            if self.all { &explained.evidence } else { latest_incident(&explained.evidence) };
        let rows: Vec<Vec<String>> =
            evidence.iter().map(|entry| vec![format_entry_age(entry), describe_entry(entry)]).collect();
        if rows.is_empty() {
            context.out.note("There is no recent evidence for or against it.")?;
            return Ok(Exit::Yes);
        }
        let columns = [("AGO", Align::Right), ("WHAT", Align::Left)];
        context.out.table(&columns, &rows, |row| tone(&evidence[row]))?;
        if evidence.len() < explained.evidence.len() {
            context.out.note("--all shows also the evidence of earlier incidents.")?;
        }
        Ok(Exit::Yes)
    }
}

/// Formats the age of an evidence entry, as a range from first to last occurrence if the entry was repeated.
fn format_entry_age(entry: &EvidenceEntry) -> String {
    let (first, last) = (human::duration_ms(entry.first_ms as f64), human::duration_ms(entry.last_ms as f64));
    if entry.times < 2 || first == last { last } else { format!("{first} to {last}") }
}

fn describe_entry(entry: &EvidenceEntry) -> String {
    let text = describe_evidence(&entry.what);
    if entry.times < 2 { text } else { format!("{text}, {} times", text::thousands(entry.times.into())) }
}

fn tone(entry: &EvidenceEntry) -> Option<Tone> {
    match &entry.what {
        EvidenceKind::Accused { state: MemberState::Suspect, .. } => Some(Tone::Warning),
        EvidenceKind::Accused { .. } | EvidenceKind::SilenceTimeout { .. } => Some(Tone::Bad),
        _ => None,
    }
}
