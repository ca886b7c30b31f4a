//! How an update changes the mode of an entry that exists.
//!
//! Suppose that the receiver has made a file private (600), and the sender then withdraws the group's right
//! to write (664 to 644). The copy must stay private, so an update applies the sender's change, and not the
//! sender's mode.

use crate::Entry;
use chinwag_os::fs as os;
use std::fs::File;
use std::io;

const OWNER: u32 = 0o700;
const GROUP_AND_OTHERS: u32 = 0o077;
/// The owner never loses this right, because the next update must read the entry.
const OWNER_READS: u32 = 0o400;

/// The permission bits that an entry loses and gains. A second application changes nothing, so an update can
/// be repeated.
#[derive(Debug, Clone, Copy)]
pub(super) struct ModeChange {
    removed: u32,
    added: u32,
}

impl ModeChange {
    /// `earlier` is the stored mode that the last get has seen at the entry's path.
    pub(super) fn new(entry: &Entry, earlier: Option<u32>) -> Self {
        let stored = entry.mode | OWNER_READS;
        let is_single_file = !entry.is_dir() && entry.path.file_name().is_none();
        let mut change = match earlier {
            Some(earlier) => {
                ModeChange { removed: earlier & !stored, added: os::without_umask(stored & !earlier) }
            }
            // The file keeps its mode, as when a get replaces it without `--update`.
            None if is_single_file => ModeChange { removed: 0, added: 0 },
            // Either side may have withdrawn a permission.
            None => ModeChange { removed: !stored, added: stored & OWNER },
        };
        // The new content may be a secret, so the rights that the receiver has granted end too.
        if stored & GROUP_AND_OTHERS == 0 {
            change.removed |= GROUP_AND_OTHERS;
        }
        // An update makes a directory writable while it changes the entries, and a kill leaves it so. The
        // owner's bits of a directory therefore don't show what the receiver has chosen.
        if entry.is_dir() {
            change.removed |= OWNER;
            change.added |= stored & OWNER;
        }
        change
    }

    pub(super) fn applied_to(self, mode: u32) -> u32 {
        mode & !self.removed | self.added
    }

    /// Gives `file` the changed mode of `old`, which may be the same file. The mode is read now, because the
    /// receiver may have changed it since the comparison.
    pub(super) fn apply(self, old: &File, file: &File) -> io::Result<()> {
        let about = cap_std::fs::Metadata::from_file(old)?;
        let Some(mode) = os::changeable_mode(&about) else { return Ok(()) };
        // A directory gets the owner's bits once its entries are in place.
        let while_writing = if about.is_dir() { OWNER } else { 0 };
        os::set_exact_mode(file, self.applied_to(mode) | while_writing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Content;

    const FILE: Content = Content::File { len: 0 };

    fn changed(path: &str, content: Content, earlier: Option<u32>, stored: u32, local: u32) -> u32 {
        let change = ModeChange::new(&Entry::new(path.into(), content, stored, 0), earlier);
        let mode = change.applied_to(local);
        assert_eq!(change.applied_to(mode), mode, "a repeated update changes the mode again");
        mode
    }

    #[test]
    fn a_copy_gains_only_the_rights_that_the_sender_has_added_and_the_umask_allows() {
        let modes = || (0..0o400).step_by(5).map(|bits| bits | OWNER_READS);
        for (earlier, stored) in modes().flat_map(|earlier| modes().map(move |stored| (earlier, stored))) {
            for local in modes() {
                let mode = changed("a", FILE, Some(earlier), stored, local);
                assert_eq!(mode & !local, os::without_umask(stored & !earlier) & !local);
                assert_eq!(mode & earlier & !stored, 0);
                let is_private = stored & GROUP_AND_OTHERS == 0;
                assert!(earlier != stored || mode == if is_private { local & OWNER } else { local });
            }
        }
    }

    #[test]
    fn a_file_that_the_sender_makes_private_becomes_private() {
        for path in ["", "a"] {
            assert_eq!(changed(path, FILE, Some(0o640), 0o600, 0o666), 0o600);
            assert_eq!(changed(path, FILE, None, 0o600, 0o666), 0o600);
            // The receiver has opened a file that was private already.
            assert_eq!(changed(path, FILE, Some(0o600), 0o600, 0o644), 0o600);
        }
    }

    #[test]
    fn without_an_earlier_mode_a_single_file_keeps_its_mode_and_an_entry_gets_the_stricter_one() {
        assert_eq!(changed("", FILE, None, 0o644, 0o770), 0o770);
        assert_eq!(changed("a", FILE, None, 0o644, 0o770), 0o640);
    }

    #[test]
    fn a_directory_gets_the_stored_rights_of_its_owner() {
        assert_eq!(changed("a", Content::Dir, Some(0o555), 0o555, 0o750), 0o550);
    }
}
