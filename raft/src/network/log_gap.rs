//! Ends a replication stream whose next entries have been purged.
//!
//! openraft may still replicate from a purged index, find nothing and send empty messages
//! indefinitely. It switches to a snapshot only when the stream ends.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::{Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;

use super::raft_network::{Results, unreachable};
use crate::group::{Group, LogId, Types};
use crate::protocol::transport::Failure;

/// Whether a stream of requests has come to such a place.
#[derive(Clone, Default)]
pub(super) struct Gap(Arc<AtomicBool>);

/// `input` as long as there are entries to send, or none that lack.
pub(super) fn watched<G: Group>(
    input: impl Stream<Item = AppendEntriesRequest<Types<G>>>,
) -> (impl Stream<Item = AppendEntriesRequest<Types<G>>>, Gap) {
    let gap = Gap::default();
    let found = gap.clone();
    let mut last: Option<LogId<G>> = None;
    let watched = input.take_while(move |request| {
        let at = lacks::<G>(request);
        // One such request only says what is agreed on, and its stream ends with it.
        let again = at.is_some() && at == last;
        last = at;
        found.0.fetch_or(again, Ordering::Relaxed);
        futures::future::ready(!again)
    });
    (watched, gap)
}

/// The place behind which `request` should have entries and has none.
fn lacks<G: Group>(request: &AppendEntriesRequest<Types<G>>) -> Option<LogId<G>> {
    let is_behind = request.leader_commit > request.prev_log_id;
    request
        .prev_log_id
        .filter(|_| request.entries.is_empty() && is_behind)
}

impl Gap {
    /// The answers to those requests; at a gap the consensus hears that there is no way on from there.
    pub(super) fn ends<G: Group>(self, answers: Results<'_, G>) -> Results<'_, G> {
        let end = futures::stream::once(async move {
            let gone = Failure::Broken("the log entries were purged".to_owned());
            let found = self.0.load(Ordering::Relaxed);
            found.then(|| Err(unreachable::<G>(&gone).into()))
        });
        answers
            .chain(end.filter_map(futures::future::ready))
            .boxed()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use openraft::EntryPayload;
    use openraft::impls::{Vote, leader_id_adv::LeaderId};

    use super::*;
    use crate::group::{Entry, MemoryGroup};

    type Request = AppendEntriesRequest<Types<MemoryGroup>>;

    fn at(index: u64) -> LogId<MemoryGroup> {
        let leader_id = LeaderId {
            term: 3,
            node_id: 7,
        };
        LogId::<MemoryGroup>::new(leader_id, index)
    }

    /// So many entries after the index `after`, where everything up to `agreed` is agreed on.
    fn request(after: u64, entries: u64, agreed: u64) -> Request {
        let entry = |index| Entry::<MemoryGroup> {
            log_id: at(index),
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
            prev_log_id: Some(at(after)),
            entries: (after + 1..=after + entries).map(entry).collect(),
            leader_commit: Some(at(agreed)),
        }
    }

    /// How many of `requests` are sent, and how many answers there are to five.
    fn sent(requests: &[Request]) -> (usize, usize) {
        let (watched, gap) = watched::<MemoryGroup>(futures::stream::iter(requests.to_vec()));
        let sent = watched.count().now_or_never().unwrap();
        let answers = futures::stream::iter((0..5).map(|index| Ok(Ok(Some(at(index))))));
        let answers = gap.ends::<MemoryGroup>(answers.boxed());
        (sent, answers.count().now_or_never().unwrap())
    }

    #[test]
    fn a_stream_without_a_way_on_ends_with_an_error() {
        let lacks = request(4, 0, 9);
        assert_eq!(
            sent(&[request(2, 2, 9), lacks.clone(), lacks.clone(), lacks]),
            (2, 6)
        );
    }

    #[test]
    fn heartbeats_and_news_of_what_is_agreed_on_end_none() {
        let idle = request(9, 0, 9);
        let news = request(4, 0, 9);
        assert_eq!(sent(&[idle.clone(), idle.clone(), idle]), (3, 5));
        assert_eq!(
            sent(&[news.clone(), request(4, 1, 9), news, request(5, 0, 9)]),
            (4, 5)
        );
    }
}
