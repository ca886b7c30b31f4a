//! The commands that a lab suggests for a second terminal.

use super::child::Child;
use crate::context::Context;
use chinwag_os::hints;
use std::io;

/// Prints the address of the lab's page, if it has one, and the commands.
pub(super) fn print(context: &mut Context, url: Option<&str>, commands: &[String]) -> io::Result<()> {
    match url {
        Some(url) => {
            context.out.line("Next, in a browser on this machine:")?;
            context.out.line(&format!("  {url}"))?;
            context.out.line("Or in another terminal:")?;
        }
        None => context.out.line("Next, in another terminal:")?,
    }
    if let Some(dir) = context.global.invocation.dir_missing_from_path() {
        context.out.line(&format!("  {}", hints::add_to_path(&dir)))?;
    }
    commands.iter().try_for_each(|command| context.out.line(&format!("  {command}")))
}

/// The commands that show gossip, failure detection, a merge and the DHT.
pub(super) fn at_start(children: &[Child]) -> Vec<String> {
    let first = &children[0];
    let last = &children[children.len() - 1];
    let mut commands = vec![on(first, "set greeting hello")];
    if children.len() > 1 {
        commands.extend([
            format!("chinwag lab cut {}", last.name()),
            on(first, "set greeting bonjour"),
            on(last, "set greeting hola"),
            "chinwag lab heal".to_owned(),
        ]);
    }
    commands.extend([
        on(last, "get greeting --siblings"),
        on(first, "dht put motto hello"),
        on(last, "dht find motto --lookup"),
    ]);
    commands
}

/// The commands that show what the tour has left out: a key's history, a crash and the live view.
pub(super) fn after_tour(children: &[Child]) -> Vec<String> {
    let first = &children[0];
    let last = &children[children.len() - 1];
    vec![
        on(first, "history lunch"),
        hints::kill(last.pid()),
        on(first, &format!("explain {}", last.name())),
        on(last, "up"),
        on(first, "top"),
    ]
}

fn on(child: &Child, command: &str) -> String {
    format!("chinwag -n {} {command}", child.name())
}
