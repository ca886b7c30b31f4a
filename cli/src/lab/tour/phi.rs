//! The table in which the tour shows phi while a member is silent.
//!
//! It has both observers, because each computes its own phi from its own first unanswered ping. The first to
//! reach the threshold declares the member down, and the other may accept that at a lower phi.

use crate::lab::step::Observer;
use crate::render::output::{Output, Tone};
use chinwag_api::explain::{EvidenceKind, Explanation};
use chinwag_api::{Failure, MemberState};
use std::time::Duration;

/// The width of a bar at the phi of a verdict.
const BAR_COLUMNS: usize = 16;
/// The width of one observer's part of a row.
const CELL_COLUMNS: usize = 33;

/// One observer's view of the silent member.
pub(super) struct Reading {
    state: MemberState,
    /// The observer's own phi; for a member that is down, that of the verdict.
    phi: Option<f64>,
    phi_down: f64,
    /// The other member whose verdict the observer has accepted.
    verdict_of: Option<String>,
}

impl Reading {
    pub(super) async fn take(observer: &Observer, subject: &Observer) -> Result<Self, Failure> {
        let Explanation { member, phi_down, evidence, .. } =
            observer.client().explain(subject.name()).await?;
        let mut reading = Reading { state: member.state, phi: member.phi, phi_down, verdict_of: None };
        let verdict = evidence.into_iter().rev().find_map(|entry| match entry.what {
            EvidenceKind::Accused { state: MemberState::Down, by, phi } => Some((by, phi)),
            _ => None,
        });
        match verdict.filter(|_| reading.is_down()) {
            Some((by, phi)) if by == observer.name() => reading.phi = Some(phi),
            Some((by, _)) => reading.verdict_of = Some(by),
            None => {}
        }
        Ok(reading)
    }

    pub(super) fn is_down(&self) -> bool {
        self.state == MemberState::Down
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.state == MemberState::Suspect
    }

    fn text(&self) -> String {
        if let Some(by) = &self.verdict_of {
            return format!("confirms {by}'s verdict");
        }
        let Some(phi) = self.phi else { return self.state.to_string() };
        // Rounding up would show the threshold before it is reached.
        let phi = if self.is_down() { phi } else { (phi * 10.0).floor() / 10.0 };
        let filled = ((phi / self.phi_down * BAR_COLUMNS as f64 + 1e-6) as usize).min(BAR_COLUMNS);
        format!("{:·<BAR_COLUMNS$} {phi:.1} {}", "█".repeat(filled), self.state)
    }

    fn tone(&self) -> Tone {
        match self.state {
            MemberState::Alive => Tone::Good,
            MemberState::Suspect => Tone::Warning,
            _ => Tone::Bad,
        }
    }
}

pub(super) fn heading(out: &Output, subject: &str, observers: [&str; 2]) -> String {
    let [left, right] = observers.map(|observer| format!("{observer}'s phi for {subject}"));
    out.paint(Tone::Faint, &format!("  paused  {left:<CELL_COLUMNS$}{right}"))
}

pub(super) fn row(out: &Output, paused: Duration, [left, right]: &[Reading; 2]) -> String {
    let left = out.paint(left.tone(), &format!("{:<CELL_COLUMNS$}", left.text()));
    let right = out.paint(right.tone(), &right.text());
    format!("{:>6.1} s  {left}{right}", paused.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_is_full_only_from_the_threshold_on() {
        let text = |state, phi| Reading { state, phi: Some(phi), phi_down: 8.0, verdict_of: None }.text();
        assert_eq!(text(MemberState::Alive, 0.99), "█··············· 0.9 alive");
        assert_eq!(text(MemberState::Suspect, 7.99), "███████████████· 7.9 suspect");
        assert_eq!(text(MemberState::Down, 8.0), "████████████████ 8.0 down");
        assert_eq!(text(MemberState::Down, 12.0), "████████████████ 12.0 down");
    }
}
