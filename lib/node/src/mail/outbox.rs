//! Keeps one mailbox of this node as its recipient needs it.
//!
//! A *review* compares the mailbox with the recipient's row and note. It finds the letters that are missing, which are
//! then posted in one *round*, and those that are surplus. A replaced letter becomes surplus only in the review after
//! the round, so no deletion precedes its replacement.

use super::context::Context;
use super::letter::{Body, Head, Letter, Note, dots_of};
use super::letters::{Content, Letters, is_of};
use super::pace::Pace;
use super::requests::{Put, Requests};
use super::shipment::{FileProgress, Shipment};
use super::status::{Obstacle, Whereabouts};
use super::walk::{Draft, Walk};
use super::{Carrier, Event, Situation, notes};
use chinwag_base::limits::{MAIL_MEMBERS_MAX, MAILBOX_KEY_LETTERS_MAX};
use chinwag_base::mail::seal::OpenError;
use chinwag_base::mail::{LetterName, Mailbox, Refusal, Serial};
use chinwag_base::{BlobHash, FileName, Moment, WallTime};
use chinwag_crdt::Clock;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(5);
/// For a folder, whose sync client uploads each file, and on a metered network.
const SLOW_INTERVAL: Duration = Duration::from_secs(30);
/// The delay of a review after a write, if the recipient is connected.
const CONNECTED_DELAY: Duration = Duration::from_secs(5);
/// The interval of the reviews without a cause, which notice an old note and the end of a delay.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// The same while the carrier hangs, so that a write is posted soon after it has answered.
const HANGING_INTERVAL: Duration = Duration::from_secs(1);
/// A sync client may send a deletion before the letter that replaces it.
const FOLDER_DELETION_DELAY_MS: u64 = 5 * 60 * 1_000;
/// The silence after which a member gets no more chunks, so that a forgotten laptop doesn't fill the carrier.
const SILENCE_MS_MAX: u64 = 30 * 24 * 3_600 * 1_000;
/// The pause after a carrier was too full for a chunk, unless the recipient takes an instalment before.
const FULL_PAUSE: Duration = Duration::from_secs(3_600);

#[derive(Debug)]
pub(super) struct Outbox {
    carrier: Carrier,
    mailbox: Mailbox,
    review_at: Moment,
    pace: Pace,
    /// The rest of the running round.
    drafts: VecDeque<Draft>,
    note: Option<Arc<Note>>,
    /// The new writes in the parcels that the running round has stored.
    posted_writes: u64,
    /// Why the carrier has refused a note or a parcel, until the next attempt has succeeded.
    refusal: Option<Refusal>,
    awaits_retry: bool,
    /// The surplus notes and parcels, each with the time since which its replacement exists.
    surplus: BTreeMap<LetterName, WallTime>,
    keys: KeyProgress,
    chunks: Chunks,
}

/// The result of the last review.
#[derive(Debug, Default)]
struct KeyProgress {
    /// The writes that the recipient has after reading the mailbox.
    certain: Clock,
    /// The writes that the letters show this node to have.
    told: Clock,
    obstacle: Option<Obstacle>,
    must_meet: bool,
}

#[derive(Debug, Default)]
struct Chunks {
    shipment: Shipment,
    /// The version of the inventory and the recipient's note that it follows from.
    chosen_for: Option<(u64, Serial)>,
    queue: VecDeque<(LetterName, BlobHash)>,
    full_until: Option<Moment>,
    /// `None` until the first review with a settled inventory.
    progress: Option<FileProgress>,
    obstacle: Option<Obstacle>,
    /// Whether a chunk was stored since the last review.
    has_posted: bool,
}

/// The two mailboxes between this node and a member.
#[derive(Clone, Copy)]
pub(super) struct Pair<'a> {
    pub(super) own: &'a Letters,
    pub(super) theirs: &'a Letters,
}

impl Outbox {
    pub(super) fn new(carrier: Carrier, mailbox: Mailbox) -> Self {
        Outbox {
            carrier,
            mailbox,
            review_at: Moment::ZERO,
            pace: Pace::default(),
            drafts: VecDeque::new(),
            note: None,
            posted_writes: 0,
            refusal: None,
            awaits_retry: false,
            surplus: BTreeMap::new(),
            keys: KeyProgress::default(),
            chunks: Chunks::default(),
        }
    }

    /// Ends the running round, and plans a review.
    pub(super) fn reconsider(&mut self) {
        self.drafts.clear();
        self.note = None;
        self.chunks.queue.clear();
        self.review_soon();
    }

    pub(super) fn review_soon(&mut self) {
        self.review_at = Moment::ZERO;
    }

    pub(super) fn on_clock_changed(&mut self, cx: &Context<'_>, situation: &Situation<'_>) {
        let is_away = situation.is_away(self.mailbox.to);
        let due = if is_away { self.next_round(cx, situation) } else { cx.now + CONNECTED_DELAY };
        self.review_at = self.review_at.min(due);
    }

    pub(super) fn retry(&mut self) {
        self.awaits_retry = false;
        self.review_soon();
    }

    fn interval(&self, cx: &Context<'_>) -> Duration {
        if self.carrier == Carrier::Folder || cx.membership.is_metered(&cx.me()) {
            SLOW_INTERVAL
        } else {
            INTERVAL
        }
    }

    fn next_round(&self, cx: &Context<'_>, situation: &Situation<'_>) -> Moment {
        if situation.is_urgent { cx.now } else { self.pace.next_round(cx.now, self.interval(cx)) }
    }

    fn is_posting(&self, requests: &Requests) -> bool {
        !self.drafts.is_empty()
            || self.note.is_some()
            || requests.puts_to(self.mailbox).any(|name| !name.is_chunk())
    }
}

/// Reviews.
impl Outbox {
    /// Reviews the mailbox if that is due. Returns the letters to delete.
    pub(super) fn review(
        &mut self,
        cx: &mut Context<'_>,
        situation: &Situation<'_>,
        requests: &Requests,
        pair: Pair<'_>,
    ) -> Vec<LetterName> {
        if self.is_posting(requests) || !cx.has_reached(self.review_at) {
            return Vec::new();
        }
        self.review_at = cx.now + if situation.may_post { IDLE_INTERVAL } else { HANGING_INTERVAL };
        let me = cx.gossip.replica().me();
        // A note of a later process shows that this one is outdated, and it is about to restart.
        if pair.own.note().is_some_and(|(serial, _)| serial.generation > me.generation) {
            return Vec::new();
        }

        let must_meet_before = self.keys.must_meet;
        let taken = self.review_keys(cx, situation, pair);
        let Mailbox { to, .. } = self.mailbox;
        // A connected recipient confirms its parcels by gossip, which causes no review.
        if !taken.is_empty() && !situation.is_away(to) {
            self.review_at = self.review_at.min(cx.now + CONNECTED_DELAY);
        }
        let writes = std::mem::take(&mut self.posted_writes);
        if writes > 0 && !self.keys.must_meet {
            cx.event(Event::Left { to, carrier: self.carrier, writes });
        }
        if self.keys.must_meet && !must_meet_before {
            cx.event(Event::MustMeet { member: to, is_behind: false });
        }

        // The walk doesn't reach the parcels behind an unreadable or a missing one, although they may be needed.
        let may_delete = self.drafts.is_empty() && !pair.own.has_postponed() && !pair.theirs.has_postponed();
        let mut surplus = if may_delete { self.surplus_letters(cx, pair, &taken) } else { Vec::new() };
        surplus.extend(self.review_chunks(cx, situation, requests, pair));
        cx.continue_at(self.review_at);
        surplus
    }

    /// Walks the parcels, and begins a round if letters are missing. Returns the parcels that the walk has taken.
    fn review_keys(
        &mut self,
        cx: &Context<'_>,
        situation: &Situation<'_>,
        pair: Pair<'_>,
    ) -> BTreeSet<LetterName> {
        let to = self.mailbox.to;
        let their_note = pair.theirs.note().map(|(_, note)| note);
        let is_refused = |name: LetterName| their_note.is_some_and(|note| note.refused.contains(&name));
        let parcels = pair.own.parcels().filter(|parcel| !is_refused(parcel.name));
        let walk = Walk::new(cx.gossip.replica(), self.row(cx, pair.theirs), parcels.collect());

        let is_away = situation.is_away(to);
        // The log may have dropped a write because a third member has reported that the recipient has it.
        let is_shown =
            |writes: &Clock| cx.gossip.shown(to).clock().is_some_and(|shown| shown.contains_all(writes));
        let must_meet =
            is_away && their_note.is_some() && !walk.assumed().is_empty() && !is_shown(walk.assumed());
        let obstacle = if their_note.is_none() {
            Some(Obstacle::NoNote)
        } else if !walk.assumed().is_empty() {
            Some(if is_shown(walk.assumed()) { Obstacle::Unconfirmed } else { Obstacle::MustMeet })
        } else {
            (walk.room() == 0).then_some(Obstacle::MailboxFull)
        };

        let mut posted = Clock::new();
        let generation = cx.gossip.replica().me().generation;
        walk.taken().filter(|it| is_of(it.name, generation)).for_each(|it| posted.merge(&it.head.brings));
        let last_note = pair.own.note().filter(|(serial, _)| !is_refused(LetterName::Note(*serial)));
        let mut told = posted.clone();
        if let Some((_, note)) = last_note.filter(|(serial, _)| serial.generation == generation) {
            told.merge(&note.clock);
        }
        self.keys = KeyProgress { certain: walk.certain().clone(), told, obstacle, must_meet };

        let next_round = self.next_round(cx, situation);
        if next_round > cx.now {
            self.review_at = self.review_at.min(next_round);
        } else if situation.may_post && !self.awaits_retry {
            // Only a note proves that its sender has ended its join, and reads this carrier.
            if is_away && their_note.is_some() && !walk.is_complete() && walk.room() > 0 {
                self.drafts = walk.drafts().into();
                self.drafts.iter().for_each(|draft| posted.merge(&dots_of(&draft.bundles)));
            }
            self.note =
                self.next_note(cx, situation, pair.theirs, last_note.map(|(_, note)| &**note), &posted);
            if self.drafts.is_empty() && self.note.is_none() {
                self.refusal = None;
            } else {
                self.pace.on_round(cx.now, self.interval(cx));
            }
        }
        walk.taken().map(|parcel| parcel.name).collect()
    }

    /// The recipient's own word. Gossip's row leaves out the writers that this node doesn't know, but the fold of a
    /// parcel depends on them.
    fn row(&self, cx: &Context<'_>, theirs: &Letters) -> Clock {
        let kept = cx.gossip.kept(self.mailbox.to);
        match theirs.word() {
            Some(word) if word.generation > kept.generation() => word.clock,
            Some(mut word) if word.generation == kept.generation() => {
                word.clock.merge(&kept.clock());
                word.clock
            }
            _ => kept.clock(),
        }
    }

    fn next_note(
        &self,
        cx: &Context<'_>,
        situation: &Situation<'_>,
        theirs: &Letters,
        last: Option<&Note>,
        posted: &Clock,
    ) -> Option<Arc<Note>> {
        // A note that names too many files as missing would cause their upload. The settling causes a review.
        if situation.inventory.is_some_and(|inventory| inventory.version().is_none()) {
            return None;
        }
        let write = || notes::write(cx, situation, self.mailbox.to, theirs, self.keys.must_meet);
        let note = match last {
            // The recipient would otherwise go on posting, and say that its writes are on their way.
            _ if situation.has_too_many_members => {
                last.filter(|it| it.others.len() < MAIL_MEMBERS_MAX).map(|_| write())
            }
            None => Some(write()),
            Some(last) if situation.is_away(self.mailbox.to) => {
                Some(write()).filter(|new| notes::is_news(last, new, posted, situation.is_fetching))
            }
            Some(last) => notes::is_news_for_peer(cx, situation, last).then(write),
        };
        note.map(Arc::new)
    }

    /// The notes and parcels that are no longer needed, and whose delay has passed.
    fn surplus_letters(
        &mut self,
        cx: &Context<'_>,
        pair: Pair<'_>,
        taken: &BTreeSet<LetterName>,
    ) -> Vec<LetterName> {
        let own = pair.own;
        let note = own.note();
        let newest = own.parcels().map(|parcel| parcel.head.at).chain(note.map(|(_, note)| note.at)).max();
        let before = std::mem::take(&mut self.surplus);
        for (name, _, content) in own.notes_and_parcels() {
            let is_surplus = match (name, content) {
                (_, Content::Refused(OpenError::Damaged)) => true,
                // The recipient reads this letter if it still has that version.
                (_, Content::Refused(OpenError::Version(_))) => pair.theirs.note().is_some(),
                (LetterName::Note(serial), _) => note.is_some_and(|(newest, _)| serial < newest),
                (_, Content::Parcel(_)) => !taken.contains(&name),
                _ => false,
            };
            if is_surplus {
                self.surplus.insert(name, before.get(&name).copied().or(newest).unwrap_or_default());
            }
        }

        // A script that waits for each write would otherwise fill the mailbox within the delay.
        let is_crowded = self.surplus.len() > MAILBOX_KEY_LETTERS_MAX / 4;
        let delay_ms =
            if self.carrier == Carrier::Folder && !is_crowded { FOLDER_DELETION_DELAY_MS } else { 0 };
        let due = self
            .surplus
            .iter()
            .filter(|(_, since)| since.unix_ms().abs_diff(cx.wall().unix_ms()) >= delay_ms);
        due.map(|(name, _)| *name).collect()
    }

    /// Queues the missing chunks, and returns the surplus ones.
    fn review_chunks(
        &mut self,
        cx: &mut Context<'_>,
        situation: &Situation<'_>,
        requests: &Requests,
        pair: Pair<'_>,
    ) -> Vec<LetterName> {
        let to = self.mailbox.to;
        let chunks = &mut self.chunks;
        let Some(inventory) = situation.inventory else {
            *chunks = Chunks::default();
            return pair.own.chunks().collect();
        };
        let (Some((serial, note)), Some(version), Some(key)) =
            (pair.theirs.note(), inventory.version(), cx.key(self.mailbox))
        else {
            chunks.progress = None;
            return Vec::new();
        };

        let mut surplus = Vec::new();
        let before = chunks.chosen_for.replace((version, serial));
        if before != Some((version, serial)) {
            chunks.shipment = Shipment::new(cx, inventory, &key, note);
        }
        if before.is_none_or(|(_, earlier)| earlier != serial) {
            chunks.full_until = None;
            surplus.extend(note.refused.iter().filter(|name| name.is_chunk() && pair.own.contains(name)));
        }
        chunks.full_until.take_if(|until| *until <= cx.now);

        let is_silent =
            cx.gossip.kept(to).last_seen().is_some_and(|at| at.plus_ms(SILENCE_MS_MAX) < cx.wall());
        let needed = if is_silent { &[] } else { chunks.shipment.chunks() };
        let names = BTreeSet::from_iter(needed.iter().map(|(name, _)| *name));
        surplus.extend(pair.own.chunks().filter(|name| !names.contains(name)));

        let progress = chunks.shipment.progress(pair.own);
        let metered = [cx.me(), to].into_iter().find(|member| cx.membership.is_metered(member));
        let hindrance = metered.map(Obstacle::Metered).or(is_silent.then_some(Obstacle::LongSilent));
        chunks.queue.clear();
        if hindrance.is_none()
            && chunks.full_until.is_none()
            && situation.is_away(to)
            && situation.may_post
            && !self.awaits_retry
        {
            let running = BTreeSet::from_iter(requests.puts_to(self.mailbox));
            chunks.queue.extend(
                needed.iter().filter(|(name, _)| !pair.own.contains(name) && !running.contains(name)),
            );
        }

        let is_uploading =
            !chunks.queue.is_empty() || requests.puts_to(self.mailbox).any(|name| name.is_chunk());
        let rest = if progress.has_unavailable {
            Obstacle::ChunksMissing
        } else if chunks.full_until.is_some() && pair.own.chunks().next().is_none() {
            Obstacle::NoRoomForChunks
        } else {
            Obstacle::Instalments
        };
        let is_stalled = !is_uploading && situation.may_post && !self.awaits_retry && surplus.is_empty();
        chunks.obstacle = hindrance.or(is_stalled.then_some(rest));

        if std::mem::take(&mut chunks.has_posted) {
            let earlier =
                chunks.progress.as_ref().map(|it| BTreeSet::from_iter(&it.left)).unwrap_or_default();
            let files = Vec::from_iter(progress.left.iter().filter(|name| !earlier.contains(name)).cloned());
            if !files.is_empty() {
                cx.event(Event::FilesLeft { to, carrier: self.carrier, files });
            }
        }
        chunks.progress = Some(progress);
        surplus
    }
}

/// Posts.
impl Outbox {
    /// Begins the next put of the running round. The note is last, so that it doesn't name writes that are still on
    /// their way. Returns false if there is none.
    pub(super) fn post_next(&mut self, cx: &mut Context<'_>, requests: &mut Requests) -> bool {
        let (name, content, letter, new_writes) = if let Some(draft) = self.drafts.pop_front() {
            let Draft { needs, bundles, new_writes } = draft;
            let head = Arc::new(Head { at: cx.wall(), needs, brings: dots_of(&bundles) });
            let letter = Letter::Parcel(head.clone(), Some(Body { access: cx.access_changes(), bundles }));
            (LetterName::Parcel(cx.next_serial()), Content::Parcel(head), letter, new_writes)
        } else if let Some(note) = self.note.take() {
            (LetterName::Note(cx.next_serial()), Content::Note(note.clone()), Letter::Note(note), 0)
        } else {
            return false;
        };
        let number = requests.prepare(cx, Put { mailbox: self.mailbox, name, content, bytes: 0, new_writes });
        requests.seal(cx, number, letter);
        true
    }

    /// Returns false if no chunk waits.
    pub(super) fn post_next_chunk(&mut self, cx: &mut Context<'_>, requests: &mut Requests) -> bool {
        let Some((name, hash)) = self.chunks.queue.pop_front() else { return false };
        let put = Put { mailbox: self.mailbox, name, content: Content::Unread, bytes: 0, new_writes: 0 };
        let number = requests.prepare(cx, put);
        cx.read_blob(number, hash);
        true
    }

    pub(super) fn on_stored(&mut self, put: &Put, requests: &Requests) {
        if put.name.is_chunk() {
            self.chunks.has_posted = true;
            if !self.chunks.queue.is_empty() || requests.puts_to(self.mailbox).any(|name| name.is_chunk()) {
                return;
            }
        }
        self.refusal.take_if(|_| !self.awaits_retry);
        self.posted_writes += put.new_writes;
        self.review_soon();
    }

    /// Returns whether the put should be repeated after a pause.
    pub(super) fn on_refused(&mut self, now: Moment, put: &Put, why: Refusal) -> bool {
        if put.name.is_chunk() && why == Refusal::Full {
            self.chunks.full_until = Some(now + FULL_PAUSE);
            self.chunks.queue.clear();
            self.review_soon();
            return false;
        }
        if why != Refusal::Busy {
            self.refusal = Some(why);
        }
        self.postpone();
        true
    }

    /// Posts nothing until [`Outbox::retry`].
    pub(super) fn postpone(&mut self) {
        self.awaits_retry = true;
        // The parcels that follow a missing one are not left yet.
        self.posted_writes = 0;
        self.reconsider();
    }
}

/// Queries.
impl Outbox {
    pub(super) fn refusal(&self) -> Option<Refusal> {
        self.refusal
    }

    pub(super) fn has_left(&self, writes: &Clock) -> bool {
        self.keys.certain.contains_all(writes)
    }

    /// Whether the letters show that this node has `writes`.
    pub(super) fn has_told(&self, writes: &Clock) -> bool {
        self.keys.told.contains_all(writes)
    }

    /// Why further writes wouldn't reach the recipient.
    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        self.keys.obstacle
    }

    /// Where the files are that this node has to send, and the names of those that the recipient doesn't have yet.
    /// `None` until that is known.
    pub(super) fn files(
        &self,
        is_selected: impl Fn(&FileName) -> bool,
    ) -> Option<(Whereabouts, Vec<FileName>)> {
        let FileProgress { left, unsent, .. } = self.chunks.progress.as_ref()?;
        let [left, unsent] =
            [left, unsent].map(|names| Vec::from_iter(names.iter().filter(|it| is_selected(it)).cloned()));
        Some(if !unsent.is_empty() {
            (self.chunks.obstacle.map_or(Whereabouts::Sending, Whereabouts::OnlyHere), unsent)
        } else if !left.is_empty() {
            (Whereabouts::Left(self.carrier), left)
        } else {
            (Whereabouts::OnDisk, Vec::new())
        })
    }

    pub(super) fn lacked_files(&self) -> Option<impl Iterator<Item = &FileName> + Clone> {
        let FileProgress { left, unsent, .. } = self.chunks.progress.as_ref()?;
        Some(left.iter().chain(unsent))
    }

    /// Whether [`Outbox::files`] describes this version of the inventory.
    pub(super) fn follows(&self, version: Option<u64>) -> bool {
        version.is_some() && self.chunks.chosen_for.map(|(chosen_for, _)| chosen_for) == version
    }
}
