//! The lines about mail.

use crate::events::log_line::Subjects;
use crate::events::{LogEvent, LogLine};
use crate::roster::Names;
use chinwag_api::event::Level;
use chinwag_base::PROTOCOL_VERSION;
use chinwag_base::mail::Refusal;
use chinwag_base::mail::seal::OpenError;
use chinwag_node::Node;
use chinwag_node::mail::{Carrier, Event, Problem};
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) struct MailLog {
    /// The carriers whose failure is in the default log.
    interrupted: BTreeSet<Carrier>,
}

impl MailLog {
    pub(super) fn line(&mut self, event: &Event, node: &Node, names: &Names) -> LogLine {
        // Other members read these lines, so the folder's path isn't in them.
        let name_of =
            |carrier| node.mail().relay_address(carrier).map_or("folder".to_owned(), |at| at.to_string());
        match *event {
            Event::Left { to, carrier, writes } => LogEvent::MailLeft {
                to: names.label(&to),
                count: writes,
                files: Vec::new(),
                carrier: name_of(carrier),
            }
            .into(),
            Event::FilesLeft { to, carrier, ref files } => {
                let mut named = Subjects::default();
                files.iter().for_each(|name| named.add(name.as_str()));
                let files = named.into_list();
                LogEvent::MailLeft { to: names.label(&to), count: 0, files, carrier: name_of(carrier) }.into()
            }
            Event::Read { from, carrier, writes } => {
                LogEvent::MailRead { from: names.label(&from), writes, carrier: name_of(carrier) }.into()
            }
            Event::ChunkRead { .. } => LogEvent::ChunkReceived.into(),
            Event::Refused { from, why: OpenError::Version(protocol), .. } => {
                let older = if protocol > PROTOCOL_VERSION { node.membership().me() } else { from };
                LogEvent::MailIncompatible {
                    peer: names.label(&from),
                    protocol,
                    upgrade: names.label(&older),
                }
                .into()
            }
            Event::Refused { from, carrier, why: OpenError::Damaged } => {
                LogEvent::MailDamaged { peer: names.label(&from), carrier: name_of(carrier) }.into()
            }
            Event::MustMeet { member, is_behind } => {
                LogEvent::MailMustMeet { peer: names.label(&member), behind: is_behind }.into()
            }
            Event::Interrupted { carrier, problem } => {
                let level = match problem {
                    Problem::Refuses(Refusal::Full | Refusal::Denied | Refusal::Failed) => Level::Warn,
                    // A relay is away at each waking, and has its own warning if that lasts.
                    Problem::Unreachable | Problem::Hangs if matches!(carrier, Carrier::Relay(_)) => {
                        Level::Debug
                    }
                    // A stick is unplugged on purpose, and a share hangs while the laptop is elsewhere.
                    _ => Level::Info,
                };
                if level > Level::Debug {
                    self.interrupted.insert(carrier);
                }
                LogLine::at(
                    level,
                    LogEvent::MailInterrupted { carrier: name_of(carrier), why: problem.to_string() },
                )
            }
            Event::Restored { carrier } => {
                let level = if self.interrupted.remove(&carrier) { Level::Info } else { Level::Debug };
                LogLine::at(level, LogEvent::MailRestored { carrier: name_of(carrier) })
            }
        }
    }
}
