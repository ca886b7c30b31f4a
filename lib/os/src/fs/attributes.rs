//! Extended attributes, on Linux and macOS.

use rustix::fs::{XattrFlags, fgetxattr, flistxattr, fremovexattr, fsetxattr};
use rustix::io::Errno;
use std::fs::File;
use std::io;

/// Linux's limit for a value, and for the list of names. A larger value of macOS is not copied.
const BYTES_MAX: usize = 64 * 1024;
/// With this attribute, the group bits of the mode are the list's mask. Without it, the group would get them.
const ACL: &[u8] = b"system.posix_acl_access";
/// These grant privileges to the content, or sign it.
const CONTENT_BOUND: [&[u8]; 3] = [b"security.capability", b"security.ima", b"security.evm"];

/// Gives `file` the attributes of `old`. Those that this user may not read or set are left out, but for the
/// access control list.
pub(super) fn copy(old: &File, file: &File) -> io::Result<()> {
    // The new file may have inherited a list from its directory.
    let _absent = fremovexattr(file, ACL);
    let mut names = vec![0u8; BYTES_MAX];
    let len = match flistxattr(old, &mut names[..]) {
        Err(Errno::NOTSUP | Errno::NOSYS) => 0,
        listed => listed?,
    };
    let mut value = vec![0u8; BYTES_MAX];
    for name in names[..len].split(|byte| *byte == 0) {
        if name.is_empty() || CONTENT_BOUND.contains(&name) {
            continue;
        }
        let copied = fgetxattr(old, name, &mut value[..])
            .and_then(|len| fsetxattr(file, name, &value[..len], XattrFlags::empty()));
        match copied {
            Err(error) if name == ACL || matches!(error, Errno::NOSPC | Errno::DQUOT | Errno::IO) => {
                return Err(error.into());
            }
            _ => {}
        }
    }
    Ok(())
}
