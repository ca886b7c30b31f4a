//! Converts the errors of the data directory to failures, which have an exit code and hints.
//!
//! For example, the store reports that another process has locked the directory. The user then also reads
//! "try: chinwag status".

use super::disk;
use chinwag_api::{Failure, Kind};
use chinwag_base::DiskErrorKind;
use chinwag_os::hints::quote;
use chinwag_store::{DataFile, ErrorKind, StoreError};
use std::path::Path;

pub(crate) const UNREADABLE_HINT: &str = "check the file and its disk, or restore it from a backup";
const FULL_DISK_HINT: &str = "if the disk is full, free some space and start again";
const DAMAGED_MEMBERS_HINT: &str =
    "rename it and start again: another member sends the list, and until then evicted machines can connect";
const UNSUPPORTED_FORMAT_HINT: &str = "`chinwag data export` and `chinwag file get` with the old program, \
    then `chinwag data import` in a new overlay";

pub(crate) fn store_failure(error: StoreError) -> Failure {
    let mut failure = Failure::new(kind(&error.kind), error.message).with_source(error.source);
    failure.because = error.because;
    with_hints(failure, error.kind)
}

fn kind(kind: &ErrorKind) -> Kind {
    match kind {
        ErrorKind::DirectoryUnusable | ErrorKind::KeyShared { .. } | ErrorKind::HttpSecretShared => {
            Kind::Permission
        }
        ErrorKind::ForeignFiles => Kind::Refused,
        ErrorKind::Locked => Kind::Taken,
        ErrorKind::Damaged | ErrorKind::DamagedInUse | ErrorKind::SalvagedDamaged => Kind::Damaged,
        ErrorKind::Internal => Kind::Internal,
        _ => Kind::Storage,
    }
}

fn with_hints(failure: Failure, kind: ErrorKind) -> Failure {
    match kind {
        ErrorKind::DirectoryUnusable => failure.hint("use another directory: --data DIR"),
        ErrorKind::ForeignFiles => failure.hint("use a new or empty directory: --data DIR"),
        ErrorKind::Locked => {
            failure.hint("chinwag status").hint("another data directory for a second daemon: --data DIR")
        }
        ErrorKind::Unreadable => failure.hint(UNREADABLE_HINT),
        ErrorKind::DiskFull => failure.hint("free some space, and repeat the command"),
        ErrorKind::Disk(kind) => failure.hint(disk::hint(kind)),

        ErrorKind::IdentityMissing => {
            failure.hint("restore it from a backup, or remove overlay.toml and join the overlay again")
        }
        ErrorKind::KeyShared { path, access } => failure.hint(access.restrict_command(&path)),
        ErrorKind::KeyDamaged(file) => failure.hint("restore it from a backup").hint(lost_key_hint(file)),
        ErrorKind::HttpSecretShared | ErrorKind::HttpSecretDamaged => {
            failure.hint("chinwag config token --renew")
        }
        ErrorKind::CredentialsDamaged => {
            failure.hint("restore it from a backup, or remove it and join the overlay again")
        }
        ErrorKind::MembersDamaged => failure.hint(DAMAGED_MEMBERS_HINT),

        ErrorKind::Damaged => failure
            .hint("start its daemon, which sets the file aside, saves what is intact, and fetches the rest"),
        ErrorKind::DamagedAgain { marker } => failure
            .hint("check the disk, and copy the data directory to another one")
            .hint(format!("to repair it on this disk all the same: rm {}", quote(&marker))),
        ErrorKind::SalvagedDamaged => failure.hint(disk::hint(DiskErrorKind::Other)),
        ErrorKind::NotReplaced => failure.hint(FULL_DISK_HINT),
        ErrorKind::DatabaseUnusable { .. } => {
            failure.hint("check that the disk is connected, and that this user may read and write the file")
        }
        ErrorKind::BlobsUnusable => {
            failure.hint("check its owner and permissions, and that its disk is mounted")
        }

        ErrorKind::NewerFormat => {
            failure.hint("run the newer chinwag again, or another data directory: --data DIR")
        }
        ErrorKind::OlderFormat => failure.hint("chinwag up    converts it"),
        ErrorKind::UnsupportedFormat => {
            failure.hint(UNSUPPORTED_FORMAT_HINT).hint("another data directory: --data DIR")
        }
        ErrorKind::LinkNotConverted => failure.hint("put the file itself there for one start"),
        ErrorKind::NoRoomToConvert => failure.hint("free some space, or keep the previous chinwag"),
        ErrorKind::ConversionFailed => failure.hint("free space on the disk, and start again"),

        ErrorKind::DamagedInUse | ErrorKind::Internal | ErrorKind::Other => failure,
    }
}

/// The steps after the loss of the key in `file`, if there is no backup.
fn lost_key_hint(file: DataFile) -> &'static str {
    match file {
        DataFile::RootKey => "remove it, if you have the root code",
        DataFile::GatewayKey => "remove it: the gateway then gets a new id",
        _ => "remove it and overlay.toml, join the overlay again, and evict the old member",
    }
}

/// The error of a daemon that was superseded by a newer process with the same key.
pub(crate) fn superseded_failure(dir: &Path) -> Failure {
    let file = dir.join(DataFile::Superseded.to_string());
    Failure::new(Kind::Superseded, "a newer process has taken over this member's identity")
        .because(format!("{} was copied, and the copy was started", dir.display()))
        .because("two daemons cannot share one identity, so this copy no longer starts")
        .hint("make this machine a member of its own: chinwag join TOKEN --data NEW_DIR")
        .hint(format!("if the other copy is gone permanently: rm {}", quote(&file)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_os::clock;
    use chinwag_store::DataDir;

    #[test]
    fn a_locked_directory_and_one_of_another_format_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        let locked = store_failure(DataDir::open(dir.path()).unwrap_err());
        assert_eq!((locked.kind, locked.exit().code()), (Kind::Taken, 4));
        for (format, hint) in [(3, "with the old program"), (1_000, "run the newer chinwag")] {
            std::fs::write(data_dir.file(DataFile::Credentials), format!("format = {format}\n")).unwrap();
            let failure = store_failure(data_dir.credentials().unwrap_err());
            assert_eq!(failure.exit().code(), 4);
            assert!(failure.tries[0].contains(hint), "{failure:?}");
        }
    }

    #[test]
    fn a_byte_that_is_not_utf8_is_reported_with_the_steps_for_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        data_dir
            .init_overlay(&"ada".parse().unwrap(), "home".parse().unwrap(), true, clock::entropy)
            .unwrap();
        data_dir.keypair(DataFile::GatewayKey, clock::entropy).unwrap();

        let check = |file: &str, step: &str, read: &dyn Fn() -> Option<StoreError>| {
            let intact = std::fs::read(dir.path().join(file)).unwrap();
            for at in 0..intact.len() {
                let mut damaged = intact.clone();
                damaged[at] ^= 0xff;
                std::fs::write(dir.path().join(file), damaged).unwrap();
                let failure =
                    read().map(store_failure).unwrap_or_else(|| panic!("byte {at} of {file} is not noticed"));
                assert!(
                    failure.tries.iter().any(|hint| hint.contains(step)),
                    "byte {at} of {file}: {failure}"
                );
            }
        };

        check("overlay.toml", "remove it and join", &|| data_dir.credentials().err());
        check("identity.key", "remove it and overlay.toml", &|| {
            data_dir.read_key(DataFile::IdentityKey).err()
        });
        check("root.key", "the root code", &|| data_dir.read_key(DataFile::RootKey).err());
        check("gateway.key", "a new id", &|| data_dir.read_key(DataFile::GatewayKey).err());
    }
}
