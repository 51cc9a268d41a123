//! The hosts around a router. They send probes from raw sockets, record what arrives, and never reply.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr, TcpListener, UdpSocket};

use anyhow::{Context as _, Result};
use lab::host::{Change, Host};
use lab::link::PortConfig;
use lab::topology::pair_witness::net;
use lab::topology::{PairWitness, Side};
use socket2::{Domain, Socket, Type};

use super::addresses::{Network, SSH};
use super::probe::{ESP, GRE, LABEL, Probe, TCP, UDP, icmp};
use crate::gateway::run;

/// `IPPROTO_RAW`: the sender supplies the IP header.
const RAW: u8 = 255;
const MUTE: &str = "nft table inet mute { chain out { type filter hook output priority 0; policy drop; \
                    mark 1 accept; icmpv6 type 135-136 accept; }; }";

/// A packet that a probe caused. A probe without any was dropped silently.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Outcome {
    /// The probe arrived, with this source and destination port after NAT.
    Delivered {
        at: Network,
        source: IpAddr,
        port: Option<u16>,
    },
    /// An echo reply or a SYN-ACK.
    Answered,
    Reset {
        source: IpAddr,
    },
    /// ICMP "administratively prohibited".
    Prohibited,
    OtherError {
        kind: u8,
        code: u8,
    },
}

pub(super) struct Hosts {
    /// Raw sockets, by network, IPv6 and protocol.
    sockets: BTreeMap<(Network, bool, u8), UdpSocket>,
    outcomes: BTreeMap<u16, BTreeSet<Outcome>>,
    _dmz: Host,
    _host_service: TcpListener,
}

impl Hosts {
    /// Adds the DMZ to the lab's network, whose node a is the router.
    pub(super) fn attach(lab: &PairWitness) -> Result<Self> {
        let (router, dmz) = (&lab.node(Side::A).host, Host::new("dmz")?);
        lab.switch.bridge("dmz")?;
        for host in [router, &dmz] {
            lab.switch.connect(host, PortConfig::new("dmz", "dmz0"))?;
        }
        // With cookies, the half-open connections of earlier probes cannot fill the queue.
        router.set_sysctl("ipv4.tcp_syncookies", "2")?;
        let listener = router.run(|| TcpListener::bind((Ipv6Addr::UNSPECIFIED, SSH)))??;
        let mut sockets = BTreeMap::new();
        for (network, host) in Network::CONNECTED
            .into_iter()
            .zip([&lab.client, &dmz, &lab.server])
        {
            run(host, MUTE)?;
            for (is_v6, domain) in [(false, Domain::IPV4), (true, Domain::IPV6)] {
                configure(host, network, is_v6)?;
                for protocol in [RAW, TCP, UDP, icmp(is_v6), GRE, ESP] {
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
            let key = (Network::of(probe.src.ip()), probe.src.is_ipv6(), RAW);
            let socket = self.sockets.get(&key).context("no socket")?;
            let sent = socket.send_to(&probe.packet(), (probe.dst.ip(), 0));
            sent.with_context(|| format!("sending {probe}"))?;
        }
        Ok(())
    }

    pub(super) fn receive(&mut self) {
        let mut buffer = [0; 1_500];
        for (&(network, is_v6, protocol), socket) in &self.sockets {
            while let Ok((length, source)) = socket.recv_from(&mut buffer) {
                // A raw socket delivers the IP header only in IPv4.
                let message = buffer.get(if is_v6 { 0 } else { 20 }..length);
                let read = message.and_then(|it| classify(network, source.ip(), protocol, it));
                if let Some((number, outcome)) = read {
                    self.outcomes.entry(number).or_default().insert(outcome);
                }
            }
        }
    }

    pub(super) fn outcomes(&self, probe: &Probe) -> &BTreeSet<Outcome> {
        static SILENCE: BTreeSet<Outcome> = BTreeSet::new();
        self.outcomes.get(&probe.number).unwrap_or(&SILENCE)
    }

    /// Whether all `probes` were delivered or answered.
    pub(super) fn has_seen(&self, probes: &[Probe]) -> bool {
        let passed = |it: &Outcome| matches!(it, Outcome::Delivered { .. } | Outcome::Answered);
        probes.iter().all(|it| self.outcomes(it).iter().any(passed))
    }
}

fn configure(host: &Host, network: Network, is_v6: bool) -> Result<()> {
    let (device, length) = (
        format!("{}0", network.name()),
        network.subnet(is_v6).prefix_len(),
    );
    for address in network.hosts(is_v6) {
        // The lab's server has one of them already.
        if !host.has_address(address)? {
            host.apply(&[Change::Address(&device, net(address, length))])?;
        }
    }
    if network == Network::Wan {
        run(
            host,
            &format!(
                "ip route add local {} dev lo",
                Network::Internet.subnet(is_v6)
            ),
        )?;
    }
    run(
        host,
        &format!("ip route replace default via {}", network.address(is_v6, 1)),
    )
    .map(drop)
}

/// The probe that `message` belongs to, and what it says about it. `None` for redirects and neighbour discovery.
fn classify(at: Network, source: IpAddr, protocol: u8, message: &[u8]) -> Option<(u16, Outcome)> {
    let field = |offset: usize| Some(u16::from_be_bytes(*message.get(offset..)?.first_chunk()?));
    let delivered = Outcome::Delivered {
        at,
        source,
        port: field(2).filter(|_| matches!(protocol, TCP | UDP)),
    };
    if protocol == TCP {
        let acknowledged = field(10)?.wrapping_sub(1);
        return match message.get(13)? {
            0x02 => Some((field(6)?, delivered)),
            0x12 => Some((acknowledged, Outcome::Answered)),
            0x14 => Some((acknowledged, Outcome::Reset { source })),
            _ => None,
        };
    }
    let label = message.windows(LABEL.len()).position(|it| it == LABEL)?;
    let [kind, code] = *message.first_chunk()?;
    let outcome = match (protocol, kind, code) {
        (UDP | GRE | ESP, ..) | (1, 8, _) | (58, 128, _) => delivered,
        (1, 0, _) | (58, 129, _) => Outcome::Answered,
        (1, 3, 13) | (58, 1, 1) => Outcome::Prohibited,
        (1, 5, _) | (58, 137, _) => return None,
        _ => Outcome::OtherError { kind, code },
    };
    Some((field(label + LABEL.len())?, outcome))
}
