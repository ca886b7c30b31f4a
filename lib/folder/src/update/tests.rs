//! Whole updates, without a daemon.

use super::*;
use chinwag_api::file::cut::{Cuts, Cutter};
use std::fs;
use std::io::Read as _;

/// The sender has the file or folder `site`, and the receiver has `in/site`.
struct Machines {
    dir: tempfile::TempDir,
}

impl Machines {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("in")).unwrap();
        Machines { dir }
    }

    fn path(&self, path: &str) -> PathBuf {
        self.dir.path().join(path)
    }

    fn write(&self, path: &str, text: &str) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), text).unwrap();
    }

    /// Puts `site`, and updates the copy with `--delete`.
    async fn update(&self) -> FileUpdate {
        let source = self.path("site");
        let mut attributes = crate::source::attributes(&source, &source.metadata().unwrap()).unwrap();
        attributes.folder = source.is_dir();
        let mut bytes = Vec::new();
        if attributes.folder {
            let (mut archive, _) = crate::pack(&source, "site", &[], std::sync::mpsc::channel().0).unwrap();
            archive.read_to_end(&mut bytes).unwrap();
        } else {
            bytes = fs::read(&source).unwrap();
        }
        let mut cutter = Cutter::new(if attributes.folder { Cuts::AtEntries } else { Cuts::Fixed });
        let mut rest = &bytes[..];
        let mut blobs = Vec::from_iter(std::iter::from_fn(|| cutter.cut(&mut rest)));
        blobs.extend(cutter.finish());
        let chunks = blobs.iter().map(|blob| Child { hash: blob.hash(), len: blob.len() as u64 }).collect();
        let find = |chunk: Child| Ok(blobs.iter().find(|blob| blob.hash() == chunk.hash).unwrap().clone());
        let fetch = |missing: Vec<Child>| futures::stream::iter(missing).map(&find);
        let file = StoredFile { name: "site", attributes, chunks };
        let options = UpdateOptions { deletes: true, is_dry_run: false, excluded: &[] };
        Update::begin(&self.path("in/site"), file, options, fetch).unwrap().run().await.unwrap()
    }

    /// Calls `edit` when the update has begun to write its new entries. It pauses after each one.
    async fn update_during(&self, edit: impl FnOnce()) -> FileUpdate {
        let mut update = std::pin::pin!(self.update());
        let names = || self.path("in/site").read_dir().unwrap().map(|entry| entry.unwrap().path());
        while !names().any(|path| crate::is_own_name(&path)) {
            assert!(futures::poll!(&mut update).is_pending(), "the update has not paused");
        }
        edit();
        update.await
    }

    /// The text of the file that an update has moved from `path`.
    fn kept(&self, report: &FileUpdate, path: &str) -> Option<String> {
        fs::read_to_string(Path::new(report.moved_to.as_ref()?).join(path)).ok()
    }

    /// Makes all earlier updates older than a week.
    fn age(&self) {
        let hidden = self.path("in/.site.replaced");
        for path in
            hidden.read_dir().unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_file())
        {
            fs::File::options().write(true).open(path).unwrap().set_modified(UNIX_EPOCH).unwrap();
        }
    }

    #[cfg(unix)]
    fn set_mode(&self, path: &str, mode: u32) {
        fs::set_permissions(self.path(path), std::os::unix::fs::PermissionsExt::from_mode(mode)).unwrap();
    }

    #[cfg(unix)]
    fn mode(&self, path: &str) -> u32 {
        std::os::unix::fs::MetadataExt::mode(&self.path(path).metadata().unwrap()) & 0o777
    }
}

fn with_slashes(paths: &[String]) -> String {
    paths.join(" ").replace('\\', "/")
}

#[tokio::test]
async fn what_is_saved_or_created_during_an_update_is_kept_and_named() {
    let machines = Machines::new();
    for name in ["notes", "old/gone", "plain", "vanishing"] {
        machines.write(&format!("site/{name}"), name);
    }
    machines.update().await;
    fs::remove_dir_all(machines.path("site/old")).unwrap();
    for name in ["a/first", "new/theirs", "notes", "plain", "todo", "vanishing"] {
        machines.write(&format!("site/{name}"), "theirs");
    }
    let edits = ["site/new/mine", "site/notes", "site/old/gone", "site/old/mine", "site/todo"];
    let edit = || {
        edits.iter().for_each(|path| machines.write(&format!("in/{path}"), path));
        fs::remove_file(machines.path("in/site/vanishing")).unwrap();
    };
    let report = machines.update_during(edit).await;
    assert_eq!(with_slashes(&report.edited), edits.join(" "));
    assert_eq!(with_slashes(&report.added), "site/a/first site/new/theirs site/vanishing");
    assert_eq!(with_slashes(&report.replaced), "site/new/mine site/notes site/plain site/todo");
    assert_eq!(with_slashes(&report.removed), "site/old/gone site/old/mine");
    assert_eq!(machines.kept(&report, "site/plain").unwrap(), "plain");

    machines.age();
    assert_eq!(machines.update().await, FileUpdate::default());
    assert_eq!(machines.kept(&report, "site/plain"), None);
    edits.iter().for_each(|path| assert_eq!(machines.kept(&report, path).unwrap(), *path));
}

#[tokio::test]
async fn the_last_good_dump_stays_however_often_a_bad_one_is_put() {
    let good = "a row\n".repeat(20_000);
    for dump in ["site/dump", "site"] {
        let machines = Machines::new();
        machines.write(dump, &good);
        machines.update().await;
        let mut reports = Vec::new();
        for attempt in 1..=5 {
            machines.write(dump, &format!("attempt {attempt}: connection refused"));
            reports.push(machines.update().await);
        }
        machines.update().await;
        assert!(machines.kept(&reports[0], dump) == Some(good.clone()), "{dump}");
        machines.age();
        machines.update().await;
        assert_eq!(machines.kept(&reports[0], dump), None);
    }
}

#[cfg(unix)]
#[tokio::test]
async fn a_file_that_is_made_private_during_an_update_stays_private() {
    let machines = Machines::new();
    machines.write("site/a", "one");
    machines.update().await;
    machines.set_mode("in/site/a", 0o644);
    machines.write("site/a", "two");
    machines.write("site/b", "new");
    machines.update_during(|| machines.set_mode("in/site/a", 0o600)).await;
    assert_eq!(machines.mode("in/site/a"), 0o600);
}

#[cfg(unix)]
#[tokio::test]
async fn a_stricter_mode_opens_no_private_copy() {
    let machines = Machines::new();
    let set_modes = |folder: &str, dir_mode, file_mode| {
        machines.set_mode(folder, dir_mode);
        machines.set_mode(&format!("{folder}/same"), file_mode);
        machines.set_mode(&format!("{folder}/changed"), file_mode);
    };
    machines.write("site/same", "one");
    machines.write("site/changed", "one");
    set_modes("site", 0o775, 0o664);
    machines.update().await;
    set_modes("in/site", 0o700, 0o600);
    set_modes("site", 0o755, 0o644);
    machines.write("site/changed", "two");
    assert!(machines.update().await.mode_changed.is_empty());
    let modes = ["in/site", "in/site/same", "in/site/changed"].map(|path| machines.mode(path));
    assert_eq!(modes, [0o700, 0o600, 0o600]);
}

#[cfg(unix)]
#[tokio::test]
async fn a_single_file_becomes_private_with_or_without_new_content() {
    for text in ["empty", "a secret"] {
        let machines = Machines::new();
        machines.write("site", "empty");
        machines.set_mode("site", 0o640);
        machines.update().await;
        machines.set_mode("in/site", 0o644);
        machines.set_mode("site", 0o600);
        machines.write("site", text);
        assert_eq!(machines.update().await.mode_changed, ["site"]);
        assert_eq!(machines.mode("in/site"), 0o600);
        assert!(machines.update().await.mode_changed.is_empty());
    }
}
