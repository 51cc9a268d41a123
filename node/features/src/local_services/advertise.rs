//! Sends router advertisements, and answers solicitations.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use config::valid::Node;
use context::inputs::WatchedInputs;
use forwarding::{Advertiser, PrefixLease, PuntService, PuntedFrame, Subscription};
use plan::router_advertisements::Ipv6Exits;
use runtime::actor::{Actor, Event};
use runtime::watch;
use types::{Giid, Instant};
use wire::Frame;
use wire::ndp::HostAddresses;
use wire::packet::parse;

use super::inputs::LocalServicesContext;
use super::ipv6_uplink::Ipv6UplinkMonitor;
use crate::routing::RoutingSnapshot;

pub(super) enum AdvertiserMessage {
    PlanChanged,
    RoleChanged,
    RoutingChanged,
    Solicitation(PuntedFrame),
}

pub(super) struct RouterAdvertActor {
    context: LocalServicesContext,
    plan_changes: WatchedInputs,
    role_changes: watch::Receiver<()>,
    routing: watch::Receiver<RoutingSnapshot>,
    uplink: Ipv6UplinkMonitor,
    solicitations: Subscription,
    by_interface: BTreeMap<Giid, Advertiser>,
    deadline: Option<Instant>,
}

impl Actor for RouterAdvertActor {
    type Message = AdvertiserMessage;

    async fn receive(&mut self) -> Option<AdvertiserMessage> {
        // Cancel safe: no branch consumes input until it completes.
        Some(tokio::select! {
            _ = self.plan_changes.changed() => AdvertiserMessage::PlanChanged,
            Ok(()) = self.role_changes.changed(), if !self.by_interface.is_empty() => AdvertiserMessage::RoleChanged,
            Ok(()) = self.routing.changed(), if !self.uplink.exits.gateways.is_empty() => AdvertiserMessage::RoutingChanged,
            punted = self.solicitations.next() => AdvertiserMessage::Solicitation(punted),
        })
    }

    fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    async fn handle(&mut self, event: Event<AdvertiserMessage>, now: Instant) {
        match event {
            Event::Started | Event::Message(AdvertiserMessage::PlanChanged) => self.configure(now),
            Event::Message(AdvertiserMessage::Solicitation(first)) => {
                self.handle_solicitation(&first, now);
                while let Some(punted) = self.solicitations.try_next() {
                    self.handle_solicitation(&punted, now);
                }
            }
            Event::Message(AdvertiserMessage::RoleChanged | AdvertiserMessage::RoutingChanged)
            | Event::Deadline => {}
        }
        if self.update_uplink_state(now) {
            self.configure(now);
        }
        self.by_interface.retain(|_, it| !it.has_stopped(now));
        let LocalServicesContext { punt, roles, .. } = &self.context;
        let advertisers = self.by_interface.iter_mut();
        let deadlines = advertisers.filter_map(|(&giid, advertiser)| {
            // The standby does not forward on its unshared interfaces either.
            let is_active = punt.is_active(giid) && roles.is_active();
            advertiser.poll(is_active, now, |frame| punt.send_frame(giid, frame));
            advertiser.next_deadline(is_active)
        });
        self.deadline = deadlines.chain(self.uplink.next_deadline(now)).min();
    }
}

impl RouterAdvertActor {
    pub(super) fn new(
        context: LocalServicesContext,
        routing: watch::Receiver<RoutingSnapshot>,
    ) -> Self {
        Self {
            plan_changes: context
                .config_and_topology_changes()
                .with(context.prefix_lifetimes.clone()),
            routing,
            uplink: Ipv6UplinkMonitor::default(),
            role_changes: context.roles.subscribe_to_changes(),
            solicitations: context
                .punt
                .subscribe_to_local_packets(PuntService::RouterDiscovery),
            by_interface: BTreeMap::new(),
            deadline: None,
            context,
        }
    }

    fn configure(&mut self, now: Instant) {
        let (site, running) = (&self.context.site, self.context.running.get());
        let Ok((router, node)) = site.find_router_and_node(&running.valid) else {
            return;
        };
        let has_delegation =
            plan::network_interfaces(node).any(|it| !it.delegated_subnets.is_empty());
        self.uplink.exits = if has_delegation {
            Ipv6Exits::of(running.valid.authority(), router, node)
        } else {
            Ipv6Exits::default()
        };
        self.update_uplink_state(now);
        let topology = self.context.punt.topology();
        let mut plans =
            plan::router_advertisements::compile(router, node, &topology, self.uplink.is_up());
        let enabled: BTreeSet<Giid> = plans.keys().copied().collect();
        self.solicitations.set_filter(move |it| {
            (it.is_node_active_on_ingress && enabled.contains(&it.interface.giid)).into()
        });
        for (giid, advertiser) in &mut self.by_interface {
            match plans.remove(giid) {
                Some(plan) => advertiser.update(plan, now),
                None => advertiser.disable(now),
            }
        }
        for (giid, plan) in plans {
            self.by_interface.insert(giid, Advertiser::new(plan));
        }
        let leases = self.prefix_leases(node);
        for advertiser in self.by_interface.values_mut() {
            advertiser.set_prefix_leases(leases.clone());
        }
    }

    /// Returns whether the IPv6 uplink has come up or gone down.
    fn update_uplink_state(&mut self, now: Instant) -> bool {
        let (snapshot, is_active) = (self.routing.get(), self.context.roles.is_active());
        self.uplink
            .update(&snapshot.routing.next_hops, is_active, now)
    }

    fn prefix_leases(&self, node: &Node) -> Vec<PrefixLease> {
        let all = self.context.prefix_lifetimes.get();
        let leases = plan::network_interfaces(node).filter_map(|uplink| {
            // A prefix without lifetimes has just ended, and the configuration is about to follow.
            let lifetimes = all.get(&uplink.giid);
            Some(PrefixLease {
                prefix: uplink.ipv6_lease.as_ref()?.prefix?,
                preferred_until: lifetimes.map_or(Instant::START, |it| it.preferred_until),
                valid_until: lifetimes.map_or(Instant::START, |it| it.valid_until),
            })
        });
        leases.collect()
    }

    fn handle_solicitation(&mut self, punted: &PuntedFrame, now: Instant) {
        if let Some(advertiser) = self.by_interface.get_mut(&punted.interface)
            && let Ok(Frame::Ip(packet)) = parse(&punted.frame)
            && let (mac, IpAddr::V6(ip)) = (packet.src_mac, packet.src)
        {
            advertiser.on_solicitation(HostAddresses { mac, ip }, now);
        }
    }
}
