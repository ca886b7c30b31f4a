//! Installs a value in the user's `Run` key. No service manager watches the daemon.

use super::{Job, Request, run_key};
use std::io;
use std::path::Path;
use windows_registry::CURRENT_USER;

pub(super) use run_key::program;

pub(super) const MANAGER: Option<&str> = None;

const RUN_KEY: &str = r"Software\Microsoft\Windows\CurrentVersion\Run";
/// Task Manager and Settings disable a value of the `Run` key by a value of the same name here,
/// whose first byte is odd.
const APPROVED_KEY: &str = r"Software\Microsoft\Windows\CurrentVersion\Explorer\StartupApproved\Run";
/// `ERROR_FILE_NOT_FOUND` as an `HRESULT`: the key or the value doesn't exist.
const NOT_FOUND: i32 = 0x8007_0002_u32.cast_signed();

fn name(id: &str) -> String {
    format!("chinwag-{id}")
}

fn if_found<T>(result: windows_registry::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.code().0 == NOT_FOUND => Ok(None),
        Err(error) => Err(io::Error::other(error.message())),
    }
}

fn remove_value(key: &str, id: &str) -> io::Result<()> {
    if_found(CURRENT_USER.options().write().open(key).and_then(|key| key.remove_value(name(id)))).map(drop)
}

pub(super) fn is_implied_runtime_dir(dir: &Path) -> bool {
    dir == crate::dirs::runtime()
}

pub(super) fn check_manager() -> io::Result<()> {
    Ok(())
}

pub(super) fn alternatives(_up: &str) -> Vec<String> {
    Vec::new()
}

pub(super) fn caveat() -> Option<String> {
    None
}

pub(super) fn location(id: &str) -> String {
    format!(r"HKEY_CURRENT_USER\{RUN_KEY}\{}", name(id))
}

pub(super) fn render(_id: &str, job: &Job) -> io::Result<String> {
    run_key::render(job)
}

pub(super) fn read(id: &str) -> io::Result<Option<String>> {
    if_found(CURRENT_USER.open(RUN_KEY).and_then(|key| key.get_string(name(id))))
}

pub(super) fn install(id: &str, text: &str) -> io::Result<()> {
    let written = CURRENT_USER.create(RUN_KEY).and_then(|key| key.set_string(name(id), text));
    written.map_err(|error| io::Error::other(error.message()))?;
    remove_value(APPROVED_KEY, id)
}

pub(super) fn remove(id: &str) -> io::Result<()> {
    remove_value(RUN_KEY, id)?;
    remove_value(APPROVED_KEY, id)
}

pub(super) fn is_disabled(id: &str) -> bool {
    let value = CURRENT_USER.open(APPROVED_KEY).and_then(|key| key.get_value(name(id)));
    value.is_ok_and(|value| value.first().is_some_and(|byte| byte % 2 == 1))
}

pub(super) fn pid(_id: &str) -> Option<u32> {
    None
}

pub(super) fn request(_id: &str, _request: Request) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
