//! The encoding of a [`Statement`]: its fields in order, with the DNS name as one more entry of the address list. So the name
//! costs no byte in the records of the many members that have none.

use super::Statement;
use chinwag_base::address::Transport;
use chinwag_base::{Address, HostAddress};
use core::net::SocketAddr;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Serialize, Deserialize)]
enum Endpoint {
    Tcp(SocketAddr),
    Quic(SocketAddr),
    Host(Box<HostAddress>),
}

impl Serialize for Statement {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        let Statement {
            overlay,
            id,
            generation,
            incarnation,
            state,
            name,
            addresses,
            host,
            tags,
            stall_mean_ms,
            protocols,
        } = self;
        let addresses = addresses.iter().map(|address| match address.transport {
            Transport::Tcp => Endpoint::Tcp(address.socket),
            Transport::Quic => Endpoint::Quic(address.socket),
        });
        let endpoints: Vec<Endpoint> =
            addresses.chain(host.clone().map(|host| Endpoint::Host(host.into()))).collect();
        (overlay, id, generation, incarnation, state, name, endpoints, tags, stall_mean_ms, protocols)
            .serialize(s)
    }
}

impl<'de> Deserialize<'de> for Statement {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let (overlay, id, generation, incarnation, state, name, endpoints, tags, stall_mean_ms, protocols) =
            Deserialize::deserialize(d)?;
        let (addresses, host) = split(endpoints).ok_or_else(|| D::Error::custom("more than one DNS name"))?;
        Ok(Statement {
            overlay,
            id,
            generation,
            incarnation,
            state,
            name,
            addresses,
            host,
            tags,
            stall_mean_ms,
            protocols,
        })
    }
}

/// The addresses and the name; `None` if there are several names.
fn split(endpoints: Vec<Endpoint>) -> Option<(Vec<Address>, Option<HostAddress>)> {
    let (mut addresses, mut host) = (Vec::with_capacity(endpoints.len()), None);
    for endpoint in endpoints {
        match endpoint {
            Endpoint::Tcp(socket) => addresses.push(Address::new(Transport::Tcp, socket)),
            Endpoint::Quic(socket) => addresses.push(Address::new(Transport::Quic, socket)),
            Endpoint::Host(_) if host.is_some() => return None,
            Endpoint::Host(first) => host = Some(*first),
        }
    }
    Some((addresses, host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_dns_name_is_refused() {
        let host = || Endpoint::Host(HostAddress { name: "home".parse().unwrap(), port: 1 }.into());
        assert!(split(vec![host()]).is_some());
        assert!(split(vec![host(), host()]).is_none());
    }
}
