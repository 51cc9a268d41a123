//! Control interface of the fabric.

use core::sync::atomic::Ordering;
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use runtime::Subsystem;
use types::{Giid, Instant};

use crate::control::context::Context;
use crate::control::fabric_agent::FabricAgent;
use crate::fabric::FabricPlan;

/// Starts the fabric and notifies it of link and role changes.
#[derive(Clone, Copy)]
pub struct FabricHandle<'a>(pub(super) &'a Arc<Context>);

impl FabricHandle<'_> {
    /// From now on this node and the other one use each other's links where they have to. Called once.
    pub fn join(self, plan: &FabricPlan, subsystem: &mut Subsystem) -> io::Result<()> {
        self.0
            .shared
            .fabric
            .connect(plan, self.0.factory.clock.now())?;
        let agent = FabricAgent::new(Arc::clone(self.0), plan.links.len());
        subsystem.spawn_thread("fabric", move |shutdown| agent.run(&shutdown))
    }

    /// When the fabric was last known to carry both ways, or else was joined. With one redundancy group the nodes are silent
    /// unless a link is lent, and this says nothing.
    pub fn worked_at(self) -> Instant {
        let channel = self.0.shared.fabric.channel.get();
        let nanos = channel.map_or(0, |channel| channel.worked_at.load(Ordering::Relaxed));
        Instant::from_nanos(nanos)
    }

    /// Nothing passes to these addresses of the other node while others are reached: frames need not find that out.
    pub fn set_dead_links(self, ends: &BTreeSet<IpAddr>) {
        let channel = self.0.shared.fabric.channel.get();
        for link in channel.iter().flat_map(|channel| &channel.links) {
            let is_dead = ends.contains(&link.remote.ip());
            link.is_dead.store(is_dead, Ordering::Relaxed);
        }
        self.recheck_links();
    }

    /// The other node has the role on these interfaces, and is not heard there: what this one has to send there goes by that
    /// one's link, from the fabric's next look on.
    pub fn set_peer_unheard(self, interfaces: Vec<Giid>) {
        *self.0.shared.fabric.deaf.lock() = interfaces;
    }

    /// Names the interfaces that pass no traffic although they have a carrier. The fabric treats their links as down.
    pub fn set_isolated(self, interfaces: Vec<Giid>) {
        *self.0.shared.fabric.isolated.lock() = interfaces;
    }

    /// What the other node sends by these interfaces is known to arrive, though it stands by there: sessions that leave by
    /// them may be offered to it.
    pub fn set_peer_verified(self, interfaces: Vec<Giid>) {
        *self.0.shared.reached_from_there.lock() = interfaces;
    }

    /// Tells hosts beyond borrowed links again where the virtual addresses are.
    pub fn announce(self) {
        if let Some(channel) = self.0.shared.fabric.channel.get() {
            channel.is_contested.store(true, Ordering::Release);
        }
        self.recheck_links();
    }

    /// A link or the role has changed: whoever looks after the fabric need not wait for its next look.
    pub fn recheck_links(self) {
        if let Some(channel) = self.0.shared.fabric.channel.get() {
            channel.is_news.store(true, Ordering::Release);
            channel.agent.wake();
        }
    }
}
