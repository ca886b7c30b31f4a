//! A named pipe, whose name is in a private file at the socket's path.
//!
//! All users share one namespace of pipes, so the name is random: another user can't take it first. The
//! pipe's access control list admits only the daemon's user. After a crash another user could create a pipe
//! of the same name, so a client checks the pipe's owner before it sends a byte.

#![allow(unsafe_code, reason = "calls of the Windows API")]

use crate::windows::{check, has_code, wide};
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use windows_sys::Win32::Foundation::ERROR_SEM_TIMEOUT;
use windows_sys::Win32::System::Pipes::WaitNamedPipeW;

/// The limit of any path.
pub(super) const PATH_BYTES_MAX: usize = 32_767;

const NAME_PREFIX: &str = r"\\.\pipe\chinwag-";
/// The prefix is followed by 128 random bits.
const NAME_DIGITS: usize = 32;

/// Reads the pipe's name. Other content counts as a socket without a listener, so the file can't direct a
/// client to another path.
fn read_name(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take((NAME_PREFIX.len() + NAME_DIGITS + 1) as u64).read_to_end(&mut bytes)?;
    let is_random =
        |digits: &str| digits.len() == NAME_DIGITS && digits.bytes().all(|b| b.is_ascii_hexdigit());
    let name =
        String::from_utf8(bytes).ok().filter(|name| name.strip_prefix(NAME_PREFIX).is_some_and(is_random));
    name.ok_or_else(|| io::ErrorKind::ConnectionRefused.into())
}

pub(super) fn is_listening(path: &Path) -> bool {
    let Ok(name) = read_name(path).and_then(wide) else { return false };
    // SAFETY: `name` ends with a zero.
    let waited = check(unsafe { WaitNamedPipeW(name.as_ptr(), 1) });
    // A timeout means that the pipe exists and is busy.
    waited.err().is_none_or(|error| has_code(&error, &[ERROR_SEM_TIMEOUT]))
}

/// The socket operations that need tokio.
#[cfg(feature = "tokio")]
pub(super) mod runtime {
    use super::{NAME_DIGITS, NAME_PREFIX, read_name};
    use crate::User;
    use crate::fs::private_options;
    use crate::windows::{Security, has_code, with_dacl};
    use std::fmt::Debug;
    use std::fs::File;
    use std::io::{self, Write as _};
    use std::path::{Path, PathBuf};
    use std::time::Duration;
    use tokio::io::{AsyncRead, AsyncWrite};
    use tokio::net::windows::named_pipe::{ClientOptions, NamedPipeServer, ServerOptions};
    use tokio::sync::Mutex;
    use windows_sys::Win32::Foundation::ERROR_PIPE_BUSY;

    /// The delay before a client tries a busy pipe again.
    const BUSY_DELAY: Duration = Duration::from_millis(2);

    /// Either end of a pipe.
    pub(crate) trait PipeEnd: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin {}

    impl<T: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin> PipeEnd for T {}

    pub(crate) type Stream = Box<dyn PipeEnd>;

    #[derive(Debug)]
    pub(crate) struct Listener {
        path: PathBuf,
        name: String,
        /// The instance of the pipe that the next client connects to. Each instance serves one client.
        next: Mutex<NamedPipeServer>,
    }

    impl Drop for Listener {
        /// Empties the file. While connections remain the pipe exists and is busy,
        /// so new clients would wait for it.
        fn drop(&mut self) {
            if read_name(&self.path).is_ok_and(|name| name == self.name) {
                let _ = File::options().write(true).truncate(true).open(&self.path);
            }
        }
    }

    fn create_instance(name: &str, is_first: bool) -> io::Result<NamedPipeServer> {
        let mut options = ServerOptions::new();
        options.first_pipe_instance(is_first).reject_remote_clients(true);
        with_dacl("(A;;FA;;;USER)", |attributes| {
            let attributes = std::ptr::from_mut(attributes).cast();
            // SAFETY: The attributes and their descriptor are valid during this closure.
            unsafe { options.create_with_security_attributes_raw(name, attributes) }
        })
    }

    pub(crate) fn bind(path: &Path) -> io::Result<Listener> {
        let name = format!("{NAME_PREFIX}{:0NAME_DIGITS$x}", rand::random::<u128>());
        let next = Mutex::new(create_instance(&name, true)?);
        private_options().write(true).create_new(true).open(path)?.write_all(name.as_bytes())?;
        Ok(Listener { path: path.to_owned(), name, next })
    }

    pub(crate) async fn accept(listener: &Listener) -> io::Result<Stream> {
        let mut next = listener.next.lock().await;
        let connected = next.connect().await;
        let instance = std::mem::replace(&mut *next, create_instance(&listener.name, false)?);
        connected?;
        Ok(Box::new(instance))
    }

    pub(crate) async fn connect(path: &Path) -> io::Result<Stream> {
        let pipe = loop {
            // These options don't let the server act as the client's user.
            match ClientOptions::new().open(read_name(path)?) {
                Ok(pipe) => break pipe,
                Err(error) if has_code(&error, &[ERROR_PIPE_BUSY]) => tokio::time::sleep(BUSY_DELAY).await,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    return Err(io::ErrorKind::ConnectionRefused.into());
                }
                Err(error) => return Err(error),
            }
        };
        let owner = User::from_sid(Security::of(&pipe)?.owner);
        if owner != User::current() {
            let why = format!("the pipe belongs to user {owner}");
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        Ok(Box::new(pipe))
    }

    /// The kernel has checked a client against the pipe's list, and [`connect`] has checked the server.
    pub(crate) fn peer_user(_: &Stream) -> io::Result<User> {
        Ok(User::current())
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[tokio::test]
        async fn the_pipe_admits_only_its_user() {
            let dir = tempfile::tempdir().unwrap();
            let listener = bind(&dir.path().join("api.sock")).unwrap();
            let security = Security::of(&ClientOptions::new().open(&listener.name).unwrap()).unwrap();
            let admitted: Vec<_> = security.allowed.iter().map(|(sid, _)| sid).collect();
            assert_eq!(security.owner, User::current().sid());
            assert_eq!(admitted, [User::current().sid()]);
        }

        #[tokio::test]
        async fn a_client_refuses_the_pipe_of_another_owner() {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("api.sock");
            let name = format!("{NAME_PREFIX}{:032x}", rand::random::<u128>());
            std::fs::write(&path, &name).unwrap();
            // Without attributes, the pipe of an elevated process belongs to a group.
            // A test can't use another account.
            let server = ServerOptions::new().create(&name).unwrap();
            let is_own = Security::of(&server).unwrap().owner == User::current().sid();
            let error = connect(&path).await.err().map(|error| error.kind());
            assert_eq!(error, (!is_own).then_some(io::ErrorKind::PermissionDenied));
        }

        #[tokio::test]
        async fn a_file_that_names_another_path_is_refused() {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("api.sock");
            std::fs::write(&path, r"\\server\pipe\chinwag").unwrap();
            assert_eq!(connect(&path).await.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        }
    }
}
