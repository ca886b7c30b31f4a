//! `chinwagd`: the daemon alone, for servers and containers.

chinwag_os::embed_program_info!();

fn main() -> std::process::ExitCode {
    chinwag_os::stdio::enable_escape_sequences();
    chinwag_daemon::main()
}
