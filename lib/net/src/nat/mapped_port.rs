//! Port mappings at the default gateway, by PCP (RFC 6887) or NAT-PMP (RFC 6886).
//!
//! Each answer of the router is one small datagram. UPnP is left out on purpose: its answers are XML
//! documents from any machine on the network, and 30 kB of them can take 400 MB to parse.

use chinwag_base::address::Transport;
use chinwag_base::{Address, Digest, Keypair};
use crab_nat::{
    InternetProtocol, MappingFailure, PortMapping, PortMappingOptions, PortMappingType, TimeoutConfig,
    VersionCode, natpmp, pcp,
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
    pub(super) async fn request(
        keypair: &Keypair,
        router: Ipv4Addr,
        internal: Address,
    ) -> Result<Self, Error> {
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

        let request = pcp::BaseMapRequest::new(router.into(), internal.socket.ip(), protocol, port);
        let nonce = nonce(keypair, router, port.get());
        let mapping = match pcp::port_mapping(request, Some(nonce), None, options).await {
            Err(pcp::Failure::UnsupportedVersion(VersionCode::NatPmp)) => {
                let mapped = natpmp::port_mapping(router.into(), protocol, port, options).await;
                mapped.map_err(MappingFailure::from)?
            }
            mapped => mapped.map_err(MappingFailure::from)?,
        };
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

/// The nonce of a PCP mapping. Until the mapping expires, the router refuses requests for its port that have
/// another nonce (RFC 6887, section 11.3). So the nonce must be the same after a dropout of the Wi-Fi or a
/// crash, and other machines must not be able to guess it.
fn nonce(keypair: &Keypair, router: Ipv4Addr, port: u16) -> pcp::Nonce {
    let input = [&keypair.secret()[..], &router.octets(), &port.to_be_bytes()].concat();
    let bits = u128::from_be_bytes(Digest::of("chinwag pcp nonce", &input).to_bytes());
    [bits as u32, (bits >> 32) as u32, (bits >> 64) as u32]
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

    #[test]
    fn the_nonce_depends_on_the_secret_key_the_router_and_the_port() {
        let of = |secret, router, port| {
            nonce(&Keypair::from_secret([secret; 32]), Ipv4Addr::new(192, 168, 1, router), port)
        };
        assert_eq!(of(1, 1, 7171), of(1, 1, 7171));
        assert!(![of(2, 1, 7171), of(1, 2, 7171), of(1, 1, 443)].contains(&of(1, 1, 7171)));
    }

    #[tokio::test]
    async fn a_port_is_mapped_renewed_and_deleted_by_pcp() {
        let router = UdpSocket::bind((Ipv4Addr::LOCALHOST, 5351)).await.unwrap();
        let internal = Address::new(Transport::Quic, (Ipv4Addr::LOCALHOST, 7171).into());
        let keypair = Keypair::from_secret([1; 32]);
        let (mapped, lifetime) =
            tokio::join!(MappedPort::request(&keypair, Ipv4Addr::LOCALHOST, internal), answer_pcp(&router));
        let mut mapped = mapped.unwrap();
        assert_eq!((mapped.protocol(), lifetime), ("PCP", LIFETIME_S));
        assert_eq!(mapped.external().socket, SocketAddr::new(IpAddr::from([203, 0, 113, 1]), 443));
        let (renewed, lifetime) = tokio::join!(mapped.renew(), answer_pcp(&router));
        assert!(renewed.is_ok() && lifetime == LIFETIME_S);
        assert_eq!(tokio::join!(mapped.delete(), answer_pcp(&router)).1, 0);
    }
}
