//! Resolves the service-routes of a flow to next hops, and receives the replies to their probes.

use session::policy::{Egress, NextHop, ServiceRoute};
use session::{Route, Session, Verdict};
use types::{Direction, FlowKey, Hop};
use wire::Payload;

use super::Packet;
use crate::neighbors::path_probes::ECHO_ID;
use crate::state::env::Env;

impl Env {
    /// The best live path of a flow. If all are dead it is the best dead one, in case a probe is wrong.
    pub(super) fn egress<'a>(
        &self,
        verdict: &Verdict<'a>,
        key: &FlowKey,
        session: Option<&Session>,
    ) -> Option<Egress<'a>> {
        match verdict.route {
            Route::Hops(routes) => {
                let is_current = |path: &Egress<'_>| {
                    session.is_some_and(|it| {
                        it.key(Direction::Reverse).src == path.destination
                            && (path.destination != key.dst
                                || it.hop(Direction::Forward) == path.hop)
                    })
                };
                routes.choose(
                    (verdict.tenant, key),
                    |route| self.resolve(route, key),
                    is_current,
                )
            }
            Route::Learned => self.fib_hop(key).map(|hop| Egress {
                route: None,
                hop,
                destination: key.dst,
                pool: None,
                is_live: self.routing.next_hops.is_live(hop),
            }),
            Route::Peers(_) => None,
        }
    }

    /// The uplink for the router's own traffic: that of the matching service, unless the FIB has more than a default route.
    pub(super) fn uplink_hop(&self, key: &FlowKey) -> Option<Hop> {
        let plan = &self.topology.plan;
        let is_routed = plan
            .fib
            .lookup_with(&self.routing.fib, key.dst.ip)
            .is_some_and(|it| it.prefix.prefix_len() > 0);
        let routes = plan
            .policy
            .routes_to(key)
            .filter(|it| !is_routed && !it.has_target())?;
        // Later fragments have no port, and must take the same uplink.
        let portless = FlowKey {
            src: types::Endpoint::new(key.src.ip, 0),
            ..*key
        };
        Some(
            routes
                .choose(
                    (None, &portless),
                    |route| self.resolve(route, key),
                    |_| false,
                )?
                .hop,
        )
    }

    /// Whether `hop` is dead, or fails the probes of one of the flow's service-routes.
    pub(super) fn has_failed(&self, verdict: &Verdict<'_>, hop: Hop) -> bool {
        let state = &self.routing.next_hops;
        let fails = |route| !state.is_path_live(route, hop);
        !state.is_live(hop)
            || matches!(verdict.route, Route::Hops(routes) if routes.for_tenant(verdict.tenant).any(fails))
    }

    /// The first live next hop of `route`, or its first one. An interface without an address of the flow's family is skipped.
    fn resolve<'a>(&self, route: &'a ServiceRoute, key: &FlowKey) -> Option<Egress<'a>> {
        let destination = route.destination(key.dst)?;
        let egress = |hop, pool| Egress {
            route: Some(&route.name),
            hop,
            destination,
            pool,
            is_live: self.routing.next_hops.is_path_live(route, hop),
        };
        let Some(next_hops) = &route.next_hops else {
            return Some(egress(
                self.fib_hop(&FlowKey {
                    dst: destination,
                    ..*key
                })?,
                None,
            ));
        };
        let usable = |next: &'a NextHop| {
            self.topology
                .by_giid(next.interface)?
                .source_for(destination.ip)?;
            let hop = Hop {
                interface: next.interface,
                neighbor: next.neighbor(destination.ip),
            };
            Some(egress(hop, next.pool.as_deref()))
        };
        next_hops
            .iter()
            .filter_map(usable)
            .min_by_key(|it| !it.is_live)
    }

    fn fib_hop(&self, key: &FlowKey) -> Option<Hop> {
        self.route(key.dst.ip, key, |giid| {
            self.topology.by_giid(giid).is_some()
        })
    }

    /// Records `packet` if it answers a reachability probe.
    pub(super) fn take_probe_reply(&self, packet: &Packet<'_>) -> bool {
        let ip = &packet.ip;
        if !matches!(
            ip.payload,
            Payload::Echo {
                request: false,
                id: ECHO_ID
            }
        ) || self.topology.own(ip.dst).is_none()
        {
            return false;
        }
        let Some(&[.., high, low]) = ip.l4(packet.frame).first_chunk::<8>() else {
            return false;
        };
        self.shared
            .path_probes
            .lock()
            .answered(ip.src, u16::from_be_bytes([high, low]), self.now)
    }
}
