//! The machine on which the figures were measured.

use crate::cost;
use serde::Serialize;
use std::fs;

/// The machine, and its load when the measurement began.
#[derive(Debug, Clone, Serialize)]
pub struct Machine {
    /// Processors available to this process.
    pub cores: usize,
    /// The processors' model name.
    pub cpu: String,
    /// The kernel's release.
    pub kernel: String,
    /// Average number of runnable processes in the last minute. Above zero, other processes were working too.
    pub load_1m: f64,
    /// Whether the program was compiled with optimisation; otherwise the figures are meaningless.
    pub optimised: bool,
}

impl Machine {
    /// This machine, now.
    pub fn here() -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let cpuinfo = read("/proc/cpuinfo");
        let model = cpuinfo.lines().find(|line| line.starts_with("model name"));
        let model = model.and_then(|line| line.split_once(':')).map_or("unknown", |(_, model)| model.trim());
        let load = read("/proc/loadavg");
        Machine {
            cores: cost::cores(),
            cpu: model.to_owned(),
            kernel: rustix::system::uname().release().to_string_lossy().into_owned(),
            load_1m: load.split_whitespace().next().and_then(|load| load.parse().ok()).unwrap_or(0.0),
            optimised: !cfg!(debug_assertions),
        }
    }

    /// A description in one line.
    pub fn line(&self) -> String {
        let Machine { cores, cpu, kernel, load_1m, optimised } = self;
        let debug = if *optimised { "" } else { "; NOT OPTIMISED, use --release" };
        format!("{cores} x {cpu}, Linux {kernel}, load {load_1m:.1} at the start{debug}")
    }
}
