//! The global flags, and the context in which every command runs.

use crate::complete;
use crate::invocation::Invocation;
use crate::render::output::{Color, Output};
use crate::select::{NAME_ENV, OVERLAY_ENV, Selection, Selector};
use chinwag_api::runtime::Runtime;
use chinwag_api::{Client, Failure};
use chinwag_base::{Name, OverlayName};
use std::path::PathBuf;
use std::time::Instant;

/// The heading of the global flags in `--help`.
pub(crate) const HEADING: &str = "Global options";

/// Flags of every command.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct Global {
    /// Use the daemon with this name; `init`, `join` and `up` name a new one
    // `daemon` has a flag of the same name, which then is the new daemon's name.
    #[arg(short, long, global = true, help_heading = HEADING, value_name = "NAME", env = NAME_ENV, add = complete::daemons())]
    pub(crate) name: Option<Name>,
    /// Use the daemon that belongs to this overlay
    // Not `overlay`, which is the name that `init` gives.
    #[arg(
        id = "in_overlay",
        long = "overlay",
        global = true, help_heading = HEADING,
        value_name = "OVERLAY",
        env = OVERLAY_ENV
    )]
    #[arg(add = complete::overlays())]
    pub(crate) overlay: Option<OverlayName>,
    /// Use the daemon that listens on this socket
    #[arg(long, global = true, help_heading = HEADING, value_name = "PATH")]
    pub(crate) socket: Option<PathBuf>,
    /// Print JSON, one object per line; errors too, on standard error
    #[arg(long, global = true, help_heading = HEADING)]
    pub(crate) json: bool,
    /// Colour the output: auto, always or never
    #[arg(
        long,
        global = true, help_heading = HEADING,
        value_enum,
        value_name = "WHEN",
        default_value_t,
        hide_possible_values = true
    )]
    pub(crate) color: Color,
    /// The program path and flags with which this process was invoked.
    /// Commands that hints suggest repeat them.
    #[arg(skip)]
    pub(crate) invocation: Invocation,
}

/// The flags, the runtime directory and the output of a command.
pub(crate) struct Context {
    pub(crate) global: Global,
    pub(crate) runtime: Runtime,
    /// The default data directory, if the environment names one.
    pub(crate) default_data: Option<PathBuf>,
    pub(crate) selection: Selection,
    pub(crate) out: Output,
    /// The start of the process, for the durations that commands print.
    pub(crate) started: Instant,
}

impl Context {
    pub(crate) fn new(
        global: Global,
        runtime: Runtime,
        default_data: Option<PathBuf>,
        out: Output,
        started: Instant,
    ) -> Self {
        let Global { name, overlay, socket, .. } = global.clone();
        let selector = Selector { name, overlay, socket };
        let selection = Selection::new(selector, runtime.clone(), default_data.as_deref());
        Context { global, runtime, default_data, selection, out, started }
    }

    /// Whether a person at a terminal can answer a question.
    pub(crate) fn is_interactive(&self) -> bool {
        use std::io::IsTerminal as _;
        !self.out.is_json() && std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
    }

    /// Asks a question to which the default answer is no.
    pub(crate) fn confirm(&mut self, question: &str) -> std::io::Result<bool> {
        self.ask(&format!("{question} [y/N]"), false)
    }

    /// Asks a question to which the default answer is yes.
    pub(crate) fn confirm_by_default(&mut self, question: &str) -> std::io::Result<bool> {
        self.ask(&format!("{question} [Y/n]"), true)
    }

    /// An empty line is the answer `default`. The end of the input is no.
    fn ask(&mut self, prompt: &str, default: bool) -> std::io::Result<bool> {
        self.out.message(prompt)?;
        let mut answer = String::new();
        let has_answer = std::io::stdin().read_line(&mut answer)? > 0;
        Ok(match answer.trim().to_ascii_lowercase().as_str() {
            "" => has_answer && default,
            word => word == "y" || word == "yes",
        })
    }

    /// A client of the daemon that the command means; see [`Selection::client`].
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        self.selection.client()
    }
}
