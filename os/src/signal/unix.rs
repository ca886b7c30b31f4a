use super::Incoming;
use std::io;
use tokio::signal::unix::{SignalKind, signal};

pub(super) use tokio::signal::unix::Signal as Listener;

pub(super) fn listen(incoming: Incoming) -> io::Result<Listener> {
    signal(match incoming {
        Incoming::Interrupt => SignalKind::interrupt(),
        Incoming::Terminate => SignalKind::terminate(),
        Incoming::Hangup => SignalKind::hangup(),
    })
}
