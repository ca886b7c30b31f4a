use crate::context::Context;
use crate::daemon;
use crate::exit::Abort;
use chinwag_api::Exit;
use std::path::{Path, PathBuf};

/// Write the manual pages, one a command
///
/// For packagers. They are made from the same text as `--help`.
#[derive(Debug, clap::Args)]
pub(crate) struct ManArgs {
    /// Write them into this directory, which is made if it is missing
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

impl ManArgs {
    pub(crate) fn run(self, command: clap::Command, context: &mut Context) -> Result<Exit, Abort> {
        write(command, &self.out).map_err(|error| {
            chinwag_api::Failure::new(
                chinwag_api::Kind::Permission,
                format!("cannot write the manual pages to {}", self.out.display()),
            )
            .because(error.to_string())
            .hint("--out with a directory of yours")
        })?;
        context.out.note(&format!("The manual pages are in {}.", self.out.display()))?;
        Ok(Exit::Yes)
    }
}

pub(crate) fn write(command: clap::Command, out: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(out)?;
    // `command` lacks the grouped list of `--help`, because clap_mangen lists the subcommands itself.
    clap_mangen::generate_to(command, out)?;
    clap_mangen::generate_to(daemon::command(), out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writing_manual_pages_fails_if_the_directory_cannot_be_created() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        std::fs::write(&file, "").unwrap();
        assert!(write(clap::Command::new("chinwag"), &file).is_err());
    }
}
