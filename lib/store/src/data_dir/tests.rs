use super::*;
use crate::format::tests::{contents, first_release};
use crate::format::{MARKERS, UNCOMMITTED_DIR};
use crate::layout::FIRST_FORMAT;
use crate::state::salvaged;
use crate::unsent;
use chinwag_base::{Keypair, ReplicaId, Role, WallTime};
use chinwag_crdt::{Clock, Op, Replica};
use chinwag_os::fs::Access;

fn entropy() -> impl FnMut() -> [u8; 32] {
    let mut n = 0;
    move || {
        n += 1;
        [n; 32]
    }
}

#[test]
fn the_http_secret_survives_the_first_membership_but_not_the_second() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = DataDir::open(dir.path()).unwrap();
    let name = "ada".parse().unwrap();
    let mut entropy = entropy();
    let secret = data_dir.create_http_secret(false).unwrap();

    data_dir.init_overlay(&name, "home".parse().unwrap(), false, &mut entropy).unwrap();
    assert_eq!(data_dir.http_secret(), Ok(Some(secret)));

    data_dir.init_overlay(&name, "work".parse().unwrap(), false, &mut entropy).unwrap();
    assert_eq!(data_dir.http_secret(), Ok(None));
}

#[test]
fn key_and_credentials_survive_reopening_and_are_private() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = DataDir::open(dir.path()).unwrap();
    assert_eq!(data_dir.credentials(), Ok(None));
    let (credentials, _) =
        data_dir.init_overlay(&"ada".parse().unwrap(), "home".parse().unwrap(), true, entropy()).unwrap();
    let id = data_dir.keypair(DataFile::IdentityKey, || panic!("the key is there")).unwrap().id();
    drop(data_dir);

    let data_dir = DataDir::open(dir.path()).unwrap();
    assert_eq!(data_dir.credentials(), Ok(Some(credentials.clone())));
    assert_eq!(credentials.grant.verify(credentials.overlay(), id), Ok(Role::Admin));
    for file in ["identity.key", "root.key", "overlay.toml", "lock"] {
        let path = dir.path().join(file);
        assert!(Access::of(&path, &path.metadata().unwrap()).unwrap().is_private(), "{file}");
    }
}

#[test]
fn the_root_key_and_the_gateway_key_of_the_first_release_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = DataDir::open(dir.path()).unwrap();
    for file in ["root.key", "gateway.key"] {
        data_dir.write(file, b"d4edac407e27fbce93b75e0fd728ddbee5dc54bdfdd10a2d0a10bc81c76f8c55\n").unwrap();
    }
    for key in [data_dir.read_key(DataFile::RootKey), data_dir.read_key(DataFile::GatewayKey)] {
        let id = key.unwrap().unwrap().id();
        assert_eq!(id.to_string(), "12D3KooWDWiNsPinX9x4xTgjUSwtqubr9WAAAjCszbKuagm6giSL");
    }
}

#[test]
fn a_members_missing_identity_key_is_an_error_and_is_not_regenerated() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = DataDir::open(dir.path()).unwrap();
    data_dir.init_overlay(&"ada".parse().unwrap(), "home".parse().unwrap(), true, entropy()).unwrap();
    fs::remove_file(dir.path().join("identity.key")).unwrap();
    let error = data_dir.keypair(DataFile::IdentityKey, || [9; 32]).unwrap_err();
    assert!(error.message.ends_with("identity.key is missing"), "{error}");
    assert!(!dir.path().join("identity.key").exists());
}

#[test]
fn opening_a_locked_data_directory_fails_with_the_lock_holders_pid() {
    let dir = tempfile::tempdir().unwrap();
    let _home = DataDir::open(dir.path()).unwrap();
    // A second open file has a lock of its own, as in a second process.
    let error = DataDir::open(dir.path()).unwrap_err();
    assert!(error.to_string().contains(&format!("pid {}", std::process::id())), "{error}");
    assert_eq!(error.kind, ErrorKind::Locked);
}

#[test]
fn credentials_of_another_format_are_reported_as_a_version_mismatch() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = DataDir::open(dir.path()).unwrap();
    for (text, expected) in [("format = 3\n", "an older chinwag"), ("format = 1000\n", "a newer chinwag")] {
        fs::write(dir.path().join("overlay.toml"), text).unwrap();
        let error = data_dir.credentials().unwrap_err();
        assert!(error.message.contains(expected), "{error}");
    }
}

#[test]
fn a_directory_superseded_by_its_copy_is_refused_until_it_has_a_new_key() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = DataDir::open(dir.path()).unwrap();
    data_dir.keypair(DataFile::IdentityKey, || [1; 32]).unwrap();
    assert_eq!(data_dir.is_superseded(), Ok(false));
    data_dir.mark_superseded().unwrap();
    assert_eq!(data_dir.is_superseded(), Ok(true));
    data_dir.change_key(&Keypair::from_secret([2; 32])).unwrap();
    assert_eq!(data_dir.is_superseded(), Ok(false));
}

#[test]
fn damaged_files_are_reported_and_not_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = DataDir::open(dir.path()).unwrap();
    data_dir.init_overlay(&"ada".parse().unwrap(), "home".parse().unwrap(), true, entropy()).unwrap();

    let credentials = dir.path().join("overlay.toml");
    for text in [
        "",
        "name = \"home\"",
        "nonsense",
        "format = 11\nname = \"home\"\nid = \"00\"\nrole = \"admin\"\ngrant = \"0\"\n",
    ] {
        fs::write(&credentials, text).unwrap();
        let error = data_dir.credentials().unwrap_err();
        assert!(error.to_string().contains("damaged"), "{error}");
        assert_eq!(fs::read_to_string(&credentials).unwrap(), text, "it is left as it was");
    }

    fs::write(dir.path().join("identity.key"), "zz").unwrap();
    assert!(
        data_dir.keypair(DataFile::IdentityKey, || [1; 32]).unwrap_err().to_string().contains("not a key")
    );
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        fs::set_permissions(dir.path().join("identity.key"), fs::Permissions::from_mode(0o644)).unwrap();
        assert!(
            data_dir.keypair(DataFile::IdentityKey, || [1; 32]).unwrap_err().to_string().contains("mode 644")
        );
    }
}

#[test]
fn a_leave_erases_the_keys_even_if_no_file_can_be_archived() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = DataDir::open(dir.path()).unwrap();
    data_dir.init_overlay(&"ada".parse().unwrap(), "home".parse().unwrap(), true, entropy()).unwrap();
    let id = data_dir.identity().unwrap().unwrap().id();
    fs::write(data_dir.archive_path(id).with_extension("new"), "in the way").unwrap();
    let earlier = format!("identity-{}.key", Keypair::from_secret([9; 32]).id());
    fs::write(dir.path().join(&earlier), "secret").unwrap();
    fs::create_dir(dir.path().join("port")).unwrap();
    assert!(data_dir.archive(id, Disposal::Keep).is_err());
    let exists = ["identity.key", &earlier, "root.key"].map(|file| dir.path().join(file).exists());
    assert_eq!((exists, data_dir.credentials()), ([false, false, true], Ok(None)));
}

/// A founder's directory, with these further files.
fn member_with(files: &[&str]) -> (tempfile::TempDir, DataDir) {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = DataDir::open(dir.path()).unwrap();
    data_dir.init_overlay(&"ada".parse().unwrap(), "home".parse().unwrap(), true, entropy()).unwrap();
    write_files(dir.path(), files);
    (dir, data_dir)
}

fn write_files(dir: &Path, files: &[&str]) {
    for file in files {
        let path = dir.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "content").unwrap();
    }
}

fn names_in(dir: &Path) -> Vec<String> {
    let mut names: Vec<_> =
        dir.read_dir().unwrap().map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn an_erasing_leave_keeps_only_what_may_be_the_only_copy_even_if_it_is_interrupted() {
    let erased = [
        "store.redb",
        "store.journal",
        "past",
        "past-before-join",
        "snapshots/2027-01-15-093000.jsonl",
        "replaced-by-del-2027-01-15-093000-000001.jsonl",
    ];
    let kept = [
        "store-before-join.journal",
        "store-damaged-1.redb",
        "store-salvaged-0a1b2c3d.redb",
        "unsent-0a1b2c3d.jsonl",
    ];
    let unindexed = format!("blobs/{}", "ab".repeat(32));
    for is_interrupted in [false, true] {
        let (dir, data_dir) = member_with(&[&erased[..], &kept, &[unindexed.as_str()]].concat());
        let id = data_dir.identity().unwrap().unwrap().id();
        let archive = data_dir.archive_path(id);
        let mut irreplaceable = data_dir.irreplaceable_files();
        irreplaceable.sort();
        assert_eq!(irreplaceable, [&["root.key"], &kept[..]].concat());

        if is_interrupted {
            fs::create_dir(archive.with_extension("erasing")).unwrap();
            assert!(data_dir.is_erasing());
            drop(data_dir);
            DataDir::open(dir.path()).unwrap();
        } else {
            data_dir.archive(id, Disposal::Erase).unwrap();
        }
        assert_eq!(names_in(dir.path()), [archive.file_name().unwrap().to_str().unwrap(), "lock"]);
        assert_eq!(names_in(&archive), [&["blobs", "root.key"], &kept[..]].concat());
        assert!(archive.join(&unindexed).exists(), "a store that was set aside may need this chunk");
    }
}

#[test]
fn a_leave_that_cannot_erase_the_blobs_fails_and_archives_them_with_their_index() {
    let (dir, data_dir) = member_with(&[&format!("blobs/{}", "ab".repeat(32)), "records.redb", "past"]);
    let id = data_dir.identity().unwrap().unwrap().id();
    let error = data_dir.archive(id, Disposal::Erase).unwrap_err();
    assert!(error.message.starts_with("cannot erase"), "{error}");
    assert_eq!(names_in(&data_dir.archive_path(id)), ["blobs", "records.redb", "root.key"]);
    assert!(!dir.path().join("identity.key").exists());
}

#[test]
fn only_another_overlay_sets_snapshots_and_undo_files_aside() {
    let (dir, data_dir) = member_with(&[
        "services.json",
        "snapshots/2027-01-15-093000.jsonl",
        "replaced-by-del-2027-01-15-093000-000001.jsonl",
    ]);
    let name = "ada".parse().unwrap();
    let credentials = data_dir.credentials().unwrap().unwrap();
    data_dir.begin_membership(&name, &Keypair::from_secret([9; 32]), &credentials).unwrap();
    assert!(data_dir.list(FileGroup::OldOverlays).is_empty() && dir.path().join("snapshots").exists());

    data_dir.init_overlay(&name, "home".parse().unwrap(), false, || [8; 32]).unwrap();
    let [aside] = &data_dir.list(FileGroup::OldOverlays)[..] else { panic!("one directory") };
    assert_eq!(names_in(aside), ["replaced-by-del-2027-01-15-093000-000001.jsonl", "snapshots"]);
}

#[test]
fn a_first_start_refuses_each_name_that_it_would_overwrite_and_changes_nothing() {
    let names = [
        "history",
        "name",
        "past.new",
        "snapshots/a.jpg",
        "members/a",
        "migration/1.sql",
        "lock",
        "http.key",
        "events.jsonl",
        "replaced-2027-01-15.jsonl",
    ];
    for name in names {
        let dir = tempfile::tempdir().unwrap();
        // An id may end in these four letters, but no archive has such a file.
        write_files(dir.path(), &[name, "left-over/soup.txt"]);
        let before = contents(dir.path());

        let error = DataDir::open(dir.path()).unwrap_err();
        assert_eq!(error.kind, ErrorKind::ForeignFiles, "{name}");
        assert!(error.because[0].ends_with(&format!(": {}", name.split('/').next().unwrap())), "{error}");
        assert_eq!(DataDir::unlocked(dir.path()).create_http_secret(true), Err(error));
        assert!(contents(dir.path()) == before, "{name}");
    }
}

#[test]
fn a_first_start_accepts_what_can_precede_it() {
    let dir = tempfile::tempdir().unwrap();
    let names = [
        "config.toml",
        "blobs/a",
        "services.json",
        "chinwag.log",
        "other-directories",
        "lab-cut.json",
        "identity.key.new",
        "pasta.txt",
    ];
    write_files(dir.path(), &names);
    DataDir::unlocked(dir.path()).create_http_secret(false).unwrap();
    fs::write(dir.path().join("events.jsonl"), [0; 100]).unwrap();
    for lock in ["", "4242", "4242\n"] {
        fs::write(dir.path().join("lock"), lock).unwrap();
        DataDir::open(dir.path()).unwrap();
    }
}

#[test]
fn a_data_directory_is_never_refused_for_its_names() {
    for proof in ["identity.key", "overlay.toml", "store.redb", "left-9xTg/root.key"] {
        let dir = tempfile::tempdir().unwrap();
        write_files(dir.path(), &[proof, "history", "name", "lock"]);
        assert_eq!(DataDir::unlocked(dir.path()).check_not_foreign(), Ok(()), "{proof}");
    }

    let dir = tempfile::tempdir().unwrap();
    write_files(dir.path(), &["name", "port"]);
    let overlay = chinwag_base::OverlayId::of_root(&Keypair::from_secret([1; 32]).id());
    crate::members::write(&dir.path().join("members"), overlay, &Default::default()).unwrap();
    assert_eq!(DataDir::unlocked(dir.path()).check_not_foreign(), Ok(()));
}

#[test]
fn a_start_and_a_leave_spare_a_users_files_in_directories_with_our_names() {
    let foreign = [
        "snapshots/a.jpg",
        "blobs/a.jpg",
        "history/a.md",
        "migration/name",
        "migration.new/1.sql",
        "left-over.new/a",
        "notes-damaged-1.next",
    ];
    let own = ["snapshots/2027-01-15-093000.jsonl".to_owned(), format!("blobs/{}", "ab".repeat(32))];
    for disposal in [Disposal::Keep, Disposal::Erase] {
        let (dir, data_dir) = member_with(&[&foreign[..], &[own[0].as_str(), own[1].as_str()]].concat());
        drop(data_dir);
        let data_dir = DataDir::open(dir.path()).unwrap();
        let id = data_dir.identity().unwrap().unwrap().id();
        data_dir.archive(id, disposal).unwrap();

        for name in foreign {
            assert!(dir.path().join(name).exists(), "{name}");
        }
        let is_archived = own.each_ref().map(|name| data_dir.archive_path(id).join(name).exists());
        assert_eq!(is_archived, [disposal == Disposal::Keep, true]);
        assert_eq!(data_dir.archivable_files(), [] as [PathBuf; 0]);
    }
}

#[test]
fn a_directory_that_is_too_old_to_convert_is_refused_before_any_write() {
    for (name, marker) in MARKERS {
        let dir = first_release();
        fs::write(dir.path().join(name), format!("{marker}{}\n", FIRST_FORMAT - 1)).unwrap();
        // Neither an interrupted migration nor an unreadable database may make a start change it.
        fs::create_dir(dir.path().join(UNCOMMITTED_DIR)).unwrap();
        fs::write(dir.path().join("store.redb"), "no database").unwrap();
        let before = contents(dir.path());
        let failure = DataDir::open(dir.path()).unwrap_err();
        assert!(failure.message.contains(&format!("{name} was written by an older")), "{failure}");
        assert_eq!(failure.kind, ErrorKind::UnsupportedFormat);
        assert!(contents(dir.path()) == before, "{name}");
    }
}

#[test]
fn a_key_stays_in_the_export_while_a_state_transfer_only_promises_it() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = DataDir::open(dir.path()).unwrap();
    let mut state = Replica::new(ReplicaId::ZERO);
    state.stage_local(&[Op::Enable { key: "k".parse().unwrap() }], WallTime::from_unix_ms(1)).unwrap();
    state.commit();
    salvaged::save(dir.path(), &state).unwrap();

    assert_eq!(data_dir.reduce_unsent(state.clock(), &Clock::new()), []);
    assert_eq!(unsent::list(dir.path()).len(), 1);
    assert_eq!(data_dir.reduce_unsent(state.clock(), state.clock()), []);
    assert!(unsent::list(dir.path()).is_empty());
}
