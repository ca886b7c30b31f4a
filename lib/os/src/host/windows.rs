#![allow(unsafe_code, reason = "calls of the Windows API")]

use windows_sys::Win32::System::SystemInformation::{ComputerNameDnsHostname, GetComputerNameExW};

/// The DNS name keeps its case and length, unlike `%COMPUTERNAME%`.
pub(super) fn host_name() -> String {
    let mut name = [0; 256];
    let mut len = name.len() as u32;
    // SAFETY: `name` has room for `len` units.
    let is_known = unsafe { GetComputerNameExW(ComputerNameDnsHostname, name.as_mut_ptr(), &mut len) } != 0;
    if is_known { String::from_utf16_lossy(&name[..len as usize]) } else { String::new() }
}
