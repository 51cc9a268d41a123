//! Rejects Raft responses that no correct member can give to the request.

use openraft::entry::RaftEntry;
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};

use super::messages::AppendReply;
use super::transport::Failure;
use super::validate_request::within_reach;
use crate::group::{Group, LogId, Types, Vote};

/// What one request with entries says, as far as its answer has to fit.
pub(crate) struct Sent<G: Group> {
    vote: Vote<G>,
    previous: Option<LogId<G>>,
    pub(crate) last: Option<LogId<G>>,
}

impl<G: Group> Sent<G> {
    pub(crate) fn of(request: &AppendEntriesRequest<Types<G>>) -> Self {
        let last = request.entries.last().map(RaftEntry::log_id);
        Self {
            vote: request.vote,
            previous: request.prev_log_id,
            last: last.or(request.prev_log_id),
        }
    }

    /// An answer to it on a stream.
    pub(crate) fn streamed(
        &self,
        mut answer: StreamAppendResult<Types<G>>,
    ) -> Result<StreamAppendResult<Types<G>>, Failure> {
        let fits = match &mut answer {
            Ok(matching) => *matching == self.last,
            Err(StreamAppendError::Conflict(at)) => Some(*at) == self.previous,
            Err(StreamAppendError::HigherVote(higher)) => {
                validate_response::<G>(higher, &self.vote)?;
                true
            }
        };
        fits.then_some(answer).ok_or_else(misfit)
    }

    /// An answer to it alone.
    pub(crate) fn answered(
        &self,
        answer: AppendReply,
    ) -> Result<StreamAppendResult<Types<G>>, Failure> {
        self.streamed(match answer {
            AppendReply::Success => Ok(self.last),
            AppendReply::Conflict => Err(StreamAppendError::Conflict(
                self.previous.ok_or_else(misfit)?,
            )),
            AppendReply::PartialSuccess(_) => return Err(misfit()),
            AppendReply::HigherVote(higher) => Err(StreamAppendError::HigherVote(higher)),
        })
    }
}

/// Whether `higher` may be the answer to a question that was asked by the vote `mine`.
///
/// A later vote of the asking member's own is one that it has forgotten, with an older disk. The consensus library
/// takes what has this member's name for its own doing, and would go on in the earlier term beside it, heard by nobody.
/// So it is told of one directly below, which is nobody's: it stands back, promises nothing to anybody lower, and stands
/// for election in a term after that one. Where nothing was forgotten and the answer is only late, that vote is below the
/// member's own, and is ignored.
pub(crate) fn validate_response<G: Group>(
    higher: &mut Vote<G>,
    mine: &Vote<G>,
) -> Result<(), Failure> {
    let (found, known) = (&mut higher.leader_id, &mine.leader_id);
    within_reach(found.term, known.term).map_err(|absurd| Failure::Broken(absurd.to_string()))?;
    if found.term > known.term && found.node_id == known.node_id {
        found.node_id = found.node_id.saturating_sub(1);
        higher.committed = false;
    }
    Ok(())
}

fn misfit() -> Failure {
    Failure::Broken("the response does not match the request".to_owned())
}

#[cfg(test)]
mod tests {
    use openraft::impls::{Vote, leader_id_adv::LeaderId};

    use super::*;
    use crate::group::MemoryGroup;

    fn at(index: u64) -> LogId<MemoryGroup> {
        LogId::<MemoryGroup>::new(
            LeaderId {
                term: 3,
                node_id: 7,
            },
            index,
        )
    }

    fn vote(term: u64) -> Vote<LeaderId<u64, u64>> {
        of(9, term, false)
    }

    fn of(node_id: u64, term: u64, committed: bool) -> Vote<LeaderId<u64, u64>> {
        Vote {
            leader_id: LeaderId { term, node_id },
            committed,
        }
    }

    #[test]
    fn a_later_vote_of_ones_own_that_was_forgotten_is_nobodys() {
        let heard = |mut higher| {
            validate_response::<MemoryGroup>(&mut higher, &of(7, 3, true)).unwrap();
            higher
        };
        for committed in [false, true] {
            let forgotten = heard(of(7, 5, committed));
            assert_eq!(forgotten, of(6, 5, false));
            assert!(forgotten > of(7, 3, true), "it stands back");
            assert!(forgotten < of(7, 5, committed), "it is the same one still");
        }
        for known in [
            of(7, 3, true),
            of(7, 3, false),
            of(9, 5, true),
            of(9, 5, false),
        ] {
            assert_eq!(heard(known), known);
        }
    }

    #[test]
    fn an_answer_has_to_fit_what_was_sent() {
        let sent = |previous| Sent::<MemoryGroup> {
            vote: of(7, 3, true),
            previous,
            last: Some(at(8)),
        };
        let asked = sent(Some(at(5)));
        for honest in [
            Ok(Some(at(8))),
            Err(StreamAppendError::Conflict(at(5))),
            Err(StreamAppendError::HigherVote(vote(4))),
        ] {
            assert_eq!(asked.streamed(honest.clone()), Ok(honest));
        }
        for absurd in [
            Ok(Some(at(9))),
            Ok(None),
            Err(StreamAppendError::Conflict(at(4))),
            Err(StreamAppendError::HigherVote(vote(u64::MAX))),
        ] {
            assert!(asked.streamed(absurd).is_err());
        }
        // The library would look for the place of a conflict before the first entry, and find none.
        let conflict = AppendReply::Conflict;
        assert!(asked.answered(conflict).is_ok());
        assert!(sent(None).answered(conflict).is_err());
        assert!(
            asked
                .answered(AppendReply::PartialSuccess(Some(at(99))))
                .is_err()
        );
    }
}
