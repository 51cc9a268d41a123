//! Probe methods: ARP or Neighbor Discovery on link, ICMP echo through a gateway, and TCP or HTTP for a
//! service.

use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::ops::Range;
use std::os::fd::BorrowedFd;

use types::MacAddr;
use wire::presence::{self, Page};

use crate::filter::Filter;
use crate::plan::NeighborPlan;
use crate::socket::{Device, FramePort};

/// What a web server that is well says: a success, or where else to ask (RFC 9110 §15).
const WELL: Range<u16> = 200..400;

/// The device towards a neighbour, with a socket for each kind of reply.
#[derive(Debug)]
pub(super) struct Prober {
    pub(super) device: Device,
    /// Who asks.
    pub(super) source: IpAddr,
    /// Of the neighbour on the link.
    presence: FramePort,
    /// Of whoever is tracked, if more than that is asked.
    replies: Option<FramePort>,
    page: Option<Page>,
    /// Where the numbers of questions begin, so that nobody answers who has not heard them.
    first: u64,
    /// Of the last page that came.
    pub(super) http_status: Option<u16>,
}

/// What has come in.
#[derive(Debug, Default)]
pub(super) struct Heard {
    /// Where the neighbour on the link is.
    pub(super) mac: Option<MacAddr>,
    /// Whoever is tracked has answered.
    pub(super) is_answered: bool,
}

impl Prober {
    pub(super) fn open(plan: &NeighborPlan) -> Option<Self> {
        let device = plan.found?;
        let presence = FramePort::open(device, &Filter::answers(plan.on_link())).ok()?;
        // A neighbour that is asked alone answers only somebody (RFC 4861 §7.1.1).
        let source = match plan.source {
            IpAddr::V6(nobody) if nobody.is_unspecified() => device.mac.link_local().into(),
            source @ (IpAddr::V4(_) | IpAddr::V6(_)) => source,
        };
        let replies = match (plan.tcp_port, plan.gateway) {
            (Some(port), _) => Some(Filter::service((plan.address, port), source)),
            (None, Some(_)) => Some(Filter::echoes(plan.address)),
            (None, None) => None,
        };
        let replies = replies.map(|filter| FramePort::open(device, &filter));
        let page = plan.tcp_port.zip(plan.http_path.as_ref());
        Some(Self {
            page: page.map(|(port, path)| Page::new(source, (plan.address, port).into(), path)),
            http_status: None,
            first: RandomState::new().hash_one(plan.address),
            device,
            source,
            presence,
            replies: replies.transpose().ok()?,
        })
    }

    /// Takes in what has come, and gives up connections that were accepted.
    pub(super) fn hear(
        &mut self,
        plan: &NeighborPlan,
        buffer: &mut [u8],
        reply: &mut Vec<u8>,
    ) -> Heard {
        let mut heard = Heard::default();
        self.presence.each(buffer, |frame| {
            if let Some(mac) = presence::answer(frame, plan.on_link()) {
                heard.mac = Some(mac);
                heard.is_answered |= self.replies.is_none();
            }
        });
        if let Some(replies) = &self.replies {
            let ends = (self.source, plan.address);
            replies.each(buffer, |frame| {
                if let Some(page) = &mut self.page {
                    let status = page.hear(frame, reply);
                    heard.is_answered |= status.is_some_and(|status| WELL.contains(&status));
                    self.http_status = status.or(self.http_status);
                    send(replies, reply);
                } else if presence::is_accepted(frame, ends, reply) {
                    heard.is_answered = true;
                    send(replies, reply);
                }
                heard.is_answered |= presence::is_echo(frame, ends.0, ends.1);
            });
        }
        heard
    }

    /// Asks the neighbour on the link, alone if it is `known` where that is.
    pub(super) fn ask(&self, plan: &NeighborPlan, known: Option<MacAddr>, frame: &mut Vec<u8>) {
        let asker = (self.device.mac, self.source);
        if presence::question(frame, asker, (known, plan.on_link())).is_ok() {
            send(&self.presence, frame);
        }
    }

    /// Asks whoever is tracked, which is at the neighbour `mac` or behind it, for more than that is on the link.
    pub(super) fn call(
        &mut self,
        plan: &NeighborPlan,
        mac: MacAddr,
        number: u64,
        frame: &mut Vec<u8>,
    ) {
        let Some(replies) = &self.replies else {
            return;
        };
        let number = self.first.wrapping_add(number);
        if let Some(page) = &mut self.page {
            page.give_up(frame);
            page.awaits(number);
            send(replies, frame);
        }
        let (asker, host) = ((self.device.mac, self.source), (mac, plan.address));
        let written = match plan.tcp_port {
            None => presence::ping(frame, asker, host, number),
            Some(port) => presence::connect(frame, asker, host, (port, number)),
        };
        if written.is_ok() {
            send(replies, frame);
        }
    }

    /// What to poll.
    pub(super) fn readable(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let ports = std::iter::once(&self.presence).chain(&self.replies);
        ports.map(FramePort::readable)
    }
}

/// What cannot be sent is a question without an answer, or a connection that the host forgets by itself.
fn send(port: &FramePort, frame: &[u8]) {
    if !frame.is_empty() {
        let _unsent = port.send(frame);
    }
}
