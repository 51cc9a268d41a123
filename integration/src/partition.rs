//! Partitions the nodes while all carriers stay up.

use anyhow::Result;
use lab::link::{LinkFault, SwitchPort};
use lab::topology::Side;

use crate::Pair;

/// A data network to which both nodes are connected.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LanOrWan {
    /// The LAN, with the client.
    Lan,
    /// The WAN, with the server.
    Wan,
}

impl Pair {
    /// Cuts a node's HA links, and silently drops its frames on the networks in `from`.
    pub fn partition(&self, side: Side, from: &[LanOrWan]) -> Result<()> {
        for network in from {
            let port = self.switch_port_of(side, *network);
            self.network.cut(side, port, LinkFault::SilentDrop)?;
        }
        Ok(self.network.cut_ha_links(side)?)
    }

    /// Restores a node's HA links and its frames on the data networks in `with`, after a partition.
    pub fn heal_partition(&self, side: Side, with: &[LanOrWan]) -> Result<()> {
        for network in with {
            self.network
                .restore(side, self.switch_port_of(side, *network))?;
        }
        Ok(self.network.restore_ha_links(side)?)
    }

    fn switch_port_of(&self, side: Side, network: LanOrWan) -> &SwitchPort {
        let node = self.network.node(side);
        match network {
            LanOrWan::Lan => &node.lan,
            LanOrWan::Wan => &node.wan,
        }
    }
}
