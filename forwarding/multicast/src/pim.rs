//! The routes that pimd has computed, which are retained while it restarts.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{Giid, Instant};

use crate::channel::Channel;

/// A multicast route computed by pimd.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct PimRoute {
    /// The interface towards the source or the rendezvous point.
    pub ingress: Giid,
    /// The outgoing interfaces.
    pub egress: BTreeSet<Giid>,
    /// Whether pimd sends the packets to the rendezvous point in Register messages.
    pub is_registering: bool,
}

/// The routes and neighbours of pimd.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct PimState {
    /// The multicast routes, by channel.
    pub routes: BTreeMap<Channel, PimRoute>,
    /// The PIM neighbours, by interface and address.
    pub neighbors: BTreeSet<(Giid, IpAddr)>,
}

/// The state of the running pimd, plus the stale state from before its restart that it has not confirmed yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct HeldState {
    pub(crate) fresh: PimState,
    pub(crate) stale: PimState,
    pub(crate) deadline: Option<Instant>,
}

impl HeldState {
    /// Marks everything as stale.
    pub(crate) fn hold(&mut self, limit: Duration, now: Instant) {
        *self = Self {
            stale: self.merged(),
            fresh: PimState::default(),
            deadline: Some(now + limit),
        };
    }

    pub(crate) fn update(&mut self, fresh: PimState) {
        self.stale.routes.retain(|channel, old| {
            let new = fresh.routes.get(channel);
            !new.is_some_and(|new| new.egress.is_superset(&old.egress))
        });
        self.stale
            .neighbors
            .retain(|it| !fresh.neighbors.contains(it));
        self.fresh = fresh;
    }

    /// Drops the stale state once it is all confirmed or the deadline has passed. Returns whether the hold ended in
    /// this call.
    pub(crate) fn sweep(&mut self, now: Instant) -> bool {
        let is_converged = self.stale == PimState::default();
        let ended = self.deadline.take_if(|at| is_converged || now >= *at);
        if ended.is_some() {
            self.stale = PimState::default();
        }
        ended.is_some()
    }

    pub(crate) fn merged(&self) -> PimState {
        let mut all = self.fresh.clone();
        all.neighbors.extend(&self.stale.neighbors);
        for (channel, old) in &self.stale.routes {
            let route = all.routes.entry(*channel).or_insert_with(|| old.clone());
            route.egress.extend(&old.egress);
        }
        all
    }
}
