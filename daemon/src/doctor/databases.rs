//! The databases of a data directory: their access rights and their sizes.

use chinwag_api::{Finding, human};
use chinwag_base::limits::{BLOB_STORE_BYTES_MAX, STATE_BYTES_MAX};
use chinwag_os::fs::Access;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// One of them. A further one is a row of [`ALL`].
struct Database {
    check: &'static str,
    file: &'static str,
    holds: &'static str,
    /// `None` for the journal, which has a fixed size.
    room: Option<Room>,
}

/// The size limit of a database. It is reported from half of that on.
struct Room {
    bytes: usize,
    beyond: &'static str,
    less: &'static str,
}

const ALL: [Database; 3] = [
    Database {
        check: "store",
        file: "store.redb",
        holds: "all keys and values",
        room: Some(Room {
            bytes: STATE_BYTES_MAX,
            beyond: "writes are refused",
            less: "store large values in the DHT instead: chinwag dht add FILE",
        }),
    },
    Database { check: "journal", file: "store.journal", holds: "the latest writes", room: None },
    Database {
        check: "records",
        file: "records.redb",
        holds: "the DHT records of which this node is an owner",
        room: Some(Room {
            bytes: BLOB_STORE_BYTES_MAX,
            beyond: "blobs are refused",
            less: "add members, so that each owns less; blobs are deleted when they expire",
        }),
    },
];

/// Examines the databases in `dir`.
pub(super) fn examine(dir: &Path) -> Vec<Finding> {
    ALL.iter().filter_map(|database| database.examine(dir)).collect()
}

impl Database {
    fn examine(&self, dir: &Path) -> Option<Finding> {
        let Database { check, file, holds, .. } = self;
        let path = dir.join(file);
        let meta = match fs::metadata(&path) {
            Ok(meta) => meta,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let message = "it does not exist yet; the first start creates it";
                return self.room.as_ref().map(|_| Finding::unknown(check, message));
            }
            Err(error) => {
                let message = format!("{} cannot be examined: {error}", path.display());
                let hint = "run chinwag doctor as the user of the daemon";
                return Some(Finding::bad(check, message, hint));
            }
        };
        let access = Access::of(&meta);
        if !access.is_private() {
            let message = format!("other users can read {} ({access}), which has {holds}", path.display());
            return Some(Finding::bad(check, message, access.restrict_command(&path)));
        }
        Some(self.judge(meta.len()))
    }

    fn judge(&self, bytes: u64) -> Finding {
        let message = format!("{} has {}", self.file, human::size(bytes));
        match &self.room {
            Some(room) if bytes > room.bytes as u64 / 2 => {
                let message = format!("{message}; at {} {}", human::size(room.bytes as u64), room.beyond);
                Finding::warning(self.check, message, room.less)
            }
            _ => Finding::good(self.check, message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::Verdict;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn other_users_must_not_read_a_database() {
        let dir = tempfile::tempdir().unwrap();
        let verdicts = || examine(dir.path()).iter().map(|f| f.verdict).collect::<Vec<_>>();
        assert_eq!(verdicts(), [Verdict::Unknown; 2]);
        for database in &ALL {
            let path = dir.path().join(database.file);
            fs::write(&path, "x").unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
            let findings = examine(dir.path());
            let finding = findings.iter().find(|f| f.check == database.check).unwrap();
            assert_eq!(finding.verdict, Verdict::Bad, "{finding:?}");
            assert_eq!(finding.tries, [format!("chmod 600 {}", path.display())]);
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        }
        assert_eq!(verdicts(), [Verdict::Good; 3]);
    }

    #[test]
    fn a_database_is_reported_before_it_is_full() {
        for (database, room) in ALL.iter().filter_map(|database| Some((database, database.room.as_ref()?))) {
            assert_eq!(database.judge(room.bytes as u64 / 2).verdict, Verdict::Good);
            let filling = database.judge(room.bytes as u64 / 2 + 1);
            assert!(filling.verdict == Verdict::Warning && !filling.tries.is_empty(), "{filling:?}");
        }
    }
}
