//! Dissemination: how changes of the view and of the access list reach all members.

pub(crate) mod access_sync;
pub(crate) mod broadcast;
pub(crate) mod leave;
pub(crate) mod view_sync;
