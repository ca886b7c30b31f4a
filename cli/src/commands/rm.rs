use super::write::{self, PlaceArgs, WaitArgs};
use crate::context::Context;
use crate::exit::End;
use chinwag_api::{Bytes, Exit, WriteOp};

/// Remove elements from a set
#[derive(Debug, clap::Args)]
pub(crate) struct RmArgs {
    #[command(flatten)]
    place: PlaceArgs,
    /// The elements
    #[arg(required = true, value_name = "ELEMENT", allow_negative_numbers = true)]
    elements: Vec<String>,
    #[command(flatten)]
    wait: WaitArgs,
}

impl RmArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, End> {
        let elements = self.elements.iter().map(|e| Bytes::from(e.as_str())).collect();
        let operation = self.place.write(|key| WriteOp::Rm { key, elements });
        write::one(context, operation, &self.wait).await
    }
}
