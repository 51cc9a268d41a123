//! Removes entries from the neighbour cache.

use std::net::IpAddr;

use tokio::sync::oneshot;
use types::Giid;

use crate::control::context::DataPlaneContext;
use crate::model::error::Stopped;
use crate::worker::neighbor_actor::NeighborMessage;

/// Changes the neighbour cache.
#[derive(Clone, Copy)]
pub struct NeighborsHandle<'a>(pub(super) &'a DataPlaneContext);

impl NeighborsHandle<'_> {
    /// Removes the neighbour entries that match `interface` and `ip`, and returns their number. The next packet
    /// resolves its neighbour again.
    pub async fn clear(
        self,
        interface: Option<Giid>,
        ip: Option<IpAddr>,
    ) -> Result<usize, Stopped> {
        let (reply, cleared) = oneshot::channel();
        let message = NeighborMessage::Clear(interface, ip, reply);
        self.0.neighbors.send(message).await.map_err(|_| Stopped)?;
        cleared.await.map_err(|_| Stopped)
    }
}
