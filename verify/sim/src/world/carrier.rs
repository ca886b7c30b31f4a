//! A carrier of mail in memory, with the real [`Quota`], and with [faults](CarrierMode).

use crate::plan::CarrierMode;
use chinwag_base::NodeId;
use chinwag_base::limits::RELAY_MAIL_BYTES_DEFAULT;
use chinwag_base::mail::quota::Quota;
use chinwag_base::mail::{Answer, LetterName, Listing, Mailbox, Part, Refusal, Request, Sealed};
use rand::RngExt;
use rand::seq::IteratorRandom;
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};

const LARGE_BYTES: usize = 30_000;

type Letters = BTreeMap<(Mailbox, LetterName), Sealed>;

#[derive(Debug, Default)]
pub(crate) struct Carrier {
    mode: CarrierMode,
    letters: Letters,
    deleted: Letters,
    hidden: BTreeSet<(Mailbox, LetterName)>,
}

impl Carrier {
    pub(crate) fn mode(&self) -> CarrierMode {
        self.mode
    }

    pub(crate) fn letters(&self) -> &Letters {
        &self.letters
    }

    pub(super) fn set_mode(&mut self, mode: CarrierMode) {
        self.mode = mode;
        self.hidden.clear();
        if mode == CarrierMode::Erased {
            self.deleted.append(&mut self.letters);
        }
    }

    pub(super) fn answer(&mut self, member: NodeId, request: Request, rng: &mut ChaCha8Rng) -> Answer {
        let fault = if rng.random_bool(0.5) { self.mode } else { CarrierMode::Sound };
        match request {
            _ if self.mode == CarrierMode::Absent => Answer::Refused(Refusal::Absent),
            Request::List => self.list(member, rng),
            Request::Put { mailbox, name, letter } => self.put((mailbox, name), letter, fault, rng),
            Request::Get { mailbox, name, part } => {
                let letter = match fault {
                    CarrierMode::Swapping => self.letters.values().chain(self.deleted.values()).choose(rng),
                    _ => self.letters.get(&(mailbox, name)),
                };
                if self.mode == CarrierMode::Unreadable && letter.is_some_and(|it| it.0.len() > LARGE_BYTES) {
                    return Answer::Refused(Refusal::Failed);
                }
                Answer::Read(letter.map(|it| if part == Part::Head { it.without_body() } else { it.clone() }))
            }
            Request::Delete { mailbox, names } => {
                self.deleted
                    .extend(names.iter().filter_map(|name| self.letters.remove_entry(&(mailbox, *name))));
                Answer::Done
            }
        }
    }

    fn quota(&self) -> Quota {
        let mut quota = Quota::new(RELAY_MAIL_BYTES_DEFAULT);
        self.letters.iter().for_each(|((mailbox, name), it)| quota.add(*mailbox, *name, it.0.len() as u64));
        quota
    }

    fn list(&mut self, member: NodeId, rng: &mut ChaCha8Rng) -> Answer {
        if self.mode == CarrierMode::Resurrecting {
            self.letters.extend(self.deleted.extract_if(.., |_, _| rng.random_bool(0.5)));
        }
        let mut mailboxes: BTreeMap<Mailbox, Vec<(LetterName, u32)>> = BTreeMap::new();
        for (&(mailbox, name), letter) in &self.letters {
            if mailbox.from == member || mailbox.to == member && !self.hidden.contains(&(mailbox, name)) {
                mailboxes.entry(mailbox).or_default().push((name, letter.0.len() as u32));
            }
        }
        let instalment_bytes = self.quota().instalment_bytes();
        Answer::Listed(Listing { mailboxes: mailboxes.into_iter().collect(), instalment_bytes })
    }

    fn put(
        &mut self,
        at: (Mailbox, LetterName),
        letter: Sealed,
        fault: CarrierMode,
        rng: &mut ChaCha8Rng,
    ) -> Answer {
        if !self.quota().has_room(at.0, at.1, letter.0.len()) {
            return Answer::Refused(Refusal::Full);
        }
        let mut bytes = letter.0.to_vec();
        let position = rng.random_range(0..bytes.len());
        match fault {
            CarrierMode::Dropping => return Answer::Done,
            CarrierMode::Delaying => _ = self.hidden.insert(at),
            CarrierMode::Damaging if rng.random_bool(0.5) => bytes.truncate(position),
            CarrierMode::Damaging => bytes[position] ^= 1,
            _ => {}
        }
        self.letters.insert(at, Sealed(bytes.into()));
        Answer::Done
    }
}
