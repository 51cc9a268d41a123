//! Measures whether the upstream resolvers answer, from the forwarder's traffic and from probes.
//!
//! The monitor counts rounds of about a second instead of time, so a stall of the node is one round.

use std::net::IpAddr;

use wire::{Frame, Payload};

pub(crate) const DNS_PORT: u16 = 53;
/// The question of a probe: the root's NS records, which every resolver has in its cache.
pub(crate) const ROOT_QUESTION: &[u8] = b"\0\0\x02\0\x01";
const DNS_HEADER_LEN: usize = 12;
const NOERROR: u8 = 0;
const NXDOMAIN: u8 = 3;

/// The number of one-second checks without an answer from an upstream resolver before one is probed.
const SILENT_CHECKS_BEFORE_PROBE: u64 = 4;
const SILENT_CHECKS_BEFORE_FAULT: u64 = 8;

/// Builds a recursive DNS query for `question` with a random ID (RFC 1035 §4.1).
pub(crate) fn build_query(question: &[u8]) -> Vec<u8> {
    let id: [u8; 2] = rand::random();
    [&id[..], &[1, 0, 0, 1, 0, 0, 0, 0, 0, 0], question].concat()
}

/// The answers received from upstream DNS resolvers between two checks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ResolverAnswers {
    resolved_by: Option<IpAddr>,
    /// A resolver that returned an error.
    refused_by: Option<IpAddr>,
    has_resolved_probe: bool,
}

/// Observes the frames between the data plane and the DNS forwarder.
#[derive(Debug, Default)]
pub struct DnsTrafficObserver {
    answers: ResolverAnswers,
    has_replied: bool,
}

impl DnsTrafficObserver {
    /// Inspects a frame sent to the forwarder, and records it if it is an upstream resolver's answer.
    pub fn observe_inbound(&mut self, frame: &[u8]) {
        match parse_response(frame) {
            Some((resolver, NOERROR | NXDOMAIN, question)) => {
                self.answers.resolved_by = Some(resolver);
                self.answers.has_resolved_probe |= question.starts_with(ROOT_QUESTION);
            }
            Some((resolver, ..)) => self.answers.refused_by = Some(resolver),
            None => {}
        }
    }

    /// Inspects a frame sent by the forwarder, and records whether it is a reply to a client.
    pub fn observe_outbound(&mut self, frame: &[u8]) {
        self.has_replied |= parse_response(frame).is_some();
    }

    pub(crate) fn take_answers(&mut self) -> ResolverAnswers {
        std::mem::take(&mut self.answers)
    }

    /// Whether the forwarder has answered a client since the last call.
    pub(crate) fn take_has_answered_client(&mut self) -> bool {
        std::mem::take(&mut self.has_replied)
    }
}

/// Parses a DNS response over UDP into its source address, its response code and the bytes after its header.
fn parse_response(frame: &[u8]) -> Option<(IpAddr, u8, &[u8])> {
    let Ok(Frame::Ip(ip)) = wire::packet::parse(frame) else {
        return None;
    };
    // A packet to port 53 is from a client, whatever it contains.
    let is_from_server = matches!(ip.payload, Payload::Udp { src_port: DNS_PORT, dst_port, .. } if dst_port != DNS_PORT);
    let message = frame.get(ip.layout.l4 + wire::udp::HEADER_LEN..ip.layout.end)?;
    let ([_, _, flags, code, ..], rest) = message.split_first_chunk::<DNS_HEADER_LEN>()?;
    (is_from_server && flags & 0x80 != 0).then_some((ip.src, code & 0x0f, rest))
}

/// Tracks whether the upstream DNS resolvers answer, and decides when to probe them.
#[derive(Debug, Default)]
pub(crate) struct ResolverMonitor {
    resolvers: Vec<IpAddr>,
    unanswered_rounds: u64,
    /// The resolver that answered last. The first probe goes only to this resolver.
    last_responder: Option<IpAddr>,
    /// Whether a probe has been resolved. Until then an error counts as an answer, because a resolver of private zones
    /// refuses every probe.
    resolves_probes: bool,
}

impl ResolverMonitor {
    /// Processes the `answers` since the last check, and returns the resolvers to probe. `can_reach` is false
    /// on a standby, which probes none.
    pub(crate) fn finish_check(
        &mut self,
        resolvers: &[IpAddr],
        can_reach: bool,
        answers: ResolverAnswers,
    ) -> Vec<IpAddr> {
        if self.resolvers != resolvers {
            *self = Self {
                resolvers: resolvers.to_vec(),
                ..Self::default()
            };
        }
        if answers.has_resolved_probe || answers.resolved_by.is_some() && self.fault().is_some() {
            self.resolves_probes = answers.has_resolved_probe;
        }
        let refused = answers.refused_by.filter(|_| !self.resolves_probes);
        let answered = answers.resolved_by.or(refused);
        let answered = answered.filter(|it| resolvers.contains(it));
        if answered.is_some() || !can_reach && !resolvers.is_empty() {
            (self.unanswered_rounds, self.last_responder) = (0, answered);
            return Vec::new();
        }
        self.unanswered_rounds += 1;
        match (self.unanswered_rounds, self.last_responder) {
            (..SILENT_CHECKS_BEFORE_PROBE, Some(_)) => Vec::new(),
            (SILENT_CHECKS_BEFORE_PROBE, Some(preferred)) => vec![preferred],
            (rounds @ SILENT_CHECKS_BEFORE_FAULT.., _) if rounds % 2 == 1 => Vec::new(),
            _ => resolvers.to_vec(),
        }
    }

    /// Whether an upstream resolver has answered since this node became able to reach the resolvers.
    pub(crate) const fn has_answer(&self) -> bool {
        self.last_responder.is_some()
    }

    /// Why the DNS forwarder cannot resolve names; `None` if it can.
    pub(crate) fn fault(&self) -> Option<String> {
        if self.resolvers.is_empty() {
            // The delay covers the start of the node, which applies the stored lease.
            return (self.unanswered_rounds >= SILENT_CHECKS_BEFORE_PROBE).then(|| {
                "the DNS forwarder has no resolver: no dns server is set, and no DHCP lease has named one".to_owned()
            });
        }
        (self.unanswered_rounds >= SILENT_CHECKS_BEFORE_FAULT).then(|| {
            let names: Vec<_> = self.resolvers.iter().map(ToString::to_string).collect();
            format!("no DNS resolver answers: {}", names.join(", "))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddrV4};

    use rand::{RngExt as _, SeedableRng as _};
    use types::MacAddr;

    use super::*;

    const LIVE_RESOLVER: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 53);
    const RESOLVERS: [IpAddr; 2] = [
        IpAddr::V4(Ipv4Addr::new(203, 0, 113, 54)),
        IpAddr::V4(LIVE_RESOLVER),
    ];
    const RCODE_REFUSED: u8 = 5;

    fn resolver_frame(message: &[u8]) -> Vec<u8> {
        let end = |port| (MacAddr([2; 6]), SocketAddrV4::new(LIVE_RESOLVER, port));
        let mut frame = Vec::new();
        wire::build::udp_v4(&mut frame, end(DNS_PORT), end(4_000), message).unwrap();
        frame
    }

    /// Runs `rounds` checks of the monitor, in which one resolver answers probes with the response code `code`. Returns
    /// the number of probes.
    fn run_rounds(
        (monitor, traffic): &mut (ResolverMonitor, DnsTrafficObserver),
        rounds: u64,
        code: Option<u8>,
    ) -> usize {
        let round = |_| {
            let probed = monitor.finish_check(&RESOLVERS, true, traffic.take_answers());
            if let Some(code) = code.filter(|_| probed.contains(&LIVE_RESOLVER.into())) {
                let mut message = build_query(ROOT_QUESTION);
                message[2..4].copy_from_slice(&[0x81, code]);
                traffic.observe_inbound(&resolver_frame(&message));
            }
            probed.len()
        };
        (0..rounds).map(round).sum()
    }

    #[test]
    fn resolver_that_stops_answering_or_starts_refusing_probes_raises_a_fault() {
        let mut it = (ResolverMonitor::default(), DnsTrafficObserver::default());
        assert_eq!(run_rounds(&mut it, 100, Some(RCODE_REFUSED)), 21);
        assert!(it.0.fault().is_none());
        for failure in [None, Some(RCODE_REFUSED)] {
            run_rounds(&mut it, SILENT_CHECKS_BEFORE_FAULT + 1, failure);
            assert!(it.0.fault().is_some());
            run_rounds(&mut it, 3, Some(NOERROR));
            assert!(it.0.fault().is_none());
        }
    }

    #[test]
    fn standby_sends_no_probes_and_reports_a_fault_only_without_resolvers() {
        for resolvers in [&RESOLVERS[..], &[]] {
            let mut monitor = ResolverMonitor::default();
            assert!((0..20).all(|_| {
                monitor
                    .finish_check(resolvers, false, ResolverAnswers::default())
                    .is_empty()
            }));
            assert_eq!(monitor.fault().is_some(), resolvers.is_empty());
        }
    }

    #[test]
    fn dns_response_needs_a_complete_header_with_the_qr_bit() {
        let mut rng = rand::rngs::StdRng::seed_from_u64(1);
        for length in (0..30).cycle().take(3_000) {
            let message: Vec<u8> = (0..length).map(|_| rng.random()).collect();
            let expected = length >= DNS_HEADER_LEN && message[2] >= 0x80;
            assert_eq!(
                parse_response(&resolver_frame(&message)).is_some(),
                expected
            );
        }
    }
}
