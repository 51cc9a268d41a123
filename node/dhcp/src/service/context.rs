//! The state that the tasks share.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use runtime::{Clock, watch};
use types::{DropReason, Giid, MacAddr};

use crate::datagram::Outgoing;
use crate::network::Network;
use crate::plan::Plan;
use crate::status::{Counters, Status};
use crate::store::Store;
use crate::time::Now;

pub(super) const TICK: Duration = Duration::from_secs(1);

pub(super) struct Context<N> {
    pub(super) network: Arc<N>,
    pub(super) plan: watch::Receiver<Plan>,
    pub(super) clock: Clock,
    pub(super) store: Store,
    pub(super) program: PathBuf,
    pub(super) status: watch::Sender<Status>,
    pub(super) last_resolvers: watch::Sender<Vec<IpAddr>>,
}

impl<N: Network> Context<N> {
    pub(super) fn plan(&self) -> Arc<Plan> {
        self.plan.get()
    }

    pub(super) fn now(&self) -> Now {
        Now::read(self.clock)
    }

    /// The source MAC address on `interface`, while this node is active and has a carrier there.
    pub(super) fn serving_mac(&self, interface: Giid) -> Option<MacAddr> {
        self.network
            .active_mac(interface)
            .filter(|_| self.network.has_link(interface))
    }

    /// Waits for a second, or until `known` is replaced. Cancel safe.
    pub(super) async fn tick(&self, known: &Arc<Plan>) {
        let mut plans = self.plan.clone();
        tokio::select! {
            true = async { plans.wait_for(|plan| !std::ptr::eq(plan, Arc::as_ptr(known))).await.is_ok() } => {}
            () = tokio::time::sleep(TICK) => {}
        }
    }

    /// Sends a message, if this node is still active on `interface`.
    pub(super) fn send(&self, interface: Giid, outgoing: &Outgoing) {
        let Some(frame) = self
            .network
            .active_mac(interface)
            .and_then(|mac| outgoing.frame(mac))
        else {
            return self.network.count_drop(DropReason::Standby);
        };
        self.network.send(interface, &frame);
        self.count(interface, |it| it.sent += 1);
    }

    pub(super) fn count(&self, interface: Giid, add: impl FnOnce(&mut Counters)) {
        self.status
            .send_modify(|status| add(status.counters.entry(interface).or_default()));
    }
}
