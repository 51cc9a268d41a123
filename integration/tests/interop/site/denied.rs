//! Sends traffic that the policy denies, and watches for it at its destinations.

use std::io::Read as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use integration::sockets::udp_to;
use integration::wait;
use lab::host::Host;
use parking_lot::Mutex;
use socket2::{Domain, Protocol, SockFilter, Socket, Type};

use super::block_list::LISTED;
use super::layout::{FAR, FAR6, PUBLISHED};
use super::machine::SSH;
use super::topology::{DESK, DEVICE, LanHosts, Topology};
use crate::gateway::run;

/// No allowed traffic to a desk has this port.
const DISCARD: u16 = 9;
/// Only traffic that a firewall rule denies goes to this port in the Internet.
const CHARGEN: u16 = 19;
const INTERVAL: Duration = Duration::from_millis(250);

/// Dropping it stops the senders.
#[derive(Default)]
pub(super) struct Denied {
    /// Sockets that must receive nothing, with their descriptions.
    detectors: Vec<(String, Socket)>,
    /// A denied connection that was accepted.
    accepted: Arc<Mutex<Option<String>>>,
}

/// A UDP flow to the Internet that is allowed until a commit denies its address.
pub(super) struct Flow {
    address: Ipv4Addr,
    receiver: Socket,
}

impl Flow {
    /// Whether a datagram has arrived since the last call.
    pub(super) fn has_arrived(&self) -> bool {
        drain(&self.receiver)
    }
}

impl Denied {
    /// Starts the traffic that the initial configuration denies. The desks must have their IPv6 addresses.
    pub(super) fn start(&mut self, topology: &Topology) -> Result<()> {
        let first = topology.first_lan()?.lan;
        for target in &topology.lans {
            self.watch(&target.desk, DISCARD)?;
            let desk = target.lan.address(DESK);
            let mut addresses = vec![IpAddr::from(desk)];
            for provider in &topology.providers {
                run(
                    &provider.host,
                    &format!("ip route add {desk} via {}", provider.uplink.address(1)),
                )?;
                self.send(&provider.host, (desk, DISCARD).into())?;
            }
            if topology.layout.has_ipv6() {
                let address = udp_to(&target.desk, (FAR6, DISCARD).into())?
                    .local_addr()?
                    .ip();
                self.send(&topology.internet, (address, DISCARD).into())?;
                addresses.push(address);
            }
            for source in topology
                .lans
                .iter()
                .skip(1)
                .filter(|it| it.lan.name != target.lan.name)
            {
                for address in &addresses {
                    self.send(&source.desk, (*address, DISCARD).into())?;
                }
            }
        }
        for source in topology
            .lans
            .iter()
            .skip(topology.layout.has_host_service().into())
        {
            self.send(&source.desk, (first.address(1), SSH).into())?;
        }
        for uplink in topology.layout.uplinks() {
            for port in [SSH, DISCARD] {
                self.send(&topology.internet, (uplink.address(1), port).into())?;
            }
        }
        if topology.layout.has_rules() {
            self.start_against_rules(topology)?;
        }
        Ok(())
    }

    /// Starts the traffic that the rules of `extended.conf` deny, or narrowly fail to allow.
    fn start_against_rules(&mut self, topology: &Topology) -> Result<()> {
        let (LanHosts { lan, desk, .. }, internet) = (topology.first_lan()?, &topology.internet);
        self.watch(internet, CHARGEN)?;
        let blocked: [IpAddr; 2] = ["198.18.220.2".parse()?, "2001:db8:999::bad".parse()?];
        for address in blocked {
            // A deprecated address is not chosen as a source.
            run(
                internet,
                &format!("ip address add {address} dev {DEVICE} preferred_lft 0"),
            )?;
        }
        for address in blocked.into_iter().chain([FAR.into(), FAR6.into()]) {
            self.send(desk, (address, CHARGEN).into())?;
        }
        for node in [2, 3] {
            self.send(desk, (lan.address(node), SSH).into())?;
        }
        self.send(internet, (PUBLISHED, DISCARD).into())
    }

    /// Starts the traffic that only the downloaded list denies. A protected pair has that list.
    pub(super) fn start_against_list(&self, topology: &Topology) -> Result<()> {
        run(
            &topology.internet,
            &format!("ip address add {LISTED}/32 dev lo"),
        )?;
        self.send(&topology.first_lan()?.desk, (LISTED, CHARGEN).into())
    }

    /// Starts a flow to `address`, which no other flow may use.
    pub(super) fn open_flow(&self, topology: &Topology, address: Ipv4Addr) -> Result<Flow> {
        run(
            &topology.internet,
            &format!("ip address add {address}/32 dev lo"),
        )?;
        let receiver = topology
            .internet
            .run(|| UdpSocket::bind((address, DISCARD)))??;
        receiver.set_nonblocking(true)?;
        self.send(&topology.first_lan()?.desk, (address, DISCARD).into())?;
        Ok(Flow {
            address,
            receiver: receiver.into(),
        })
    }

    /// Treats every later datagram of `flow` as a violation.
    pub(super) fn forbid(&mut self, flow: Flow) {
        drain(&flow.receiver);
        self.detectors.push((
            format!("UDP to {}, which a commit has denied", flow.address),
            flow.receiver,
        ));
    }

    /// Describes denied traffic that has arrived.
    pub(super) fn arrival(&self) -> Option<String> {
        let detector = self.detectors.iter().find(|(_, socket)| drain(socket));
        detector
            .map(|(name, _)| name.clone())
            .or_else(|| self.accepted.lock().clone())
    }

    /// Raw sockets see a SYN even if its reply cannot return.
    fn watch(&mut self, host: &Host, port: u16) -> Result<()> {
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
                drain(&socket);
                if protocol == Protocol::UDP {
                    udp_to(host, control)?.send(b"control")?;
                } else if host.run(|| TcpStream::connect(control))?.is_ok() {
                    bail!("port {port} is in use");
                }
                wait::until_true("the detector to see a control packet", || {
                    Ok(drain(&socket))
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

    /// Sends a datagram of one flow and the SYN of a new connection in turn.
    fn send(&self, host: &Host, to: SocketAddr) -> Result<()> {
        let (socket, name) = (udp_to(host, to)?, host.name().to_owned());
        let accepted = Arc::downgrade(&self.accepted);
        host.thread("denied", move || {
            while accepted.strong_count() > 0 {
                let _may_be_unreachable = socket.send(b"denied");
                std::thread::sleep(INTERVAL);
                if TcpStream::connect_timeout(&to, INTERVAL).is_ok()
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
fn drain(mut socket: &Socket) -> bool {
    std::iter::from_fn(|| socket.read(&mut [0]).ok()).count() > 0
}
