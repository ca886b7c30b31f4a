//! Checks the permissions and sizes of the database files.

use chinwag_api::{Finding, human};
use chinwag_base::limits::{RECORD_MEMORY_BYTES_MAX, STATE_BYTES_MAX};
use chinwag_os::fs::Access;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// A database file in the data directory.
struct Database {
    check: &'static str,
    file: &'static str,
    contents: &'static str,
    /// `None` for the journal, which has a fixed size.
    limit: Option<SizeLimit>,
}

/// The size limit of a database. Exceeding half of it is a warning.
struct SizeLimit {
    bytes: usize,
    consequence: &'static str,
    hint: &'static str,
}

const JOURNAL: &str = "store.journal";
const DATABASES: [Database; 3] = [
    Database {
        check: "store",
        file: "store.redb",
        contents: "all keys and values",
        limit: Some(SizeLimit {
            bytes: STATE_BYTES_MAX,
            consequence: "writes are refused",
            hint: "store large values as files instead: chinwag file put PATH",
        }),
    },
    Database { check: "journal", file: JOURNAL, contents: "the latest writes", limit: None },
    Database {
        check: "records",
        file: "records.redb",
        contents: "the DHT records that this member owns",
        limit: Some(SizeLimit {
            // The rows take about twice their size in the database.
            bytes: 2 * RECORD_MEMORY_BYTES_MAX,
            consequence: "DHT records are refused",
            hint: "add members, so that each owns less",
        }),
    },
];

pub(super) fn examine(dir: &Path) -> Vec<Finding> {
    DATABASES.iter().filter_map(|database| database.examine(dir)).collect()
}

/// The finding for a database that doesn't exist.
pub(super) fn missing_finding(check: &str, path: &Path) -> Finding {
    // The first start creates the journal after the store.
    if !path.with_file_name(JOURNAL).exists() {
        return Finding::unknown(check, "it does not exist yet; the first start creates it");
    }
    let hint = "a running daemon writes it anew; otherwise `chinwag up` fetches what the other members have";
    Finding::warning(check, format!("{} was deleted", path.display()), hint)
}

impl Database {
    fn examine(&self, dir: &Path) -> Option<Finding> {
        let Database { check, file, contents, .. } = self;
        let path = dir.join(file);
        let (access, meta) = match fs::metadata(&path).and_then(|meta| Ok((Access::of(&path, &meta)?, meta)))
        {
            Ok(found) => found,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return self.limit.as_ref().map(|_| missing_finding(check, &path));
            }
            Err(error) => {
                let message = format!("{} cannot be examined: {error}", path.display());
                let hint = "run chinwag doctor as the user of the daemon";
                return Some(Finding::bad(check, message, hint));
            }
        };
        if !access.is_private() {
            let message = format!("other users can read {} ({access}), which has {contents}", path.display());
            return Some(Finding::bad(check, message, access.restrict_command(&path)));
        }
        Some(self.examine_size(meta.len()))
    }

    fn examine_size(&self, bytes: u64) -> Finding {
        let message = format!("{} has {}", self.file, human::size(bytes));
        match &self.limit {
            Some(limit) if bytes > limit.bytes as u64 / 2 => {
                let message =
                    format!("{message}; at {} {}", human::size(limit.bytes as u64), limit.consequence);
                Finding::warning(self.check, message, limit.hint)
            }
            _ => Finding::good(self.check, message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::CheckStatus;
    #[cfg(unix)]
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    #[cfg(unix)]
    fn a_database_that_other_users_can_read_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let statuses = || examine(dir.path()).iter().map(|f| f.status).collect::<Vec<_>>();
        assert_eq!(statuses(), [CheckStatus::Unknown; 2]);
        for database in &DATABASES {
            let path = dir.path().join(database.file);
            fs::write(&path, "x").unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
            let findings = examine(dir.path());
            let finding = findings.iter().find(|f| f.check == database.check).unwrap();
            assert_eq!(finding.status, CheckStatus::Bad, "{finding:?}");
            assert_eq!(finding.tries, [format!("chmod 600 {}", path.display())]);
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        }
        assert_eq!(statuses(), [CheckStatus::Good; 3]);
    }

    #[test]
    fn a_missing_database_is_a_problem_once_a_daemon_has_run() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(JOURNAL), "x").unwrap();
        let findings = examine(dir.path());
        for finding in [&findings[0], &findings[2]] {
            assert_eq!(finding.status, CheckStatus::Warning, "{finding:?}");
        }
    }

    #[test]
    fn a_database_is_reported_before_it_is_full() {
        for (database, limit) in
            DATABASES.iter().filter_map(|database| Some((database, database.limit.as_ref()?)))
        {
            assert_eq!(database.examine_size(limit.bytes as u64 / 2).status, CheckStatus::Good);
            let filling = database.examine_size(limit.bytes as u64 / 2 + 1);
            assert!(filling.status == CheckStatus::Warning && !filling.tries.is_empty(), "{filling:?}");
        }
    }
}
