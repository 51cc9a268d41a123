//! Prepares entries for one member: delays and strips them for a witness, and decodes the replies.

use futures::{Stream, StreamExt};
use openraft::raft::AppendResult;
use openraft::{EntryPayload, OptionalSend};
use proto::raft::{Kind, Request};

use super::client::Client;
use crate::group::{AppendRequest, Group, LogId, TypeConfig, log_position};
use crate::peers::traces::{ClientSpan, trace_key_of_last_config_commit};
use crate::protocol::codec::decode_reply;
use crate::protocol::entry_run;
use crate::protocol::transport::RpcFailure;
use crate::protocol::validate_response::SentAppend;
use crate::store::encode;

/// The number of heartbeat intervals for which entries to the witness wait for the other node's acknowledgement.
const MAX_WITNESS_SEND_DELAY_HEARTBEATS: u32 = 3;

/// Holds back each append request to a witness until the other node has acknowledged the request's entries; see
/// `witness_order`.
pub(super) fn delay_for_witness<G: Group>(
    client: Client,
    input: impl Stream<Item = AppendRequest<G>> + OptionalSend + Unpin + 'static,
) -> futures::stream::BoxStream<'static, AppendRequest<G>> {
    futures::stream::unfold((input, client), |(mut input, mut client)| async move {
        let request = input.next().await?;
        client.wait_until_sendable_to_witness(&request).await;
        Some((request, (input, client)))
    })
    .boxed()
}

impl Client {
    pub(super) async fn wait_until_sendable_to_witness<G: Group>(
        &mut self,
        rpc: &AppendRequest<G>,
    ) {
        #[cfg(feature = "mutants")]
        if crate::mutants::is_enabled(crate::mutants::Mutant::WitnessReceivesFirst) {
            return;
        }
        if let (true, Some(last)) = (self.target_is_witness, rpc.entries.last()) {
            // The heartbeat interval includes the round trip to the farthest member. Count that only once.
            let timing = self.timing();
            let rtt = self.local.timing.max_member_rtt;
            let timeout = timing.heartbeat_interval.saturating_sub(rtt)
                * MAX_WITNESS_SEND_DELAY_HEARTBEATS
                + rtt;
            let at = log_position::<G>(&last.log_id);
            self.witness_send_gate
                .wait_until_sendable(at, timeout)
                .await;
        }
    }

    /// Records that the target, if it is a node, has acknowledged all entries up to `last`.
    pub(super) fn record_match_index<G: Group>(&self, last: Option<LogId<G>>) {
        if let (false, Some(last)) = (self.target_is_witness, last) {
            self.witness_send_gate
                .record_peer_match_position(self.header.target, log_position::<G>(&last));
        }
    }

    /// Records a failed request. If the target is a node to which there is no connection, entries for the witness no
    /// longer wait for that node's acknowledgement. A timeout does not have this effect, because the node may have
    /// received the entries.
    pub(super) fn record_failure(&self, failure: &RpcFailure) {
        if matches!(failure, RpcFailure::NotSent(_)) && !self.target_is_witness {
            self.witness_send_gate.record_peer_unreachable();
        }
    }

    /// The span of `rpc`, if it replicates a traced commit.
    pub(super) fn append_span<G: Group>(&self, rpc: &AppendRequest<G>) -> ClientSpan {
        let context = trace_key_of_last_config_commit::<G>(rpc)
            .and_then(|key| self.local.commit_traces.get(key));
        ClientSpan(context.map(|it| it.create_child_span(|| self.rpc_span(Kind::Append))))
    }

    /// Encodes an append request for the target. Also returns the summary against which its reply is validated.
    pub(super) fn encode_append<G: Group>(
        &self,
        mut rpc: AppendRequest<G>,
    ) -> (SentAppend<G>, Request) {
        if self.target_is_witness {
            redact_entries_for_witness::<G>(&mut rpc);
        }
        let sent = SentAppend::<G>::from_request(&rpc);
        let encode_run = || entry_run::encode_run_length::<G>(&rpc);
        let run = self.target_is_witness.then(encode_run).flatten();
        let form = if rpc.entries.is_empty() && self.local.idle_mode.idle_period(G::NAME).is_idle {
            entry_run::ENCODING_PLAIN_WITH_IDLE_FLAG
        } else {
            entry_run::ENCODING_PLAIN
        };
        let request = match run {
            Some(run) => {
                self.request_with_encoding(Kind::Append, entry_run::ENCODING_RUN_LENGTH, run)
            }
            // A request that cannot be encoded is sent with an empty payload, which the peer rejects.
            None => {
                self.request_with_encoding(Kind::Append, form, encode(&rpc).unwrap_or_default())
            }
        };
        (sent, request)
    }

    /// Decodes the reply to the append request `sent`, validates it and records the acknowledgement.
    pub(super) fn process_append_reply<G: Group>(
        &self,
        sent: &SentAppend<G>,
        reply: &proto::raft::Reply,
    ) -> Result<AppendResult<TypeConfig<G>>, RpcFailure> {
        let answer = sent.validate_stream_reply(decode_reply(reply)?)?;
        if let Ok(matching) = &answer {
            self.record_acknowledgement();
            self.record_match_index::<G>(*matching);
        }
        Ok(answer.map_err(Into::into))
    }
}

pub(super) fn redact_entries_for_witness<G: Group>(request: &mut AppendRequest<G>) {
    for entry in &mut request.entries {
        if let EntryPayload::Normal(command) = &mut entry.payload {
            G::redact_for_witness(command);
        }
    }
}
