//! Nodes that break one rule of the mail each. The rules' numbers are those of `lib/node/src/mail.rs`.

use super::*;
use crate::interceptor::Interceptor;
use crate::tests::mutants::assert_mutant_detected;
use crate::world::machine::keypair;
use chinwag_base::Digest;
use chinwag_base::mail::seal::OpenError;
use chinwag_base::mail::{Mailbox, Request};
use chinwag_node::mail::{self, Letter, Needs, Work};
use chinwag_node::{Event, Input, Output};
use std::collections::BTreeMap;
use std::sync::Arc;

struct Outputs(fn(Output) -> Vec<Output>);

impl Interceptor for Outputs {
    fn output(&mut self, _: Host, output: Output) -> Vec<Output> {
        self.0(output)
    }
}

struct Opened<F>(F);

impl<F: FnMut(Host, &mut Result<Letter, OpenError>)> Interceptor for Opened<F> {
    fn input(&mut self, host: Host, mut input: Input) -> Option<Input> {
        if let Input::Mail(mail::Input::Done { outcome: mail::Outcome::Opened(letter), .. }) = &mut input {
            self.0(host, letter);
        }
        Some(input)
    }
}

fn change_needs(mut output: Output, change: fn(&mut Needs)) -> Vec<Output> {
    if let Output::MailJob { job, .. } = &mut output
        && let Work::Seal(Letter::Parcel(head, _)) = &mut job.work
    {
        change(&mut Arc::make_mut(head).needs);
    }
    vec![output]
}

#[test]
fn parcels_without_needs_are_detected() {
    let mut day = Day::new(2, MailCarrier::Folder);
    day.sleep(BOB).pass(20_000).write(ADA, Large(20_000)).pass(1_000).write(ADA, Add(0)).pass(1_000);
    day.sleep(ADA).rounds(1, &[BOB]);
    let forgets = |output| change_needs(output, |needs| *needs = Needs::default());
    assert_mutant_detected("causality", &[day.0], || Outputs(forgets));
}

/// cleo's restored backup makes her second write concurrent to her first one, which is folded. bob's backup has only
/// the second one.
#[test]
fn needs_without_their_digest_are_detected() {
    let mut day = Day::new(3, MailCarrier::Folder);
    day.act(Action::Snapshot { host: CLEO }).carrier(CarrierMode::Absent).stop(BOB);
    day.write(CLEO, Add(0)).pass(1_000).stop(ADA).stop(CLEO).start(BOB).restore(CLEO).pass(8_000);
    day.write(CLEO, Add(0)).pass(1_000).act(Action::Snapshot { host: BOB });
    day.start(ADA).carrier(CarrierMode::Sound).pass(15_000).stop(BOB).stop(CLEO);
    day.write(ADA, Add(0)).stop(ADA).restore(BOB).pass(8_000);
    let forgets = |output| {
        change_needs(output, |needs| {
            needs.folded.clear();
            needs.digest = Digest::EMPTY;
        })
    };
    assert_mutant_detected("causality", &[day.0], || Outputs(forgets));
}

#[test]
fn rule_3_a_later_process_whose_clock_is_merged_with_the_earlier_one_is_detected() {
    let merges = || {
        let mut clocks: BTreeMap<_, Clock> = BTreeMap::new();
        Opened(move |host, letter: &mut Result<Letter, OpenError>| {
            if let Ok(Letter::Note(note)) = letter {
                let known = clocks.entry((host, note.record.id())).or_default();
                known.merge(&note.clock);
                Arc::make_mut(note).clock = known.clone();
            }
        })
    };
    let mut day = Day::new(2, MailCarrier::Relay);
    day.act(Action::Snapshot { host: BOB }).sleep(BOB).write(ADA, Add(0)).pass(2_000).sleep(ADA);
    day.rounds(2, &[BOB, ADA]).act(Action::Kill { host: BOB }).act(Action::Plug { host: BOB });
    day.restore(BOB).pass(TURN_MS).sleep(BOB).rounds(3, &[ADA, BOB]);
    assert_mutant_detected("mail", &[day.0], merges);
}

#[test]
fn rule_4_a_generation_that_stays_too_low_is_detected() {
    let ignores = |output| match output {
        Output::Event(Event::Membership(chinwag_membership::Event::Outdated { .. })) => Vec::new(),
        output => vec![output],
    };
    assert_mutant_detected("mail", &[old_backup(MailCarrier::Relay, false).0], || Outputs(ignores));
}

#[test]
fn rule_5_a_sender_that_cannot_walk_its_parcels_is_detected() {
    let forgets = |host, letter: &mut Result<Letter, OpenError>| {
        if host == ADA && matches!(letter, Ok(Letter::Parcel(..))) {
            *letter = Err(OpenError::Damaged);
        }
    };
    // A folder keeps the parcels that a sender takes for surplus.
    assert_mutant_detected("mail", &[restarts(MailCarrier::Folder, 1).0.0], || Opened(forgets));
}

#[test]
fn rule_6_a_parcel_for_a_member_without_a_note_is_detected() {
    let copies = |output: Output| match output.clone() {
        Output::MailFolder {
            request: Request::Put { mailbox, name: name @ LetterName::Parcel(_), letter },
            ..
        } => {
            let mailbox = Mailbox { to: keypair(CLEO).id(), ..mailbox };
            vec![output, Output::MailFolder { number: 0, request: Request::Put { mailbox, name, letter } }]
        }
        _ => vec![output],
    };
    let mut day = Day::new(3, MailCarrier::Folder);
    day.0.laptops.newcomers.push(Newcomer { host: CLEO, name_of: None });
    day.sleep(BOB).write(ADA, Add(0)).pass(2_000).start(CLEO).pass(8_000);
    assert_mutant_detected("mail", &[day.0], || Outputs(copies));
}
