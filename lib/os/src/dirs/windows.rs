//! Both directories are in the local part of the profile.
//! The roaming part would copy a node's identity to other machines.

use crate::User;
use std::path::PathBuf;

pub(super) const DATA_VARIABLES: &[&str] = &["LOCALAPPDATA", "USERPROFILE"];

fn local_app_data() -> Option<PathBuf> {
    let var = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    var("LOCALAPPDATA").or_else(|| Some(var("USERPROFILE")?.join(r"AppData\Local")))
}

pub(super) fn data() -> Option<PathBuf> {
    Some(local_app_data()?.join("chinwag"))
}

pub(super) fn runtime() -> PathBuf {
    local_app_data().unwrap_or_else(std::env::temp_dir).join("chinwag-run")
}

pub(super) fn runtimes_of(_: &User) -> Vec<PathBuf> {
    Vec::new()
}

pub(super) fn data_of_sudo_caller() -> Option<PathBuf> {
    None
}
