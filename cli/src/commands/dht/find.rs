use super::common::warn_of_offline_owners;
use super::{lookup, trace};
use crate::context::Context;
use crate::duration::{timeout, to_ms};
use crate::exit::Abort;
use crate::render::output::Tone;
use crate::render::text;
use chinwag_api::{BlobHash, DhtFound, DhtTimeQuery, Exit, Failure, Kind, human};
use chinwag_base::key::printable;
use std::time::Duration;

/// Show which members have a record
///
/// A stray is a copy on a member that stood in for an owner, or was one.
/// It is dropped once all owners have the record.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag dht find motto --trace
  chinwag dht find motto --lookup")]
pub(super) struct FindArgs {
    /// A record's key, or a file's hash
    #[arg(value_name = "KEY|HASH")]
    target: String,
    /// Show how each member answered, and how long it took
    #[arg(long)]
    trace: bool,
    /// Find the owners by a Kademlia lookup even if the member list is complete, and show its steps
    #[arg(long)]
    lookup: bool,
    /// Wait at most this long, such as 30s or 5m [default: 8s]
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    timeout: Option<Duration>,
}

#[derive(Debug, PartialEq, Eq)]
enum Target<'a> {
    Cell(&'a str),
    Blob(BlobHash),
}

/// Parses `/chinwag/cell/KEY`, `/chinwag/blob/HASH` or their short forms: 64 hexadecimal digits are a hash,
/// other text is a key.
fn parse_target(text: &str) -> Result<Target<'_>, Failure> {
    if let Some(key) = text.strip_prefix("/chinwag/cell/") {
        return Ok(Target::Cell(key));
    }
    let spelled = text.strip_prefix("/chinwag/blob/");
    match (spelled.unwrap_or(text).parse(), spelled) {
        (Ok(hash), _) => Ok(Target::Blob(hash)),
        (Err(_), None) => Ok(Target::Cell(text)),
        (Err(error), Some(_)) => {
            Err(Failure::new(Kind::BadRequest, "this is not a blob's hash").because(error.to_string()))
        }
    }
}

impl FindArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let target = parse_target(&self.target)?;
        let query = DhtTimeQuery { timeout_ms: self.timeout.map(to_ms), lookup: self.lookup };
        let client = context.client()?;
        let found = match target {
            Target::Cell(key) => client.dht_find_cell(key, &query).await?,
            Target::Blob(hash) => client.dht_find_blob(hash, &query).await?,
        };
        if !context.out.json(&found)? {
            if let Some(steps) = found.lookup.as_ref().filter(|_| self.lookup || self.trace) {
                print_table(context, &lookup::lines(steps))?;
            }
            if self.trace {
                print_table(context, &trace::lines(&found.asked))?;
            }
            context.out.line(&summary(&self.target, &found))?;
        }
        if !found.unasked.is_empty() {
            context.out.note(&printable(&Failure::inconclusive(&self.target, &found.unasked).message))?;
            return Ok(Exit::Inconclusive);
        }
        warn_of_offline_owners(&mut context.out, &found.offline)?;
        Ok(if found.holders > 0 { Exit::Yes } else { Exit::No })
    }
}

/// Prints lines whose first is a heading.
fn print_table(context: &mut Context, lines: &[String]) -> std::io::Result<()> {
    for (i, line) in lines.iter().enumerate() {
        let line = if i == 0 { context.out.paint(Tone::Heading, line) } else { line.clone() };
        context.out.line(&line)?;
    }
    Ok(())
}

/// Formats the holders of a record: `greeting is on 3 of 5 owners: alpha, beta and gamma · after 1.2 ms`.
///
/// A find also asks the members ranked after the owners. Their copies are listed apart.
fn summary(target: &str, found: &DhtFound) -> String {
    let holders = |is_owner: bool| -> Vec<String> {
        let holds = found.asked.iter().filter(|asked| asked.response.holds() && asked.owner == is_owner);
        holds.map(|asked| printable(&asked.name).into_owned()).collect()
    };
    let owners = holders(true);
    let strays = holders(false);

    let target = printable(target);
    let took = human::duration_ms(found.after_ms);
    if owners.is_empty() && strays.is_empty() {
        let asked = text::count(found.asked.len() as u64, "asked member");
        return format!("none of {asked} holds {target} · after {took}");
    }

    let mut line = format!("{target} is on {} of {}", owners.len(), text::count(found.owners, "owner"));
    if !owners.is_empty() {
        line += &format!(": {}", text::list(&owners));
    }
    if !strays.is_empty() {
        line += &format!(" · stray on {}", text::list(&strays));
    }
    line += &format!(" · after {took}");
    if (owners.len() as u64) < found.owners {
        line += " · the rest get a copy when they are online and have room";
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_find_target_parses_as_a_hash_if_it_has_64_hex_digits_and_else_as_a_key() {
        let digits = "ab".repeat(32);
        let hash = BlobHash::from_bytes([0xab; 32]);
        assert_eq!(parse_target(&digits), Ok(Target::Blob(hash)));
        assert_eq!(parse_target(&format!("/chinwag/blob/{digits}")), Ok(Target::Blob(hash)));
        assert_eq!(parse_target("greeting"), Ok(Target::Cell("greeting")));
        assert_eq!(
            parse_target(&format!("/chinwag/cell/{digits}")),
            Ok(Target::Cell(&digits)),
            "a key of 64 digits"
        );
        assert_eq!(parse_target("/chinwag/blob/x").unwrap_err().kind, Kind::BadRequest);
    }
}
