//! The socket through which commands in other terminals control a running lab.
//!
//! Each lab listens on `PID.lab` in the runtime directory, which is private to its user. A connection carries
//! one line of JSON in each direction: an optional [`LabAction`], and then the lab's state or a failure.

use super::STEP_TIMEOUT;
use crate::web::{LabAction, LabControl, LabState};
use chinwag_api::runtime::{ENTRIES_MAX, Runtime};
use chinwag_api::{Failure, Kind};
use chinwag_os::socket::{LocalListener, LocalStream, is_listening};
use futures::StreamExt as _;
use futures::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::task::JoinHandle;
use tokio::time::timeout;

const EXTENSION: &str = "lab";
/// The longest message. The state of the largest lab has a path for each of its 64 daemons.
const MESSAGE_BYTES_MAX: u64 = 1024 * 1024;
/// The most requests that a lab serves at once; further clients wait.
const CONNECTIONS_MAX: usize = 16;
/// The pause after a failure to accept. The usual reason is that too many files are open.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(500);
/// The timeout for a lab's state. A lab that was suspended with Ctrl-Z delays each search by this much.
const STATE_TIMEOUT: Duration = Duration::from_secs(10);

/// The lab's end of the socket. Dropping it removes the socket.
pub(super) struct LabSocket {
    path: PathBuf,
    server: JoinHandle<()>,
}

impl LabSocket {
    pub(super) fn serve(runtime: &Runtime, lab: impl LabControl) -> Result<Self, Failure> {
        let path = runtime.path().join(format!("{}.{EXTENSION}", std::process::id()));
        // A killed lab with the same process id may have left its socket.
        if !is_listening(&path) {
            let _ = fs::remove_file(&path);
        }
        let listener = LocalListener::bind(&path).map_err(|error| {
            Failure::new(Kind::Permission, format!("cannot listen on {}", path.display()))
                .because(error.to_string())
        })?;
        let connections = futures::stream::unfold(listener, accept);
        let server =
            connections.for_each_concurrent(CONNECTIONS_MAX, move |stream| answer(stream, lab.clone()));
        Ok(LabSocket { path, server: tokio::spawn(server) })
    }
}

impl Drop for LabSocket {
    fn drop(&mut self) {
        self.server.abort();
        // Clients skip a socket without a listener, so a failure does no harm.
        let _ = fs::remove_file(&self.path);
    }
}

async fn accept(listener: LocalListener) -> Option<(LocalStream, LocalListener)> {
    loop {
        match listener.accept().await {
            Ok(stream) => return Some((stream, listener)),
            Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

async fn answer(mut stream: LocalStream, lab: impl LabControl) {
    let Ok(Ok(action)) = timeout(STEP_TIMEOUT, receive::<Option<LabAction>>(&mut stream)).await else {
        return;
    };
    let reply = async {
        if let Some(action) = action {
            lab.perform(action).await?;
        }
        lab.state().await
    };
    let reply = reply.await;
    // An error means that the client has exited.
    let _ = timeout(STEP_TIMEOUT, send(&mut stream, &reply)).await;
}

/// A client's end of the socket, and the state that the lab had when it was found.
pub(crate) struct RunningLab {
    socket: PathBuf,
    state: LabState,
}

impl RunningLab {
    /// Finds the labs of this user that answer. Fails if there are labs, and none of them answers.
    pub(crate) async fn list(runtime: &Runtime) -> Result<Vec<Self>, Failure> {
        let mut labs = Vec::new();
        let mut last_failure = None;
        for found in join_all(listening_sockets(runtime)?.into_iter().map(Self::at)).await {
            match found {
                Ok(lab) => labs.push(lab),
                Err(failure) => last_failure = Some(failure),
            }
        }
        match last_failure {
            Some(failure) if labs.is_empty() => Err(failure),
            _ => Ok(labs),
        }
    }

    async fn at(socket: PathBuf) -> Result<Self, Failure> {
        let state = call(&socket, None, STATE_TIMEOUT).await?;
        Ok(RunningLab { socket, state })
    }

    pub(crate) fn state(&self) -> &LabState {
        &self.state
    }

    pub(crate) fn has_member(&self, name: &str) -> bool {
        self.state.members.iter().any(|member| member.name == name)
    }

    /// Performs an action, and returns the state after it.
    pub(crate) async fn perform(&self, action: LabAction) -> Result<LabState, Failure> {
        call(&self.socket, Some(action), STEP_TIMEOUT).await
    }
}

/// The sockets of this user's labs.
pub(super) fn listening_sockets(runtime: &Runtime) -> Result<Vec<PathBuf>, Failure> {
    runtime.check()?;
    let files = fs::read_dir(runtime.path()).into_iter().flatten().flatten().map(|file| file.path());
    let sockets =
        files.filter(|path| path.extension().is_some_and(|it| it == EXTENSION) && is_listening(path));
    Ok(sockets.take(ENTRIES_MAX).collect())
}

async fn call(socket: &Path, action: Option<LabAction>, limit: Duration) -> Result<LabState, Failure> {
    let exchange = async {
        let mut stream = LocalStream::connect(socket).await?;
        send(&mut stream, &action).await?;
        receive(&mut stream).await
    };
    match timeout(limit, exchange).await {
        Ok(Ok(reply)) => reply,
        Ok(Err(error)) => {
            Err(Failure::new(Kind::Gone, "the lab ended before it answered").because(error.to_string()))
        }
        Err(_) => {
            let what = format!("the lab did not answer within {} s", limit.as_secs());
            Err(Failure::new(Kind::Timeout, what).because("it may be suspended, for example by Ctrl-Z"))
        }
    }
}

async fn send(stream: &mut LocalStream, message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    stream.write_all(&line).await
}

async fn receive<T: DeserializeOwned>(stream: &mut LocalStream) -> io::Result<T> {
    let mut line = String::new();
    BufReader::new(stream.take(MESSAGE_BYTES_MAX)).read_line(&mut line).await?;
    Ok(serde_json::from_str(&line)?)
}
