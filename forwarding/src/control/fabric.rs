//! Control interface of the fabric.

use core::sync::atomic::Ordering;
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use runtime::Subsystem;
use types::{Giid, Instant};

use crate::control::context::DataPlaneContext;
use crate::control::fabric_agent::FabricThread;
use crate::fabric::{FabricLink, FabricPlan};

/// Starts the fabric, which relays frames between the two nodes over the HA links, and notifies it of link and role
/// changes.
#[derive(Clone, Copy)]
pub struct FabricHandle<'a>(pub(super) &'a Arc<DataPlaneContext>);

impl FabricHandle<'_> {
    /// Connects the fabric and starts its thread, so that the nodes can use each other's links. Call it once.
    pub fn start(self, plan: &FabricPlan, subsystem: &mut Subsystem) -> io::Result<()> {
        let now = self.0.factory.clock.now();
        self.0.shared.fabric.connect(plan, now)?;
        let agent = FabricThread::new(Arc::clone(self.0));
        subsystem.spawn_thread("fabric", move |shutdown| agent.run(&shutdown))
    }

    /// Gives a fabric that has started without HA links its first ones.
    pub fn add_links(self, links: &[FabricLink]) -> io::Result<()> {
        let channel = self.0.shared.fabric.peer_channel.get();
        channel.map_or(Ok(()), |it| it.add_links(links))?;
        self.recheck_links();
        Ok(())
    }

    /// When the fabric was last known to work in both directions, or else when it was started. Meaningless with a
    /// single redundancy group, where the fabric is idle unless one node uses the other's link.
    pub fn last_bidirectional_contact_at(self) -> Instant {
        let channel = self.0.shared.fabric.peer_channel.get();
        let nanos = channel.map_or(0, |channel| {
            channel.last_two_way_contact_at_ns.load(Ordering::Relaxed)
        });
        Instant::from_nanos(nanos)
    }

    /// Marks the HA links to the peer addresses `ends` as dead, so that the fabric avoids them without first losing
    /// frames.
    pub fn set_dead_ha_links(self, ends: &BTreeSet<IpAddr>) {
        let channel = self.0.shared.fabric.peer_channel.get();
        for link in channel.iter().flat_map(|channel| channel.links()) {
            let is_dead = ends.contains(&link.remote.ip());
            link.is_dead.store(is_dead, Ordering::Relaxed);
        }
        self.recheck_links();
    }

    /// Sets the interfaces on which the active peer's advertisements do not arrive. From the next poll on, this node
    /// sends on them through the peer's link.
    pub fn set_interfaces_missing_peer_vrrp(self, interfaces: Vec<Giid>) {
        *self.0.shared.fabric.interfaces_missing_peer_vrrp.lock() = interfaces;
    }

    /// Sets the interfaces that pass no traffic although they have a carrier. The fabric treats their links as down.
    pub fn set_interfaces_up_without_traffic(self, interfaces: Vec<Giid>) {
        *self.0.shared.fabric.interfaces_up_without_traffic.lock() = interfaces;
    }

    /// Sets the interfaces on which the standby peer's link is known to work. Sessions that leave by them may be
    /// offered to the peer.
    pub fn set_interfaces_working_on_peer(self, interfaces: Vec<Giid>) {
        *self.0.shared.interfaces_verified_on_standby.lock() = interfaces;
    }

    /// Announces the virtual addresses again on the interfaces that use the peer's link.
    pub fn reannounce_addresses(self) {
        if let Some(channel) = self.0.shared.fabric.peer_channel.get() {
            channel
                .must_reannounce_addresses
                .store(true, Ordering::Release);
        }
        self.recheck_links();
    }

    /// Wakes the fabric thread, the shaper and the session processors after a link or role change.
    pub fn recheck_links(self) {
        self.0.wake_workers();
        self.0.shaper.wake();
        if let Some(channel) = self.0.shared.fabric.peer_channel.get() {
            channel.needs_recheck.store(true, Ordering::Release);
            channel.fabric_thread_waker.wake();
        }
    }
}
