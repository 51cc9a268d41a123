//! Prepares entries for one member: delays and strips them for a witness, and decodes the replies.

use futures::{Stream, StreamExt};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use openraft::{EntryPayload, OptionalSend};
use proto::raft::{Kind, Request};

use super::client::Client;
use crate::group::{Group, LogId, Types, position};
use crate::peers::traces::{ClientSpan, last_commit};
use crate::protocol::transport::Failure;
use crate::protocol::validate_response::Sent;
use crate::protocol::{checksum, entry_run};
use crate::store::{decode, encode};

/// Heartbeats for which the witness waits for the other node.
const LATE: u32 = 3;

type Requests<G> = futures::stream::BoxStream<'static, AppendEntriesRequest<Types<G>>>;

/// Holds back each request to a witness until the other node has its entries; see `witness_order`.
pub(super) fn witness_last<G: Group>(
    client: Client,
    input: impl Stream<Item = AppendEntriesRequest<Types<G>>> + OptionalSend + Unpin + 'static,
) -> Requests<G> {
    futures::stream::unfold((input, client), |(mut input, mut client)| async move {
        let request = input.next().await?;
        client.turn(&request).await;
        Some((request, (input, client)))
    })
    .boxed()
}

impl Client {
    /// Waits until a witness may hear of everything in `rpc`.
    pub(super) async fn turn<G: Group>(&mut self, rpc: &AppendEntriesRequest<Types<G>>) {
        #[cfg(feature = "mutants")]
        if crate::mutants::is(crate::mutants::Mutant::WitnessToldFirst) {
            return;
        }
        if let (true, Some(last)) = (self.strip, rpc.entries.last()) {
            // How far a witness is does not make the other node late.
            let timing = self.timing();
            let rtt = self.local.timing.rtt;
            let patience = timing.heartbeat.saturating_sub(rtt) * LATE + rtt;
            self.turn
                .of_witness(position::<G>(&last.log_id), patience)
                .await;
        }
    }

    /// A node holds everything up to `last`.
    pub(super) fn holds<G: Group>(&self, last: Option<LogId<G>>) {
        if let (false, Some(last)) = (self.strip, last) {
            self.turn.holds(self.header.target, position::<G>(&last));
        }
    }

    /// Something could not be sent: whoever is not even connected is not waited for. One that is only late
    /// may have it.
    pub(super) fn missed(&self, failure: &Failure) {
        match failure {
            Failure::Unsent(_) if !self.strip => self.turn.away(),
            Failure::Unsent(_)
            | Failure::Refused(_)
            | Failure::Invalid(_)
            | Failure::Untrusted(_)
            | Failure::Late(_)
            | Failure::Broken(_) => {}
        }
    }

    /// The span of `rpc`, if it replicates a traced commit.
    pub(super) fn append_span<G: Group>(&self, rpc: &AppendEntriesRequest<Types<G>>) -> ClientSpan {
        let context = last_commit::<G>(rpc).and_then(|key| self.local.traces.get(key));
        ClientSpan(context.map(|it| it.child(|| self.span(Kind::Append))))
    }

    /// A message with entries, and what its answer has to fit.
    pub(super) fn entries<G: Group>(
        &self,
        mut rpc: AppendEntriesRequest<Types<G>>,
    ) -> (Sent<G>, Request) {
        if self.strip {
            strip::<G>(&mut rpc);
        }
        let sent = Sent::<G>::of(&rpc);
        let run = if self.strip {
            entry_run::pack::<G>(&rpc)
        } else {
            None
        };
        let request = match run {
            Some(run) => self.request_in(Kind::Append, entry_run::RUN, run),
            // What cannot be encoded is sent as nothing, and refused by the peer.
            None => self.request(Kind::Append, encode(&rpc).unwrap_or_default()),
        };
        (sent, request)
    }

    /// The answer to what was `sent`, if it can be believed.
    pub(super) fn answer<G: Group>(
        &self,
        sent: &Sent<G>,
        reply: &proto::raft::Reply,
    ) -> Result<AppendResult<Types<G>>, Failure> {
        let answer = decode(checksum::open(reply)?);
        let answer = sent.streamed(answer.map_err(|error| Failure::Broken(error.to_string()))?)?;
        if let Ok(matching) = &answer {
            self.acknowledged();
            self.holds::<G>(*matching);
        }
        Ok(answer.map_err(Into::into))
    }
}

/// Takes the content out of what goes to a witness.
pub(super) fn strip<G: Group>(request: &mut AppendEntriesRequest<Types<G>>) {
    for entry in &mut request.entries {
        if let EntryPayload::Normal(command) = &mut entry.payload {
            G::strip(command);
        }
    }
}
