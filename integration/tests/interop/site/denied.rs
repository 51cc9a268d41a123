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

use super::layout::FAR6;
use super::machine::SSH;
use super::topology::{DESK, Topology};
use crate::gateway::run;

/// No allowed traffic to a desk has this port.
const DISCARD: u16 = 9;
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
    pub(super) address: Ipv4Addr,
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
            self.watch(&target.desk)?;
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
        Ok(())
    }

    /// Starts a flow to an address that only this `number` uses.
    pub(super) fn open_flow(&self, topology: &Topology, number: u8) -> Result<Flow> {
        let address = Ipv4Addr::new(198, 18, 210, number);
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
    fn watch(&mut self, host: &Host) -> Result<()> {
        // Only an IPv4 raw socket receives the IP header.
        for (loopback, port_offset) in [
            (IpAddr::from(Ipv4Addr::LOCALHOST), 22),
            (Ipv6Addr::LOCALHOST.into(), 2),
        ] {
            let control = SocketAddr::new(loopback, DISCARD);
            let domain = Domain::for_address(control);
            for protocol in [Protocol::TCP, Protocol::UDP] {
                let socket =
                    host.run(|| Socket::new(domain, Type::RAW.nonblocking(), Some(protocol)))??;
                // Accept a packet if its destination port is `DISCARD`.
                socket.attach_filter(&[
                    SockFilter::new(0x28, 0, 0, port_offset),
                    SockFilter::new(0x15, 0, 1, DISCARD.into()),
                    SockFilter::new(0x06, 0, 0, u32::MAX),
                    SockFilter::new(0x06, 0, 0, 0),
                ])?;
                drain(&socket);
                if protocol == Protocol::UDP {
                    udp_to(host, control)?.send(b"control")?;
                } else if host.run(|| TcpStream::connect(control))?.is_ok() {
                    bail!("port {DISCARD} is in use");
                }
                wait::until_true("the detector to see a control packet", || {
                    Ok(drain(&socket))
                })?;
                self.detectors.push((
                    format!("{protocol:?} over {domain:?} at {}", host.name()),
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
