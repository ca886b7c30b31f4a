//! Says where this member's writes and files are on their way to the others, and waits for the mail.
//!
//! The rules are in [`chinwag_node::mail`]. The sentences stand here once, for `status`, `top` and the page.

use crate::engine::{Engine, State, requests};
use crate::ops::keys::reader;
use crate::roster::Names;
use chinwag_api::mail::{self, Carrier, Delivery, Mail, Place};
use chinwag_api::{Failure, english, human};
use chinwag_base::limits::MAIL_MEMBERS_MAX;
use chinwag_base::{BlobHash, FileName, NodeId, PROTOCOL_VERSION};
use chinwag_crdt::Dot;
use chinwag_node::Node;
use chinwag_node::mail::{self as rules, Obstacle, Unread, Whereabouts};
use chinwag_os::clock;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const NAMED_FILES_MAX: usize = 5;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The longest wait of a command for the letters that are being read.
const READ_WAIT: Duration = Duration::from_secs(10);
/// A download waits this long for the next blob from a letter, as for one from a peer.
const BLOB_WAIT: Duration = Duration::from_mins(1);

/// The node, with the names of its members and of its folder.
struct Describer<'a> {
    node: &'a Node,
    names: &'a Names,
    folder: String,
}

async fn describe<T: Send + 'static>(
    state: &State,
    engine: &Engine,
    read: impl FnOnce(&Describer<'_>) -> T + Send + 'static,
) -> Result<T, Failure> {
    let folder = state.mail_folder().map(|it| it.path.display().to_string()).unwrap_or_default();
    Ok(engine.query(move |node, names, _| read(&Describer { node, names, folder })).await?)
}

/// `None` without a carrier.
pub(crate) async fn status(state: &State, engine: &Engine) -> Result<Option<Mail>, Failure> {
    describe(state, engine, |describer| describer.status()).await
}

/// Whether members get letters. Otherwise only they can confirm a write, and `--wait sent` is `--wait all`.
pub(crate) async fn is_on(engine: &Engine) -> Result<bool, Failure> {
    Ok(engine.query(|node, _, _| node.mail().obstacle().is_none()).await?)
}

/// Waits while the mail may bring a missing blob, unless none arrives for `timeout`. Returns whether it is stored now.
pub(crate) async fn await_blob(
    engine: &Engine,
    hash: BlobHash,
    timeout: Option<Duration>,
) -> Result<bool, Failure> {
    let look = move |node: &Node, _: &Names, _| {
        let store = node.dht().store();
        let is_stored = node.mail().obstacle().is_none() && store.has_blob(hash);
        (is_stored, node.mail().may_bring_blobs().then(|| store.usage().blobs))
    };
    let mut last_change = (Instant::now(), 0);
    loop {
        match engine.query(look).await? {
            (false, Some(blobs)) if blobs != last_change.1 => last_change = (Instant::now(), blobs),
            (false, Some(_)) if last_change.0.elapsed() < timeout.unwrap_or(BLOB_WAIT) => {}
            (is_stored, _) => return Ok(is_stored),
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Waits until each other member has the write `token`, or gets it from a carrier. Without dots, the wait is for all
/// writes. Returns each member's id with the result.
pub(crate) async fn await_sent(
    state: &State,
    token: Vec<Dot>,
    timeout: Option<Duration>,
) -> Result<Vec<(NodeId, Delivery)>, Failure> {
    let engine = state.overlay_engine().await?;
    let until = timeout.map(|timeout| clock::now() + timeout);
    let results = engine.call(requests::await_sent(token, until)).await?;
    let deliveries = move |describer: &Describer<'_>| {
        let mut all =
            Vec::from_iter(results.into_iter().map(|(id, at)| (id, describer.delivery(id, at, &[]))));
        all.sort_by(|(_, one), (_, other)| one.member.cmp(&other.member));
        all
    };
    describe(state, &engine, deliveries).await
}

/// Waits until the file `name` is on its way to no member, or until `timeout`. Returns where it is then. All members
/// but the `unconfirmed` ones have stored it.
pub(crate) async fn await_file(
    state: &State,
    name: &FileName,
    unconfirmed: impl Fn(&str) -> bool,
    timeout: Option<Duration>,
) -> Result<Vec<Delivery>, Failure> {
    let deadline = timeout.map(|timeout| Instant::now() + timeout);
    let of_name = await_sent(state, Vec::new(), timeout).await?;
    let engine = state.overlay_engine().await?;
    let mut results = Vec::new();
    for (id, mut delivery) in of_name {
        // Chunks are of no use without the name.
        if delivery.place.is_sent() && unconfirmed(&delivery.member) {
            let of_chunks = await_chunks(state, &engine, id, name, deadline).await?;
            if of_chunks != Place::OnDisk {
                delivery.place = of_chunks;
            }
        }
        results.push(delivery);
    }
    Ok(results)
}

async fn await_chunks(
    state: &State,
    engine: &Engine,
    member: NodeId,
    name: &FileName,
    deadline: Option<Instant>,
) -> Result<Place, Failure> {
    loop {
        let name = name.clone();
        let look =
            move |it: &Describer<'_>| it.delivery(member, it.node.mail().file(member, &name), &[]).place;
        let place = describe(state, engine, look).await?;
        if place != Place::Sending || deadline.is_some_and(|at| at <= Instant::now()) {
            return Ok(place);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Waits for the letters that are being read. Names what the letters of `member` may still have then.
pub(crate) async fn read_letters_of(
    state: &State,
    engine: &Engine,
    member: NodeId,
) -> Result<Vec<String>, Failure> {
    let deadline = Instant::now() + READ_WAIT;
    let is_busy = |node: &Node, _: &Names, _| node.mail().is_reading() || node.mail().may_bring_blobs();
    while engine.query(is_busy).await? && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
    describe(state, engine, move |describer| describer.unread(member)).await
}

/// Says what the mail does with a new file of this size.
pub(crate) fn note_on_file(node: &Node, bytes: u64) -> Option<String> {
    let mail = node.mail();
    if mail.obstacle().is_some() {
        return None;
    }
    let instalment = mail.carriers().iter().filter_map(|carrier| carrier.instalment_bytes).max();
    Some(match instalment.filter(|instalment| bytes > *instalment).map(human::size) {
        _ if !mail.carries_files() => too_many_for_files(node),
        Some(size) => format!("mail takes it in instalments of about {size}, each after the recipient has read the last one"),
        None => "mail takes it to the offline members while this daemon runs; `chinwag status` shows how far it is".to_owned(),
    })
}

/// Says what the mail loses if `joiners` further members join.
pub(crate) fn note_on_invite(node: &Node, joiners: usize) -> Option<String> {
    let mail = node.mail();
    let members = node.membership().records().count();
    if mail.obstacle().is_some() {
        None
    } else if members + joiners > MAIL_MEMBERS_MAX {
        Some(format!("mail ends once the overlay has more than {MAIL_MEMBERS_MAX} members; it has {members}"))
    } else {
        let ends_files = mail.carries_files() && members + joiners > mail.file_members_max();
        ends_files.then(|| format!("{}; the overlay has {members}", too_many_for_files(node)))
    }
}

fn too_many_for_files(node: &Node) -> String {
    format!("mail carries no files among more than {} members", node.mail().file_members_max())
}

impl Describer<'_> {
    fn status(&self) -> Option<Mail> {
        let view = self.node.mail();
        let carriers = Vec::from_iter(view.carriers().into_iter().map(|status| self.carrier(&status)));
        if carriers.is_empty() {
            return None;
        }
        let mut mail = Mail {
            carriers,
            writes: Vec::new(),
            files: Vec::new(),
            may_close_lid: false,
            messages: Vec::new(),
        };
        if let Some(obstacle) = view.obstacle() {
            mail.messages.push(format!("off, because {}", self.reason(obstacle)));
            return Some(mail);
        }

        for member in self.others() {
            let writes = view.writes(member, reader::unchecked(self.node).clock());
            mail.writes.push(self.delivery(member, writes, &[]));
            let (files, names) = view.files(member);
            mail.files.push(self.delivery(member, files, &names));
        }
        let is_safe = |it: &Delivery| matches!(it.place, Place::OnDisk | Place::AtRelay { .. });
        mail.may_close_lid = mail.carriers.iter().any(|carrier| !carrier.is_folder)
            && !mail.writes.is_empty()
            && mail.writes.iter().chain(&mail.files).all(is_safe);
        mail.messages = progress(&mail, view.carries_files());
        mail.messages.extend((!view.carries_files()).then(|| too_many_for_files(self.node)));

        for Carrier { name, problem, .. } in &mail.carriers {
            let message = problem.as_ref().map(|problem| format!("{name} {problem}"));
            mail.messages.extend(message.filter(|it| mail.messages.iter().all(|said| !said.contains(it))));
        }
        mail.messages.extend(self.others().into_iter().filter_map(|member| self.trouble_from(member)));
        Some(mail)
    }

    /// Sorted by name.
    fn others(&self) -> Vec<NodeId> {
        let membership = self.node.membership();
        let mut ids =
            Vec::from_iter(membership.records().map(|it| it.id()).filter(|id| *id != membership.me()));
        ids.sort_by_cached_key(|id| self.names.label(id));
        ids
    }

    fn unread(&self, member: NodeId) -> Vec<String> {
        let Unread { writes, files, carriers } = self.node.mail().unread(member);
        let mut parts = Vec::from_iter((writes > 0).then(|| english::count(writes, "write")));
        let names = Vec::from_iter(files.iter().map(ToString::to_string));
        parts.extend(
            (!names.is_empty())
                .then(|| format!("chunks of {}", english::list_first(&names, NAMED_FILES_MAX))),
        );
        parts.extend(carriers.into_iter().map(|carrier| format!("any letters at {}", self.name_of(carrier))));
        parts
    }

    /// Why the letters of `member` don't bring all its writes.
    fn trouble_from(&self, member: NodeId) -> Option<String> {
        let name = self.names.label(&member);
        if let Some(version) = self.node.mail().other_version(member) {
            let older = if version > PROTOCOL_VERSION { "this machine" } else { &name };
            return Some(format!("{name}'s letters have protocol {version}: upgrade chinwag on {older}"));
        }
        let is_behind = self.node.mail().is_behind(member);
        is_behind.then(|| format!("{name} has writes that mail can't bring, so both must be online together"))
    }

    fn carrier(&self, status: &rules::CarrierStatus) -> Carrier {
        Carrier {
            is_folder: status.carrier == rules::Carrier::Folder,
            name: self.name_of(status.carrier),
            is_listed: status.instalment_bytes.is_some(),
            problem: status.problem.map(|problem| problem.to_string()),
        }
    }

    fn name_of(&self, carrier: rules::Carrier) -> String {
        self.node.mail().relay_address(carrier).map_or_else(|| self.folder.clone(), |at| at.to_string())
    }

    fn delivery(&self, member: NodeId, whereabouts: Whereabouts, files: &[FileName]) -> Delivery {
        let place = match whereabouts {
            Whereabouts::OnDisk => Place::OnDisk,
            Whereabouts::Left(rules::Carrier::Folder) => Place::InFolder { folder: self.folder.clone() },
            Whereabouts::Left(relay) => Place::AtRelay { relay: self.name_of(relay) },
            Whereabouts::Sending => Place::Sending,
            Whereabouts::OnlyHere(obstacle) => Place::OnlyHere { why: self.reason(obstacle) },
        };
        let files = files.iter().take(NAMED_FILES_MAX).map(ToString::to_string).collect();
        Delivery { member: self.names.label(&member), place, files }
    }

    fn reason(&self, obstacle: Obstacle) -> String {
        match obstacle {
            Obstacle::MustMeet => "mail can't bring some older writes: be online together once".to_owned(),
            Obstacle::Unconfirmed => "no letter from that machine confirms some older writes yet".to_owned(),
            Obstacle::NoRoomForChunks => "the relay or folder has no room for chunks".to_owned(),
            Obstacle::MailboxFull => "the letters that wait must be read first".to_owned(),
            Obstacle::Instalments => "the instalment that waits must be read first".to_owned(),
            Obstacle::ChunksMissing => "this machine lacks some chunks".to_owned(),
            Obstacle::Metered(member) => format!("{}'s network is metered", self.names.label(&member)),
            Obstacle::LongSilent => "chunks wait only for a member that was seen within 30 days".to_owned(),
            Obstacle::NoNote => {
                "no letter has come from that machine, which must first run with this relay or folder"
                    .to_owned()
            }
            Obstacle::Carrier(carrier) => {
                let status = self.node.mail().carriers().into_iter().find(|it| it.carrier == carrier);
                let problem =
                    status.and_then(|it| it.problem).map_or("has failed".to_owned(), |it| it.to_string());
                format!("{} {problem}", self.name_of(carrier))
            }
            Obstacle::TooManyMembers if self.node.mail().obstacle().is_none() => {
                too_many_for_files(self.node)
            }
            Obstacle::TooManyMembers => format!("the overlay has more than {MAIL_MEMBERS_MAX} members"),
            Obstacle::Inactive => "this machine is no complete member".to_owned(),
            Obstacle::NoCarrier => "there is no relay or folder for mail".to_owned(),
        }
    }
}

/// The sentences about the writes and files that aren't on each member's disk yet.
fn progress(mail: &Mail, carries_files: bool) -> Vec<String> {
    let is_open = |it: &&Delivery| it.place != Place::OnDisk;
    let writes = Vec::from_iter(mail.writes.iter().filter(is_open));
    let files = Vec::from_iter(mail.files.iter().filter(is_open));
    let lid = if mail.may_close_lid { "; you can close the lid" } else { "" };
    if writes.is_empty() && files.is_empty() {
        let carriers = Vec::from_iter(mail.carriers.iter().map(|carrier| carrier.name.clone()));
        return vec![format!("nothing needs to go through {}{lid}", english::list(&carriers))];
    }

    if writes.iter().chain(&files).all(|it| it.place.is_sent()) {
        let is_new = |file: &&Delivery| {
            !writes.iter().any(|it| (&it.member, &it.place) == (&file.member, &file.place))
        };
        let places = mail::describe(writes.iter().copied().chain(files.iter().copied().filter(is_new)));
        return vec![format!("everything is {}{lid}", places.join(", and "))];
    }

    let names = BTreeSet::from_iter(files.iter().flat_map(|it| it.files.iter().cloned()));
    let names = Vec::from_iter(names.into_iter().take(NAMED_FILES_MAX));
    let subject = if names.is_empty() { "files".to_owned() } else { format!("files ({})", names.join(", ")) };
    let files = if carries_files { files } else { Vec::new() };
    let mut messages = Vec::new();
    // `top` and the page show only the first sentence.
    for is_sent in [false, true] {
        for (subject, deliveries) in [("writes are", &writes), (&format!("{subject} are"), &files)] {
            let places =
                mail::describe(deliveries.iter().copied().filter(|it| it.place.is_sent() == is_sent));
            messages.extend(places.iter().map(|place| format!("{subject} {place}")));
        }
    }
    messages
}
