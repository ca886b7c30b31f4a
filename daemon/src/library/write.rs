//! A write and its options.

use super::time::{from_fractional_ms, from_unix_ms, to_ms};
use super::{BoxFuture, CellKind, Condition, Error, ErrorKind, Result, Token, Wait};
use crate::engine::State;
use crate::ops;
use crate::ops::keys::write::Batch;
use chinwag_api::{self as api, Operation, Outcome, WriteOp, WriteRequest};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// A write that runs when it is awaited. It is durable on this node when it returns, and spreads to the other
/// members by itself.
///
/// # Errors
/// After [`ErrorKind::WaitNotMet`] the write **is applied**, but fewer members have confirmed it than
/// [`wait`](Self::wait) requires. It keeps spreading, so don't repeat it. After [`ErrorKind::Gone`], the node
/// has stopped during the write, which may be applied.
///
/// After any other error nothing is written: [`ErrorKind::WrongKind`] if the key has another type,
/// [`ErrorKind::ConditionFailed`], [`ErrorKind::NotMember`], [`ErrorKind::TooLarge`], or
/// [`ErrorKind::Storage`].
#[must_use = "a write does nothing until it is awaited"]
pub struct Write<'a> {
    state: &'a State,
    request: WriteRequest,
    /// Whether a part of this batch had its own `wait` or `timeout`, which a batch can't honour.
    has_waiting_part: bool,
}

impl<'a> Write<'a> {
    pub(super) fn new(state: &'a State, op: WriteOp) -> Self {
        let request = WriteRequest { ops: vec![op.into()], ..WriteRequest::default() };
        Write { state, request, has_waiting_part: false }
    }

    pub(super) fn batch(state: &'a State, parts: impl IntoIterator<Item = Write<'a>>) -> Self {
        let mut batch = Write { state, request: WriteRequest::default(), has_waiting_part: false };
        for Write { request, has_waiting_part, .. } in parts {
            batch.has_waiting_part |=
                has_waiting_part || request.wait.is_some() || request.timeout_ms.is_some();
            batch.request.undo |= request.undo;
            batch.request.ops.extend(request.ops);
        }
        batch
    }

    /// Returns only when these members have stored the write durably.
    pub fn wait(mut self, members: Wait) -> Self {
        self.request.wait = Some(members);
        self
    }

    /// Waits this long for [`wait`](Self::wait), also for offline members. Without a timeout, the wait fails
    /// at once if too few members are online, and after ten seconds at the latest.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.request.timeout_ms = Some(to_ms(timeout));
        self
    }

    /// Lets the value, element or flag expire after `ttl`. Each member applies it by its own clock.
    pub fn ttl(self, ttl: Duration) -> Self {
        self.change_ops(|op| op.ttl_ms = Some(to_ms(ttl)))
    }

    /// Binds the value, element or flag to this node: it is hidden while the node is down, and deleted once
    /// the node has stopped or restarted.
    pub fn ephemeral(self) -> Self {
        self.change_ops(|op| op.ephemeral = true)
    }

    /// Writes a field of the key, which makes the key a map. Repeat it for a nested field.
    pub fn field(self, name: &str) -> Self {
        self.change_ops(|op| op.field.push(name.to_owned()))
    }

    /// Lets a delete remove only this type. That resolves a conflict: a key that members wrote concurrently
    /// with several types.
    pub fn only_kind(self, only: CellKind) -> Self {
        self.change_ops(|operation| {
            if let WriteOp::Del { kind, .. } = &mut operation.op {
                *kind = Some(only);
            }
        })
    }

    /// Writes only if `condition` holds on this node.
    /// Two nodes can both succeed at the same time, so this is no lock.
    ///
    /// Just after a start or a waking, the write first waits for the writes that this node has missed. It
    /// fails if they haven't arrived after ten seconds, or after the [`timeout`](Self::timeout).
    pub fn only_if(self, condition: Condition) -> Self {
        self.change_ops(|op| op.condition = Some(condition.clone()))
    }

    /// Saves the deleted values first, in a file for [`Node::import`](super::Node::import):
    /// [`WriteReply::undo_file`]. Of a batch, only the deletes can be undone.
    pub fn with_undo(mut self) -> Self {
        self.request.undo = true;
        self
    }

    fn change_ops(mut self, change: impl FnMut(&mut Operation)) -> Self {
        self.request.ops.iter_mut().for_each(change);
        self
    }

    async fn run(self) -> Result<WriteReply> {
        if self.has_waiting_part {
            return Err(Error::new(
                ErrorKind::BadRequest,
                "a part of a batch can't have a wait or a timeout",
            )
            .hint("call `wait` on the batch"));
        }

        let reply = ops::keys::write::write(self.state, Batch::new(self.request)?).await?;
        if !reply.met {
            return Err(wait_not_met(&reply, reply.undo_file.as_deref()));
        }
        Ok(WriteReply::new(reply))
    }
}

impl<'a> IntoFuture for Write<'a> {
    type Output = Result<WriteReply>;
    type IntoFuture = BoxFuture<'a, WriteReply>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

/// The result of a [`Write`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WriteReply {
    /// Identifies the write, for [`Node::wait_for_write`](super::Node::wait_for_write) on any member.
    pub token: Token,
    /// The number of members that are known to store the write durably.
    pub holders: u64,
    /// The number of all members, online or not.
    pub members: u64,
    /// The duration of the write, including its [wait](Write::wait).
    pub elapsed: Duration,
    /// For each operation in order, whether it wrote anything. Only the removal of something absent doesn't.
    pub written: Vec<bool>,
    /// The counter's sum after the last increment. `None` if the write has no increment, or if this node may
    /// have lost earlier increments.
    pub count: Option<i128>,
    /// The export with the deleted values, if [`Write::with_undo`] was called and there are any.
    pub undo_file: Option<PathBuf>,
    /// The values of each conflict that a `set` has ended, other than the written one.
    pub replaced: Vec<ReplacedValue>,
    /// The names of the members whose writes a removal has waited for in vain, for three seconds after a start, a
    /// waking or a reconnection. What only they have is not removed. With a [wait](Write::wait), the write
    /// returns [`ErrorKind::Inconclusive`] instead.
    pub behind: Vec<String>,
}

/// A value of a conflict that a `set` has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplacedValue {
    /// The index of the `set` among the operations of its write.
    pub op: usize,
    /// The beginning of the value, quoted and escaped.
    pub preview: String,
    /// The name of the member that wrote the value.
    pub origin: String,
    /// The time of that write, by the writer's clock.
    pub written_at: SystemTime,
}

impl WriteReply {
    /// Whether any operation wrote anything.
    pub fn changed(&self) -> bool {
        self.written.contains(&true)
    }

    fn new(reply: api::WriteReply) -> Self {
        WriteReply {
            count: reply.count(),
            replaced: replaced_values(&reply.results),
            token: reply.token,
            holders: reply.holders,
            members: reply.of,
            elapsed: from_fractional_ms(reply.after_ms),
            written: reply.results.iter().map(Outcome::is_written).collect(),
            undo_file: reply.undo_file,
            behind: reply.behind,
        }
    }
}

fn replaced_values(results: &[Outcome]) -> Vec<ReplacedValue> {
    let mut values = Vec::new();
    for (op, result) in results.iter().enumerate() {
        let Outcome::Set { replaced, .. } = result else { continue };
        values.extend(replaced.iter().map(|value| ReplacedValue {
            op,
            preview: value.preview.clone(),
            origin: value.origin.clone(),
            written_at: from_unix_ms(value.at_unix_ms),
        }));
    }
    values
}

pub(super) fn wait_not_met(reply: &api::WriteReply, undo_file: Option<&Path>) -> Error {
    let lacking: Vec<String> =
        reply.lacking.iter().map(|member| format!("{} ({})", member.name, member.state)).collect();
    let why = match &lacking[..] {
        [] => "this node has not received the list of members yet".to_owned(),
        lacking => format!("not confirmed by {}", lacking.join(", ")),
    };
    let error = if reply.behind.is_empty() {
        Error::new(
            ErrorKind::WaitNotMet,
            format!("saved here, but on {} of {} members", reply.holders, reply.of),
        )
        .because(why)
        .because("the write is saved and keeps replicating, so don't repeat it")
    } else {
        Error::behind_after_removal(&reply.behind)
    };
    undo_file.iter().fold(error, |error, file| error.because(format!("its undo file is {}", file.display())))
}
