//! Sends router advertisements, and answers solicitations.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use forwarding::{Advertiser, PuntService, PuntedFrame, Subscription};
use runtime::actor::{Actor, Event};
use runtime::watch;
use types::{Giid, Instant};
use wire::Frame;
use wire::ndp::HostAddresses;
use wire::packet::parse;

use super::context::LocalServicesContext;
use crate::plan;
use crate::process::inputs::WatchedInputs;

pub(super) enum AdvertiserMessage {
    PlanChanged,
    RoleChanged,
    Solicitation(PuntedFrame),
}

pub(super) struct RouterAdvertActor {
    context: LocalServicesContext,
    plan_changes: WatchedInputs,
    role_changes: watch::Receiver<()>,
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
            Event::Message(AdvertiserMessage::RoleChanged) | Event::Deadline => {}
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
        self.deadline = deadlines.min();
    }
}

impl RouterAdvertActor {
    pub(super) fn new(context: LocalServicesContext) -> Self {
        Self {
            plan_changes: context.config_and_topology_changes(),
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
        let Ok((_, node)) = site.find_router_and_node(&running.valid) else {
            return;
        };
        let mut plans = plan::router_advertisements::compile(node, &self.context.punt.topology());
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
