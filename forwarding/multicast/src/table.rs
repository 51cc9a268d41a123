//! The multicast FIB.

use core::sync::atomic::AtomicU64;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use types::Giid;

use crate::channel::Channel;
use crate::pim::PimState;
use crate::plan::{Family, Link, Plan};
use crate::querier::Querier;

/// An entry of the multicast FIB.
#[derive(Debug, Default)]
pub struct Route {
    /// The incoming interface of a PIM route. `None` for other routes, which check the source against the unicast FIB.
    pub ingress: Option<Giid>,
    /// The interfaces with permitted receivers.
    pub egress: BTreeSet<Giid>,
    /// Whether every packet is also punted to pimd, for Register messages.
    pub needs_pim_register: bool,
    /// The number of packets that this node has forwarded on the route. All versions of the table share the counter.
    pub forwarded_packets: Arc<AtomicU64>,
}

/// One immutable version of the multicast FIB.
#[derive(Debug, Default)]
pub struct Table {
    /// The multicast configuration that the table was built from.
    pub plan: Arc<Plan>,
    /// The routes, by channel.
    pub routes: BTreeMap<Channel, Route>,
}

impl Table {
    /// The (S,G) route, or else the (*,G) route.
    pub fn lookup(&self, source: IpAddr, group: IpAddr) -> Option<&Route> {
        self.routes
            .get(&Channel::source_specific(source, group))
            .or_else(|| self.routes.get(&Channel::any_source(group)))
    }

    pub(crate) fn rebuilt_keeping_counters(
        &self,
        plan: &Arc<Plan>,
        queriers: &BTreeMap<Link, Querier>,
        pim: &PimState,
    ) -> Self {
        let mut members = BTreeMap::<Channel, Vec<Giid>>::new();
        for ((interface, _), querier) in queriers {
            for channel in querier.memberships.keys() {
                members.entry(*channel).or_default().push(*interface);
            }
        }
        let route = |channel: &Channel| {
            let keys = [*channel, Channel::any_source(channel.group)];
            let joined = keys.iter().filter_map(|it| members.get(it));
            let known = self.routes.get(channel);
            let mut route = Route {
                egress: joined.flatten().copied().collect(),
                forwarded_packets: known.map_or_default(|it| Arc::clone(&it.forwarded_packets)),
                ..Route::default()
            };
            let family = Family::of(channel.group);
            if plan.uses_pim(family) {
                let learned = keys.iter().find_map(|it| pim.routes.get(it))?;
                let permitted = pim.neighbors.iter().filter(|(interface, address)| {
                    plan.check_receiver(*interface, *address, channel.group)
                        .is_ok()
                });
                let egress = &mut route.egress;
                egress.extend(permitted.map(|(interface, _)| *interface));
                egress.retain(|it| learned.egress.contains(it) && plan.is_enabled((*it, family)));
                (route.ingress, route.needs_pim_register) =
                    (Some(learned.ingress), learned.is_registering);
            }
            Some((*channel, route))
        };
        let channels = members.keys().chain(pim.routes.keys());
        Self {
            plan: Arc::clone(plan),
            routes: channels.filter_map(route).collect(),
        }
    }
}
