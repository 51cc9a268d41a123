//! Lookups in a router, and references to its interfaces.

use types::{Giid, Name};

use super::{Node, Router};

impl Router {
    /// The domains of the time servers, which must resolve while the clock is wrong. Debian's default is one of them.
    pub fn time_server_domains(&self) -> Vec<String> {
        let configured = self
            .time
            .servers
            .iter()
            .filter(|it| it.parse::<std::net::IpAddr>().is_err());
        configured
            .map(|it| crate::schema::dns::canonical_name(it))
            .chain(["pool.ntp.org".to_owned()])
            .collect()
    }

    /// Finds a node by name, as given in `node.toml`.
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name.as_str() == name)
    }
}

/// A network-interface of one node.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct NodeInterface {
    /// The name of the node that has the network-interface.
    pub node: Name,
    /// The name of the network-interface on that node.
    pub interface: Name,
    /// The global interface ID.
    pub giid: Giid,
}
