use super::storing::{StoreArgs, print_stored};
use crate::context::Context;
use crate::exit::Abort;
use crate::render::text;
use crate::{input, progress};
use chinwag_api::{Exit, Failure, Kind};
use std::fs::File;
use std::path::{Path, PathBuf};

/// Store a file under its name
///
/// A file of the same name is replaced, and can be restored for a week. An interrupted put stores nothing. If the file grows
/// meanwhile, only its initial length is stored.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag file put film.mkv
  tar -c photos | chinwag file put - --as photos.tar --ttl 7d")]
pub(super) struct PutArgs {
    /// The file; - reads standard input
    path: PathBuf,
    /// Store it under this name [default: the last part of the path]
    #[arg(long = "as", value_name = "NAME")]
    stored_as: Option<String>,
    #[command(flatten)]
    store: StoreArgs,
}

impl PutArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let (file, len) = open(&self.path)?;
        let name = self.name()?;
        if self.path == Path::new("-") {
            input::prompt(&mut context.out);
        }
        let bar = progress::bytes_bar(context, len);
        let stored =
            client.put_file(name, file, len, &self.store.query(), |bytes| bar.set_position(bytes)).await;
        drop(bar);
        print_stored(context, &stored?)
    }

    fn name(&self) -> Result<&str, Failure> {
        let own = self.path.file_name().and_then(|name| name.to_str()).filter(|name| *name != "-");
        self.stored_as.as_deref().or(own).ok_or_else(|| {
            Failure::new(Kind::BadRequest, "the file needs a name")
                .hint(format!("chinwag file put {} --as NAME", text::argument(&self.path)))
        })
    }
}

/// Opens a file, or standard input for `-`. Returns its length too, if that is known.
fn open(path: &Path) -> Result<(File, Option<u64>), Failure> {
    let failed =
        |why: String| Failure::new(Kind::BadRequest, format!("cannot read {}", path.display())).because(why);
    if path == Path::new("-") {
        return Ok((chinwag_os::stdio::stdin_file().map_err(|e| failed(e.to_string()))?, None));
    }
    if path.is_dir() {
        let hint = format!("tar -c {} | chinwag file put - --as NAME.tar", text::argument(path));
        return Err(failed("it is a directory".into()).hint(hint));
    }
    let file = File::open(path).map_err(|e| failed(e.to_string()))?;
    let about = file.metadata().map_err(|e| failed(e.to_string()))?;
    // Files that the kernel generates report a length of zero, so zero counts as unknown.
    Ok((file, Some(about.len()).filter(|len| about.is_file() && *len > 0)))
}
