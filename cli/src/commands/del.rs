use super::write::{self, IfArgs, TargetArgs, WaitArgs};
use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::{CellKind, Exit, WriteOp};

/// Delete a key
#[derive(Debug, clap::Args)]
pub(crate) struct DelArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Delete only this type, where several were written concurrently
    #[arg(long, value_enum, value_name = "TYPE")]
    kind: Option<Type>,
    #[command(flatten)]
    condition: IfArgs,
    #[command(flatten)]
    wait: WaitArgs,
}

/// The types of a cell.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Type {
    Register,
    Counter,
    Set,
    Flag,
    Map,
}

impl DelArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let kind = self.kind.map(|kind| match kind {
            Type::Register => CellKind::Register,
            Type::Counter => CellKind::Counter,
            Type::Set => CellKind::Set,
            Type::Flag => CellKind::Flag,
            Type::Map => CellKind::Map,
        });
        let operation = self.condition.apply(self.target.write(|key| WriteOp::Del { key, kind }));
        write::run_one(context, operation, &self.wait).await
    }
}
