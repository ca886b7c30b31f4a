use crate::commands::del::undo;
use crate::commands::write::{self, WaitArgs};
use crate::context::Context;
use crate::exit::Abort;
use crate::input;
use crate::render::output::Output;
use crate::render::text;
use chinwag_api::lines::{Line, at_line};
use chinwag_api::{Exit, Failure, Kind, Operation, WriteOp, WriteRequest};
use chinwag_base::limits::{API_BODY_BYTES_MAX, BATCH_OPS_MAX};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Apply several writes at once, all or none
///
/// Each line is one operation, in the form of `POST /v1/write`. One of each type:
///
///   {"op":"set","key":"greeting","value":"hello"}
///   {"op":"set","key":"blob","value_base64":"/wA="}
///   {"op":"del","key":"old"}
///   {"op":"incr","key":"visits","by":2}
///   {"op":"sadd","key":"fruit","elements":["apple"]}
///   {"op":"srem","key":"fruit","elements":["pear"]}
///   {"op":"enable","key":"open"}
///   {"op":"disable","key":"open"}
///
/// Each can write a field of its key; set, sadd and enable can expire:
///
///   {"op":"set","key":"user","field":["address","city"],"value":"rome"}
///   {"op":"set","key":"seat/7","value":"ada","ttl_ms":30000}
///   {"op":"sadd","key":"service/web","elements":["10.0.0.7:80"],"ephemeral":true}
///
/// Each can have a condition, as `set --if` has:
///
///   {"op":"set","key":"title","value":"draft","if":"absent"}
///   {"op":"set","key":"title","value":"final","if":{"value":"draft"}}
///   {"op":"del","key":"title","if":{"version":"9c1fa07e6d0caaa21f034776ddd8c7d1"}}
///
/// An operation sees the effects of earlier ones. If one fails, nothing is written.
/// Other members may briefly see only part of the batch while it replicates.
///
/// Like `chinwag del`, it saves the values that it deletes, and prints the command that restores them.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag data batch changes.jsonl --wait all
  echo '{\"op\":\"incr\",\"key\":\"visits\",\"by\":1}' | chinwag data batch")]
#[command(verbatim_doc_comment)]
pub(crate) struct BatchArgs {
    /// The file of operations [default: standard input]
    file: Option<PathBuf>,
    /// Don't save the deleted values for an undo
    #[arg(long)]
    no_undo: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

impl BatchArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let (ops, numbers) = self.read(&mut context.out)?;
        let has_undo = !self.no_undo && ops.iter().any(is_delete);
        let request = WriteRequest { undo: has_undo, ..self.wait.request(ops.clone()) };
        let reply = write::send(&client, &request).await.map_err(|mut failure| {
            if has_undo && failure.kind == Kind::Storage {
                failure = failure.hint("add --no-undo to delete without saving");
            }
            match failure.op.and_then(|op| numbers.get(op)) {
                Some(number) => at_line(*number, failure).because("nothing was written"),
                None => failure,
            }
        })?;
        context.out.on_stored();
        if !context.out.json(&reply)? {
            for (result, op) in reply.results.iter().zip(&ops) {
                context.out.line(&write::format_outcome(result, op, reply.inconclusive))?;
                write::warn_of_replaced_values(&mut context.out, result, op)?;
            }
            let summary = format!(
                "{} · {}",
                text::count(ops.len() as u64, "operation"),
                self.wait.format_replication(&client, &reply).await
            );
            context.out.line(&summary)?;
        }
        if let Some(file) = &reply.undo_file {
            context.out.note(&format_undo(&context.out, file, &ops))?;
        }
        self.wait.check_complete(&mut context.out, &reply)?;
        Ok(Exit::Yes)
    }

    /// Reads the operations from the input. Returns them with their line numbers.
    fn read(&self, out: &mut Output) -> Result<(Vec<Operation>, Vec<u64>), Failure> {
        let mut lines = input::lines(self.file.as_deref(), API_BODY_BYTES_MAX, out)?;
        let mut ops = Vec::new();
        let mut numbers = Vec::new();
        let mut bytes_read = 0;
        while let Some(line) = lines.next_line()? {
            // Enforce the daemon's limits here too, so that endless input is refused before it fills the
            // memory.
            let Line { number, bytes, .. } = &line;
            bytes_read += bytes.len();
            if ops.len() == BATCH_OPS_MAX || bytes_read > API_BODY_BYTES_MAX {
                let why =
                    format!("at most {BATCH_OPS_MAX} operations and {API_BODY_BYTES_MAX} bytes are allowed");
                let failure = Failure::new(Kind::TooLarge, "the batch is too large").because(why);
                return Err(at_line(*number, failure));
            }

            let op = Operation::from_json(bytes).map_err(|why| {
                line.parse_failure("this is not a valid operation", why).because("nothing was written")
            })?;
            ops.push(op);
            numbers.push(*number);
        }

        if ops.is_empty() {
            return Err(Failure::new(Kind::BadRequest, "the input has no operations")
                .hint(r#"echo '{"op":"set","key":"greeting","value":"hello"}' | chinwag data batch"#));
        }
        Ok((ops, numbers))
    }
}

fn is_delete(operation: &Operation) -> bool {
    matches!(operation.op, WriteOp::Del { .. })
}

/// Says how to restore the values in `file`, which `ops` have deleted.
fn format_undo(out: &Output, file: &Path, ops: &[Operation]) -> String {
    let mut deleted = BTreeSet::new();
    for operation in ops {
        if is_delete(operation) {
            deleted.insert(operation.op.key());
        } else if deleted.contains(operation.op.key()) {
            // The batch has written the key again, so the usual command would skip it.
            let command = undo::format_import(out, file, "overwrite");
            return format!("to restore the deleted values, in place of all later ones: {command}");
        }
    }
    format!("to restore the deleted values: {}", undo::format_command(out, file))
}
