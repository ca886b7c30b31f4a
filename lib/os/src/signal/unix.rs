use super::ProcessSignal;
use std::io;
use tokio::signal::unix::{SignalKind, signal};

pub(super) use tokio::signal::unix::Signal as Listener;

pub(super) fn listen(incoming: ProcessSignal) -> io::Result<Listener> {
    signal(match incoming {
        ProcessSignal::Interrupt => SignalKind::interrupt(),
        ProcessSignal::Terminate => SignalKind::terminate(),
        ProcessSignal::Hangup => SignalKind::hangup(),
    })
}
