//! Chooses between the SVR peers of a service and its local routes.
//!
//! The peers with the longest prefix that contains the destination are the candidates. Beside the FIB at the same
//! priority, the longest match decides alone. Otherwise the lowest priority value wins among the routes that work, and an
//! existing session keeps its route while that works.

use std::borrow::Cow;
use std::net::IpAddr;

use fib::Origin;
use session::ServiceRouting;
use session::policy::{Classification, Egress, PeerAndLocalOrder, ServiceMatch, ServiceRouteSet};
use svr::{PathPreference, Status};
use types::{FlowKey, Name};

use super::tunnel_routes::has_hop_on;
use super::{CurrentPath, ForwardingDecider, ServiceAndEgress};
use crate::peers::SvrPeersSnapshot;

/// The routing of a flow whose service has neither a peer nor a local route for it.
static NO_ROUTES: ServiceRouting = ServiceRouting::ServiceRoutes(ServiceRouteSet {
    routes: Vec::new(),
    keeps_host_on_one_path: false,
});

/// What a forwarding decision knows about SVR peers.
#[derive(Clone, Copy)]
pub(crate) struct PeerContext<'a> {
    /// The state of the paths. Without it, every peer counts as untried.
    paths: Option<&'a SvrPeersSnapshot>,
    session: SessionPeers<'a>,
}

/// The peers that the session of a flow already involves.
#[derive(Clone, Copy)]
pub(crate) struct SessionPeers<'a> {
    /// The peer that the session came from, and to which it never returns.
    pub(crate) origin: Option<&'a Name>,
    /// Whether the session already goes to a peer.
    pub(crate) goes_to_peer: bool,
}

/// The routings that a flow can get.
enum Candidates<'a> {
    /// The configuration and the FIB leave no choice.
    One(ServiceMatch<'a>),
    /// These peers or the service's local routes, depending on failures.
    PeersOrLocal(ServiceMatch<'a>, &'a PathPreference, &'a PeerAndLocalOrder),
}

impl<'a> PeerContext<'a> {
    /// The context of the policy analysis, which knows no path states.
    pub(crate) const UNKNOWN: Self = Self {
        paths: None,
        session: SessionPeers {
            origin: None,
            goes_to_peer: false,
        },
    };

    /// Whether the flow comes from a peer.
    pub(super) const fn has_origin(self) -> bool {
        self.session.origin.is_some()
    }

    pub(crate) const fn new(paths: &'a SvrPeersSnapshot) -> Self {
        Self {
            paths: Some(paths),
            ..Self::UNKNOWN
        }
    }

    /// The status of the best path to the peers of `preference`; `None` if there is no usable one.
    fn best_path_status(self, preference: &PathPreference) -> Option<Status> {
        let Some(snapshot) = self.paths else {
            return Some(Status::Unknown);
        };
        let peers = preference.peers.iter();
        let peers = peers.filter(|it| Some(*it) != self.session.origin);
        let paths = peers.flat_map(|it| snapshot.paths_to(it.as_str()));
        preference.choose_path(paths.map(|it| (it.state.status, &*it.plan, &it.state)), 0)
    }
}

impl SessionPeers<'_> {
    /// Returns `preference` without the peer that the session came from.
    pub(crate) fn without_origin(self, preference: &PathPreference) -> Cow<'_, PathPreference> {
        let mut allowed = Cow::Borrowed(preference);
        if let Some(origin) = self.origin.filter(|it| preference.peers.contains(it)) {
            allowed.to_mut().peers.retain(|it| it != origin);
        }
        allowed
    }
}

impl<'a> ForwardingDecider<'a> {
    /// The decider for a session that involves the peers of `session`.
    pub(crate) const fn for_session(mut self, session: SessionPeers<'a>) -> Self {
        self.peers.session = session;
        self
    }

    /// Returns `selection` with the routing that the flow `key` gets now. `current` is the path of its local session.
    pub(super) fn choose_between_peer_and_local(
        self,
        selection: Classification<'a>,
        key: &FlowKey,
        current: Option<CurrentPath>,
    ) -> Classification<'a> {
        let Some(matched) = selection.service.filter(|it| it.service.has_peers()) else {
            return selection;
        };
        let chosen = match self.candidates(matched, key.dst.ip) {
            Candidates::One(only) => only,
            Candidates::PeersOrLocal(via_peers, preference, order) => {
                let local = self.permitted_local_egress(selection, key, current);
                let has_session = current.is_some();
                let uses_peers = local.is_none_or(|local| {
                    self.are_peers_better((preference, order), (matched, local), has_session)
                });
                if uses_peers { via_peers } else { matched }
            }
        };
        with_service(selection, chosen)
    }

    /// Whether the service of `delivery` has peers, and would deliver to a local network that it does not share with them.
    pub(super) fn leads_to_unshared_network(self, delivery: &ServiceAndEgress<'_>) -> bool {
        let peers = delivery.service().and_then(|it| it.peer_routes.as_ref());
        peers.zip(delivery.egress).is_some_and(|(peers, egress)| {
            !peers.shares(egress.destination.ip) && !self.is_uplink(egress.hop.interface)
        })
    }

    /// Every result that `choose_between_peer_and_local` can have, depending on failures.
    pub fn possible_routings(
        self,
        selection: Classification<'a>,
        key: &FlowKey,
    ) -> Vec<Classification<'a>> {
        let matched = selection.service.filter(|it| it.service.has_peers());
        match matched.map(|it| self.candidates(it, key.dst.ip)) {
            None => vec![selection],
            Some(Candidates::One(only)) => vec![with_service(selection, only)],
            Some(Candidates::PeersOrLocal(via_peers, ..)) => {
                vec![selection, with_service(selection, via_peers)]
            }
        }
    }

    fn candidates(self, matched: ServiceMatch<'a>, destination: IpAddr) -> Candidates<'a> {
        let (service, peer_routes) = (matched.service, matched.service.peer_routes.as_ref());
        let has_local = !matches!(service.route, ServiceRouting::SvrPeers(_));
        let order = peer_routes.filter(|_| has_local).map(|it| &it.order);
        let unroutable = ServiceMatch {
            route: &NO_ROUTES,
            ..matched
        };
        let without_peers = if has_local { matched } else { unroutable };
        let found = peer_routes.map_or(Some((0, &service.route)), |it| it.lookup(destination));
        let Some((length, route @ ServiceRouting::SvrPeers(preference))) = found else {
            return Candidates::One(without_peers);
        };
        let is_fib_better = self.lookup_route(destination).is_some_and(|it| {
            let is_connected = it.path.origin() == Origin::Connected;
            let is_clash = self.is_private(destination)
                && has_hop_on(it, |giid| self.is_internet_uplink(giid));
            !is_clash && (it.prefix.prefix_len(), is_connected) > (length, false)
        });
        let is_by_length = matches!(service.route, ServiceRouting::Fib)
            && order.is_some_and(|it| it.peer_priority == it.fib_priority);
        if is_by_length && is_fib_better {
            return Candidates::One(matched);
        }
        let origin = self.peers.session.origin;
        if preference.peers.iter().all(|it| Some(it) == origin) {
            // Traffic for a peer's own network must not follow a shorter route.
            let is_withheld = is_by_length && length > 0;
            return Candidates::One(if is_withheld {
                unroutable
            } else {
                without_peers
            });
        }
        // A blackhole route applies only if it is more specific than the peer's prefix too.
        let peer_len = if is_fib_better { 0 } else { length };
        let via_peers = ServiceMatch {
            route,
            prefix_len: matched.prefix_len.max(peer_len),
            ..matched
        };
        match order.filter(|_| !is_by_length) {
            Some(order) => Candidates::PeersOrLocal(via_peers, preference, order),
            None => Candidates::One(via_peers),
        }
    }

    /// The best local path of the flow `key`, unless that would send private traffic to an uplink.
    fn permitted_local_egress(
        self,
        selection: Classification<'a>,
        key: &FlowKey,
        current: Option<CurrentPath>,
    ) -> Option<Egress<'a>> {
        let egress = self.choose_egress(selection, &self.key_for_service_match(key), current)?;
        let delivery = self.service_with_checked_egress(selection, key, Some(egress));
        self.check_egress(key, &delivery).ok().map(|()| egress)
    }

    /// Whether a flow takes the peers of `preference` rather than the `local` path of its service.
    fn are_peers_better(
        self,
        (preference, order): (&PathPreference, &PeerAndLocalOrder),
        (matched, local): (ServiceMatch<'_>, Egress<'_>),
        has_local_session: bool,
    ) -> bool {
        let Some(status) = self.peers.best_path_status(preference) else {
            return false;
        };
        if self.peers.session.goes_to_peer || !local.has_no_known_failure {
            return true;
        }
        let name = local.service_route_name;
        let local_priority = match matched.route {
            ServiceRouting::ServiceRoutes(set) => {
                let route = set.routes.iter().find(|it| Some(&it.name) == name);
                route.map(|it| it.priority)
            }
            ServiceRouting::Fib | ServiceRouting::SvrPeers(_) => None,
        };
        let may_change = if has_local_session {
            status == Status::Up && name.is_some_and(|it| order.routes_with_failback.contains(it))
        } else {
            status != Status::HoldDown
        };
        may_change && order.peer_priority <= local_priority.unwrap_or(order.fib_priority)
    }
}

const fn with_service<'a>(
    selection: Classification<'a>,
    service: ServiceMatch<'a>,
) -> Classification<'a> {
    Classification {
        tenant: selection.tenant,
        service: Some(service),
    }
}
