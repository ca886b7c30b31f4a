use super::imp;
use std::io;
use tokio::process::{Child, Command};

/// A child process with its descendants: a process group on Unix, a job object on Windows.
/// Dropping it kills them all.
#[derive(Debug)]
pub struct ProcessGroup(Option<imp::Group>);

impl ProcessGroup {
    /// Starts `command` in a new group, which Ctrl-C in the terminal doesn't reach.
    /// Panics outside a tokio runtime.
    pub fn spawn(command: &mut Command) -> io::Result<(Child, Self)> {
        imp::Group::prepare(command.as_std_mut());
        let child = command.kill_on_drop(true).spawn()?;
        let group = child.id().map(imp::Group::of).transpose()?;
        Ok((child, ProcessGroup(group)))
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
}
