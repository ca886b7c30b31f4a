//! A core (the top-level struct of a protocol without I/O) consists of parts: each part owns its state, and
//! only the core's own file connects them.

use crate::{repo_relative_path, repo_root, tree};

/// The top-level struct of a protocol core, and the rules that apply to it.
struct Core {
    file: &'static str,
    name: &'static str,
    /// Maximum number of fields that are visible to other files of the crate.
    visible_fields_max: usize,
    /// Whether all methods of the struct, and all functions that borrow it mutably, must be in `file`
    /// or in its submodules.
    has_one_impl_file: bool,
}

const CORES: [Core; 4] = [
    Core { file: "gossip/src/gossip.rs", name: "Gossip", visible_fields_max: 0, has_one_impl_file: true },
    Core { file: "dht/src/dht.rs", name: "Dht", visible_fields_max: 0, has_one_impl_file: true },
    Core { file: "crdt/src/replica.rs", name: "Replica", visible_fields_max: 0, has_one_impl_file: false },
    Core {
        file: "membership/src/membership.rs",
        name: "Membership",
        visible_fields_max: 0,
        has_one_impl_file: true,
    },
];

/// The fields of `pub struct NAME` in `source` that other files can access.
fn visible_fields<'a>(source: &'a str, name: &str) -> Vec<&'a str> {
    let head = format!("pub struct {name} {{");
    let mut body = source.lines().skip_while(|line| *line != head).skip(1).peekable();
    assert!(body.peek().is_some(), "struct {name} was not found");
    body.take_while(|line| *line != "}").map(str::trim).filter(|line| line.starts_with("pub")).collect()
}

/// The lines in `source` that add methods to the struct `name`, or that borrow the whole struct mutably.
fn outside_accesses<'a>(source: &'a str, name: &str) -> Vec<&'a str> {
    let words = [format!("impl {name} {{"), format!("&mut {name},"), format!("&mut {name})")];
    source.lines().filter(|line| words.iter().any(|word| line.contains(word))).collect()
}

#[test]
fn core_structs_limit_their_visible_fields_and_keep_their_methods_in_one_module() {
    for Core { file, name, visible_fields_max, has_one_impl_file } in CORES {
        let path = repo_root().join(file);
        let source = std::fs::read_to_string(&path).unwrap();
        let visible = visible_fields(&source, name);
        assert!(visible.len() <= visible_fields_max, "{file}: other files may access {visible:?}");
        let others = tree::sources(path.parent().unwrap()).into_iter().filter(|_| has_one_impl_file);
        for (other, text) in others {
            let is_test = other.with_extension("").iter().any(|segment| segment == "tests");
            let found = outside_accesses(&text, name);
            assert!(
                other.with_extension("").starts_with(path.with_extension("")) || is_test || found.is_empty(),
                "{}: {found:?}",
                repo_relative_path(&other)
            );
        }
    }
}

#[test]
fn visible_fields_and_outside_methods_are_detected() {
    let bad =
        "pub struct Core {\n    a: u8,\n    pub(crate) b: u8,\n}\n\nimpl Core {\n}\nfn f(x: &mut Core) {}\n";
    assert_eq!(visible_fields(bad, "Core"), ["pub(crate) b: u8,"]);
    assert_eq!(outside_accesses(bad, "Core"), ["impl Core {", "fn f(x: &mut Core) {}"]);
}
