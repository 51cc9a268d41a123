//! Counts the messages and bytes that a busy pair sends to its witness. Simulated time makes the
//! result independent of the machine.

use std::time::Duration;

use prost::Message;
use proto::raft::Request;
use types::NodeId;

use crate::memory::{A, B, Carried, Trio, W, virtual_time};
use crate::support::put;

/// How long is counted.
const SECONDS: u64 = 10;
/// Between two batches of the node: more than any pair makes.
const BATCHES: Duration = Duration::from_millis(5);
/// Ethernet, IP, TCP with timestamps, and the same for every other acknowledgement.
const SEGMENT: usize = (14 + 20 + 32) * 3 / 2;
/// Frame of HTTP/2, prefix of gRPC.
const FRAMED: usize = 9 + 5;
/// Headers and trailers of a call that is no part of a stream, both ways, in HPACK; an upper bound.
const CALL: usize = 250;
/// Largest answer: a log id and a digest, or what is told to those who ask how one is.
const REPLY: usize = 120;
/// What the links may carry.
const MOST_KBIT: usize = 1_000;

/// What went to the witness.
#[derive(Debug, Default)]
struct Count {
    entries: usize,
    heartbeats: usize,
    others: usize,
    /// With headers, both ways.
    bytes: usize,
    largest: usize,
}

impl Count {
    fn of(carried: impl Iterator<Item = Carried>) -> Self {
        let mut count = Self::default();
        for message in carried {
            let (length, extra) = match &message {
                Carried::Append(request) => {
                    if has_entries(request) {
                        count.entries += 1;
                    } else {
                        count.heartbeats += 1;
                    }
                    (request.encoded_len(), 0)
                }
                Carried::Call(request) => {
                    count.others += 1;
                    (request.encoded_len(), CALL)
                }
                Carried::Hello(question) => {
                    count.others += 1;
                    (question.encoded_len(), CALL)
                }
                Carried::Chunk(chunk) => {
                    count.others += 1;
                    (chunk.encoded_len(), CALL)
                }
            };
            count.largest = count.largest.max(length);
            count.bytes += length + REPLY + extra + 2 * (FRAMED + SEGMENT);
        }
        count
    }
}

/// Entries go to a witness as runs, and nothing else does.
fn has_entries(request: &Request) -> bool {
    request.form == 1
}

#[test]
fn a_witness_hears_little_of_a_busy_pair() {
    virtual_time().block_on(async {
        let trio = Trio::new().formed().await;
        trio.wires.record();
        let agreed = || trio.cluster(A).state.status().last_log;
        let before = agreed();
        load(&trio, SECONDS).await;
        let entries = agreed() - before;
        assert!(entries > 50 * SECONDS, "{entries} entries are no load");
        let count = with_witness(&trio);
        let seconds = usize::try_from(SECONDS).unwrap();
        println!("{entries} entries: {count:?}");
        assert!(count.largest < 200, "{count:?}");
        let kbit = count.bytes * 8 / 1_000 / seconds;
        assert!(kbit < MOST_KBIT, "{kbit} kbit/s: {count:?}");
    });
}

#[test]
fn a_witness_hears_no_more_of_a_node_that_is_left_alone() {
    virtual_time().block_on(async {
        let mut trio = Trio::new().formed().await;
        trio.kill(B).await;
        load(&trio, 4).await;
        trio.wires.record();
        let status = || trio.cluster(A).state.status();
        let before = status();
        load(&trio, SECONDS).await;
        let entries = status().last_log - before.last_log;
        assert!(entries >= 4 * SECONDS, "{entries} entries are no load");
        assert_eq!(status().term, before.term);
        let count = with_witness(&trio);
        let kbit = count.bytes * 8 / 1_000 / usize::try_from(SECONDS).unwrap();
        assert!(kbit < MOST_KBIT, "{kbit} kbit/s: {count:?}");
    });
}

fn with_witness(trio: &Trio) -> Count {
    let recorded = trio.wires.recorded().into_iter();
    let with_witness = recorded.filter(|(from, to, _)| [*from, *to].contains(&W));
    Count::of(with_witness.map(|(_, _, carried)| carried))
}

async fn load(trio: &Trio, seconds: u64) {
    let leader = trio.cluster(A).state.status().leader.unwrap();
    assert!([A, B].contains(&leader), "{leader}");
    let (state, clock) = (&trio.cluster(NodeId(1)).state, runtime::Clock::start());
    let end = clock.now() + Duration::from_secs(seconds);
    let mut id = 0;
    while clock.now() < end {
        state
            .publish(
                vec![put(id % 500, 1 + u32::try_from(id / 500).unwrap())],
                vec![],
            )
            .unwrap();
        id += 1;
        // Virtual time, which is what is counted by.
        tokio::time::sleep(BATCHES).await;
    }
}
