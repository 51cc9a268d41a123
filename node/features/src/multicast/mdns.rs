//! The actor that connects the mDNS relay to the configuration and the punt path.

use core::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;

use ::multicast::{Family, MdnsRelay};
use context::NodeContext;
use context::identity::NodeIdentity;
use context::roles::GroupRoles;
use context::running::RunningConfig;
use forwarding::{PuntHandle, PuntService, PuntedFrame, Subscription};
use runtime::actor::{Actor, Event};
use runtime::{Subsystem, watch};
use types::{DropReason, Instant, PacketSender};
use wire::Frame;

#[derive(Debug, Default)]
pub(super) struct MdnsCounters {
    /// The messages that were repeated on at least one interface.
    pub(crate) relayed_messages: AtomicU64,
    pub(crate) sent_copies: AtomicU64,
}

pub(super) fn start(ctx: &NodeContext, counters: Arc<MdnsCounters>, subsystem: &mut Subsystem) {
    let punt = ctx.data_plane.punt();
    let actor = MdnsActor {
        relay: MdnsRelay::new(ctx.data_plane.status().hosts_at_resource_limits()),
        frames: punt.subscribe_to_local_packets(PuntService::Mdns),
        topology_changes: punt.topology_changes(),
        running: ctx.running_config.clone(),
        site: ctx.identity.clone(),
        roles: ctx.roles.clone(),
        punt,
        counters,
    };
    subsystem.spawn_actor("mdns relay", ctx.clock, actor);
}

enum MdnsInput {
    Frame(PuntedFrame),
    /// The configuration or the topology has changed.
    Reconfigured,
}

struct MdnsActor {
    relay: MdnsRelay,
    frames: Subscription,
    topology_changes: watch::Receiver<()>,
    running: watch::Receiver<RunningConfig>,
    site: NodeIdentity,
    roles: GroupRoles,
    punt: PuntHandle,
    counters: Arc<MdnsCounters>,
}

impl Actor for MdnsActor {
    type Message = MdnsInput;

    async fn receive(&mut self) -> Option<MdnsInput> {
        // Cancel safe: a frame is taken only when its branch wins. A commit applies before any queued frame.
        Some(tokio::select! {
            biased;
            Ok(()) = self.running.changed() => MdnsInput::Reconfigured,
            Ok(()) = self.topology_changes.changed() => MdnsInput::Reconfigured,
            punted = self.frames.next() => MdnsInput::Frame(punted),
        })
    }

    async fn handle(&mut self, event: Event<MdnsInput>, now: Instant) {
        match event {
            Event::Message(MdnsInput::Frame(punted)) => {
                if let Err(reason) = self.receive_frame(&punted, now) {
                    self.punt.count_drop(reason);
                }
            }
            Event::Message(MdnsInput::Reconfigured) | Event::Started | Event::Deadline => {
                self.configure();
            }
        }
    }
}

impl MdnsActor {
    fn configure(&mut self) {
        let (running, topology) = (self.running.get(), self.punt.topology());
        let located = self.site.find_router_and_node(&running.valid);
        let links = located.map(|(_, node)| plan::mdns::compile(node, &topology));
        self.relay.links = links.unwrap_or_default();
        let links = self.relay.links.clone();
        self.frames.set_filter(move |it| {
            let link = (it.interface.giid, Family::of(it.ip.src));
            links.contains_key(&link).into()
        });
    }

    fn receive_frame(&mut self, punted: &PuntedFrame, now: Instant) -> Result<(), DropReason> {
        let Frame::Ip(ip) = wire::packet::parse(&punted.frame)? else {
            return Err(DropReason::Malformed);
        };
        let sender = PacketSender {
            interface: punted.interface,
            mac: ip.src_mac,
            ip: ip.src,
        };
        let (_, payload) = ip.split_l4(&punted.frame);
        if !ip.has_valid_checksum(&punted.frame) {
            return Err(DropReason::MdnsMalformed);
        }
        let is_active = |it| self.roles.is_active() && self.punt.is_active(it);
        for (interface, frame) in self.relay.relay(sender, payload, is_active, now)? {
            self.punt.send_frame(interface, &frame);
            self.counters.sent_copies.fetch_add(1, Ordering::Relaxed);
        }
        self.counters
            .relayed_messages
            .fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}
