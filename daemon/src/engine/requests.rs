//! The requests that the node answers, each with the type of its reply.
//!
//! For example, `engine.call(requests::reach())` passes `Input::Reach` to the node, and returns the content of
//! its `Reply::Reach`.

use chinwag_base::{Blob, BlobHash, Moment, NodeId, RequestId};
use chinwag_crdt::{Dot, Op};
use chinwag_dht::{self as dht, BlobCopies, DhtError, Outcome, RecordOp};
use chinwag_gossip::{self as gossip, BarrierError, BarrierPurpose, Wait, WriteError, Written};
use chinwag_membership::{self as membership, ReachResult};
use chinwag_node::mail::{self, Whereabouts};
use chinwag_node::queries::{EventPage, KeyQuestion, KeyReport, PageStart, TooManyQueries};
use chinwag_node::{Input, LeaveError, Left, Reply};

/// Builds the input for a request, given its id.
pub(crate) type BuildInput = Box<dyn FnOnce(RequestId) -> Input + Send>;

/// A request whose reply is a `T`.
pub(crate) struct Request<T> {
    pub(super) build_input: BuildInput,
    pub(super) read_reply: fn(Reply) -> T,
}

/// Each row becomes a function, whose arguments are the fields of the input.
macro_rules! requests {
    ($($name:ident = $($input:ident)::+ { $($field:ident: $type:ty),* } -> $reply:ty { $($arms:tt)* })*) => {$(
        pub(crate) fn $name($($field: $type),*) -> Request<$reply> {
            Request {
                build_input: Box::new(move |request| Input::from($($input)::+ { request, $($field),* })),
                read_reply: |reply| match reply {
                    $($arms)*
                    _ => unreachable!("the node has answered `{}` with another reply", stringify!($name)),
                },
            }
        }
    )*};
}

requests! {
    write = gossip::Input::Write { ops: Vec<Op>, wait: Wait, wait_until: Option<Moment>, has_undo: bool }
        -> Result<Written, WriteError> { Reply::Gossip(gossip::Reply::Written(result)) => result, }
    barrier = gossip::Input::Barrier { purpose: BarrierPurpose, until: Moment }
        -> Result<(), BarrierError> { Reply::Gossip(gossip::Reply::Barrier(result)) => result, }
    await_token = Input::Await { token: Vec<Dot>, until: Moment }
        -> Option<bool> { Reply::Visible(is_visible) => is_visible, }
    await_sent = mail::Input::AwaitSent { token: Vec<Dot>, until: Option<Moment> }
        -> Vec<(NodeId, Whereabouts)> { Reply::Sent(results) => results, }
    query_log = Input::QueryLog { member: NodeId, start: PageStart }
        -> Result<EventPage, TooManyQueries> { Reply::Log(result) => result, }
    query_key = Input::QueryKey { member: NodeId, question: KeyQuestion }
        -> Result<KeyReport, TooManyQueries> { Reply::Key(result) => result, }
    leave = Input::Leave { force: bool, until: Option<Moment> }
        -> Result<Left, LeaveError> { Reply::Left(result) => result, }
    reach = membership::Input::Reach {}
        -> Option<ReachResult> { Reply::Membership(membership::Reply::Reach(result)) => result, }
    record = dht::Input::Request { op: RecordOp, until: Moment } -> dht::Reply { Reply::Dht(reply) => reply, }
    adopt = dht::Input::Adopt { blob: Blob, pin: Dot } -> dht::Reply { Reply::Dht(reply) => reply, }
    census = dht::Input::Census { blobs: Vec<BlobHash>, until: Moment } -> Result<Vec<BlobCopies>, DhtError> {
        Reply::Dht(dht::Reply { result: Ok(Outcome::Counted(copies)), .. }) => Ok(copies),
        Reply::Dht(dht::Reply { result: Err(why), .. }) => Err(why),
    }
}
