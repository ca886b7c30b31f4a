//! The file `port`: the ports that the daemon has chosen itself, because no setting named one.
//!
//! | content | meaning |
//! |---|---|
//! | `7171` | the first port that it had |
//! | `7171 40123` | the same, and its last substitute, from a start at which the first was taken |
//! | `0` | it has only listened where a setting said |
//!
//! A firewall may admit only the first port, so a substitute never replaces it. The file also shows that the
//! member has run before, and so reveals the loss of its databases.

use super::{DataDir, read_small};
use crate::layout::DataFile;

const FILE: &str = DataFile::Port.name();

impl DataDir {
    /// The first port, and then the last substitute, as far as they exist.
    pub fn saved_ports(&self) -> Vec<u16> {
        let text = read_small(&self.dir.join(FILE)).ok().flatten().unwrap_or_default();
        let ports = text.split_whitespace().take(2).filter_map(|word| word.parse().ok());
        ports.filter(|port| *port != 0).collect()
    }

    /// Whether this member has listened before.
    pub(crate) fn has_listened(&self) -> bool {
        self.dir.join(FILE).is_file()
    }

    /// Records that the daemon listens on `port`, which it has chosen itself.
    pub fn save_chosen_port(&self, port: u16) {
        let saved = self.saved_ports();
        if saved.contains(&port) {
            return;
        }
        match saved.first() {
            Some(first) => self.write_ports(&format!("{first} {port}")),
            None => self.write_ports(&port.to_string()),
        }
    }

    /// Records that the daemon listens where a setting says. That port is not saved, because it must end with
    /// the setting.
    pub fn mark_listened(&self) {
        if !self.has_listened() {
            self.write_ports("0");
        }
    }

    /// The daemon works without the file, so an error is only logged.
    fn write_ports(&self, text: &str) {
        if let Err(error) = self.write(FILE, text.as_bytes()) {
            tracing::debug!(target: "chinwag::store", %error, "cannot save the port");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_substitute_replaces_only_the_last_substitute() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        for (port, expected) in [
            (7171, &[7171][..]),
            (40_001, &[7171, 40_001]),
            (7171, &[7171, 40_001]),
            (40_002, &[7171, 40_002]),
        ] {
            data_dir.save_chosen_port(port);
            assert_eq!(data_dir.saved_ports(), expected);
        }
    }

    #[test]
    fn a_start_with_a_setting_is_recorded_and_changes_no_port() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(dir.path()).unwrap();
        assert!(!data_dir.has_listened());
        data_dir.mark_listened();
        assert!(data_dir.has_listened() && data_dir.saved_ports().is_empty());

        data_dir.save_chosen_port(7171);
        data_dir.mark_listened();
        assert_eq!(data_dir.saved_ports(), [7171]);
    }
}
