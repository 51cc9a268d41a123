//! `show igmp`, `show pim` and `show mroute`.

use std::sync::atomic::Ordering;

use multicast::{Family, Querier, Router};
use ops::{ApiError, CallContext, Handler};
use proto::ops::{
    MulticastInterface, MulticastMembership, MulticastReply, MulticastRoute, PimNeighbor,
    RendezvousPoint, ShowMulticastRequest,
};
use types::Giid;

use super::Multicast;

impl Handler<ShowMulticastRequest> for Multicast {
    async fn handle(
        &self,
        _: ShowMulticastRequest,
        _: &CallContext,
    ) -> Result<MulticastReply, ApiError> {
        let valid = self.node.valid_config();
        let configured = valid.router(&self.node.identity.router);
        let pim = configured.and_then(plan::multicast::pim_settings);
        let router = self.router.get();
        let (fresh, stale) = router.fresh_and_stale_pim_state();
        let neighbors = fresh.neighbors.union(&stale.neighbors);
        let neighbors = neighbors.map(|it| PimNeighbor {
            interface: self.node.interface_name(it.0),
            address: it.1.to_string(),
            stale: stale.neighbors.contains(it),
        });
        let points = pim.into_iter().flat_map(|it| &it.rendezvous_points);
        let points = points.map(|(groups, address)| RendezvousPoint {
            groups: groups.to_string(),
            address: address.to_string(),
        });
        Ok(MulticastReply {
            interfaces: interface_rows(self, &router),
            memberships: membership_rows(self, &router),
            routes: route_rows(self, &router),
            pim_state: router.pim_status().to_owned(),
            pim_neighbors: neighbors.collect(),
            rendezvous_points: points.collect(),
            ..MulticastReply::default()
        })
    }
}

fn interface_rows(feature: &Multicast, router: &Router) -> Vec<MulticastInterface> {
    let rows = router.table().plan.links.iter().map(|(link, plan)| {
        let other = router.queriers().get(link).and_then(Querier::other_querier);
        let protocol = match (link.1, plan.uses_igmpv2_or_mldv1) {
            (Family::V4, true) => "IGMPv2",
            (Family::V4, false) => "IGMPv3",
            (Family::V6, true) => "MLDv1",
            (Family::V6, false) => "MLDv2",
        };
        let role = match (plan.is_proxy_upstream, router.is_active(*link), other) {
            (true, ..) => "upstream",
            (false, false, _) => "standby",
            (false, true, Some(_)) => "non-querier",
            (false, true, None) => "querier",
        };
        MulticastInterface {
            interface: feature.node.interface_name(link.0),
            protocol: protocol.to_owned(),
            role: role.to_owned(),
            querier: (!plan.is_proxy_upstream).then(|| {
                other
                    .unwrap_or(plan.active_node_message_builder.ip)
                    .to_string()
            }),
        }
    });
    rows.collect()
}

fn membership_rows(feature: &Multicast, router: &Router) -> Vec<MulticastMembership> {
    let (now, mut all) = (feature.node.clock.now(), Vec::new());
    for (link, querier) in router.queriers() {
        let members = querier.memberships.iter();
        all.extend(members.map(|(channel, member)| MulticastMembership {
            interface: feature.node.interface_name(link.0),
            group: channel.group.to_string(),
            source: channel.source.map(|it| it.to_string()),
            reporter: member.last_reporter.to_string(),
            expires_in_s: member.expires.saturating_since(now).as_secs(),
        }));
    }
    all
}

fn route_rows(feature: &Multicast, router: &Router) -> Vec<MulticastRoute> {
    let (table, (_, stale)) = (router.table(), router.fresh_and_stale_pim_state());
    let name = |giid: &Giid| feature.node.interface_name(*giid);
    let service = |group| table.plan.policy_for_group(group);
    let rows = table.routes.iter().map(|(channel, route)| MulticastRoute {
        group: channel.group.to_string(),
        source: channel.source.map(|it| it.to_string()),
        service: service(channel.group).map(|it| it.name.to_string()),
        incoming: route.ingress.map(|it| feature.node.interface_name(it)),
        outgoing: route.egress.iter().map(name).collect(),
        packets: route.forwarded_packets.load(Ordering::Relaxed),
        stale: stale.routes.contains_key(channel),
    });
    rows.collect()
}
