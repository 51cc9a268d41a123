//! The actors' access to the data plane and the running configuration.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use runtime::{Clock, watch};
use types::{DropReason, Giid, MacAddr};
use wire::arp::HostAddresses;

use crate::plan::Plan;
use crate::traffic::DnsTrafficFilter;

/// An event that the DHCP actor receives from the rest of the node.
pub enum Input {
    /// A frame for UDP port 67 or 68 has arrived on an interface.
    Frame(Giid, Vec<u8>),
    /// The running configuration has changed.
    ConfigChanged,
    /// The VRRP role or the link state of an interface may have changed.
    InterfacesChanged,
}

/// The DHCP actor's interface to the data plane and the running configuration.
pub trait Network: crate::client::ClientNetwork + Send + 'static {
    /// Waits for the next event. Cancel safe.
    fn next_input(&mut self) -> impl Future<Output = Input> + Send;
    /// Takes a frame for UDP port 67 if one is waiting.
    fn try_next_request(&mut self) -> Option<(Giid, Vec<u8>)>;
    /// Compiles the running configuration with [`Plan::new`], and subscribes to DHCP frames where needed.
    fn rebuild_plan(&mut self, last_resolvers: &[IpAddr]) -> Arc<Plan>;
    /// The source MAC address on `interface`, while this node is active on it.
    fn source_mac_if_active(&self, interface: Giid) -> Option<MacAddr>;
    /// Whether `interface` has a carrier.
    fn has_link(&self, interface: Giid) -> bool;
    /// Sends the Ethernet frame `frame` unmodified on `interface`.
    fn send(&self, interface: Giid, frame: &[u8]);
    /// Passes the IP packet in `frame` to the data plane, which routes it.
    fn send_via_routing_table(&self, frame: &[u8]);
    /// Sends an ARP probe for `address`.
    fn send_arp_probe(&mut self, interface: Giid, address: Ipv4Addr);
    /// The senders of the ARP replies in the subnets of `plan` since the last call. Does not block.
    fn take_arp_reply_senders(&mut self, plan: &Plan) -> Vec<HostAddresses>;
    /// Counts a dropped packet.
    fn count_drop(&self, reason: DropReason);
}

/// The DNS forwarder's interface to the data plane.
pub trait DnsNetwork: Clone + Send + 'static {
    /// The connection that carries DNS packets between the data plane and dnsmasq.
    type Port: DnsmasqPacketPort;

    /// Whether this node is active on `interface`.
    fn is_active(&self, interface: Giid) -> bool;
    /// Opens the device `ifindex` in the calling thread's namespace, for the DNS packets of `plan`. The new port takes
    /// over the packets that wait at the `previous` one.
    fn open(
        &self,
        ifindex: u32,
        plan: watch::Receiver<Plan>,
        previous: Option<Self::Port>,
    ) -> io::Result<Self::Port>;
}

/// The connection between the data plane and dnsmasq's namespace.
pub trait DnsmasqPacketPort: Send + 'static {
    /// Forwards DNS packets in both directions until an error occurs, as `traffic` decides. Cancel safe.
    fn forward(
        &mut self,
        traffic: &mut DnsTrafficFilter,
        clock: Clock,
    ) -> impl Future<Output = io::Error> + Send;
}
