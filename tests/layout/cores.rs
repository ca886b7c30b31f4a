//! A core is a composition of parts: each part owns its state, and only the core's own file connects them.

use crate::{root, shown, tree};

/// A core's top type.
struct Core {
    file: &'static str,
    name: &'static str,
    /// How many of its fields other files of the crate may access.
    open_max: usize,
    /// Whether only its own file has methods of it, and functions that take all of it.
    is_alone: bool,
}

const CORES: [Core; 4] = [
    Core { file: "gossip/src/gossip.rs", name: "Gossip", open_max: 0, is_alone: true },
    Core { file: "dht/src/dht.rs", name: "Dht", open_max: 0, is_alone: true },
    Core { file: "crdt/src/replica.rs", name: "Replica", open_max: 0, is_alone: false },
    Core { file: "membership/src/membership.rs", name: "Membership", open_max: 0, is_alone: true },
];

/// The accessible fields of `pub struct NAME` in `source`.
fn open_fields<'a>(source: &'a str, name: &str) -> Vec<&'a str> {
    let head = format!("pub struct {name} {{");
    let mut body = source.lines().skip_while(|line| *line != head).skip(1).peekable();
    assert!(body.peek().is_some(), "{name} is where it is looked for");
    body.take_while(|line| *line != "}").map(str::trim).filter(|line| line.starts_with("pub")).collect()
}

/// Lines outside the core's own file that change a core's parts: its methods, and functions that take all of it.
fn reaches_in<'a>(source: &'a str, name: &str) -> Vec<&'a str> {
    let words = [format!("impl {name} {{"), format!("&mut {name},"), format!("&mut {name})")];
    source.lines().filter(|line| words.iter().any(|word| line.contains(word))).collect()
}

#[test]
fn each_part_of_a_core_owns_its_state() {
    for Core { file, name, open_max, is_alone } in CORES {
        let path = root().join(file);
        let source = std::fs::read_to_string(&path).unwrap();
        let open = open_fields(&source, name);
        assert!(open.len() <= open_max, "{file}: other files may access {open:?}");
        let others = tree::sources(path.parent().unwrap()).into_iter().filter(|_| is_alone);
        for (other, text) in others {
            let is_test = shown(&other).contains("/tests/");
            let found = reaches_in(&text, name);
            assert!(other == path || is_test || found.is_empty(), "{}: {found:?}", shown(&other));
        }
    }
}

#[test]
fn open_fields_and_methods_elsewhere_are_found() {
    let bad =
        "pub struct Core {\n    a: u8,\n    pub(crate) b: u8,\n}\n\nimpl Core {\n}\nfn f(x: &mut Core) {}\n";
    assert_eq!(open_fields(bad, "Core"), ["pub(crate) b: u8,"]);
    assert_eq!(reaches_in(bad, "Core"), ["impl Core {", "fn f(x: &mut Core) {}"]);
}
