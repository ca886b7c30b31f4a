//! Port mappings at the default gateway, by PCP (RFC 6887) or NAT-PMP (RFC 6886).
//!
//! Each answer of the router is one small datagram. UPnP is left out on purpose: its answers are XML
//! documents from any machine on the network, and 30 kB of them can take 400 MB to parse.

use chinwag_base::Address;
use chinwag_base::address::Transport;
use crab_nat::{
    InternetProtocol, MappingFailure, PortMapping, PortMappingOptions, PortMappingType, TimeoutConfig,
    natpmp, pcp,
};
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU16;
use std::time::Duration;

/// The lifetime requested for a port mapping (RFC 6886, section 3.3).
/// A killed daemon's mapping expires after this time.
const LIFETIME_S: u32 = 7_200;
/// Retransmission of PCP and NAT-PMP requests: three datagrams within two seconds.
const RETRIES: TimeoutConfig =
    TimeoutConfig { initial_timeout: Duration::from_millis(250), max_retries: 2, max_retry_timeout: None };

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Whether a failed request shows that the router speaks PCP or NAT-PMP. Most routers ignore both.
pub(super) fn is_offered(error: &Error) -> bool {
    use MappingFailure::{NatPmp, Pcp};
    !matches!(
        error.downcast_ref(),
        Some(Pcp(pcp::Failure::Socket(_) | pcp::Failure::Timeout))
            | Some(NatPmp(
                natpmp::Failure::Socket(_)
                    | natpmp::Failure::Timeout
                    | natpmp::Failure::UnsupportedVersion(_)
            ))
    )
}

/// One port that the router forwards.
pub(super) struct MappedPort {
    internal: Address,
    external: SocketAddr,
    mapping: PortMapping,
}

impl MappedPort {
    /// Asks `router` to forward a port to `internal`, preferably from the same external port number.
    /// It uses PCP, or NAT-PMP if the router answers that it knows only that.
    pub(super) async fn request(router: Ipv4Addr, internal: Address) -> Result<Self, Error> {
        let port = NonZeroU16::try_from(internal.socket.port())?;
        let protocol = match internal.transport {
            Transport::Tcp => InternetProtocol::Tcp,
            Transport::Quic => InternetProtocol::Udp,
        };
        let options = PortMappingOptions {
            external_port: Some(port),
            lifetime_seconds: Some(LIFETIME_S),
            timeout_config: Some(RETRIES),
        };
        let mapping = PortMapping::new(router.into(), internal.socket.ip(), protocol, port, options).await?;
        Ok(MappedPort { internal, external: external_socket_of(&mapping).await?, mapping })
    }

    /// Renews the mapping. The external address may change.
    pub(super) async fn renew(&mut self) -> Result<(), Error> {
        self.mapping.renew().await?;
        self.external = external_socket_of(&self.mapping).await?;
        Ok(())
    }

    /// Deletes the mapping at the router. If that fails, the mapping expires at the end of its lifetime.
    pub(super) async fn delete(self) {
        let _expires = self.mapping.try_drop().await;
    }

    pub(super) fn internal(&self) -> Address {
        self.internal
    }

    pub(super) fn external(&self) -> Address {
        Address::new(self.internal.transport, self.external)
    }

    /// The lifetime that the router has granted.
    pub(super) fn lifetime(&self) -> Duration {
        Duration::from_secs(self.mapping.lifetime().into())
    }

    pub(super) fn protocol(&self) -> &'static str {
        match self.mapping.mapping_type() {
            PortMappingType::Pcp { .. } => "PCP",
            PortMappingType::NatPmp => "NAT-PMP",
        }
    }
}

async fn external_socket_of(mapping: &PortMapping) -> Result<SocketAddr, Error> {
    let ip = match mapping.mapping_type() {
        PortMappingType::Pcp { external_ip, .. } => external_ip.to_canonical(),
        PortMappingType::NatPmp => natpmp::external_address(mapping.gateway(), Some(RETRIES)).await?.into(),
    };
    Ok(SocketAddr::new(ip, mapping.external_port().get()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::IpAddr;
    use tokio::net::UdpSocket;

    /// Answers a PCP request (RFC 6887, section 11.1) with port 443 of 203.0.113.1. Returns the requested
    /// lifetime in seconds.
    async fn answer_pcp(router: &UdpSocket) -> u32 {
        let mut request = [0; 1_100];
        let (_, client) = router.recv_from(&mut request).await.unwrap();
        let lifetime = &request[4..8];
        let ip = Ipv4Addr::new(203, 0, 113, 1).to_ipv6_mapped().octets();
        let reply = [&[2, 0x81, 0, 0][..], lifetime, &[0; 16], &request[24..42], &443_u16.to_be_bytes(), &ip];
        router.send_to(&reply.concat(), client).await.unwrap();
        u32::from_be_bytes(lifetime.try_into().unwrap())
    }

    #[tokio::test]
    async fn a_port_is_mapped_renewed_and_deleted_by_pcp() {
        let router = UdpSocket::bind((Ipv4Addr::LOCALHOST, 5351)).await.unwrap();
        let internal = Address::new(Transport::Quic, (Ipv4Addr::LOCALHOST, 7171).into());
        let (mapped, lifetime) =
            tokio::join!(MappedPort::request(Ipv4Addr::LOCALHOST, internal), answer_pcp(&router));
        let mut mapped = mapped.unwrap();
        assert_eq!((mapped.protocol(), lifetime), ("PCP", LIFETIME_S));
        assert_eq!(mapped.external().socket, SocketAddr::new(IpAddr::from([203, 0, 113, 1]), 443));
        let (renewed, lifetime) = tokio::join!(mapped.renew(), answer_pcp(&router));
        assert!(renewed.is_ok() && lifetime == LIFETIME_S);
        assert_eq!(tokio::join!(mapped.delete(), answer_pcp(&router)).1, 0);
    }
}
