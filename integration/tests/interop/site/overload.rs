//! A guest on the first LAN that overloads the router's local services. Each load is bounded in rate, count and time.

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result};
use integration::wait;
use lab::host::{Host, NetChange};
use lab::netns::NamespaceError;
use socket2::{Domain, Socket, Type};
use types::MacAddr;

use super::clients::dns::{self, DNS_PORT, MDNS_GROUP};
use super::layout::Lan;
use super::timeline::{elapsed_since, log_event};
use super::topology::{HOST_DEVICE, Topology};
use crate::gateway::run_on_host;

const GUEST_MAC: MacAddr = MacAddr([2, 2, 0, 0, 0, 0x90]);
const GUEST_HOST_NUMBER: u8 = 90;
const BURSTS_PER_SECOND: u32 = 25;
/// The time after which a load ends by itself.
const MAX_FLOOD_SECONDS: u32 = 120;
/// The number of TCP connections that the guest tries to keep open.
const MAX_IDLE_CONNECTIONS: usize = 150;
/// The number of unused IPv6 addresses that the guest's sweep covers.
const SCANNED_IPV6_ADDRESS_COUNT: u32 = 2_000;
const ADDRESS_SCAN_PORT: u16 = 4_000;

#[derive(Clone, Copy, Debug)]
pub(super) enum FloodKind {
    /// Queries for names whose servers do not answer.
    DnsOverUdp,
    /// Idle connections to the DNS forwarder.
    DnsOverTcp,
    /// Repeated DHCPDISCOVER messages.
    Dhcp,
    /// Packets to the unused addresses of the second LAN.
    NeighborResolution,
    /// Queries for the mDNS relay.
    Mdns,
}

impl FloodKind {
    pub(super) const ALL: [Self; 5] = [
        Self::DnsOverUdp,
        Self::DnsOverTcp,
        Self::Dhcp,
        Self::NeighborResolution,
        Self::Mdns,
    ];

    /// The packet rate of this flood. The sum of the reduced rates does not saturate the single session processor of
    /// an unoptimised build, and each still exceeds the router's per-host limit.
    const fn messages_per_second(self, is_reduced: bool) -> u32 {
        let (full, reduced) = match self {
            Self::DnsOverTcp => (50, 25),
            Self::DnsOverUdp => (200, 75),
            Self::Mdns => (500, 250),
            Self::Dhcp => (900, 100),
            Self::NeighborResolution => (1_500, 200),
        };
        if is_reduced { reduced } else { full }
    }
}

/// Sends the message with the given sequence number.
type FloodSender = Box<dyn FnMut(u32) -> io::Result<()> + Send>;

pub(super) struct Guest {
    host: Host,
    lan: Lan,
    swept_lan: Lan,
}

/// A load that the guest is sending. Dropping it ends the load.
pub(super) struct RunningFlood {
    messages_per_second: u32,
    sent: Arc<AtomicU32>,
    started_at: Duration,
    sender_thread: Option<JoinHandle<Result<(), NamespaceError>>>,
}

impl Drop for RunningFlood {
    /// Waits until the sender has closed its socket, because the next load may bind the same port.
    fn drop(&mut self) {
        // The sender ends when its counter is gone.
        self.sent = Arc::default();
        if let Some(thread) = self.sender_thread.take() {
            drop(thread.join());
        }
    }
}

impl RunningFlood {
    /// Whether the guest has sent the messages of `seconds` at the full rate.
    pub(super) fn has_sent_for(&self, seconds: u32) -> bool {
        self.sent.load(Ordering::Relaxed) >= seconds * self.messages_per_second
    }

    pub(super) fn has_ended(&self) -> bool {
        elapsed_since(self.started_at).as_secs() >= MAX_FLOOD_SECONDS.into()
    }
}

impl Guest {
    /// Connects the guest to the first LAN of `topology`, which needs a second one.
    pub(super) fn connect(topology: &Topology) -> Result<Self> {
        let first = topology.first_lan()?;
        let (host, lan) = (first.add_host(&topology.switch, "greedy")?, first.lan);
        host.apply(&[NetChange::Mac(HOST_DEVICE, GUEST_MAC)])?;
        let own = lan.ipv6_address(GUEST_HOST_NUMBER.into());
        for line in [
            format!(
                "address add {}/24 dev {HOST_DEVICE}",
                lan.address(GUEST_HOST_NUMBER)
            ),
            format!("address add {own}/64 dev {HOST_DEVICE} nodad"),
            format!("route add default via {}", lan.address(1)),
            format!("route add default via {}", lan.ipv6_address(1)),
        ] {
            run_on_host(&host, &format!("ip {line}"))?;
        }
        let swept_lan = topology.lans.get(1).context("the layout has one LAN")?.lan;
        Ok(Self {
            host,
            lan,
            swept_lan,
        })
    }

    /// Whether `text` contains one of the guest's addresses.
    pub(super) fn address_appears_in(&self, text: &str) -> bool {
        [
            self.lan.address(GUEST_HOST_NUMBER).to_string(),
            self.lan.ipv6_address(GUEST_HOST_NUMBER.into()).to_string(),
            GUEST_MAC.to_string(),
        ]
        .iter()
        .any(|it| text.contains(it))
    }

    pub(super) fn start_single_flood(&self, kind: FloodKind) -> Result<RunningFlood> {
        self.start(kind, kind.messages_per_second(false))
    }

    /// Starts every kind of flood. The rates are reduced unless `TANDEM_QUIET_MACHINE` is set, which promises an
    /// optimised build on an idle machine.
    pub(super) fn start_all_floods(&self) -> Result<Vec<RunningFlood>> {
        let is_reduced = std::env::var_os("TANDEM_QUIET_MACHINE").is_none();
        if is_reduced {
            println!("skipped: all floods at once at the full rates (needs TANDEM_QUIET_MACHINE)");
        }
        let start = |kind: FloodKind| self.start(kind, kind.messages_per_second(is_reduced));
        FloodKind::ALL.into_iter().map(start).collect()
    }

    fn start(&self, kind: FloodKind, rate: u32) -> Result<RunningFlood> {
        log_event(format!("OVERLOAD {kind:?}, {rate} a second"));
        let mut transmit = self.sender(kind)?;
        let mut load = RunningFlood {
            messages_per_second: rate,
            sent: Arc::default(),
            started_at: wait::monotonic_now(),
            sender_thread: None,
        };
        let (sent, start) = (Arc::downgrade(&load.sent), load.started_at);
        let thread = self.host.spawn_thread("overload", move || {
            for number in 0..rate * MAX_FLOOD_SECONDS {
                if number.is_multiple_of(rate / BURSTS_PER_SECOND) {
                    std::thread::sleep(Duration::from_secs(1) / BURSTS_PER_SECOND);
                }
                let is_over = elapsed_since(start).as_secs() >= MAX_FLOOD_SECONDS.into();
                let Some(sent) = sent.upgrade().filter(|_| !is_over) else {
                    return;
                };
                sent.fetch_add(transmit(number).is_ok().into(), Ordering::Relaxed);
            }
        })?;
        load.sender_thread = Some(thread);
        Ok(load)
    }

    fn sender(&self, kind: FloodKind) -> Result<FloodSender> {
        let forwarder = SocketAddr::from((self.lan.address(1), DNS_PORT));
        let bind = |ip: IpAddr, port| anyhow::Ok(self.host.run(|| UdpSocket::bind((ip, port)))??);
        Ok(match kind {
            FloodKind::DnsOverUdp => {
                let socket = bind(Ipv4Addr::UNSPECIFIED.into(), 0)?;
                Box::new(move |_| {
                    let name = format!("dead.{}", dns::unique_uncached_name("example"));
                    socket
                        .send_to(&dns::encode_query(&name), forwarder)
                        .map(drop)
                })
            }
            FloodKind::DnsOverTcp => idle_connection_flood(forwarder),
            FloodKind::Dhcp => {
                let socket = bind(Ipv4Addr::UNSPECIFIED.into(), 68)?;
                socket.set_broadcast(true)?;
                Box::new(move |number| {
                    socket
                        .send_to(&dhcp_discover(number), (Ipv4Addr::BROADCAST, 67))
                        .map(drop)
                })
            }
            FloodKind::NeighborResolution => {
                let (socket, lan) = (bind(Ipv6Addr::UNSPECIFIED.into(), 0)?, self.swept_lan);
                Box::new(move |number| {
                    let target = scan_target_address(lan, number);
                    socket
                        .send_to(b"sweep", (target, ADDRESS_SCAN_PORT))
                        .map(drop)
                })
            }
            FloodKind::Mdns => {
                let socket = dns::mdns_socket(&self.host, self.lan.address(GUEST_HOST_NUMBER))?;
                Box::new(move |_| {
                    let query = dns::encode_query(&dns::unique_uncached_name("local"));
                    socket.send_to(&query, MDNS_GROUP).map(drop)
                })
            }
        })
    }
}

/// Returns a sender that starts one TCP connection to `server` per call, without waiting for the handshake. Beyond
/// `MAX_IDLE_CONNECTIONS`, it closes the oldest connection.
fn idle_connection_flood(server: SocketAddr) -> FloodSender {
    let mut open = VecDeque::new();
    Box::new(move |_| {
        let socket = Socket::new(Domain::IPV4, Type::STREAM.nonblocking(), None)?;
        let _in_progress = socket.connect(&server.into());
        open.push_back(TcpStream::from(socket));
        open.drain(..open.len().saturating_sub(MAX_IDLE_CONNECTIONS));
        Ok(())
    })
}

/// The destination of packet `number` of a sweep of `lan`, alternately in IPv4 and IPv6.
fn scan_target_address(lan: Lan, number: u32) -> Ipv6Addr {
    let index = number / 2;
    if number.is_multiple_of(2) {
        let host = u8::try_from(4 + index % 250).unwrap_or(u8::MAX);
        lan.address(host).to_ipv6_mapped()
    } else {
        lan.ipv6_address(0x1000 + index % SCANNED_IPV6_ADDRESS_COUNT)
    }
}

/// A DHCPDISCOVER from the guest's MAC address (RFC 2131 §2).
fn dhcp_discover(transaction: u32) -> Vec<u8> {
    let mut message = vec![1, 1, 6, 0];
    message.extend(transaction.to_be_bytes());
    message.resize(28, 0);
    message.extend(GUEST_MAC.0);
    message.resize(236, 0);
    message.extend([99, 130, 83, 99, 53, 1, 1, 255]);
    message.resize(300, 0);
    message
}
