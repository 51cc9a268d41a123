//! Selects the commits that this node records in the journal, so that each has one event.
//!
//! The node whose name sorts first records them. The other does so only if that event does not arrive.

use std::collections::BTreeSet;
use std::time::Duration;

use alarms::{EventNote, Journal};
use types::Instant;

use crate::status::NodeView;

/// How long the second node waits for the event of a reachable peer. Journals are exchanged every second.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

struct Pending {
    revision: u64,
    unix_ms: u64,
    author: String,
    seen: Instant,
}

#[derive(Default)]
pub(super) struct Commits {
    /// Revision and time of each commit in the history at the last call.
    known: BTreeSet<(u64, u64)>,
    pending: Vec<Pending>,
}

impl Commits {
    /// The events to record now, each with the time of its commit.
    pub(super) fn due(&mut self, ctx: &NodeView, journal: &Journal) -> Vec<(u64, EventNote)> {
        let (state, now) = (ctx.cluster.control.state(), ctx.clock.now());
        let before = std::mem::take(&mut self.known);
        // A full journal has dropped the events of earlier commits.
        let oldest = journal.entries().nth_back(Journal::CAPACITY - 1);
        let oldest_ms = oldest.map_or(0, |it| it.unix_ms);
        for record in state.history().iter() {
            let id @ (revision, unix_ms) = (record.revision.0, record.at_unix_ms);
            self.known.insert(id);
            if !before.contains(&id) && unix_ms >= oldest_ms {
                self.pending.push(Pending {
                    revision,
                    unix_ms,
                    author: record.author.clone(),
                    seen: now,
                });
            }
        }
        self.pending.retain(|it| {
            let mut entries = journal.entries().rev();
            !entries.any(|entry| entry.is_commit(it.revision, it.unix_ms))
        });
        let defers = ctx.site.peer().is_some_and(|peer| {
            peer.name.as_str() < ctx.site.node.as_str() && ctx.is_reachable(peer.name.as_str())
        });
        self.pending
            .extract_if(.., |it| !defers || now - it.seen >= PEER_TIMEOUT)
            .map(|it| (it.unix_ms, EventNote::commit(it.revision, &it.author)))
            .collect()
    }
}
