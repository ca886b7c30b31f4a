//! The open operations on one carrier, and how many of them run at once.
//!
//! An operation keeps its number through all its stages:
//!
//! ```text
//! put    read the blob, if any ──► seal ──► request ──► answer
//! get    request ──► answer ──► open ──► store the blob, if any
//!        ─────── Preparing ───────   Sent    ─── Finishing ───
//! ```
//!
//! The window grows while answers are quick, and shrinks otherwise. So on a slow link a parcel waits behind one chunk.

use super::context::Context;
use super::letter::{Letter, Work};
use super::letters::Content;
use super::{Carrier, Chunk};
use crate::io::Output;
use crate::wire::RELAY_SLOT;
use chinwag_base::Moment;
use chinwag_base::limits::{MAIL_REQUESTS_MAX, MEMBER_WAIT_MS};
use chinwag_base::mail::{LetterName, Mailbox, Part, Request, Sealed};
use chinwag_membership::ToRelay;
use std::collections::BTreeMap;
use std::time::Duration;

const FIRST_WINDOW: usize = 4;
const QUICK_ANSWER: Duration = Duration::from_secs(1);
/// Operations in all stages. Received chunks wait for the disk in batches, which are larger than the window.
const OPERATIONS_MAX: usize = 4 * MAIL_REQUESTS_MAX;
/// The silence after which a carrier *hangs*, so that no client waits for it. A relay server gets the time to be
/// dialled again.
const FOLDER_PATIENCE: Duration = Duration::from_millis(MEMBER_WAIT_MS);
const RELAY_PATIENCE: Duration = Duration::from_secs(6);
/// The silence after which the open operations are given up, because a frame may have been dropped.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone)]
pub(super) enum Task {
    List,
    /// Reads a note, or the head of a parcel.
    Read(Mailbox, LetterName),
    /// Reads a whole parcel.
    Apply(Mailbox, LetterName),
    Fetch(Chunk),
    Put(Put),
    Delete,
}

#[derive(Debug, Clone)]
pub(super) struct Put {
    pub(super) mailbox: Mailbox,
    pub(super) name: LetterName,
    pub(super) content: Content,
    /// Known once the letter is sealed.
    pub(super) bytes: u32,
    pub(super) new_writes: u64,
}

impl Task {
    /// The letter that the task reads, and which part.
    pub(super) fn letter_to_read(&self) -> Option<(Mailbox, LetterName, Part)> {
        match *self {
            Task::Read(mailbox, name) => Some((mailbox, name, Part::Head)),
            Task::Apply(mailbox, name) | Task::Fetch(Chunk { mailbox, name, .. }) => {
                Some((mailbox, name, Part::Whole))
            }
            Task::List | Task::Put(_) | Task::Delete => None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Preparing,
    Sent(Moment),
    Finishing,
}

#[derive(Debug)]
pub(super) struct Requests {
    carrier: Carrier,
    open: BTreeMap<u64, (Task, Stage)>,
    window: usize,
    /// Since when the carrier owes an answer or a connection, and has shown no progress.
    silent_since: Option<Moment>,
    is_hanging: bool,
}

impl Requests {
    pub(super) fn new(carrier: Carrier) -> Self {
        Requests {
            carrier,
            open: BTreeMap::new(),
            window: FIRST_WINDOW,
            silent_since: None,
            is_hanging: false,
        }
    }

    /// Gives up all operations. Their answers are ignored.
    pub(super) fn clear(&mut self) {
        self.open.clear();
        self.window = FIRST_WINDOW;
    }

    /// The pause of this process is no silence of the carrier. A relay server may be within reach now, but a folder
    /// that has hung is likely to go on.
    pub(super) fn on_resumed(&mut self) {
        self.silent_since = None;
        self.is_hanging &= self.carrier == Carrier::Folder;
    }

    pub(super) fn on_progress(&mut self) {
        self.silent_since = None;
        self.is_hanging = false;
    }

    /// Notices a silence. Returns whether the operations have timed out.
    pub(super) fn check_silence(&mut self, cx: &mut Context<'_>, is_connecting: bool) -> bool {
        let has_sent = self.open.values().any(|(_, stage)| matches!(stage, Stage::Sent(_)));
        if !has_sent && !is_connecting {
            self.silent_since = None;
            return false;
        }
        let since = *self.silent_since.get_or_insert(cx.now);
        let patience = if self.carrier == Carrier::Folder { FOLDER_PATIENCE } else { RELAY_PATIENCE };
        self.is_hanging |= cx.has_reached(since + patience);
        self.silent_since.take_if(|_| cx.has_reached(since + TIMEOUT)).is_some() && has_sent
    }

    pub(super) fn is_hanging(&self) -> bool {
        self.is_hanging
    }

    pub(super) fn has_room(&self) -> bool {
        let in_window = self.open.values().filter(|(_, stage)| *stage != Stage::Finishing).count();
        in_window < self.window && self.open.len() < OPERATIONS_MAX
    }

    pub(super) fn tasks(&self) -> impl Iterator<Item = &Task> {
        self.open.values().map(|(task, _)| task)
    }

    pub(super) fn puts_to(&self, mailbox: Mailbox) -> impl Iterator<Item = LetterName> {
        self.tasks().filter_map(move |task| match task {
            Task::Put(put) if put.mailbox == mailbox => Some(put.name),
            _ => None,
        })
    }

    pub(super) fn task(&self, number: u64) -> Option<&Task> {
        self.open.get(&number).map(|(task, _)| task)
    }

    pub(super) fn task_mut(&mut self, number: u64) -> Option<&mut Task> {
        self.open.get_mut(&number).map(|(task, _)| task)
    }

    pub(super) fn finish(&mut self, number: u64) -> Option<Task> {
        self.open.remove(&number).map(|(task, _)| task)
    }
}

/// The stages.
impl Requests {
    pub(super) fn list(&mut self, cx: &mut Context<'_>) {
        let number = cx.next_number();
        self.send(cx, number, Task::List, Request::List);
    }

    pub(super) fn delete(&mut self, cx: &mut Context<'_>, mailbox: Mailbox, names: Vec<LetterName>) {
        let number = cx.next_number();
        self.send(cx, number, Task::Delete, Request::Delete { mailbox, names });
    }

    pub(super) fn get(&mut self, cx: &mut Context<'_>, task: Task) {
        if let Some((mailbox, name, part)) = task.letter_to_read() {
            let number = cx.next_number();
            self.send(cx, number, task, Request::Get { mailbox, name, part });
        }
    }

    /// Begins a put, whose letter goes to [`Requests::seal`]. Returns its number.
    pub(super) fn prepare(&mut self, cx: &mut Context<'_>, put: Put) -> u64 {
        let number = cx.next_number();
        self.open.insert(number, (Task::Put(put), Stage::Preparing));
        number
    }

    pub(super) fn seal(&mut self, cx: &mut Context<'_>, number: u64, letter: Letter) {
        if let Some(Task::Put(put)) = self.task(number)
            && !cx.start_job(number, put.mailbox, put.name, Work::Seal(letter))
        {
            self.finish(number);
        }
    }

    pub(super) fn on_sealed(&mut self, cx: &mut Context<'_>, number: u64, letter: Sealed) {
        if let Some(Task::Put(put)) = self.finish(number) {
            let task = Task::Put(Put { bytes: letter.0.len() as u32, ..put.clone() });
            self.send(cx, number, task, Request::Put { mailbox: put.mailbox, name: put.name, letter });
        }
    }

    fn send(&mut self, cx: &mut Context<'_>, number: u64, task: Task, request: Request) {
        self.open.insert(number, (task, Stage::Sent(cx.now)));
        cx.output(match self.carrier {
            Carrier::Folder => Output::MailFolder { number, request },
            Carrier::Relay(to) => {
                let message = ToRelay::Mail { number, request };
                Output::Send { to, lane: message.lane(), slot: RELAY_SLOT, bytes: message.encode() }
            }
        });
    }

    /// Returns the task that this answer is awaited for. It stays open until [`Requests::finish`].
    pub(super) fn on_answer(&mut self, now: Moment, number: u64) -> Option<Task> {
        self.on_progress();
        let (task, stage) = self.open.get_mut(&number)?;
        let Stage::Sent(sent_at) = *stage else { return None };
        *stage = Stage::Finishing;
        let window = if now.since(sent_at) <= QUICK_ANSWER { self.window + 1 } else { self.window / 2 };
        self.window = window.clamp(1, MAIL_REQUESTS_MAX);
        Some(task.clone())
    }
}
