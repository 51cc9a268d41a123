//! Probe methods: ARP or Neighbor Discovery on link, ICMP echo through a gateway, and TCP or HTTP for a
//! service.

use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::ops::Range;
use std::os::fd::BorrowedFd;

use types::MacAddr;
use wire::presence::{self, HttpProbe};

use crate::filter::Filter;
use crate::plan::TrackedNeighborPlan;
use crate::socket::{Device, PacketSocketPair};

/// The HTTP status codes of a healthy server: success or redirection (RFC 9110 §15).
const HEALTHY_HTTP_STATUS: Range<u16> = 200..400;

/// Probes one tracked neighbour through its device, with a socket for each kind of reply.
#[derive(Debug)]
pub(super) struct ProbeSockets {
    pub(super) device: Device,
    pub(super) source: IpAddr,
    /// The socket for ARP replies or neighbour advertisements from the on-link neighbour.
    link_layer_port: PacketSocketPair,
    /// The socket for echo or TCP replies, if a remote host or a service is tracked.
    replies: Option<PacketSocketPair>,
    http_probe: Option<HttpProbe>,
    /// The random start of the probes' sequence numbers, so that replies cannot be forged off-path.
    sequence_base: u64,
    pub(super) http_status: Option<u16>,
}

#[derive(Debug, Default)]
pub(super) struct ProbeReplies {
    /// The on-link neighbour's MAC address, if it replied.
    pub(super) mac: Option<MacAddr>,
    /// Whether the tracked neighbour, host or service replied.
    pub(super) has_target_replied: bool,
}

impl ProbeSockets {
    pub(super) fn open(plan: &TrackedNeighborPlan) -> Option<Self> {
        let device = plan.resolved_device?;
        let link_layer_port =
            PacketSocketPair::open(device, &Filter::neighbor_replies(plan.on_link_address()))
                .ok()?;
        // A unicast solicitation needs a source address to be answered (RFC 4861 §7.1.1).
        let source = match plan.source {
            IpAddr::V6(address) if address.is_unspecified() => device.mac.link_local().into(),
            source @ (IpAddr::V4(_) | IpAddr::V6(_)) => source,
        };
        let replies = match (plan.tcp_port, plan.gateway) {
            (Some(port), _) => Some(Filter::tcp_replies((plan.address, port), source)),
            (None, Some(_)) => Some(Filter::echo_replies(plan.address)),
            (None, None) => None,
        };
        let replies = replies.map(|filter| PacketSocketPair::open(device, &filter));
        let page = plan.tcp_port.zip(plan.http_path.as_ref());
        Some(Self {
            http_probe: page
                .map(|(port, path)| HttpProbe::new(source, (plan.address, port).into(), path)),
            http_status: None,
            sequence_base: RandomState::new().hash_one(plan.address),
            device,
            source,
            link_layer_port,
            replies: replies.transpose().ok()?,
        })
    }

    /// Reads the pending replies, and resets TCP connections that the service has accepted.
    pub(super) fn read_replies(
        &mut self,
        plan: &TrackedNeighborPlan,
        buffer: &mut [u8],
        reply: &mut Vec<u8>,
    ) -> ProbeReplies {
        let mut received = ProbeReplies::default();
        self.link_layer_port.for_each_frame(buffer, |frame| {
            if let Some(mac) = presence::mac_from_neighbor_reply(frame, plan.on_link_address()) {
                received.mac = Some(mac);
                received.has_target_replied |= self.replies.is_none();
            }
        });
        if let Some(replies) = &self.replies {
            let ends = (self.source, plan.address);
            replies.for_each_frame(buffer, |frame| {
                if let Some(page) = &mut self.http_probe {
                    let status = page.receive(frame, reply);
                    received.has_target_replied |=
                        status.is_some_and(|status| HEALTHY_HTTP_STATUS.contains(&status));
                    self.http_status = status.or(self.http_status);
                    send_if_nonempty(replies, reply);
                } else if presence::write_reset_if_syn_ack(frame, ends, reply) {
                    received.has_target_replied = true;
                    send_if_nonempty(replies, reply);
                }
                received.has_target_replied |= presence::is_ping_reply(frame, ends.0, ends.1);
            });
        }
        received
    }

    /// Sends an ARP request or neighbour solicitation to the on-link neighbour; by unicast if its MAC is `known`.
    pub(super) fn send_arp_or_ndp_probe(
        &self,
        plan: &TrackedNeighborPlan,
        known: Option<MacAddr>,
        frame: &mut Vec<u8>,
    ) {
        let sender = (self.device.mac, self.source);
        if presence::write_arp_or_ndp_request(frame, sender, (known, plan.on_link_address()))
            .is_ok()
        {
            send_if_nonempty(&self.link_layer_port, frame);
        }
    }

    /// Sends an echo request or TCP SYN to the tracked host through the neighbour `mac`. Does nothing if only the
    /// on-link neighbour is tracked.
    pub(super) fn send_ping_or_tcp_syn(
        &mut self,
        plan: &TrackedNeighborPlan,
        mac: MacAddr,
        number: u64,
        frame: &mut Vec<u8>,
    ) {
        let Some(replies) = &self.replies else {
            return;
        };
        let number = self.sequence_base.wrapping_add(number);
        if let Some(page) = &mut self.http_probe {
            page.abort(frame);
            page.expect_syn_ack_of_probe(number);
            send_if_nonempty(replies, frame);
        }
        let (sender, host) = ((self.device.mac, self.source), (mac, plan.address));
        let written = match plan.tcp_port {
            None => presence::write_ping(frame, sender, host, number),
            Some(port) => presence::write_tcp_syn_probe(frame, sender, host, (port, number)),
        };
        if written.is_ok() {
            send_if_nonempty(replies, frame);
        }
    }

    pub(super) fn poll_fds(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let ports = std::iter::once(&self.link_layer_port).chain(&self.replies);
        ports.map(PacketSocketPair::poll_fd)
    }
}

/// Sends `frame` unless it is empty. Errors are ignored: the probe goes unanswered, or the host's connection times out.
fn send_if_nonempty(port: &PacketSocketPair, frame: &[u8]) {
    if !frame.is_empty() {
        let _unsent = port.send(frame);
    }
}
