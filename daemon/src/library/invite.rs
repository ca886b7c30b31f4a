//! An invite and its options.

#[allow(unused_imports, reason = "the docs link to it")]
use super::ErrorKind;
use super::{BoxFuture, Result, Role};
use crate::engine::State;
use crate::ops;
use chinwag_api::InviteRequest;
use std::time::Duration;

/// An invite that is created when it is awaited.
/// The result is its text, a secret until the invite is used up or has expired.
///
/// # Errors
/// [`ErrorKind::NoOverlay`], [`ErrorKind::NotAdmin`], or [`ErrorKind::BadRequest`] for an option beyond its
/// limit.
#[must_use = "an invite is not created until it is awaited"]
pub struct InviteBuilder<'a> {
    state: &'a State,
    request: InviteRequest,
}

impl<'a> InviteBuilder<'a> {
    pub(super) fn new(state: &'a State) -> Self {
        InviteBuilder { state, request: InviteRequest::default() }
    }

    /// The number of nodes that may join with the invite. The default is one.
    pub fn uses(mut self, uses: u32) -> Self {
        self.request.uses = Some(uses);
        self
    }

    /// The time until the invite expires, from one second to 30 days. The default is ten minutes.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.request.expires_s = Some(ttl.as_secs());
        self
    }

    /// The role of the joining nodes. The default is [`Role::Member`].
    pub fn role(mut self, role: Role) -> Self {
        self.request.role = Some(role);
        self
    }
}

impl<'a> IntoFuture for InviteBuilder<'a> {
    type Output = Result<String>;
    type IntoFuture = BoxFuture<'a, String>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { Ok(ops::overlay::invite::invite(self.state, self.request).await?.token) })
    }
}
