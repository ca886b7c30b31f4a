//! The folder through which a member exchanges letters.

use super::Config;
use chinwag_api::{Failure, Kind};
use chinwag_base::OverlayId;
use chinwag_base::key::printable;
use chinwag_base::mail::dir_name;
use chinwag_store::mail::prepare_folder;
use std::path::{Path, PathBuf};

/// The settings `mail_folder` and `mail_max`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MailFolder {
    pub(crate) path: PathBuf,
    pub(crate) bytes_max: u64,
}

impl MailFolder {
    pub(crate) fn of(config: &Config) -> Option<Self> {
        Some(MailFolder { path: config.mail_folder.clone()?, bytes_max: config.mail_max as u64 })
    }
}

/// Creates the overlay's directory in `folder`, unless it is there. Returns the value for the setting `mail_folder`,
/// and that directory.
///
/// # Errors
/// If the folder doesn't exist or can't be written, or its path is no text.
pub fn prepare_mail_folder(folder: &Path, overlay: OverlayId) -> Result<(String, PathBuf), Failure> {
    let shown = folder.to_string_lossy();
    let failure = || Failure::new(Kind::BadRequest, format!("cannot use {} for mail", printable(&shown)));
    let absolute = std::path::absolute(folder).map_err(|error| failure().caused_by(error))?;
    let setting = absolute.to_str().ok_or_else(|| failure().because("its path is not valid UTF-8"))?;
    prepare_folder(&absolute, overlay).map_err(|error| failure().caused_by(error))?;
    Ok((setting.to_owned(), absolute.join(dir_name(overlay))))
}
