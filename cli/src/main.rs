//! The entry point of the `chinwag` command-line program.

use std::process::ExitCode;

fn main() -> ExitCode {
    chinwag_cli::main()
}
