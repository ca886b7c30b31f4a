use super::*;
use crate::database::{META, create_filled, faulty, open_database, schema};
use std::collections::BTreeMap;

const FILES: [&str; 6] =
    ["overlay.toml", "members", "services.json", "store.redb", "records.redb", "store-before-join-2.redb"];

/// A directory with each kind of file in the first format, a journal and a blob.
pub(crate) fn first_release() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, marker) in MARKERS {
        fs::write(dir.path().join(name), format!("{marker}{FIRST_FORMAT}\n")).unwrap();
    }
    for name in &FILES[3..] {
        open_database(&dir.path().join(name), 0, FIRST_FORMAT).unwrap();
        set_format(&dir.path().join(name), FIRST_FORMAT).unwrap();
    }
    fs::write(dir.path().join("store.journal"), "rows").unwrap();
    fs::create_dir(dir.path().join("blobs")).unwrap();
    fs::write(dir.path().join("blobs/1"), "chunk").unwrap();
    dir
}

pub(crate) fn contents(dir: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    paths_in(dir).map(|path| (path.clone(), fs::read(path).ok())).collect()
}

fn formats(dir: &Path) -> [u64; 6] {
    let format = |file: PathBuf| stated_format(&file).or_else(|| file_format(&file, FORMAT));
    FILES.map(|name| format(dir.join(name)).unwrap() - FIRST_FORMAT)
}

/// A step that appends a character to `members` and to the journal.
fn append<const MARK: char>(copy: &Path) -> Result<(), StoreError> {
    assert!(copy.parent().unwrap().ends_with(UNCOMMITTED_DIR) && !copy.with_file_name("blobs").exists());
    let file = if copy.ends_with("store.redb") { copy.with_extension("journal") } else { copy.to_owned() };
    if file.ends_with("members") || file.ends_with("store.journal") {
        fs::write(&file, format!("{}{MARK}", fs::read_to_string(&file).unwrap())).unwrap();
    }
    Ok(())
}

#[test]
fn each_file_passes_through_the_steps_after_its_format() {
    let dir = first_release();
    let read = |name| fs::read_to_string(dir.path().join(name)).unwrap();
    let backup = read("members");
    migrate_by(dir.path(), &[append::<'a'>]).unwrap();
    assert_eq!(formats(dir.path()), [1; 6]);

    fs::write(dir.path().join("members"), backup).unwrap();
    migrate_by(dir.path(), &[append::<'a'>, append::<'b'>]).unwrap();
    assert_eq!(formats(dir.path()), [2; 6]);
    assert_eq!(
        [read("members"), read("store.journal"), read("blobs/1")],
        ["chinwag members 13\nab", "rowsab", "chunk"]
    );
    assert_eq!(contents(dir.path()).len(), FILES.len() + 2);
}

#[test]
fn a_damaged_row_is_converted_and_left_to_the_start() {
    let dir = first_release();
    let store = dir.path().join("store.redb");
    let fill = |txn: &redb::WriteTransaction| {
        txn.open_table(META)?.insert("format", FIRST_FORMAT)?;
        txn.open_table(schema::ROWS)?.insert(1, &b"a row without its checksum"[..])?;
        Ok(())
    };
    create_filled(&store, fill).unwrap();

    migrate(dir.path()).unwrap();
    assert_eq!(formats(dir.path()), [FORMAT - FIRST_FORMAT; 6]);
    assert_eq!(open_database(&store, 0, FORMAT).unwrap_err().kind, ErrorKind::Damaged);
}

#[test]
fn a_bad_block_of_the_journal_is_converted_to_zeros() {
    let dir = first_release();
    let journal = dir.path().join("store.journal");
    fs::write(&journal, [1; 8_192]).unwrap();
    faulty::make_unreadable(&journal, 0..1, usize::MAX);

    migrate(dir.path()).unwrap();
    assert!(fs::read(&journal).unwrap() == [[0; 4_096], [1; 4_096]].concat());
}

#[test]
fn a_failed_step_leaves_all_files_as_they_were() {
    let dir = first_release();
    let before = contents(dir.path());
    let fail: MigrationStep = |copy| match copy.ends_with("records.redb") {
        true => Err(StoreError::new(ErrorKind::Other, "the disk is full")),
        false => Ok(()),
    };
    let failure = migrate_by(dir.path(), &[append::<'a'>, fail]).unwrap_err();
    assert!(failure.because.concat().contains("unchanged"), "{failure}");
    assert!(contents(dir.path()) == before);
}

#[test]
fn an_older_program_discards_an_uncommitted_migration_and_finishes_a_committed_one() {
    for (name, is_committed) in [(UNCOMMITTED_DIR, false), (COMMITTED_DIR, true)] {
        let dir = first_release();
        let copies = dir.path().join(name);
        fs::create_dir(&copies).unwrap();
        for file in FILES {
            convert(&dir.path().join(file), FIRST_FORMAT, &copies, &[|_| Ok(())]).unwrap();
        }
        let opened = migrate_by(dir.path(), &[]);
        assert_eq!(opened.is_err_and(|failure| failure.message.contains("a newer chinwag")), is_committed);
        assert_eq!((formats(dir.path()), copies.exists()), ([is_committed.into(); 6], false));
    }
}

#[test]
fn one_newer_file_is_called_that_and_no_file_changes() {
    for name in FILES {
        let dir = first_release();
        let file = dir.path().join(name);
        match marker(&file) {
            Some(marker) => fs::write(&file, format!("{marker}1000\n")).unwrap(),
            None => set_format(&file, 1_000).unwrap(),
        }
        let before = contents(dir.path());
        let failure = migrate_by(dir.path(), &[append::<'a'>]).unwrap_err();
        assert!(failure.message.ends_with(&format!("{name} was written by a newer chinwag")), "{failure}");
        assert!(contents(dir.path()) == before, "{name}");
    }
}

#[test]
#[cfg(unix)]
fn a_migration_needs_room_for_the_databases_even_while_a_daemon_uses_them() {
    let dir = first_release();
    let _in_use = open_database(&dir.path().join("store.redb"), 0, FIRST_FORMAT).unwrap();
    assert_eq!(outdated_files(dir.path(), FIRST_FORMAT + 1).unwrap().len(), FILES.len() - 1);
    // A sparse file, which takes no room itself.
    open_private(&dir.path().join("store.journal"))
        .unwrap()
        .set_len(free_bytes(dir.path()).unwrap())
        .unwrap();
    assert!(outdated_files(dir.path(), FIRST_FORMAT + 1).unwrap_err().message.contains("no room"));
    assert_eq!(outdated_files(dir.path(), FIRST_FORMAT), Ok(Vec::new()));
}

/// Without a new format, an older program would take a new kind of row for damage.
#[test]
fn no_example_of_a_row_is_newer_than_the_format() {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/src/tests/examples");
    for name in ["rows.txt", "cells.txt", "index.txt", "members.txt"] {
        let text = fs::read_to_string(examples.join(name)).unwrap();
        let newest = text.lines().filter_map(|line| line.split_once(' ')?.0.parse::<u64>().ok()).max();
        assert!(newest.unwrap() <= FORMAT, "{name} needs a new step");
    }
}

#[test]
#[cfg(unix)]
fn a_link_is_refused_only_if_its_file_needs_a_conversion() {
    let dir = first_release();
    let elsewhere = tempfile::tempdir().unwrap();
    let [link, target] = [&dir, &elsewhere].map(|dir| dir.path().join("store.redb"));
    fs::rename(&link, &target).unwrap();
    std::os::unix::fs::symlink(&target, &link).unwrap();
    migrate_by(dir.path(), &[]).unwrap();
    assert!(migrate_by(dir.path(), &[append::<'a'>]).unwrap_err().message.contains("it is a link"));
    assert_eq!(formats(dir.path()), [0; 6]);
}

#[test]
fn a_number_that_damage_has_cut_short_is_no_format() {
    let dir = first_release();
    for (name, marker) in MARKERS {
        let file = dir.path().join(name);
        assert_eq!(stated_format(&file), Some(FIRST_FORMAT));
        for rest in ["1", "1\0\0"] {
            fs::write(&file, format!("{marker}{rest}")).unwrap();
            assert_eq!(stated_format(&file), None, "{name}: {rest:?}");
        }
    }
}
