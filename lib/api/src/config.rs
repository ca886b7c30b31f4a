//! A daemon's settings, and where each value comes from.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The reply to `GET /v1/config` and to `POST /v1/config/reload`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// The configuration file, which need not exist. `None` for a daemon that a program embeds.
    pub file: Option<PathBuf>,
    /// Why the daemon would not start again: the file is invalid now, or a flag or variable has an address
    /// that can't be bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invalid: Option<String>,
    /// The settings with an address that the next start couldn't bind, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unusable: BTreeMap<String, String>,
    /// All settings.
    pub settings: Vec<Setting>,
}

/// One setting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    /// The key in `config.toml`.
    pub name: String,
    /// The value in effect, written as for a flag: `on`, `a,b`, `role=db`. Empty if the setting has no value.
    pub value: String,
    /// Where the value comes from.
    pub source: SettingSource,
    /// The value after a restart, if it differs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_restart: Option<String>,
}

/// Where the value of a setting comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SettingSource {
    /// The setting's default.
    Default,
    /// `config.toml`.
    File,
    /// A `CHINWAG_` variable in the daemon's environment.
    Environment,
    /// The daemon's command line.
    Flag,
    /// The program that embeds the daemon.
    Program,
}

impl SettingSource {
    /// The name in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            SettingSource::Default => "default",
            SettingSource::File => "file",
            SettingSource::Environment => "environment",
            SettingSource::Flag => "flag",
            SettingSource::Program => "program",
        }
    }
}
