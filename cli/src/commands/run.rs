use super::after::AfterArgs;
use super::document::{self, CaseArg};
use crate::complete;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::text;
use chinwag_api::dotenv::{self, Case, Environment, Reason, Unfit};
use chinwag_api::{Cell, CellsQuery, Exit, Failure, Kind, Pattern};
use chinwag_os::process;
use std::ffi::{OsStr, OsString};
use std::io;
use std::process::Command;

/// Start a program with keys in its environment
///
/// Each key below PREFIX becomes a variable, and replaces one of that name. The keys are read once, at one
/// moment, and their values need no quotes. The program takes the place of this command, so it has the terminal,
/// gets each signal, and gives the exit code.
///
/// Nothing is started if no key is below PREFIX, or if one of them can't be a variable; the exit code is then 1.
/// That is so for a set, for a NUL in a value, and for a name such as PATH or LD_PRELOAD, through which a
/// member could run code. If the program can't be started, the exit code is 2.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag run cfg/ -- npm start
  chinwag run cfg/ -- sh -c 'echo $DB_HOST'  # the key cfg/db/host or cfg/DB_HOST")]
pub(crate) struct RunArgs {
    /// The keys, such as cfg/; their names lack this prefix
    #[arg(add = complete::keys())]
    prefix: Pattern,
    #[command(flatten)]
    case: CaseArg,
    #[command(flatten)]
    after: AfterArgs,
    /// The program and its arguments; no shell reads them
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

impl RunArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let pattern = match self.prefix.literal() {
            Some(prefix) if !prefix.ends_with('/') => format!("{}/", self.prefix.as_str()),
            _ => self.prefix.as_str().to_owned(),
        };
        let (token, timeout_ms) = self.after.query();
        let query = CellsQuery { pattern: Some(pattern.clone()), token, timeout_ms, ..CellsQuery::default() };
        let cells = document::read_matching(&context.client()?, query).await?;
        // A program must not start without its settings because of a mistyped prefix.
        if cells.iter().all(dotenv::is_folder) {
            let failure = Failure::new(Kind::NoSuchKey, document::no_match_message(Some(&pattern)));
            return Err(failure.because(NOT_STARTED).hint("chinwag keys").into());
        }

        let (program, args) = self.command.split_first().expect("a program, because clap requires one");
        let mut command = Command::new(program);
        command.args(args);
        add_variables(&mut command, &cells, &document::prefix_of(Some(&pattern)), self.case.case())
            .map_err(|unfit| document::variable_refusal(unfit, "the environment").because(NOT_STARTED))?;

        document::note_conflicts(context, &cells)?;
        context.out.wait_for_reader()?;
        Err(start_failure(program, &process::exec(&mut command)).into())
    }
}

const NOT_STARTED: &str = "the program was not started";

fn add_variables(command: &mut Command, cells: &[Cell], prefix: &str, case: Case) -> Result<(), Unfit> {
    let mut environment = Environment::default();
    for cell in cells {
        for mut variable in dotenv::variables(cell, prefix, case)? {
            let name = variable.name.clone();
            if process::DO_VARIABLES_IGNORE_CASE {
                variable.name.make_ascii_uppercase();
            }
            environment.add(&variable)?;
            let value =
                process::variable_value(&variable.value).ok_or_else(|| variable.unfit(Reason::Binary))?;
            command.env(name, value);
        }
    }
    Ok(())
}

fn start_failure(program: &OsStr, error: &io::Error) -> Failure {
    let failure = Failure::new(Kind::BadRequest, format!("cannot start {}", text::argument(program)));
    match error.kind() {
        io::ErrorKind::ArgumentListTooLong => failure
            .because("the keys and the arguments together are more than the system passes to a program")
            .hint("chinwag keys PREFIX --format json -o FILE"),
        io::ErrorKind::NotFound if program.as_encoded_bytes().contains(&b' ') => {
            failure.because(error.to_string()).hint("sh -c 'LINE'    for a line of the shell")
        }
        _ => failure.because(error.to_string()),
    }
}
