//! Snapshots keep the log short, and their transfer resumes after broken streams without resending data.

use proto::raft::SnapshotChunk;
use raft::test_support::KvStore;
use raft::{Health, MemberRole};

use crate::memory::{
    A, B, MemoryCluster, RecordedMessage, SnapshotStreamBreakPoint, W, eventually,
    virtual_time_runtime,
};
use crate::support::{put_session, set_config_command};

/// The number of test sessions, which is enough for a snapshot of several chunks.
const SESSION_COUNT: u128 = 24_000;

/// Builds a cluster with many sessions and node A stopped. The logs are purged, so A needs a snapshot when it returns.
async fn cluster_with_sessions() -> MemoryCluster {
    let mut trio = MemoryCluster::new();
    trio.limits.log_entries_between_snapshots = 8;
    let mut trio = trio.start_and_wait_until_all_are_voters().await;
    trio.kill(A).await;
    eventually("the other node leads", || {
        let status = trio.cluster(B).state.status();
        status.leader == Some(B) && status.health == Health::Ok
    })
    .await;
    for some in 0..24 {
        open_sessions(
            &trio,
            some * SESSION_COUNT / 24..(some + 1) * SESSION_COUNT / 24,
        )
        .await;
    }
    trio.network.start_recording();
    trio
}

/// Publishes the sessions `ids`, which must start at the current session count, and waits until they are committed.
async fn open_sessions(trio: &MemoryCluster, ids: std::ops::Range<u128>) {
    let state = &trio.cluster(B).state;
    let all = usize::try_from(ids.end).unwrap();
    state
        .queue_for_replication(ids.map(|id| put_session(id, 1)).collect::<Vec<_>>(), vec![])
        .unwrap();
    let are_agreed = || state.state().session_count() == all;
    eventually("the sessions are agreed on", are_agreed).await;
    // Advance virtual time, so that all messages in flight arrive.
    tokio::time::sleep(std::time::Duration::from_millis(50)).await;
}

async fn wait_until_node_a_caught_up(trio: &MemoryCluster) {
    eventually("the node that was away holds everything", || {
        let [a, b] = [A, B].map(|id| trio.cluster(id).state.status());
        a.state_checksum == b.state_checksum
            && b.member(A)
                .is_some_and(|member| member.role == MemberRole::Voter)
    })
    .await;
}

/// The recorded state group snapshot streams to A, each as its first message and its chunks.
fn snapshot_streams(trio: &MemoryCluster) -> Vec<(SnapshotChunk, Vec<SnapshotChunk>)> {
    let mut streams: Vec<(SnapshotChunk, Vec<SnapshotChunk>)> = Vec::new();
    for (_, to, carried) in trio.network.recorded_messages() {
        let RecordedMessage::SnapshotChunk(chunk) = carried else {
            continue;
        };
        match &chunk.header {
            Some(_) if to != A || chunk.asks => {}
            Some(header) if header.group == 2 => streams.push((chunk, Vec::new())),
            // The control group's snapshots are small, and complete between the others.
            Some(_) => streams.push((chunk, Vec::new())),
            None if to == A => streams.last_mut().unwrap().1.push(chunk),
            None => {}
        }
    }
    streams.retain(|(first, _)| first.header.as_ref().unwrap().group == 2);
    streams
}

#[test]
fn leader_without_its_peer_uses_large_batches_and_purges_its_log() {
    virtual_time_runtime().block_on(async {
        let mut trio = MemoryCluster::new();
        trio.limits.max_changes_per_batch = 10;
        let mut trio = trio.start_and_wait_until_all_are_voters().await;
        trio.kill(A).await;
        // Advance virtual time until A counts as unreachable.
        tokio::time::sleep(std::time::Duration::from_secs(3)).await;
        let before = trio.cluster(B).state.status();
        open_sessions(&trio, 0..1_600).await;
        let entries = trio.cluster(B).state.status().last_log_index - before.last_log_index;
        assert_eq!(entries, 20);

        trio.network.start_recording();
        trio.start(A).await;
        wait_until_node_a_caught_up(&trio).await;
        assert_eq!(trio.cluster(A).state.state().session_count(), 1_600);
        assert!(
            !snapshot_streams(&trio).is_empty(),
            "all of it was still in the log"
        );
    });
}

#[test]
fn no_snapshot_is_sent_to_an_unreachable_node() {
    virtual_time_runtime().block_on(async {
        let mut trio = cluster_with_sessions().await;
        // Advance virtual time until A counts as unreachable.
        tokio::time::sleep(std::time::Duration::from_secs(3)).await;
        let before = trio.network.snapshots_started();
        tokio::time::sleep(std::time::Duration::from_secs(10)).await;
        assert_eq!(trio.network.snapshots_started(), before);

        trio.start(A).await;
        wait_until_node_a_caught_up(&trio).await;
        assert!(trio.network.snapshots_started() > before);
    });
}

#[test]
fn broken_snapshot_transfer_resumes_at_the_break() {
    let runtime = virtual_time_runtime();
    runtime.block_on(async {
        let mut trio = cluster_with_sessions().await;
        trio.start(A).await;
        wait_until_node_a_caught_up(&trio).await;
        let whole = snapshot_streams(&trio);
        assert_eq!(whole.len(), 1);
        let count = whole[0].1.len();
        assert!(count > 3, "{count} chunks");
        for number in 0..=count {
            for cut in [
                SnapshotStreamBreakPoint::AfterChunks(number),
                SnapshotStreamBreakPoint::WithinChunk(number),
            ] {
                trio.kill(A).await;
                trio.network.clear_recording();
                trio.network.break_snapshot_streams([cut]);
                trio.start(A).await;
                wait_until_node_a_caught_up(&trio).await;
                let streams = snapshot_streams(&trio);
                assert_eq!(streams.len(), 2, "{cut:?}");
                let before = &streams[0].1;
                let arrived = &before[..before.len().min(number)];
                // The chunks before the break and those of the second stream cover the snapshot exactly once.
                let pieces = arrived.iter().chain(&streams[1].1);
                let mut end = 0;
                for piece in pieces {
                    assert_eq!(piece.position, end, "{cut:?}");
                    end += u64::try_from(piece.data.len()).unwrap();
                }
                assert_eq!(Some(end), streams[0].0.total_bytes, "{cut:?}");
            }
        }
    });
}

#[test]
fn snapshot_transfer_survives_repeated_breaks_while_it_makes_progress() {
    let runtime = virtual_time_runtime();
    runtime.block_on(async {
        let mut trio = cluster_with_sessions().await;
        // More breaks than the retry limit allows without progress, but the transfer keeps advancing.
        trio.network.break_snapshot_streams([
            SnapshotStreamBreakPoint::AfterChunks(0),
            SnapshotStreamBreakPoint::AfterChunks(1),
            SnapshotStreamBreakPoint::WithinChunk(1),
            SnapshotStreamBreakPoint::AfterChunks(1),
        ]);
        trio.network.break_snapshot_streams([
            SnapshotStreamBreakPoint::WithinChunk(0),
            SnapshotStreamBreakPoint::AfterChunks(1),
        ]);
        trio.start(A).await;
        wait_until_node_a_caught_up(&trio).await;
        let streams = snapshot_streams(&trio);
        assert_eq!(trio.network.pending_stream_breaks(), 0);
        assert_eq!(streams.len(), 7);
        let chunk = streams[1].1[0].data.len();
        let begins: Vec<_> = streams
            .iter()
            .map(|(first, _)| usize::try_from(first.position).unwrap() / chunk)
            .collect();
        assert_eq!(begins, [0, 0, 1, 2, 3, 3, 4]);
        // All streams carried the same snapshot.
        assert!(
            streams
                .iter()
                .all(|(first, _)| first.content == streams[0].0.content)
        );
    });
}

#[test]
fn snapshot_transfer_restarts_when_the_snapshot_has_changed() {
    let runtime = virtual_time_runtime();
    runtime.block_on(async {
        let mut trio = cluster_with_sessions().await;
        trio.network
            .break_snapshot_streams([SnapshotStreamBreakPoint::AfterChunks(2)]);
        trio.start(A).await;
        eventually("the first stream breaks", || {
            trio.network.pending_stream_breaks() == 0
        })
        .await;
        trio.network.forbid_snapshots(true);
        open_sessions(&trio, SESSION_COUNT..SESSION_COUNT + 10).await;
        // Wait long enough for openraft to take a new snapshot.
        tokio::time::sleep(std::time::Duration::from_secs(5)).await;
        trio.network.forbid_snapshots(false);
        wait_until_node_a_caught_up(&trio).await;
        let streams = snapshot_streams(&trio);
        let ([(old, _)], [(new, _), ..]) = streams.split_at(1) else {
            unreachable!("{} streams", streams.len());
        };
        assert_ne!(old.content, new.content);
        assert_eq!(new.position, 0);
        assert_eq!(trio.cluster(A).state.state().session_count(), 24_010);
    });
}

/// A witness receives a snapshot without configuration or sessions.
#[test]
fn a_witness_gets_a_snapshot_without_content() {
    let runtime = virtual_time_runtime();
    runtime.block_on(async {
        let mut trio = cluster_with_sessions().await;
        trio.start(A).await;
        wait_until_node_a_caught_up(&trio).await;
        trio.kill(W).await;
        trio.network.clear_recording();
        trio.start(W).await;
        trio.wait_until_all_vote().await;
        let to_witness = trio
            .network
            .recorded_messages()
            .into_iter()
            .filter_map(|carried| match carried {
                (_, W, RecordedMessage::SnapshotChunk(chunk)) => Some(chunk),
                _ => None,
            });
        let chunks: Vec<_> = to_witness.collect();
        assert!(chunks.iter().any(|chunk| chunk.header.is_some()));
        assert!(chunks.iter().all(|chunk| chunk.data.len() < 4_096));
        assert!(
            chunks
                .iter()
                .all(|chunk| chunk.header.is_none() || chunk.stripped)
        );
        assert_eq!(trio.cluster(W).state.state().session_count(), 0);
    });
}

#[test]
fn node_that_cannot_catch_up_becomes_a_voter_in_a_new_state_generation() {
    virtual_time_runtime().block_on(async {
        let mut trio = MemoryCluster::new();
        trio.limits.log_entries_between_snapshots = 32;
        let mut trio = trio.start_and_wait_until_all_are_voters().await;
        trio.kill(A).await;
        for id in 0..80 {
            open_sessions(&trio, id..id + 1).await;
        }
        // The log is purged, so the node cannot catch up in this generation.
        trio.network.forbid_snapshots(true);
        trio.start(A).await;
        eventually("the node has every session", || {
            trio.cluster(A).state.state().session_count() == 80
        })
        .await;
        wait_until_node_a_caught_up(&trio).await;
    });
}

#[tokio::test(start_paused = true)]
async fn control_log_does_not_grow_with_the_number_of_commits() {
    let trio = MemoryCluster::new()
        .start_and_wait_until_all_are_voters()
        .await;
    for base in 0..600 {
        let commit = set_config_command(base, &format!("configuration {base}"));
        trio.cluster(A).control.propose(commit).await.unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        for id in [A, B, W] {
            let entries = trio
                .copy_store_and_incarnation(id)
                .0
                .log_entries()
                .unwrap()
                .len();
            assert!(entries < 100, "{entries} entries on {id} at commit {base}");
        }
    }
    assert_eq!(trio.cluster(B).control.state().revision().0, 600);
}
