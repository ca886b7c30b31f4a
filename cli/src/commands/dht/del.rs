use super::common::{WaitArgs, print_written};
use crate::context::Context;
use crate::exit::Abort;
use crate::render::value::quoted_value;
use chinwag_api::{Bytes, DhtOp, DhtWrite, Exit};
use chinwag_base::key::printable;

/// Delete a record, or one element of its set
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag dht del motto
  chinwag dht del fruit --element apple")]
pub(super) struct DelArgs {
    /// The key
    key: String,
    /// Delete only this element of the key's set
    #[arg(long, value_name = "VALUE", allow_hyphen_values = true)]
    element: Option<String>,
    #[command(flatten)]
    wait: WaitArgs,
}

impl DelArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let key = printable(&self.key).into_owned();
        let (op, what) = match self.element.as_deref().map(Bytes::from) {
            Some(value) => (DhtOp::Rm { value: value.clone() }, format!("{key} - {}", quoted_value(&value))),
            None => (DhtOp::Del {}, format!("{key} deleted")),
        };
        let timeout_ms = self.wait.timeout_ms();
        let request = DhtWrite { wait: self.wait.wait(), timeout_ms, ..DhtWrite::new(self.key.clone(), op) };
        let reply = context.client()?.dht_write(&request).await?;
        if !reply.changed && !context.out.is_json() {
            let absent = match &request.op {
                DhtOp::Rm { value } => format!("{key} has no element {}", quoted_value(value)),
                _ => format!("{key} does not exist"),
            };
            context.out.line(&format!("{absent} · nothing changed"))?;
            return Ok(Exit::Yes);
        }
        print_written(context, &what, &reply)
    }
}
