//! A transport whose only dial returns a stream that is open already. libp2p applies Noise and Yamux only to
//! transports.

use futures::future::{Ready, ready};
use libp2p::core::muxing::SubstreamBox;
use libp2p::core::transport::{DialOpts, ListenerId, TransportError, TransportEvent};
use libp2p::{Multiaddr, Transport};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

pub(super) struct SingleStream(pub(super) Option<SubstreamBox>);

impl Transport for SingleStream {
    type Output = SubstreamBox;
    type Error = io::Error;
    type ListenerUpgrade = Ready<io::Result<SubstreamBox>>;
    type Dial = Ready<io::Result<SubstreamBox>>;

    fn listen_on(&mut self, _: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        Err(TransportError::MultiaddrNotSupported(address))
    }

    fn remove_listener(&mut self, _: ListenerId) -> bool {
        false
    }

    fn dial(&mut self, _: Multiaddr, _: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        Ok(ready(self.0.take().ok_or(io::ErrorKind::NotConnected.into())))
    }

    fn poll(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Poll::Pending
    }
}
