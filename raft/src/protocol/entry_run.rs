//! Run-length encoding of entries for a witness. Without payload they differ only in their index.

use std::io;

use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;

use crate::group::{AppendRequest, Entry, Group, LogId, Vote, command_of};
use crate::store::{decode, encode};

/// The `form` (payload encoding) of an append request in which every entry is encoded in full.
pub(crate) const ENCODING_PLAIN: u32 = 0;
/// The `form` (payload encoding) of an append request that carries only the last log ID and the number of entries.
pub(crate) const ENCODING_RUN_LENGTH: u32 = 1;
/// The `form` (payload encoding) of a plain append request that also announces quiet (idle) mode. Only members that
/// permit the mode receive it.
pub(crate) const ENCODING_PLAIN_WITH_IDLE_FLAG: u32 = 2;
/// The maximum number of entries in a run-length encoded append request. A leader sends far fewer.
const MAX_RUN_LENGTH_ENTRIES: u32 = 1_024;

/// A run-length encoded append request: vote, previous log ID, last log ID, number of entries and leader commit.
type RunLengthAppend<G> = (Vote<G>, Option<LogId<G>>, LogId<G>, u32, Option<LogId<G>>);

/// Run-length encodes `request`; `None` unless all its entries come from one leader and have had their payload removed
/// for a witness.
pub(crate) fn encode_run_length<G: Group>(request: &AppendRequest<G>) -> Option<Vec<u8>> {
    let last = request.entries.last()?.log_id();
    let alike = |entry: &Entry<G>| {
        let stripped = command_of::<G>(entry).is_some_and(G::is_redacted);
        stripped && entry.log_id.leader_id == last.leader_id
    };
    if !request.entries.iter().all(alike) {
        return None;
    }
    let count = u32::try_from(request.entries.len()).ok()?;
    let (vote, previous) = (request.vote, request.prev_log_id);
    let run: RunLengthAppend<G> = (vote, previous, last, count, request.leader_commit);
    encode(&run)
        .ok()
        .filter(|_| count <= MAX_RUN_LENGTH_ENTRIES)
}

pub(crate) fn decode_run_length<G: Group>(bytes: &[u8]) -> io::Result<AppendRequest<G>> {
    let wrong = |what: &str| io::Error::new(io::ErrorKind::InvalidData, what.to_owned());
    let (vote, prev_log_id, last, count, leader_commit): RunLengthAppend<G> = decode(bytes)?;
    if count > MAX_RUN_LENGTH_ENTRIES {
        return Err(wrong("a run of too many entries"));
    }
    let next = last.index.checked_add(1);
    let first = next.and_then(|next| next.checked_sub(count.into()));
    let first = first.ok_or_else(|| wrong("a run that begins before the first entry"))?;
    let entries = (first..first + u64::from(count)).map(|index| Entry::<G> {
        log_id: LogId::<G>::new(last.leader_id, index),
        payload: EntryPayload::Normal(G::redacted_command()),
    });
    Ok(AppendEntriesRequest {
        vote,
        prev_log_id,
        entries: entries.collect(),
        leader_commit,
    })
}

#[cfg(test)]
mod tests {
    use openraft::impls::leader_id_adv::LeaderId;

    use super::*;
    use crate::group::{ControlGroup, InMemoryStateGroup};

    fn redacted_append_request<G: Group>(indexes: std::ops::Range<u64>) -> AppendRequest<G> {
        let leader_id = LeaderId {
            term: 7,
            node_id: 1 << 32 | 9,
        };
        let at = |index| LogId::<G>::new(leader_id, index);
        AppendEntriesRequest {
            vote: openraft::impls::Vote {
                leader_id,
                committed: true,
            },
            prev_log_id: indexes.start.checked_sub(1).map(at),
            entries: indexes
                .map(|index| Entry::<G> {
                    log_id: at(index),
                    payload: EntryPayload::Normal(G::redacted_command()),
                })
                .collect(),
            leader_commit: Some(at(3)),
        }
    }

    fn assert_round_trip<G: Group>(indexes: std::ops::Range<u64>) {
        let request = redacted_append_request::<G>(indexes);
        let bytes = encode_run_length::<G>(&request).unwrap();
        let whole = encode(&request).unwrap();
        assert_eq!(
            encode(&decode_run_length::<G>(&bytes).unwrap()).unwrap(),
            whole
        );
        assert!(
            bytes.len() < 60,
            "{} instead of {}",
            bytes.len(),
            whole.len()
        );
    }

    #[test]
    fn run_length_encoding_round_trips() {
        for indexes in [0..1, 0..64, 1_000_000..1_000_064] {
            assert_round_trip::<InMemoryStateGroup>(indexes.clone());
            assert_round_trip::<ControlGroup>(indexes);
        }
    }

    #[test]
    fn mixed_or_empty_entries_are_not_run_length_encoded() {
        let mut request = redacted_append_request::<InMemoryStateGroup>(4..9);
        request.entries[2].payload = EntryPayload::Blank;
        assert!(encode_run_length::<InMemoryStateGroup>(&request).is_none());
        request.entries.clear();
        assert!(encode_run_length::<InMemoryStateGroup>(&request).is_none());
    }

    #[test]
    fn run_with_an_invalid_length_or_index_is_rejected() {
        let valid = redacted_append_request::<InMemoryStateGroup>(4..9);
        let last = valid.entries[4].log_id;
        let run = |last: LogId<InMemoryStateGroup>, count: u32| {
            let run: RunLengthAppend<InMemoryStateGroup> = (valid.vote, None, last, count, None);
            decode_run_length::<InMemoryStateGroup>(&encode(&run).unwrap())
        };
        let at = |index| LogId::<InMemoryStateGroup>::new(last.leader_id, index);
        assert!(run(at(8), 5).is_ok());
        assert!(run(at(8), u32::MAX).is_err());
        assert!(run(at(1 << 20), MAX_RUN_LENGTH_ENTRIES).is_ok());
        assert!(run(at(1 << 20), MAX_RUN_LENGTH_ENTRIES + 1).is_err());
        assert!(run(at(8), 10).is_err());
        assert!(run(at(u64::MAX), 1).is_err());
    }
}
