//! Errors, in one shape everywhere: what failed, why, and what to try.

use crate::english;
use chinwag_base::ErrorSource;
use chinwag_base::key::printable;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The exit codes of every command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Exit {
    /// Success, or the answer is yes.
    Yes = 0,
    /// The answer is no: for example, the key doesn't exist, or too few members confirmed a write.
    No = 1,
    /// The command line, the request or the daemon's configuration is invalid.
    /// A service manager must not restart the daemon.
    Usage = 2,
    /// No daemon could be reached, or it ended before it answered. In that case a write may be stored.
    Unreachable = 3,
    /// The daemon refused the request. A refused write was not stored.
    Refused = 4,
    /// The request timed out. A write may be stored.
    Timeout = 5,
    /// The condition of a conditional write is false, so nothing was written.
    Unmet = 6,
    /// The answer is unknown: members that may have a record could not be asked,
    /// or this member has lost data.
    Inconclusive = 7,
    /// A bug in chinwag.
    Bug = 70,
    /// The user pressed Ctrl-C. Shells use the same code for SIGINT.
    Interrupted = 130,
}

impl Exit {
    /// The number that the process returns.
    pub const fn code(self) -> u8 {
        self as u8
    }

    /// The `Exit` for a failed command's exit code; `None` for success or an unknown code.
    pub fn from_code(code: u8) -> Option<Exit> {
        Kind::TABLE.into_iter().map(|(_, exit, _)| exit).find(|exit| exit.code() == code)
    }
}

/// The kind of an error. [`Kind::TABLE`] maps each kind to an exit code and an HTTP status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Kind {
    /// The key has no cell.
    NoSuchKey,
    /// A record of the DHT was not found, but members that may have it could not be asked.
    /// Or damage to this member's disk may have changed the answer.
    Inconclusive,
    /// No member has this name or id.
    NoSuchMember,
    /// This daemon has no service, or no check, with this id.
    NoSuchService,
    /// The write is durable on this daemon, but too few members confirmed it in time.
    WaitNotMet,
    /// The condition of a conditional write is false; `because` has the key's type and version, but no value.
    ConditionFailed,
    /// A diagnostic check has found a problem.
    CheckFailed,
    /// The request or the command line is not valid.
    BadRequest,
    /// No such path in the API.
    NotFound,
    /// The path requires another HTTP method, such as `GET`.
    WrongMethod,
    /// Several daemons are running, and the command doesn't say which daemon to use.
    Ambiguous,
    /// The invite is mistyped, cut short, or not an invite.
    InviteMistyped,
    /// No daemon runs, or its socket does not answer.
    Unreachable,
    /// The daemon ended, or closed the connection, before it answered.
    Gone,
    /// The operation doesn't fit the cell's type.
    WrongKind,
    /// Two types were written to the key concurrently. Deleting one of the types resolves the conflict.
    Conflict,
    /// A key, value, element or request exceeds its size limit.
    TooLarge,
    /// A counter would leave its range.
    Overflow,
    /// The server is not a chinwag daemon, or runs a version that this program cannot talk to.
    Incompatible,
    /// The disk refuses writes; `because` has the reason.
    Storage,
    /// A database in the data directory has wrong bytes. A start of the daemon repairs it.
    Damaged,
    /// Too many requests are waiting; try again.
    Busy,
    /// The daemon belongs to no overlay yet.
    NoOverlay,
    /// The daemon belongs to an overlay already.
    HasOverlay,
    /// The request needs the admin role.
    NotAdmin,
    /// This daemon is no longer a member of its overlay.
    NotMember,
    /// The invite has expired.
    InviteExpired,
    /// The invite has no uses left.
    InviteUsed,
    /// The inviter does not know the invite.
    InviteUnknown,
    /// The invite is for another overlay.
    InviteForeign,
    /// The inviter could not be reached.
    InviterUnreachable,
    /// An address, a port, a directory or a name is taken.
    Taken,
    /// A file or directory has the wrong owner or mode, or a change was requested with the read token.
    Permission,
    /// A request to the port of `--http` has no token, or one that isn't valid.
    Unauthorized,
    /// A newer process runs with this daemon's key, because the data directory was copied.
    /// A daemon reports this error only when it starts or exits.
    Superseded,
    /// The daemon is stopping.
    Leaving,
    /// The request was refused, for example by a record's owners that have no capacity.
    /// The message has the reason.
    Refused,
    /// The request timed out.
    Timeout,
    /// The user interrupted a wait with Ctrl-C. Only clients report this kind, never a daemon.
    Interrupted,
    /// A bug in chinwag.
    Internal,
    /// A kind that this build does not know; read the message.
    #[serde(other)]
    Unknown,
}

impl Kind {
    /// The exit code and the HTTP status of each kind, in the order in which the kinds are declared.
    pub const TABLE: [(Kind, Exit, u16); Kind::Unknown as usize + 1] = [
        (Kind::NoSuchKey, Exit::No, 404),
        (Kind::Inconclusive, Exit::Inconclusive, 503),
        (Kind::NoSuchMember, Exit::No, 404),
        (Kind::NoSuchService, Exit::No, 404),
        (Kind::WaitNotMet, Exit::No, 409),
        (Kind::ConditionFailed, Exit::Unmet, 412),
        (Kind::CheckFailed, Exit::No, 409),
        (Kind::BadRequest, Exit::Usage, 400),
        (Kind::NotFound, Exit::Usage, 404),
        (Kind::WrongMethod, Exit::Usage, 405),
        (Kind::Ambiguous, Exit::Usage, 400),
        (Kind::InviteMistyped, Exit::Usage, 400),
        (Kind::Unreachable, Exit::Unreachable, 503),
        (Kind::Gone, Exit::Unreachable, 503),
        (Kind::WrongKind, Exit::Refused, 409),
        (Kind::Conflict, Exit::Refused, 409),
        (Kind::TooLarge, Exit::Refused, 413),
        (Kind::Overflow, Exit::Refused, 409),
        (Kind::Incompatible, Exit::Refused, 502),
        (Kind::Storage, Exit::Refused, 507),
        (Kind::Damaged, Exit::Refused, 507),
        (Kind::Busy, Exit::Refused, 503),
        (Kind::NoOverlay, Exit::Refused, 409),
        (Kind::HasOverlay, Exit::Refused, 409),
        (Kind::NotAdmin, Exit::Refused, 403),
        (Kind::NotMember, Exit::Refused, 403),
        (Kind::InviteExpired, Exit::Refused, 410),
        (Kind::InviteUsed, Exit::Refused, 410),
        (Kind::InviteUnknown, Exit::Refused, 410),
        (Kind::InviteForeign, Exit::Refused, 410),
        (Kind::InviterUnreachable, Exit::Refused, 502),
        (Kind::Taken, Exit::Refused, 409),
        (Kind::Permission, Exit::Refused, 403),
        (Kind::Unauthorized, Exit::Refused, 401),
        (Kind::Superseded, Exit::Usage, 409),
        (Kind::Leaving, Exit::Refused, 503),
        (Kind::Refused, Exit::Refused, 409),
        (Kind::Timeout, Exit::Timeout, 504),
        (Kind::Interrupted, Exit::Interrupted, 500),
        (Kind::Internal, Exit::Bug, 500),
        (Kind::Unknown, Exit::Refused, 500),
    ];

    /// The exit code of a command that ends with this kind.
    pub const fn exit(self) -> Exit {
        Kind::TABLE[self as usize].1
    }

    /// The HTTP status of a reply with this kind.
    pub const fn http_status(self) -> u16 {
        Kind::TABLE[self as usize].2
    }
}

/// An error: what failed, why, and what to try.
/// The daemon's error replies, the client and the CLI all use this type.
///
/// If a lower error has caused it, such as an [`io::Error`](std::io::Error), then
/// [`source`](std::error::Error::source) returns that. The error's own text includes it too, so that one line
/// of a log is complete. An error that was read from JSON has no source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Failure {
    /// The machine-readable kind of the error.
    pub kind: Kind,
    /// The error, in one line.
    pub message: String,
    /// The causes, one line each.
    #[serde(default)]
    pub because: Vec<String>,
    /// Hints, one command or step each.
    #[serde(default, rename = "try")]
    pub tries: Vec<String>,
    /// The index of the operation that made a write fail. None of the write's operations was applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub op: Option<usize>,
    /// The exit code for `kind`. The daemon sends the code too, for older clients that don't know the kind.
    exit: u8,
    #[serde(skip)]
    source: ErrorSource,
}

/// A hint whose `command` must run on another machine. The backticks keep the CLI from adding the flags that
/// select this daemon.
pub fn on_member(member: &str, command: &str) -> String {
    format!("`{command}`    on {member}")
}

impl Failure {
    /// A failure of this kind.
    pub fn new(kind: Kind, message: impl Into<String>) -> Self {
        let exit = kind.exit().code();
        Failure {
            kind,
            message: message.into(),
            because: Vec::new(),
            tries: Vec::new(),
            op: None,
            exit,
            source: ErrorSource::default(),
        }
    }

    /// Builds the failure for a DHT lookup that didn't find `what`, but couldn't ask the members in
    /// `unasked`, which may have it.
    pub fn inconclusive(what: &str, unasked: &[String]) -> Self {
        const NAMED_MAX: usize = 5;
        let names = english::list_first(unasked, NAMED_MAX);
        Failure::new(Kind::Inconclusive, format!("{what}: not found here; {names} could not be asked"))
            .hint("chinwag members")
    }

    /// The error of a removal that has waited in vain for the writes of the members `behind`. `what` is its
    /// result on this member.
    pub fn behind(what: &str, behind: &[String]) -> Self {
        const NAMED_MAX: usize = 5;
        let names = english::list_first(behind, NAMED_MAX);
        Failure::new(Kind::Inconclusive, format!("{what}, but this member is behind {names}"))
            .because("a removal takes away only what this member has, so writes that are on their way stay")
            .hint("chinwag wait --online --keys    waits for them; then repeat the removal")
    }

    /// Like [`Failure::behind`], for a removal that was carried out.
    pub fn behind_after_removal(behind: &[String]) -> Self {
        Failure::behind("removed what is here", behind)
    }

    /// Marks an error that came after a write was passed on, so that the write may be stored. Such an error
    /// is never a refusal, because a client may repeat a refused write.
    #[must_use]
    pub fn after_write(mut self) -> Self {
        const NOTE: &str = "the write may be stored, so check that before you repeat it";
        if self.exit() == Exit::Refused {
            self.kind = if self.kind == Kind::Busy { Kind::Timeout } else { Kind::Gone };
            self.exit = self.kind.exit().code();
            self.tries.retain(|hint| !hint.starts_with("try again"));
        }
        if self.because.iter().any(|why| why == NOTE) { self } else { self.because(NOTE) }
    }

    /// Sets the index of the failed operation.
    #[must_use]
    pub const fn at(mut self, op: usize) -> Self {
        self.op = Some(op);
        self
    }

    /// Adds a cause.
    #[must_use]
    pub fn because(mut self, why: impl Into<String>) -> Self {
        self.because.push(why.into());
        self
    }

    /// Adds `error` as a cause, and keeps it as the source.
    #[must_use]
    pub fn caused_by(self, error: impl std::error::Error + Send + Sync + 'static) -> Self {
        self.because(error.to_string()).with_source(ErrorSource::new(error))
    }

    /// Sets the source, for a failure whose text includes it already.
    #[doc(hidden)]
    #[must_use]
    pub fn with_source(mut self, source: ErrorSource) -> Self {
        self.source = source;
        self
    }

    /// Adds a hint.
    #[must_use]
    pub fn hint(mut self, what: impl Into<String>) -> Self {
        self.tries.push(what.into());
        self
    }

    /// The exit code for this failure. The code is never zero, even if a daemon sent zero.
    pub fn exit(&self) -> Exit {
        Exit::from_code(self.exit).unwrap_or(Exit::Refused)
    }

    /// Formats the failure for a terminal, on several lines and with control characters escaped.
    pub fn report(&self) -> String {
        self.report_with_labels("error:", "try:")
    }

    /// Like [`report`](Self::report), with other labels for the message and the hints, such as coloured ones.
    pub fn report_with_labels(&self, error: &str, hint: &str) -> String {
        let mut text = format!("{error} {}", printable(&self.message));
        for why in &self.because {
            text += &format!("\n  {}", printable(why));
        }
        if !self.tries.is_empty() {
            text += &format!("\n  {hint} {}", crate::human::alternatives(&self.tries, 2));
        }
        text
    }
}

/// Writes the whole failure on one line, for logs.
impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        self.because.iter().try_for_each(|why| write!(f, ": {why}"))?;
        self.tries.iter().try_for_each(|what| write!(f, "; try: {what}"))
    }
}

impl std::error::Error for Failure {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.source.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_error_kind_keeps_its_exit_code_unless_that_code_means_success() {
        let parse = |exit: u8| -> Failure {
            serde_json::from_str(&format!(r#"{{"kind":"flux","message":"m","exit":{exit}}}"#)).unwrap()
        };
        assert_eq!((parse(5).kind, parse(5).exit()), (Kind::Unknown, Exit::Timeout));
        assert_eq!(parse(0).exit(), Exit::Refused);
        assert_eq!(parse(99).exit(), Exit::Refused);
    }

    #[test]
    fn json_has_the_text_of_a_source_and_gives_an_equal_failure() {
        use std::error::Error as _;
        let failure = Failure::new(Kind::Storage, "cannot write").caused_by(std::io::Error::other("no disk"));
        assert_eq!(failure.source().unwrap().to_string(), "no disk");

        let read: Failure = serde_json::from_str(&serde_json::to_string(&failure).unwrap()).unwrap();
        assert_eq!(read.because, ["no disk"]);
        assert!(read.source().is_none());
        assert_eq!(read, failure);
    }

    #[test]
    fn an_inconclusive_lookup_error_names_at_most_five_members() {
        let names = ["a", "b", "c", "d", "e", "f", "g"].map(String::from);
        for (count, named) in
            [(1, "a"), (2, "a and b"), (5, "a, b, c, d and e"), (7, "a, b, c, d, e and 2 more")]
        {
            let message = Failure::inconclusive("k", &names[..count]).message;
            assert_eq!(message, format!("k: not found here; {named} could not be asked"));
        }
    }

    #[test]
    fn each_error_kind_has_an_exit_code_and_an_http_error_status() {
        for (place, (kind, exit, status)) in Kind::TABLE.into_iter().enumerate() {
            assert_eq!(kind as usize, place, "{kind:?} is in its own row");
            assert_ne!(exit, Exit::Yes, "{kind:?}");
            assert!((400..600).contains(&status), "{kind:?}");
            let json = serde_json::to_string(&kind).unwrap();
            assert_eq!(serde_json::from_str::<Kind>(&json).unwrap(), kind);
        }
    }
}
