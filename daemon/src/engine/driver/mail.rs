//! Runs the mail's work off the driver's thread: the jobs that seal and open letters, and the requests to the folder.

use crate::config::MailFolder;
use chinwag_base::mail::{Answer, Request};
use chinwag_base::{NodeId, OverlayId};
use chinwag_node::mail::{Input, Job};
use chinwag_os::task::spawn_blocking;
use chinwag_store::mail::{MailDir, MailThread, refusal};
use std::io;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

pub(super) struct MailWork {
    /// `None` outside an overlay.
    overlay: Option<OverlayId>,
    folder: Option<(MailFolder, MailThread)>,
    /// The node bounds the number of its open operations.
    sender: UnboundedSender<Input>,
    results: UnboundedReceiver<Input>,
}

impl MailWork {
    pub(super) fn new(overlay: Option<OverlayId>) -> Self {
        let (sender, results) = mpsc::unbounded_channel();
        MailWork { overlay, folder: None, sender, results }
    }

    pub(super) fn is_at(&self, folder: Option<&MailFolder>) -> bool {
        self.folder.as_ref().map(|(known, _)| &known.path) == folder.map(|it| &it.path)
    }

    /// Returns the input that makes the node read this folder anew.
    pub(super) fn set_folder(&mut self, folder: Option<MailFolder>) -> Input {
        if self.folder.as_ref().map(|(known, _)| known) != folder.as_ref() {
            self.folder = folder.zip(self.overlay).and_then(|(folder, overlay)| self.start(folder, overlay));
        }
        Input::Folder(self.folder.is_some())
    }

    fn start(&self, folder: MailFolder, overlay: OverlayId) -> Option<(MailFolder, MailThread)> {
        let sender = self.sender.clone();
        let on_answer = move |number, result: io::Result<Answer>| {
            let answer = result.unwrap_or_else(|error| {
                tracing::debug!(target: "chinwag::store", %error, "a request to the folder for mail has failed");
                Answer::Refused(refusal(&error))
            });
            let _ = sender.send(Input::FolderAnswer { number, answer });
        };
        let dir = MailDir::of_folder(folder.path.clone(), overlay, folder.bytes_max);
        let started = MailThread::spawn(dir, on_answer).inspect_err(
            |error| tracing::debug!(target: "chinwag::store", %error, "cannot start a thread for mail"),
        );
        Some((folder, started.ok()?))
    }

    /// A folder that hangs drops the request, which then times out.
    pub(super) fn submit(&self, number: u64, me: NodeId, request: Request) {
        if let Some((_, thread)) = &self.folder {
            thread.submit(number, me, request);
        }
    }

    pub(super) fn run(&self, number: u64, job: Box<Job>) {
        let sender = self.sender.clone();
        drop(spawn_blocking(move || sender.send(Input::Done { number, outcome: job.run() }).is_ok()));
    }

    /// Never `None`, because this has a sender.
    pub(super) async fn next(&mut self) -> Option<Input> {
        self.results.recv().await
    }

    pub(super) fn try_next(&mut self) -> Option<Input> {
        self.results.try_recv().ok()
    }
}
