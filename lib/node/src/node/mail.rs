//! Connects the [mail](crate::mail) to the cores, and to the frames of relay servers.

use super::Node;
use crate::mail::{self, Advanced, Cores, Mail, MailView};
use chinwag_base::{Core, Moment, NodeId};
use chinwag_membership::{FromRelay, Input as Membership};

impl Node {
    pub fn mail(&self) -> MailView<'_> {
        MailView { mail: &self.mail, membership: &self.membership, gossip: &self.gossip }
    }

    pub(super) fn mail_with_cores(&mut self) -> (&mut Mail, Cores<'_>) {
        let Node { mail, membership, gossip, dht, outputs, .. } = self;
        (mail, Cores { membership, gossip, dht, outputs })
    }

    pub(super) fn on_mail_input(&mut self, now: Moment, input: mail::Input) {
        let (mail, cores) = self.mail_with_cores();
        mail.handle(now, cores, input);
    }

    /// Announces the shutdown, once the last writes are left for the absent members.
    pub(super) fn stop(&mut self, now: Moment) {
        let (mail, cores) = self.mail_with_cores();
        if !mail.begin_shutdown(now, cores) {
            self.membership.handle(now, Membership::Stop);
        }
    }

    /// Returns whether the cores may have outputs.
    pub(super) fn advance_mail(&mut self, now: Moment) -> bool {
        let may_run = self.is_recovered() && !self.has_sent_leave();
        let (mail, cores) = self.mail_with_cores();
        let advanced = mail.advance(now, cores, may_run);
        if advanced == Advanced::ShutdownDue {
            self.membership.handle(now, Membership::Stop);
        }
        advanced != Advanced::Idle
    }

    pub(super) fn on_relay_frame(&mut self, now: Moment, relay: NodeId, message: Option<FromRelay>) {
        match message {
            Some(FromRelay::Mail { number, answer }) => {
                self.membership.handle(now, Membership::FrameReceived { peer: relay });
                let (mail, cores) = self.mail_with_cores();
                mail.on_relay_answer(now, cores, relay, number, answer);
            }
            Some(FromRelay::MailChanged) => self.mail.on_relay_changed(relay),
            Some(FromRelay::Progress) => self.on_relay_progress(now, relay),
            message => self.membership.handle(now, Membership::RelayMessage { from: relay, message }),
        }
    }

    pub(super) fn on_relay_progress(&mut self, now: Moment, relay: NodeId) {
        self.membership.handle(now, Membership::FrameReceived { peer: relay });
        self.mail.on_relay_progress(relay);
    }
}
