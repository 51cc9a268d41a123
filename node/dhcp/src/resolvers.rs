//! Measures whether the upstream resolvers answer, from the forwarder's traffic and from probes.
//!
//! The monitor counts rounds of about a second instead of time, so a stall of the node is one round.

use std::net::IpAddr;

use wire::{Frame, Payload};

pub(crate) const DNS_PORT: u16 = 53;
/// The question of a probe: the root's NS records, which every resolver has in its cache.
pub(crate) const ROOT_QUESTION: &[u8] = b"\0\0\x02\0\x01";
const HEADER_LEN: usize = 12;
const NOERROR: u8 = 0;
const NXDOMAIN: u8 = 3;

/// Rounds without an answer before the first probe, and before the fault.
const PROBE_ROUNDS: u64 = 4;
const FAULT_ROUNDS: u64 = 8;

/// A recursive query with a random ID (RFC 1035 §4.1).
pub(crate) fn query(question: &[u8]) -> Vec<u8> {
    let id: [u8; 2] = rand::random();
    [&id[..], &[1, 0, 0, 1, 0, 0, 0, 0, 0, 0], question].concat()
}

/// The resolvers' answers in one round.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Answers {
    /// A resolver that resolved a query.
    resolved: Option<IpAddr>,
    /// A resolver that returned an error.
    refused: Option<IpAddr>,
    has_resolved_probe: bool,
}

/// Observes the frames between the data plane and the DNS forwarder.
#[derive(Debug, Default)]
pub struct DnsTraffic {
    answers: Answers,
    has_replied: bool,
}

impl DnsTraffic {
    /// Notes a frame for the forwarder.
    pub fn inbound(&mut self, frame: &[u8]) {
        match response(frame) {
            Some((resolver, NOERROR | NXDOMAIN, question)) => {
                self.answers.resolved = Some(resolver);
                self.answers.has_resolved_probe |= question.starts_with(ROOT_QUESTION);
            }
            Some((resolver, ..)) => self.answers.refused = Some(resolver),
            None => {}
        }
    }

    /// Notes a frame from the forwarder.
    pub fn outbound(&mut self, frame: &[u8]) {
        self.has_replied |= response(frame).is_some();
    }

    /// The resolvers' answers since the last call.
    pub(crate) fn take_answers(&mut self) -> Answers {
        std::mem::take(&mut self.answers)
    }

    /// Whether the forwarder has answered a client since the last call.
    pub(crate) fn take_has_replied(&mut self) -> bool {
        std::mem::take(&mut self.has_replied)
    }
}

/// The sender of a DNS response over UDP, its response code, and the bytes after its header.
fn response(frame: &[u8]) -> Option<(IpAddr, u8, &[u8])> {
    let Ok(Frame::Ip(ip)) = wire::packet::parse(frame) else {
        return None;
    };
    // A packet to port 53 is from a client, whatever it contains.
    let is_from_server = matches!(ip.payload, Payload::Udp { src_port: DNS_PORT, dst_port, .. } if dst_port != DNS_PORT);
    let message = frame.get(ip.layout.l4 + wire::udp::HEADER_LEN..ip.layout.end)?;
    let ([_, _, flags, code, ..], rest) = message.split_first_chunk::<HEADER_LEN>()?;
    (is_from_server && flags & 0x80 != 0).then_some((ip.src, code & 0x0f, rest))
}

/// The state of the upstream resolvers.
#[derive(Debug, Default)]
pub(crate) struct Monitor {
    resolvers: Vec<IpAddr>,
    silent_rounds: u64,
    /// The resolver that answered last. It gets the first probe alone.
    preferred: Option<IpAddr>,
    /// A resolver of private zones refuses every probe, so an error counts as an answer until a
    /// probe has been resolved.
    resolves_probes: bool,
}

impl Monitor {
    /// Ends a round, and returns the resolvers to probe. A standby cannot reach them.
    pub(crate) fn round(
        &mut self,
        resolvers: &[IpAddr],
        can_reach: bool,
        answers: Answers,
    ) -> Vec<IpAddr> {
        if self.resolvers != resolvers {
            *self = Self {
                resolvers: resolvers.to_vec(),
                ..Self::default()
            };
        }
        if answers.has_resolved_probe || answers.resolved.is_some() && self.fault().is_some() {
            self.resolves_probes = answers.has_resolved_probe;
        }
        let refused = answers.refused.filter(|_| !self.resolves_probes);
        let answered = answers.resolved.or(refused);
        let answered = answered.filter(|it| resolvers.contains(it));
        if answered.is_some() || !can_reach && !resolvers.is_empty() {
            (self.silent_rounds, self.preferred) = (0, answered);
            return Vec::new();
        }
        self.silent_rounds += 1;
        match (self.silent_rounds, self.preferred) {
            (..PROBE_ROUNDS, Some(_)) => Vec::new(),
            (PROBE_ROUNDS, Some(preferred)) => vec![preferred],
            (rounds @ FAULT_ROUNDS.., _) if rounds % 2 == 1 => Vec::new(),
            _ => resolvers.to_vec(),
        }
    }

    /// Whether a resolver has answered since this node could reach one.
    pub(crate) const fn has_answer(&self) -> bool {
        self.preferred.is_some()
    }

    /// Why the forwarder cannot resolve names.
    pub(crate) fn fault(&self) -> Option<String> {
        if self.resolvers.is_empty() {
            // The delay covers the start of the node, which applies the stored lease.
            return (self.silent_rounds >= PROBE_ROUNDS).then(|| {
                "the DNS forwarder has no resolver: no dns server is set, and no DHCP lease has named one".to_owned()
            });
        }
        (self.silent_rounds >= FAULT_ROUNDS).then(|| {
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

    const LIVE: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 53);
    const RESOLVERS: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::new(203, 0, 113, 54)), IpAddr::V4(LIVE)];
    const REFUSED: u8 = 5;

    fn frame(message: &[u8]) -> Vec<u8> {
        let end = |port| (MacAddr([2; 6]), SocketAddrV4::new(LIVE, port));
        let mut frame = Vec::new();
        wire::build::udp_v4(&mut frame, end(DNS_PORT), end(4_000), message).unwrap();
        frame
    }

    /// Runs rounds in which one resolver answers with `code`. Returns the number of probes.
    fn run((monitor, traffic): &mut (Monitor, DnsTraffic), rounds: u64, code: Option<u8>) -> usize {
        let round = |_| {
            let probed = monitor.round(&RESOLVERS, true, traffic.take_answers());
            if let Some(code) = code.filter(|_| probed.contains(&LIVE.into())) {
                let mut message = query(ROOT_QUESTION);
                message[2..4].copy_from_slice(&[0x81, code]);
                traffic.inbound(&frame(&message));
            }
            probed.len()
        };
        (0..rounds).map(round).sum()
    }

    #[test]
    fn silence_and_new_refusals_are_faults_and_idle_probes_are_few() {
        let mut it = (Monitor::default(), DnsTraffic::default());
        assert_eq!(run(&mut it, 100, Some(REFUSED)), 21);
        assert!(it.0.fault().is_none());
        for failure in [None, Some(REFUSED)] {
            run(&mut it, FAULT_ROUNDS + 1, failure);
            assert!(it.0.fault().is_some());
            run(&mut it, 3, Some(NOERROR));
            assert!(it.0.fault().is_none());
        }
    }

    #[test]
    fn a_standby_sends_nothing_and_reports_only_an_empty_list() {
        for resolvers in [&RESOLVERS[..], &[]] {
            let mut monitor = Monitor::default();
            assert!((0..20).all(|_| {
                monitor
                    .round(resolvers, false, Answers::default())
                    .is_empty()
            }));
            assert_eq!(monitor.fault().is_some(), resolvers.is_empty());
        }
    }

    #[test]
    fn only_a_whole_header_with_the_response_bit_is_a_response() {
        let mut rng = rand::rngs::StdRng::seed_from_u64(1);
        for length in (0..30).cycle().take(3_000) {
            let message: Vec<u8> = (0..length).map(|_| rng.random()).collect();
            let expected = length >= HEADER_LEN && message[2] >= 0x80;
            assert_eq!(response(&frame(&message)).is_some(), expected);
        }
    }
}
