//! Decides what a change of policy, routes or next-hop state means for an existing session.
//!
//! - *Policy refuses it*: it ends.
//! - *It has no route*: its packets are dropped, and it waits for one.
//! - *Another next hop with the same source address*: it moves.
//! - *Another source NAT address*: the remote host would not recognize it, so it stays while its next hop is live and its
//!   service and the rules still permit that hop. Then it ends: the next UDP packet opens a new session, and TCP is reset.
//!   It ends too if its service-route has `failback` and a preferred path has returned.
//! - *Its service now sends it to an SVR peer*: it ends in the same way.
//! - *Its destination or source NAT address is no longer in use, or an address is in a stale prefix or a removed IPv6
//!   subnet*: it ends in the same way.

use std::net::IpAddr;

use session::ServiceRouting;
use session::policy::Egress;
use session::table::{Hops, Session};
use types::{Direction, FlowKey, Giid, SessionRecord};

use super::{CurrentPath, ForwardingDecider, ingress_of};
use crate::model::plan::Interface;
use crate::model::tunnel::Tunnel;
use crate::stats::sessions::Ending;

/// What the current plan and routes mean for an existing session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RevalidationResult {
    /// The session continues as it is.
    Unchanged,
    /// The session continues with these next hops.
    Rerouted(Hops),
    /// The session has moved to other SVR waypoints (the addresses and ports that carry it between the two routers).
    WaypointsChanged,
    /// The session cannot keep its translation. It ends for this reason, and a TCP initiator gets a reset.
    Aborted(Ending),
    /// The session ends, because policy no longer allows it.
    Ended,
}

impl RevalidationResult {
    const fn abort(has_path_failed: bool, otherwise: Ending) -> Self {
        if has_path_failed {
            Self::Aborted(Ending::PathDown)
        } else {
            Self::Aborted(otherwise)
        }
    }

    pub(crate) fn reroute_if_changed(current: Hops, wanted: Hops) -> Self {
        if wanted == current {
            Self::Unchanged
        } else {
            Self::Rerouted(wanted)
        }
    }
}

/// The keys and next hops of an existing session without an SVR peer, as input to revalidation.
pub(crate) struct ExistingSession {
    ingress: Giid,
    forward: FlowKey,
    reverse: FlowKey,
    hops: Hops,
}

impl From<&Session> for ExistingSession {
    fn from(session: &Session) -> Self {
        Self {
            ingress: session.ingress_interface(Direction::Forward),
            forward: session.key(Direction::Forward),
            reverse: session.key(Direction::Reverse),
            hops: session.hops(),
        }
    }
}

impl From<&SessionRecord> for ExistingSession {
    fn from(record: &SessionRecord) -> Self {
        Self {
            ingress: record.ingress,
            forward: record.forward,
            reverse: record.reverse,
            hops: Hops {
                forward: record.forward_hop,
                reverse: record.reverse_hop,
            },
        }
    }
}

impl ExistingSession {
    const fn current_path(&self) -> CurrentPath {
        CurrentPath {
            hop: self.hops.forward,
            destination: self.reverse.src,
        }
    }

    pub(super) fn source_nat_address(&self) -> Option<IpAddr> {
        Some(self.reverse.dst.ip).filter(|it| *it != self.forward.src.ip)
    }
}

impl<'a> ForwardingDecider<'a> {
    /// Revalidates a session that has no SVR peer, given its record.
    pub fn revalidate_record(self, record: &SessionRecord) -> RevalidationResult {
        self.revalidate(&record.into())
    }

    pub(crate) fn revalidate(self, session: &ExistingSession) -> RevalidationResult {
        // No policy applies to the router's own sessions.
        if session.ingress == Giid::LOCALLY_ORIGINATED {
            return RevalidationResult::Unchanged;
        }
        let Some(interface) = self.topology.by_giid(session.ingress) else {
            return RevalidationResult::Ended;
        };
        if let Some(tunnel) = Tunnel::of_link(interface) {
            return self.revalidate_tunnel_session(
                tunnel,
                (&session.forward, &session.reverse),
                session.hops,
            );
        }
        self.revalidate_host_session(interface, session)
    }

    fn revalidate_host_session(
        self,
        interface: &'a Interface,
        session: &ExistingSession,
    ) -> RevalidationResult {
        let (key, current, destination) = (session.forward, session.hops, session.reverse.src);
        if self.has_stale_address(&key)
            || self.has_left_subnet(key.src.ip, current.reverse)
            || self.has_left_subnet(destination.ip, current.forward)
            || self.takes_packets_of_tunnel(interface, session)
            || self.is_destination_nat_removed(interface, session)
        {
            return RevalidationResult::Aborted(Ending::Policy);
        }
        let Ok(decision) =
            self.decide_preferring_current_path(interface, &key, Some(session.current_path()))
        else {
            return RevalidationResult::Ended;
        };
        let has_failed = || self.has_hop_failed(&decision.verdict, current.forward);
        let abort = |otherwise| RevalidationResult::abort(has_failed(), otherwise);
        let routing = decision.verdict.service_routing;
        let hops = match decision.path.ok() {
            None if matches!(routing, ServiceRouting::SvrPeers(_)) => return abort(Ending::Policy),
            // A new port forward does not affect existing hairpinned sessions to its address.
            Some(path)
                if path.destination != destination
                    && destination == key.dst
                    && self.topology.is_router_address(destination.ip) =>
            {
                current
            }
            Some(path) if path.destination != destination => return abort(Ending::Policy),
            Some(path) if path.source_nat_address == session.source_nat_address() => path.hops,
            None if destination != key.dst && decision.group.is_some()
                || !self.is_nat_address_valid(session) =>
            {
                return RevalidationResult::Ended;
            }
            Some(_)
                if current.forward.is_awaiting_route()
                    || !self.is_nat_address_valid(session)
                    || !self.may_keep_egress_interface(interface, session) =>
            {
                return abort(Ending::Policy);
            }
            Some(path)
                if path.has_no_known_failure
                    && (has_failed()
                        || path.hops.forward != current.forward
                            && self.must_fail_back(&decision.verdict, session.current_path())) =>
            {
                return abort(Ending::Failback);
            }
            Some(path) => Hops {
                forward: current.forward,
                ..path.hops
            },
            None => Hops {
                forward: current.forward.without_neighbor(),
                reverse: current.reverse.without_neighbor(),
            },
        };
        RevalidationResult::reroute_if_changed(current, hops)
    }

    /// Whether a host's `session` predates a tunnel that now needs one of its keys.
    fn takes_packets_of_tunnel(self, ingress: &Interface, session: &ExistingSession) -> bool {
        let (topology, reply) = (self.topology, &session.reverse);
        let is_received = |interface, key| topology.tunnel_receiving(interface, key).is_some();
        is_received(ingress, &session.forward)
            || topology.is_reserved_for_tunnel(reply)
                && topology
                    .by_giid(session.hops.forward.interface)
                    .is_some_and(|it| is_received(it, reply))
    }

    /// Whether the destination of `session` is translated, and no port forward, 1:1 mapping or NAT rule has its target
    /// any more.
    fn is_destination_nat_removed(
        self,
        interface: &'a Interface,
        session: &ExistingSession,
    ) -> bool {
        let (key, target) = (&session.forward, session.reverse.src);
        if target == key.dst {
            return false;
        }
        if let Some(redirect) = self.find_redirect(interface, key) {
            return redirect.to != Some(target);
        }
        if let Some(found) = self.find_destination_nat(&ingress_of(interface), key) {
            return found.to != target;
        }
        let inside = self.key_for_service_match(key);
        let set = self.policy().service_routes_for(&inside);
        let mut routes = set.into_iter().flat_map(|it| &it.routes);
        inside.dst != target
            && !routes.any(|it| it.translate_destination(inside.dst) == Some(target))
    }

    /// Whether the service that now matches could use the session's egress interface, and policy allows that.
    fn may_keep_egress_interface(
        self,
        interface: &'a Interface,
        session: &ExistingSession,
    ) -> bool {
        let (key, CurrentPath { hop, destination }) = (&session.forward, session.current_path());
        // The session has stayed local, even if new ones go to a peer.
        let (from, classified) = (ingress_of(interface), self.key_for_service_match(key));
        if let Some(found) = self.find_destination_nat(&from, key) {
            let all = self.all_translated_deliveries(
                &from,
                (key, found.to),
                self.all_fib_egresses(found.to),
            );
            return all.iter().any(|delivery| {
                delivery
                    .egress
                    .is_some_and(|it| it.hop.interface == hop.interface)
                    && self.authorize(session.ingress, key, delivery, None).is_ok()
            });
        }
        let selection = self.policy().classify_flow(&from, &classified);
        let egress = self.choose_egress(selection, &classified, None);
        let best = self.service_with_checked_egress(selection, key, egress);
        let Some(egress) = best.egress else {
            return false;
        };
        let is_offered = egress.hop.interface == hop.interface
            || match best.service().map(|it| &it.route) {
                Some(ServiceRouting::ServiceRoutes(_)) => self
                    .all_possible_egresses(best.classification, &classified)
                    .iter()
                    .any(|it| it.hop.interface == hop.interface),
                // The FIB holds only the best route, so any uplink counts as a path of an Internet service.
                Some(ServiceRouting::Fib | ServiceRouting::SvrPeers(_)) | None => {
                    let is_remote = egress.hop.neighbor != destination.ip;
                    is_remote
                        && self.is_uplink(hop.interface)
                        && self.is_uplink(egress.hop.interface)
                }
            };
        let kept = Egress {
            hop,
            destination,
            ..egress
        };
        let delivery = self.service_with_checked_egress(best.classification, key, Some(kept));
        let authorize = || self.authorize(session.ingress, key, &delivery, None);
        let is_kept = delivery
            .egress
            .is_some_and(|it| it.hop.interface == hop.interface);
        is_offered && is_kept && authorize().is_ok()
    }

    /// Whether the egress interface of `session` still exists and has its source NAT address.
    fn is_nat_address_valid(self, session: &ExistingSession) -> bool {
        let (giid, rules) = (session.hops.forward.interface, self.policy().nat());
        let Some(egress) = self.topology.by_giid(giid) else {
            return false;
        };
        let inside = FlowKey {
            dst: session.reverse.src,
            ..session.forward
        };
        session.source_nat_address().is_none_or(|ip| {
            egress.plan.is_source_nat_enabled && egress.plan.addresses.iter().any(|it| it.ip == ip)
                || rules.pool_entries(giid).any(|it| it.prefix.contains(&ip))
                || rules.to_public_address(session.ingress, giid, session.forward.src.ip)
                    == Some(ip)
                || self.can_rule_assign_source_ip((session.ingress, giid), inside, ip)
        })
    }
}
