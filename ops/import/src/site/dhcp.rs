//! The DHCP server of one subnet.

use std::net::IpAddr;
use std::rc::Rc;

use crate::source::{Node, Origin};
use crate::statement::Statement;

pub(crate) const ANY_CLIENT_GETS_A_LEASE: &str = "any client gets a DHCP lease";

pub(crate) struct DhcpServer {
    pub(crate) origin: Rc<Origin>,
    /// Any address of the served subnet.
    pub(crate) subnet_address: IpAddr,
    /// The body of `host-service dhcp-server`.
    pub(crate) settings: Statement,
}

impl DhcpServer {
    pub(crate) fn new(node: &Node, subnet_address: IpAddr) -> Self {
        Self {
            origin: Rc::clone(&node.origin),
            subnet_address,
            settings: Statement::default(),
        }
    }

    pub(crate) fn add_pool(&mut self, first: &str, last: &str) -> &mut Statement {
        let pool = self.settings.add_block("address-pool", &[first]);
        pool.set("end-address", last);
        pool
    }

    /// Adds a reservation from the children `address` and `mac` of `host`; `None` if it has no address.
    pub(crate) fn add_reservation(
        &mut self,
        host: &Node,
        (address, mac): (&str, &str),
        name: &str,
    ) -> Option<&mut Statement> {
        let block = self
            .settings
            .add_block("static-assignment", &[host.value(address)?]);
        host.copy(block, &[(mac, "link-layer-address")]);
        if let Some(label) = name.split('.').next().filter(|it| !it.is_empty()) {
            block.set(
                "host-name",
                label
                    .replace(|c: char| !c.is_ascii_alphanumeric(), "-")
                    .trim_matches('-'),
            );
        }
        Some(block)
    }
}
