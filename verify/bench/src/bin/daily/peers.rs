//! What the compared programs need before they start.

use anyhow::{Context as _, Result, ensure};
use std::net::{SocketAddr, TcpListener};
use std::process::Command;

pub const INSTALL_HINT: &str = "try: verify/bench/install-peers DIR, and put DIR/bin first on PATH";

/// The output of `program --version`. Fails with a hint if the program isn't installed.
pub fn version(program: &str) -> Result<String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("cannot run {program}; {INSTALL_HINT}"))?;
    ensure!(output.status.success(), "{program} --version: {}; {INSTALL_HINT}", output.status);
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// `N` lists of `count` free addresses on loopback, all different.
pub fn free_addresses<const N: usize>(count: usize) -> Result<[Vec<SocketAddr>; N]> {
    let mut held = Vec::new();
    let mut lists = [const { Vec::new() }; N];
    for list in &mut lists {
        for _ in 0..count {
            let listener = TcpListener::bind("127.0.0.1:0").context("no port is free")?;
            list.push(listener.local_addr()?);
            held.push(listener);
        }
    }
    Ok(lists)
}
