//! Members, and the evidence for their state.

use super::read::standings;
use crate::doctor::span;
use crate::engine::{Engine, EngineError};
use crate::events::Reporter;
use crate::events::names;
use crate::http::{Answered, Daemon, Reply, Segment, parse_query};
use crate::net::transport::Path;
use axum::extract::State;
use axum::http::Uri;
use chinwag_api::{
    Clue, ClueKind, Explained, Failure, FormerMember, Hindrance, Kind, Member, MemberState, Members,
    MembersQuery, Problem, Reach, ReachAnswer, ReachMember, Removal, Unheard, Via,
};
use chinwag_base::{Address, Moment, NodeId, address, tag};
use chinwag_gossip::PeerView;
use chinwag_membership::{DialFailure, Evidence, Found, Isolation, Noted, Report, Route, State as Standing};
use chinwag_node::{Node, Reply as Answer};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(crate) async fn members(State(daemon): Daemon, uri: Uri) -> Answered<Members> {
    let MembersQuery { all } = parse_query(&uri)?;
    let engine = daemon.engine().await?;
    let connections = engine.gauges().connections;
    let look = move |node: &Node, reporter: &Reporter, now: Moment| {
        let standings = standings(node);
        let shown = |m| member(node, reporter, &standings, &connections, m);
        let mut members: Vec<Member> = node.membership().members(now).map(shown).collect();
        members.sort_by(|a, b| (!a.is_self, &a.name, a.id).cmp(&(!b.is_self, &b.name, b.id)));
        let problems = silence(node, reporter, now).into_iter().collect();
        let former = if all { former(node.membership()) } else { Vec::new() };
        Members { members, former, problems, probe_loss: Some(node.membership().loss()) }
    };
    Ok(Reply(engine.query(look).await?))
}

/// The nodes that a notice has removed, and the former members that are out without one of their own.
fn former(membership: &chinwag_membership::Membership) -> Vec<FormerMember> {
    let kind =
        |removal: &chinwag_base::Eviction| if removal.is_leave() { Removal::Left } else { Removal::Evicted };
    let roll = membership.roll();
    let removed =
        roll.removals().map(|removal| (removal.node(), (removal.name(), kind(removal), removal.at())));
    let known = membership.former_records().filter_map(|record| {
        let (removal, at) = match roll.grant(record.grant()) {
            Ok(grant) => (Removal::Expired, grant.until()?),
            Err(removal) => (kind(removal), removal.at()),
        };
        Some((record.id(), (&record.statement().name, removal, at)))
    });
    let by_id: BTreeMap<_, _> = known.chain(removed).filter(|(id, _)| !membership.is_member(id)).collect();
    let mut former: Vec<FormerMember> = by_id
        .into_iter()
        .map(|(id, (name, removal, at))| FormerMember {
            name: name.to_string(),
            id,
            removal,
            at_unix_ms: at.unix_ms(),
        })
        .collect();
    former.sort_by(|a, b| (&a.name, a.at_unix_ms).cmp(&(&b.name, b.at_unix_ms)));
    former
}

/// What follows from the silence of all members on other machines: whether this one is offline.
pub(crate) fn silence(node: &Node, reporter: &Reporter, now: Moment) -> Option<Problem> {
    let Isolation { silent, is_offline, missed, first } = node.membership().isolation(now)?;
    let silent = span(silent);
    let (kind, message) = match (is_offline, missed) {
        (true, _) => {
            (OFFLINE, format!("this machine seems to be offline: no member has answered for {silent}"))
        }
        (false, 1) => {
            let name = reporter.name(&first);
            (SILENT, format!("{name} has not answered for {silent}: it is down, or this machine is offline"))
        }
        (false, n) => {
            let they = "they are down, or this machine is offline";
            (SILENT, format!("{n} members have not answered for {silent}: {they}"))
        }
    };
    Some(Problem { kind: kind.into(), message })
}

/// The kind of problem of a machine that is cut off.
pub(crate) const OFFLINE: &str = "offline";
/// The kind of problem of a member that is silent, where this machine may be the cause.
const SILENT: &str = "silent";

fn member(
    node: &Node,
    reporter: &Reporter,
    standings: &BTreeMap<NodeId, PeerView>,
    connections: &BTreeMap<NodeId, Path>,
    mut m: chinwag_membership::Member,
) -> Member {
    let is_self = m.id == node.membership().me();
    let observed = !is_self && m.observed && m.state.is_present();
    let standing = standings.get(&m.id);
    if !is_self {
        address::sort(&mut m.addresses, &node.membership().record().statement().addresses);
    }
    if matches!(node.membership().route(&m.id), Some(Route::Relay(_))) {
        // Its private network isn't ours, even if both use the same addresses.
        m.addresses.sort_by_key(|address| !address.is_public());
    }
    let health = m.tags.remove(tag::HEALTH).filter(|_| m.state.is_present());
    // A connected member would have reported one alive that is only remembered from before our start.
    let unverified = m.unverified && (m.heard.is_some() || connections.is_empty());
    let (via, relay) = match node.membership().route(&m.id) {
        None => (None, None),
        Some(Route::Near | Route::Internet) => (Some(Via::Direct), None),
        Some(Route::Relay(relay)) => (Some(Via::Relay), Some(reporter.name(&relay))),
    };
    Member {
        name: reporter.name(&m.id),
        id: m.id,
        is_self,
        state: state(m.state),
        unverified,
        offline_ms: m.offline_for.map(|time| time.as_millis() as u64),
        health,
        phi: observed.then_some(m.phi),
        incarnation: m.incarnation.get(),
        generation: m.generation,
        rtt_ms: m.rtt.map(|rtt| rtt.as_secs_f64() * 1_000.0),
        heard_ms: m.heard.map(|heard| heard.as_millis() as u64),
        behind: if is_self { Some(0) } else { standing.and_then(|s| s.behind) },
        digest: if is_self {
            Some(node.gossip().replica().digest())
        } else {
            standing.and_then(|s| s.digest)
        },
        address: in_use(&m.addresses, connections.get(&m.id).and_then(|path| path.address)),
        via,
        relay,
        addresses: m.addresses,
        tags: m.tags,
        rto_ms: observed.then_some(m.rto.as_secs_f64() * 1_000.0),
        stall_ms: Some(m.stall_mean.as_millis() as u64),
        suspected_by: m.suspected_by.iter().map(|id| reporter.name(id)).collect(),
        down_in_ms: m.down_in.map(|d| d.as_millis() as u64),
    }
}

/// The address that a member's connection uses, or else the first of `announced`. If the member has dialled, its port is one
/// for outgoing connections; then the address that it announces on the same IP says more.
fn in_use(announced: &[Address], connected: Option<Address>) -> Option<Address> {
    let Some(connected) = connected else { return announced.first().copied() };
    let Address { transport, socket } = connected;
    let same_ip = || announced.iter().filter(|a| a.socket.ip().to_canonical() == socket.ip().to_canonical());
    let same = same_ip().find(|a| a.transport == transport).or_else(|| same_ip().next());
    Some(same.copied().unwrap_or(connected))
}

pub(crate) const fn state(state: Standing) -> MemberState {
    match state {
        Standing::Alive => MemberState::Alive,
        Standing::Suspect => MemberState::Suspect,
        Standing::Down => MemberState::Down,
        Standing::Stopped => MemberState::Stopped,
    }
}

pub(crate) async fn explain(State(daemon): Daemon, Segment(name): Segment) -> Answered<Explained> {
    let engine = daemon.engine().await?;
    let connections = engine.gauges().connections;
    let look = move |node: &Node, reporter: &Reporter, now: Moment| {
        let id = meant(node, reporter, now, &name)
            .map_err(|failure| {
                match former(node.membership()).into_iter().rfind(|former| former.name == name) {
                    Some(former) => Failure::new(
                        Kind::NoSuchMember,
                        format!("{name} is no longer a member ({})", former.removal),
                    )
                    .hint("chinwag members --all"),
                    None => failure,
                }
            })?
            .id;
        let shown = |m| member(node, reporter, &standings(node), &connections, m);
        let member = node.membership().member(now, &id).map(shown);
        let member = member.expect("a member, because its id was found in this view");
        Ok::<_, Failure>(explained(node, reporter, now, member))
    };
    Ok(Reply(engine.query(look).await??))
}

/// The member that a client means by `typed`; see [`names::find`].
pub(crate) fn meant(
    node: &Node,
    reporter: &Reporter,
    now: Moment,
    typed: &str,
) -> Result<ReachMember, Failure> {
    let members: Vec<(NodeId, String)> =
        node.membership().members(now).map(|m| (m.id, reporter.name(&m.id))).collect();
    let id = names::find(&members, typed)?;
    let found = node.membership().member(now, &id).expect("a member, because its id came from this view");
    Ok(ReachMember { name: reporter.name(&id), id, state: state(found.state) })
}

/// A node that a client has named.
pub(crate) struct Named {
    pub(crate) name: String,
    pub(crate) id: NodeId,
}

/// The member that a client names to a command that can't be undone, or any node by its whole id.
///
/// # Errors
/// If there is none, or its name isn't whole.
pub(crate) async fn named(engine: &Engine, member: String, command: &str) -> Result<Named, Failure> {
    let typed = member.clone();
    let found = engine.query(move |node, reporter, now| meant(node, reporter, now, &typed)).await?;
    match (found, member.parse::<NodeId>()) {
        (Ok(found), _) if is_prefix(&member, &found.name) => {
            let message =
                format!("to {command} a member takes its whole name, not {}", member.escape_debug());
            Err(Failure::new(Kind::BadRequest, message).hint(format!("chinwag {command} {}", found.name)))
        }
        (Ok(ReachMember { name, id, .. }), _) => Ok(Named { name, id }),
        // A node may have a grant and no record that has arrived here.
        (Err(failure), Ok(id)) if failure.kind == Kind::NoSuchMember => Ok(Named { name: member, id }),
        (Err(failure), _) => Err(failure),
    }
}

/// Whether a name was not typed to its end. In a script that runs twice, it may mean another member the second time.
fn is_prefix(typed: &str, name: &str) -> bool {
    name.starts_with(typed) && name != typed && name.split('~').next() != Some(typed)
}

pub(crate) async fn reach(State(daemon): Daemon) -> Answered<Reach> {
    let engine = daemon.engine().await?;
    let ask = |request| chinwag_membership::Input::Reach { request };
    let Answer::Membership(chinwag_membership::Reply::Reached(reached)) = engine.call(ask).await? else {
        unreachable!("`Reach` is answered by `Reached`")
    };
    let reached = reached.ok_or(EngineError::Busy)?;
    let look = move |node: &Node, reporter: &Reporter, now: Moment| {
        let me = node.membership().me();
        let answered: BTreeSet<NodeId> = reached.reports.iter().map(|(report, _)| report.by).collect();
        let (mut missing, mut down) = (Vec::new(), Vec::new());
        for member in node.membership().members(now).filter(|m| !answered.contains(&m.id)) {
            let shown =
                ReachMember { name: reporter.name(&member.id), id: member.id, state: state(member.state) };
            match member.state {
                _ if reached.asked.contains(&member.id) => missing.push(shown),
                Standing::Down | Standing::Stopped => down.push(shown),
                // It came after the call.
                Standing::Alive | Standing::Suspect => {}
            }
        }
        for members in [&mut missing, &mut down] {
            members.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        }
        let is_meant = |id: &NodeId| answered.contains(id) || reached.asked.contains(id);
        let answers = reached.reports.into_iter().map(|(mut report, after)| {
            report.unheard.retain(|unheard| is_meant(&unheard.id));
            answer(reporter, report, after)
        });
        let mut answers: Vec<ReachAnswer> = answers.collect();
        answers.sort_by(|a, b| (a.id != me, &a.name, a.id).cmp(&(b.id != me, &b.name, b.id)));
        Reach { after_ms: reached.after.as_secs_f64() * 1_000.0, answers, missing, down }
    };
    Ok(Reply(engine.query(look).await?))
}

fn answer(reporter: &Reporter, report: Report, after: Duration) -> ReachAnswer {
    let unheard = report.unheard.into_iter().map(|unheard| Unheard {
        name: reporter.name(&unheard.id),
        id: unheard.id,
        why: match unheard.why {
            chinwag_membership::Hindrance::Silent => Hindrance::Silent,
            chinwag_membership::Hindrance::Unconnected => Hindrance::Unconnected,
            chinwag_membership::Hindrance::Down => Hindrance::Down,
        },
    });
    ReachAnswer {
        name: reporter.name(&report.by),
        id: report.by,
        after_ms: after.as_secs_f64() * 1_000.0,
        hears: report.heard,
        unheard: unheard.collect(),
        more: report.more,
    }
}

fn explained(node: &Node, reporter: &Reporter, now: Moment, member: Member) -> Explained {
    let membership = node.membership();
    let evidence = membership.evidence(&member.id).map(|noted| clue(reporter, now, noted)).collect();
    // A member on this machine answers without a network.
    let is_here = address::is_here(&member.addresses, &membership.record().statement().addresses);
    let problems = silence(node, reporter, now).filter(|_| !is_here).into_iter().collect();
    Explained { phi_down: membership.phi_down(), problems, evidence, member }
}

fn clue(reporter: &Reporter, now: Moment, noted: &Noted) -> Clue {
    let ago = |moment: Moment| now.since(moment).as_millis() as u64;
    let what = match &noted.evidence {
        Evidence::EngineError { rto } => ClueKind::EngineError { rto_ms: rto.as_secs_f64() * 1_000.0 },
        Evidence::Broken => ClueKind::Broken,
        Evidence::NotReached(why) => ClueKind::NotReached {
            why: match why {
                DialFailure::Refused => "refused",
                DialFailure::TimedOut => "timed_out",
                DialFailure::Denied(_) => "denied",
                DialFailure::Other => "other",
            }
            .to_owned(),
        },
        Evidence::Asked(ids) => ClueKind::Asked { members: ids.iter().map(|id| reporter.name(id)).collect() },
        Evidence::Found { by, found } => ClueKind::Found {
            by: reporter.name(by),
            found: match found {
                Found::Life => "life",
                Found::Silent => "silent",
                Found::Refused => "refused",
            }
            .to_owned(),
        },
        Evidence::Told { by, phi } => ClueKind::Told { by: reporter.name(by), phi: *phi },
        Evidence::Accused { state: of, by, phi } => {
            ClueKind::Accused { state: state(*of), by: reporter.name(by), phi: *phi }
        }
        Evidence::GivenUp { silent } => ClueKind::GivenUp { silent_ms: silent.as_millis() as u64 },
        Evidence::Voided => ClueKind::Voided,
        Evidence::Offline => ClueKind::Offline,
        Evidence::Answered => ClueKind::Answered,
        Evidence::Alive(incarnation) => ClueKind::Alive { incarnation: incarnation.get() },
        Evidence::Vouched => ClueKind::Vouched,
        Evidence::Stopped => ClueKind::Stopped,
    };
    Clue { first_ms: ago(noted.first), last_ms: ago(noted.last), times: noted.times, what }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_in_use_is_shown_with_the_port_that_takes_connections() {
        let address = |text: &str| text.parse::<Address>().unwrap();
        let announced =
            ["/ip4/192.168.50.2/tcp/7171", "/ip4/192.168.50.2/udp/7171/quic-v1", "/ip4/100.64.0.2/tcp/7171"]
                .map(address);
        assert_eq!(in_use(&announced, None), Some(announced[0]));
        assert_eq!(in_use(&[], None), None);
        let dialled_us = address("/ip4/100.64.0.2/tcp/49152");
        assert_eq!(in_use(&announced, Some(dialled_us)), Some(announced[2]));
        let by_quic = address("/ip4/192.168.50.2/udp/40000/quic-v1");
        assert_eq!(in_use(&announced, Some(by_quic)), Some(announced[1]));
        let behind_nat = address("/ip4/203.0.113.9/tcp/50000");
        assert_eq!(in_use(&announced, Some(behind_nat)), Some(behind_nat));
    }
}
