use crate::daemon::{self, DaemonArgs};
use chinwag_api::{Failure, Kind};
use chinwag_base::OverlayName;

/// Run a daemon
///
/// It runs until `chinwag stop`, `chinwag leave`, TERM or Ctrl-C. HUP makes it read its settings again. The program
/// `chinwagd` is the same daemon.
#[derive(Debug, clap::Args)]
pub(crate) struct UpArgs {
    #[command(flatten)]
    pub(crate) daemon: DaemonArgs,
}

impl UpArgs {
    /// Returns the error for `up` with `-o` or `--socket`, which only select running daemons. `wanted` is the value of `-o`.
    pub(crate) fn selector_error(&self, wanted: Option<&OverlayName>) -> Failure {
        let data = self.daemon.data.clone().or_else(|| daemon::default_dir().ok());
        let failure = Failure::new(
            Kind::BadRequest,
            "`chinwag up` starts a daemon; -o and --socket choose a running one",
        );
        let name = wanted.map_or("OVERLAY", |name| name.as_str());
        match data.as_deref().and_then(daemon::overlay_of) {
            Some(own) if wanted.is_none_or(|name| *name == own) => failure.hint("chinwag up"),
            Some(own) => failure
                .because(format!(
                    "the daemon that it starts belongs to {own}; another overlay needs other data"
                ))
                .hint(format!("chinwag up --data DIR --init {name}, to found {name}"))
                .hint("chinwag up --data DIR --join TOKEN, to join it"),
            None => failure
                .hint(format!("chinwag up --init {name}, to found an overlay"))
                .hint("chinwag up --join TOKEN, to join one"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn up_for_a_second_overlay_suggests_another_data_directory() {
        let dir = tempfile::tempdir().unwrap();
        let data = Some(dir.path().to_owned());
        let up = UpArgs { daemon: DaemonArgs { data, ..DaemonArgs::default() } };
        let work: OverlayName = "work".parse().unwrap();
        assert!(up.selector_error(Some(&work)).tries[0].starts_with("chinwag up --init work,"));
        daemon::init_overlay(Some(dir.path()), None, "home".parse().unwrap(), false).unwrap();
        let failure = up.selector_error(Some(&work));
        assert!(failure.tries[0].starts_with("chinwag up --data DIR --init work,"), "{failure}");
        assert_eq!(up.selector_error(Some(&"home".parse().unwrap())).tries, ["chinwag up"]);
    }
}
