//! RPC messages whose released layout differs from openraft's types. These layouts must not change.

use openraft::raft::{StreamAppendError, StreamAppendResult};
use serde::{Deserialize, Serialize};

use crate::group::{self, ControlGroup, Group, TypeConfig};

// Both groups use the same types for these.
type LogId = group::LogId<ControlGroup>;
type Vote = group::Vote<ControlGroup>;

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct VoteRequest {
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<LogId>,
    /// Whether the election is a leadership transfer, requested by the current leader.
    is_transfer: bool,
}

impl VoteRequest {
    pub(crate) fn from_openraft<G: Group>(
        request: &openraft::raft::VoteRequest<TypeConfig<G>>,
    ) -> Self {
        Self {
            vote: request.vote,
            last_log_id: request.last_log_id,
            is_transfer: request.leadership_transfer_from.is_some(),
        }
    }

    /// Converts the vote request to openraft's type, for a receiver whose vote is `current`.
    ///
    /// The message does not name the transferring leader, so a transfer overrides the lease of the receiver's current
    /// leader.
    pub(crate) fn into_openraft<G: Group>(
        self,
        current: Vote,
    ) -> openraft::raft::VoteRequest<TypeConfig<G>> {
        openraft::raft::VoteRequest {
            vote: self.vote,
            last_log_id: self.last_log_id,
            leadership_transfer_from: self.is_transfer.then_some(current),
        }
    }
}

/// The reply to an append request outside a stream.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) enum AppendReply {
    Success,
    /// Only some entries were accepted. Never sent, because a member accepts a whole request or none of it.
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

impl AppendReply {
    pub(crate) fn from_result<G: Group>(result: &StreamAppendResult<TypeConfig<G>>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(StreamAppendError::Conflict(_)) => Self::Conflict,
            Err(StreamAppendError::HigherVote(vote)) => Self::HigherVote(*vote),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{decode, encode};

    #[test]
    fn vote_request_encodes_leadership_transfer_as_one_flag_byte() {
        let leader = Vote::new_committed(4, 6);
        for flag in [0, 1] {
            let bytes = [1, 5, 7, 0, 1, 4, 6, 9, flag];
            let request = decode::<VoteRequest>(&bytes)
                .unwrap()
                .into_openraft::<ControlGroup>(leader);
            assert_eq!(request.vote, Vote::new(5, 7));
            assert_eq!(
                request.leadership_transfer_from,
                (flag == 1).then_some(leader)
            );
            assert_eq!(
                encode(&VoteRequest::from_openraft(&request)).unwrap(),
                bytes
            );
        }
    }

    #[test]
    fn append_reply_encoding_matches_the_released_wire_format() {
        let vote = Vote::new_committed(4, 6);
        let at = LogId::new(vote.leader_id, 9);
        let check = |result: StreamAppendResult<TypeConfig<ControlGroup>>,
                     streamed: &[u8],
                     single: &[u8]| {
            assert_eq!(encode(&result).unwrap(), streamed);
            assert_eq!(
                encode(&AppendReply::from_result::<ControlGroup>(&result)).unwrap(),
                single
            );
        };
        check(Ok(Some(at)), &[1, 0, 1, 4, 6, 9], &[1, 0]);
        check(
            Err(StreamAppendError::Conflict(at)),
            &[1, 1, 0, 4, 6, 9],
            &[1, 2],
        );
        check(
            Err(StreamAppendError::HigherVote(vote)),
            &[1, 1, 1, 4, 6, 1],
            &[1, 3, 4, 6, 1],
        );
    }
}
