//! Samples which sessions are answered through each uplink. `ha::uplink` judges the samples.
//!
//! The table takes them when a session opens, at its first reply and in the traffic scan, which includes the fast path.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use types::{Direction, FlowKey, Giid, Hop, Instant, Protocol, TcpState, UplinkEvidence};

use super::{Session, SessionMatch, SessionTable, Traffic};

/// The most samples of answered sessions, and of idle ones, for one next hop between two collections.
const MAX_ANSWERS: usize = 16;
/// The same for unanswered sessions. One host alone fills only half of them.
const MAX_UNANSWERED: usize = 64;

/// The address, protocol and port that a flow asks for. The port is 0 unless the protocol is TCP or UDP.
pub type Destination = (IpAddr, Protocol, u16);

/// The next hops to observe, each with the subnets of its link. An answer from those says nothing about the provider.
pub type ObservedUplinks = BTreeMap<Hop, Vec<IpNet>>;

/// The destination of the flow `key`.
pub fn destination_of(key: &FlowKey) -> Destination {
    let has_port = matches!(key.protocol, Protocol::TCP | Protocol::UDP);
    let port = if has_port { key.dst.port } else { 0 };
    (key.dst.ip, key.protocol, port)
}

/// One sample of a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct UplinkSample {
    /// The next hop on the uplink.
    pub hop: Hop,
    /// The key of the session's first packet.
    pub key: FlowKey,
    /// What the session shows.
    pub evidence: UplinkEvidence,
    /// When it was observed.
    pub at: Instant,
}

#[derive(Debug)]
struct HopSamples {
    hop: Hop,
    link_subnets: Vec<IpNet>,
    answered: Vec<UplinkSample>,
    idle: Vec<UplinkSample>,
    unanswered: Vec<UplinkSample>,
}

#[derive(Debug, Default)]
pub(super) struct UplinkSampler(Vec<HopSamples>);

impl UplinkSampler {
    /// Samples a new session.
    pub(super) fn record_open(&mut self, session: &Session, now: Instant) {
        if awaits_first_reply(session) {
            self.record(session, Direction::Forward, UplinkEvidence::Request, now);
        }
    }

    /// Samples a packet in `direction` that has changed the state of a session before it was established.
    pub(super) fn record_handshake(
        &mut self,
        session: &Session,
        direction: Direction,
        now: Instant,
    ) {
        match direction {
            Direction::Reverse => {
                self.record(session, Direction::Forward, UplinkEvidence::Answer, now);
            }
            Direction::Forward if session.is_established() => {
                self.record(session, Direction::Reverse, UplinkEvidence::Arrival, now);
            }
            // The host has got its SYN-ACK by another path.
            Direction::Forward if session.tcp_state() == Some(TcpState::Established) => {
                self.record(session, Direction::Forward, UplinkEvidence::Arrival, now);
            }
            Direction::Forward => {}
        }
    }

    /// Samples a session by its `traffic` since the last scan.
    pub(super) fn record_scan(&mut self, session: &Session, traffic: Traffic, at: Instant) {
        let (has_sent, is_established) = (traffic.forward_bytes > 0, session.is_established());
        if has_sent && is_established {
            self.record(session, Direction::Reverse, UplinkEvidence::Arrival, at);
        }
        let evidence = match session.tcp_state() {
            _ if traffic.reverse_bytes > 0 => UplinkEvidence::Answer,
            Some(TcpState::Closing | TcpState::TimeWait | TcpState::Reset) => return,
            _ if is_established && has_sent => UplinkEvidence::Stall,
            _ if is_established => UplinkEvidence::Idle,
            // The first packet was sampled when the session opened.
            _ if has_sent
                && awaits_first_reply(session)
                && session.traffic_counts(Direction::Forward).packets > 1 =>
            {
                UplinkEvidence::Request
            }
            _ => return,
        };
        self.record(session, Direction::Forward, evidence, at);
    }

    /// Adds a sample if the session's packets in the direction `outward` leave by an observed next hop.
    fn record(
        &mut self,
        session: &Session,
        outward: Direction,
        evidence: UplinkEvidence,
        at: Instant,
    ) {
        let hop = session.hop(outward);
        let Some(samples) = self.0.iter_mut().find(|it| it.hop == hop) else {
            return;
        };
        let (list, limit) = match evidence {
            UplinkEvidence::Answer | UplinkEvidence::Arrival => {
                (&mut samples.answered, MAX_ANSWERS)
            }
            UplinkEvidence::Idle => (&mut samples.idle, MAX_ANSWERS),
            UplinkEvidence::Request | UplinkEvidence::Stall | UplinkEvidence::Trial => {
                // The router's own flows and those to peers have their own health checks. The replies of a session that
                // leaves by its ingress interface can bypass the router.
                if [Giid::LOCALLY_ORIGINATED, hop.interface]
                    .contains(&session.ingress_interface(outward))
                    || session.svr_state().is_some()
                {
                    return;
                }
                (&mut samples.unanswered, MAX_UNANSWERED)
            }
        };
        // A full list still takes the latest answer, or the uplink would seem silent since the one before.
        let is_answer = matches!(evidence, UplinkEvidence::Answer | UplinkEvidence::Arrival);
        if list.len() >= limit && !(is_answer && list.last().is_some_and(|it| it.at < at)) {
            return;
        }
        let key = session.key(Direction::Forward);
        let last_host = list.last().map(|it| it.key.src.ip);
        if list.len() >= MAX_UNANSWERED / 2 && last_host == Some(key.src.ip) {
            return;
        }
        let remote = session.translated_key(outward).dst.ip;
        if remote == hop.neighbor || samples.link_subnets.iter().any(|it| it.contains(&remote)) {
            return;
        }
        list.truncate(limit - 1);
        list.push(UplinkSample {
            hop,
            key,
            evidence,
            at,
        });
    }
}

const fn awaits_first_reply(session: &Session) -> bool {
    matches!(session.tcp_state(), None | Some(TcpState::SynSent))
}

impl SessionTable {
    /// Samples an ICMP error that `sender` has returned for a session. Only the destination's own error is an answer.
    pub fn record_icmp_error(&mut self, hit: SessionMatch, sender: IpAddr, now: Instant) {
        if let Some(session) = self.sessions.get(hit.slot.0)
            && hit.direction == Direction::Reverse
            && sender == session.key(Direction::Reverse).src.ip
        {
            self.uplinks
                .record(session, Direction::Forward, UplinkEvidence::Arrival, now);
        }
    }

    /// Returns the samples since the last call, and observes `uplinks` from now on.
    pub fn take_uplink_samples(&mut self, uplinks: &ObservedUplinks) -> Vec<UplinkSample> {
        let (observed, mut all) = (&mut self.uplinks.0, Vec::new());
        for it in &mut *observed {
            for list in [&mut it.answered, &mut it.idle, &mut it.unanswered] {
                all.append(list);
            }
        }
        if !observed
            .iter()
            .map(|it| (&it.hop, &it.link_subnets))
            .eq(uplinks)
        {
            let new = uplinks.iter().map(|(hop, subnets)| HopSamples {
                hop: *hop,
                link_subnets: subnets.clone(),
                answered: Vec::new(),
                idle: Vec::new(),
                unanswered: Vec::new(),
            });
            *observed = new.collect();
        }
        all
    }
}
