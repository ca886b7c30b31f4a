//! Dissemination: how changes of the view and of the access list reach all members.
//!
//! The *view* is a node's member list, and the *access list* has the signed evictions, leaves and grants. For
//! example, when bob joins through ada, her [`broadcast`] gossips his record to the members that are online.
//! cleo sleeps meanwhile, so [`view_sync`] finds later that her view differs, and repairs it. [`access_sync`]
//! does both jobs for the access list, and [`leave`] has the messages by which a member leaves for good.

pub(crate) mod access_sync;
pub(crate) mod broadcast;
pub(crate) mod leave;
pub(crate) mod view_diff;
pub(crate) mod view_sync;
