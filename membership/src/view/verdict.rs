//! Stores in the view that a member is suspect or down, and reports it.
//!
//! Every suspicion and every verdict passes [`apply`], whether this node has reached it
//! ([`swim`](crate::detector::swim)) or a peer has sent it ([`claims`](super::claims)).
//!
//! One failure can pass twice. For example, ada is alone when bob vanishes, so her verdict is unverified: she
//! shows him as down, and gossips nothing. Later cleo comes online and can't reach him either. The verdict is
//! now verified and gossiped, but ada's clients get no second event, because nothing has changed for them.

use crate::accusation::{Accusation, Basis};
use crate::context::{Context, Effect};
use crate::event::Event;
use crate::evidence::Evidence;
use crate::message::Verdict;
use crate::view::entry::Unverified;
use crate::view::version::{State, Version};
use crate::view::{View, deadlines};
use chinwag_base::MemberState;
use std::time::Duration;

/// Makes a member suspect or down.
pub(crate) fn apply(cx: &mut Context, view: &mut View, accusation: Accusation) {
    let Accusation { id, verdict, by, phi, basis } = accusation;
    let Some(entry) = view.get(&id) else { return };
    let before = entry.last_state();
    let had_unverified_verdict = entry.unverified() == Some(Unverified::Down);

    match (verdict, basis) {
        (Verdict::Suspect, Basis::Verified) => {
            store_and_gossip(cx, view, accusation);
            if before == MemberState::Alive {
                begin_suspicion(cx, view, accusation);
            }
        }
        (Verdict::Suspect, Basis::Unverified { .. }) => {
            if before == MemberState::Alive {
                view.set_unverified(&id, Some(Unverified::Suspect), Duration::ZERO, cx.now());
                cx.log_evidence(id, Evidence::Accused { state: State::Suspect, by, phi });
                begin_suspicion(cx, view, accusation);
            }
        }
        (Verdict::Down, Basis::Verified) => {
            store_and_gossip(cx, view, accusation);
            if !had_unverified_verdict {
                emit_event(cx, view, accusation);
            }
            cx.effect(Effect::Down { id, was_down: before == MemberState::Down });
        }
        (Verdict::Down, Basis::Unverified { silent }) => {
            if before.is_online() {
                view.set_unverified(&id, Some(Unverified::Down), silent, cx.now());
                cx.log_evidence(id, Evidence::SilenceTimeout { silent });
                emit_event(cx, view, accusation);
            }
            cx.effect(Effect::Down { id, was_down: !before.is_online() });
        }
    }
}

fn store_and_gossip(cx: &mut Context, view: &mut View, accusation: Accusation) {
    let Accusation { id, verdict, by, phi, .. } = accusation;
    let state = verdict.state();
    view.accuse(&id, state, by, phi, cx.now());
    cx.log_evidence(id, Evidence::Accused { state, by, phi });
    cx.effect(Effect::BeliefChanged(id));
}

/// Reports that a member which was alive is suspect, and begins to time its silence.
fn begin_suspicion(cx: &mut Context, view: &mut View, accusation: Accusation) {
    deadlines::restart_silence(cx, view, accusation.id);
    cx.effect(Effect::FellSilent(accusation.id));
    emit_event(cx, view, accusation);
}

fn emit_event(cx: &mut Context, view: &View, accusation: Accusation) {
    let Accusation { id, verdict, by, phi, basis } = accusation;
    let Some(entry) = view.get(&id) else { return };
    let name = entry.name().clone();
    let Version { generation, incarnation, .. } = entry.version();
    let unverified = basis != Basis::Verified;
    cx.event(match verdict {
        Verdict::Suspect => Event::Suspect { id, name, generation, incarnation, by, phi, unverified },
        Verdict::Down => Event::Down { id, name, generation, incarnation, by, phi, unverified },
    });
}
