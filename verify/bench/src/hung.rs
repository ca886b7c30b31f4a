//! Members that hang.
//!
//! A member that will hang runs in a process of its own: this program, with [`MEMBER`] as its first argument.
//! It joins like the others and is then stopped by `SIGSTOP`. From then on its kernel still acknowledges
//! packets and its connections stay open, but the process doesn't answer. This is the most expensive fault
//! for a distributed system, because only silence distinguishes it from slowness.

use crate::{embedded, kad};
use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::ffi::OsString;
use std::io::Write as _;
use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::path::Path;
use std::process::Stdio;
use std::str::FromStr;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

/// The argument that starts the program as a member.
pub const MEMBER: &str = "__member";
/// Printed by a member that has joined.
const READY_LINE: &str = "ready";
/// Time limit for each line that a member process prints in answer.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The number of hung members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hung {
    /// An absolute number of members.
    Count(usize),
    /// A percentage of all members, rounded up.
    Percent(usize),
}

impl Hung {
    /// How many of `nodes` members hang.
    pub fn of(self, nodes: usize) -> usize {
        match self {
            Hung::Count(count) => count,
            Hung::Percent(percent) => (nodes * percent).div_ceil(100),
        }
    }
}

impl FromStr for Hung {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let number = |digits: &str| {
            digits
                .parse::<usize>()
                .map_err(|_| "expected a number such as 1, or a share such as 10%".to_owned())
        };
        match text.strip_suffix('%') {
            Some(percent) => number(percent).map(Hung::Percent),
            None => number(text).map(Hung::Count),
        }
    }
}

/// A member in its own process, which ends when this is dropped.
#[derive(Debug)]
pub struct Member {
    child: Child,
    stdin: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Member {
    /// Starts a Kademlia node in a child process, and returns it with its id and address.
    pub async fn kad(ip: IpAddr, replication: NonZeroUsize) -> Result<(Self, kad::Contact)> {
        let mut member =
            Member::spawn(&["kad".into(), ip.to_string().into(), replication.to_string().into()])?;
        let (peer, address): (String, String) = serde_json::from_str(&member.read_line().await?)?;
        Ok((member, (peer.parse()?, address.parse()?)))
    }

    /// Sends a Kademlia node the contacts of all others, and waits until it has bootstrapped.
    pub async fn bootstrap(&mut self, contacts: &[kad::Contact]) -> Result<()> {
        let contacts: Vec<_> = contacts.iter().map(|(id, at)| (id.to_string(), at.to_string())).collect();
        let line = serde_json::to_string(&contacts)? + "\n";
        self.stdin.write_all(line.as_bytes()).await.context("the member has ended")?;
        self.ready().await
    }

    /// Starts a chinwag daemon in a child process, and waits until it has joined.
    pub async fn ours(ip: IpAddr, data: &Path, name: &str, invite: &str) -> Result<Self> {
        let ip = ip.to_string();
        let mut member =
            Member::spawn(&["chinwag".into(), ip.into(), data.into(), name.into(), invite.into()])?;
        member.ready().await?;
        Ok(member)
    }

    fn spawn(args: &[OsString]) -> Result<Self> {
        let program = std::env::current_exe().context("cannot tell which program this is")?;
        let mut command = Command::new(program);
        command.arg(MEMBER).args(args).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().context("cannot start a member")?;
        let stdin = child.stdin.take();
        let stdout = child.stdout.take();
        let (Some(stdin), Some(stdout)) = (stdin, stdout) else { bail!("a member has no pipes") };
        Ok(Member { child, stdin, output: BufReader::new(stdout).lines() })
    }

    async fn read_line(&mut self) -> Result<String> {
        let line = timeout(TIMEOUT, self.output.next_line()).await.context("a member does not answer")??;
        line.context("a member ended before it belonged")
    }

    async fn ready(&mut self) -> Result<()> {
        let output = self.read_line().await?;
        ensure!(output == READY_LINE, "unexpected output of a member: {output:?}");
        Ok(())
    }

    /// Stops the process; its peers aren't notified.
    pub fn hang(&self) -> Result<()> {
        let pid = self.child.id().and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
        kill_process(pid.context("the member has ended")?, Signal::STOP).context("cannot stop a member")
    }
}

/// The main function of a member process, whose first argument is [`MEMBER`].
/// It ends when its standard input closes.
pub async fn member(args: &[String]) -> Result<()> {
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["kad", ip, replication] => {
            let node = kad::Node::start(ip.parse()?, replication.parse()?).await?;
            let (peer, address) = &node.contact;
            print_line(&serde_json::to_string(&(peer.to_string(), address.to_string()))?)?;
            let line = read_stdin_line().await?.context("standard input ended before the list of members")?;
            let others: Vec<(String, String)> = serde_json::from_str(&line)?;
            let others =
                others.iter().map(|(id, at)| Ok((id.parse()?, at.parse()?))).collect::<Result<_>>()?;
            node.bootstrap(others).await.map_err(anyhow::Error::msg)?;
            run_until_stdin_closes().await
        }
        ["chinwag", ip, data, name, invite] => {
            let daemon = embedded::join(ip.parse()?, Path::new(data), name, invite).await?;
            let result = run_until_stdin_closes().await;
            daemon.stop().await;
            result
        }
        _ => bail!("a member needs other arguments"),
    }
}

async fn run_until_stdin_closes() -> Result<()> {
    print_line(READY_LINE)?;
    while read_stdin_line().await?.is_some() {}
    Ok(())
}

/// The next line of standard input, or `None` at its end. A separate thread reads it, because it may block.
async fn read_stdin_line() -> Result<Option<String>> {
    let read = || {
        let mut line = String::new();
        std::io::stdin().read_line(&mut line).map(|length| (length > 0).then_some(line))
    };
    Ok(tokio::task::spawn_blocking(read).await??)
}

fn print_line(line: &str) -> Result<()> {
    let mut stdout = std::io::stdout().lock();
    writeln!(stdout, "{line}").and_then(|()| stdout.flush()).context("standard output is closed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentage_of_hung_members_is_rounded_up() {
        assert_eq!("10%".parse::<Hung>().unwrap().of(64), 7);
        assert_eq!("1".parse::<Hung>().unwrap().of(64), 1);
        assert_eq!("0".parse::<Hung>().unwrap().of(64), 0);
        assert!("some".parse::<Hung>().is_err() && "%".parse::<Hung>().is_err());
    }
}
