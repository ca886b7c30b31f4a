use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::Exit;
use chinwag_os::fs::{EntryKind, Location, OpenDir};
use std::io;
use std::path::{Path, PathBuf};

/// Write the manual pages
///
/// For packagers. There is one page for each command, with the same text as `--help`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag man --output target/man")]
pub(crate) struct ManArgs {
    /// The directory for the pages; it is created if necessary
    #[arg(short, long, value_name = "DIR")]
    output: PathBuf,
}

impl ManArgs {
    pub(crate) fn run(self, command: clap::Command, context: &mut Context) -> Result<Exit, Abort> {
        write(command, &self.output).map_err(|error| {
            chinwag_api::Failure::new(
                chinwag_api::Kind::Permission,
                format!("cannot write the manual pages to {}", self.output.display()),
            )
            .because(error.to_string())
            .hint("--output with a directory that you can write to")
        })?;
        context.out.note(&format!("The manual pages are in {}.", self.output.display()))?;
        Ok(Exit::Yes)
    }
}

pub(crate) fn write(command: clap::Command, out: &Path) -> io::Result<()> {
    OpenDir::create_all(out, 0o777)?;
    // `command` lacks the grouped list of `--help`, because clap_mangen lists the subcommands itself.
    let mut command = command.disable_help_subcommand(true);
    command.build();
    write_pages(&command, out)
}

/// Like `clap_mangen::generate_to`, which would write through any link that has the name of a page.
fn write_pages(command: &clap::Command, out: &Path) -> io::Result<()> {
    let page = clap_mangen::Man::new(command.clone());
    let location = Location::resolve(&out.join(page.get_filename()))?;
    if matches!(location.kind(), Ok(EntryKind::File)) {
        location.remove_file()?;
    }
    page.render(&mut location.create_file(0o666)?)?;
    command.get_subcommands().filter(|sub| !sub.is_hide_set()).try_for_each(|sub| write_pages(sub, out))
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
