//! Strings, results and security descriptors of the Windows API, for the other `windows.rs` files.

#![allow(unsafe_code, reason = "calls of the Windows API")]

use crate::User;
use std::ffi::{OsStr, c_void};
use std::io;
use std::os::windows::ffi::OsStrExt as _;
use std::os::windows::io::{AsRawHandle, FromRawHandle as _, OwnedHandle};
use std::ptr::null_mut;
use windows_sys::Win32::Foundation::{HANDLE, INVALID_HANDLE_VALUE, LocalFree};
use windows_sys::Win32::Security::Authorization::{
    ConvertSidToStringSidW, ConvertStringSecurityDescriptorToSecurityDescriptorW, GetSecurityInfo,
    SDDL_REVISION_1, SE_FILE_OBJECT,
};
use windows_sys::Win32::Security::{
    ACCESS_ALLOWED_ACE, ACE_HEADER, ACL, DACL_SECURITY_INFORMATION, GetAce, INHERIT_ONLY_ACE,
    OWNER_SECURITY_INFORMATION, PSID, SECURITY_ATTRIBUTES,
};
use windows_sys::Win32::System::SystemServices::ACCESS_ALLOWED_ACE_TYPE;

/// The security identifier (SID) of the group that contains all users.
const EVERYONE: &str = "S-1-1-0";

/// Encodes `text` as UTF-16 with a final zero.
pub(crate) fn wide(text: impl AsRef<OsStr>) -> io::Result<Vec<u16>> {
    let units: Vec<u16> = text.as_ref().encode_wide().collect();
    if units.contains(&0) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "the name contains a zero"));
    }
    Ok([units, vec![0]].concat())
}

/// Converts the result of a call that returns zero on failure.
pub(crate) fn check(result: i32) -> io::Result<()> {
    if result == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Whether `error` has one of these codes of the system.
pub(crate) fn has_code(error: &io::Error, codes: &[u32]) -> bool {
    error.raw_os_error().is_some_and(|code| codes.contains(&code.cast_unsigned()))
}

/// Converts the result of a call that opens a handle.
///
/// # Safety
/// `handle` must be a failure value, or an open handle without another owner.
pub(crate) unsafe fn own(handle: HANDLE) -> io::Result<OwnedHandle> {
    if handle.is_null() || handle == INVALID_HANDLE_VALUE {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: The handle is open, and the caller passes its ownership.
    Ok(unsafe { OwnedHandle::from_raw_handle(handle) })
}

/// Memory that the system has allocated for a result.
struct LocalMemory(*mut c_void);

impl Drop for LocalMemory {
    fn drop(&mut self) {
        // SAFETY: The pointer is null or comes from a call that requires `LocalFree`,
        // and this is its only owner.
        unsafe { LocalFree(self.0) };
    }
}

/// Formats a SID, for example as `S-1-5-18`.
///
/// # Safety
/// `sid` must point to a valid SID.
pub(crate) unsafe fn sid_to_string(sid: PSID) -> io::Result<String> {
    let mut text = null_mut();
    // SAFETY: The caller guarantees the SID, and `text` is writable.
    check(unsafe { ConvertSidToStringSidW(sid, &mut text) })?;
    let _memory = LocalMemory(text.cast());
    // SAFETY: The string ends with a zero, at which `take_while` stops reading.
    let units = (0..).map(|index| unsafe { *text.add(index) }).take_while(|unit| *unit != 0);
    Ok(String::from_utf16_lossy(&units.collect::<Vec<_>>()))
}

/// Calls `create` with attributes that make this process's user the owner of a new object, and admit only the
/// entries of `dacl`. `dacl` is in the security descriptor definition language (SDDL),
/// with `USER` for the user's SID.
pub(crate) fn with_dacl<T>(
    dacl: &str,
    create: impl FnOnce(&mut SECURITY_ATTRIBUTES) -> io::Result<T>,
) -> io::Result<T> {
    // The owner is explicit, because the objects of an elevated process belong to the administrators by
    // default. `P` keeps out the entries of the parent directory.
    let sddl = wide(format!("O:USERD:P{dacl}").replace("USER", User::current().sid()))?;
    let mut descriptor = LocalMemory(null_mut());
    // SAFETY: `sddl` ends with a zero, the descriptor's pointer is writable, and the size is optional.
    check(unsafe {
        ConvertStringSecurityDescriptorToSecurityDescriptorW(
            sddl.as_ptr(),
            SDDL_REVISION_1,
            &mut descriptor.0,
            null_mut(),
        )
    })?;
    create(&mut SECURITY_ATTRIBUTES {
        nLength: size_of::<SECURITY_ATTRIBUTES>() as u32,
        lpSecurityDescriptor: descriptor.0,
        bInheritHandle: 0,
    })
}

/// The owner of a file or a pipe, and the users and groups that its access control list admits.
#[derive(Debug)]
pub(crate) struct Security {
    /// The owner's SID.
    pub(crate) owner: String,
    /// Each admitted SID, with its access mask.
    pub(crate) allowed: Vec<(String, u32)>,
}

impl Security {
    /// Reads the security descriptor of a handle that was opened with `READ_CONTROL`.
    pub(crate) fn of(handle: &impl AsRawHandle) -> io::Result<Self> {
        let mut owner = null_mut();
        let mut dacl = null_mut();
        let mut descriptor = LocalMemory(null_mut());
        // SAFETY: The handle is open, and each pointer is writable or optional.
        let code = unsafe {
            GetSecurityInfo(
                handle.as_raw_handle(),
                SE_FILE_OBJECT,
                OWNER_SECURITY_INFORMATION | DACL_SECURITY_INFORMATION,
                &mut owner,
                null_mut(),
                &mut dacl,
                null_mut(),
                &mut descriptor.0,
            )
        };
        if code != 0 {
            return Err(io::Error::from_raw_os_error(code.cast_signed()));
        }

        // A file system without permissions, such as FAT, has neither an owner nor a list,
        // and admits all users.
        let owner = match owner.is_null() {
            true => EVERYONE.to_owned(),
            // SAFETY: The SID is part of `descriptor`, which is still allocated.
            false => unsafe { sid_to_string(owner) }?,
        };
        let allowed = match dacl.is_null() {
            true => vec![(EVERYONE.to_owned(), u32::MAX)],
            // SAFETY: The list is part of `descriptor`, which is still allocated.
            false => unsafe { allowed_by(dacl) }?,
        };
        Ok(Security { owner, allowed })
    }
}

/// The entries of a list that grant access to the object itself.
///
/// # Safety
/// `dacl` must point to a valid access control list.
unsafe fn allowed_by(dacl: *const ACL) -> io::Result<Vec<(String, u32)>> {
    let mut allowed = Vec::new();
    // SAFETY: The caller guarantees the list.
    for index in 0..unsafe { (*dacl).AceCount } {
        let mut entry = null_mut();
        // SAFETY: The index is within the list, and `entry` is writable.
        check(unsafe { GetAce(dacl, index.into(), &mut entry) })?;
        // SAFETY: Each entry starts with a header.
        let header = unsafe { *entry.cast::<ACE_HEADER>() };
        if u32::from(header.AceType) == ACCESS_ALLOWED_ACE_TYPE
            && u32::from(header.AceFlags) & INHERIT_ONLY_ACE == 0
        {
            let entry = entry.cast::<ACCESS_ALLOWED_ACE>();
            // SAFETY: The header names this type of entry, whose SID begins at `SidStart`.
            allowed.push(unsafe { (sid_to_string((&raw mut (*entry).SidStart).cast())?, (*entry).Mask) });
        }
    }
    Ok(allowed)
}
