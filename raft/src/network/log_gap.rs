//! Ends a replication stream whose next entries have been purged.
//!
//! openraft may still replicate from a purged index, find nothing and send empty messages
//! indefinitely. It switches to a snapshot only when the stream ends.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::{Stream, StreamExt};

use super::raft_network::{AppendResults, unreachable_error};
use crate::group::{AppendRequest, Group, LogId};
use crate::protocol::transport::RpcFailure;

/// A shared flag that is set when a replication stream has reached purged entries.
#[derive(Clone, Default)]
pub(super) struct PurgedEntriesFlag(Arc<AtomicBool>);

/// Passes the append requests of `input` through until two in a row have no entries after the same log ID, which means
/// that the entries were purged. Also returns a flag that is set in that case.
pub(super) fn detect_purged_entries<G: Group>(
    input: impl Stream<Item = AppendRequest<G>>,
) -> (impl Stream<Item = AppendRequest<G>>, PurgedEntriesFlag) {
    let gap = PurgedEntriesFlag::default();
    let found = gap.clone();
    let mut last: Option<LogId<G>> = None;
    let watched = input.take_while(move |request| {
        let at = log_id_before_missing_entries::<G>(request);
        // A single such request only announces the commit index, and ends its stream.
        let again = at.is_some() && at == last;
        last = at;
        found.0.fetch_or(again, Ordering::Relaxed);
        futures::future::ready(!again)
    });
    (watched, gap)
}

/// The previous log ID of `request`, if the request has no entries although the commit index is higher.
fn log_id_before_missing_entries<G: Group>(request: &AppendRequest<G>) -> Option<LogId<G>> {
    let is_behind = request.leader_commit > request.prev_log_id;
    let has_gap = request.entries.is_empty() && is_behind;
    request.prev_log_id.filter(|_| has_gap)
}

impl PurgedEntriesFlag {
    /// Passes `replies` through, and appends an error if a gap was detected, so that openraft ends the stream.
    pub(super) fn end_replies_with_error_if_set<G: Group>(
        self,
        replies: AppendResults<'_, G>,
    ) -> AppendResults<'_, G> {
        let end = futures::stream::once(async move {
            let gone = RpcFailure::Broken("the log entries were purged".to_owned());
            let found = self.0.load(Ordering::Relaxed);
            found.then(|| Err(unreachable_error::<G>(&gone).into()))
        });
        let error = end.filter_map(futures::future::ready);
        replies.chain(error).boxed()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use openraft::EntryPayload;
    use openraft::impls::{Vote, leader_id_adv::LeaderId};

    use super::*;
    use crate::group::{Entry, InMemoryStateGroup};

    type Request = AppendRequest<InMemoryStateGroup>;

    fn log_id_at(index: u64) -> LogId<InMemoryStateGroup> {
        let leader_id = LeaderId {
            term: 3,
            node_id: 7,
        };
        LogId::<InMemoryStateGroup>::new(leader_id, index)
    }

    /// An append request with `entries` blank entries after the index `after`, and the commit index `committed`.
    fn append_request(after: u64, entries: u64, committed: u64) -> Request {
        let entry = |index| Entry::<InMemoryStateGroup> {
            log_id: log_id_at(index),
            payload: EntryPayload::Blank,
        };
        Request {
            vote: Vote {
                leader_id: LeaderId {
                    term: 3,
                    node_id: 7,
                },
                committed: true,
            },
            prev_log_id: Some(log_id_at(after)),
            entries: (after + 1..=after + entries).map(entry).collect(),
            leader_commit: Some(log_id_at(committed)),
        }
    }

    /// Runs `requests` through gap detection. Returns the number sent, and the number of results (five replies, plus an
    /// error after a gap).
    fn count_sent_and_results(requests: &[Request]) -> (usize, usize) {
        let (watched, gap) =
            detect_purged_entries::<InMemoryStateGroup>(futures::stream::iter(requests.to_vec()));
        let sent = watched.count().now_or_never().unwrap();
        let replies = futures::stream::iter((0..5).map(|index| Ok(Ok(Some(log_id_at(index))))));
        let replies = gap.end_replies_with_error_if_set::<InMemoryStateGroup>(replies.boxed());
        (sent, replies.count().now_or_never().unwrap())
    }

    #[test]
    fn replication_stream_that_reaches_purged_entries_ends_with_an_error() {
        let empty = append_request(4, 0, 9);
        assert_eq!(
            count_sent_and_results(&[append_request(2, 2, 9), empty.clone(), empty.clone(), empty]),
            (2, 6)
        );
    }

    #[test]
    fn heartbeats_and_commit_index_updates_do_not_end_a_replication_stream() {
        let idle = append_request(9, 0, 9);
        let commit_update = append_request(4, 0, 9);
        assert_eq!(
            count_sent_and_results(&[idle.clone(), idle.clone(), idle]),
            (3, 5)
        );
        assert_eq!(
            count_sent_and_results(&[
                commit_update.clone(),
                append_request(4, 1, 9),
                commit_update,
                append_request(5, 0, 9)
            ]),
            (4, 5)
        );
    }
}
