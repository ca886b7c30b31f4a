//! Checks that the addresses in the settings can be bound, before a change or a restart relies on them.

use super::{Config, Listen};
use chinwag_api::{Failure, Kind};
use chinwag_base::Address;
use chinwag_base::address::Transport;
use chinwag_os::net::{check_tcp_port_free, is_port_taken};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};

impl Config {
    /// Binds each address of `listen`, `open`, `http` and `dns` for a moment. `own_ports` are those that the running daemon would free.
    ///
    /// # Errors
    /// The first address that can't be bound, with its setting and the reason.
    pub fn check_addresses(&self, own_ports: &[u16]) -> Result<(), Failure> {
        for (setting, Address { transport, socket }) in self.required_addresses() {
            let bound = match transport {
                Transport::Quic => UdpSocket::bind(socket).map(drop),
                Transport::Tcp => check_tcp_port_free(socket),
            };
            let Err(error) = bound else { continue };
            let (ip, port) = (socket.ip(), socket.port());
            let why = match error.kind() {
                io::ErrorKind::AddrNotAvailable => format!("this machine does not have the address {ip}"),
                _ if is_port_taken(&error) && own_ports.contains(&port) => continue,
                io::ErrorKind::PermissionDenied => format!("this user may not use port {port}"),
                _ if is_port_taken(&error) => format!("port {port} is taken by another program"),
                _ => error.to_string(),
            };
            return Err(
                Failure::new(Kind::Taken, format!("cannot listen on {socket} (`{setting}`)")).because(why)
            );
        }
        Ok(())
    }

    /// The ports that the settings name.
    pub(crate) fn ports(&self) -> impl Iterator<Item = u16> {
        self.required_addresses().map(|(_, address)| address.socket.port())
    }

    /// The addresses without which the daemon doesn't start, each with its setting. It does without QUIC beside TCP.
    fn required_addresses(&self) -> impl Iterator<Item = (&'static str, Address)> {
        let address = |listen: &Listen| match *listen {
            Listen::Port(port) => {
                Address::new(Transport::Tcp, SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)))
            }
            Listen::Socket(socket) => Address::new(Transport::Tcp, socket),
            Listen::Multiaddr(address) => address,
        };
        let listen = self.listen.iter().map(move |listen| ("listen", address(listen)));
        let open = self.open.iter().map(move |listen| ("open", address(listen)));
        let servers = [("http", self.http), ("dns", self.dns)].into_iter();
        let servers =
            servers.filter_map(|(setting, at)| Some((setting, Address::new(Transport::Tcp, at?.socket()))));
        listen.chain(open).chain(servers)
    }
}

#[cfg(test)]
mod tests {
    use super::super::args::defaults;
    use super::*;

    #[test]
    fn a_taken_port_is_refused_unless_the_daemon_itself_has_it() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = listener.local_addr().unwrap();
        let config = Config { open: vec![Listen::Socket(taken)], ..defaults() };
        let error = config.check_addresses(&[]).unwrap_err().to_string();
        assert!(error.contains("`open`") && error.contains("is taken"), "{error}");
        assert_eq!(config.check_addresses(&[taken.port()]), Ok(()));
    }
}
