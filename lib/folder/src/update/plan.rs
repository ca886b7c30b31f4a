//! The differences between the target and the archive, by paths in the folder.

use super::hidden::HiddenFolder;
use super::index::Index;
use super::mode::ModeChange;
use super::staging::is_leftover;
use crate::exclusion::{is_excluded, is_own_name, wanted};
use crate::target::Target;
use crate::unpack::entry_refusal;
use crate::{Content, Entry};
use cap_std::fs::Metadata;
use chinwag_api::Pattern;
use chinwag_os::fs::{self as os, Stamp};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::mem::discriminant;
use std::path::{Path, PathBuf};

/// Plain data, which only [`Comparison`] writes.
#[derive(Default)]
pub(super) struct Plan<'a> {
    /// The topmost entries that the target lacks or has with other content, each with those below it.
    pub(super) changed: BTreeMap<&'a Path, Vec<&'a Entry>>,
    pub(super) modes: BTreeMap<&'a Path, ModeChange>,
    /// The stamps of the unchanged files, by the starts of their entries.
    pub(super) stamps: BTreeMap<u64, Stamp>,
    /// The topmost local paths that the archive lacks, and that have nothing excluded below them.
    pub(super) unknown: Vec<PathBuf>,
    pub(super) leftovers: Vec<PathBuf>,
    /// The files, links and empty directories that appear, and those that give way.
    pub(super) added: Vec<PathBuf>,
    pub(super) replaced: Vec<PathBuf>,
}

pub(super) struct Comparison<'a, 'b> {
    target: &'b Target,
    hidden: &'b HiddenFolder,
    excluded: &'b [Pattern],
    plan: Plan<'a>,
}

impl<'a, 'b> Comparison<'a, 'b> {
    pub(super) fn new(target: &'b Target, hidden: &'b HiddenFolder, excluded: &'b [Pattern]) -> Self {
        Comparison { target, hidden, excluded, plan: Plan::default() }
    }

    /// Reads only the files whose stamps differ from those in `index`. A file that was put from a stream has
    /// no mode, so `has_modes` is false for it.
    pub(super) fn run(
        mut self,
        entries: &'a [Entry],
        has_modes: bool,
        index: &Index,
    ) -> io::Result<Plan<'a>> {
        let known = index.by_path();
        let clock = self.hidden.read_clock();
        let sets_modes = has_modes && self.hidden.keeps_modes();
        let entries = wanted(entries, self.excluded);
        // The directories that exist already, each with the entries that belong into it.
        let mut dirs = BTreeMap::<&Path, Vec<&Entry>>::new();
        for (number, &entry) in entries.iter().enumerate() {
            let path = entry.path.as_path();
            if let Some(parent) = path.parent()
                && let Some(siblings) = dirs.get_mut(parent)
            {
                siblings.push(entry);
            }
            let Some(about) = self.target.metadata(path)? else {
                let is_leaf = entries.get(number + 1).is_none_or(|next| !next.path.starts_with(path));
                if is_leaf {
                    self.plan.added.push(path.to_owned());
                }
                self.add_changed(entry);
                continue;
            };
            let known = known.get(path);
            let stamp = clock.and_then(|clock| clock.stamp(&about));
            let is_equal = if entry.is_dir() {
                about.is_dir()
            } else if let Some((old, Some(old_stamp))) = known
                && stamp == Some(*old_stamp)
            {
                // The file is untouched since the last update, so the index has its hash.
                old.hash == entry.hash
            } else if let Content::File { len } = &entry.content
                && *len != about.len()
            {
                false
            } else {
                self.target.hash(path) == entry.hash
            };
            if sets_modes {
                self.compare_mode(entry, &about, known.map(|(old, _)| old));
            }
            if !is_equal {
                self.add_replaced(entry)?;
            } else if entry.is_dir() {
                dirs.insert(path, Vec::new());
            } else if let Some(stamp) = stamp {
                self.plan.stamps.insert(entry.start, stamp);
            }
        }
        for (dir, entries) in &dirs {
            self.compare_names(dir, entries)?;
        }
        Ok(self.plan)
    }

    /// Plans a change of the local mode, if it needs one. `old` is the path's entry in the last archive.
    fn compare_mode(&mut self, entry: &'a Entry, about: &Metadata, old: Option<&Entry>) {
        let are_dirs = entry.is_dir() && about.is_dir();
        let are_files = matches!(entry.content, Content::File { .. }) && about.is_file();
        if !are_dirs && !are_files {
            return;
        }
        let Some(local) = os::changeable_mode(about) else { return };
        let earlier_mode = match old {
            Some(old) if discriminant(&old.content) == discriminant(&entry.content) => Some(old.mode),
            _ => None,
        };
        let change = ModeChange::new(entry, earlier_mode);
        if change.applied_to(local) != local {
            self.plan.modes.insert(entry.path.as_path(), change);
        }
    }

    fn add_changed(&mut self, entry: &'a Entry) {
        let top = entry.path.ancestors().find(|path| self.plan.changed.contains_key(path));
        self.plan.changed.entry(top.unwrap_or(&entry.path)).or_default().push(entry);
    }

    fn add_replaced(&mut self, entry: &'a Entry) -> io::Result<()> {
        if self.unprotected(&entry.path) != [entry.path.clone()] {
            return Err(entry_refusal(
                entry,
                io::Error::other("it would replace a folder with excluded files"),
            ));
        }
        let leaves = self.target.leaves(&entry.path);
        self.plan.replaced.extend(leaves.into_iter().filter(|leaf| !leaf.ancestors().any(is_own_name)));
        self.add_changed(entry);
        Ok(())
    }

    /// Finds the local names in `dir` that its `entries` lack.
    fn compare_names(&mut self, dir: &Path, entries: &[&Entry]) -> io::Result<()> {
        let paths: HashSet<&PathBuf> = entries.iter().map(|entry| &entry.path).collect();
        let (listed, mut others): (Vec<_>, Vec<_>) =
            self.target.children(dir)?.into_iter().partition(|it| paths.contains(it));
        // Names that the directory lists side by side can't collide.
        if listed.len() < entries.len() {
            let names = self.create_names(entries)?;
            let is_absent =
                |path: PathBuf| path.symlink_metadata().is_err_and(|it| it.kind() == ErrorKind::NotFound);
            let respelled =
                others.extract_if(.., |path| !is_absent(names.join(path.file_name().unwrap_or_default())));
            let allowed =
                respelled.filter(|path| !self.is_protected(path) && !self.begins_pattern(path)).count();
            // `.GIT`, or the short name `GIT~1`, must not lead into an excluded `.git`.
            let mut aliases = Vec::from_iter(entries.iter().filter(|entry| {
                listed.binary_search(&entry.path).is_err()
                    && matches!(self.target.metadata(&entry.path), Ok(Some(_)))
            }));
            if aliases.len() > allowed {
                // A file that the user has created since the first listing is no alias.
                let listed_now = self.target.children(dir)?;
                aliases.retain(|entry| listed_now.binary_search(&entry.path).is_err());
            }
            if let Some(entry) = aliases.get(allowed) {
                return Err(entry_refusal(entry, io::Error::other("this disk takes it for another file")));
            }
        }
        for path in others {
            let unprotected = self.unprotected(&path);
            self.plan.unknown.extend(unprotected);
        }
        Ok(())
    }

    /// Creates an empty file for each entry, so that the file system shows which names it takes for one.
    fn create_names(&self, entries: &[&Entry]) -> io::Result<PathBuf> {
        let dir = self.hidden.work_dir().join("names");
        let _absent = fs::remove_dir_all(&dir);
        fs::create_dir_all(&dir)?;
        for entry in entries {
            let name = entry.path.file_name().unwrap_or_default();
            File::create_new(dir.join(name)).map_err(|error| entry_refusal(entry, error))?;
        }
        Ok(dir)
    }

    fn is_protected(&self, path: &Path) -> bool {
        let is_file_systems = self.hidden.is_inside() && path == Path::new("lost+found");
        is_file_systems || is_own_name(path) || is_excluded(self.excluded, path, || self.target.is_dir(path))
    }

    fn begins_pattern(&self, path: &Path) -> bool {
        self.excluded
            .iter()
            .any(|pattern| Path::new(pattern.prefix().trim_start_matches('/')).starts_with(path))
    }

    /// The topmost paths at or below `path` that may be moved away.
    fn unprotected(&mut self, path: &Path) -> Vec<PathBuf> {
        if is_leftover(self.target, path) {
            self.plan.leftovers.push(path.to_owned());
        }
        if self.is_protected(path) {
            return Vec::new();
        }
        let children = self.target.children(path).unwrap_or_default();
        let below = Vec::from_iter(children.iter().flat_map(|child| self.unprotected(child)));
        let is_whole = below.iter().eq(children.iter().filter(|child| !is_leftover(self.target, child)));
        if is_whole { vec![path.to_owned()] } else { below }
    }
}

impl Plan<'_> {
    /// The directories whose entries change.
    pub(super) fn touched_dirs<'p>(&'p self, deleted: &'p [PathBuf]) -> BTreeSet<&'p Path> {
        let others = deleted.iter().chain(&self.leftovers).map(PathBuf::as_path);
        self.changed.keys().copied().chain(others).filter_map(Path::parent).collect()
    }
}
