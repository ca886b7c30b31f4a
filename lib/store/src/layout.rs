//! The files of a data directory: their names, and what a first start, a join and a leave do with each.
//!
//! `--data` may name a directory in which a user keeps other files. So a file counts as ours only if its whole
//! name matches a row of the table below. For example, `records.redb` is ours, and `records-2026` is not.
//! Code that erases or moves files finds them with [`own_files`], and never by the beginning of a name.
//!
//! A new kind of file needs a row here, and its name in the manual's `reference/formats.md`. That page also
//! says what the loss of a file costs if a user must know it. For the other files, the row says so.

mod pattern;

use chinwag_base::WallTime;
use std::fmt;
use std::path::{Path, PathBuf};

/// The format of release 0.3.0, the first one. Lower formats are refused.
pub(crate) const FIRST_FORMAT: u64 = 11;

/// The prefix of the directory with the data of a member that has left.
pub(crate) const ARCHIVE_PREFIX: &str = "left-";
/// The prefix of the directory with the services, snapshots and undo files of an earlier overlay.
pub(crate) const OLD_OVERLAY: &str = "overlay-before-join";
pub(crate) const SALVAGED_PREFIX: &str = "store-salvaged-";
pub(crate) const REPLACED_PREFIX: &str = "replaced-";
/// The part of a damaged database's name before its number, as in `store-damaged-1.redb`.
pub(crate) const ASIDE: &str = "-damaged-";
/// The extension of the marker of an unfinished repair.
pub(crate) const REPAIRING: &str = "repairing";
/// A file is replaced by way of a temporary one, whose name has this suffix. That has the file's row.
const TEMPORARY_SUFFIX: &str = ".new";

/// What a start concludes from a file in a directory that it may not have used before.
#[derive(Debug, Clone, Copy)]
pub(crate) enum AtStart {
    /// The directory is a data directory.
    Proves,
    /// Nothing, because a user or a command may create the file before the first start.
    Accepted,
    /// The file may precede a first start or outlast a leave. It is accepted if it has this content.
    AcceptedAs(Content),
    /// Without a proof, the file is a user's, and the daemon would overwrite or erase it.
    Refused,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Content {
    ProcessId,
    Secret,
    Events,
}

/// What a new membership does with a file of the last one. `init` counts as a join.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AtJoin {
    /// The file stays, or the new member writes it anew.
    Stays,
    /// A step of its own in `data_dir/archive.rs` renames or removes the file, if it belongs to another member.
    OwnStep,
    /// The file describes the old store, and is removed.
    Removed,
    /// The file moves to [`FileGroup::OldOverlays`] if the overlay is another one.
    Moves,
    /// The same, except on the founder of that overlay.
    MovesUnlessFounder,
}

/// What a leave does with a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AtLeave {
    Stays,
    /// The file belongs to the membership, so each leave erases it.
    Erased,
    /// Other members have the content, so [`Disposal`](crate::Disposal) decides.
    Disposed,
    /// The same for the blobs that the index has. The others move to the archive.
    DisposedByIndex,
    /// The file may be the only copy, so each leave moves it to the archive.
    Archived,
}

/// Declares [`DataFile`], [`FileGroup`] and the row of each of their variants.
macro_rules! table {
    (
        files { $($(#[$file_doc:meta])* $file:ident: $name:literal, $($file_rule:expr),+;)* }
        groups { $($(#[$group_doc:meta])* $group:ident: $patterns:expr, $($group_rule:expr),+;)* }
    ) => {
        /// A file or directory with a fixed name. It displays that name.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum DataFile { $($(#[$file_doc])* $file,)* }

        /// A kind of file or directory of which a data directory may have several.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FileGroup { $($(#[$group_doc])* $group,)* }

        impl DataFile {
            pub(crate) const ALL: &[DataFile] = &[$(DataFile::$file),*];

            pub const fn name(self) -> &'static str {
                match self { $(DataFile::$file => $name,)* }
            }
        }

        impl FileGroup {
            const ALL: &[FileGroup] = &[$(FileGroup::$group),*];

            fn patterns(self) -> &'static [&'static str] {
                match self { $(FileGroup::$group => &$patterns,)* }
            }
        }

        impl Kind {
            fn rules(self) -> (AtStart, AtJoin, AtLeave) {
                use {AtJoin as J, AtLeave as L, AtStart as S};
                match self {
                    $(Kind::File(DataFile::$file) => ($($file_rule),+),)*
                    $(Kind::Group(FileGroup::$group) => ($($group_rule),+),)*
                }
            }
        }
    };
}

// A leave handles the files in this order. The store is first, so that a check of a half-moved directory finds
// no index without its blobs. `layout/pattern.rs` explains the capitals.
table! {
    files {
        /// The database of the replicated state, and the invites.
        Store:       "store.redb",        S::Proves,   J::OwnStep, L::Disposed;
        /// The database of the DHT's records.
        Records:     "records.redb",      S::Refused,  J::OwnStep, L::Disposed;
        /// The latest writes, until they move into the store.
        Journal:     "store.journal",     S::Refused,  J::OwnStep, L::Disposed;
        /// How many writes the journal has. Without it, a loss of the journal's last writes is not reported.
        JournalEnd:  "store.end",         S::Refused,  J::Stays,   L::Disposed;
        /// The clock of the writes that another member has. Without it, any writer ends the repair of a lost
        /// store.
        Confirmed:   "store.confirmed",   S::Refused,  J::Removed, L::Disposed;
        /// The state of each member in each minute of the last day. A day of 256 members takes 388 KiB.
        /// Without it, `chinwag web` and `chinwag top` show no day before the start.
        History:     "history",           S::Refused,  J::Stays,   L::Disposed;
        /// The earlier values of keys.
        Past:        "past",              S::Refused,  J::OwnStep, L::Disposed;
        /// Those of an earlier membership.
        OldPast:     "past-before-join",  S::Refused,  J::Stays,   L::Disposed;
        /// The times at which late writes have arrived, in 256 KiB at most. Without this file, `history
        /// --since` selects the earlier writes only by their writers' times.
        Arrivals:    "past-arrivals",     S::Refused,  J::Stays,   L::Disposed;
        /// How long the values that expire have been here. Without it, expired values stay hidden for up to a
        /// whole ttl before they are deleted.
        Ages:        "ages",              S::Refused,  J::Stays,   L::Disposed;
        /// How far the check of the blobs has come. Without it, that check begins again.
        Scrub:       "scrub",             S::Refused,  J::Stays,   L::Disposed;
        /// The writes that absent members have had, as other members have reported them. It also notes which
        /// writes were logged as being on all members. Without it, the daemon shows less of absent members
        /// until its next sync, and may repeat a `converged.known`.
        Matrix:      "matrix",            S::Refused,  J::Stays,   L::Disposed;
        /// This member's services, with their checks.
        Services:    "services.json",     S::Accepted, J::MovesUnlessFounder, L::Disposed;
        /// A directory with all keys as they were, a file a day.
        Snapshots:   "snapshots",         S::Refused,  J::Moves,   L::Disposed;
        /// A directory with the bytes of the blobs, a file each. It may be a mount or a link.
        Blobs:       "blobs",             S::Accepted, J::Stays,   L::DisposedByIndex;
        /// The link to a disk of blobs that was given up. Its loss costs nothing.
        AbsentBlobs: "blobs.absent",      S::Refused,  J::Stays,   L::Archived;
        /// The overlay's root key. Only the founder may have it.
        RootKey:     "root.key",          S::Refused,  J::OwnStep, L::Archived;

        /// The secret of the tokens for `--http`. A token for one overlay must not get into the next.
        HttpSecret:  "http.key",          S::AcceptedAs(Content::Secret), J::OwnStep, L::Erased;
        /// The ports that the daemon has chosen.
        Port:        "port",              S::Refused,  J::OwnStep, L::Erased;
        /// A copy of the overlay's relay servers, for a start without the keys. The daemon writes it again
        /// from the keys.
        Relays:      "relays",            S::Refused,  J::Stays,   L::Erased;
        /// When each member was first listed and last seen, and whether its absence is logged. After a crash
        /// of an idle daemon, a sighting may be up to ten minutes too early. Without it, offline members have
        /// no date, and may be logged as down again.
        LastSeen:    "last-seen",         S::Refused,  J::Stays,   L::Erased;
        /// The members that are known to have each file. Without it, this member's files count as only here
        /// until another member that has them is online.
        FileCopies:  "file-copies",       S::Refused,  J::Removed, L::Erased;
        /// The time of the last `init` or `join`. Without it, `history` and `logs --all` may show what came
        /// before.
        Joined:      "joined",            S::Refused,  J::Stays,   L::Erased;
        /// An empty file that exists from a join until the new member's store is first opened. Without it,
        /// the new member may deny keys that have not arrived.
        Joining:     "joining",           S::Refused,  J::OwnStep, L::Erased;
        /// The files that were removed before the join, and the members that were online then. Without it,
        /// timestamps decide which removed files this member can restore.
        FirstSync:   "first-sync",        S::Refused,  J::Removed, L::Erased;
        /// The node's id, if a copy of this directory has taken over its key. Without it, the daemon starts
        /// again, and the copy stops.
        Superseded:  "superseded",        S::Refused,  J::Stays,   L::Erased;
        /// The overlay's name and id, and this node's grant.
        Credentials: "overlay.toml",      S::Proves,   J::Stays,   L::Erased;
        /// The members' signed records, and the evictions, leaves and later grants.
        Members:     "members",           S::Refused,  J::Stays,   L::Erased;
        /// The name under which the member joined.
        Name:        "name",              S::Refused,  J::Stays,   L::Erased;
        /// The node's key, from which its id derives.
        IdentityKey: "identity.key",      S::Proves,   J::OwnStep, L::Erased;

        /// The Kademlia gateway's key, separate from the node's because external clients see it. Without it,
        /// the gateway has a new id.
        GatewayKey:  "gateway.key",       S::AcceptedAs(Content::Secret),    J::Stays, L::Stays;
        /// The latest events, in 2.75 MiB at most. A start that fails may write them before the node has a
        /// key. Without this file, `chinwag logs` shows nothing from before the start.
        Events:      "events.jsonl",      S::AcceptedAs(Content::Events),    J::Stays, L::Stays;
        /// The id of the process that uses the directory, which holds a lock on the file. Each start creates
        /// it if it is missing.
        Lock:        "lock",              S::AcceptedAs(Content::ProcessId), J::Stays, L::Stays;
        Config:      "config.toml",       S::Accepted, J::Stays,   L::Stays;
        /// The command line's list of the user's other data directories. Without it, commands don't know of
        /// the stopped members in those, until their next start.
        OtherDirs:   "other-directories", S::Accepted, J::Stays,   L::Stays;
        /// The members from which a lab has cut this daemon off. Without it, the daemon starts without the
        /// cut.
        LabCut:      "lab-cut.json",      S::Accepted, J::Stays,   L::Stays;
        /// A directory with copies of files while they are converted (`format.rs`). Its loss costs nothing.
        Converting:  "migration.new",     S::Refused,  J::Stays,   L::Stays;
        /// The same directory once all copies are converted. Without it, the files that it has not replaced
        /// yet are converted again.
        Converted:   "migration",         S::Refused,  J::Stays,   L::Stays;
    }
    groups {
        /// The markers of the repairs that wait for the peers to return what was lost. A start refuses new
        /// damage meanwhile. Without them, it repairs that too.
        Repairs: ["store.repairing", "records.repairing"], S::Refused, J::Stays, L::Disposed;
        /// The test writes that show whether a disk has room.
        Probes: [".probe", ".probe-room"], S::Refused, J::Stays, L::Disposed;
        /// The values that state transfers have replaced, a file a day.
        Replaced: ["replaced-DATE.jsonl"], S::Refused, J::Moves, L::Disposed;
        /// The values that a client's request has deleted or overwritten.
        Undo: [
            "replaced-by-del-MICROS.jsonl", "replaced-by-del-MICROS-type.jsonl",
            "replaced-by-dht-del-MICROS.jsonl", "replaced-by-restore-MICROS.jsonl",
        ], S::Refused, J::Moves, L::Disposed;

        /// The stores of earlier memberships.
        OldStores: ["store-before-join.redb", "store-before-join-N.redb"], S::Refused, J::Stays, L::Archived;
        /// The DHT records of earlier memberships.
        OldRecords: ["records-before-join.redb", "records-before-join-N.redb"],
            S::Refused, J::Stays, L::Archived;
        /// The databases that a repair has set aside.
        Damaged: ["store-damaged-N.redb", "records-damaged-N.redb"], S::Refused, J::Stays, L::Archived;
        /// The complete databases that are about to replace damaged ones (`repair.rs`).
        Replacements: ["store-damaged-N.next", "records-damaged-N.next"], S::Refused, J::Stays, L::Archived;
        /// The states that could be read in damaged stores. Each stays until the overlay has its content
        /// again. Without it, its export keeps the keys that other members return, and no command names its
        /// files.
        Salvaged: ["store-salvaged-DIGEST.redb"], S::Refused, J::OwnStep, L::Archived;
        /// The journals, exports and unfinished files of those five kinds.
        SetAsideParts: [
            "store-before-join.journal", "store-before-join-N.journal", "records-before-join-DIGEST.jsonl",
            "store-damaged-N.journal", "store-damaged-N.end", "store-damaged-N.building",
            "records-damaged-N.building", "store-salvaged-DIGEST.building", "store-salvaged-DIGEST.damaged",
        ], S::Refused, J::Stays, L::Archived;
        /// The directories with the files of earlier overlays, which a join has set aside.
        OldOverlays: ["overlay-before-join", "overlay-before-join-N"], S::Refused, J::Stays, L::Archived;
        /// The exports of keys from before `init`, `join` or a repair that the overlay lacks (`unsent.rs`).
        Unsent: ["unsent-DIGEST.jsonl", "unsent-DIGEST.pending.jsonl", "unsent-DIGEST.salvaged.jsonl"],
            S::Refused, J::Stays, L::Archived;
        /// The same after their import, and the lists of files that the overlay lacks.
        UnsentParts: [
            "unsent-DIGEST.imported", "unsent-DIGEST.pending.imported", "unsent-DIGEST.salvaged.imported",
            "unsent-DIGEST.files.txt",
        ], S::Refused, J::Stays, L::Archived;
        /// The root keys of overlays that this node has founded before.
        OldRootKeys: ["root-OVERLAY.key"], S::Refused, J::Stays, L::Archived;

        /// The keys that this node has had before.
        OldIdentityKeys: ["identity-NODE.key"], S::Refused, J::Stays, L::Erased;
        /// A secret of the HTTP tokens while a command writes it.
        NewHttpSecrets: ["http.key.N.new"], S::AcceptedAs(Content::Secret), J::Stays, L::Erased;

        /// The output of a daemon that runs in the background.
        Logs: ["chinwag.log", "chinwag.log.N"], S::Accepted, J::Stays, L::Stays;
        /// The directories with the data of members that have left.
        Archives: ["left-ID"], S::Proves, J::Stays, L::Stays;
        /// The same while a leave moves the data there.
        FillingArchives: ["left-ID.new"], S::Proves, J::Stays, L::Stays;
        /// The same while a leave erases the data.
        ErasingArchives: ["left-ID.erasing"], S::Proves, J::Stays, L::Stays;
    }
}

/// A row of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    File(DataFile),
    Group(FileGroup),
}

/// What a file of one kind is on the disk.
enum Shape {
    File,
    /// A directory with files of these patterns.
    DirOf(&'static [&'static str]),
    /// A directory with files of the table.
    DirOfDataFiles,
}

impl Kind {
    /// The row whose name or pattern is `name`.
    fn of_exactly(name: &str) -> Option<Kind> {
        let file = DataFile::ALL.iter().copied().find(|file| file.name() == name);
        let group = || FileGroup::ALL.iter().copied().find(|group| group.has_name(name));
        file.map(Kind::File).or_else(|| group().map(Kind::Group))
    }

    /// The same, or the row of the file that a temporary file of this name replaces.
    pub(crate) fn of(name: &str) -> Option<Kind> {
        let replaced = || Kind::of_exactly(name.strip_suffix(TEMPORARY_SUFFIX)?);
        Kind::of_exactly(name).or_else(|| replaced().filter(|kind| !kind.is_dir()))
    }

    pub(crate) fn at_start(self) -> AtStart {
        self.rules().0
    }

    pub(crate) fn at_join(self) -> AtJoin {
        self.rules().1
    }

    pub(crate) fn at_leave(self) -> AtLeave {
        self.rules().2
    }

    fn shape(self) -> Shape {
        use FileGroup::{Archives, ErasingArchives, FillingArchives, OldOverlays};
        match self {
            Kind::File(DataFile::Snapshots) => Shape::DirOf(&["SECONDS.jsonl", "unfinished"]),
            Kind::File(DataFile::Blobs) => Shape::DirOf(&["HASH", "HASH.pending", ".probe"]),
            Kind::File(DataFile::Converting | DataFile::Converted)
            | Kind::Group(OldOverlays | Archives | FillingArchives | ErasingArchives) => {
                Shape::DirOfDataFiles
            }
            Kind::File(_) | Kind::Group(_) => Shape::File,
        }
    }

    pub(crate) fn is_dir(self) -> bool {
        !matches!(self.shape(), Shape::File)
    }

    /// Sorts the entries of `dir`, which is a directory of this kind.
    pub(crate) fn entries_in(self, dir: &Path) -> std::io::Result<Entries> {
        let is_own = |name: &str| match self.shape() {
            Shape::File => false,
            Shape::DirOf(patterns) => patterns.iter().any(|pattern| pattern::matches(pattern, name)),
            Shape::DirOfDataFiles => Kind::of(name).is_some(),
        };
        let mut entries = Entries::default();
        for entry in dir.read_dir()? {
            match entry?.file_name().into_string() {
                Ok(name) if is_own(&name) => entries.own.push(name),
                _ => entries.has_foreign = true,
            }
        }
        Ok(entries)
    }

    /// Whether the entry at `path`, whose name is of this kind, can be ours.
    ///
    /// A user's directory `history` can't, because ours is a file. Nor can a directory `left-over` that has only
    /// the user's files, although an id may end in these letters.
    fn fits(self, path: &Path) -> bool {
        if !self.is_dir() {
            return path.is_symlink() || !path.is_dir();
        }
        match self.entries_in(path) {
            Ok(entries) => !entries.own.is_empty() || !entries.has_foreign,
            // It may be a link to an absent disk.
            Err(_) => !path.is_file(),
        }
    }
}

/// The entries of one of our directories.
#[derive(Debug, Default)]
pub(crate) struct Entries {
    pub(crate) own: Vec<String>,
    pub(crate) has_foreign: bool,
}

/// A file or directory that chinwag has made.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OwnFile {
    pub(crate) kind: Kind,
    pub(crate) name: String,
    pub(crate) path: PathBuf,
}

/// Our files of the wanted kinds in `dir`, in the order of the table. Empty if `dir` can't be read.
pub(crate) fn own_files(dir: &Path, is_wanted: impl Fn(Kind) -> bool) -> Vec<OwnFile> {
    let mut files = Vec::new();
    for name in names_in(dir) {
        let path = dir.join(&name);
        if let Some(kind) = Kind::of(&name).filter(|kind| is_wanted(*kind) && kind.fits(&path)) {
            files.push(OwnFile { kind, name, path });
        }
    }
    files.sort();
    files
}

/// The names in `dir` that are UTF-8, as all of ours are. Empty if `dir` can't be read.
pub(crate) fn names_in(dir: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = dir.read_dir().into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok())
}

impl fmt::Display for DataFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FileGroup {
    /// Whether the whole `name` is that of a file of this group.
    pub fn has_name(self, name: &str) -> bool {
        self.patterns().iter().any(|pattern| pattern::matches(pattern, name))
    }

    /// The files of this group in `dir`, sorted, without temporary ones.
    pub(crate) fn paths_in(self, dir: &Path) -> Vec<PathBuf> {
        let named = names_in(dir).filter(|name| self.has_name(name)).map(|name| dir.join(name));
        let mut paths: Vec<PathBuf> = named.filter(|path| Kind::Group(self).fits(path)).collect();
        paths.sort();
        paths
    }
}

/// The name of the file with the values that state transfers have replaced on the day of `at`.
pub fn replaced_file_name(at: WallTime) -> String {
    let at = i64::try_from(at.unix_ms()).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    format!("{REPLACED_PREFIX}{}.jsonl", at.unwrap_or_default().strftime("%Y-%m-%d"))
}

/// Whether a file is missing or has no bytes. Other errors are left to the code that opens the file.
pub(crate) fn is_missing_or_empty(path: &Path) -> bool {
    match std::fs::metadata(path) {
        Ok(meta) => meta.len() == 0,
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    }
}

/// The path of the journal of the database at `store`.
pub(crate) fn journal_path(store: &Path) -> PathBuf {
    store.with_extension("journal")
}

pub(crate) fn dir_of(path: &Path) -> &Path {
    path.parent().expect("a directory, because the path is that of a file")
}
