use super::write::{self, LendArgs, PlaceArgs, WaitArgs};
use crate::context::Context;
use crate::exit::End;
use chinwag_api::{Bytes, Exit, WriteOp};

/// Add elements to a set
#[derive(Debug, clap::Args)]
pub(crate) struct AddArgs {
    #[command(flatten)]
    place: PlaceArgs,
    /// The elements
    #[arg(required = true, value_name = "ELEMENT", allow_negative_numbers = true)]
    elements: Vec<String>,
    #[command(flatten)]
    lend: LendArgs,
    #[command(flatten)]
    wait: WaitArgs,
}

impl AddArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, End> {
        let elements = self.elements.iter().map(|e| Bytes::from(e.as_str())).collect();
        let operation = self.lend.lend(self.place.write(|key| WriteOp::Add { key, elements }));
        write::one(context, operation, &self.wait).await
    }
}
