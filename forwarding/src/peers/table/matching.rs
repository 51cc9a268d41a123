//! Finds the path to which a hello or probe belongs, and learns new paths from hellos.

use core::num::NonZeroU32;
use std::net::IpAddr;
use std::sync::Arc;

use svr::path::Hello;
use svr::{PathPlan, Status};
use types::{Endpoint, Giid, Instant, Name};

use super::{MonitoredPath, PathTable};
use crate::peers::PathSnapshot;

/// The maximum number of paths that one adjacency learns.
const MAX_LEARNED_PATHS_PER_ADJACENCY: usize = 8;

/// Where a hello or probe has arrived, and what it says about its sender.
#[derive(Clone, Copy)]
pub(crate) struct PathMessageOrigin<'m> {
    pub(crate) interface: Giid,
    pub(crate) local_ip: IpAddr,
    pub(crate) source: Endpoint,
    pub(crate) peer: &'m str,
    /// The sender's interface, which only hellos name.
    pub(crate) peer_interface: Option<&'m str>,
    /// The local BFD discriminator that a hello echoes.
    pub(crate) discriminator: Option<NonZeroU32>,
}

impl PathMessageOrigin<'_> {
    fn has_arrived_at(&self, plan: &PathPlan) -> bool {
        (plan.interface, plan.local_ip) == (self.interface, self.local_ip)
    }

    fn names(&self, interface: Option<&Name>) -> bool {
        interface.is_some_and(|it| Some(it.as_str()) == self.peer_interface)
    }

    /// Whether the message comes from the peer's interface that `path` has last heard, or was made for.
    pub(crate) fn names_end_of(&self, path: &MonitoredPath) -> bool {
        self.names(path.snapshot.peer_interface.as_ref())
            || self.names(path.snapshot.plan.peer_interface.as_ref())
    }

    /// Whether `path` is not in use by another interface of the peer.
    fn may_take(&self, path: &MonitoredPath) -> bool {
        let current = path.snapshot.peer_interface.as_ref();
        self.peer_interface.is_none()
            || current.is_none()
            || self.names(current)
            || path.snapshot.state.status == Status::Down
    }
}

impl PathTable {
    /// Any adjacency to the sender at the local end of `origin`. They all have the same security policy.
    pub(crate) fn adjacency_at(&self, origin: &PathMessageOrigin<'_>) -> Option<&Arc<PathPlan>> {
        let mut adjacencies = self.peers.get(origin.peer)?.adjacencies.iter();
        adjacencies.find(|it| origin.has_arrived_at(it))
    }

    /// The position of the path to which a message belongs.
    ///
    /// Addresses rank above the interface's name, because two routers with one peering name may use the same names. The
    /// other rules find a path whose address has changed.
    pub(crate) fn find_path(&self, origin: &PathMessageOrigin<'_>) -> Option<usize> {
        let paths = self.paths_to(origin.peer);
        let paths = paths.filter(|(_, it)| origin.has_arrived_at(&it.snapshot.plan));
        let is_at_source = |it: &MonitoredPath| it.snapshot.state.peer_endpoint == origin.source;
        let is_named = |it: &MonitoredPath| origin.names(it.snapshot.peer_interface.as_ref());
        let can_learn = || self.learning_adjacency(origin).is_some();
        let rules: [&dyn Fn(&MonitoredPath) -> bool; 9] = [
            &|it| Some(it.machine.discriminator()) == origin.discriminator,
            &|it| is_at_source(it) && is_named(it),
            &|it| is_at_source(it) && origin.peer_interface.is_none(),
            &|it| it.snapshot.plan.remote_ip == origin.source.ip && origin.may_take(it),
            &is_named,
            &|it| origin.names(it.snapshot.plan.learned_interface()) && origin.may_take(it),
            // A NAT may give the endpoint of a path that is down to another uplink.
            &|it| {
                let PathSnapshot { plan, state, .. } = &it.snapshot;
                is_at_source(it) && !(plan.is_learned() && state.status == Status::Down)
            },
            &|it| origin.names_end_of(it) && origin.may_take(it),
            // Among several paths, the rightful ends get the startup time to claim theirs.
            &|it| {
                let state = &it.snapshot.state;
                let is_unclaimed = state.status == Status::Down && !state.has_heard_peer;
                !can_learn()
                    && (paths.clone().count() == 1
                        || is_unclaimed && origin.peer_interface.is_some())
            },
        ];
        let find = |rule: &dyn Fn(&MonitoredPath) -> bool| paths.clone().find(|(_, it)| rule(it));
        let found = rules.into_iter().find_map(find);
        found.map(|(position, _)| position)
    }

    /// Whether `hello` may be the copy of one that was sent on another path, and has arrived there.
    pub(crate) fn has_other_path_received(
        &self,
        origin: &PathMessageOrigin<'_>,
        hello: &Hello,
    ) -> bool {
        self.paths_to(origin.peer)
            .any(|(_, it)| origin.names_end_of(it) && it.machine.is_replay(hello))
    }

    /// Adds a path for an authentic hello that belongs to none, if an adjacency learns paths there. A full adjacency
    /// gives up the path that has been down for the longest time. Returns the new path's position.
    pub(crate) fn learn_path(
        &mut self,
        origin: &PathMessageOrigin<'_>,
        now: Instant,
    ) -> Option<usize> {
        let active_since = self.active_since?;
        let adjacency = self.learning_adjacency(origin)?;
        let plan = Arc::new(adjacency.learned_from(origin.peer_interface?.into()));
        // Otherwise a peer could choose a name with which it gets the sessions of another path.
        let id = plan.stable_id();
        if self.paths.iter().any(|it| it.snapshot.stable_id == id) {
            return None;
        }
        let siblings = self
            .paths_to(origin.peer)
            .map(|(at, it)| (at, &it.snapshot));
        let siblings: Vec<_> = siblings
            .filter(|(_, it)| it.plan.is_same_adjacency(&plan))
            .collect();
        if siblings.len() >= MAX_LEARNED_PATHS_PER_ADJACENCY {
            let down = siblings
                .iter()
                .filter(|(_, it)| it.state.status == Status::Down);
            let &(oldest, _) = down.min_by_key(|(_, it)| it.state.status_since)?;
            self.remove(oldest, now);
        }
        let mut path = MonitoredPath::new(plan, self.peers.get(origin.peer)?, now);
        path.machine.set_monitored_since(active_since);
        self.publish_at_once(now);
        Some(self.push(path))
    }

    fn learning_adjacency(&self, origin: &PathMessageOrigin<'_>) -> Option<&Arc<PathPlan>> {
        let mut adjacencies = self.peers.get(origin.peer)?.adjacencies.iter();
        adjacencies.find(|it| it.is_learned() && origin.has_arrived_at(it))
    }
}
