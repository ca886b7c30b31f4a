//! The entry point of the `chinwag` command-line program.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

chinwag_os::embed_program_info!();

fn main() -> ExitCode {
    chinwag_os::stdio::enable_escape_sequences();
    chinwag_cli::main(concat!(env!("CARGO_PKG_VERSION"), " (commit ", env!("CHINWAG_COMMIT"), ")"))
}
