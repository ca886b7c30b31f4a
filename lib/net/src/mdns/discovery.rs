//! The mDNS querier and responder of one overlay.

use super::link::{self, Link};
use super::packet::{self, Announcement, Message, Service};
use super::status::MdnsStatus;
use crate::{Notification, Notifier};
use chinwag_base::limits::{LAN_PACKET_BYTES_MAX, LAN_PACKETS_PER_SECOND_MAX};
use chinwag_base::{Address, NodeId, OverlayId};
use chinwag_os::lock;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::task::Poll;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

const QUERY_INTERVAL_MIN: Duration = Duration::from_secs(1);
const QUERY_INTERVAL_MAX: Duration = Duration::from_secs(300);
/// Interval at which failed links (mDNS sockets) are opened again.
const REOPEN_INTERVAL: Duration = Duration::from_secs(30);

/// Announces this node on all links (one mDNS socket per IP address),
/// and receives the announcements of other members.
pub struct Discovery<'a> {
    service: Service,
    me: NodeId,
    /// The random DNS-SD instance label.
    instance: String,
    /// This node's listening addresses, grouped by IP address.
    /// Each IP address should have an mDNS socket in `links`.
    addresses: BTreeMap<IpAddr, Vec<Address>>,
    /// The open mDNS sockets, one per usable IP address.
    links: Vec<Link>,
    /// The link to read first, so that a flood on one link doesn't starve the others.
    next_link: usize,
    next_query: Instant,
    query_interval: Duration,
    next_reopen: Instant,
    /// The start of the current one-second window, and the packets read in it.
    read_window: (Instant, u32),
    buffer: Vec<u8>,
    /// The status that `chinwag doctor` reads. Dropping the `Discovery` clears it.
    status: &'a Mutex<MdnsStatus>,
    notify: Notifier,
}

impl<'a> Discovery<'a> {
    /// Creates a discovery that opens no sockets until [`Discovery::set_addresses`] is called.
    pub fn new(overlay: OverlayId, me: NodeId, status: &'a Mutex<MdnsStatus>, notify: Notifier) -> Self {
        let now = Instant::now();
        Discovery {
            service: Service::of(overlay),
            me,
            instance: format!("{:032x}", rand::random::<u128>()),
            addresses: BTreeMap::new(),
            links: Vec::new(),
            next_link: 0,
            next_query: now,
            query_interval: QUERY_INTERVAL_MIN,
            next_reopen: now + REOPEN_INTERVAL,
            read_window: (now, 0),
            buffer: vec![0; LAN_PACKET_BYTES_MAX],
            status,
            notify,
        }
    }

    /// Opens and closes links to match our addresses.
    /// A link whose addresses changed is reopened, which announces them.
    pub fn set_addresses(&mut self, addresses: &[Address]) {
        let addresses = link::group_by_ip(addresses);
        // Membership forgets all announcements at a change of network, also those of the links that stay.
        if addresses != self.addresses {
            self.restart_queries();
        }
        self.addresses = addresses;

        self.links.retain(|link| self.addresses.get(&link.ip()).is_some_and(|own| own == link.addresses()));
        lock(self.status).retain_links(|ip| self.addresses.contains_key(ip));
        self.open_missing_links();
    }

    /// Sends queries and responses until another node's announcement arrives, and returns it with its
    /// sender. Cancel safe.
    pub async fn next_announcement(&mut self) -> (IpAddr, Announcement) {
        loop {
            let now = Instant::now();
            self.on_timers(now);
            let paused_until = self.reads_paused_until(now);
            let deadline = self.next_deadline();

            let read = async {
                if let Some(until) = paused_until {
                    sleep_until(until).await;
                }
                receive(&self.links, self.next_link, &mut self.buffer).await
            };
            let (index, received) = tokio::select! {
                () = sleep_until(deadline) => continue,
                read = read => read,
            };

            self.next_link = index + 1;
            match received {
                Ok((len, from)) => {
                    if let Some(announcement) = self.on_packet(index, len, from) {
                        return (from.ip(), announcement);
                    }
                }
                Err(error) => self.fail_link(index, &error),
            }
        }
    }

    fn restart_queries(&mut self) {
        self.next_query = Instant::now();
        self.query_interval = QUERY_INTERVAL_MIN;
    }

    fn open_missing_links(&mut self) {
        for (ip, addresses) in self.addresses.clone() {
            if self.links.iter().any(|link| link.ip() == ip) {
                continue;
            }
            let now = Instant::now();
            match Link::open(ip, addresses, now) {
                Ok(link) => {
                    self.links.push(link);
                    lock(self.status).link(ip).fault = None;
                    self.restart_queries();
                    (self.notify)(Notification::LanOpened { ip, service: self.service.name().to_owned() });
                }
                Err(error) => self.report_fault(ip, &error),
            }
        }
    }

    /// Closes a link until the next [`REOPEN_INTERVAL`].
    fn fail_link(&mut self, index: usize, error: &io::Error) {
        let ip = self.links.remove(index).ip();
        self.report_fault(ip, error);
    }

    fn report_fault(&self, ip: IpAddr, error: &io::Error) {
        let why = error.to_string();
        let previous = lock(self.status).link(ip).fault.replace(why.clone());
        if previous.as_ref() != Some(&why) {
            (self.notify)(Notification::LanUnusable { ip, why });
        }
    }

    fn on_timers(&mut self, now: Instant) {
        if now >= self.next_reopen {
            self.next_reopen = now + REOPEN_INTERVAL;
            self.open_missing_links();
        }
        // The loops run backwards, because a link that fails is removed.
        if now >= self.next_query {
            let query = packet::question(&self.service);
            for index in (0..self.links.len()).rev() {
                self.send(index, &query);
            }
            self.next_query = now + jitter(self.query_interval);
            self.query_interval = (self.query_interval * 2).min(QUERY_INTERVAL_MAX);
        }
        for index in (0..self.links.len()).rev() {
            if self.links[index].take_due_announcement(now) {
                let announced =
                    Announcement { peer: self.me, addresses: self.links[index].addresses().to_vec() };
                self.send(index, &packet::announcement(&self.service, &self.instance, &announced));
            }
        }
    }

    fn next_deadline(&self) -> Instant {
        let announcements = self.links.iter().filter_map(Link::next_announcement);
        announcements.fold(self.next_query.min(self.next_reopen), Instant::min)
    }

    /// Returns the end of the current one-second window if [`LAN_PACKETS_PER_SECOND_MAX`] packets were read
    /// in it, else `None`.
    fn reads_paused_until(&mut self, now: Instant) -> Option<Instant> {
        let (start, packets) = self.read_window;
        let end = start + Duration::from_secs(1);
        if now >= end {
            self.read_window = (now, 0);
            return None;
        }
        (packets >= LAN_PACKETS_PER_SECOND_MAX).then_some(end)
    }

    fn send(&mut self, index: usize, packet: &[u8]) {
        match self.links[index].send(packet) {
            Ok(()) => lock(self.status).link(self.links[index].ip()).sent += 1,
            Err(error) => self.fail_link(index, &error),
        }
    }

    /// Handles the received packet in the first `len` bytes of the buffer.
    /// Returns another member's announcement, with at least one address.
    fn on_packet(&mut self, index: usize, len: usize, from: SocketAddr) -> Option<Announcement> {
        self.read_window.1 += 1;

        let link = &mut self.links[index];
        let now = Instant::now();
        match packet::read(&self.buffer[..len], &self.service)? {
            Message::Question => {
                link.schedule_response(now);
                // The responses to another member's query are multicast, so this node receives them too and
                // postpones its own query.
                if self.query_interval == QUERY_INTERVAL_MAX {
                    self.next_query = now + jitter(QUERY_INTERVAL_MAX);
                }
                None
            }
            Message::Announcement(announced) if announced.peer == self.me => {
                lock(self.status).link(link.ip()).own += 1;
                None
            }
            Message::Announcement(mut announced) => {
                lock(self.status).link(link.ip()).others += 1;
                announced.addresses.retain(|address| link.may_announce(from, address));
                (!announced.addresses.is_empty()).then_some(announced)
            }
        }
    }
}

impl Drop for Discovery<'_> {
    fn drop(&mut self) {
        *lock(self.status) = MdnsStatus::default();
    }
}

fn jitter(interval: Duration) -> Duration {
    interval.mul_f64(rand::random_range(0.8..1.2))
}

/// Receives a packet from any link, trying `first` first. Returns the link's index.
/// Never resolves without links.
async fn receive(
    links: &[Link],
    first: usize,
    buffer: &mut [u8],
) -> (usize, io::Result<(usize, SocketAddr)>) {
    poll_fn(|cx| {
        for n in 0..links.len() {
            let index = (first + n) % links.len();
            if let Poll::Ready(received) = links[index].poll_receive(cx, buffer) {
                return Poll::Ready((index, received));
            }
        }
        Poll::Pending
    })
    .await
}
