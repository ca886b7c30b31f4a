use super::common::{print_written, with_find_hint};
use crate::context::Context;
use crate::duration::{timeout, to_ms};
use crate::exit::Abort;
use crate::render::value::quoted_value;
use chinwag_api::{Bytes, DhtOp, DhtWrite, Exit};
use chinwag_base::key::printable;
use std::time::Duration;

/// Delete a key, or an element of its set
#[derive(Debug, clap::Args)]
pub(super) struct DelArgs {
    /// The key
    key: String,
    /// Delete only this element of the key's set
    #[arg(long, value_name = "VALUE", allow_hyphen_values = true)]
    element: Option<String>,
    /// Return once this many owners hold the deletion durably [default: a majority]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    w: Option<u32>,
    /// Wait at most this long, such as 30s or 5m [default: 5s]
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    timeout: Option<Duration>,
}

impl DelArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let key = printable(&self.key).into_owned();
        let (op, what) = match self.element.as_deref().map(Bytes::from) {
            Some(value) => (DhtOp::Rm { value: value.clone() }, format!("{key} - {}", quoted_value(&value))),
            None => (DhtOp::Del {}, format!("{key} deleted")),
        };
        let timeout_ms = self.timeout.map(to_ms);
        let request = DhtWrite { quorum: self.w, timeout_ms, ..DhtWrite::new(self.key.clone(), op) };
        let reply = context.client()?.dht_write(&request).await.map_err(|e| with_find_hint(e, &self.key))?;
        print_written(context, &what, &reply)
    }
}
