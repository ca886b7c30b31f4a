//! The state of `chinwag top`, and its key bindings.

use super::fetch::{Detail, DetailRequest, Replies};
use super::timeline::{SPAN_S, Timeline};
use crate::render::summary::{FetchError, MemberView, Summary, Transfer, View, summarize};
use crate::render::text::cut_label;
use chinwag_api::{
    Digest, Failure, LatestWrite, Member, MemberState, Members, NoRoom, Problem, Receiving, Status,
    UnreplicatedFiles,
};
use chinwag_base::key::printable;
use chinwag_base::{HealthKind, MemberHealth, NodeId};
use jiff::{Timestamp, tz::TimeZone};
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use std::cmp::Reverse;

/// Up to this many members, each member has its own row.
/// Above it, the members that were always in sync share one row.
const ROWS_MAX: usize = 24;
/// The most characters of a name in a sentence.
/// Only a name with a suffix that tells duplicates apart can be longer.
const NAME_MAX: usize = 80;

/// The screen that `chinwag top` shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Screen {
    /// All members.
    Overview,
    /// The evidence about a member.
    Evidence(NodeId),
    /// The list of keys and values, or the selected key alone if `is_open`.
    Keys { selected: usize, is_open: bool },
    /// The connectivity matrix.
    Reach,
    /// The key bindings and the legend.
    Help,
}

/// The order of the members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Sort {
    /// The queried daemon first, then the other members by name.
    #[default]
    Name,
    Worst,
    RoundTrip,
    Heard,
}

impl Sort {
    fn next(self) -> Sort {
        match self {
            Sort::Name => Sort::Worst,
            Sort::Worst => Sort::RoundTrip,
            Sort::RoundTrip => Sort::Heard,
            Sort::Heard => Sort::Name,
        }
    }
}

/// The event loop's next action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Draw,
    Fetch,
    Quit,
}

/// A member's row in the overview table.
#[derive(Debug, Clone)]
pub(crate) struct Row<'a> {
    pub(crate) name: String,
    /// The index of the member's row of samples in the health history.
    pub(crate) recorded: Option<usize>,
    pub(crate) health: MemberHealth,
    pub(crate) member: &'a Member,
}

/// The state of `chinwag top`: the daemon's latest replies, and the user's screen and selection.
#[derive(Debug)]
pub(crate) struct Model {
    pub(crate) status: Status,
    pub(crate) members: Members,
    pub(crate) writes: Vec<LatestWrite>,
    pub(crate) timeline: Timeline,
    pub(crate) detail: Option<Result<Detail, Failure>>,
    pub(crate) screen: Screen,
    /// The past second that the user has selected, in Unix time; `None` in the live view.
    pub(crate) at: Option<u64>,
    pub(crate) selected: Option<NodeId>,
    pub(crate) sort: Sort,
    pub(crate) filter: String,
    pub(crate) is_typing: bool,
    pub(crate) is_paused: bool,
    /// The number of seconds that one column of the health strip covered in the last frame.
    pub(crate) column_s: u64,
    /// The digest of the daemon's replicated state when `detail` was fetched.
    detail_of: Option<Digest>,
    /// The second of the last reply, while the daemon is unresponsive.
    lost: Option<u64>,
    now: u64,
    zone: TimeZone,
}

impl Model {
    pub(crate) fn new(replies: Replies, now: u64, zone: TimeZone) -> Self {
        let mut timeline = Timeline::default();
        timeline.update(replies.history);
        Model {
            status: replies.status,
            members: replies.members,
            writes: replies.writes,
            timeline,
            detail: None,
            detail_of: None,
            screen: Screen::Overview,
            at: None,
            selected: None,
            sort: Sort::default(),
            filter: String::new(),
            is_typing: false,
            is_paused: false,
            column_s: 30,
            lost: None,
            now,
            zone,
        }
    }

    /// Applies the daemon's replies, fetched at the Unix time `now`,
    /// or records that the daemon is unresponsive.
    pub(crate) fn update(&mut self, replies: Result<Replies, Failure>, now: u64) {
        match replies {
            Ok(replies) => {
                self.timeline.update(replies.history);
                self.status = replies.status;
                self.members = replies.members;
                self.writes = replies.writes;
                self.lost = None;
            }
            Err(_) => self.lost = self.lost.or(Some(self.now)),
        }
        self.now = now;
    }

    pub(crate) fn is_daemon_unresponsive(&self) -> bool {
        self.lost.is_some()
    }

    /// Returns the displayed past second: the user's selection, or an unresponsive daemon's last reply.
    /// `None` if live.
    pub(crate) fn past(&self) -> Option<u64> {
        self.at.or(self.lost)
    }

    /// Stores the reply for a detail screen. Returns `Action::Fetch` instead if the user has switched screens
    /// since the request.
    pub(crate) fn set_detail(&mut self, request: &DetailRequest, answer: Result<Detail, Failure>) -> Action {
        if self.request().as_ref() != Some(request) {
            return Action::Fetch;
        }
        self.detail = Some(answer);
        self.detail_of = Some(self.status.digest);
        Action::Draw
    }

    /// Whether the data of the detail screen must be fetched again.
    pub(crate) fn is_outdated(&self) -> bool {
        match self.screen {
            _ if self.is_paused => false,
            Screen::Evidence(_) => true,
            Screen::Keys { .. } => self.detail_of.as_ref() != Some(&self.status.digest),
            Screen::Overview | Screen::Reach | Screen::Help => false,
        }
    }

    /// The request for the current detail screen.
    pub(crate) fn request(&self) -> Option<DetailRequest> {
        match self.screen {
            Screen::Overview | Screen::Help => None,
            Screen::Evidence(id) => Some(DetailRequest::Evidence(id.to_string())),
            Screen::Keys { .. } => Some(DetailRequest::Keys),
            Screen::Reach => Some(DetailRequest::Reach),
        }
    }

    /// Returns the last second of the health strip.
    /// While the daemon is unresponsive, the strip advances with blank columns.
    pub(crate) fn end(&self) -> u64 {
        match (self.lost, self.timeline.last()) {
            (None, Some(last)) => last,
            _ => self.now,
        }
    }

    /// Formats a Unix time in the local time zone, with a `strftime` format.
    pub(crate) fn clock(&self, unix_s: u64, format: &str) -> String {
        let timestamp = i64::try_from(unix_s).ok().and_then(|s| Timestamp::from_second(s).ok());
        timestamp.map_or_else(String::new, |at| {
            at.to_zoned_datetime(self.zone.clone()).strftime(format).to_string()
        })
    }

    /// Formats the displayed time for the title bar.
    pub(crate) fn time(&self) -> String {
        self.clock(self.at.unwrap_or(self.now), "%H:%M:%S")
    }

    /// The summary of the displayed moment.
    pub(crate) fn summary(&self) -> Summary {
        let Status { name, overlay, transfer, keys, .. } = &self.status;
        let is_live = self.at.is_none();
        let mut problems = Vec::new();
        for problem in self.status.problems.iter().chain(&self.members.problems) {
            problems.push(Problem { message: printable(&problem.message).into_owned(), ..problem.clone() });
        }
        let mut receiving = Vec::new();
        for file in &self.status.receiving {
            receiving.push(Receiving { member: short(&file.member), file: short(&file.file), ..*file });
        }

        let member = |member: &Member| MemberView {
            name: short(&member.name),
            is_self: member.is_self,
            health: self.health(member).byte(),
            // These two numbers are known only for the present.
            behind: if is_live { member.behind } else { None },
            down_in_ms: if is_live { member.down_in_ms } else { None },
        };

        summarize(&View {
            name: short(name),
            failure: if is_live && self.lost.is_some() { Some(FetchError::Daemon) } else { None },
            at: self.past().map(|at| self.clock(at, "%H:%M:%S")),
            problems,
            conflicts: self.status.conflicts,
            no_room: NoRoom(self.status.no_room.0.iter().map(|(name, room)| (short(name), *room)).collect()),
            no_overlay: overlay.is_none(),
            transfer: transfer.as_ref().map(|c| Transfer { from: short(&c.from), cells: c.cells, of: c.of }),
            receiving,
            keys: Some(*keys),
            only_here: self.status.only_here,
            unreplicated_files: self.status.unreplicated_files.as_ref().map(|files| UnreplicatedFiles {
                names: files.names.iter().map(|name| short(name)).collect(),
                ..*files
            }),
            mail: self.status.mail.as_ref().and_then(|mail| mail.messages.first().cloned()),
            members: self.members.members.iter().map(member).chain(self.former_members()).collect(),
        })
    }

    /// The members of a past moment that have left since, or were evicted.
    fn former_members(&self) -> impl Iterator<Item = MemberView> {
        let is_former = |id: &NodeId| self.members.members.iter().all(|member| member.id != *id);
        self.timeline.members().filter_map(move |(id, name, row)| {
            let health = self.timeline.health(Some(row), self.at.filter(|_| is_former(id))?).byte();
            Some(MemberView { name: short(name), is_self: false, health, behind: None, down_in_ms: None })
        })
    }

    /// Returns a member's health at the displayed moment. The live view uses the member list, which is newer
    /// than the history.
    fn health(&self, member: &Member) -> MemberHealth {
        let row = self.timeline.row(&member.id);
        if let Some(at) = self.at {
            return row.map_or(MemberHealth::BLANK, |row| self.timeline.health(Some(row), at));
        }
        let phi = member.phi.unwrap_or_default();
        let recorded = row.map(|row| self.timeline.health(Some(row), self.end()));
        #[warn(clippy::wildcard_enum_match_arm)]
        match member.state {
            MemberState::Connecting => MemberHealth::BLANK,
            MemberState::Suspect => MemberHealth::suspect(phi),
            MemberState::Down if member.unverified => MemberHealth::UNREACHABLE,
            MemberState::Down => MemberHealth::DOWN,
            MemberState::Stopped => MemberHealth::STOPPED,
            // The history needs some seconds to show this, and until then all would seem to agree.
            MemberState::Alive if member.is_self && self.status.behind > 0 => {
                MemberHealth::behind(self.status.behind)
            }
            MemberState::Alive => match recorded {
                Some(health) if (MemberHealth::INDIRECT..MemberHealth::suspect(0.0)).contains(&health) => {
                    health
                }
                _ if member.is_self || member.heard_ms.is_some() => MemberHealth::IN_SYNC,
                _ => MemberHealth::INDIRECT,
            },
            _ => MemberHealth::BLANK,
        }
    }

    fn row<'a>(&self, member: &'a Member) -> Row<'a> {
        Row {
            name: short(&member.name),
            recorded: self.timeline.row(&member.id),
            health: self.health(member),
            member,
        }
    }

    /// Returns the members that get their own row, sorted, and the always healthy members that share one row.
    pub(crate) fn rows(&self) -> (Vec<Row<'_>>, Vec<Row<'_>>) {
        let is_selected = |row: &Row<'_>| self.filter.is_empty() || row.name.contains(&self.filter);
        let rows = self.members.members.iter().map(|member| self.row(member));
        let mut rows: Vec<Row<'_>> = rows.filter(is_selected).collect();
        let is_folded = rows.len() > ROWS_MAX && self.sort == Sort::Name && self.filter.is_empty();

        rows.sort_by(|a, b| (!a.member.is_self, &a.name).cmp(&(!b.member.is_self, &b.name)));
        match self.sort {
            Sort::Name if !is_folded => {}
            Sort::Name | Sort::Worst => rows.sort_by_key(|row| Reverse(row.health)),
            Sort::RoundTrip => rows.sort_by(|a, b| {
                b.member.rtt_ms.partial_cmp(&a.member.rtt_ms).unwrap_or(std::cmp::Ordering::Equal)
            }),
            Sort::Heard => rows.sort_by_key(|row| Reverse(row.member.heard_ms)),
        }
        if !is_folded {
            return (rows, Vec::new());
        }

        let from = self.end().saturating_sub(SPAN_S - 1);
        let until = self.end() + 1;
        let is_healthy_throughout = |row: &Row<'_>| {
            let is_well = |health: MemberHealth| {
                health.kind() != HealthKind::Stopped && health <= MemberHealth::IN_SYNC
            };
            let was_well = || (from..until).all(|second| is_well(self.timeline.health(row.recorded, second)));
            !row.member.is_self && is_well(row.health) && (row.recorded.is_none() || was_well())
        };
        let (healthy, shown) = rows.into_iter().partition(is_healthy_throughout);
        (shown, healthy)
    }

    pub(crate) fn press(&mut self, key: KeyEvent) -> Action {
        if key.modifiers.contains(KeyModifiers::CONTROL) {
            return if key.code == KeyCode::Char('c') { Action::Quit } else { Action::Draw };
        }

        if self.is_typing {
            self.edit_filter(key);
            return Action::Draw;
        }

        let step = if key.modifiers.contains(KeyModifiers::SHIFT) { 1 } else { self.column_s };
        match key.code {
            KeyCode::Char('q') => return Action::Quit,
            KeyCode::Char('?') => self.screen = Screen::Help,
            KeyCode::Char('k') => return self.open(Screen::Keys { selected: 0, is_open: false }),
            KeyCode::Char('r') => return self.open(Screen::Reach),
            KeyCode::Char('s') => self.sort = self.sort.next(),
            KeyCode::Char('p') => self.is_paused = !self.is_paused,
            KeyCode::Char('/') => self.is_typing = true,
            KeyCode::Left if self.screen == Screen::Overview => self.seek(step, false),
            KeyCode::Right if self.screen == Screen::Overview => self.seek(step, true),
            KeyCode::Up => self.move_selection(false),
            KeyCode::Down => self.move_selection(true),
            KeyCode::Enter => return self.handle_enter_key(),
            KeyCode::Esc => self.handle_escape_key(),
            _ => {}
        }
        Action::Draw
    }

    fn edit_filter(&mut self, key: KeyEvent) {
        match key.code {
            KeyCode::Char(letter) => self.filter.push(letter),
            KeyCode::Backspace => drop(self.filter.pop()),
            KeyCode::Enter => self.is_typing = false,
            KeyCode::Esc => {
                self.is_typing = false;
                self.filter = String::new();
            }
            _ => {}
        }
    }

    fn open(&mut self, screen: Screen) -> Action {
        self.screen = screen;
        self.detail = None;
        Action::Fetch
    }

    fn handle_enter_key(&mut self) -> Action {
        match &mut self.screen {
            Screen::Overview => {
                let (rows, _) = self.rows();
                let selected = rows.iter().find(|row| Some(row.member.id) == self.selected);
                // Without a selection, open the member with the worst health.
                let worst = || rows.iter().filter(|row| !row.member.is_self).max_by_key(|row| row.health);
                match selected.or_else(worst).map(|row| row.member.id) {
                    Some(id) => self.open(Screen::Evidence(id)),
                    None => Action::Draw,
                }
            }
            Screen::Keys { is_open, .. } => {
                *is_open = true;
                Action::Draw
            }
            _ => Action::Draw,
        }
    }

    /// Handles Esc: closes the open key or the detail screen, returns to the present,
    /// or clears the selection and the filter.
    fn handle_escape_key(&mut self) {
        match &mut self.screen {
            Screen::Keys { is_open, .. } if *is_open => *is_open = false,
            Screen::Overview if self.at.is_some() => self.at = None,
            Screen::Overview => {
                self.selected = None;
                self.filter = String::new();
            }
            _ => self.screen = Screen::Overview,
        }
    }

    fn move_selection(&mut self, is_down: bool) {
        let moved = |at: usize, len: usize| match is_down {
            true => (at + 1).min(len.saturating_sub(1)),
            false => at.saturating_sub(1),
        };
        if let Screen::Keys { selected, .. } = &mut self.screen {
            let len = match &self.detail {
                Some(Ok(Detail::Keys(cells))) => cells.cells.len(),
                _ => 0,
            };
            *selected = moved(*selected, len);
            return;
        }
        let (rows, _) = self.rows();
        let at = rows.iter().position(|row| Some(row.member.id) == self.selected);
        let next = at.map_or(0, |at| moved(at, rows.len()));
        self.selected = rows.get(next).map(|row| row.member.id);
    }

    /// Moves the displayed time by one column of `step` seconds,
    /// to the second with the worst health in that column.
    fn seek(&mut self, step: u64, is_forward: bool) {
        let now = self.at.unwrap_or(self.end());
        let end = self.end();
        let first = end.saturating_sub(SPAN_S - 1);
        let column = now / step;
        let column = if is_forward { column + 1 } else { column.saturating_sub(1) };
        let from = (column * step).max(first);
        self.at = if from > end || (is_forward && column == end / step && step > 1) {
            None
        } else {
            Some(self.timeline.worst_second(from, (column * step + step).clamp(from + 1, end.max(from) + 1)))
        };
    }
}

/// Escapes the control characters in a name, and truncates it to [`NAME_MAX`] columns.
pub(crate) fn short(name: &str) -> String {
    cut_label(&printable(name), NAME_MAX)
}
