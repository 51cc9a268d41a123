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

/// The routes and neighbours of the running pimd, plus the unconfirmed ones from before its restart.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetainedPimState {
    pub(crate) from_running_pimd: PimState,
    pub(crate) from_before_restart: PimState,
    pub(crate) stale_until: Option<Instant>,
}

impl RetainedPimState {
    /// Marks all PIM routes and neighbours as stale, and retains them for at most `limit`.
    pub(crate) fn mark_stale(&mut self, limit: Duration, now: Instant) {
        *self = Self {
            from_before_restart: self.current_and_stale_merged(),
            from_running_pimd: PimState::default(),
            stale_until: Some(now + limit),
        };
    }

    pub(crate) fn update(&mut self, fresh: PimState) {
        self.from_before_restart.routes.retain(|channel, old| {
            let new = fresh.routes.get(channel);
            !new.is_some_and(|new| new.egress.is_superset(&old.egress))
        });
        self.from_before_restart.neighbors = &self.from_before_restart.neighbors - &fresh.neighbors;
        self.from_running_pimd = fresh;
    }

    /// Drops the stale PIM state once pimd has confirmed all of it or the deadline has passed. Returns whether the
    /// retention ended in this call.
    pub(crate) fn drop_stale_if_due(&mut self, now: Instant) -> bool {
        let is_converged = self.from_before_restart == PimState::default();
        let ended = self.stale_until.take_if(|at| is_converged || now >= *at);
        if ended.is_some() {
            self.from_before_restart = PimState::default();
        }
        ended.is_some()
    }

    pub(crate) fn current_and_stale_merged(&self) -> PimState {
        let mut all = self.from_running_pimd.clone();
        all.neighbors.extend(&self.from_before_restart.neighbors);
        for (channel, old) in &self.from_before_restart.routes {
            let route = all.routes.entry(*channel).or_insert_with(|| old.clone());
            route.egress.extend(&old.egress);
        }
        all
    }
}
