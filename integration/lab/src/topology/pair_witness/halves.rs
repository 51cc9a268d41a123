//! Partitions the LAN switch, with one host on each side.

use std::net::{Ipv4Addr, UdpSocket};

use super::{LAN_GATEWAY, PairWitness, SERVER, Side, net};
use crate::host::{Change, Host, HostError};
use crate::link::Plug;

/// The host on the half that the client is not on.
pub const BEYOND: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 200);
const HALF: &str = "half";
/// Where nobody has to listen (RFC 863).
const DISCARD: u16 = 9;

impl PairWitness {
    /// The client stays with one node, and the host [`BEYOND`] is with the one on `side`, to which it makes itself known.
    /// [`PairWitness::restore`] of that node's port ends it.
    pub fn split_lan(&self, side: Side) -> Result<&Host, HostError> {
        let host = if let Some(host) = self.beyond.get() {
            host
        } else {
            let host = self.other_half()?;
            self.beyond.get_or_init(|| host)
        };
        self.switch.replug(&self.node(side).lan, HALF)?;
        // The first time it has to ask for the node's address, and that is what counts.
        let _or_unheard =
            host.run(|| UdpSocket::bind((BEYOND, 0))?.send_to(&[], (side.lan(), DISCARD)))?;
        Ok(host)
    }

    fn other_half(&self) -> Result<Host, HostError> {
        let host = Host::new("beyond")?;
        self.switch.bridge(HALF)?;
        self.switch.connect(&host, Plug::new(HALF, "lan0"))?;
        let gateway = Change::Route {
            to: net(SERVER, 24).trunc(),
            via: LAN_GATEWAY.into(),
        };
        host.apply(&[Change::Address("lan0", net(BEYOND, 24)), gateway])?;
        Ok(host)
    }
}
