use super::*;
use chinwag_os::fs::{Location, OpenDir};
use indicatif::ProgressBar;
use std::fs;
use std::io::{Cursor, Read};
use std::sync::mpsc::channel;
use tar::EntryType::{
    self, Block, Char, Directory, Fifo, GNULongName, GNUSparse, Link, Regular, Symlink, XHeader,
};

/// An entry's type, its path, and its content or the target of its link.
type Forged<'a> = (EntryType, &'a str, &'a str);

const TOP: Forged = (Directory, "top/", "");

/// An archive with exactly these paths, and all bits of the mode.
fn forge(entries: &[Forged]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (kind, path, text) in entries {
        let (target, content) = if matches!(kind, Symlink | Link) { (*text, "") } else { ("", *text) };
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_link_name_literal(target).unwrap();
        header.set_entry_type(*kind);
        header.set_mode(0o7755);
        header.set_size(content.len() as u64);
        header.set_cksum();
        builder.append(&header, content.as_bytes()).unwrap();
    }
    builder.into_inner().unwrap()
}

async fn unpack_at(archive: &[u8], root: &Path) -> io::Result<()> {
    let exclusions = Exclusions::default();
    unpack(
        Cursor::new(archive),
        &Location::resolve(root)?,
        &exclusions.filter(Root::default()),
        &ProgressBar::hidden(),
    )
    .await
}

fn open(root: &Path) -> OpenDir {
    OpenDir::open(root).unwrap()
}

fn packed(root: &Path) -> Vec<u8> {
    let (mut reader, len) =
        pack(open(root), "top", &Exclusions::default().filter(Root::default()), channel().0).unwrap();
    let mut bytes = Vec::new();
    assert_eq!(reader.read_to_end(&mut bytes).unwrap() as u64, len);
    bytes
}

async fn assert_refused(archive: &[u8], why: &str) {
    let dir = tempfile::tempdir().unwrap();
    let error = unpack_at(archive, &dir.path().join("out")).await.expect_err(why).to_string();
    assert!(error.contains(why), "{why:?} is missing from {error:?}");
    assert!(dir.path().read_dir().unwrap().all(|entry| entry.unwrap().file_name() == "out"), "{error}");
}

#[tokio::test]
async fn a_forged_path_is_refused() {
    for path in ["/top/x", "../x", "top/../x", "top/../../x", "top//x", "top/./x", "top/.."] {
        assert_refused(&forge(&[TOP, (Regular, path, "x")]), "leaves the folder").await;
    }
    let long = forge(&[TOP, (GNULongName, "long", "top/../x"), (Regular, "top/x", "x")]);
    assert_refused(&long, "leaves the folder").await;
    for entries in [
        &[(Regular, "top", "x")][..],
        &[(Symlink, "top", "x")],
        &[TOP, (Regular, "top/missing/x", "x")],
        &[TOP, (Symlink, "top/link", "."), (Regular, "top/link/x", "x")],
    ] {
        assert_refused(&forge(entries), "not in a folder of the archive").await;
    }
}

#[tokio::test]
async fn a_link_that_may_lead_outside_is_refused() {
    for target in ["/etc/passwd", "../..", "./../../x", "up/..", "up/../x"] {
        let entries =
            [TOP, (Directory, "top/a", ""), (Symlink, "top/a/up", ".."), (Symlink, "top/a/link", target)];
        assert_refused(&forge(&entries), "may lead out of the folder").await;
    }
}

#[tokio::test]
async fn a_tree_that_is_too_deep_to_remove_is_refused() {
    let deep = format!("top{}", "/a".repeat(DEPTH_MAX + 1));
    assert_refused(&forge(&[TOP, (GNULongName, "long", &deep), (Directory, "top/a", "")]), "folders deep")
        .await;
}

#[tokio::test]
#[cfg(unix)]
async fn a_path_beyond_the_limit_of_the_system_is_packed_and_unpacked() {
    let dir = tempfile::tempdir().unwrap();
    let name = "n".repeat(250);
    fs::create_dir(dir.path().join("source")).unwrap();
    let mut deepest = open(&dir.path().join("source"));
    for _ in 0..20 {
        deepest.at(&name).create_dir(0o755).unwrap();
        deepest = deepest.at(&name).open_dir().unwrap();
    }
    io::Write::write_all(&mut deepest.at("file").create_file(0o644).unwrap(), b"text").unwrap();

    unpack_at(&packed(&dir.path().join("source")), &dir.path().join("copy")).await.unwrap();
    let file = dir.path().join("copy").join(format!("{name}/").repeat(20)).join("file");
    assert_eq!(io::read_to_string(chinwag_os::fs::open_input(&file).unwrap()).unwrap(), "text");
}

#[tokio::test]
async fn a_second_entry_of_one_name_is_refused() {
    let file = (Regular, "top/x", "x");
    let dir = (Directory, "top/x", "");
    for (first, second) in [(file, file), (dir, dir), (dir, file), (file, (Directory, "other/", ""))] {
        assert_refused(&forge(&[TOP, first, second]), "another name in the folder").await;
    }
    if cfg!(unix) {
        assert_refused(&forge(&[TOP, (Symlink, "top/x", "y"), file]), "another name in the folder").await;
    }
}

#[tokio::test]
async fn other_types_huge_headers_and_damage_are_refused() {
    for kind in [Char, Block, Fifo, Link, GNUSparse, XHeader] {
        assert_refused(&forge(&[TOP, (kind, "top/x", "x")]), UNSUPPORTED_TYPE).await;
    }
    assert_refused(
        &forge(&[TOP, (GNULongName, "long", &"x".repeat(PATH_BYTES_MAX + 1)), TOP]),
        UNSUPPORTED_TYPE,
    )
    .await;
    assert_refused(&forge(&[]), "empty").await;
    assert_refused(&forge(&[TOP, (Regular, "top/x", "cut short")])[..1_027], "EOF").await;
    assert_refused(&[b'7'; 2_000], "checksum").await;
}

#[tokio::test]
async fn an_unpacked_folder_packs_to_the_same_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let from = dir.path().join("from");
    let to = dir.path().join("to");
    let deep = from.join("é".repeat(60)).join("empty");
    fs::create_dir_all(&deep).unwrap();
    for (name, len) in [("b", 0), ("a", 512), ("c", 70_001)] {
        fs::write(deep.with_file_name(name), "x".repeat(len)).unwrap();
    }
    let archive = packed(&from);
    unpack_at(&archive, &to).await.unwrap();
    assert!(packed(&to) == archive);
    let mut parser = tar::Archive::new(&archive[..]);
    let paths: Vec<_> =
        parser.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().into_owned()).collect();
    assert!(paths.len() == 6 && paths.is_sorted(), "{paths:?}");
}

/// With other bytes, the first put after an upgrade would send each folder again.
#[test]
#[cfg(unix)]
fn a_folder_packs_to_the_bytes_of_the_first_release() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("dir").join("n".repeat(120));
    fs::create_dir(dir.path().join("dir")).unwrap();
    fs::write(&file, "hello").unwrap();
    std::os::unix::fs::symlink("dir", dir.path().join("link")).unwrap();
    for (path, mode) in file.ancestors().zip([0o640, 0o755, 0o755]) {
        let opened = fs::File::open(path).unwrap();
        chinwag_os::fs::set_attributes(&opened, None, Some(1_700_000_000)).unwrap();
        opened.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(mode)).unwrap();
    }
    let hash = chinwag_base::BlobHash::of(&packed(dir.path())).to_string();
    assert_eq!(hash, "64f9e5d150c2a777833edaedb0a65c42bbbebc9652e1cec9db4b4758b9569980");
}

#[test]
fn a_file_that_is_rewritten_before_its_turn_is_packed_whole() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("draft"), "short").unwrap();
    let (reader, _) =
        pack(open(dir.path()), "top", &Exclusions::default().filter(Root::default()), channel().0).unwrap();
    fs::write(dir.path().join("draft"), "a longer text").unwrap();
    let mut parser = tar::Archive::new(reader);
    let entry = parser.entries().unwrap().nth(1).unwrap().unwrap();
    assert_eq!(io::read_to_string(entry).unwrap(), "a longer text");
}

#[cfg(unix)]
#[tokio::test]
async fn setuid_bits_are_dropped() {
    use std::os::unix::fs::MetadataExt as _;
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("out");
    unpack_at(&forge(&[TOP, (Regular, "top/x", "x")]), &root).await.unwrap();
    assert_eq!([root.join("x"), root].map(|path| path.metadata().unwrap().mode() & 0o7700), [0o700; 2]);
}

#[cfg(unix)]
fn paths_in(archive: impl Read) -> Vec<String> {
    let mut parser = tar::Archive::new(archive);
    parser.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().display().to_string()).collect()
}

#[cfg(unix)]
#[test]
fn an_entry_that_an_archive_cannot_have_is_left_out_and_named() {
    let dir = tempfile::tempdir().unwrap();
    std::os::unix::net::UnixListener::bind(dir.path().join("socket")).unwrap();
    std::os::unix::fs::symlink("../x", dir.path().join("link")).unwrap();
    fs::create_dir(dir.path().join("cache")).unwrap();
    for name in ["cache/a", "kept", "swap"] {
        fs::write(dir.path().join(name), "x").unwrap();
    }
    let (omit, omitted) = channel();
    let (archive, _) =
        pack(open(dir.path()), "top", &Exclusions::default().filter(Root::default()), omit).unwrap();
    fs::remove_file(dir.path().join("swap")).unwrap();
    fs::remove_dir_all(dir.path().join("cache")).unwrap();
    assert_eq!(paths_in(archive), ["top/", "top/kept"]);
    let (omitted, losses): (Vec<String>, Vec<bool>) = omitted
        .try_iter()
        .map(|omission| (omission.text.replace(dir.path().to_str().unwrap(), ""), omission.is_loss))
        .unzip();
    assert_eq!(losses, [true, false, false, false]);
    let socket = format!("/socket: {UNSUPPORTED_TYPE}");
    let link = "/link: its link to ../x may lead out of the folder";
    assert_eq!(omitted, [link, &socket, "/cache: it has vanished", "/swap: it has vanished"]);
}

/// The entries that a pattern leaves out of the folder `project`. `DIR` stands for its parent.
#[cfg(unix)]
fn excluded_by(pattern: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    let project = dir.path().join("project");
    fs::create_dir_all(project.join("src/build")).unwrap();
    for name in [".env", "[id].c", "a.o", "build", "project", "src/.env", "src/build/x", "why?", "whys"] {
        fs::write(project.join(name), "x").unwrap();
    }
    std::os::unix::fs::symlink(".", dir.path().join("link")).unwrap();
    let exclusions = Exclusions::new(&[pattern.replace("DIR", dir.path().to_str().unwrap())]);
    let filter = exclusions.filter(Root::read_from(&project));
    if filter.excludes_root(true) {
        return "all".to_owned();
    }
    filter.survey(open(&project));
    let has_matched = exclusions.unmatched().is_empty();

    let kept = paths_in(pack(open(&project), "top", &filter, channel().0).unwrap().0);
    let mut excluded = paths_in(&packed(&project)[..]);
    excluded.retain(|path| !kept.contains(path));
    assert_eq!(has_matched, !excluded.is_empty(), "{pattern}");
    excluded.join(" ").replace("top/", "")
}

#[cfg(unix)]
#[test]
fn a_pattern_has_the_forms_of_tar_and_rsync() {
    let top = ["project/.env", "./.env", "/.env", "/project/.env", "./project//.env", "DIR/project/.e*"];
    for pattern in top.into_iter().chain(["DIR/link/project/.env", "DIR/project/src/../.env"]) {
        assert_eq!(excluded_by(pattern), ".env", "{pattern}");
    }
    for (pattern, excluded) in [
        (".env", ".env src/.env"),
        ("**/.env", ".env src/.env"),
        ("project/**/.env", ".env src/.env"),
        ("src/.env", "src/.env"),
        ("build", "build src/build src/build/x"),
        ("build/", "src/build src/build/x"),
        ("build/x", "src/build/x"),
        ("src/**", "src/.env src/build src/build/x"),
        ("/*env", ".env"),
        ("/src?.env", ""),
        ("/s*/.env", "src/.env"),
        ("/src/*x", ""),
        ("DIR/project/*env", ".env"),
        ("/src/**", "src/.env src/build src/build/x"),
        ("/**/*env", ".env src/.env"),
        ("/**env", ".env src/.env"),
        ("./*env", ".env src/.env"),
        ("/project", "project"),
        ("project", "all"),
        ("DIR/project/", "all"),
        ("*.[ao]", "a.o"),
        ("**.[^c]", "a.o"),
        ("[id].c", "[id].c"),
        ("[i*", "[id].c"),
        (r"\[id\].c", "[id].c"),
        ("why?", "why? whys"),
        (r"why\?", "why?"),
        ("p*.o", ""),
        ("other/.env", ""),
        ("", ""),
    ] {
        assert_eq!(excluded_by(pattern), excluded, "{pattern}");
    }
}

#[cfg(unix)]
#[test]
fn a_directory_that_becomes_a_link_during_the_put_leads_to_no_other_file() {
    let dir = tempfile::tempdir().unwrap();
    let at = |path: &str| dir.path().join(path);
    for (parent, text) in [("folder/inner", "mine"), ("other/inner", "secret")] {
        fs::create_dir_all(at(parent)).unwrap();
        fs::write(at(parent).join("file"), text).unwrap();
    }
    for (replaced, target) in [("folder/inner", "other/inner"), ("folder", "other")] {
        let (mut archive, _) =
            pack(open(&at("folder")), "top", &Exclusions::default().filter(Root::default()), channel().0)
                .unwrap();
        // The headers of the two directories.
        archive.read_exact(&mut [0; 1_024]).unwrap();
        fs::rename(at(replaced), at("moved")).unwrap();
        std::os::unix::fs::symlink(at(target), at(replaced)).unwrap();

        let mut rest = Vec::new();
        archive.read_to_end(&mut rest).unwrap();
        assert!(!String::from_utf8_lossy(&rest).contains("secret"), "{replaced}");
        fs::remove_file(at(replaced)).unwrap();
        fs::rename(at("moved"), at(replaced)).unwrap();
    }
}
