//! The hint for each kind of error of a disk.

use chinwag_api::{Failure, Kind};
use chinwag_base::{DiskError, DiskErrorKind};
use chinwag_os::hints::SHOW_SYSTEM_LOG;

pub(crate) fn hint(kind: DiskErrorKind) -> String {
    match kind {
        DiskErrorKind::Full => "free space on the disk; the daemon needs no restart".into(),
        DiskErrorKind::ReadOnly => {
            "check the disk, and mount it for writing; the daemon needs no restart".into()
        }
        DiskErrorKind::PermissionDenied => "check the owner and the permissions of the data directory".into(),
        DiskErrorKind::Absent => {
            "connect and mount the disk; if it is gone for good: chinwag data accept-loss --disk".into()
        }
        DiskErrorKind::Damaged => "chinwag doctor --store".into(),
        DiskErrorKind::Other => {
            format!("{SHOW_SYSTEM_LOG}    shows errors of the disk; a network disk may have lost its server")
        }
    }
}

/// The failure of a request that the disk has refused.
pub(crate) fn failure(message: impl Into<String>, error: impl Into<DiskError>) -> Failure {
    let error = error.into();
    Failure::new(Kind::Storage, message).hint(hint(error.kind())).caused_by(error)
}
