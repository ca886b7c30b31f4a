//! `chinwagd`: the daemon alone, for servers and containers.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

chinwag_os::embed_program_info!();

fn main() -> std::process::ExitCode {
    chinwag_os::stdio::enable_escape_sequences();
    chinwag_daemon::main()
}
