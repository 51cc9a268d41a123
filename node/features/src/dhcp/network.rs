//! Implements the DHCP actor's access to the running configuration and the data plane.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ::dhcp::{Input, Network, Plan};
use context::NodeContext;
use forwarding::io::port::Offload;
use forwarding::{PuntService, Subscription};
use runtime::watch;
use types::{DropReason, Giid, MacAddr};
use wire::arp::HostAddresses;

use super::arp::ArpReplies;
use super::resolver_order::sort_leased_resolvers;
use crate::routing::RoutingSnapshot;

pub(super) struct DhcpDataPlane {
    pub(super) node: NodeContext,
    pub(super) role_changes: watch::Receiver<()>,
    pub(super) routing: watch::Receiver<RoutingSnapshot>,
    pub(super) server_frames: Subscription,
    /// The punted frames for DHCP clients. They have their own queue, so that a flood of requests cannot displace them.
    pub(super) client_frames: Subscription,
    /// The replies to the server's ARP probes, from the first probe on.
    pub(super) server_arp_replies: Option<ArpReplies>,
    /// The ARP replies while a client probes an address.
    pub(super) client_arp_replies: Option<ArpReplies>,
}

impl Network for DhcpDataPlane {
    async fn next_input(&mut self) -> Input {
        // Cancel safe: a frame is taken only when its branch wins.
        tokio::select! {
            punted = self.server_frames.next() => Input::Frame(punted.interface, punted.frame),
            punted = self.client_frames.next() => Input::Frame(punted.interface, punted.frame),
            Ok(()) = self.node.running_config.changed() => Input::ConfigChanged,
            Ok(()) = self.role_changes.changed() => Input::InterfacesChanged,
        }
    }

    fn try_next_request(&mut self) -> Option<(Giid, Vec<u8>)> {
        let punted = self.server_frames.try_next()?;
        Some((punted.interface, punted.frame))
    }

    fn rebuild_plan(&mut self, last_resolvers: &[IpAddr]) -> Arc<Plan> {
        let running = self.node.running_config.get();
        let located = self.node.identity.find_router_and_node(&running.valid);
        let topology = self.node.data_plane.punt().topology();
        let plan = located.map(|(router, node)| {
            let mut plan = Plan::new(router, node, last_resolvers);
            sort_leased_resolvers(&mut plan, node, &topology.plan);
            for list in &router.dns.block_lists {
                let domains = running
                    .fetched_addresses
                    .get(&plan::fetched::block_list_key(list.name.as_str()));
                plan.downloaded_domains
                    .extend(domains.map(|it| (list.name.clone(), Arc::clone(it))));
            }
            for giid in plan.clients.keys() {
                let rules = topology.plan.policy.nat().interface(*giid);
                let conflicts = rules.map(|it| (*giid, it.dhcp_provider_conflicts.clone()));
                plan.nat_address_conflicts.extend(conflicts);
            }
            plan
        });
        let plan = Arc::new(plan.unwrap_or_default());
        set_dhcp_punt_filters(&self.server_frames, &self.client_frames, &plan);
        plan
    }

    fn source_mac_if_active(&self, interface: Giid) -> Option<MacAddr> {
        let punt = self.node.data_plane.punt();
        let topology = punt.topology();
        let found = topology.by_giid(interface)?;
        let mac = found.plan.virtual_mac_v4.unwrap_or(found.mac);
        punt.is_active(interface).then_some(mac)
    }

    fn has_link(&self, interface: Giid) -> bool {
        self.node.has_link(interface)
    }

    fn send(&self, interface: Giid, frame: &[u8]) {
        self.node.data_plane.punt().send_frame(interface, frame);
    }

    fn send_via_routing_table(&self, frame: &[u8]) {
        self.node
            .data_plane
            .punt()
            .route_and_send(frame, Offload::None);
    }

    fn send_arp_probe(&mut self, interface: Giid, address: Ipv4Addr) {
        let punt = self.node.data_plane.punt();
        self.server_arp_replies
            .get_or_insert_with(|| ArpReplies::subscribe(&punt, PuntService::DhcpServerProbes));
        // The peer relays only frames for the virtual MAC address.
        if let Some(mac) = self.source_mac_if_active(interface) {
            // A probe has no sender address, so it changes no ARP cache (RFC 5227 §2.1.1).
            let ip = Ipv4Addr::UNSPECIFIED;
            let mut frame = Vec::new();
            wire::build::arp_request(&mut frame, HostAddresses { mac, ip }, address);
            self.send(interface, &frame);
        }
    }

    fn take_arp_reply_senders(&mut self, plan: &Plan) -> Vec<HostAddresses> {
        let in_served_subnet = |(interface, sender): (Giid, HostAddresses)| {
            let server = plan.servers.get(&interface)?;
            server.address.contains(&sender.ip).then_some(sender)
        };
        let replies = self
            .server_arp_replies
            .iter_mut()
            .flat_map(ArpReplies::read);
        replies.filter_map(in_served_subnet).collect()
    }

    fn count_drop(&self, reason: DropReason) {
        self.node.data_plane.punt().count_drop(reason);
    }
}

fn set_dhcp_punt_filters(server: &Subscription, client: &Subscription, current: &Arc<Plan>) {
    let plan = Arc::clone(current);
    server.set_filter(move |packet| {
        let (giid, ip) = (packet.interface.giid, packet.ip);
        let is_request = packet.is_node_active_on_ingress
            && (plan.servers.contains_key(&giid) || plan.relays.contains_key(&giid));
        let is_reply = || {
            plan.relays
                .values()
                .any(|it| it.address == ip.dst && it.servers.iter().any(|server| *server == ip.src))
        };
        (packet.is_local && (is_request || is_reply())).into()
    });
    let plan = Arc::clone(current);
    client.set_filter(move |packet| {
        let is_unbound = || packet.interface.addresses.iter().all(|it| it.ip.is_ipv6());
        (packet.is_node_active_on_ingress
            && plan.clients.contains_key(&packet.interface.giid)
            && (packet.is_local || is_unbound()))
        .into()
    });
}
