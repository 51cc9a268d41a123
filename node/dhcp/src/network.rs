//! The services' access to the data plane.

use std::io;
use std::net::Ipv4Addr;
use std::pin::Pin;

use types::{DropReason, Giid, MacAddr};
use wire::arp::Station;

use crate::resolvers::DnsTraffic;
use crate::store::Peer;

/// A task that runs until it is dropped.
pub type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The data plane, as the services use it.
pub trait Network: Peer {
    /// The source MAC address on `interface`, while this node is active on it.
    fn active_mac(&self, interface: Giid) -> Option<MacAddr>;
    /// Whether `interface` has a carrier.
    fn has_link(&self, interface: Giid) -> bool;
    /// Sends a frame as it is.
    fn send(&self, interface: Giid, frame: &[u8]);
    /// Routes the IP packet in a frame.
    fn route(&self, frame: &[u8]);
    /// Sends an ARP probe for `address`.
    fn probe(&self, interface: Giid, address: Ipv4Addr);
    /// The senders of the ARP replies in the served subnets since the last call. Does not block.
    fn probe_replies(&self) -> Vec<Station>;
    /// Counts a dropped packet.
    fn count_drop(&self, reason: DropReason);
    /// Opens the device `ifindex` in the calling thread's namespace, and returns a task that
    /// carries DNS packets between it and the data plane.
    fn carry_dns(&self, ifindex: u32, traffic: DnsTraffic) -> io::Result<Task>;
}
