//! Background tasks that run beside the engine.

pub(crate) mod discovery;
pub(crate) mod health;
pub(crate) mod hook;
pub(crate) mod meeting;
pub(crate) mod unattended;
