use super::write::{self, ExpiryArgs, IfArgs, TargetArgs, WaitArgs};
use crate::context::Context;
use crate::exit::Abort;
use crate::input;
use chinwag_api::{Exit, Failure, Kind, Operation, WriteOp, human};

/// Set a key to a value
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag set greeting hello
  chinwag set logo - < logo.png
  chinwag set seat/7 ada --ttl 30s --wait all
  chinwag set maintenance on --flag")]
pub(crate) struct SetArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// The value; - reads it from standard input, and refuses an empty pipe
    #[arg(allow_negative_numbers = true)]
    value: String,
    /// Set a flag: VALUE is on or off
    ///
    /// `off` deletes the key. If one member sets it on while another sets it off, it stays on.
    #[arg(long)]
    flag: bool,
    #[command(flatten)]
    expiry: ExpiryArgs,
    #[command(flatten)]
    condition: IfArgs,
    #[command(flatten)]
    wait: WaitArgs,
}

impl SetArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let operation = if self.flag {
            flag_operation(self.target, &self.value, self.expiry)?
        } else {
            let value = input::value(&self.value, &mut context.out)?;
            self.expiry.apply(self.target.write(|key| WriteOp::Set { key, value }))
        };
        write::run_one(context, self.condition.apply(operation), &self.wait).await
    }
}

fn flag_operation(target: TargetArgs, value: &str, expiry: ExpiryArgs) -> Result<Operation, Failure> {
    match human::parse_switch(value) {
        Ok(true) => Ok(expiry.apply(target.write(|key| WriteOp::Enable { key }))),
        Ok(false) if expiry.is_set() => {
            Err(Failure::new(Kind::BadRequest, "a flag that is off cannot expire")
                .because("off deletes the key, so --ttl and --ephemeral apply only to on"))
        }
        Ok(false) => Ok(target.write(|key| WriteOp::Disable { key })),
        Err(_) => Err(Failure::new(Kind::BadRequest, "the value of a flag is on or off")
            .hint("omit --flag to store any other value")),
    }
}
