//! Partitions the LAN switch, with one host on each side.

use std::net::{Ipv4Addr, UdpSocket};

use super::{LAN_GATEWAY, PairNetwork, SERVER, Side, ip_prefix};
use crate::host::{Host, HostError};
use crate::site::HostSpec;

/// The address of the host on the half of a split LAN that does not have the client.
pub const SPLIT_LAN_HOST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 200);
const SPLIT_BRIDGE: &str = "half";
/// The port of the discard protocol (RFC 863).
const DISCARD_PORT: u16 = 9;

impl PairNetwork {
    /// Splits the LAN: the node on `side` moves to a second bridge with the host [`SPLIT_LAN_HOST`], which sends it a
    /// packet. The client stays with the other node. [`PairNetwork::restore`] on the moved port ends the split.
    pub fn split_lan(&self, side: Side) -> Result<&Host, HostError> {
        let host = if let Some(host) = self.split_lan_host.get() {
            host
        } else {
            let host = self.create_split_lan_host()?;
            self.split_lan_host.get_or_init(|| host)
        };
        self.switch
            .move_to_bridge(&self.node(side).lan, SPLIT_BRIDGE)?;
        // The first datagram triggers an ARP request, from which the node learns of the host.
        let _best_effort = host.run(|| {
            UdpSocket::bind((SPLIT_LAN_HOST, 0))?.send_to(&[], (side.lan_address(), DISCARD_PORT))
        })?;
        Ok(host)
    }

    fn create_split_lan_host(&self) -> Result<Host, HostError> {
        HostSpec::new("beyond")
            .port(SPLIT_BRIDGE, "lan0")
            .address(ip_prefix(SPLIT_LAN_HOST, 24))
            .route(ip_prefix(SERVER, 24), LAN_GATEWAY)
            .build_on(&self.switch)
    }
}
