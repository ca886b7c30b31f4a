//! Dials a member at an address that a client has named.
//!
//! A member's greeting shows the overlay's id and the member's grant, and a mistyped address may belong to a
//! stranger. So the daemon connects twice: first with a random key, only to read the key of the peer, and then
//! as a member, if that key is a member's.

use super::version_problem;
use crate::config::{Announce, Listen};
use crate::engine::{Command, Engine, State};
use crate::events::reporter::is_or_was_member;
use crate::ops::overlay::join::format_sockets;
use chinwag_api::{ConnectReply, ConnectRequest, Failure, Kind};
use chinwag_base::address::Transport;
use chinwag_base::{Address, HostAddress, Keypair, MemberState, NodeId};
use chinwag_membership::{Input, Route};
use chinwag_net::dns::{self, LOOKUP_TIMEOUT};
use chinwag_net::{PORT, transport};
use chinwag_os::clock;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Timeout for reading the peer's key.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the member's connection. It outlasts a dead connection to the member's old address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(19);
const DIAL_INTERVAL: Duration = Duration::from_secs(1);
/// Time for the member's newest record to arrive on a new connection.
const RECORD_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// An address as a client has typed it.
#[derive(Debug, PartialEq, Eq)]
enum Target {
    Ip(Vec<Address>),
    Host(HostAddress),
}

/// Returns once the member at the address has answered on a direct connection.
pub(crate) async fn connect(state: &State, request: ConnectRequest) -> Result<ConnectReply, Failure> {
    let engine = state.member_engine().await?;
    engine.require_overlay()?;
    let target = Target::parse(&request.address)?;

    let (id, address) = identify(&target.resolve().await?).await?;
    let name = member_name(&engine, id, address).await?;
    dial(&engine, id, &name, address).await?;

    let host = if let Target::Host(host) = target { Some(host) } else { None };
    let announced = is_announced(&engine, id, address, host).await?;
    Ok(ConnectReply { name, id, address, announced })
}

impl Target {
    fn parse(text: &str) -> Result<Self, Failure> {
        // An invite has the form of a DNS name, and its secret must not reach a resolver.
        if is_invite(text) {
            return Err(Failure::new(Kind::BadRequest, "that is an invite, and not an address")
                .hint("chinwag join TOKEN"));
        }

        let addresses = match (text.parse(), text.parse()) {
            (Ok(Listen::Multiaddr(address)), _) => vec![address],
            (Ok(Listen::Socket(socket)), _) => {
                vec![Address::new(Transport::Tcp, socket), Address::new(Transport::Quic, socket)]
            }
            (_, Ok(Announce::Host(HostAddress { name, port }))) => {
                return Ok(Target::Host(HostAddress { name, port: if port == 0 { PORT } else { port } }));
            }
            _ => Vec::new(),
        };
        if !addresses.iter().any(Address::is_usable) {
            return Err(Failure::new(Kind::BadRequest, "that is no address that can be dialled").because(
                "expected an IP address or a DNS name, such as 192.168.1.20 or home.example.org:7171",
            ));
        }
        Ok(Target::Ip(addresses))
    }

    async fn resolve(&self) -> Result<Vec<Address>, Failure> {
        match self {
            Target::Ip(addresses) => Ok(addresses.clone()),
            Target::Host(host) => dns::resolve(host, LOOKUP_TIMEOUT).await.map_err(|why| {
                Failure::new(Kind::CheckFailed, format!("{} does not resolve", host.name))
                    .because(why.to_string())
                    .hint("name the machine's IP address or DNS name, which `chinwag status -v` shows there")
            }),
        }
    }
}

/// Whether `text` begins like an invite or another code, such as `cw2home-7QX4-M2KD-9ZTA`, even if it is mistyped.
pub(crate) fn is_invite(text: &str) -> bool {
    text.to_ascii_lowercase().starts_with("cw") && !text.contains('.') && text.matches('-').count() >= 3
}

/// Returns the id of the node at one of these addresses, and that address.
async fn identify(addresses: &[Address]) -> Result<(NodeId, Address), Failure> {
    let anonymous = Keypair::from_secret(clock::entropy());
    transport::identify_at(&anonymous, addresses, IDENTIFY_TIMEOUT).await.map_err(|why| {
        Failure::new(Kind::CheckFailed, format!("no daemon answers at {}", format_sockets(addresses)))
            .because(why.to_string())
            .hint("check there that the daemon runs, and its address and port: `chinwag status -v`")
            .hint("if a router or a firewall is in the way, meet at a server: chinwag relay add HOST")
    })
}

/// The name of the node at `address`, if it is another member.
async fn member_name(engine: &Engine, id: NodeId, address: Address) -> Result<String, Failure> {
    let socket = address.socket;
    if id == engine.id() {
        return Err(Failure::new(Kind::BadRequest, format!("{socket} is an address of this daemon"))
            .hint("name the address of another member"));
    }

    let query = engine.query(move |node, names, _| {
        if node.membership().is_member(&id) {
            return Ok(names.label(&id));
        }
        if node.membership().relays().any(|relay| relay.id == id) {
            let message = format!("{socket} is a relay, which this daemon dials by itself");
            return Err(Failure::new(Kind::NoSuchMember, message).hint("chinwag relay list"));
        }
        if is_or_was_member(node, &id) {
            let message = format!("{} answers at {socket}, but is no longer a member", names.label(&id));
            return Err(Failure::new(Kind::NoSuchMember, message).hint("chinwag members --all"));
        }
        Err(Failure::new(Kind::NoSuchMember, format!("the daemon at {socket} is no member that this one knows"))
            .because("it was told nothing about this machine or its overlay")
            .hint("check the address")
            .hint("if it has joined while this machine was away, run `chinwag connect` there, or name an older member"))
    });
    query.await?
}

/// Dials the member until it answers on a direct connection.
async fn dial(engine: &Engine, id: NodeId, name: &str, address: Address) -> Result<(), Failure> {
    let started = Instant::now();
    let mut next_dial = started;
    while started.elapsed() < CONNECT_TIMEOUT {
        // The member may refuse this node with the proof of its eviction.
        engine.check_member()?;
        let query = engine.query(move |node, _, now| {
            (node.membership().route(&id), node.membership().liveness_of(now, &id))
        });
        let (route, liveness) = query.await?;

        // A connection to the member's old address may be open still, so only a new frame is proof.
        let has_answered = liveness.is_some_and(|it| {
            it.state == MemberState::Alive && it.heard.is_some_and(|heard| heard < started.elapsed())
        });
        if has_answered && matches!(route, Some(Route::Local | Route::Internet)) {
            return Ok(());
        }

        if Instant::now() >= next_dial {
            next_dial = Instant::now() + DIAL_INTERVAL;
            dial_once(engine, id, address, route);
        }
        sleep(POLL_INTERVAL).await;
    }

    let gauges = engine.gauges();
    if let Some(problem) =
        engine.query(move |node, names, _| version_problem(node, names, &gauges, &id)).await?
    {
        return Err(Failure::new(Kind::Incompatible, problem.message).hint(problem.hint.unwrap_or_default()));
    }
    let message = format!("{name} answers at {}, but has not accepted a connection", address.socket);
    Err(Failure::new(Kind::Timeout, message).hint(format!("chinwag explain {name}")))
}

/// Starts a dial, or tests the direct connection that exists.
fn dial_once(engine: &Engine, peer: NodeId, address: Address, route: Option<Route>) {
    let Some(network) = engine.network() else { return };
    match route {
        // It runs beside the dials of the member's old addresses, which would delay it for seconds.
        None => network.dial_discovered(peer, vec![address], CONNECT_TIMEOUT),
        Some(Route::Relay(_)) => {
            let _repeated_if_full = network.dial(peer, vec![address]);
        }
        Some(Route::Local | Route::Internet) => {
            let _repeated_if_full = engine.send(Command::input(Input::Measure { peer }));
        }
    }
}

/// Whether the member's record has the address or its DNS name, so that later dials use it too.
async fn is_announced(
    engine: &Engine,
    id: NodeId,
    address: Address,
    host: Option<HostAddress>,
) -> Result<bool, Failure> {
    // A public address with only QUIC is one that a peer has observed, and expires with that connection.
    let is_lasting =
        |at: &Address| at.socket == address.socket && (at.transport == Transport::Tcp || !at.is_public());
    let deadline = Instant::now() + RECORD_TIMEOUT;
    loop {
        let record = engine.query(move |node, _, _| node.membership().record_of(&id).cloned()).await?;
        let is_announced = record.is_some_and(|record| {
            let statement = record.statement();
            statement.addresses.iter().any(is_lasting) || host.is_some() && statement.host == host
        });
        if is_announced || Instant::now() >= deadline {
            return Ok(is_announced);
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_an_ip_or_a_name_and_has_the_default_port() {
        let parse = |text| match Target::parse(text).unwrap() {
            Target::Ip(addresses) => format!("{} at {}", addresses.len(), format_sockets(&addresses)),
            Target::Host(host) => host.to_string(),
        };
        assert_eq!(parse("192.168.1.20"), "2 at 192.168.1.20:7171");
        assert_eq!(parse("[::1]:443"), "2 at [::1]:443");
        assert_eq!(parse("/ip4/10.0.0.1/tcp/9"), "1 at 10.0.0.1:9");
        assert_eq!(parse("Pi.local"), "pi.local:7171");
        assert_eq!(parse("cw-pi:443"), "cw-pi:443");
    }

    #[test]
    fn other_text_is_refused_and_not_repeated() {
        for text in ["", "7171", "0.0.0.0", "10.0.0.1:0", "10.0.0.256", "http://pi", "cw2home-7QX4-M2KD-9ZTA"]
        {
            let failure = Target::parse(text).unwrap_err();
            assert_eq!(failure.kind, Kind::BadRequest, "{text}");
            assert!(!failure.to_string().contains("7QX4"), "{failure}");
        }
    }
}
