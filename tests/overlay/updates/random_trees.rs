//! Updates from one random tree to another, killed at each system call that changes a directory or a mode.
//!
//! The trees share a few names, some of which differ only in case, so that files, folders and links take each
//! other's place. The local tree also has edits, and links that lead outside. Each seed has one of the
//! [`Start`]s. `CHINWAG_SEED=N` is the first
//! seed, and `CHINWAG_TRIALS=N` their number.

use crate::faults::rng::Rng;
use crate::full_disk::Disk;
use chinwag_harness::settings::{self, has_programs};
use chinwag_harness::{TestEnv, run_to_exit};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

const NAMES: [&str; 3] = ["a", "A", "b"];
/// Regular expressions for the system calls. strace counts each one separately.
const STEPS: [&str; 5] = ["/^rename", "/^link", "/^mkdir", "/^unlink", "/^fchmod"];

/// The local tree before the update.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Start {
    /// No get has written it.
    Unrelated,
    /// It is an earlier version, with edits that keep the size and the mtime.
    Indexed,
    IndexLost,
    IndexDamaged,
}

impl Start {
    fn of(seed: u64) -> Self {
        [Start::Unrelated, Start::Indexed, Start::IndexLost, Start::IndexDamaged][seed as usize % 4]
    }
}

/// Creates a random tree. `outside` is the target of some of its links.
fn grow(dir: &Path, depth: u32, outside: Option<&Path>, rng: &mut Rng) {
    fs::create_dir_all(dir).unwrap();
    for name in NAMES {
        let path = dir.join(name);
        match (rng.number_below(7), outside) {
            (0, _) => {}
            (1, Some(outside)) => symlink(outside, path).unwrap(),
            (1 | 2, _) => symlink(NAMES[rng.number_below(3) as usize], path).unwrap(),
            (3 | 4, _) if depth < 2 => grow(&path, depth + 1, outside, rng),
            // Half of the files are the same in each tree.
            _ => {
                fs::write(&path, (rng.number_below(2) * rng.number_below(1 << 60)).to_string()).unwrap();
                fs::set_permissions(
                    path,
                    Permissions::from_mode([0o644, 0o755][rng.number_below(2) as usize]),
                )
                .unwrap();
            }
        }
    }
    fs::set_permissions(dir, Permissions::from_mode([0o755, 0o555, 0o700][rng.number_below(3) as usize]))
        .unwrap();
}

/// The mode, and the content or the target, of everything at and below `root`.
fn describe(root: &Path) -> BTreeMap<PathBuf, (u32, Option<String>)> {
    let mut found = BTreeMap::new();
    let mut waiting = vec![root.to_owned()];
    while let Some(path) = waiting.pop() {
        let about = path.symlink_metadata().unwrap();
        if about.is_dir() {
            waiting.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        }
        let target = fs::read_link(&path).map(|target| format!("-> {}", target.display()));
        let content = target.or_else(|_| fs::read_to_string(&path)).ok();
        found.insert(path.strip_prefix(root).unwrap().to_owned(), (about.mode(), content));
    }
    found
}

/// The contents of the user's files, also in the hidden folder.
fn contents(root: &Path) -> BTreeSet<String> {
    let is_users = |path: &Path| NAMES.iter().any(|name| path.ends_with(name));
    describe(root)
        .into_iter()
        .filter(|(path, _)| is_users(path))
        .filter_map(|(_, (_, content))| content)
        .collect()
}

/// Creates the local tree of `seed`. `earlier` is the hash of another version.
async fn prepare(env: &TestEnv, seed: u64, earlier: &str, hidden: &Path) {
    let tree = env.path().join("out/tree");
    let mut rng = Rng::new(!seed);
    if Start::of(seed) == Start::Unrelated {
        return grow(&tree, 0, Some(&env.path().join("outside")), &mut rng);
    }
    // The second update records the stamps.
    for _ in 0..2 {
        env.run(&format!("file get {earlier} -o out/tree --update")).await.exits(0);
    }
    for path in
        describe(&tree).into_keys().map(|path| tree.join(path)).filter(|path| !path.starts_with(hidden))
    {
        let about = path.symlink_metadata().unwrap();
        if about.is_file() && rng.number_below(2) == 0 {
            fs::write(&path, "x".repeat(about.len() as usize)).unwrap();
            File::open(&path).unwrap().set_modified(about.modified().unwrap()).unwrap();
        }
    }
    let index = hidden.join("index");
    let mut bytes = fs::read(&index).unwrap();
    let at = rng.number_below(bytes.len() as u64) as usize;
    bytes[at] ^= 1;
    match Start::of(seed) {
        Start::IndexLost => fs::remove_file(index).unwrap(),
        Start::IndexDamaged => fs::write(index, bytes).unwrap(),
        Start::Unrelated | Start::Indexed => {}
    }
}

/// Updates the local tree of `seed`, at first with a kill at the `count`th call of a `step`.
/// Returns whether that call was reached.
async fn check_update(env: &TestEnv, seed: u64, earlier: &str, kill: Option<(&str, u32)>) -> bool {
    let [stored, out, outside] = ["tree", "out", "outside"].map(|name| env.path().join(name));
    let _ = chinwag_os::fs::remove_tree(&out);
    fs::create_dir(&out).unwrap();
    let disk = (seed % 3 == 1).then(|| Disk::mount(&out.join("tree"), "16m")).flatten();
    if disk.is_some() {
        // A private mount point would stay private.
        fs::set_permissions(out.join("tree"), Permissions::from_mode(0o755)).unwrap();
    }
    let hidden = out.join(if disk.is_some() { "tree/.chinwag.replaced" } else { ".tree.replaced" });
    prepare(env, seed, earlier, &hidden).await;
    let before = contents(&out);
    let mut expected = describe(&stored);
    if Start::of(seed) != Start::Indexed {
        // Without an index, an entry of the same type gives the group and others no further permission.
        for (path, (local, _)) in describe(&out.join("tree")) {
            if let Some((mode, _)) = expected.get_mut(&path).filter(|(mode, _)| mode >> 12 == local >> 12) {
                *mode &= local | !0o077;
            }
        }
    }
    let outside_before = describe(&outside);
    let update = "file get tree -o out --update --delete";
    let mut is_killed = false;
    if let Some((step, count)) = kill {
        let mut strace = env.command("strace");
        strace.args([
            "-fo",
            "/dev/null",
            "-e",
            &format!("trace={step}"),
            "-e",
            &format!("inject={step}:signal=KILL:when={count}"),
        ]);
        strace.arg("chinwag").args(update.split(' '));
        let output = run_to_exit(strace).await;
        is_killed = output.code != 0;
        assert!(!is_killed || output.err.is_empty(), "seed {seed}, {kill:?}: {output:?}");
        assert!(contents(&out).is_superset(&before), "seed {seed}, {kill:?}: the kill has lost a file");
    }
    env.run(update).await.exits(0);
    let mut updated = describe(&out.join("tree"));
    updated.retain(|path, _| !path.starts_with(".chinwag.replaced"));
    assert_eq!(updated, expected, "seed {seed}, {kill:?}");
    assert_eq!(describe(&outside), outside_before, "seed {seed}, {kill:?}");
    assert!(contents(&out).is_superset(&before), "seed {seed}, {kill:?}: a file is lost");
    assert_eq!(crate::folders::entries(&out), [".tree.replaced", "tree"][usize::from(disk.is_some())..]);
    is_killed
}

async fn check_seeds(count: usize, steps: &[&str]) {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let [stored, out, outside] = ["tree", "out", "outside"].map(|name| env.path().join(name));
    grow(&outside, 0, None, &mut Rng::new(0));
    let mut kills = 0;
    for seed in (settings::seed()..).take(settings::trials(count)) {
        let put = async |seed| {
            let _ = chinwag_os::fs::remove_tree(&stored);
            grow(&stored, 0, None, &mut Rng::new(seed));
            env.run("file put tree --json").await.exits(0).json()["hash"].as_str().unwrap().to_owned()
        };
        // In every other round of the starts, only the edits differ.
        let earlier = put(seed + seed / 4 % 2).await;
        put(seed).await;
        check_update(&env, seed, &earlier, None).await;
        for step in steps {
            let mut count = 1;
            while check_update(&env, seed, &earlier, Some((step, count))).await {
                count += 1;
                kills += 1;
            }
        }
    }
    eprintln!("{kills} updates were killed");
    assert_eq!(kills > 0, !steps.is_empty());
    [stored, out, outside].iter().for_each(|dir| chinwag_os::fs::remove_tree(dir).unwrap());
}

#[tokio::test]
async fn an_update_makes_any_tree_equal_and_loses_no_file() {
    check_seeds(12, &[]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_repeated_update_finishes_one_that_was_killed_at_any_step() {
    if has_programs(&["strace"]) {
        check_seeds(4, &STEPS).await;
    }
}
