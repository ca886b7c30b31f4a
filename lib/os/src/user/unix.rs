use super::User;

pub(super) type Id = u32;

pub(super) const SUPERUSER: Id = 0;

pub(super) fn current() -> Id {
    rustix::process::geteuid().as_raw()
}

pub(super) fn sudo_caller() -> Option<Id> {
    std::env::var("SUDO_UID").ok()?.parse().ok()
}

impl User {
    pub(crate) fn from_uid(uid: u32) -> Self {
        User(uid)
    }

    pub(crate) fn uid(&self) -> u32 {
        self.0
    }
}
