//! Crate dependencies form a directed graph; membership, gossip and dht never depend on each other, and
//! communicate through node.

use crate::{fixtures, tree};

/// For each crate, the workspace crates that it may import, including dev-dependencies.
/// `world` and `fake` are for tests only; a new crate needs a row.
const ALLOWED_DEPENDENCIES: [(&str, &[&str]); 17] = [
    ("base", &[]),
    ("world", &["base"]),
    ("fake", &["os"]),
    ("membership", &["base", "world"]),
    ("crdt", &["base"]),
    ("gossip", &["base", "crdt", "world"]),
    ("dht", &["base", "crdt", "world"]),
    ("node", &["base", "membership", "crdt", "gossip", "dht", "world"]),
    ("sim", &["base", "membership", "crdt", "gossip", "dht", "node", "world"]),
    ("model", &["base", "membership", "crdt"]),
    ("os", &["base"]),
    ("api", &["base", "crdt", "os", "fake"]),
    ("store", &["base", "membership", "crdt", "gossip", "dht", "node", "os", "api", "world"]),
    ("net", &["dht", "api", "base", "crdt", "membership", "node", "os", "world"]),
    (
        "daemon",
        &["base", "membership", "crdt", "gossip", "dht", "node", "os", "api", "store", "net", "world"],
    ),
    ("folder", &["base", "os", "api"]),
    ("cli", &["base", "os", "api", "daemon", "folder", "fake"]),
];

/// Third-party crates that a pure crate may depend on. None has I/O, a clock or threads, and none uses
/// entropy except through calls that the source rules forbid.
const PURE_DEPENDENCIES: [&str; 17] = [
    "aes-siv",
    "base64",
    "bincode",
    "blake3",
    "bs58",
    "crc32fast",
    "data-encoding",
    "derive_more",
    "ed25519-dalek",
    "ed25519-zebra",
    "rand",
    "rand_chacha",
    "serde",
    "sha2",
    "smallvec",
    "smol_str",
    "thiserror",
];

/// The crates without I/O.
pub(crate) const PURE_CRATES: [&str; 6] = ["base", "membership", "crdt", "gossip", "dht", "node"];

const CRATE_PREFIX: &str = "chinwag-";

fn allowed_dependencies_of(folder: &str) -> Option<&'static [&'static str]> {
    ALLOWED_DEPENDENCIES.iter().find(|(name, _)| *name == folder).map(|(_, allowed)| *allowed)
}

/// Whether the crate in `folder` may use `name`, a package or one of our crates.
fn may_import(folder: &str, name: &str) -> bool {
    let name = name.replace('_', "-");
    match name.strip_prefix(CRATE_PREFIX) {
        Some(target) => {
            target == folder || allowed_dependencies_of(folder).is_some_and(|to| to.contains(&target))
        }
        None => name != "chinwag",
    }
}

/// The forbidden dependencies in the manifest of the crate in `folder`.
fn check_manifest(folder: &str, manifest: &toml::Table) -> Vec<String> {
    let mut found = Vec::new();
    if allowed_dependencies_of(folder).is_none() {
        found.push(format!("no row for {folder}"));
    }

    let per_target = manifest.get("target").and_then(|t| t.as_table());
    let tables = per_target.into_iter().flat_map(|t| t.values()).filter_map(|t| t.as_table());
    for table in tables.chain([manifest]) {
        for kind in ["dependencies", "dev-dependencies", "build-dependencies"] {
            for (name, value) in table.get(kind).and_then(|t| t.as_table()).into_iter().flatten() {
                let package = value.get("package").and_then(|p| p.as_str()).unwrap_or(name);
                let is_ours = package == "chinwag" || package.starts_with(CRATE_PREFIX);
                let is_pure = PURE_CRATES.contains(&folder) && kind != "dev-dependencies";
                let is_for_tests = ["chinwag-world", "chinwag-fake"].contains(&package)
                    && kind != "dev-dependencies"
                    && folder != "sim";
                if !may_import(folder, package)
                    || is_for_tests
                    || is_pure && !is_ours && !PURE_DEPENDENCIES.contains(&package)
                {
                    found.push(package.to_owned());
                }
            }
        }
    }

    found
}

#[test]
fn manifests_list_only_allowed_dependencies() {
    for member in tree::members() {
        let found = check_manifest(&member.folder, &member.manifest);
        assert!(found.is_empty(), "{}/Cargo.toml must not depend on {found:?}", member.folder);
    }
}

#[test]
fn every_forbidden_dependency_is_detected() {
    for (from, to) in ALLOWED_DEPENDENCIES {
        for (target, _) in ALLOWED_DEPENDENCIES {
            let expected = target == from || to.contains(&target);
            assert_eq!(may_import(from, &format!("chinwag-{target}")), expected, "{from} -> {target}");
            let manifest = format!("[dev-dependencies]\nchinwag-{target}.workspace = true").parse().unwrap();
            assert_eq!(check_manifest(from, &manifest).is_empty(), expected, "{from} -> {target}");
        }
    }
    for (one, other) in [("membership", "gossip"), ("gossip", "dht"), ("dht", "membership")] {
        assert!(
            !may_import(one, &format!("chinwag-{other}")) && !may_import(other, &format!("chinwag-{one}"))
        );
    }
}

#[test]
fn invalid_fixture_manifests_are_detected() {
    for (name, finds, text) in fixtures("toml") {
        let manifest: toml::Table = text.parse().unwrap();
        let folder =
            manifest["package"]["name"].as_str().unwrap().trim_start_matches(CRATE_PREFIX).to_owned();
        let mut found = check_manifest(&folder, &manifest);
        if !crate::conventions::inherits_lints(&manifest) {
            found.push("lints".to_owned());
        }
        assert_eq!(found.join(" "), finds, "{name}");
    }
}
