//! A worker's way to the fast path: what its shard has decided, gathered and written once a turn.

use std::sync::Arc;
use std::time::Duration;

use session::table::{Repeated, Untaught};
use types::{FlowKey, Giid, Instant, Volume};
use xdp::{Flow, Flows, Groups, Usage};

use crate::fast_path::{FastPath, Shortcut};
use crate::model::error::why;
use crate::state::shared::Shared;

/// One for each worker.
pub(crate) struct Teacher {
    flows: Flows,
    shared: Arc<Shared>,
    /// The last flush was refused; said once.
    refused: bool,
}

impl Teacher {
    /// `None` without a fast path.
    pub(crate) fn new(shared: &Arc<Shared>) -> std::io::Result<Option<Self>> {
        let Some(fast_path) = shared.fast_path() else {
            return Ok(None);
        };
        let flows = fast_path.flows()?;
        Ok(Some(Self {
            flows,
            shared: Arc::clone(shared),
            refused: false,
        }))
    }

    /// Lets the fast path repeat `shortcut`.
    pub(crate) fn teach(&mut self, shortcut: &Shortcut) {
        let Some(fast_path) = self.shared.fast_path() else {
            return;
        };
        let Some(member) = fast_path.member(shortcut.ingress) else {
            return;
        };
        // Place and configuration belong together.
        let mut directory = fast_path.directory.lock();
        let neighbors = self.shared.neighbors.load();
        let members = fast_path.members.load();
        let place = directory.place((shortcut.neighbor, shortcut.waypoint), &neighbors, &members);
        let generation = directory.generation();
        drop(directory);
        if let Some(next_hop) = place {
            self.flows.put(&Flow {
                ingress: member.place,
                mac: shortcut.mac,
                arrives: shortcut.arrives,
                leaves: shortcut.leaves,
                next_hop,
                generation,
                groups: Groups {
                    owner: fast_path.gates.stands_for(shortcut.groups.owner),
                    ..shortcut.groups
                },
            });
        }
    }

    /// The flow's packets come to their session processor again.
    pub(crate) fn unteach(&mut self, ingress: Giid, key: &FlowKey) {
        if let Some(member) = self.member(ingress) {
            self.flows.remove(member.place, key);
        }
    }

    /// The same for all of these and at once; `credit` hears what the fast path has repeated of each.
    pub(crate) fn recall(
        &mut self,
        flows: &[Untaught],
        now: Instant,
        mut credit: impl FnMut(&Untaught, Repeated),
    ) {
        let place = |flow: &Untaught| Some((self.member(flow.ingress)?.place, flow.key));
        let placed = flows.iter().filter_map(|flow| Some((flow, place(flow)?)));
        let (flows, keys): (Vec<_>, Vec<_>) = placed.unzip();
        for (flow, usage) in flows.into_iter().zip(self.flows.take(&keys)) {
            credit(flow, repeated(usage, now));
        }
    }

    /// What the fast path has repeated of a flow so far.
    pub(crate) fn repeated(&self, ingress: Giid, key: &FlowKey, now: Instant) -> Repeated {
        let Some(member) = self.member(ingress) else {
            return Repeated::default();
        };
        let usage = self.flows.usage(member.place, key);
        repeated(usage.ok().flatten().unwrap_or_default(), now)
    }

    /// Writes what was gathered.
    pub(crate) fn flush(&mut self) {
        if !self.flows.is_dirty() {
            return;
        }
        let result = self.flows.flush();
        if let (Err(error), false) = (&result, self.refused) {
            tracing::warn!(error = %why(error), "the fast path takes no more flows");
        }
        self.refused = result.is_err();
    }

    fn member(&self, ingress: Giid) -> Option<crate::fast_path::Member> {
        self.shared
            .fast_path()
            .and_then(|it: &FastPath| it.member(ingress))
    }
}

fn repeated(usage: Usage, now: Instant) -> Repeated {
    let Usage {
        packets,
        bytes,
        idle,
    } = usage;
    let before = |idle: Duration| {
        let idle = u64::try_from(idle.as_nanos()).unwrap_or(u64::MAX);
        Instant::from_nanos(now.as_nanos().saturating_sub(idle))
    };
    Repeated {
        volume: Volume { packets, bytes },
        last: idle.map(before),
    }
}
