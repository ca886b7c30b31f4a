//! The commands for files.

use super::*;

/// A daemon that serves `bytes` under any name.
fn serving(bytes: &'static [u8]) -> TestEnv {
    TestEnv::with_daemon(move |request| {
        if !request.path.ends_with("/versions") {
            return FakeResponse::Bytes(bytes.to_vec());
        }
        let file = FileInfo {
            name: "../chosen-by-another-member".into(),
            hash: BlobHash::of(bytes),
            bytes: bytes.len() as u64,
            attributes: Default::default(),
            copies: None,
            held_by: Vec::new(),
            held_offline_by: Vec::new(),
            only_here: false,
            by: "eve".into(),
            added_unix_ms: 0,
            expires_unix_ms: None,
        };
        FakeResponse::ok(&Files { files: vec![file], offline: Vec::new() })
    })
}

#[tokio::test]
async fn get_escapes_control_characters_on_a_terminal() {
    let get = async |bytes: &'static [u8], flags: &[&str]| {
        serving(bytes).chinwag(&[&["file", "get", "note", "-o", "-"], flags].concat()).await
    };
    assert_eq!(get(b"\x1b]0;title\x07\n", &[]).await, output(0, "\\u{1b}]0;title\\u{7}\n", ""));
    assert_eq!(get(b"\x1b[2J", &["--raw"]).await, output(0, "\x1b[2J", ""));
    for bytes in [&b"\x9b2J"[..], b"\xc3"] {
        let result = get(bytes, &[]).await;
        assert!(result.exit == "2" && result.out.is_empty() && result.err.contains("not text"), "{result:?}");
    }
}

#[tokio::test]
async fn a_name_never_chooses_a_path_outside_the_target_directory() {
    let env = serving(b"text");
    let outer = tempfile::tempdir().unwrap();
    let inner = outer.path().join("inner");
    std::fs::create_dir(&inner).unwrap();
    for (name, exit) in [("../up", "2"), ("a/../../up", "2"), ("..", "2"), ("note", "0"), ("note", "4")] {
        let got = env.chinwag(&["file", "get", name, "-o", inner.to_str().unwrap()]).await;
        assert_eq!(got.exit, exit, "{name}: {got:?}");
    }
    assert_eq!(std::fs::read(inner.join("note")).unwrap(), b"text");
    assert_eq!([outer.path(), &inner].map(|dir| std::fs::read_dir(dir).unwrap().count()), [1, 1]);
}
