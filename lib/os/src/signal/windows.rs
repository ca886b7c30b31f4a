//! The control events of a console.

use super::ProcessSignal;
use std::io;
use std::task::{Context, Poll};
use tokio::signal::windows::{self, CtrlBreak, CtrlC, CtrlClose, CtrlShutdown};

#[derive(Debug)]
pub(super) enum Listener {
    Interrupt(CtrlC),
    /// After the last two events the system ends the process within five seconds.
    Terminate(CtrlBreak, CtrlClose, CtrlShutdown),
    Never,
}

pub(super) fn listen(incoming: ProcessSignal) -> io::Result<Listener> {
    Ok(match incoming {
        ProcessSignal::Interrupt => Listener::Interrupt(windows::ctrl_c()?),
        ProcessSignal::Terminate => {
            Listener::Terminate(windows::ctrl_break()?, windows::ctrl_close()?, windows::ctrl_shutdown()?)
        }
        ProcessSignal::Hangup => Listener::Never,
    })
}

impl Listener {
    pub(super) fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let is_received = match self {
            Listener::Interrupt(ctrl_c) => ctrl_c.poll_recv(cx).is_ready(),
            Listener::Terminate(ctrl_break, close, shutdown) => {
                ctrl_break.poll_recv(cx).is_ready()
                    || close.poll_recv(cx).is_ready()
                    || shutdown.poll_recv(cx).is_ready()
            }
            Listener::Never => false,
        };
        if is_received { Poll::Ready(()) } else { Poll::Pending }
    }
}
