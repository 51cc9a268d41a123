//! Repeats UDP broadcasts in other networks. It keeps no state.
//!
//! Both nodes receive a broadcast. Each copies it to the interfaces that it is active on, so the relay also works between
//! redundancy groups that are on different nodes.
//!
//! A copy keeps its sender's address, and only senders in the ingress subnet are relayed. No copy can therefore loop.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use config::valid::BroadcastRelay;
use context::{Feature, NodeContext, Setup};
use forwarding::{InterfacePlan, PuntHandle, PuntService, PuntedFrame, Subscription};
use runtime::actor::{Actor, Event};
use types::{DropReason, Instant, MacAddr};
use wire::{Frame, IpPacket, Payload};

const IP_AND_UDP_HEADER_BYTES: usize = 28;

#[derive(Clone)]
pub struct BroadcastRelays;

impl Feature for BroadcastRelays {}

impl BroadcastRelays {
    pub(crate) fn start(setup: &mut Setup<'_>) -> Self {
        let punt = setup.node.data_plane.punt();
        let frames = punt.subscribe_to_local_packets(PuntService::BroadcastRelay);
        setup.spawn(
            "broadcast relay",
            RelayActor {
                node: setup.node.clone(),
                punt,
                frames,
                relays: Arc::default(),
            },
        );
        Self
    }
}

struct RelayActor {
    node: NodeContext,
    punt: PuntHandle,
    frames: Subscription,
    relays: Arc<[BroadcastRelay]>,
}

fn ipv4_subnets(interface: &InterfacePlan) -> impl Iterator<Item = ipnet::IpNet> {
    interface
        .addresses
        .iter()
        .filter(|it| it.ip.is_ipv4())
        .filter_map(types::InterfaceAddress::subnet)
}

/// Whether `relay` repeats the packet `ip` from `ingress`.
fn repeats(relay: &BroadcastRelay, ingress: &InterfacePlan, ip: &IpPacket) -> bool {
    let (Payload::Udp { dst_port, .. }, IpAddr::V4(destination), None) =
        (ip.payload, ip.dst, ip.fragment)
    else {
        return false;
    };
    let is_for_all = destination.is_broadcast() || relay.groups.contains(&destination);
    relay.ports.contains(&dst_port)
        && relay.interfaces.contains(&ingress.name)
        && ipv4_subnets(ingress)
            .any(|it| it.contains(&ip.src) && (is_for_all || it.broadcast() == ip.dst))
}

impl Actor for RelayActor {
    /// A frame, or `None` after a commit.
    type Message = Option<PuntedFrame>;

    async fn receive(&mut self) -> Option<Self::Message> {
        // Cancel safe: a frame is taken only when its branch wins.
        tokio::select! {
            biased;
            changed = self.node.running_config.changed() => changed.ok().map(|()| None),
            frame = self.frames.next() => Some(Some(frame)),
        }
    }

    async fn handle(&mut self, event: Event<Self::Message>, _: Instant) {
        if let Event::Message(Some(punted)) = event {
            return self
                .repeat(&punted)
                .unwrap_or_else(|reason| self.punt.count_drop(reason));
        }
        let valid = self.node.valid_config();
        self.relays = valid
            .router(&self.node.identity.router)
            .map_or_default(|it| it.broadcast_relays.as_slice().into());
        let relays = Arc::clone(&self.relays);
        self.frames.set_filter(move |packet| {
            relays
                .iter()
                .any(|it| repeats(it, packet.interface, packet.ip))
                .into()
        });
    }
}

impl RelayActor {
    /// Whether this node sends the copy on `egress`. If each node has that interface for itself, the ingress decides.
    fn is_sender(&self, ingress: &InterfacePlan, egress: &InterfacePlan) -> bool {
        let deciding = if egress.shared { egress } else { ingress };
        self.punt.is_active(deciding.giid)
    }

    fn repeat(&self, punted: &PuntedFrame) -> Result<(), DropReason> {
        let topology = self.punt.topology();
        let Frame::Ip(ip) = wire::packet::parse(&punted.frame)? else {
            return Err(DropReason::Malformed);
        };
        let (
            Payload::Udp {
                src_port, dst_port, ..
            },
            IpAddr::V4(source),
            IpAddr::V4(destination),
            true,
        ) = (
            ip.payload,
            ip.src,
            ip.dst,
            ip.has_valid_checksum(&punted.frame),
        )
        else {
            return Err(DropReason::Malformed);
        };
        let ingress = &topology
            .by_giid(punted.interface)
            .ok_or(DropReason::NoRoute)?
            .plan;
        let (_, payload) = ip.split_l4(&punted.frame);
        let relays = self.relays.iter().filter(|it| repeats(it, ingress, &ip));
        let names: BTreeSet<_> = relays
            .flat_map(|it| &it.interfaces)
            .filter(|it| **it != ingress.name)
            .collect();
        let mut frame = Vec::new();
        for egress in topology
            .interfaces
            .iter()
            .filter(|it| names.contains(&it.plan.name) && self.is_sender(ingress, &it.plan))
        {
            let (mac, address) = destination_on(&egress.plan, destination);
            let from = (
                egress.source_mac_for_forwarding(ip.src),
                SocketAddrV4::new(source, src_port),
            );
            if payload.len() + IP_AND_UDP_HEADER_BYTES > egress.plan.mtu.into() {
                self.punt.count_drop(DropReason::TooBig);
            } else if wire::build::udp_v4(
                &mut frame,
                from,
                (mac, SocketAddrV4::new(address, dst_port)),
                payload,
            )
            .is_some()
            {
                self.punt.send_frame(egress.plan.giid, &frame);
            }
        }
        Ok(())
    }
}

/// The addresses with which a packet for `destination` is repeated on `egress`.
fn destination_on(
    egress: &forwarding::InterfacePlan,
    destination: Ipv4Addr,
) -> (MacAddr, Ipv4Addr) {
    match ipv4_subnets(egress).next().map(|it| it.broadcast()) {
        _ if destination.is_multicast() => (MacAddr::multicast_v4(destination), destination),
        Some(IpAddr::V4(own)) if !destination.is_broadcast() => (MacAddr::BROADCAST, own),
        Some(_) | None => (MacAddr::BROADCAST, Ipv4Addr::BROADCAST),
    }
}
