//! Selects the commits that this node records in the journal, so that each has one event.
//!
//! The node whose name sorts first records them. The other does so only if that event does not arrive.

use std::collections::BTreeSet;
use std::time::Duration;

use alarms::{EventNote, Journal};
use types::Instant;

use crate::status::NodeView;

/// How long a node waits for its reachable peer to record a commit's event before it does so itself. Journals are
/// exchanged every second.
const WAIT_FOR_PEER_TO_LOG_COMMIT: Duration = Duration::from_secs(5);

struct CommitMissingFromJournal {
    revision: u64,
    unix_ms: u64,
    author: String,
    first_seen_at: Instant,
}

#[derive(Default)]
pub(super) struct ConfigCommitTracker {
    /// The revision and Unix time of each commit that was in the configuration history at the last poll.
    known_commits: BTreeSet<(u64, u64)>,
    pending: Vec<CommitMissingFromJournal>,
}

impl ConfigCommitTracker {
    /// Returns the commit events that this node must now write to the journal, each with its commit's Unix time in
    /// milliseconds.
    pub(super) fn take_commits_to_journal(
        &mut self,
        ctx: &NodeView,
        journal: &Journal,
    ) -> Vec<(u64, EventNote)> {
        let (state, now) = (ctx.cluster.control.state(), ctx.clock.now());
        let before = std::mem::take(&mut self.known_commits);
        // A full journal has dropped the events of earlier commits.
        let oldest = journal.entries().nth_back(Journal::CAPACITY - 1);
        let oldest_ms = oldest.map_or(0, |it| it.unix_ms);
        for record in state.history().iter() {
            let id @ (revision, unix_ms) = (record.revision.0, record.at_unix_ms);
            self.known_commits.insert(id);
            if !before.contains(&id) && unix_ms >= oldest_ms {
                self.pending.push(CommitMissingFromJournal {
                    revision,
                    unix_ms,
                    author: record.author.clone(),
                    first_seen_at: now,
                });
            }
        }
        self.pending.retain(|it| {
            let mut entries = journal.entries().rev();
            !entries.any(|entry| entry.is_config_commit(it.revision, it.unix_ms))
        });
        let defers = ctx.identity.peer().is_some_and(|peer| {
            peer.name.as_str() < ctx.identity.node.as_str()
                && ctx.is_member_reachable(peer.name.as_str())
        });
        let is_due = |it: &mut CommitMissingFromJournal| {
            !defers || now - it.first_seen_at >= WAIT_FOR_PEER_TO_LOG_COMMIT
        };
        let due = self.pending.extract_if(.., is_due);
        due.map(|it| (it.unix_ms, EventNote::commit(it.revision, &it.author)))
            .collect()
    }
}
