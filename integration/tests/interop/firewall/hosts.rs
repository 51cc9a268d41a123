//! The hosts around a router. They send probes from raw sockets, record what arrives, and never reply.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr, TcpListener, UdpSocket};

use anyhow::{Context as _, Result};
use lab::host::Host;
use lab::link::PortConfig;
use lab::topology::pair_witness::ip_prefix;
use lab::topology::{PairNetwork, Side};
use socket2::{Domain, Socket, Type};

use super::addresses::{Network, SSH_PORT};
use super::probe::{ESP, GRE, PAYLOAD_PREFIX, Probe, TCP, UDP, icmp_protocol};
use crate::gateway::run_on_host;

/// `IPPROTO_RAW`: the sender supplies the IP header.
const IPPROTO_RAW: u8 = 255;
const NFT_DROP_HOST_OUTPUT_COMMAND: &str = "nft table inet mute { chain out { type filter hook output priority 0; policy drop; \
                    mark 1 accept; icmpv6 type 135-136 accept; }; }";

/// An observed result of a probe: its delivery, or a reply or error. A probe without any was dropped silently.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum ProbeOutcome {
    /// The probe arrived, with this source and destination port after NAT.
    Delivered {
        at: Network,
        source: IpAddr,
        port: Option<u16>,
    },
    /// The probe received an echo reply or a SYN-ACK.
    Answered,
    Reset {
        source: IpAddr,
    },
    /// The probe received an ICMP "administratively prohibited" error.
    Prohibited,
    OtherError {
        kind: u8,
        code: u8,
    },
}

pub(super) struct ProbeHosts {
    /// The hosts' raw sockets, keyed by network, whether they are IPv6, and IP protocol.
    sockets: BTreeMap<(Network, bool, u8), UdpSocket>,
    outcomes: BTreeMap<u16, BTreeSet<ProbeOutcome>>,
    _dmz: Host,
    _host_service: TcpListener,
}

impl ProbeHosts {
    /// Adds a DMZ to the lab network, in which node a is the router, and opens raw sockets on the LAN, DMZ and WAN
    /// hosts.
    pub(super) fn attach(lab: &PairNetwork) -> Result<Self> {
        let (router, dmz) = (&lab.node(Side::A).host, Host::new("dmz")?);

        for host in [router, &dmz] {
            lab.switch.connect(host, PortConfig::new("dmz", "dmz0"))?;
        }
        // With cookies, the half-open connections of earlier probes cannot fill the queue.
        router.set_sysctl("ipv4.tcp_syncookies", "2")?;
        let listener = router.run(|| TcpListener::bind((Ipv6Addr::UNSPECIFIED, SSH_PORT)))??;
        let mut sockets = BTreeMap::new();
        for (network, host) in
            Network::DIRECTLY_CONNECTED
                .into_iter()
                .zip([&lab.client, &dmz, &lab.server])
        {
            run_on_host(host, NFT_DROP_HOST_OUTPUT_COMMAND)?;
            for (is_v6, domain) in [(false, Domain::IPV4), (true, Domain::IPV6)] {
                configure_host(host, network, is_v6)?;
                for protocol in [IPPROTO_RAW, TCP, UDP, icmp_protocol(is_v6), GRE, ESP] {
                    let number = Some(i32::from(protocol).into());
                    let socket = host.run(|| Socket::new(domain, Type::RAW, number))??;
                    socket.set_mark(1)?;
                    socket.set_nonblocking(true)?;
                    sockets.insert((network, is_v6, protocol), socket.into());
                }
            }
        }
        Ok(Self {
            sockets,
            outcomes: BTreeMap::new(),
            _dmz: dmz,
            _host_service: listener,
        })
    }

    pub(super) fn send(&self, probes: &[Probe]) -> Result<()> {
        for probe in probes {
            let key = (
                Network::egress_network_for(probe.src.ip()),
                probe.src.is_ipv6(),
                IPPROTO_RAW,
            );
            let socket = self.sockets.get(&key).context("no socket")?;
            let sent = socket.send_to(&probe.encode_packet(), (probe.dst.ip(), 0));
            sent.with_context(|| format!("sending {probe}"))?;
        }
        Ok(())
    }

    pub(super) fn collect_outcomes(&mut self) {
        let mut buffer = [0; 1_500];
        for (&(network, is_v6, protocol), socket) in &self.sockets {
            while let Ok((length, source)) = socket.recv_from(&mut buffer) {
                // A raw socket delivers the IP header only in IPv4.
                let message = buffer.get(if is_v6 { 0 } else { 20 }..length);
                let read =
                    message.and_then(|it| classify_packet(network, source.ip(), protocol, it));
                if let Some((number, outcome)) = read {
                    self.outcomes.entry(number).or_default().insert(outcome);
                }
            }
        }
    }

    pub(super) fn outcomes(&self, probe: &Probe) -> &BTreeSet<ProbeOutcome> {
        static NO_OUTCOMES: BTreeSet<ProbeOutcome> = BTreeSet::new();
        self.outcomes.get(&probe.number).unwrap_or(&NO_OUTCOMES)
    }

    /// Whether all `probes` were delivered or answered.
    pub(super) fn all_delivered_or_answered(&self, probes: &[Probe]) -> bool {
        let passed = |it: &ProbeOutcome| {
            matches!(it, ProbeOutcome::Delivered { .. } | ProbeOutcome::Answered)
        };
        probes.iter().all(|it| self.outcomes(it).iter().any(passed))
    }
}

fn configure_host(host: &Host, network: Network, is_v6: bool) -> Result<()> {
    let (device, length) = (
        format!("{}0", network.name()),
        network.subnet(is_v6).prefix_len(),
    );
    for address in network.host_addresses(is_v6) {
        // The lab's server has one of them already.
        if !host.has_address(address)? {
            host.add_address(&device, ip_prefix(address, length))?;
        }
    }
    if network == Network::Wan {
        run_on_host(
            host,
            &format!(
                "ip route add local {} dev lo",
                Network::Internet.subnet(is_v6)
            ),
        )?;
    }
    run_on_host(
        host,
        &format!("ip route replace default via {}", network.address(is_v6, 1)),
    )
    .map(drop)
}

/// Parses a received packet into the number of the probe that caused it and an outcome. Returns `None` for redirects
/// and neighbour discovery.
fn classify_packet(
    at: Network,
    source: IpAddr,
    protocol: u8,
    message: &[u8],
) -> Option<(u16, ProbeOutcome)> {
    let field = |offset: usize| Some(u16::from_be_bytes(*message.get(offset..)?.first_chunk()?));
    let delivered = ProbeOutcome::Delivered {
        at,
        source,
        port: field(2).filter(|_| matches!(protocol, TCP | UDP)),
    };
    if protocol == TCP {
        let acknowledged = field(10)?.wrapping_sub(1);
        return match message.get(13)? {
            0x02 => Some((field(6)?, delivered)),
            0x12 => Some((acknowledged, ProbeOutcome::Answered)),
            0x14 => Some((acknowledged, ProbeOutcome::Reset { source })),
            _ => None,
        };
    }
    let label = message
        .windows(PAYLOAD_PREFIX.len())
        .position(|it| it == PAYLOAD_PREFIX)?;
    let [kind, code] = *message.first_chunk()?;
    let outcome = match (protocol, kind, code) {
        (UDP | GRE | ESP, ..) | (1, 8, _) | (58, 128, _) => delivered,
        (1, 0, _) | (58, 129, _) => ProbeOutcome::Answered,
        (1, 3, 13) | (58, 1, 1) => ProbeOutcome::Prohibited,
        (1, 5, _) | (58, 137, _) => return None,
        _ => ProbeOutcome::OtherError { kind, code },
    };
    Some((field(label + PAYLOAD_PREFIX.len())?, outcome))
}
