//! One-shot reachability probes of tie-breakers (`ha.anchors`) and of the peer on shared interfaces,
//! where a standby sends nothing.
//!
//! Probes run only after a fault, such as a loss of quorum. A target on a data-plane subnet is probed with
//! ARP or Neighbor Discovery from this node's own address, because the kernel has no address there. Any other
//! target gets an ICMP echo through the kernel.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::IntoRawFd as _;
use std::time::Duration;

use config::valid::{DeviceInterface, Node, Router};
use plan::neighbors::{OnLinkSource, find_on_link_source};
use pnet_datalink::Channel;
use runtime::Clock;
use socket2::{Domain, Protocol, Socket, Type};
use types::{MacAddr, Name};
use wire::icmp::EchoCodec;
use wire::presence;

const PROBE_TIMEOUT: Duration = Duration::from_millis(400);
/// The `SO_PRIORITY` with which a probe overtakes forwarded traffic in the qdisc.
const CONTROL_PRIORITY: u32 = 6;
/// Socket read timeout, which determines how often the probe's deadline is checked.
const SOCKET_READ_TIMEOUT: Duration = Duration::from_millis(20);

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct ProbeDestination {
    pub(crate) address: IpAddr,
    path: ProbeMethod,
}

#[derive(Clone, Debug, Eq, PartialEq)]
enum ProbeMethod {
    /// Probed by ARP or Neighbor Discovery on a data-plane interface.
    OnLink(OnLinkSource),
    /// Probed by ICMP echo through the kernel's routing table.
    Kernel,
    /// One of the router's own addresses. It is not probed, because a reply would prove nothing about the network.
    OwnAddress,
}

impl ProbeDestination {
    pub(crate) fn for_tie_breaker(address: IpAddr, router: &Router, node: &Node) -> Self {
        let path = if is_own_address(address, router) {
            ProbeMethod::OwnAddress
        } else {
            find_on_link_source(address, node).map_or(ProbeMethod::Kernel, ProbeMethod::OnLink)
        };
        Self { address, path }
    }

    /// The peer's own (utility) addresses on the shared interfaces, each with the local device on which to probe it.
    /// Only the peer's process replies there, in any role.
    pub(crate) fn peer_addresses_by_device(node: &Node, peer: &Node) -> Vec<(Name, Self)> {
        let devices = peer.device_interfaces.iter();
        let interfaces = devices.filter_map(DeviceInterface::vrrp_advertising_interface);
        let addresses = interfaces.flat_map(|interface| &interface.addresses);
        let own = addresses.filter_map(|address| address.interface.utility);
        own.filter_map(|address| {
            let link = find_on_link_source(address, node)?;
            let device = Name::from(link.device.as_str());
            let path = ProbeMethod::OnLink(link);
            Some((device, Self { address, path }))
        })
        .collect()
    }

    /// Sends a probe and returns whether a reply arrived. Blocks for up to `PROBE_TIMEOUT`, so call it on a blocking
    /// thread.
    pub(crate) fn probe_and_await_reply(&self, clock: Clock) -> bool {
        let answered = match &self.path {
            ProbeMethod::OnLink(link) => solicit_neighbor(link, self.address, clock),
            ProbeMethod::OwnAddress => Ok(false),
            ProbeMethod::Kernel => ping_via_kernel(self.address, clock),
        };
        answered.unwrap_or_else(|error| {
            tracing::debug!(neighbour = %self.address, %error, "cannot probe the neighbour");
            false
        })
    }
}

fn is_own_address(address: IpAddr, router: &Router) -> bool {
    let devices = router.nodes.iter().flat_map(|node| &node.device_interfaces);
    let interfaces = devices.flat_map(|device| &device.network_interfaces);
    let mut addresses = interfaces.flat_map(|interface| &interface.addresses);
    addresses.any(|own| own.interface.ip == address || own.interface.utility == Some(address))
}

/// Sends an ARP request or Neighbor Solicitation, and returns whether `target` replied in time.
fn solicit_neighbor(link: &OnLinkSource, target: IpAddr, clock: Clock) -> io::Result<bool> {
    let mut devices = pnet_datalink::interfaces().into_iter();
    let device = devices.find(|it| it.name == link.device);
    let device = device.ok_or(io::ErrorKind::NotFound)?;
    let mac = device.mac.map(|mac| MacAddr(mac.octets()));
    let mac = mac.ok_or_else(|| io::Error::other("the device has no MAC address"))?;
    let socket = Socket::new(Domain::PACKET, Type::RAW, None)?;
    socket.set_priority(CONTROL_PRIORITY)?;
    let config = pnet_datalink::Config {
        socket_fd: Some(socket.into_raw_fd()),
        read_timeout: Some(SOCKET_READ_TIMEOUT),
        promiscuous: false,
        ..pnet_datalink::Config::default()
    };
    let Channel::Ethernet(mut sender, mut receiver) = pnet_datalink::channel(&device, config)?
    else {
        return Err(io::Error::other("the device is not an Ethernet device"));
    };
    let (mut frame, mut tagged) = (Vec::new(), Vec::new());
    presence::write_arp_or_ndp_request(&mut frame, (mac, link.source), (None, target))
        .map_err(io::Error::other)?;
    wire::vlan::push(&mut tagged, &frame, link.vlan);
    let sent = sender.send_to(&tagged, None);
    sent.ok_or_else(|| io::Error::other("the send buffer is full"))??;
    wait_for_reply(clock, || {
        Ok(presence::mac_from_neighbor_reply(receiver.next()?, target).is_some())
    })
}

fn ping_via_kernel(target: IpAddr, clock: Clock) -> io::Result<bool> {
    let (domain, protocol) = match target {
        IpAddr::V4(_) => (Domain::IPV4, Protocol::ICMPV4),
        IpAddr::V6(_) => (Domain::IPV6, Protocol::ICMPV6),
    };
    let socket = Socket::new(domain, Type::RAW, Some(protocol))?;
    socket.set_read_timeout(Some(SOCKET_READ_TIMEOUT))?;
    let remote = SocketAddr::new(target, 0);
    socket.connect(&remote.into())?;
    // The identifier only has to distinguish these echo requests from those of other programs.
    let id = u16::try_from(std::process::id() & 0xffff).unwrap_or_default();
    let sequence = u16::try_from(clock.unix_millis() & 0xffff).unwrap_or_default();
    let echo = EchoCodec::new(remote.ip(), id);
    socket.send(&echo.request(sequence))?;
    let mut packet = [0; 1024];
    wait_for_reply(clock, || {
        let length = io::Read::read(&mut &socket, &mut packet)?;
        Ok(echo.is_reply(packet.get(..length).unwrap_or_default(), sequence))
    })
}

/// Calls `read`, which reads one packet, until it reports the reply or [`PROBE_TIMEOUT`] has passed.
fn wait_for_reply(clock: Clock, mut read: impl FnMut() -> io::Result<bool>) -> io::Result<bool> {
    use io::ErrorKind::{Interrupted, TimedOut, WouldBlock};
    let deadline = clock.now() + PROBE_TIMEOUT;
    while clock.now() < deadline {
        match read() {
            Ok(false) => {}
            Err(error) if matches!(error.kind(), WouldBlock | TimedOut | Interrupted) => {}
            done @ (Ok(true) | Err(_)) => return done,
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use types::VlanId;

    use super::*;

    #[test]
    fn tie_breaker_is_probed_on_link_in_a_data_plane_subnet_and_otherwise_by_the_kernel() {
        let text = include_str!("../../proto/config/examples/site.conf");
        let valid = config::check(text).unwrap();
        let router = valid.routers().first().unwrap();
        let node = router.nodes.first().unwrap();
        let device = node.device_interfaces.first().unwrap();
        let own = device.network_interfaces.first().unwrap();
        let own = own.addresses.first().unwrap().interface;
        let subnet = own.subnet().unwrap();
        let neighbour = subnet.hosts().last().unwrap();

        let tie_breaker = ProbeDestination::for_tie_breaker(neighbour, router, node);
        assert_eq!(
            tie_breaker.path,
            ProbeMethod::OnLink(OnLinkSource {
                device: device.linux_device_name.clone(),
                vlan: VlanId::UNTAGGED,
                source: own.utility.unwrap_or(own.ip),
            })
        );
        assert_eq!(
            ProbeDestination::for_tie_breaker(own.ip, router, node).path,
            ProbeMethod::OwnAddress
        );
        let far = "198.18.77.1".parse().unwrap();
        assert_eq!(
            ProbeDestination::for_tie_breaker(far, router, node).path,
            ProbeMethod::Kernel
        );
    }

    /// The peer is probed on each shared interface, because a standby sends nothing there by itself.
    #[test]
    fn peer_is_probed_at_its_utility_address_on_each_shared_interface() {
        let text = include_str!("../../proto/config/examples/site.conf");
        let valid = config::check(text).unwrap();
        let router = valid.routers().first().unwrap();
        let [node, peer] = router.nodes.as_slice() else {
            panic!("the sample has two nodes");
        };
        let shared = |node: &Node| -> Vec<_> {
            let devices = node.device_interfaces.iter();
            let devices = devices.filter(|device| device.is_shared());
            let own = devices.flat_map(|device| {
                let interfaces = device.network_interfaces.iter();
                let addresses = interfaces.flat_map(|interface| &interface.addresses);
                let own = addresses.filter_map(|address| address.interface.utility);
                own.map(|own| (device.linux_device_name.clone(), own))
            });
            own.collect()
        };

        let asked = ProbeDestination::peer_addresses_by_device(node, peer);

        let seen: Vec<_> = asked.iter().map(|(_, asked)| asked.address).collect();
        let expected: Vec<_> = shared(peer).into_iter().map(|(_, own)| own).collect();
        assert!(expected.iter().any(IpAddr::is_ipv4) && expected.iter().any(IpAddr::is_ipv6));
        assert_eq!(seen, expected);
        for ((device, own), (name, asked)) in shared(node).into_iter().zip(asked) {
            assert_eq!(name.as_str(), device);
            let source = own;
            assert_eq!(
                asked.path,
                ProbeMethod::OnLink(OnLinkSource {
                    device,
                    vlan: VlanId::UNTAGGED,
                    source
                })
            );
        }
    }
}
