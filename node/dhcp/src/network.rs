//! The actors' access to the data plane and the running configuration.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use runtime::watch;
use types::{DropReason, Giid, MacAddr};
use wire::arp::Station;

use crate::plan::Plan;
use crate::resolvers::DnsTraffic;

/// An event from the rest of the node.
pub enum Input {
    /// A frame for UDP port 67 or 68 has arrived on an interface.
    Frame(Giid, Vec<u8>),
    /// The running configuration has changed.
    Configuration,
    /// A role or a link may have changed.
    Interfaces,
}

/// The node, as the DHCP actor uses it.
pub trait Network: Send + 'static {
    /// Waits for the next event. Cancel safe.
    fn next(&mut self) -> impl Future<Output = Input> + Send;
    /// Compiles the running configuration with [`Plan::new`], and subscribes to the frames of that plan.
    fn replan(&mut self, last_resolvers: &[IpAddr]) -> Arc<Plan>;
    /// The source MAC address on `interface`, while this node is active on it.
    fn active_mac(&self, interface: Giid) -> Option<MacAddr>;
    /// Whether `interface` has a carrier.
    fn has_link(&self, interface: Giid) -> bool;
    /// Sends a frame as it is.
    fn send(&self, interface: Giid, frame: &[u8]);
    /// Routes the IP packet in a frame.
    fn route(&self, frame: &[u8]);
    /// Sends an ARP probe for `address`.
    fn probe(&mut self, interface: Giid, address: Ipv4Addr);
    /// The senders of the ARP replies in the subnets of `plan` since the last call. Does not block.
    fn probe_replies(&self, plan: &Plan) -> Vec<Station>;
    /// Counts a dropped packet.
    fn count_drop(&self, reason: DropReason);
}

/// The data plane, as the DNS forwarder uses it.
pub trait DnsNetwork: Clone + Send + 'static {
    /// The result of [`DnsNetwork::open`].
    type Port: DnsPort;

    /// Whether this node is active on `interface`.
    fn is_active(&self, interface: Giid) -> bool;
    /// Opens the device `ifindex` in the calling thread's namespace, for the DNS packets of `plan`.
    fn open(&self, ifindex: u32, plan: watch::Receiver<Plan>) -> io::Result<Self::Port>;
}

/// The connection between the data plane and dnsmasq's namespace.
pub trait DnsPort: Send + 'static {
    /// Carries packets in both directions until an error, and shows them to `traffic`. Cancel safe.
    fn carry(&mut self, traffic: &mut DnsTraffic) -> impl Future<Output = io::Error> + Send;
}
