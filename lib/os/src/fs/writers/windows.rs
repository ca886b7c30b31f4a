use super::OtherWriter;
use crate::User;
use crate::fs::Access;
use std::io;
use std::path::Path;

/// The parents aren't checked, because those of any profile belong to several accounts of the system.
pub(super) fn find_other_writer(path: &Path) -> io::Result<Option<OtherWriter>> {
    let access = Access::of(path, &path.metadata()?)?;
    let owner = access.owner();
    let path = path.to_owned();
    if owner != User::current() && !owner.is_superuser() {
        return Ok(Some(OtherWriter::Owner { path, owner }));
    }
    Ok(access.is_writable_by_all().then_some(OtherWriter::AllUsers { path, access }))
}
