//! Rejects Raft responses that no correct member can give to the request.

use openraft::entry::RaftEntry;
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};

use super::messages::AppendReply;
use super::transport::RpcFailure;
use super::validate_request::check_term_increase;
use crate::group::{Group, LogId, TypeConfig, Vote};

/// The fields of a sent append request against which its reply is validated.
pub(crate) struct SentAppend<G: Group> {
    vote: Vote<G>,
    previous: Option<LogId<G>>,
    pub(crate) last_log_id: Option<LogId<G>>,
}

impl<G: Group> SentAppend<G> {
    pub(crate) fn from_request(request: &AppendEntriesRequest<TypeConfig<G>>) -> Self {
        let last = request.entries.last().map(RaftEntry::log_id);
        Self {
            vote: request.vote,
            previous: request.prev_log_id,
            last_log_id: last.or(request.prev_log_id),
        }
    }

    /// Validates a reply received on a stream: its log ID or higher vote must be consistent with this request.
    pub(crate) fn validate_stream_reply(
        &self,
        mut reply: StreamAppendResult<TypeConfig<G>>,
    ) -> Result<StreamAppendResult<TypeConfig<G>>, RpcFailure> {
        let fits = match &mut reply {
            Ok(matching) => *matching == self.last_log_id,
            Err(StreamAppendError::Conflict(at)) => Some(*at) == self.previous,
            Err(StreamAppendError::HigherVote(higher)) => {
                validate_reply_vote::<G>(higher, &self.vote)?;
                true
            }
        };
        fits.then_some(reply).ok_or_else(reply_mismatch_error)
    }

    /// Converts and validates the reply to a unary append request.
    pub(crate) fn validate_unary_reply(
        &self,
        reply: AppendReply,
    ) -> Result<StreamAppendResult<TypeConfig<G>>, RpcFailure> {
        self.validate_stream_reply(match reply {
            AppendReply::Success => Ok(self.last_log_id),
            AppendReply::Conflict => Err(StreamAppendError::Conflict(
                self.previous.ok_or_else(reply_mismatch_error)?,
            )),
            AppendReply::PartialSuccess(_) => return Err(reply_mismatch_error()),
            AppendReply::HigherVote(higher) => Err(StreamAppendError::HigherVote(higher)),
        })
    }
}

/// Validates the vote `higher` in the reply to a request that this member sent with the vote `sent`.
///
/// If `higher` is a later vote for this member itself, the member lost that vote in a restore from backup. openraft
/// would treat it as its own vote and continue in the earlier term, and every other member would reject it. So `higher`
/// is replaced by the next lower vote, which belongs to no member. This member then steps down, grants no lower vote
/// and campaigns in a later term. If the reply is merely late, the replacement is below this member's current vote and
/// is ignored.
pub(crate) fn validate_reply_vote<G: Group>(
    higher: &mut Vote<G>,
    sent: &Vote<G>,
) -> Result<(), RpcFailure> {
    let (found, known) = (&mut higher.leader_id, &sent.leader_id);
    check_term_increase(found.term, known.term)
        .map_err(|invalid| RpcFailure::Broken(invalid.to_string()))?;
    if found.term > known.term && found.node_id == known.node_id {
        found.node_id = found.node_id.saturating_sub(1);
        higher.committed = false;
    }
    Ok(())
}

fn reply_mismatch_error() -> RpcFailure {
    RpcFailure::Broken("the response does not match the request".to_owned())
}

#[cfg(test)]
mod tests {
    use openraft::impls::{Vote, leader_id_adv::LeaderId};

    use super::*;
    use crate::group::InMemoryStateGroup;

    fn log_id_at(index: u64) -> LogId<InMemoryStateGroup> {
        LogId::<InMemoryStateGroup>::new(
            LeaderId {
                term: 3,
                node_id: 7,
            },
            index,
        )
    }

    fn peer_vote_in_term(term: u64) -> Vote<LeaderId<u64, u64>> {
        vote_for(9, term, false)
    }

    fn vote_for(node_id: u64, term: u64, committed: bool) -> Vote<LeaderId<u64, u64>> {
        Vote {
            leader_id: LeaderId { term, node_id },
            committed,
        }
    }

    #[test]
    fn own_vote_from_a_later_term_is_replaced_by_the_next_lower_vote() {
        let validated = |mut higher| {
            validate_reply_vote::<InMemoryStateGroup>(&mut higher, &vote_for(7, 3, true)).unwrap();
            higher
        };
        for committed in [false, true] {
            let forgotten = validated(vote_for(7, 5, committed));
            assert_eq!(forgotten, vote_for(6, 5, false));
            assert!(forgotten > vote_for(7, 3, true), "the sender steps down");
            assert!(
                forgotten < vote_for(7, 5, committed),
                "the replacement is below the original vote"
            );
        }
        for known in [
            vote_for(7, 3, true),
            vote_for(7, 3, false),
            vote_for(9, 5, true),
            vote_for(9, 5, false),
        ] {
            assert_eq!(validated(known), known);
        }
    }

    #[test]
    fn append_reply_that_does_not_match_its_request_is_rejected() {
        let sent = |previous| SentAppend::<InMemoryStateGroup> {
            vote: vote_for(7, 3, true),
            previous,
            last_log_id: Some(log_id_at(8)),
        };
        let request = sent(Some(log_id_at(5)));
        for valid in [
            Ok(Some(log_id_at(8))),
            Err(StreamAppendError::Conflict(log_id_at(5))),
            Err(StreamAppendError::HigherVote(peer_vote_in_term(4))),
        ] {
            assert_eq!(request.validate_stream_reply(valid.clone()), Ok(valid));
        }
        for invalid in [
            Ok(Some(log_id_at(9))),
            Ok(None),
            Err(StreamAppendError::Conflict(log_id_at(4))),
            Err(StreamAppendError::HigherVote(peer_vote_in_term(u64::MAX))),
        ] {
            assert!(request.validate_stream_reply(invalid).is_err());
        }
        // Without a previous log ID, openraft would search for the conflict before the first entry, and fail.
        let conflict = AppendReply::Conflict;
        assert!(request.validate_unary_reply(conflict).is_ok());
        assert!(sent(None).validate_unary_reply(conflict).is_err());
        assert!(
            request
                .validate_unary_reply(AppendReply::PartialSuccess(Some(log_id_at(99))))
                .is_err()
        );
    }
}
