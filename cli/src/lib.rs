//! The command-line program `chinwag`.
//!
//! A command is one file in `commands`. The doc comments of its arguments are its help; its `run` calls a
//! daemon through [`chinwag_api::Client`] and prints through `render::output::Output`. Data goes to standard
//! output and messages to standard error. With `--json`, standard output is one object, and an error is one
//! object on standard error. Text from other members is escaped before it reaches a terminal.
//!
//! # Modules
//! Each module imports only those above it, in its tests too.
//!
//! | module | contents |
//! |---|---|
//! | `fixtures` | values for tests |
//! | `exit` | the ways in which a command ends early |
//! | `duration` | parsers for flags that take a duration |
//! | `nearest` | suggestions for mistyped names |
//! | `daemon` | the only imports of `chinwag-daemon` |
//! | `invocation` | the program's path and flags, for suggested commands |
//! | `backlog` | output that waits for a slow reader |
//! | `render` | output streams, tables, times, values, conclusions |
//! | `namesakes` | the hint about the old identity of a reinstalled machine |
//! | `input` | values and JSON lines from files and standard input |
//! | `destination` | an output file that appears atomically |
//! | `process` | signals, and waiting for a process to end |
//! | `stopped` | the members on this machine whose daemons are not running |
//! | `select` | the choice of the daemon that a command means |
//! | `complete` | shell completion |
//! | `context` | global flags, and the context of a command |
//! | `progress` | progress bars |
//! | `start` | starting and stopping a daemon |
//! | `web` | the web page and its server |
//! | `top` | the terminal dashboard |
//! | `lab` | several daemons on one machine |
//! | `commands` | one file for each command |
//! | `args` | the command line |
//! | `run` | dispatch and exit codes |
//! | `tests` | commands against a fake daemon |

mod args;
mod backlog;
mod commands;
mod complete;
mod context;
mod daemon;
mod destination;
mod duration;
mod exit;
#[cfg(test)]
mod fixtures;
mod input;
mod invocation;
mod lab;
mod namesakes;
mod nearest;
mod process;
mod progress;
mod render;
mod run;
mod select;
mod start;
mod stopped;
#[cfg(test)]
mod tests;
mod top;
mod web;

use args::Cli;
use std::process::ExitCode;
use std::time::Instant;

/// Parses the process's arguments, runs the command, and returns its exit code.
/// `version` is the text of `--version`.
pub fn main(version: &'static str) -> ExitCode {
    args::VERSION.get_or_init(|| version);
    complete::answer(Cli::command_with_grouped_help);
    let started = Instant::now();
    run::run(Cli::from_process(), started)
}
