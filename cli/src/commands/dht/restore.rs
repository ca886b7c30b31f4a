use super::common::{WaitArgs, print_written};
use crate::commands::del::undo;
use crate::context::Context;
use crate::daemon::undo::RECORD_PREFIX;
use crate::exit::Abort;
use crate::input;
use crate::render::output::Output;
use crate::render::text;
use crate::render::time::now_unix_ms;
use chinwag_api::export::{Damage, UNDO_PREFIX, Verifier};
use chinwag_api::{Cell, Content, DhtCellQuery, DhtOp, DhtWrite, Exit, Failure, Kind, from_json};
use chinwag_base::key::printable;
use chinwag_base::limits::API_BODY_BYTES_MAX;
use std::path::{Path, PathBuf};

/// Undo the delete of a record
///
/// `chinwag dht del` prints this command with its file. The record expires when it would have. Of concurrent
/// values it gets the one that readers saw. A record that was put again since keeps its new value.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag dht restore replaced-by-dht-del-2027-01-15-120000-000000.jsonl")]
pub(super) struct RestoreArgs {
    /// The undo file
    file: PathBuf,
    #[command(flatten)]
    wait: WaitArgs,
}

impl RestoreArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let cell = read_cell(&self.file, &mut context.out)?;
        let key = printable(&cell.key).into_owned();
        let Content::Register { value, .. } = cell.content else {
            return Err(not_an_undo_file(&self.file).into());
        };
        let ttl_ms = cell.expires_unix_ms.map(|end| end.saturating_sub(now_unix_ms()));
        if ttl_ms == Some(0) {
            return Err(Failure::new(Kind::Refused, format!("{key} has expired since its delete")).into());
        }

        let timeout_ms = self.wait.timeout_ms();
        match client.dht_cell(&cell.key, &DhtCellQuery { timeout_ms, ..DhtCellQuery::default() }).await {
            Ok(_) => {
                let failure = Failure::new(Kind::Refused, format!("{key} exists, so it was not restored"));
                return Err(failure.hint(format!("chinwag dht get {}", text::argument(&cell.key))).into());
            }
            Err(failure) if failure.kind == Kind::NoSuchKey => {}
            Err(failure) => return Err(failure.into()),
        }

        let put = DhtWrite::new(cell.key, DhtOp::Set { value });
        let reply = client.dht_write(&DhtWrite { ttl_ms, wait: self.wait.wait(), timeout_ms, ..put }).await?;
        context.out.on_stored();
        print_written(context, &format!("{key} restored"), &reply)
    }
}

/// Reads the only line of an undo file, and verifies its checksum.
fn read_cell(path: &Path, out: &mut Output) -> Result<Cell, Failure> {
    if undo::has_prefix(path, UNDO_PREFIX) && !undo::has_prefix(path, RECORD_PREFIX) {
        let failure = not_an_undo_file(path).because("it has keys, not a record");
        return Err(failure.hint(format!("chinwag data import {} --existing skip", text::argument(path))));
    }
    let mut lines = input::lines(Some(path), API_BODY_BYTES_MAX, out)?;
    let line = lines.next_line()?.ok_or_else(|| not_an_undo_file(path))?;
    if lines.next_line()?.is_some() {
        return Err(not_an_undo_file(path));
    }
    let damaged = |damage: Damage| not_an_undo_file(path).caused_by(damage);
    Verifier::default().line(&line.bytes).map_err(damaged)?;
    from_json(&line.bytes).map_err(|why| not_an_undo_file(path).because(why))
}

fn not_an_undo_file(path: &Path) -> Failure {
    Failure::new(Kind::BadRequest, format!("{} is not an intact undo file of `dht del`", path.display()))
}
