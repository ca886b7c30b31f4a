//! The state (alive, suspect or down) that each member assigns to each other member, called its belief.
//! Updated with each change, so that the members needn't be polled.

use std::time::Duration;

/// The state that one member assigns to another in its view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Belief {
    /// The member has never heard of the other.
    #[default]
    Unknown,
    /// The other member is considered alive.
    Alive,
    /// The other member is suspected.
    Suspect,
    /// The other member is considered dead.
    Down,
}

impl Belief {
    fn is_present(self) -> bool {
        matches!(self, Belief::Alive | Belief::Suspect)
    }

    fn is_accusation(self) -> bool {
        matches!(self, Belief::Suspect | Belief::Down)
    }
}

/// A suspicion or a death verdict.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Accusation {
    /// When the accusation was made.
    pub at: Duration,
    /// The accuser.
    pub by: usize,
    /// The accused.
    pub of: usize,
    /// Suspect or down.
    pub belief: Belief,
}

/// A false death: a running member was declared dead. Counted once until all members consider it alive again.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct FalseDeath {
    /// When the member was declared dead.
    pub at: Duration,
    /// The running member.
    pub of: usize,
}

/// The state that each member of one overlay assigns to each other member.
#[derive(Debug)]
pub struct Ledger {
    members: usize,
    beliefs: Vec<Belief>,
    dead: Vec<bool>,
    /// For each member, the number of running members that consider it dead.
    down_by: Vec<usize>,
    /// For each member, the number of running members that suspect it or consider it dead.
    accused_by: Vec<usize>,
    alive_pairs: usize,
    present_pairs: usize,
    ninety_nine_percent: Option<Duration>,
    complete: Option<Duration>,
    accusations: Vec<Accusation>,
    false_deaths: Vec<FalseDeath>,
    false_suspicions: Vec<Duration>,
}

impl Ledger {
    /// A ledger for `members`, each of which knows only itself.
    pub fn new(members: usize) -> Self {
        Ledger {
            members,
            beliefs: vec![Belief::Unknown; members * members],
            dead: vec![false; members],
            down_by: vec![0; members],
            accused_by: vec![0; members],
            alive_pairs: 0,
            present_pairs: 0,
            ninety_nine_percent: None,
            complete: None,
            accusations: Vec::new(),
            false_deaths: Vec::new(),
            false_suspicions: Vec::new(),
        }
    }

    /// The state that member `by` currently assigns to member `of`.
    pub fn belief(&self, by: usize, of: usize) -> Belief {
        self.beliefs[by * self.members + of]
    }

    /// Records that member `by` has assigned a new state to member `of`.
    pub fn note(&mut self, at: Duration, by: usize, of: usize, belief: Belief) {
        let before = self.belief(by, of);
        if by == of || before == belief || self.dead[by] {
            return;
        }

        self.beliefs[by * self.members + of] = belief;
        self.uncount_belief(of, before);
        self.alive_pairs += usize::from(belief == Belief::Alive);
        self.present_pairs += usize::from(belief.is_present());

        if belief.is_accusation() {
            self.accusations.push(Accusation { at, by, of, belief });
            self.accused_by[of] += 1;
            if self.accused_by[of] == 1 && !self.dead[of] {
                self.false_suspicions.push(at);
            }
        }
        if belief == Belief::Down {
            self.down_by[of] += 1;
            if self.down_by[of] == 1 && !self.dead[of] {
                self.false_deaths.push(FalseDeath { at, of });
            }
        }

        let all = self.members * (self.members - 1);
        if self.alive_pairs * 100 >= all * 99 {
            self.ninety_nine_percent.get_or_insert(at);
        }
        if self.alive_pairs == all {
            self.complete.get_or_insert(at);
        }
    }

    /// Removes an outdated belief from the counts.
    fn uncount_belief(&mut self, of: usize, belief: Belief) {
        self.alive_pairs -= usize::from(belief == Belief::Alive);
        self.present_pairs -= usize::from(belief.is_present());
        self.accused_by[of] -= usize::from(belief.is_accusation());
        self.down_by[of] -= usize::from(belief == Belief::Down);
    }

    /// Records a suspicion that isn't visible in the member's view.
    pub fn note_suspicion(&mut self, at: Duration, by: usize, of: usize) {
        self.accusations.push(Accusation { at, by, of, belief: Belief::Suspect });
    }

    /// Marks a member as really dead: its own beliefs no longer count, and verdicts about it are correct.
    pub fn mark_dead(&mut self, member: usize) {
        if std::mem::replace(&mut self.dead[member], true) {
            return;
        }
        for of in 0..self.members {
            self.uncount_belief(of, self.belief(member, of));
            self.beliefs[member * self.members + of] = Belief::Unknown;
        }
    }

    /// Number of members that haven't died.
    pub fn survivors(&self) -> usize {
        self.dead.iter().filter(|dead| !**dead).count()
    }

    /// Whether a member has died.
    pub fn is_dead(&self, member: usize) -> bool {
        self.dead[member]
    }

    /// Whether all survivors know exactly each other.
    pub fn survivors_know_exactly_each_other(&self) -> bool {
        let survivors = self.survivors();
        let gone = |member: usize| !self.dead[member] || self.down_by[member] == survivors;
        self.present_pairs == survivors * (survivors - 1) && (0..self.members).all(gone)
    }

    /// Number of survivors that consider a member dead.
    pub fn down_verdict_count(&self, of: usize) -> usize {
        self.down_by[of]
    }

    /// Whether all survivors consider exactly each other alive.
    pub fn is_complete(&self) -> bool {
        let survivors = self.survivors();
        self.alive_pairs == survivors * (survivors - 1) && self.wrong_belief_count() == 0
    }

    /// Number of pairs of survivors in which one doesn't consider the other alive.
    pub fn wrong_belief_count(&self) -> usize {
        let alive = |member: &usize| !self.dead[*member];
        let others = |by: usize| (0..self.members).filter(move |of| *of != by);
        let wrong =
            |by: usize| others(by).filter(alive).filter(|of| self.belief(by, *of) != Belief::Alive).count();
        (0..self.members).filter(alive).map(wrong).sum()
    }

    /// Number of pairs in which one considers the other alive; cheap to query.
    pub fn alive_pairs(&self) -> usize {
        self.alive_pairs
    }

    /// Number of pairs in which one knows the other and doesn't consider it dead.
    pub fn present_pairs(&self) -> usize {
        self.present_pairs
    }

    /// When 99 % of all views' entries first existed.
    pub fn views_99_percent_complete_at(&self) -> Option<Duration> {
        self.ninety_nine_percent
    }

    /// When all entries of all views first existed.
    pub fn views_complete_at(&self) -> Option<Duration> {
        self.complete
    }

    /// All accusations, in order.
    pub fn accusations(&self) -> &[Accusation] {
        &self.accusations
    }

    /// Times at which a running member was accused, counted once until all accusations are withdrawn.
    pub fn false_suspicions(&self) -> &[Duration] {
        &self.false_suspicions
    }

    /// All false deaths.
    pub fn false_deaths(&self) -> &[FalseDeath] {
        &self.false_deaths
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BELIEF_TIME: Duration = Duration::from_secs(1);

    fn all_alive_ledger(members: usize) -> Ledger {
        let mut ledger = Ledger::new(members);
        for by in 0..members {
            (0..members).for_each(|of| ledger.note(BELIEF_TIME, by, of, Belief::Alive));
        }
        ledger
    }

    #[test]
    fn one_suspicion_makes_views_incomplete_and_a_second_accuser_is_not_counted() {
        let mut ledger = all_alive_ledger(3);
        assert!(ledger.is_complete() && ledger.views_complete_at() == Some(BELIEF_TIME));
        ledger.note(BELIEF_TIME, 0, 1, Belief::Suspect);
        assert_eq!((ledger.is_complete(), ledger.wrong_belief_count()), (false, 1));
        assert_eq!((ledger.alive_pairs(), ledger.present_pairs()), (5, 6));
        ledger.note(BELIEF_TIME, 2, 1, Belief::Suspect);
        assert_eq!(ledger.false_suspicions(), [BELIEF_TIME], "one suspicion that two believe");
    }

    #[test]
    fn one_false_death_is_counted_once_however_many_believe_it() {
        let mut ledger = all_alive_ledger(4);
        (0..3).for_each(|by| ledger.note(BELIEF_TIME, by, 3, Belief::Down));
        assert_eq!(ledger.false_deaths().len(), 1);
        (0..3).for_each(|by| ledger.note(BELIEF_TIME, by, 3, Belief::Alive));
        ledger.note(2 * BELIEF_TIME, 1, 3, Belief::Down);
        assert_eq!(
            ledger.false_deaths(),
            [FalseDeath { at: BELIEF_TIME, of: 3 }, FalseDeath { at: 2 * BELIEF_TIME, of: 3 }]
        );
    }

    #[test]
    fn beliefs_held_by_dead_members_are_ignored() {
        let mut ledger = all_alive_ledger(3);
        ledger.mark_dead(2);
        assert!(
            !ledger.is_complete() && !ledger.survivors_know_exactly_each_other(),
            "two survivors still believe in it"
        );
        (0..2).for_each(|by| ledger.note(BELIEF_TIME, by, 2, Belief::Down));
        ledger.note(BELIEF_TIME, 2, 0, Belief::Down);
        assert!(
            ledger.is_complete()
                && ledger.survivors_know_exactly_each_other()
                && ledger.false_deaths().is_empty()
        );
        assert!(ledger.is_dead(2) && !ledger.is_dead(1));
        assert_eq!(
            (ledger.survivors(), ledger.down_verdict_count(2), ledger.down_verdict_count(0)),
            (2, 2, 0)
        );
    }
}
