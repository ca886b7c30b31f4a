//! A user is a security identifier (SID), such as `S-1-5-21-…-1001`.

#![allow(unsafe_code, reason = "calls of the Windows API")]

use super::User;
use crate::windows::{check, own, sid_to_string};
use std::io;
use std::os::windows::io::AsRawHandle as _;
use std::ptr::null_mut;
use std::sync::LazyLock;
use windows_sys::Win32::Security::{GetTokenInformation, TOKEN_QUERY, TOKEN_USER, TokenUser};
use windows_sys::Win32::System::Threading::{GetCurrentProcess, OpenProcessToken};

pub(super) type Id = String;

/// The account SYSTEM.
pub(super) const SUPERUSER: &str = "S-1-5-18";

pub(super) fn current() -> Id {
    static SID: LazyLock<String> =
        LazyLock::new(|| read_sid().expect("a SID, because a process may always query its own token"));
    SID.clone()
}

pub(super) fn sudo_caller() -> Option<Id> {
    None
}

fn read_sid() -> io::Result<String> {
    let mut token = null_mut();
    // SAFETY: The pseudo handle of this process is always valid, and `token` is writable.
    check(unsafe { OpenProcessToken(GetCurrentProcess(), TOKEN_QUERY, &mut token) })?;
    // SAFETY: The handle is new.
    let token = unsafe { own(token) }?;
    // A `TOKEN_USER` and its SID, which has at most 68 bytes.
    let mut buffer = [0_u64; 16];
    let mut written = 0;
    let start = buffer.as_mut_ptr();
    let bytes = size_of::<[u64; 16]>() as u32;
    // SAFETY: The token is open, and `bytes` bytes are writable at `start`.
    check(unsafe {
        GetTokenInformation(token.as_raw_handle(), TokenUser, start.cast(), bytes, &mut written)
    })?;
    // SAFETY: The buffer is aligned, and starts with a `TOKEN_USER` whose SID is in the same buffer.
    unsafe { sid_to_string((*start.cast::<TOKEN_USER>()).User.Sid) }
}

impl User {
    pub(crate) fn from_sid(sid: String) -> Self {
        User(sid)
    }

    pub(crate) fn sid(&self) -> &str {
        &self.0
    }
}
