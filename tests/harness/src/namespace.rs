//! Network namespaces, created and removed with `ip`, which needs root.

use crate::process;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A network namespace without outside connections. It is removed on drop, also after a panic.
#[derive(Debug)]
pub struct Namespace {
    name: String,
}

impl Namespace {
    /// Creates a namespace with a working loopback interface. Its name contains the process id, so that
    /// concurrent runs don't collide.
    pub fn new(purpose: &str) -> Result<Self, String> {
        static NUMBER: AtomicUsize = AtomicUsize::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("cw{}-{number}-{purpose}", std::process::id());
        ip(&["netns", "add", &name])?;
        let namespace = Namespace { name };
        namespace.ip(&["link", "set", "lo", "up"])?;
        Ok(namespace)
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Runs `ip` in this namespace.
    pub fn ip(&self, args: &[&str]) -> Result<(), String> {
        ip(&[&["-n", &self.name], args].concat())
    }

    /// Runs a command in this namespace. Its words are separated by spaces.
    pub fn run(&self, command: &str) -> Result<(), String> {
        ip(&["netns", "exec", &self.name].into_iter().chain(command.split_whitespace()).collect::<Vec<_>>())
    }

    /// Calls `make` on a thread in this namespace.
    /// The sockets and threads that `make` creates stay in the namespace.
    pub fn call_inside<T: Send>(&self, make: impl FnOnce() -> T + Send) -> T {
        use std::os::fd::AsFd;
        let namespace = std::fs::File::open(Path::new("/run/netns").join(&self.name)).unwrap();
        let enter = || rustix::thread::move_into_link_name_space(namespace.as_fd(), None).map(|()| make());
        std::thread::scope(|scope| scope.spawn(enter).join().unwrap().unwrap())
    }

    /// The command prefix that runs a program in this namespace. `ip` execs the program, so the child's
    /// process id is the program's.
    pub fn command_prefix(&self) -> [&str; 4] {
        [ip_program(), "netns", "exec", &self.name]
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        let _ = ip(&["netns", "del", &self.name]);
    }
}

fn ip_program() -> &'static str {
    let places = ["/usr/sbin/ip", "/sbin/ip", "/usr/bin/ip", "/bin/ip"];
    places.into_iter().find(|place| Path::new(place).exists()).unwrap_or("ip")
}

/// Runs `ip` in the current namespace.
pub fn ip(args: &[&str]) -> Result<(), String> {
    let output = process::command(ip_program()).args(args).output().map_err(|e| e.to_string())?;
    match output.status.success() {
        true => Ok(()),
        false => Err(format!("ip {}: {}", args.join(" "), String::from_utf8_lossy(&output.stderr).trim())),
    }
}
