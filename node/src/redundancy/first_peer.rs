//! Opens the default HA links when a peer joins a node that has started without any.

use context::NodeContext;
use plan::redundancy::{fabric_links, heartbeat_links};
use runtime::actor::{Actor, Event};
use types::Instant;

pub(crate) struct DefaultHaLinks {
    pub(crate) node: NodeContext,
    pub(crate) are_open: bool,
}

impl Actor for DefaultHaLinks {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        if self.are_open {
            std::future::pending::<()>().await;
        }
        self.node.identity.wait_for_peer_change(None).await;
        Some(())
    }

    async fn handle(&mut self, _: Event<()>, _: Instant) {
        let node = &self.node;
        self.are_open = node.identity.peer().is_some();
        let links = plan::cluster::default_ha_links(
            &node.identity.node,
            node.cluster.control.watch_members().get().members(),
        );
        for role in node.roles.iter() {
            role.vrrp_handle
                .add_ha_links(heartbeat_links(&links, role.id));
        }
        if let Err(error) = node.data_plane.fabric().add_links(&fabric_links(&links)) {
            tracing::warn!(%error, "cannot start the fabric; neither node can use the other's links");
        }
    }
}
