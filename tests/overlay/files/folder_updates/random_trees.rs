//! Updates from one random tree to another, killed at each system call that changes a directory or a mode.
//! Others are stopped at such a call, while a user saves and creates files.
//!
//! The trees share a few names, some of which differ only in case, so that files, folders and links take each
//! other's place. The local tree also has edits, and links that lead outside. Each seed has one of the
//! [`Start`]s. `CHINWAG_SEED=N` is the first
//! seed, and `CHINWAG_TRIALS=N` their number.

use crate::faults::rng::Rng;
use crate::storage::full_disk::Disk;
use chinwag_harness::settings::{self, has_programs};
use chinwag_harness::{CmdOutput, TestEnv, run_to_exit};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

const NAMES: [&str; 3] = ["a", "A", "b"];
/// Regular expressions for the system calls. strace counts each one separately.
const STEPS: [&str; 6] = ["/^rename(at)?$", "/^renameat2", "/^mkdir", "/^link", "/^unlink", "/^fchmod"];
/// The steps that move an entry, or precede a move.
const MOVING_STEPS: &[&str] = STEPS.split_at(3).0;
const UPDATE: &str = "file get tree -o out --update --delete --json";

/// What happens to an update at a step.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    Kill,
    Edit,
    /// The kill comes when all entries are moved, and none is reported.
    EditAndLaterKill,
    /// The file system can't exchange names, as on Windows or NFS.
    KillWithoutExchange,
}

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
    let is_staged = |path: &Path| path.to_string_lossy().contains(".new/");
    let is_users = |path: &Path| NAMES.iter().any(|name| path.ends_with(name)) && !is_staged(path);
    describe(root)
        .into_iter()
        .filter(|(path, _)| is_users(path))
        .filter_map(|(_, (_, content))| content)
        .collect()
}

/// Creates the local tree of `seed`. `earlier` is the hash of another version. Returns the contents that gets
/// have written.
async fn prepare(env: &TestEnv, seed: u64, earlier: &str, hidden: &Path) -> BTreeSet<String> {
    let tree = env.path().join("out/tree");
    let mut rng = Rng::new(!seed);
    if Start::of(seed) == Start::Unrelated {
        grow(&tree, 0, Some(&env.path().join("outside")), &mut rng);
        return BTreeSet::new();
    }
    // The second update records the stamps.
    for _ in 0..2 {
        env.run(&format!("file get {earlier} -o out/tree --update")).await.exits(0);
    }
    let written = contents(&tree);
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
    written
}

/// Saves each file of the local tree, in place or by a rename, and creates the stored entries that it lacks.
/// Returns the new contents. No entry gets a mode that the update would have to keep.
fn edit(env: &TestEnv, rng: &mut Rng) -> BTreeSet<String> {
    let tree = env.path().join("out/tree");
    let local = describe(&tree);
    let stored = describe(&env.path().join("tree"));
    let is_users = |path: &&PathBuf| path.iter().all(|name| NAMES.iter().any(|it| name == *it));
    let is_dir = |mode: u32| mode >> 12 == 0o04;
    let mut texts = BTreeSet::new();
    for inner in BTreeSet::from_iter(local.keys().chain(stored.keys()).filter(is_users)) {
        if !inner.parent().and_then(|dir| local.get(dir)).is_some_and(|(mode, _)| is_dir(*mode)) {
            continue;
        }
        let path = tree.join(inner);
        let text = format!("edit {}", rng.number_below(1 << 60));
        let (mode, _) = local.get(inner).unwrap_or_else(|| &stored[inner]);
        let set_mode = |path: &Path| fs::set_permissions(path, Permissions::from_mode(mode & 0o777));
        let save = || {
            let draft = path.with_file_name("draft");
            fs::write(&draft, &text)?;
            set_mode(&draft)?;
            fs::rename(draft, &path)
        };
        let saved = match path.symlink_metadata() {
            Ok(about) if !about.is_file() => continue,
            Ok(_) if rng.number_below(2) == 0 => fs::write(&path, &text),
            Err(_) if is_dir(*mode) => {
                let name = NAMES[0];
                let inner_mode = stored.get(&inner.join(name)).map_or(0o644, |(mode, _)| mode & 0o777);
                fs::create_dir(&path)
                    .and_then(|()| fs::write(path.join(name), &text))
                    .and_then(|()| fs::set_permissions(path.join(name), Permissions::from_mode(inner_mode)))
            }
            _ => save(),
        };
        // Only root may write in a read-only directory.
        if saved.is_ok() {
            texts.insert(text);
        }
    }
    texts
}

/// Runs an update with a `fault` at the `count`th call of `step`. `on_stop` runs while the update is stopped.
async fn run_with_fault(
    env: &TestEnv,
    (fault, step, count): (Fault, &str, u32),
    mut on_stop: impl FnMut(),
) -> CmdOutput {
    let log = env.path().join("strace.log");
    fs::write(&log, "").unwrap();
    let signal = if matches!(fault, Fault::Edit | Fault::EditAndLaterKill) { "STOP" } else { "KILL" };
    let mut strace = env.command("strace");
    strace.arg("-fo").arg(&log).arg(format!("--trace={step},syncfs,renameat2"));
    strace.arg(format!("--inject={step}:signal={signal}:when={count}"));
    match fault {
        Fault::EditAndLaterKill => _ = strace.arg("--inject=syncfs:signal=KILL:when=2"),
        Fault::KillWithoutExchange => _ = strace.arg("--inject=renameat2:error=EINVAL"),
        Fault::Kill | Fault::Edit => {}
    }
    strace.arg("chinwag").args(UPDATE.split(' '));
    let mut update = std::pin::pin!(run_to_exit(strace));
    let mut stops = 0;
    loop {
        if let Ok(output) = tokio::time::timeout(Duration::from_millis(5), &mut update).await {
            return output;
        }
        // Each line begins with the id of a thread, and each thread logs the stop.
        let text = fs::read_to_string(&log).unwrap();
        let stopped = text.lines().filter(|line| line.contains("stopped by SIGSTOP"));
        let threads = Vec::from_iter(stopped.filter_map(|line| line.split(' ').next()));
        if threads.iter().filter(|thread| **thread == threads[0]).count() > stops {
            stops += 1;
            on_stop();
            kill_process(Pid::from_raw(threads[0].parse().unwrap()).unwrap(), Signal::CONT).unwrap();
        }
    }
}

/// The files that an update names as edits, by their paths in the hidden folder.
fn reported_edits(env: &TestEnv, output: &CmdOutput) -> Vec<PathBuf> {
    let update: chinwag_api::FileUpdate = serde_json::from_value(output.json()["update"].take()).unwrap();
    let moved_to = env.path().join(update.moved_to.unwrap_or_default());
    let earlier = update.edited_earlier.iter().map(|path| env.path().join(path));
    update.edited.iter().map(|path| moved_to.join(path)).chain(earlier).collect()
}

/// Updates the local tree of `seed`, at first with a fault at the `count`th call of a `step`.
/// Returns whether that call was reached.
async fn check_update(env: &TestEnv, seed: u64, earlier: &str, fault: Option<(Fault, &str, u32)>) -> bool {
    let [stored, out, outside] = ["tree", "out", "outside"].map(|name| env.path().join(name));
    let _ = chinwag_os::fs::remove_tree(&out);
    fs::create_dir(&out).unwrap();
    let disk = (seed % 3 == 1).then(|| Disk::mount(&out.join("tree"), "16m")).flatten();
    if disk.is_some() {
        // A private mount point would stay private.
        fs::set_permissions(out.join("tree"), Permissions::from_mode(0o755)).unwrap();
    }
    let hidden = out.join(if disk.is_some() { "tree/.chinwag.replaced" } else { ".tree.replaced" });
    let written = prepare(env, seed, earlier, &hidden).await;
    let mut before = contents(&out);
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
    let case = format!("seed {seed}, {fault:?}");
    let mut is_reached = false;
    let mut reported = Vec::new();
    if let Some(fault) = fault {
        let mut rng = Rng::new(seed);
        let on_stop = || {
            is_reached = true;
            assert!(contents(&out).is_superset(&before), "{case}: a file is lost before the edit");
            let texts = edit(env, &mut rng);
            // The user has overwritten the others.
            before = &(&before & &contents(&out)) | &texts;
        };
        let output = run_with_fault(env, fault, on_stop).await;
        if output.code == 0 {
            reported = reported_edits(env, &output);
        } else if output.out.is_empty() && output.err.is_empty() {
            is_reached |= fault.0 != Fault::EditAndLaterKill;
        } else {
            // An update fails if a file changes from which it takes a chunk.
            assert!(
                is_reached && format!("{output:?}").contains("changed during the update"),
                "{case}: {output:?}"
            );
        }
        assert!(contents(&out).is_superset(&before), "{case}: the fault has lost a file");
    }
    reported.extend(reported_edits(env, &env.run(UPDATE).await.exits(0)));
    let mut updated = describe(&out.join("tree"));
    updated.retain(|path, _| !path.starts_with(".chinwag.replaced"));
    assert_eq!(updated, expected, "{case}");
    assert_eq!(describe(&outside), outside_before, "{case}");
    assert!(contents(&out).is_superset(&before), "{case}: a file is lost");
    assert_eq!(
        crate::files::folders::entries(&out),
        [".tree.replaced", "tree"][usize::from(disk.is_some())..]
    );

    let versions = &written | &contents(&stored);
    for (path, (_, content)) in describe(&hidden).into_iter().filter(|(path, _)| path.iter().count() > 1) {
        let Some(content) = content else { continue };
        let is_reported = reported.contains(&hidden.join(&path));
        assert!(is_reported || versions.contains(&content), "{case}: no report names {path:?}");
        assert!(!is_reported || before.contains(&content), "{case}: {path:?} is no edit");
    }
    assert!(reported.iter().all(|path| path.symlink_metadata().is_ok()), "{case}: {reported:?}");
    is_reached
}

async fn check_seeds(count: usize, faults: &[Fault], steps: &[&str]) {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let [stored, out, outside] = ["tree", "out", "outside"].map(|name| env.path().join(name));
    grow(&outside, 0, None, &mut Rng::new(0));
    let mut reached = 0;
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
        for (fault, step) in faults.iter().flat_map(|fault| steps.iter().map(move |step| (*fault, *step))) {
            let mut count = 1;
            while check_update(&env, seed, &earlier, Some((fault, step, count))).await {
                count += 1;
                reached += 1;
            }
        }
    }
    eprintln!("{reached} updates had a fault");
    assert_eq!(reached > 0, !steps.is_empty());
    [stored, out, outside].iter().for_each(|dir| chinwag_os::fs::remove_tree(dir).unwrap());
}

#[tokio::test]
async fn an_update_makes_any_tree_equal_and_loses_no_file() {
    check_seeds(12, &[], &[]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_repeated_update_finishes_one_that_was_killed_at_any_step() {
    if has_programs(&["strace"]) {
        check_seeds(4, &[Fault::Kill], &STEPS).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn an_edit_at_any_step_of_an_update_is_kept_and_reported_also_after_a_kill() {
    if has_programs(&["strace"]) {
        check_seeds(4, &[Fault::Edit, Fault::EditAndLaterKill], MOVING_STEPS).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_killed_update_loses_no_file_where_names_cannot_be_exchanged() {
    if has_programs(&["strace"]) {
        check_seeds(4, &[Fault::KillWithoutExchange], &["/^rename(at)?$", "/^link"]).await;
    }
}
