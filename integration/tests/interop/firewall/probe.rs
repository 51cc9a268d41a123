//! Chooses probes near the boundaries of rules, and builds their packets.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use types::Protocol;
use wire::checksum::{Sum, transport};

use super::addresses::{
    DESTINATION_PORTS, Network, PUBLIC, SOURCE_PORTS, SSH, TARGET, all_hosts, router_addresses,
};
use super::random::Random;
use super::rules::{Leaf, Rule, RuleList, Value};

pub(super) const TCP: u8 = 6;
pub(super) const UDP: u8 = 17;
pub(super) const GRE: u8 = 47;
pub(super) const ESP: u8 = 50;
/// Precedes the number of a probe in its payload. TCP has the number as its sequence number.
pub(super) const LABEL: &[u8] = b"probe";
/// Rule 1 allows UDP to this port.
const MARKER: u16 = 7;

pub(super) const fn icmp(is_v6: bool) -> u8 {
    if is_v6 { 58 } else { 1 }
}

/// The first packet of a flow. Only TCP and UDP use the ports.
#[derive(Clone, Copy)]
pub(super) struct Probe {
    pub(super) number: u16,
    pub(super) src: SocketAddr,
    pub(super) dst: SocketAddr,
    protocol: u8,
}

/// Numbers the probes, and keeps each from matching the session of another.
#[derive(Default)]
pub(super) struct Probes {
    count: u16,
    /// The TCP and UDP flows so far, after destination NAT.
    flows: BTreeSet<(u8, SocketAddr, SocketAddr)>,
    /// For a protocol without ports, the one flow that may use a pair of addresses.
    owners: BTreeMap<(u8, IpAddr, IpAddr), (IpAddr, IpAddr)>,
}

impl Probes {
    /// A flow from each network to each other one, which every rule list allows.
    pub(super) fn markers(&mut self) -> Vec<Probe> {
        let hosts = Network::CONNECTED.map(|it| it.address(true, TARGET.0));
        let pairs = hosts.iter().flat_map(|src| hosts.map(|dst| (*src, dst)));
        let pairs = pairs.filter(|(src, dst)| src != dst);
        pairs.map(|(src, dst)| self.marker(src, dst)).collect()
    }

    /// A marker to every host, and a SYN to the host service.
    pub(super) fn warm_up(&mut self) -> Vec<Probe> {
        let mut all = Vec::new();
        for is_v6 in [false, true] {
            let [lan, dmz] = [Network::Lan, Network::Dmz].map(|it| it.address(is_v6, TARGET.0));
            for dst in all_hosts(is_v6) {
                let src = if Network::of(dst) == Network::Lan {
                    dmz
                } else {
                    lan
                };
                all.push(self.marker(src, dst));
            }
            all.push(Probe {
                dst: (Network::Lan.address(is_v6, 1), SSH).into(),
                protocol: TCP,
                ..self.marker(lan, dmz)
            });
        }
        all
    }

    pub(super) fn aim(&mut self, random: &mut Random, list: &RuleList, count: usize) -> Vec<Probe> {
        let mut probes = Vec::new();
        while probes.len() < count {
            let rule = random.pick(&list.rules);
            let mut attempts = std::iter::repeat_with(|| near(random, &rule)).take(20);
            if let Some(probe) = attempts.find(|it| it.is_routed() && self.reserve(it)) {
                self.count += 1;
                probes.push(Probe {
                    number: self.count,
                    ..probe
                });
            }
        }
        probes
    }

    /// Each marker is a new flow, because the fast path would let it overtake the probes.
    fn marker(&mut self, src: IpAddr, dst: IpAddr) -> Probe {
        self.count += 1;
        Probe {
            number: self.count,
            src: (src, 2_000 + self.count).into(),
            dst: (dst, MARKER).into(),
            protocol: UDP,
        }
    }

    fn reserve(&mut self, probe: &Probe) -> bool {
        let (src, dst) = (probe.src.ip(), probe.dst.ip());
        match probe.protocol {
            TCP | UDP => self
                .flows
                .insert((probe.protocol, probe.src, probe.target())),
            GRE | ESP => {
                // Source NAT lets one inner host use such a protocol with each remote host.
                let is_remote = |it: &IpAddr| it.is_ipv4() && Network::of(*it) == Network::Wan;
                let remote = [src, dst].into_iter().find(is_remote);
                let (a, b) = remote.map_or((src.min(dst), src.max(dst)), |it| (it, it));
                *self
                    .owners
                    .entry((probe.protocol, a, b))
                    .or_insert((src, dst))
                    == (src, dst)
            }
            _ => true,
        }
    }
}

/// A flow that is probably just inside or just outside `rule`.
fn near(random: &mut Random, rule: &Rule) -> Probe {
    let is_v6 = random.one_in(2);
    let values = |leaves: &[Leaf]| -> Vec<Value> {
        let conditions = rule
            .conditions
            .iter()
            .filter(|it| leaves.contains(&it.leaf));
        let terms = conditions.flat_map(|it| &it.terms);
        terms.flat_map(|it| it.value.flattened()).collect()
    };
    let spans = |leaves| -> Vec<_> {
        values(leaves)
            .iter()
            .filter_map(|it| span(it, is_v6))
            .collect()
    };
    let ports = |leaf| -> Vec<_> {
        let range = |it| {
            if let Value::Ports(first, last) = it {
                Some((first, last))
            } else {
                None
            }
        };
        values(&[leaf]).into_iter().filter_map(range).collect()
    };
    let hosts = all_hosts(is_v6);
    let src = edge(
        random,
        &hosts,
        &spans(&[Leaf::Source, Leaf::Ingress, Leaf::Tenant]),
    );
    let dst = edge(random, &hosts, &spans(&[Leaf::Destination, Leaf::Egress]));
    let (source_ports, destination_ports) = (ports(Leaf::SourcePort), ports(Leaf::DestinationPort));
    let src = SocketAddr::new(src, edge(random, &SOURCE_PORTS, &source_ports));
    let port = edge(random, &DESTINATION_PORTS, &destination_ports);
    let names_router = values(&[Leaf::Destination]).contains(&Value::Router);
    let dst = match random.below(if names_router { 5 } else { 16 }) {
        0 => (Network::Lan.address(is_v6, 1), SSH),
        // Higher ports of the public address belong to source NAT.
        1 | 2 => (random.pick(&router_addresses(is_v6)), port.min(1_023)),
        3 => (Network::Wan.address(is_v6, 1), PUBLIC),
        _ => (dst, port),
    };
    let is_ported = !source_ports.is_empty() || !destination_ports.is_empty();
    let protocol = if random.one_in(4) || !is_ported && values(&[Leaf::IcmpType]).is_empty() {
        random.pick(&[TCP, TCP, UDP, icmp(is_v6), GRE, ESP])
    } else if is_ported {
        random.pick(&[TCP, UDP])
    } else {
        icmp(is_v6)
    };
    Probe {
        number: 0,
        src,
        dst: dst.into(),
        protocol,
    }
}

/// The first and last address that `value` is about in one family.
fn span(value: &Value, is_v6: bool) -> Option<(IpAddr, IpAddr)> {
    let hosts = |network: Network, first, last| {
        (network.address(is_v6, first), network.address(is_v6, last))
    };
    let span = match value {
        Value::Prefix(prefix) => (prefix.network(), prefix.broadcast()),
        Value::Range(first, last) => (*first, *last),
        Value::Interface(network) | Value::Subnets(network) => hosts(*network, 0, 255),
        Value::Tenant("guest") => hosts(Network::Lan, 128, 255),
        Value::Tenant("servers.corp") => hosts(Network::Dmz, 0, 255),
        Value::Tenant(_) => hosts(Network::Lan, 0, 127),
        Value::Router
        | Value::Ports(..)
        | Value::Protocol(_)
        | Value::IcmpType(_)
        | Value::Set(..) => {
            return None;
        }
    };
    (span.0.is_ipv6() == is_v6).then_some(span)
}

/// A member of the sorted `pool`: mostly at an end of one of `spans`, or next to it.
fn edge<T: Copy + Ord>(random: &mut Random, pool: &[T], spans: &[(T, T)]) -> T {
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
    /// Whether it is for the router itself.
    pub(super) fn is_local(&self) -> bool {
        router_addresses(self.dst.is_ipv6()).contains(&self.target().ip())
    }

    /// The destination after the port forward.
    fn target(&self) -> SocketAddr {
        let is_v6 = self.dst.is_ipv6();
        let public = SocketAddr::new(Network::Wan.address(is_v6, 1), PUBLIC);
        if self.dst == public && matches!(self.protocol, TCP | UDP) {
            (Network::Dmz.address(is_v6, TARGET.0), TARGET.1).into()
        } else {
            self.dst
        }
    }

    /// Whether the sender needs the router for it.
    fn is_routed(&self) -> bool {
        router_addresses(self.dst.is_ipv6()).contains(&self.dst.ip())
            || Network::of(self.src.ip()) != Network::of(self.dst.ip())
    }

    /// The packet with its IP header. The kernel adds the checksum of an IPv4 header.
    pub(super) fn packet(&self) -> Vec<u8> {
        let message = self.message();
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

    fn message(&self) -> Vec<u8> {
        let [high, low] = self.number.to_be_bytes();
        let ports = [self.src.port(), self.dst.port()]
            .map(u16::to_be_bytes)
            .concat();
        let payload = [LABEL, &[high, low]].concat();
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
        let checksum = if self.protocol == icmp(false) {
            Some(Sum::new().bytes(&with(0)).checksum())
        } else {
            transport(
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
