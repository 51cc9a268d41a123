//! Installs the state group's committed changes in the session processors, which keeps the standby hot.
//!
//! This task is the only consumer of the change stream, so it also compares the committed and installed
//! tables at one position of it; see [`Audit`].

use forwarding::{RepairCounts, Stopped};
use ha::drift::{Found, Suspect};
use ha::lag::Lag;
use raft::{Changes, Committed};
use raft_state::{Checksum, ClusterState};
use runtime::{Clock, Mailbox, Shutdown};
use session::Repair;
use tokio::sync::oneshot;
use types::{Digest, NeighborRecord, SessionChange};

use super::latency::{Trace, Tracer};
use crate::configuration::reconcile::outlive;

/// Sessions of a whole state that are programmed at once.
const PIECE: usize = 4096;

/// Audits under way: one asks at a time.
pub(crate) const AUDITS: usize = 1;

/// "What is agreed on, what is programmed, and what becomes of these suspects?"
pub(crate) struct Audit {
    /// Sessions that were found to differ at an earlier moment, and may be judged now.
    pub(crate) suspects: Vec<Suspect>,
    /// At most so many are mended: the active node tells them to a cluster that has no more room.
    pub(crate) room: usize,
    /// Where to. Nothing comes while this consumer is behind: then everything is taken over soon.
    pub(crate) reply: oneshot::Sender<Audited>,
}

/// Both tables at one point of the stream.
pub(crate) struct Audited {
    /// What the agreed table sums up to.
    pub(crate) agreed: Digest,
    /// Of all that it holds.
    pub(crate) content: Checksum,
    /// Index of the last entry of the log that is in it.
    pub(crate) applied: u64,
    /// Changes that were agreed on and not programmed yet when it was looked at.
    pub(crate) waiting: u64,
    /// The processors' own figures, which answer when they have come so far; to be taken once.
    pub(crate) programmed: Option<forwarding::PendingReport>,
    /// The suspects that were still suspect, also those that found no room to be mended.
    pub(crate) confirmed: Vec<Suspect>,
    /// Those that were to be mended, by kind.
    pub(crate) found: Found,
    /// What became of them.
    pub(crate) repaired: RepairCounts,
    /// How late this node's own changes are agreed on.
    pub(crate) outbound: Lag,
    /// Times that everything was taken over at once.
    pub(crate) resyncs: u64,
}

/// Installs committed sessions and neighbours in the data plane.
pub(crate) struct Installer {
    pub(crate) changes: Changes,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) audits: Mailbox<Audit>,
    pub(crate) traces: Mailbox<Trace>,
    pub(crate) clock: Clock,
}

impl Installer {
    /// Until the group or the data plane ends.
    pub(crate) async fn run(mut self, mut shutdown: Shutdown) {
        let mut tracer = Tracer::default();
        let mut resyncs = 0;
        loop {
            // Cancel safe: both only wait, and a change is taken when its branch wins.
            let done = tokio::select! {
                committed = self.changes.next() => {
                    let Some(committed) = committed else { break };
                    self.program(committed, &mut tracer, &mut resyncs).await
                }
                audit = self.audits.next() => {
                    let Some(audit) = audit else { break };
                    self.audit(audit, &mut tracer, &mut resyncs).await
                }
            };
            if done.is_err() {
                return;
            }
        }
        // Whoever asks for an audit now hears at once that there is none.
        drop(self);
        outlive("state", &mut shutdown).await;
    }

    async fn program(
        &mut self,
        committed: Committed,
        tracer: &mut Tracer,
        resyncs: &mut u64,
    ) -> Result<(), Stopped> {
        match committed {
            Committed::Snapshot(state) => {
                *resyncs += 1;
                self.take_over(&state).await
            }
            // Our own changes go the same way: the table learns from them that they are agreed on.
            Committed::Batch {
                sessions,
                neighbors,
                own,
                agreed_at,
                ..
            } => {
                if own {
                    let now = self.clock.now();
                    self.take_traces(tracer);
                    tracer.arrived(&sessions, now);
                }
                self.learn(neighbors).await?;
                self.data_plane
                    .replication()
                    .install(sessions, agreed_at)
                    .await
            }
        }
    }

    /// Everything, in pieces: a million records at once would be memory that nobody needs a moment
    /// later.
    async fn take_over(&self, state: &ClusterState) -> Result<(), Stopped> {
        self.learn(state.neighbors().collect()).await?;
        let mut records = state.sessions().map(SessionChange::Put);
        loop {
            let piece: Vec<_> = records.by_ref().take(PIECE).collect();
            if piece.is_empty() {
                return Ok(());
            }
            self.data_plane
                .replication()
                .install(piece, self.clock.now())
                .await?;
        }
    }

    async fn learn(&self, neighbors: Vec<NeighborRecord>) -> Result<(), Stopped> {
        if neighbors.is_empty() {
            return Ok(());
        }
        self.data_plane
            .replication()
            .install_neighbors(neighbors)
            .await
    }

    fn take_traces(&mut self, tracer: &mut Tracer) {
        while let Some(trace) = self.traces.try_next() {
            tracer.take(trace);
        }
    }

    async fn audit(
        &mut self,
        audit: Audit,
        tracer: &mut Tracer,
        resyncs: &mut u64,
    ) -> Result<(), Stopped> {
        self.take_traces(tracer);
        let now = self.clock.now();
        let asked = self.changes.checkpoint(|state, applied| {
            tracer.give_up(|id| state.rank(id), now);
            let sums = (state.digest(), state.checksum());
            ((sums, applied), confirm(&audit, state))
        });
        let Some((behind, (((agreed, content), applied), confirmed))) = asked else {
            return Ok(());
        };
        let waiting = behind.iter().map(Committed::len).sum::<usize>() as u64;
        for committed in behind {
            self.program(committed, tracer, resyncs).await?;
        }
        let (confirmed, repairs) = confirmed;
        let mut found = Found::default();
        let mended = confirmed.iter().take(repairs.len());
        for difference in mended.filter_map(Suspect::difference) {
            found.count(difference);
        }
        let repaired = if repairs.is_empty() {
            RepairCounts::default()
        } else {
            self.data_plane.replication().repair(repairs).await?
        };
        let programmed = self.data_plane.replication().request_digest().await?;
        // Whoever asked may have stopped.
        let _unheard = audit.reply.send(Audited {
            agreed,
            content,
            applied,
            waiting,
            programmed: Some(programmed),
            confirmed,
            found,
            repaired,
            outbound: tracer.figures(now),
            resyncs: *resyncs,
        });
        Ok(())
    }
}

/// The suspects of which the cluster still says the same, and how as many of them as there is room for are mended.
/// What the processors say, they look at themselves.
fn confirm(audit: &Audit, agreed: &ClusterState) -> (Vec<Suspect>, Vec<Repair>) {
    let still = |suspect: &&Suspect| agreed.living_rank(suspect.id) == suspect.agreed;
    let confirmed: Vec<_> = audit.suspects.iter().filter(still).copied().collect();
    let repair = |suspect: &Suspect| Repair {
        id: suspect.id,
        held: suspect.held,
        agreed: agreed.session(suspect.id),
    };
    let repairs = confirmed.iter().take(audit.room).map(repair).collect();
    (confirmed, repairs)
}

#[cfg(test)]
mod tests {
    use types::{Epoch, SessionId};

    use super::*;

    #[test]
    fn what_finds_no_room_is_mended_later_and_not_forgotten() {
        let suspect = |id| Suspect {
            id: SessionId(id),
            held: Some((Epoch(1), 1)),
            agreed: None,
        };
        let (reply, _answer) = oneshot::channel();
        let audit = Audit {
            suspects: (1..=5).map(suspect).collect(),
            room: 2,
            reply,
        };
        let (confirmed, repairs) = confirm(&audit, &ClusterState::default());
        assert_eq!(confirmed, audit.suspects);
        let mended: Vec<_> = repairs.iter().map(|repair| repair.id).collect();
        assert_eq!(mended, [SessionId(1), SessionId(2)]);
    }
}
