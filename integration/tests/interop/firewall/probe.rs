//! Chooses probes near the boundaries of rules, and builds their packets.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use types::Protocol;
use wire::checksum::{Sum, transport_checksum};

use super::addresses::{
    DESTINATION_PORTS, FORWARDED_PORT, Network, PORT_FORWARD_TARGET, SOURCE_PORTS, SSH_PORT,
    all_hosts, router_addresses,
};
use super::random::Random;
use super::rules::{MatchField, MatchValue, Rule, RuleList};

pub(super) const TCP: u8 = 6;
pub(super) const UDP: u8 = 17;
pub(super) const GRE: u8 = 47;
pub(super) const ESP: u8 = 50;
/// The bytes that precede a probe's number in its payload. A TCP probe has the number as its sequence number instead.
pub(super) const PAYLOAD_PREFIX: &[u8] = b"probe";
/// The destination port of marker probes, to which firewall rule 1 always allows UDP.
const ALWAYS_ALLOWED_PORT: u16 = 7;

pub(super) const fn icmp_protocol(is_v6: bool) -> u8 {
    if is_v6 { 58 } else { 1 }
}

/// A firewall test packet, which is the first packet of its flow. Only TCP and UDP use the ports.
#[derive(Clone, Copy)]
pub(super) struct Probe {
    pub(super) number: u16,
    pub(super) src: SocketAddr,
    pub(super) dst: SocketAddr,
    protocol: u8,
}

/// Generates numbered probes, and ensures that none matches the session of another.
#[derive(Default)]
pub(super) struct ProbeGenerator {
    count: u16,
    /// The TCP and UDP flows that earlier probes have used, after destination NAT.
    used_flows: BTreeSet<(u8, SocketAddr, SocketAddr)>,
    /// For a protocol without ports, the one flow that may use a pair of addresses.
    portless_flows: BTreeMap<(u8, IpAddr, IpAddr), (IpAddr, IpAddr)>,
}

impl ProbeGenerator {
    /// Generates marker probes, which every rule list allows, from each connected network to each other one.
    pub(super) fn always_allowed_probes(&mut self) -> Vec<Probe> {
        let hosts = Network::DIRECTLY_CONNECTED.map(|it| it.address(true, PORT_FORWARD_TARGET.0));
        let pairs = hosts.iter().flat_map(|src| hosts.map(|dst| (*src, dst)));
        let pairs = pairs.filter(|(src, dst)| src != dst);
        pairs
            .map(|(src, dst)| self.always_allowed_probe(src, dst))
            .collect()
    }

    /// Generates probes that make the router resolve all its neighbours: an allowed UDP probe to every host, and a SYN
    /// to the SSH host service.
    pub(super) fn warm_up_probes(&mut self) -> Vec<Probe> {
        let mut all = Vec::new();
        for is_v6 in [false, true] {
            let [lan, dmz] =
                [Network::Lan, Network::Dmz].map(|it| it.address(is_v6, PORT_FORWARD_TARGET.0));
            for dst in all_hosts(is_v6) {
                let src = if Network::egress_network_for(dst) == Network::Lan {
                    dmz
                } else {
                    lan
                };
                all.push(self.always_allowed_probe(src, dst));
            }
            all.push(Probe {
                dst: (Network::Lan.address(is_v6, 1), SSH_PORT).into(),
                protocol: TCP,
                ..self.always_allowed_probe(lan, dmz)
            });
        }
        all
    }

    pub(super) fn probes_near_rule_boundaries(
        &mut self,
        random: &mut Random,
        list: &RuleList,
        count: usize,
    ) -> Vec<Probe> {
        let mut probes = Vec::new();
        while probes.len() < count {
            let rule = random.pick(&list.rules);
            let mut attempts =
                std::iter::repeat_with(|| probe_near_rule_boundary(random, &rule)).take(20);
            if let Some(probe) =
                attempts.find(|it| it.reaches_router() && self.claim_flow_if_unused(it))
            {
                self.count += 1;
                probes.push(Probe {
                    number: self.count,
                    ..probe
                });
            }
        }
        probes
    }

    /// Generates a UDP probe that every rule list allows. Each is a new flow, so that the fast path cannot let it
    /// overtake earlier probes.
    fn always_allowed_probe(&mut self, src: IpAddr, dst: IpAddr) -> Probe {
        self.count += 1;
        Probe {
            number: self.count,
            src: (src, 2_000 + self.count).into(),
            dst: (dst, ALWAYS_ALLOWED_PORT).into(),
            protocol: UDP,
        }
    }

    fn claim_flow_if_unused(&mut self, probe: &Probe) -> bool {
        let (src, dst) = (probe.src.ip(), probe.dst.ip());
        match probe.protocol {
            TCP | UDP => {
                self.used_flows
                    .insert((probe.protocol, probe.src, probe.translated_destination()))
            }
            GRE | ESP => {
                // Source NAT lets one inner host use such a protocol with each remote host.
                let is_remote =
                    |it: &IpAddr| it.is_ipv4() && Network::egress_network_for(*it) == Network::Wan;
                let remote = [src, dst].into_iter().find(is_remote);
                let (a, b) = remote.map_or((src.min(dst), src.max(dst)), |it| (it, it));
                *self
                    .portless_flows
                    .entry((probe.protocol, a, b))
                    .or_insert((src, dst))
                    == (src, dst)
            }
            _ => true,
        }
    }
}

/// Generates a random probe that probably just matches or just misses `rule`.
fn probe_near_rule_boundary(random: &mut Random, rule: &Rule) -> Probe {
    let is_v6 = random.one_in(2);
    let values = |leaves: &[MatchField]| -> Vec<MatchValue> {
        let conditions = rule
            .conditions
            .iter()
            .filter(|it| leaves.contains(&it.field));
        let terms = conditions.flat_map(|it| &it.terms);
        terms.flat_map(|it| it.value.expand_nested_sets()).collect()
    };
    let spans = |leaves| -> Vec<_> {
        values(leaves)
            .iter()
            .filter_map(|it| address_range(it, is_v6))
            .collect()
    };
    let ports = |leaf| -> Vec<_> {
        let range = |it| {
            if let MatchValue::Ports(first, last) = it {
                Some((first, last))
            } else {
                None
            }
        };
        values(&[leaf]).into_iter().filter_map(range).collect()
    };
    let hosts = all_hosts(is_v6);
    let sources = spans(&[MatchField::Source, MatchField::Ingress, MatchField::Tenant]);
    let src = pick_near_boundary(random, &hosts, &sources);
    let destinations = spans(&[MatchField::Destination, MatchField::Egress]);
    let dst = pick_near_boundary(random, &hosts, &destinations);
    let source_ports = ports(MatchField::SourcePort);
    let destination_ports = ports(MatchField::DestinationPort);
    let source_port = pick_near_boundary(random, &SOURCE_PORTS, &source_ports);
    let src = SocketAddr::new(src, source_port);
    let port = pick_near_boundary(random, &DESTINATION_PORTS, &destination_ports);
    let names_router = values(&[MatchField::Destination]).contains(&MatchValue::Router);
    let dst = match random.below(if names_router { 5 } else { 16 }) {
        0 => (Network::Lan.address(is_v6, 1), SSH_PORT),
        // Higher ports of the public address belong to source NAT.
        1 | 2 => (random.pick(&router_addresses(is_v6)), port.min(1_023)),
        3 => (Network::Wan.address(is_v6, 1), FORWARDED_PORT),
        _ => (dst, port),
    };
    let is_ported = !source_ports.is_empty() || !destination_ports.is_empty();
    let protocol = if random.one_in(4) || !is_ported && values(&[MatchField::IcmpType]).is_empty() {
        random.pick(&[TCP, TCP, UDP, icmp_protocol(is_v6), GRE, ESP])
    } else if is_ported {
        random.pick(&[TCP, UDP])
    } else {
        icmp_protocol(is_v6)
    };
    Probe {
        number: 0,
        src,
        dst: dst.into(),
        protocol,
    }
}

/// The first and last address that the rule value `value` covers in one address family, if it covers addresses.
fn address_range(value: &MatchValue, is_v6: bool) -> Option<(IpAddr, IpAddr)> {
    let hosts = |network: Network, first, last| {
        (network.address(is_v6, first), network.address(is_v6, last))
    };
    let span = match value {
        MatchValue::Prefix(prefix) => (prefix.network(), prefix.broadcast()),
        MatchValue::Range(first, last) => (*first, *last),
        MatchValue::Interface(network) | MatchValue::Subnets(network) => hosts(*network, 0, 255),
        MatchValue::Tenant("guest") => hosts(Network::Lan, 128, 255),
        MatchValue::Tenant("servers.corp") => hosts(Network::Dmz, 0, 255),
        MatchValue::Tenant(_) => hosts(Network::Lan, 0, 127),
        MatchValue::Router
        | MatchValue::Ports(..)
        | MatchValue::Protocol(_)
        | MatchValue::IcmpType(_)
        | MatchValue::Set(..) => {
            return None;
        }
    };
    (span.0.is_ipv6() == is_v6).then_some(span)
}

/// Picks an element of the sorted `pool`, usually at or just outside an end of one of the ranges `spans`.
fn pick_near_boundary<T: Copy + Ord>(random: &mut Random, pool: &[T], spans: &[(T, T)]) -> T {
    let anywhere = random.pick(pool);
    if spans.is_empty() || random.one_in(8) {
        return anywhere;
    }
    let (first, last) = random.pick(spans);
    let start = pool.partition_point(|it| *it < first);
    let end = pool.partition_point(|it| *it <= last);
    let position = match random.below(8) {
        0 => start.wrapping_sub(1),
        1 => end,
        2 | 3 => start,
        4 | 5 => end.wrapping_sub(1),
        _ => start + random.below((end - start).max(1)),
    };
    pool.get(position).copied().unwrap_or(anywhere)
}

impl Probe {
    /// Whether the probe is addressed to the router itself.
    pub(super) fn is_local(&self) -> bool {
        router_addresses(self.dst.is_ipv6()).contains(&self.translated_destination().ip())
    }

    /// The probe's destination after the router's port forward, if that applies.
    fn translated_destination(&self) -> SocketAddr {
        let is_v6 = self.dst.is_ipv6();
        let public = SocketAddr::new(Network::Wan.address(is_v6, 1), FORWARDED_PORT);
        if self.dst == public && matches!(self.protocol, TCP | UDP) {
            (
                Network::Dmz.address(is_v6, PORT_FORWARD_TARGET.0),
                PORT_FORWARD_TARGET.1,
            )
                .into()
        } else {
            self.dst
        }
    }

    /// Whether the probe reaches the router, because it is addressed to the router or to another network.
    fn reaches_router(&self) -> bool {
        router_addresses(self.dst.is_ipv6()).contains(&self.dst.ip())
            || Network::egress_network_for(self.src.ip())
                != Network::egress_network_for(self.dst.ip())
    }

    /// Encodes the probe as an IP packet. The kernel adds the checksum of an IPv4 header.
    pub(super) fn encode_packet(&self) -> Vec<u8> {
        let message = self.encode_ip_payload();
        let [length, ..] = message.len().to_le_bytes();
        let octets = |it: SocketAddr| match it.ip() {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        let header = if self.src.is_ipv6() {
            vec![0x60, 0, 0, 0, 0, length, self.protocol, 64]
        } else {
            vec![
                0x45,
                0,
                0,
                20 + length,
                0,
                0,
                0x40,
                0,
                64,
                self.protocol,
                0,
                0,
            ]
        };
        [header, octets(self.src), octets(self.dst), message].concat()
    }

    fn encode_ip_payload(&self) -> Vec<u8> {
        let [high, low] = self.number.to_be_bytes();
        let ports = [self.src.port(), self.dst.port()]
            .map(u16::to_be_bytes)
            .concat();
        let payload = [PAYLOAD_PREFIX, &[high, low]].concat();
        let [udp_length, ..] = (8 + payload.len()).to_le_bytes();
        // The parts before and after the checksum.
        let (before, after) = match self.protocol {
            TCP => {
                let rest = [0, 0, high, low, 0, 0, 0, 0, 0x50, 0x02, 0xff, 0xff];
                ([&ports[..], &rest].concat(), vec![0, 0])
            }
            UDP => ([&ports[..], &[0, udp_length]].concat(), payload),
            // A valid GRE header, and a valid ESP header.
            GRE | ESP => return [&[0, 0, 8, 0, 0, 0, 0, 1], &payload[..]].concat(),
            _ => {
                let kind = if self.src.is_ipv6() { 128 } else { 8 };
                (vec![kind, 0], [&[high, low, 0, 1], &payload[..]].concat())
            }
        };
        let with = |checksum: u16| [&before[..], &checksum.to_be_bytes(), &after].concat();
        let checksum = if self.protocol == icmp_protocol(false) {
            Some(Sum::new().add_bytes(&with(0)).checksum())
        } else {
            transport_checksum(
                self.src.ip(),
                self.dst.ip(),
                Protocol(self.protocol),
                &with(0),
            )
        };
        with(checksum.filter(|it| *it != 0).unwrap_or(0xffff))
    }
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            number,
            src,
            dst,
            protocol,
        } = self;
        write!(f, "probe {number}, protocol {protocol}, {src} > {dst}")
    }
}
