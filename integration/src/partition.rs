//! Partitions the nodes while all carriers stay up.

use anyhow::Result;
use lab::link::{LinkFault, SwitchPort};
use lab::topology::Side;

use crate::Pair;

/// A data network to which both nodes are connected.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum DataNetwork {
    /// The LAN, with the client.
    Lan,
    /// The WAN, with the server.
    Wan,
}

impl Pair {
    /// Cuts a node's HA links, and silently drops its frames on the networks in `from`.
    pub fn partition(&self, side: Side, from: &[DataNetwork]) -> Result<()> {
        for network in from {
            let port = self.port(side, *network);
            self.network.cut(side, port, LinkFault::SilentDrop)?;
        }
        Ok(self.network.cut_ha(side)?)
    }

    /// Restores a node's HA links and its frames on the data networks in `with`, after a partition.
    pub fn heal_partition(&self, side: Side, with: &[DataNetwork]) -> Result<()> {
        for network in with {
            self.network.restore(side, self.port(side, *network))?;
        }
        Ok(self.network.restore_ha(side)?)
    }

    fn port(&self, side: Side, network: DataNetwork) -> &SwitchPort {
        let node = self.network.node(side);
        match network {
            DataNetwork::Lan => &node.lan,
            DataNetwork::Wan => &node.wan,
        }
    }
}
