//! Summarises an overlay's state in two parts: a heading with the most important fact, and a line of details.
//!
//! `chinwag top` and the web page show the same sentences. `web/page/summaries.json` has a view and its
//! expected sentences for every case, and is the test fixture of both. Names are not escaped or shortened
//! here; the caller must do that.

mod attention;

use super::text::{count, format_all_members, format_unreplicated_writes, list, thousands};
use chinwag_api::english::by_number;
use chinwag_api::{NoRoom, Problem, Receiving, UnreplicatedFiles, human};
use chinwag_base::{HealthKind, MemberHealth};
use serde::Deserialize;

/// The most member names in a sentence. More members are counted instead.
const NAMES_MAX: usize = 3;
/// Kinds of `chinwag_api::Problem` that keep the daemon from writing to its disk.
const DISK_PROBLEMS: [&str; 3] = ["storage", "space", "disk"];
/// The kind of `chinwag_api::Problem` that a daemon reports when its machine has no network.
const OFFLINE: &str = "offline";

/// The input of a summary: an overlay at one moment, as one of its members sees it.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct View {
    /// The name of the member whose view this is.
    pub(crate) name: String,
    /// The reason why the daemon's status could not be fetched, if it couldn't.
    pub(crate) failure: Option<FetchError>,
    /// The time of the view as text, unless the view is live.
    pub(crate) at: Option<String>,
    /// All problems in `status` and `members`.
    pub(crate) problems: Vec<Problem>,
    /// The number of keys in conflict, from the daemon's status.
    pub(crate) conflicts: u64,
    pub(crate) no_room: NoRoom,
    /// Whether the queried daemon belongs to no overlay.
    pub(crate) no_overlay: bool,
    /// The incoming state transfer, from the daemon's status.
    pub(crate) transfer: Option<Transfer>,
    /// The members that are receiving a file, from the daemon's status.
    pub(crate) receiving: Vec<Receiving>,
    /// The number of keys, from the daemon's status.
    pub(crate) keys: Option<u64>,
    /// The number of writes that no other member has, from the daemon's status.
    pub(crate) only_here: u64,
    /// The files that aren't known to have a second copy, from the daemon's status.
    pub(crate) unreplicated_files: Option<UnreplicatedFiles>,
    /// The first sentence about mail in the daemon's status.
    pub(crate) mail: Option<String>,
    /// All members, including the queried daemon.
    pub(crate) members: Vec<MemberView>,
}

/// The reason why a daemon's status could not be fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FetchError {
    /// The daemon does not answer.
    Daemon,
    /// `chinwag web` does not answer.
    Web,
    /// `chinwag web` refuses the token, or the page has none.
    Token,
}

/// A state transfer in progress.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Transfer {
    /// The sender's name.
    pub(crate) from: String,
    /// The number of cells that have arrived.
    pub(crate) cells: u64,
    /// The total number of cells, if known.
    #[serde(default)]
    pub(crate) of: Option<u64>,
}

/// A member at the moment of the view.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MemberView {
    pub(crate) name: String,
    /// Whether this member is the queried daemon.
    #[serde(rename = "self", default)]
    pub(crate) is_self: bool,
    /// The member's health, in the one-byte encoding of the history's samples.
    pub(crate) health: u8,
    /// The number of writes that the member lacks.
    #[serde(default)]
    pub(crate) behind: Option<u64>,
    /// The time until a suspected member is declared down.
    #[serde(default)]
    pub(crate) down_in_ms: Option<u64>,
}

impl MemberView {
    fn kind(&self) -> HealthKind {
        match MemberHealth::from_byte(self.health).kind() {
            // The queried daemon has replied, so it is running even without a health sample.
            HealthKind::Blank if self.is_self => HealthKind::InSync,
            kind => kind,
        }
    }
}

/// A heading that suffices alone, and a line of detail, which may be empty. Commands are between backticks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Summary {
    /// The most important fact.
    pub(crate) heading: String,
    /// The details below the heading; may be empty.
    pub(crate) line: String,
    /// Whether all members are up and have the same state.
    pub(crate) is_agreed: bool,
}

impl Summary {
    fn new(heading: impl Into<String>, line: impl Into<String>) -> Self {
        Summary { heading: heading.into(), line: line.into(), is_agreed: false }
    }
}

/// Summarises the overlay's state in `view`. The most important fact becomes the heading.
pub(crate) fn summarize(view: &View) -> Summary {
    let name = &view.name;
    match (view.failure, &view.at) {
        (Some(failure), at) => summarize_fetch_error(name, failure, at.as_deref()),
        (None, Some(at)) => summarize_past_view(view, at),
        (None, None) => attention::add(summarize_live_view(view), view),
    }
}

fn summarize_fetch_error(name: &str, failure: FetchError, at: Option<&str>) -> Summary {
    match failure {
        FetchError::Daemon => {
            let as_of = at.map(|at| format!("This is as of {at}. ")).unwrap_or_default();
            let line = format!("{as_of}The daemon has stopped or hangs. `chinwag doctor` says more.");
            Summary::new(format!("{name} does not answer."), line)
        }
        FetchError::Web => Summary::new("Connection lost.", "Run `chinwag web` again."),
        FetchError::Token => Summary::new(
            "This page needs its link.",
            "Copy the whole address that `chinwag web` printed, including the part after #.",
        ),
    }
}

fn summarize_live_view(view: &View) -> Summary {
    let View { name, problems, .. } = view;
    if view.no_overlay {
        return Summary::new(
            format!("{name} belongs to no overlay yet."),
            "Type `chinwag init NAME`, or `chinwag join INVITE`.",
        );
    }

    let mut members = if problems.iter().any(|problem| problem.kind == OFFLINE) {
        Summary::new(format!("{name} is cut off."), "The system has no route to any member.")
    } else {
        MembersByHealth::new(view).summary()
    };
    // While all members agree, unreplicated writes are just in flight, and not worth mentioning.
    if let Some(only_here) = format_unreplicated_writes(view.only_here).filter(|_| !members.is_agreed) {
        members.line = format!("{} {only_here}.", members.line).trim_start().to_owned();
    }
    if let Some(mail) = view.mail.as_ref().filter(|_| !members.is_agreed) {
        members.line = format!("{} Mail: {mail}.", members.line).trim_start().to_owned();
    }
    let unreplicated = view.unreplicated_files.as_ref().map(format_unreplicated_files);
    for files in [unreplicated, format_receiving(&view.receiving)].into_iter().flatten() {
        members = match members.is_agreed {
            true => Summary::new("The keys agree.", format!("{files}.")),
            false => Summary::new(members.heading, format!("{} {files}.", members.line).trim_start()),
        };
    }

    let (heading, line) = if problems.iter().any(|problem| DISK_PROBLEMS.contains(&problem.kind.as_str())) {
        (format!("{name} can't write to its disk."), "Reads still work. `chinwag doctor` says more.".into())
    } else if let Some(Transfer { from, cells, of }) = &view.transfer {
        let of = of.map(|of| format!(" of {}", thousands(of))).unwrap_or_default();
        (format!("{name} is catching up."), format!("{}{of} values received from {from}.", thousands(*cells)))
    } else {
        return members;
    };
    match members.is_agreed {
        true => Summary::new(heading, line),
        false => Summary::new(heading, format!("{line} {}", members.heading)),
    }
}

/// `2 files are not known to have a second copy: notes and photos`.
pub(crate) fn format_unreplicated_files(files: &UnreplicatedFiles) -> String {
    let mut names = files.names.clone();
    let unnamed = files.count.saturating_sub(names.len() as u64);
    names.extend((unnamed > 0).then(|| format!("{} more", thousands(unnamed))));
    let are = by_number(files.count, "is", "are");
    format!("{} {are} not known to have a second copy: {}", count(files.count, "file"), list(&names))
}

/// `cleo is receiving photos: 12.0 MiB of 196.0 MiB`, for the first of these members.
pub(crate) fn format_receiving(members: &[Receiving]) -> Option<String> {
    let (Receiving { member, file, bytes, of_bytes }, others) = members.split_first()?;
    let mut text =
        format!("{member} is receiving {file}: {} of {}", human::size(*bytes), human::size(*of_bytes));
    if !others.is_empty() {
        text += &format!("; chunks are on their way to {} too", count(others.len() as u64, "other"));
    }
    Some(text)
}

fn summarize_past_view(view: &View, at: &str) -> Summary {
    let observer = view.members.iter().find(|member| member.is_self);
    if observer.is_none_or(|observer| observer.health == MemberHealth::BLANK.byte()) {
        return Summary::new(
            "No record of this moment.",
            format!("{} was not running, or has restarted since.", view.name),
        );
    }
    if observer.is_some_and(|observer| observer.kind() == HealthKind::Asleep) {
        return Summary::new(format!("At {at} {} was asleep.", view.name), "");
    }
    let summary = MembersByHealth::new(view).summary();
    Summary { heading: format!("At {at} {}", summary.heading), ..summary }
}

/// The members of a view, grouped by health.
struct MembersByHealth<'a> {
    view: &'a View,
    down: Vec<&'a MemberView>,
    unreachable: Vec<&'a MemberView>,
    suspect: Vec<&'a MemberView>,
    silent: Vec<&'a MemberView>,
    behind: Vec<&'a MemberView>,
    stopped: Vec<&'a MemberView>,
    /// The number of members that are down, unreachable or stopped.
    offline: usize,
    /// The number of members that are in sync.
    agreed: usize,
    /// The number of all members, online or not.
    all: usize,
}

impl<'a> MembersByHealth<'a> {
    fn new(view: &'a View) -> Self {
        let of = |kind| view.members.iter().filter(|member| member.kind() == kind).collect::<Vec<_>>();
        let down = of(HealthKind::Down);
        let unreachable = of(HealthKind::Unreachable);
        let suspect = of(HealthKind::Suspect);
        let silent = of(HealthKind::Silent);
        let behind = of(HealthKind::Behind);
        let stopped = of(HealthKind::Stopped);
        let agreed = of(HealthKind::InSync).len() + of(HealthKind::Indirect).len();
        let offline = down.len() + unreachable.len() + stopped.len();
        let all = agreed + offline + suspect.len() + silent.len() + behind.len();
        MembersByHealth { view, down, unreachable, offline, suspect, silent, behind, stopped, agreed, all }
    }

    fn summary(&self) -> Summary {
        match self {
            _ if self.all <= 1 => self.summarize_sole_member(),
            _ if self.offline + self.suspect.len() > 0 => self.summarize_absent_members(),
            _ if !self.silent.is_empty() => self.silent_members(),
            _ if !self.behind.is_empty() => self.summarize_lagging_members(),
            _ => self.summarize_converged_members(),
        }
    }

    fn summarize_sole_member(&self) -> Summary {
        let heading = format!("{} {} the only member.", self.view.name, self.tense("is", "was"));
        let line = self.tense("Type `chinwag invite` here, and what it prints on the other machine.", "");
        Summary { is_agreed: true, ..Summary::new(heading, line) }
    }

    /// Summarises an overlay in which some members are offline or suspected.
    fn summarize_absent_members(&self) -> Summary {
        let MembersByHealth { down, unreachable, stopped, suspect, agreed, offline, all, .. } = self;
        let mut parts = Vec::new();
        if !unreachable.is_empty() {
            parts.push(self.format_cannot_reach(unreachable));
        }
        for (members, state) in [(down, "down"), (stopped, "stopped"), (suspect, "suspected")] {
            let names = match members.len() {
                0 => continue,
                // Only the first part of the heading names the total number of members.
                n if n > NAMES_MAX && !parts.is_empty() => n.to_string(),
                _ => self.names(members),
            };
            parts.push(format!("{names} {} {state}", self.verb_to_be(members)));
        }
        let heading = parts.join(", and ");

        let mut line = Vec::new();
        if !unreachable.is_empty() {
            let they = if let [one] = &unreachable[..] { &one.name } else { "they" };
            let has = self.tense("has", "had");
            let are = self.verb_to_be(unreachable);
            line.push(format!("No other member {has} confirmed that {they} {are} down."));
        }
        if *agreed > 1 {
            let is_rest = agreed + offline + suspect.len() == *all;
            let of =
                if is_rest { format!("The other {agreed}") } else { format!("{agreed} of {all} members") };
            line.push(format!("{of} {}.", self.tense("agree", "agreed")));
        } else if *offline > 0 && unreachable.is_empty() {
            line.push(format!("{} of {all} online.", all - offline));
        }
        if !self.silent.is_empty() {
            line.push(self.format_silent_members());
        }
        line.extend(self.details());
        let absent = [&down[..], unreachable, stopped].concat();
        if self.is_all_known(&absent) {
            line.push(format!("{} may have written since.", self.names(&absent)));
            let known = format!("Every known write has reached {}", format_all_members(*all as u64));
            return Summary::new(format!("{heading}. {known}."), line.join(" "));
        }
        line.extend(self.format_unconfirmed(absent));
        Summary::new(format!("{heading}."), line.join(" "))
    }

    /// Whether the online members agree, and the `absent` ones are known to have had all their writes.
    fn is_all_known(&self, absent: &[&MemberView]) -> bool {
        self.agreed + absent.len() == self.all
            && self.view.only_here == 0
            && self.view.unreplicated_files.is_none()
            && absent.iter().all(|member| member.behind == Some(0))
    }

    /// `bob is not known to have 2 writes.`
    fn format_unconfirmed(&self, mut absent: Vec<&MemberView>) -> Option<String> {
        absent.retain(|member| member.behind > Some(0));
        let writes = count(absent.iter().filter_map(|member| member.behind).max()?, "write");
        let bound = if absent.iter().all(|member| member.behind == absent[0].behind) { "" } else { "up to " };
        Some(format!(
            "{} {} not known to have {bound}{writes}.",
            self.names(&absent),
            self.verb_to_be(&absent)
        ))
    }

    /// Summarises an overlay in which some members don't respond to this daemon, but are not suspected.
    fn silent_members(&self) -> Summary {
        let silent = &self.silent;
        let mut line = Vec::new();
        // Say that other members reach the silent members only if another member responds.
        if self.agreed + self.behind.len() > 1 {
            let they = by_number(silent.len(), "it", "they");
            let can = self.tense("can", "could");
            line.push(format!("Other members {can}, so {they} {} not down.", self.verb_to_be(silent)));
        }
        line.extend(self.details());
        Summary::new(self.format_silent_members(), line.join(" "))
    }

    /// Summarises an overlay in which all members respond, but some lack writes.
    fn summarize_lagging_members(&self) -> Summary {
        let details = self.details();
        match (self.agreed, &details[..]) {
            // Avoid the heading "1 of N members agree", and use the first detail instead.
            (0 | 1, [first, rest @ ..]) => Summary::new(first, rest.join(" ")),
            (agreed, _) => {
                let heading = format!("{agreed} of {} members {}.", self.all, self.tense("agree", "agreed"));
                Summary::new(heading, details.join(" "))
            }
        }
    }

    fn summarize_converged_members(&self) -> Summary {
        let line = match self.view.keys {
            None => String::new(),
            Some(0) => "They hold no keys yet.".into(),
            Some(1) => "They hold the same key.".into(),
            Some(n) => format!("They hold the same {}.", count(n, "key")),
        };
        let every = self.tense("All", "all");
        let heading = format!("{every} {} members {}.", self.all, self.tense("agree", "agreed"));
        Summary { is_agreed: true, ..Summary::new(heading, line) }
    }

    fn format_silent_members(&self) -> String {
        format!("{}.", self.format_cannot_reach(&self.silent))
    }

    fn format_cannot_reach(&self, members: &[&MemberView]) -> String {
        let cannot = self.tense("can't", "couldn't");
        format!("{} {cannot} reach {}", self.view.name, self.names(members))
    }

    /// Returns a sentence for each member that is behind or about to be declared down,
    /// or one sentence if there are many.
    fn details(&self) -> Vec<String> {
        let MembersByHealth { suspect, behind, .. } = self;
        let is = self.tense("is", "was");
        if suspect.len() + behind.len() > NAMES_MAX {
            if behind.is_empty() {
                return Vec::new();
            }
            return vec![format!("{} {} behind.", self.names(behind), self.verb_to_be(behind))];
        }

        let mut sentences = Vec::new();
        for member in behind.iter().chain(suspect) {
            let mut clauses = Vec::new();
            if let Some(writes) = member.behind
                && writes > 0
            {
                clauses.push(format!("{is} behind by {}", count(writes, "write")));
            } else if member.kind() == HealthKind::Behind {
                clauses.push(format!("{is} behind"));
            }
            if let Some(ms) = member.down_in_ms {
                clauses.push(format!("will be declared down in {} s unless it answers", ms.div_ceil(1_000)));
            }
            if !clauses.is_empty() {
                sentences.push(format!("{} {}.", member.name, clauses.join(", and ")));
            }
        }
        sentences
    }

    fn verb_to_be(&self, members: &[&MemberView]) -> &'static str {
        if members.len() == 1 { self.tense("is", "was") } else { self.tense("are", "were") }
    }

    /// Picks the present or the past tense, by the time of the view.
    fn tense<'w>(&self, present: &'w str, past: &'w str) -> &'w str {
        if self.view.at.is_some() { past } else { present }
    }

    /// Formats members as `attic, pi and vps`, or as `5 of 120 members` if there are too many to name.
    fn names(&self, members: &[&MemberView]) -> String {
        match members.len() {
            0..=NAMES_MAX => list(&members.iter().map(|member| member.name.clone()).collect::<Vec<_>>()),
            n => format!("{n} of {} members", self.all),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Deserialize)]
    struct Case {
        case: String,
        view: View,
        heading: String,
        line: String,
    }

    #[test]
    fn each_overlay_view_in_summaries_json_gets_its_expected_summary() {
        let cases: Vec<Case> = serde_json::from_str(include_str!("../web/page/summaries.json")).unwrap();
        for Case { case, view, heading, line } in cases {
            let summary = summarize(&view);
            assert_eq!((summary.heading, summary.line), (heading, line), "{case}");
        }
    }
}
