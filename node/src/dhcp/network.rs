//! Implements the `dhcp` crate's access to the data plane and the peer.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ::dhcp::{Acknowledgement, Network, Peer, Plan, Task, Update};
use forwarding::PuntSocket;
use forwarding::io::port::Offload;
use tokio::sync::watch;
use types::{DropReason, Giid, MacAddr};

use crate::peer::rpc::{PeerClient, Request, is_heard};

/// How long an ACK waits for the peer's disk.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct DataPlane {
    pub(super) handle: forwarding::Handle,
    pub(super) peer: PeerClient,
    pub(super) plan: watch::Receiver<Arc<Plan>>,
}

impl Peer for DataPlane {
    fn is_reachable(&self) -> bool {
        self.peer
            .site
            .peer()
            .is_some_and(|it| is_heard(&self.peer.cluster, it.name.as_str()))
    }

    async fn exchange(&self, update: Update) -> Option<Acknowledgement> {
        self.peer
            .call(Request::Leases(update), PEER_TIMEOUT)
            .await
            .ok()?
    }
}

impl Network for DataPlane {
    fn active_mac(&self, interface: Giid) -> Option<MacAddr> {
        let punt = self.handle.punt();
        let mac = punt
            .topology()
            .by_giid(interface)
            .map(|it| it.plan.virtual_mac_v4.unwrap_or(it.mac));
        mac.filter(|_| punt.is_active(interface))
    }

    fn has_link(&self, interface: Giid) -> bool {
        self.handle
            .interfaces()
            .link(interface)
            .is_some_and(|it| it.oper_up)
    }

    fn send(&self, interface: Giid, frame: &[u8]) {
        self.handle.punt().send_frame(interface, frame);
    }

    fn route(&self, frame: &[u8]) {
        self.handle.punt().send_routed(frame, Offload::None);
    }

    fn count_drop(&self, reason: DropReason) {
        self.handle.punt().count_drop(reason);
    }

    fn carry_dns(&self, ifindex: u32) -> io::Result<Task> {
        Ok(Box::pin(super::dns::carry(
            PuntSocket::open(ifindex)?,
            self.handle.punt(),
            self.plan.clone(),
        )))
    }
}
