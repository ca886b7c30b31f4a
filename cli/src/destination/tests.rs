use super::*;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};

fn open(path: &Path) -> io::Result<Destination> {
    Destination::open(path, Existing::Replace, FileAttributes::default())
}

fn part_path(path: &Path) -> PathBuf {
    Part::of(&Location::resolve(path).unwrap(), PRIVATE_MODE).unwrap().location().path()
}

fn write(path: &Path, text: &str) {
    let mut destination = open(path).unwrap();
    destination.write(text.as_bytes()).unwrap();
    destination.finish().unwrap();
}

#[test]
#[cfg(target_os = "linux")]
fn a_program_that_is_started_during_the_transfer_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("sleep");
    // If this process wrote the program, a child of another test could inherit the open file.
    assert!(std::process::Command::new("cp").arg("/bin/sleep").arg(&path).status().unwrap().success());
    let mut running = std::process::Command::new(&path).arg("60").spawn().unwrap();
    let later = dir.path().join("program");
    let mut destination = Destination::open(&later, Existing::Replace, FileAttributes::default()).unwrap();
    destination.write(b"new").unwrap();

    std::fs::rename(&path, &later).unwrap();
    let finished = destination.finish();
    running.kill().unwrap();
    running.wait().unwrap();
    finished.unwrap();
    assert_eq!(std::fs::read(&later).unwrap(), b"new");
}

#[test]
fn a_file_that_appears_during_the_transfer_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("out");
    let mut destination = Destination::open(&path, Existing::Refuse, FileAttributes::default()).unwrap();
    destination.write(b"fetched").unwrap();
    fs::write(&path, "mine").unwrap();
    assert_eq!(destination.finish().unwrap_err().kind(), ErrorKind::AlreadyExists);
    assert_eq!(fs::read_to_string(&path).unwrap(), "mine");
    assert!(open(&path).unwrap().earlier_bytes().is_some());
}

#[test]
fn replacing_a_file_keeps_its_mode_and_follows_a_symlink() {
    let dir = tempfile::tempdir().unwrap();
    let [shared, link] = ["shared", "link"].map(|name| dir.path().join(name));
    fs::write(&shared, "a longer text").unwrap();
    fs::set_permissions(&shared, fs::Permissions::from_mode(0o640)).unwrap();
    symlink("shared", &link).unwrap();
    for (path, text) in [(&shared, "one"), (&link, "two")] {
        write(path, text);
        assert_eq!(fs::read_to_string(&shared).unwrap(), text);
    }
    assert!(link.is_symlink());
    assert_eq!(fs::metadata(&shared).unwrap().permissions().mode() & 0o777, 0o640);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
}

#[test]
fn a_private_file_is_private_while_it_arrives() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key");
    open(&path).unwrap().write(b"a public version").unwrap();
    let attributes = FileAttributes { mode: Some(0o4400), ..Default::default() };
    let destination = Destination::open(&path, Existing::Refuse, attributes).unwrap().truncate(2).unwrap();
    assert_eq!(destination.file.metadata().unwrap().permissions().mode() & 0o7777, 0o600);
    destination.finish().unwrap();
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o7777, 0o400);
}

#[test]
fn a_new_file_may_have_a_name_of_255_bytes_or_be_behind_a_symlink() {
    let dir = tempfile::tempdir().unwrap();
    let [long, link, target] = [&"n".repeat(255), "link", "target"].map(|name| dir.path().join(name));
    symlink("target", &link).unwrap();
    for (path, file) in [(&long, &long), (&link, &target)] {
        drop(open(path).unwrap());
        assert!(!file.exists(), "it appears only when it is whole");
        write(path, "new");
        assert_eq!(fs::read_to_string(file).unwrap(), "new");
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3);
}

#[test]
fn a_part_file_has_one_writer_and_is_never_a_planted_link() {
    let dir = tempfile::tempdir().unwrap();
    let [path, victim] = ["out", "victim"].map(|name| dir.path().join(name));
    let first = open(&path).unwrap();
    assert!(open(&path).is_err());
    drop(first);
    fs::write(&victim, "untouched").unwrap();
    symlink(&victim, part_path(&path)).unwrap();
    write(&path, "new");
    assert_eq!([&path, &victim].map(|path| fs::read_to_string(path).unwrap()), ["new", "untouched"]);
}

#[test]
fn another_file_of_this_user_under_the_name_of_the_part_file_is_not_changed() {
    let dir = tempfile::tempdir().unwrap();
    let [path, victim] = ["out", "victim"].map(|name| dir.path().join(name));
    fs::write(&path, "old").unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o666)).unwrap();
    fs::write(&victim, "secret").unwrap();
    fs::set_permissions(&victim, fs::Permissions::from_mode(0o600)).unwrap();
    let opened = File::open(&victim).unwrap();

    fs::hard_link(&victim, part_path(&path)).unwrap();
    assert!(open(&path).unwrap().earlier_bytes().is_none());
    fs::rename(&victim, part_path(&path)).unwrap();
    assert!(ValueFile::resolve(&path).unwrap().update(b"new").unwrap());
    assert_eq!(opened.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(io::read_to_string(opened).unwrap(), "secret");
}

#[test]
fn a_link_that_appears_after_the_path_is_resolved_is_neither_read_nor_written() {
    let dir = tempfile::tempdir().unwrap();
    let [path, victim] = ["out", "victim"].map(|name| dir.path().join(name));
    fs::write(&victim, "secret").unwrap();
    let file = ValueFile::resolve(&path).unwrap();
    let mut destination = open(&path).unwrap();
    destination.write(b"new").unwrap();

    symlink(&victim, &path).unwrap();
    assert!(destination.finish().is_err());
    assert_eq!(file.keep_copy(&[], &[]).unwrap(), None);
    assert!(file.update(b"new").is_err());
    assert_eq!(fs::read_to_string(&victim).unwrap(), "secret");
}

#[test]
fn the_copy_of_an_old_file_is_never_a_planted_link() {
    let dir = tempfile::tempdir().unwrap();
    let [path, victim] = ["out", "victim"].map(|name| dir.path().join(name));
    fs::write(&path, "edited").unwrap();
    let file = ValueFile::resolve(&path).unwrap();
    let copy = file.keep_copy(&[], &[]).unwrap().unwrap();
    fs::remove_file(&copy).unwrap();
    symlink(&victim, &copy).unwrap();
    file.keep_copy(&[], &[]).unwrap();
    assert_eq!(fs::read_to_string(&copy).unwrap(), "edited");
    assert!(!victim.exists());
}
