use super::imp;
use std::io;
use std::time::Duration;
use tokio::process::{Child, Command};

/// The time that a [`ProcessGroup`] has to exit before it is killed.
pub const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// A child process with its descendants: a process group on Unix, a job object on Windows.
/// Dropping it kills them all. On Unix they also end if this process is killed.
#[derive(Debug)]
pub struct ProcessGroup(Option<imp::GroupHandle>);

impl ProcessGroup {
    /// Starts `command` in a new group, which Ctrl-C in the terminal doesn't reach.
    /// Panics outside a tokio runtime.
    pub fn spawn(command: &mut Command) -> io::Result<(Child, Self)> {
        imp::GroupHandle::prepare(command.as_std_mut());
        let child = command.kill_on_drop(true).spawn()?;
        let group = child.id().map(imp::GroupHandle::of).transpose()?;
        Ok((child, ProcessGroup(group)))
    }

    /// Asks all processes to exit (`SIGTERM`), waits for up to 5 s, and kills the rest. `leader` is the
    /// child from [`Self::spawn`]. Windows can't ask, and kills at once.
    pub async fn terminate(mut self, mut leader: Child) {
        if let Some(group) = &mut self.0 {
            let _ = tokio::time::timeout(EXIT_TIMEOUT, group.terminate(&mut leader)).await;
        }
    }

    /// Whether the system has stopped the group for using the terminal, which belongs to another group.
    pub fn waits_for_terminal(&self) -> bool {
        self.0.as_ref().is_some_and(imp::GroupHandle::waits_for_terminal)
    }

    /// Lets the group's remaining processes run on.
    pub fn release(mut self) {
        self.0 = None;
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(group) = &self.0 {
            group.kill();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::shell;
    use std::process::Stdio;
    use tokio::io::AsyncReadExt as _;

    #[tokio::test]
    async fn dropping_a_group_kills_the_descendants() {
        // The inner shell prints, and then waits for input that never comes.
        let script = match cfg!(windows) {
            true => r#"cmd /D /C "echo started& set /p line=" & exit 1"#,
            false => "sh -c 'echo started; read line'; exit 1",
        };
        let mut command = Command::from(shell(script));
        let (mut child, group) =
            ProcessGroup::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped())).unwrap();
        let _stdin = child.stdin.take();
        let mut stdout = child.stdout.take().unwrap();
        assert_eq!(stdout.read_u8().await.unwrap(), b's');
        drop(group);
        // The pipe ends only when both shells have exited.
        stdout.read_to_end(&mut Vec::new()).await.unwrap();
        assert!(!child.wait().await.unwrap().success());
    }

    #[tokio::test]
    #[cfg(unix)]
    async fn terminating_a_group_lets_a_descendant_clean_up() {
        let inner = "trap 'sleep 0.2; echo cleaned; exit' TERM; echo; while :; do sleep 0.05; done";
        let mut command = Command::from(shell(r#"sh -c "$INNER"; exit 1"#));
        command.env("INNER", inner).stdout(Stdio::piped()).stderr(Stdio::null());
        let (mut child, group) = ProcessGroup::spawn(&mut command).unwrap();
        let mut stdout = child.stdout.take().unwrap();
        assert_eq!(stdout.read_u8().await.unwrap(), b'\n');
        group.terminate(child).await;
        let mut rest = String::new();
        stdout.read_to_string(&mut rest).await.unwrap();
        assert_eq!(rest, "cleaned\n");
    }
}
