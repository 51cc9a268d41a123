//! Tests that resharding under traffic neither loses nor duplicates a session.

use forwarding::Outcome;
use forwarding::io::port::Offload;
use proptest::prelude::*;
use types::{DropReason, NodeId};

use crate::support::frames::FrameBuilder;
use crate::support::{
    CLIENT, CLIENT_MAC, EPOCH, LAN, LAN_VIRTUAL_MAC, SERVER, SERVER_MAC, TestBench, WAN,
    frame_from_client, frame_from_server, plan, source_port,
};

/// An event that occurs while sessions migrate between shards.
#[derive(Clone, Copy, Debug)]
enum ReshardingEvent {
    /// A request and its reply, given as the client port offset, the shard that receives the request, and the shard
    /// that receives the reply.
    Exchange(u16, usize, usize),
    /// The given shard migrates a batch of sessions.
    Migrate(usize),
    /// The node loses the active role and regains it.
    RoleFlap,
}

fn arbitrary_events() -> impl Strategy<Value = Vec<ReshardingEvent>> {
    let step = prop_oneof![
        8 => (0..40_u16, 0..6_usize, 0..6_usize).prop_map(|(port, at, back)| ReshardingEvent::Exchange(port, at, back)),
        4 => (0..6_usize).prop_map(ReshardingEvent::Migrate),
        1 => Just(ReshardingEvent::RoleFlap),
    ];
    proptest::collection::vec(step, 0..80)
}

/// Sends a request from client port 20,000 + `port` to shard `at`, and its reply to shard `back`. Returns the
/// translated port.
fn exchange_udp_returning_nat_port(
    bench: &mut TestBench,
    port: u16,
    at: usize,
    back: usize,
) -> u16 {
    let port = 20_000 + port;
    let request = frame_from_client(SERVER).udp(port, 53, b"question");
    let asked = bench.receive_on_shard(at, LAN, request, Offload::None);
    assert_eq!(asked, Ok(Outcome::Sent));
    let external = source_port(&bench.take_single_sent_frame().1);
    let answer = frame_from_server().udp(53, external, b"answer");
    let answered = bench.receive_on_shard(back, WAN, answer, Offload::None);
    assert_eq!(answered, Ok(Outcome::Sent));
    let expected = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SERVER, CLIENT).ttl(63);
    assert_eq!(
        bench.take_single_sent_frame().1,
        expected.udp(53, port, b"answer")
    );
    external
}

/// Migrates all remaining sessions to their new shards, and ends the resharding.
fn finish_resharding(bench: &mut TestBench) {
    for at in 0..bench.shards.len() {
        while bench.shards[at].migrate_next_batch(&mut bench.outbox) {}
        assert!(bench.shards[at].take_old_table_if_migrated().is_some());
    }
    bench.deliver_hand_overs();
    bench.shared.steering.finish_resharding();
}

proptest! {
    #[test]
    fn packets_find_their_session_during_resharding(
        before in 1_usize..6,
        after in 1_usize..6,
        steps in arbitrary_events(),
    ) {
        prop_assume!(before != after);
        let mut bench = TestBench::with_plan(plan(NodeId(1), before));
        bench.become_active(EPOCH);
        let mut external: Vec<Option<u16>> = vec![None; 40];
        for port in 0..20 {
            external[usize::from(port)] = Some(exchange_udp_returning_nat_port(&mut bench, port, 0, 0));
        }
        bench.begin_resharding(after);
        let shards = bench.shards.len();
        for step in steps {
            match step {
                ReshardingEvent::Exchange(port, at, back) => {
                    let got = exchange_udp_returning_nat_port(&mut bench, port, at % shards, back % shards);
                    let known = external[usize::from(port)].get_or_insert(got);
                    prop_assert_eq!(got, *known);
                }
                ReshardingEvent::Migrate(at) => {
                    bench.shards[at % shards].migrate_next_batch(&mut bench.outbox);
                    bench.deliver_hand_overs();
                }
                ReshardingEvent::RoleFlap => {
                    bench.become_standby();
                    bench.become_active(EPOCH);
                }
            }
        }
        finish_resharding(&mut bench);
        let sessions = external.iter().flatten().count();
        prop_assert_eq!(bench.session_count(), sessions);
        for (port, known) in (0..).zip(external) {
            if let Some(known) = known {
                prop_assert_eq!(exchange_udp_returning_nat_port(&mut bench, port, 0, 0), known);
            }
        }
        let opened: u64 = bench.counters.iter().map(|counters| counters.sessions_opened.get()).sum();
        prop_assert_eq!(opened, sessions as u64);
        let owners = bench.shards.iter().take(after).map(|shard| shard.table().len());
        prop_assert_eq!(owners.sum::<usize>(), sessions);
    }
}

#[test]
fn session_stays_on_its_old_shard_while_the_new_shards_queue_is_full() {
    let mut bench = TestBench::with_plan(plan(NodeId(1), 1));
    bench.become_active(EPOCH);
    let external: Vec<_> = (0..40)
        .map(|port| exchange_udp_returning_nat_port(&mut bench, port, 0, 0))
        .collect();
    bench.begin_resharding(4);
    bench.outbox.queues_are_full = true;
    assert!(
        bench.shards[0].migrate_next_batch(&mut bench.outbox),
        "there is more to do"
    );
    assert!(bench.shards[0].take_old_table_if_migrated().is_none());
    let refused = (20_000..20_040).filter(|port| {
        let request = frame_from_client(SERVER).udp(*port, 53, b"question");
        bench.receive(LAN, request) == Err(DropReason::QueueFull)
    });
    assert!(refused.count() > 10);
    bench.take_sent_frames();
    bench.outbox.queues_are_full = false;
    let again: Vec<_> = (0..40)
        .map(|port| exchange_udp_returning_nat_port(&mut bench, port, 3, 2))
        .collect();
    assert_eq!(again, external);
    finish_resharding(&mut bench);
    assert_eq!(bench.session_count(), 40);
}

/// Under load, a first packet whose flow belonged to another shard is queued only once, like any other.
#[test]
fn queued_first_packets_are_processed_during_resharding() {
    let mut bench = TestBench::with_plan(plan(NodeId(1), 1));
    bench.become_active(EPOCH);
    bench.begin_resharding(4);
    bench
        .shards
        .iter_mut()
        .for_each(|shard| shard.set_overloaded(true));
    for port in 20_000..20_040 {
        let request = frame_from_client(SERVER).udp(port, 53, b"question");
        let asked = bench.receive_on_shard(0, LAN, request, Offload::None);
        assert_eq!(asked, Ok(Outcome::Waiting));
    }
    for shard in &mut bench.shards {
        while let Some(mut input) = shard.pop_first_packet() {
            let opened = shard.process_first_packet(&mut input, &mut bench.outbox);
            assert_eq!(opened, Ok(Outcome::Sent));
        }
    }
    assert_eq!(
        (bench.take_sent_frames().len(), bench.session_count()),
        (40, 40)
    );
}

#[test]
fn removed_shard_hands_over_frames_awaiting_neighbor_resolution() {
    let mut bench = TestBench::with_plan(plan(NodeId(1), 3));
    bench.become_active(EPOCH);
    bench.set_neighbors(&[(1, CLIENT, CLIENT_MAC)]);
    bench.start_batch();
    for port in 20_000..20_040 {
        let request = frame_from_client(SERVER).udp(port, 53, b"question");
        let asked = bench.receive_on_shard(0, LAN, request, Offload::None);
        assert_eq!(asked, Ok(Outcome::Waiting));
    }
    bench.begin_resharding(1);
    finish_resharding(&mut bench);
    for shard in &mut bench.shards[1..] {
        shard.hand_over_pending_frames(&mut bench.outbox);
    }
    bench.deliver_hand_overs();
    assert!(bench.take_sent_frames().is_empty());

    bench.set_neighbors(&[(1, CLIENT, CLIENT_MAC), (2, SERVER, SERVER_MAC)]);
    bench.start_batch();
    assert_eq!(
        (bench.take_sent_frames().len(), bench.session_count()),
        (40, 40)
    );
    assert_eq!(bench.shards[0].table().len(), 40);
}
