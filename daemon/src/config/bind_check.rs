//! Checks that the addresses of `listen`, `open`, `http` and `dns` can be bound, and explains why not.

use super::{Config, Listen};
use chinwag_api::runtime::Runtime;
use chinwag_api::{Failure, Kind, Settings};
use chinwag_base::address::Transport;
use chinwag_base::{Address, ErrorSource, copy_io_error};
use chinwag_os::net::{check_tcp_port_free, is_port_taken};
use chinwag_os::process::is_running;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, UdpSocket};

impl Config {
    /// Lists the settings, with the addresses that can't be bound. `own_ports` are those that the running
    /// daemon would free.
    pub fn checked_settings(&self, own_ports: &[u16]) -> Settings {
        let mut listing = self.settings();
        for (setting, listen) in self.addresses() {
            let address = listen.first();
            let is_own = |error: &_| is_port_taken(error) && own_ports.contains(&address.socket.port());
            if let Some(error) = listen.check_free(setting).err().filter(|error| !is_own(error)) {
                let why = self.bind_failure(setting, address, &error).message;
                if !self.saved.contains(setting) {
                    listing.invalid = Some(why.clone());
                }
                listing.unusable.insert(setting.to_owned(), why);
            }
        }
        listing
    }

    /// The addresses that the settings name, each with its setting.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = (&'static str, Listen)> {
        let listen = self.listen.iter().map(|listen| ("listen", *listen));
        let open = self.open.iter().map(|listen| ("open", *listen));
        let servers = [("http", self.http), ("dns", self.dns)].into_iter();
        listen.chain(open).chain(servers.filter_map(|(name, at)| Some((name, Listen::Socket(at?.socket())))))
    }

    /// The error for an address of `setting` that can't be bound.
    /// Names the daemon that has the port, if there is one.
    pub(crate) fn bind_failure(&self, setting: &str, address: Address, error: &io::Error) -> Failure {
        let socket = address.socket;
        let ip = address.socket.ip();
        let port = address.socket.port();
        let holder = self.daemon_at_port(address).unwrap_or_else(|| "another program".to_owned());
        let why = match error.kind() {
            io::ErrorKind::AddrNotAvailable => format!("this machine does not have the address {ip}"),
            io::ErrorKind::PermissionDenied => format!("this user may not use port {port}"),
            _ if is_port_taken(error) => format!("port {port} is taken by {holder}"),
            _ => error.to_string(),
        };
        let hint = if self.saved.contains(setting) {
            format!("chinwag config unset {setting}")
        } else {
            format!("another address: --{setting} IP:PORT, or CHINWAG_{}", setting.to_uppercase())
        };
        Failure::new(Kind::Taken, format!("cannot listen on {socket} (`{setting}`): {why}"))
            .hint(hint)
            .with_source(ErrorSource::new(copy_io_error(error)))
    }

    /// Describes the running daemon that listens on the port of `address`.
    fn daemon_at_port(&self, address: Address) -> Option<String> {
        let is_same_port =
            |at: &Address| at.socket.port() == address.socket.port() && at.transport == address.transport;
        let runtime = Runtime::at(self.runtime_dir.as_ref()?);
        for entry in runtime.entries().ok()? {
            // A killed daemon leaves its entry behind.
            if entry.addresses.iter().any(is_same_port) && is_running(entry.pid) {
                return Some(format!("the daemon \"{}\" (pid {})", entry.name, entry.pid));
            }
        }
        None
    }
}

impl Listen {
    /// The first of the addresses for which this value stands.
    pub(crate) fn first(self) -> Address {
        match self {
            Listen::Port(port) => Address::new(Transport::Tcp, (Ipv4Addr::UNSPECIFIED, port).into()),
            Listen::Socket(socket) => Address::new(Transport::Tcp, socket),
            Listen::Multiaddr(address) => address,
        }
    }

    /// Binds for a moment the sockets that this value of `setting` needs.
    /// `listen` does without QUIC beside TCP.
    pub(crate) fn check_free(self, setting: &str) -> io::Result<()> {
        let Address { transport, socket } = self.first();
        if transport == Transport::Quic {
            return UdpSocket::bind(socket).map(drop);
        }
        check_tcp_port_free(socket)?;
        if matches!((self, setting), (Listen::Socket(_) | Listen::Port(_), "open" | "dns")) {
            UdpSocket::bind(socket)?;
        }
        match self {
            // A machine may have no IPv6.
            Listen::Port(port) => check_tcp_port_free((Ipv6Addr::UNSPECIFIED, port).into())
                .or_else(|error| if is_port_taken(&error) { Err(error) } else { Ok(()) }),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::args::defaults;
    use super::*;

    #[test]
    fn a_port_whose_udp_side_is_taken_is_not_free_for_the_gateway() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        assert!(Listen::Port(socket.local_addr().unwrap().port()).check_free("open").is_err());
    }

    #[test]
    fn a_taken_port_is_refused_unless_the_daemon_itself_has_it() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = listener.local_addr().unwrap();
        let config = Config { open: vec![Listen::Socket(taken)], ..defaults() };
        let error = config.checked_settings(&[]).invalid.unwrap();
        assert!(error.contains("`open`") && error.contains("is taken"), "{error}");
        assert!(config.checked_settings(&[taken.port()]).unusable.is_empty());

        let saved = Config { saved: ["open".to_owned()].into(), ..config }.checked_settings(&[]);
        assert_eq!((saved.invalid, &saved.unusable["open"]), (None, &error), "the daemon would start");
    }
}
