//! Where a daemon's settings come from, and the listing of `chinwag config show`.

use super::launch::Launch;
use super::{Config, DaemonArgs, file, setting_names};
use chinwag_api::{Failure, Setting, SettingSource, Settings};
use clap::parser::ValueSource;
use serde_json::Value;
use std::path::{Path, PathBuf};

/// The configuration file of the data directory `data`, unless `--config` has given another.
pub fn file_path(data: &Path, given: Option<&Path>) -> PathBuf {
    given.map_or_else(|| data.join("config.toml"), Path::to_owned)
}

/// The flags, environment variables and file from which a [`Config`] was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    args: Box<DaemonArgs>,
    file: PathBuf,
    keys_in_file: Vec<String>,
    launch: Option<Launch>,
}

impl Origin {
    /// `text` is the content of `file`.
    pub(super) fn new(args: &DaemonArgs, file: &Path, text: &str) -> Self {
        let table = text.parse::<toml::Table>().unwrap_or_default();
        Origin {
            args: Box::new(args.clone()),
            file: std::path::absolute(file).unwrap_or_else(|_| file.to_owned()),
            keys_in_file: table.into_iter().map(|(key, _)| file::setting_of(&key).to_owned()).collect(),
            launch: None,
        }
    }

    /// Reads the file again, and combines it with the same flags and environment variables.
    pub(crate) fn read_again(&self) -> Result<Config, Failure> {
        Config::from_args(&self.args)
    }

    pub(super) fn source(&self, name: &str) -> SettingSource {
        match self.args.settings.source(name) {
            Some(ValueSource::CommandLine) => SettingSource::Flag,
            Some(ValueSource::EnvVariable) => SettingSource::Environment,
            _ if self.keys_in_file.iter().any(|key| key == name) => SettingSource::File,
            _ => SettingSource::Default,
        }
    }
}

impl Config {
    /// The command that runs the daemon again; `None` for a daemon within another program.
    pub(crate) fn launch(&self) -> Option<&Launch> {
        self.origin.as_ref()?.launch.as_ref()
    }

    pub(crate) fn set_launch(&mut self, launch: &Launch) {
        if let Some(origin) = &mut self.origin {
            origin.launch = Some(launch.clone());
        }
    }

    /// Lists each setting with its value and source.
    pub fn settings(&self) -> Settings {
        // Only a path that isn't UTF-8 fails to serialize.
        let values = serde_json::to_value(self).unwrap_or_default();
        let setting = |name: String| Setting {
            value: as_flag_value(&values[&name]),
            source: self.origin.as_ref().map_or(SettingSource::Program, |origin| origin.source(&name)),
            after_restart: None,
            name,
        };
        Settings {
            file: self.origin.as_ref().map(|origin| origin.file.clone()),
            invalid: None,
            unusable: Default::default(),
            settings: setting_names().into_iter().map(setting).collect(),
        }
    }
}

fn as_flag_value(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::Bool(is_on) => if *is_on { "on" } else { "off" }.into(),
        Value::Number(number) => number.to_string(),
        Value::String(text) => text.clone(),
        Value::Array(values) => values.iter().map(as_flag_value).collect::<Vec<_>>().join(","),
        Value::Object(tags) => {
            let tags = tags.iter().map(|(name, value)| format!("{name}={}", as_flag_value(value)));
            tags.collect::<Vec<_>>().join(",")
        }
    }
}
