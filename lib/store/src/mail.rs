//! A carrier of mail as a directory: that of a relay server, or one in a folder that another program syncs.
//!
//! ```text
//! Dropbox/                  the user's path
//!   chinwag-HASH/           all that chinwag writes and deletes there
//!     FROM-TO/              a mailbox
//!       note-1a2f-7
//!       .~partial           a letter that is being written; Dropbox skips such a name
//! ```
//!
//! Other users and programs can write such a folder. So no step follows a link below the user's path, only a regular
//! file with the exact name of a letter is read or deleted, and each listing is bounded. Each request opens the
//! directory again, so that no handle keeps a stick busy, and an unplugged one is noticed.

mod thread;

pub use thread::MailThread;

use chinwag_base::limits::{
    CARRIER_MAILBOXES_MAX, LETTER_BYTES_MAX, LETTER_DAYS_MAX, LISTED_LETTERS_MAX, LISTED_MAILBOXES_MAX,
    MAILBOX_CHUNKS_MAX, MAILBOX_KEY_LETTERS_MAX, RELAY_MAIL_BYTES_DEFAULT,
};
use chinwag_base::mail::quota::Quota;
use chinwag_base::mail::{Answer, LetterName, Listing, Mailbox, Part, Refusal, Request, Sealed, dir_name};
use chinwag_base::{NodeId, OverlayId};
use chinwag_os::fs::{Location, OpenDir, disk_space, sync_user_file};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const PARTIAL: &str = ".~partial";
/// The entries that are read in the overlay's directory and in a mailbox. Half of them may be other programs' files.
const MAILBOX_NAMES_MAX: usize = 2 * CARRIER_MAILBOXES_MAX;
const LETTER_NAMES_MAX: usize = 2 * (MAILBOX_KEY_LETTERS_MAX + MAILBOX_CHUNKS_MAX);

pub struct MailDir {
    /// The user's path, which has the overlay's directory.
    parent: PathBuf,
    overlay: OverlayId,
    kind: Kind,
    quota: Quota,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// The first put creates the directory. The quota is for all letters, and by default follows the free disk.
    Relay { bytes_max: Option<u64> },
    /// The directory is never created, because its path may be the mount point of an unplugged stick. The quota is for
    /// this member's own letters.
    Folder,
}

struct StoredLetter {
    name: LetterName,
    bytes: u64,
    modified: SystemTime,
}

/// Creates the overlay's directory in the user's `folder`, which must exist. Returns false if it was there already.
///
/// # Errors
/// If that name is taken by a file or a link, or the folder can't be written.
pub fn prepare_folder(folder: &Path, overlay: OverlayId) -> io::Result<bool> {
    let at = OpenDir::open(folder)?.at(dir_name(overlay));
    let is_new = create_dir(&at)?;
    at.open_dir().map(|_| is_new)
}

impl MailDir {
    /// Call [`MailDir::sweep`] before the first request.
    pub fn of_relay(parent: PathBuf, overlay: OverlayId, bytes_max: Option<u64>) -> Self {
        MailDir { parent, overlay, kind: Kind::Relay { bytes_max }, quota: Quota::new(0) }
    }

    pub fn of_folder(folder: PathBuf, overlay: OverlayId, bytes_max: u64) -> Self {
        MailDir { parent: folder, overlay, kind: Kind::Folder, quota: Quota::new(bytes_max) }
    }

    /// Carries out a request of `member`. A put is durable when this returns.
    ///
    /// # Errors
    /// [`refusal`] converts the error for the member.
    pub fn answer(&mut self, member: NodeId, request: Request) -> io::Result<Answer> {
        let root = match (self.open(), self.kind, &request) {
            // The directory was erased. The refusal makes the member list again, and post what is lost.
            (Err(error), Kind::Relay { .. }, Request::Put { .. })
                if is_absent(&error) && self.quota.used_bytes() > 0 =>
            {
                self.quota.forget(|_| true);
                return Err(error);
            }
            (Err(error), Kind::Relay { .. }, Request::Put { .. }) if is_absent(&error) => self.create()?,
            (Err(error), Kind::Relay { .. }, request) if is_absent(&error) => {
                self.quota.forget(|_| true);
                return Ok(match request {
                    Request::List => self.listing(Vec::new()),
                    Request::Get { .. } => Answer::Read(None),
                    Request::Put { .. } | Request::Delete { .. } => Answer::Done,
                });
            }
            (opened, ..) => opened?,
        };
        match request {
            Request::List => self.list(&root, member),
            Request::Put { mailbox, name, letter } => self.put(&root, mailbox, name, &letter),
            Request::Get { mailbox, name, part } => {
                let letter = unless_absent(read(&root, mailbox, name))?;
                Ok(Answer::Read(letter.map(|it| if part == Part::Head { it.without_body() } else { it })))
            }
            Request::Delete { mailbox, names } => self.delete(&root, mailbox, &names).map(|()| Answer::Done),
        }
    }

    /// Deletes a relay server's old letters, and counts the others.
    ///
    /// # Errors
    /// If the directory exists and can't be read.
    pub fn sweep(&mut self, now: SystemTime) -> io::Result<()> {
        let Kind::Relay { bytes_max } = self.kind else { return Ok(()) };
        let age_max = Duration::from_hours(24 * LETTER_DAYS_MAX);
        let is_old =
            |letter: &StoredLetter| now.duration_since(letter.modified).is_ok_and(|age| age > age_max);
        self.quota.forget(|_| true);
        let mut count = || {
            let Some(root) = unless_absent(self.open())? else { return Ok(()) };
            for mailbox in mailboxes(&root)? {
                let letters = letters(&root, mailbox)?;
                letters.iter().for_each(|letter| self.quota.add(mailbox, letter.name, letter.bytes));
                let old = Vec::from_iter(letters.into_iter().filter(is_old).map(|letter| letter.name));
                self.delete(&root, mailbox, &old)?;
            }
            Ok(())
        };
        let counted = count();

        // The directory may not exist yet, and an empty path is the current directory.
        let disk = self.parent.ancestors().find_map(|dir| disk_space(&dir.join(".")).ok());
        let half_of_free = disk.map_or(u64::MAX, |disk| (disk.free_bytes + self.quota.used_bytes()) / 2);
        self.quota.set_bytes_max(bytes_max.unwrap_or(half_of_free.min(RELAY_MAIL_BYTES_DEFAULT)));
        counted
    }

    fn open(&self) -> io::Result<OpenDir> {
        OpenDir::open(&self.parent)?.at(dir_name(self.overlay)).open_dir()
    }

    fn create(&self) -> io::Result<OpenDir> {
        OpenDir::create_all(&self.parent.join(dir_name(self.overlay)), 0o700)
    }

    /// Also counts the listed letters again, because another program may have deleted some.
    fn list(&mut self, root: &OpenDir, member: NodeId) -> io::Result<Answer> {
        let mut listed = Vec::new();
        for mailbox in mailboxes(root)?.into_iter().filter(|it| it.is_of(member)).take(LISTED_MAILBOXES_MAX) {
            listed.push((mailbox, letters(root, mailbox)?));
        }
        self.quota.forget(|mailbox| mailbox.is_of(member));
        for (mailbox, letters) in
            listed.iter().filter(|(it, _)| self.kind != Kind::Folder || it.from == member)
        {
            letters.iter().for_each(|letter| self.quota.add(*mailbox, letter.name, letter.bytes));
        }
        Ok(self.listing(listed))
    }

    /// If the letters don't fit a listing, chunks are left out.
    fn listing(&self, listed: Vec<(Mailbox, Vec<StoredLetter>)>) -> Answer {
        let mut chunk_room = LISTED_LETTERS_MAX - listed.len() * MAILBOX_KEY_LETTERS_MAX;
        let mut mailboxes = Vec::new();
        for (mailbox, letters) in listed {
            let sizes = letters.iter().map(|it| (it.name, u32::try_from(it.bytes).unwrap_or(u32::MAX)));
            let (mut chunks, mut names): (Vec<_>, Vec<_>) = sizes.partition(|(name, _)| name.is_chunk());
            names.truncate(MAILBOX_KEY_LETTERS_MAX);
            chunks.truncate(chunk_room);
            chunk_room -= chunks.len();
            names.append(&mut chunks);
            mailboxes.push((mailbox, names));
        }
        Answer::Listed(Listing { mailboxes, instalment_bytes: self.quota.instalment_bytes() })
    }

    fn put(
        &mut self,
        root: &OpenDir,
        mailbox: Mailbox,
        name: LetterName,
        letter: &Sealed,
    ) -> io::Result<Answer> {
        let bytes = letter.0.len();
        // The disk may also be that of a daemon, which needs room for its keys.
        let is_disk_full =
            || disk_space(root.path()).is_ok_and(|disk| disk.free_bytes < disk.reserve_bytes());
        if !self.quota.has_room(mailbox, name, bytes) || name.is_chunk() && is_disk_full() {
            return Ok(Answer::Refused(Refusal::Full));
        }
        let at = root.at(mailbox.to_string());
        create_dir(&at)?;
        let dir = at.open_dir()?;
        let target = dir.at(name.to_string());
        let replaced = unless_absent(target.size_and_time())?.flatten();

        let partial = dir.at(PARTIAL);
        unless_absent(partial.remove_file())?;
        let written = write_new(&partial, &letter.0).and_then(|()| partial.rename_over(&target));
        if written.is_err() {
            // The next put tries this again.
            let _ = partial.remove_file();
        }
        written?;
        self.quota.add(mailbox, name, bytes as u64);
        if let Some((bytes, _)) = replaced {
            self.quota.remove(mailbox, name, bytes);
        }
        dir.sync().map(|()| Answer::Done)
    }

    /// Needs no fsync, because the sender deletes a letter again that returns.
    fn delete(&mut self, root: &OpenDir, mailbox: Mailbox, names: &[LetterName]) -> io::Result<()> {
        let at = root.at(mailbox.to_string());
        let Some(dir) = unless_absent(at.open_dir())? else { return Ok(()) };
        for name in names {
            let letter = dir.at(name.to_string());
            if let Some((bytes, _)) = unless_absent(letter.size_and_time())?.flatten() {
                unless_absent(letter.remove_file())?;
                self.quota.remove(mailbox, *name, bytes);
            }
        }
        if dir.first_names(2)? == [PARTIAL] {
            unless_absent(dir.at(PARTIAL).remove_file())?;
        }
        drop(dir);
        // This fails while the mailbox has any entry.
        let _ = at.remove_dir();
        Ok(())
    }
}

/// What a member learns of a failed request.
pub fn refusal(error: &io::Error) -> Refusal {
    match error.kind() {
        _ if is_absent(error) => Refusal::Absent,
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Refusal::Full,
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => Refusal::Denied,
        _ => Refusal::Failed,
    }
}

fn mailboxes(root: &OpenDir) -> io::Result<Vec<Mailbox>> {
    let names = root.first_names(MAILBOX_NAMES_MAX)?;
    let exact = |name: &String| name.parse().ok().filter(|mailbox: &Mailbox| mailbox.to_string() == *name);
    let mut mailboxes = Vec::from_iter(names.iter().filter_map(exact));
    mailboxes.sort();
    Ok(mailboxes)
}

/// The notes sort first.
fn letters(root: &OpenDir, mailbox: Mailbox) -> io::Result<Vec<StoredLetter>> {
    let Some(dir) = unless_absent(root.at(mailbox.to_string()).open_dir())? else { return Ok(Vec::new()) };
    let mut letters = Vec::new();
    for text in dir.first_names(LETTER_NAMES_MAX)? {
        if let Ok(name) = text.parse()
            && let Some((bytes, modified)) = unless_absent(dir.at(text).size_and_time())?.flatten()
        {
            letters.push(StoredLetter { name, bytes, modified });
        }
    }
    letters.sort_by_key(|letter| letter.name);
    Ok(letters)
}

/// A longer file is cut short, and then doesn't open.
fn read(root: &OpenDir, mailbox: Mailbox, name: LetterName) -> io::Result<Sealed> {
    let file = root.at(mailbox.to_string()).open_dir()?.at(name.to_string()).open_to_read()?;
    let about = file.metadata()?;
    if !about.is_file() {
        return Err(ErrorKind::NotFound.into());
    }
    let mut bytes = Vec::with_capacity(about.len().min(LETTER_BYTES_MAX as u64) as usize);
    file.take(LETTER_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    Ok(Sealed(bytes.into()))
}

/// Letters are sealed, so the umask and the folder decide who may read them, as for any file there.
fn write_new(at: &Location, bytes: &[u8]) -> io::Result<()> {
    let mut file = at.create_file(0o666)?;
    file.write_all(bytes)?;
    sync_user_file(&file)
}

/// Returns false if the name is taken.
fn create_dir(at: &Location) -> io::Result<bool> {
    match at.create_dir(0o777) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
        created => created.and_then(|()| at.dir().sync()).map(|()| true),
    }
}

/// A file or a link in place of a directory counts too.
fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

fn unless_absent<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if is_absent(&error) => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests;
