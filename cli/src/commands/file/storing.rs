//! The flags and the output that `put` and `restore` share.

use crate::commands::write::warn_of_silent_members;
use crate::context::Context;
use crate::duration;
use crate::exit::Abort;
use crate::render::output::Tone;
use crate::render::{text, time};
use chinwag_api::english::by_number;
use chinwag_api::{Exit, FilePutQuery, FileStored, Wait, human};
use chinwag_base::key::printable;
use std::time::Duration;

#[derive(Debug, clap::Args)]
pub(super) struct StoreArgs {
    /// Remove the file after this time, such as 2h or 7d [default: keep it]
    #[arg(long, value_name = "TIME", value_parser = duration::ttl)]
    ttl: Option<Duration>,
    /// Wait until this many members have stored each chunk [default:
    /// a majority of its owners that are online and have room]
    ///
    /// `all` and `majority` count offline members too; `online` does not. `sent` is also met for a member that
    /// gets the file by mail.
    #[arg(long, value_name = "N|all|majority|online|sent")]
    wait: Option<Wait>,
    /// Give up when no bytes move for this long, such as 30s or 5m [default: 1m, tried twice]
    ///
    /// With --timeout, --wait also waits for offline members to return. Without it, --wait gives up at once
    /// if too few members are online.
    #[arg(long, value_name = "TIME", value_parser = duration::timeout)]
    timeout: Option<Duration>,
}

impl StoreArgs {
    pub(super) fn query(&self) -> FilePutQuery {
        let ttl_ms = self.ttl.map(duration::to_ms);
        let timeout_ms = self.timeout.map(duration::to_ms);
        FilePutQuery { ttl_ms, wait: self.wait, timeout_ms, ..FilePutQuery::default() }
    }
}

pub(super) fn print_stored(context: &mut Context, stored: &FileStored) -> Result<Exit, Abort> {
    let out = &mut context.out;
    if out.json(stored)? {
        return Ok(Exit::Yes);
    }

    let until = match stored.expires_unix_ms {
        Some(at) => format!(" · until {}", time::timestamp(at)),
        None => String::new(),
    };
    let lacks_copies = stored.copies < stored.owners;
    let are_owners_ready = stored.offline.is_empty() && stored.full.is_empty() && stored.silent.is_empty();
    let spreading = if lacks_copies && are_owners_ready { text::MORE_COPIES } else { "" };
    // A repeated put sends only the chunks that the other members lack.
    let sent = match stored.sent_bytes {
        Some(sent) if sent < stored.bytes && stored.owners > 1 => format!(" · {} sent", human::size(sent)),
        _ => String::new(),
    };

    let left = if lacks_copies { text::format_sent(&stored.sent) } else { String::new() };

    out.line(&format!(
        "{}  {}{sent} · on {} of {} after {}{spreading}{left}{until}",
        printable(&stored.name),
        human::size(stored.bytes),
        stored.copies,
        text::count(stored.owners, "member"),
        human::duration_ms(stored.after_ms)
    ))?;

    if lacks_copies && stored.sent.is_empty() {
        let sign = out.paint_message(Tone::Warning, "!");
        for reason in reasons_for_few_copies(stored) {
            out.note(&format!("{sign} {}, so the file may have fewer copies", printable(&reason)))?;
        }
    }
    if let Some(note) = &stored.mail_note {
        out.note(&format!("{} {}", out.paint_message(Tone::Warning, "!"), printable(note)))?;
    }
    warn_of_silent_members(out, &stored.silent)?;

    if stored.replaced {
        let undo = out.localize_hint(&format!("chinwag file restore {}", text::argument(&stored.name)));
        let older = match &stored.replaced_put_by {
            Some(member) => format!("the file that {} has put", printable(member)),
            None => "an older file".to_owned(),
        };
        out.note(&format!("It replaces {older}. To undo: {undo}"))?;
    }
    Ok(Exit::Yes)
}

fn reasons_for_few_copies(stored: &FileStored) -> Vec<String> {
    let mut reasons = Vec::new();
    if !stored.offline.is_empty() {
        let are = by_number(stored.offline.len(), "is", "are");
        reasons.push(format!("{} {are} offline", text::names(&stored.offline)));
    }
    for (reason, _hint) in stored.no_room.explain("") {
        reasons.push(reason);
    }
    reasons
}
