//! Counts the messages and bytes that a busy pair sends to its witness. Simulated time makes the
//! result independent of the machine.

use std::time::Duration;

use prost::Message;
use proto::raft::Request;
use types::NodeId;

use crate::memory::{A, B, MemoryCluster, RecordedMessage, W, virtual_time_runtime};
use crate::support::put_session;

/// Duration of the measurement, in seconds.
const MEASURED_SECONDS: u64 = 10;
/// The interval between published session batches, which is shorter than in any real cluster.
const SESSION_BATCH_INTERVAL: Duration = Duration::from_millis(5);
/// Overhead per TCP segment: Ethernet, IP and TCP headers with timestamps, plus one ACK for every two segments.
const TCP_SEGMENT_OVERHEAD_BYTES: usize = (14 + 20 + 32) * 3 / 2;
/// Overhead per message: the HTTP/2 frame header and the gRPC length prefix.
const GRPC_FRAMING_BYTES: usize = 9 + 5;
/// Upper bound for the HPACK headers and trailers of a unary call, in both directions.
const GRPC_CALL_HEADER_BYTES: usize = 250;
/// Size of the largest reply: a log ID with a checksum, or a hello reply.
const MAX_REPLY_BYTES: usize = 120;
/// Maximum allowed traffic to and from the witness, in kbit/s.
const MAX_WITNESS_TRAFFIC_KBIT_PER_S: usize = 1_000;

/// Message and byte counts of the traffic with the witness.
#[derive(Debug, Default)]
struct WitnessTraffic {
    appends_with_entries: usize,
    heartbeats: usize,
    other_messages: usize,
    /// Total bytes in both directions, including headers.
    total_bytes: usize,
    largest_message_bytes: usize,
}

impl WitnessTraffic {
    fn from_messages(carried: impl Iterator<Item = RecordedMessage>) -> Self {
        let mut count = Self::default();
        for message in carried {
            let (length, extra) = match &message {
                RecordedMessage::Append(request) => {
                    if has_entries(request) {
                        count.appends_with_entries += 1;
                    } else {
                        count.heartbeats += 1;
                    }
                    (request.encoded_len(), 0)
                }
                RecordedMessage::UnaryCall(request) => {
                    count.other_messages += 1;
                    (request.encoded_len(), GRPC_CALL_HEADER_BYTES)
                }
                RecordedMessage::Hello(question) => {
                    count.other_messages += 1;
                    (question.encoded_len(), GRPC_CALL_HEADER_BYTES)
                }
                RecordedMessage::SnapshotChunk(chunk) => {
                    count.other_messages += 1;
                    (chunk.encoded_len(), GRPC_CALL_HEADER_BYTES)
                }
            };
            count.largest_message_bytes = count.largest_message_bytes.max(length);
            count.total_bytes += length
                + MAX_REPLY_BYTES
                + extra
                + 2 * (GRPC_FRAMING_BYTES + TCP_SEGMENT_OVERHEAD_BYTES);
        }
        count
    }
}

/// Whether an append request to a witness has log entries, which its run-length encoding shows.
fn has_entries(request: &Request) -> bool {
    request.form == 1
}

#[test]
fn witness_traffic_of_a_busy_pair_stays_below_1_mbit_per_second() {
    virtual_time_runtime().block_on(async {
        let trio = MemoryCluster::new()
            .start_and_wait_until_all_are_voters()
            .await;
        trio.network.start_recording();
        let committed = || trio.cluster(A).state.status().last_log_index;
        let before = committed();
        publish_session_load(&trio, MEASURED_SECONDS).await;
        let entries = committed() - before;
        assert!(
            entries > 50 * MEASURED_SECONDS,
            "{entries} entries are no load"
        );
        let count = witness_traffic(&trio);
        let seconds = usize::try_from(MEASURED_SECONDS).unwrap();
        println!("{entries} entries: {count:?}");
        assert!(count.largest_message_bytes < 200, "{count:?}");
        let kbit = count.total_bytes * 8 / 1_000 / seconds;
        assert!(
            kbit < MAX_WITNESS_TRAFFIC_KBIT_PER_S,
            "{kbit} kbit/s: {count:?}"
        );
    });
}

#[test]
fn witness_traffic_stays_below_1_mbit_per_second_when_one_node_is_down() {
    virtual_time_runtime().block_on(async {
        let mut trio = MemoryCluster::new()
            .start_and_wait_until_all_are_voters()
            .await;
        trio.kill(B).await;
        publish_session_load(&trio, 4).await;
        trio.network.start_recording();
        let status = || trio.cluster(A).state.status();
        let before = status();
        publish_session_load(&trio, MEASURED_SECONDS).await;
        let entries = status().last_log_index - before.last_log_index;
        assert!(
            entries >= 4 * MEASURED_SECONDS,
            "{entries} entries are no load"
        );
        assert_eq!(status().term, before.term);
        let count = witness_traffic(&trio);
        let kbit = count.total_bytes * 8 / 1_000 / usize::try_from(MEASURED_SECONDS).unwrap();
        assert!(
            kbit < MAX_WITNESS_TRAFFIC_KBIT_PER_S,
            "{kbit} kbit/s: {count:?}"
        );
    });
}

fn witness_traffic(trio: &MemoryCluster) -> WitnessTraffic {
    let recorded = trio.network.recorded_messages().into_iter();
    let with_witness = recorded.filter(|(from, to, _)| [*from, *to].contains(&W));
    WitnessTraffic::from_messages(with_witness.map(|(_, _, carried)| carried))
}

async fn publish_session_load(trio: &MemoryCluster, seconds: u64) {
    let leader = trio.cluster(A).state.status().leader.unwrap();
    assert!([A, B].contains(&leader), "{leader}");
    let (state, clock) = (&trio.cluster(NodeId(1)).state, runtime::Clock::start());
    let end = clock.now() + Duration::from_secs(seconds);
    let mut id = 0;
    while clock.now() < end {
        state
            .queue_for_replication(
                vec![put_session(id % 500, 1 + u32::try_from(id / 500).unwrap())],
                vec![],
            )
            .unwrap();
        id += 1;
        // The measurement uses virtual time.
        tokio::time::sleep(SESSION_BATCH_INTERVAL).await;
    }
}
