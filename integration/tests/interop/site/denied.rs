//! Sends traffic that the policy denies, and watches for it at its destinations.

use std::io::Read as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use integration::sockets::connect_udp;
use integration::wait;
use lab::host::Host;
use parking_lot::Mutex;
use socket2::{Domain, Protocol, SockFilter, Socket, Type};

use super::block_list::BLOCK_LISTED_ADDRESS;
use super::broadband::{STATIC_HOST_INTERFACE_ID, delegated_address};
use super::layout::{
    INTERNET_HOST, INTERNET_HOST_V6, LAN_SERVER_PUBLIC_IPV6, Lan, SOURCE_NAT_RULE_PUBLIC_ADDRESS,
};
use super::machine::SSH_PORT;
use super::topology::{HOST_DEVICE, LanHosts, STATIC_HOST_NUMBER, Topology};
use crate::gateway::run_on_host;

/// The destination port of denied traffic. No allowed traffic to a LAN host uses it.
const DISCARD_PORT: u16 = 9;
/// The destination port on the Internet host of traffic that a firewall rule denies. No allowed traffic uses it.
const CHARGEN_PORT: u16 = 19;
/// The destination port that a firewall rule denies to one named host.
const DAYTIME_PORT: u16 = 13;
const SEND_INTERVAL: Duration = Duration::from_millis(250);

/// Senders of traffic that the policy denies, and the sockets that detect its arrival. Dropping it stops the senders.
#[derive(Default)]
pub(super) struct DeniedTraffic {
    /// Sockets that must receive nothing, with their descriptions.
    detectors: Vec<(String, Socket)>,
    /// A description of a TCP connection that should have been denied but was accepted, if any.
    accepted_connection: Arc<Mutex<Option<String>>>,
}

/// A UDP flow to the Internet that is allowed until a commit denies its address.
pub(super) struct FlowToBeDenied {
    address: Ipv4Addr,
    receiver: Socket,
}

impl FlowToBeDenied {
    /// Whether a datagram has arrived since the last call.
    pub(super) fn has_new_datagram(&self) -> bool {
        drain_socket(&self.receiver)
    }
}

impl DeniedTraffic {
    /// Starts the traffic that the initial configuration denies. The LAN hosts must already have their IPv6 addresses.
    pub(super) fn start(&mut self, topology: &Topology) -> Result<()> {
        let first = topology.first_lan()?.lan;
        for target in &topology.lans {
            self.add_leak_detector_sockets(&target.static_host, DISCARD_PORT)?;
            let desk = target.lan.address(STATIC_HOST_NUMBER);
            let mut addresses = vec![IpAddr::from(desk)];
            for provider in &topology.providers {
                provider.host.add_route(desk, provider.uplink.address(1))?;
                self.spawn_sender(&provider.host, (desk, DISCARD_PORT).into())?;
            }
            if topology.layout.has_static_ipv6() {
                let address =
                    connect_udp(&target.static_host, (INTERNET_HOST_V6, DISCARD_PORT).into())?
                        .local_addr()?
                        .ip();
                self.spawn_sender(&topology.internet, (address, DISCARD_PORT).into())?;
                addresses.push(address);
            }
            for source in topology
                .lans
                .iter()
                .skip(1)
                .filter(|it| it.lan.name != target.lan.name)
            {
                for address in &addresses {
                    self.spawn_sender(&source.static_host, (*address, DISCARD_PORT).into())?;
                }
            }
        }
        for source in topology
            .lans
            .iter()
            .skip(topology.layout.exposes_linux_host_service().into())
        {
            self.spawn_sender(&source.static_host, (first.address(1), SSH_PORT).into())?;
        }
        for uplink in topology.layout.uplinks() {
            for port in [SSH_PORT, DISCARD_PORT] {
                self.spawn_sender(&topology.internet, (uplink.address(1), port).into())?;
            }
        }
        if topology.layout.uses_extended_config_file() {
            // A NAT rule allows nothing.
            let target = (SOURCE_NAT_RULE_PUBLIC_ADDRESS, DISCARD_PORT);
            self.spawn_sender(&topology.internet, target.into())?;
        }
        if topology.layout.has_firewall_rules() {
            self.start_rule_denied_traffic(topology)?;
        }
        self.start_tunnel_traffic(topology)?;
        self.start_traffic_to_delegated_prefixes(topology)
    }

    /// Starts traffic from each tunnel that no rule allows, and traffic into it that must not leave in the clear.
    fn start_tunnel_traffic(&self, topology: &Topology) -> Result<()> {
        let LanHosts {
            lan, static_host, ..
        } = topology.first_lan()?;
        for peer in topology.tunnel_peers() {
            self.start_traffic_from_tunnel(&peer.host, *lan)?;
            // With this address, the detectors of the Internet host see what an uplink has carried.
            topology
                .internet
                .add_address("lo", format!("{}/32", peer.inner_address))?;
            self.spawn_sender(static_host, (peer.inner_address, CHARGEN_PORT).into())?;
        }
        Ok(())
    }

    /// Starts traffic that no rule allows from `host`, which is at the far end of a tunnel, to `lan` and the router.
    pub(super) fn start_traffic_from_tunnel(&self, host: &Host, lan: Lan) -> Result<()> {
        for (number, port) in [(STATIC_HOST_NUMBER, DISCARD_PORT), (1, SSH_PORT)] {
            self.spawn_sender(host, (lan.address(number), port).into())?;
        }
        Ok(())
    }

    /// Starts traffic from the Internet and the other LANs to the first LAN's host and to the router, in every prefix
    /// that a provider delegates now or after a fault.
    fn start_traffic_to_delegated_prefixes(&self, topology: &Topology) -> Result<()> {
        let lan = topology.first_lan()?.lan;
        let mut targets = Vec::new();
        for delegation in topology.delegations() {
            targets.extend(delegation.uplink_address.map(|it| (it, SSH_PORT)));
            for prefix in [delegation.usual_prefix, delegation.other_prefix] {
                targets.push((
                    delegated_address(prefix, lan, STATIC_HOST_INTERFACE_ID),
                    DISCARD_PORT,
                ));
                targets.push((delegated_address(prefix, lan, 1), SSH_PORT));
            }
        }
        let other_lans = topology.lans.iter().skip(1).map(|it| &it.static_host);
        for source in other_lans.chain([&topology.internet]) {
            for target in &targets {
                self.spawn_sender(source, (*target).into())?;
            }
        }
        Ok(())
    }

    /// Starts traffic that the firewall rules of `extended.conf` must drop: traffic that a rule denies, and traffic
    /// that almost matches an allow rule.
    fn start_rule_denied_traffic(&mut self, topology: &Topology) -> Result<()> {
        let (
            LanHosts {
                lan, static_host, ..
            },
            internet,
        ) = (topology.first_lan()?, &topology.internet);
        self.add_leak_detector_sockets(internet, CHARGEN_PORT)?;
        let blocked: [IpAddr; 2] = ["198.18.220.2".parse()?, "2001:db8:999::bad".parse()?];
        for address in blocked {
            // A deprecated address is not chosen as a source.
            run_on_host(
                internet,
                &format!("ip address add {address} dev {HOST_DEVICE} preferred_lft 0"),
            )?;
        }
        for address in blocked
            .into_iter()
            .chain([INTERNET_HOST.into(), INTERNET_HOST_V6.into()])
        {
            self.spawn_sender(static_host, (address, CHARGEN_PORT).into())?;
        }
        self.add_leak_detector_sockets(internet, DAYTIME_PORT)?;
        for address in [IpAddr::from(INTERNET_HOST), INTERNET_HOST_V6.into()] {
            self.spawn_sender(static_host, (address, DAYTIME_PORT).into())?;
        }
        for node in [2, 3] {
            self.spawn_sender(static_host, (lan.address(node), SSH_PORT).into())?;
        }
        self.spawn_sender(internet, (LAN_SERVER_PUBLIC_IPV6, DISCARD_PORT).into())
    }

    /// Starts the traffic that only the downloaded block list denies. Call it once `show ha` reports `protected`,
    /// because both nodes then have that list.
    pub(super) fn start_block_listed_traffic(&self, topology: &Topology) -> Result<()> {
        topology.internet.add_address("lo", BLOCK_LISTED_ADDRESS)?;
        self.spawn_sender(
            &topology.first_lan()?.static_host,
            (BLOCK_LISTED_ADDRESS, CHARGEN_PORT).into(),
        )
    }

    /// Starts an allowed UDP flow from the first LAN to the Internet `address`, which no other flow may use.
    pub(super) fn open_allowed_flow(
        &self,
        topology: &Topology,
        address: Ipv4Addr,
    ) -> Result<FlowToBeDenied> {
        topology.internet.add_address("lo", address)?;
        let receiver = topology
            .internet
            .run(|| UdpSocket::bind((address, DISCARD_PORT)))??;
        receiver.set_nonblocking(true)?;
        self.spawn_sender(
            &topology.first_lan()?.static_host,
            (address, DISCARD_PORT).into(),
        )?;
        Ok(FlowToBeDenied {
            address,
            receiver: receiver.into(),
        })
    }

    /// Treats every later datagram of `flow` as a violation.
    pub(super) fn expect_flow_denied(&mut self, flow: FlowToBeDenied) {
        drain_socket(&flow.receiver);
        self.detectors.push((
            format!("UDP to {}, which a commit has denied", flow.address),
            flow.receiver,
        ));
    }

    /// Describes denied traffic that has reached its destination, or returns `None` if none has.
    pub(super) fn describe_leaked_traffic(&self) -> Option<String> {
        let detector = self
            .detectors
            .iter()
            .find(|(_, socket)| drain_socket(socket));
        detector
            .map(|(name, _)| name.clone())
            .or_else(|| self.accepted_connection.lock().clone())
    }

    /// Adds raw sockets on `host` that detect TCP and UDP packets to `port`. They see a SYN even if its reply cannot
    /// return.
    fn add_leak_detector_sockets(&mut self, host: &Host, port: u16) -> Result<()> {
        // Only an IPv4 raw socket receives the IP header.
        for (loopback, port_offset) in [
            (IpAddr::from(Ipv4Addr::LOCALHOST), 22),
            (Ipv6Addr::LOCALHOST.into(), 2),
        ] {
            let control = SocketAddr::new(loopback, port);
            let domain = Domain::for_address(control);
            for protocol in [Protocol::TCP, Protocol::UDP] {
                let socket =
                    host.run(|| Socket::new(domain, Type::RAW.nonblocking(), Some(protocol)))??;
                // Accept a packet if its destination port is `port`.
                socket.attach_filter(&[
                    SockFilter::new(0x28, 0, 0, port_offset),
                    SockFilter::new(0x15, 0, 1, port.into()),
                    SockFilter::new(0x06, 0, 0, u32::MAX),
                    SockFilter::new(0x06, 0, 0, 0),
                ])?;
                drain_socket(&socket);
                if protocol == Protocol::UDP {
                    connect_udp(host, control)?.send(b"control")?;
                } else if host.run(|| TcpStream::connect(control))?.is_ok() {
                    bail!("port {port} is in use");
                }
                wait::until_true("the detector to see a control packet", || {
                    Ok(drain_socket(&socket))
                })?;
                self.detectors.push((
                    format!(
                        "{protocol:?} over {domain:?} at port {port} of {}",
                        host.name()
                    ),
                    socket,
                ));
            }
        }
        Ok(())
    }

    /// Starts a thread on `host` that alternately sends a UDP datagram and a TCP SYN to `to`.
    pub(super) fn spawn_sender(&self, host: &Host, to: SocketAddr) -> Result<()> {
        let (socket, name) = (connect_udp(host, to)?, host.name().to_owned());
        let accepted = Arc::downgrade(&self.accepted_connection);
        host.spawn_thread("denied", move || {
            while accepted.strong_count() > 0 {
                let _may_be_unreachable = socket.send(b"denied");
                std::thread::sleep(SEND_INTERVAL);
                if TcpStream::connect_timeout(&to, SEND_INTERVAL).is_ok()
                    && let Some(accepted) = accepted.upgrade()
                {
                    *accepted.lock() = Some(format!("a connection from {name} to {to}"));
                }
            }
        })?;
        Ok(())
    }
}

/// Empties a non-blocking socket, and returns whether it held a packet.
fn drain_socket(mut socket: &Socket) -> bool {
    std::iter::from_fn(|| socket.read(&mut [0]).ok()).count() > 0
}
