//! Tests that each session has exactly one owning shard, whichever shard receives its frames.

use forwarding::Outcome;
use forwarding::io::port::Offload;
use forwarding::state::steering::{ShardIndex, Steering, SteeringMode};
use nat::{Nat, PortBlock, Settings};
use proptest::prelude::*;
use types::{DropReason, Endpoint, FlowKey, Instant, NodeId, Protocol};

use crate::support::frames::{FrameBuilder, icmp_error_body};
use crate::support::{
    CLIENT, CLIENT_MAC, EPOCH, HandOver, LAN, LAN_VIRTUAL_MAC, SERVER, SOURCE_NAT_IP, TestBench,
    WAN, frame_from_client, frame_from_server, plan, source_port,
};

fn bench_with_shards(shards: usize) -> TestBench {
    let mut bench = TestBench::with_plan(plan(NodeId(1), shards));
    bench.become_active(EPOCH);
    bench
}

proptest! {
    /// Frames arrive at arbitrary shards. Both directions, their ICMP errors and their fragments must all find the same
    /// session.
    #[test]
    fn session_has_one_owning_shard_wherever_its_frames_arrive(
        shards in 1_usize..6,
        arrivals in proptest::array::uniform5(0_usize..6),
        client_port in 1024_u16..,
        tcp: bool,
    ) {
        let mut bench = bench_with_shards(shards);
        let at = arrivals.map(|at| at % shards);
        let receive = |bench: &mut TestBench, at, port, frame| {
            bench.receive_on_shard(at, port, frame, Offload::None)
        };
        let client = frame_from_client(SERVER);
        let forward = if tcp {
            client.tcp((client_port, 443), 0x02, 1, 0, b"")
        } else {
            client.udp(client_port, 443, b"question")
        };
        prop_assert_eq!(receive(&mut bench, at[0], LAN, forward.clone()), Ok(Outcome::Sent));
        let (_, left) = bench.take_single_sent_frame();
        let external = source_port(&left);
        let answer = if tcp {
            frame_from_server().tcp((443, external), 0x12, 1, 2, b"")
        } else {
            frame_from_server().udp(443, external, b"answer")
        };
        prop_assert_eq!(receive(&mut bench, at[1], WAN, answer), Ok(Outcome::Sent));
        let (_, answered) = bench.take_single_sent_frame();
        let expected = FrameBuilder::new(LAN_VIRTUAL_MAC, CLIENT_MAC, SERVER, CLIENT).ttl(63);
        let expected = if tcp {
            expected.tcp((443, client_port), 0x12, 1, 2, b"")
        } else {
            expected.udp(443, client_port, b"answer")
        };
        prop_assert_eq!(answered, expected);

        let error = frame_from_server().icmp(3, 1, &icmp_error_body(&left));
        prop_assert_eq!(receive(&mut bench, at[2], WAN, error), Ok(Outcome::Sent));
        prop_assert_eq!(&bench.take_single_sent_frame().1[42..], &icmp_quote_after_one_hop(&forward)[..]);
        prop_assert_eq!(bench.session_count(), 1);

        if !tcp {
            let datagram = client.udp_datagram(client_port, 443, &[3; 100]);
            let first = client.clone().fragment(0, true).ip_frame(17, &datagram[..56]);
            let last = client.clone().fragment(56, false).ip_frame(17, &datagram[56..]);
            prop_assert_eq!(receive(&mut bench, at[3], LAN, last), Ok(Outcome::Waiting));
            receive(&mut bench, at[4], LAN, first).unwrap();
            let mut sent = bench.take_sent_frames();
            sent.sort_by_key(|(_, frame)| frame.len());
            prop_assert_eq!(sent.len(), 2);
            prop_assert_eq!(source_port(&sent[1].1), external);
        }
        prop_assert_eq!(bench.session_count(), 1);
    }

    #[test]
    fn both_directions_steer_to_the_same_shard_with_or_without_nat(
        inside: ([u8; 4], u16),
        peer: ([u8; 4], u16),
        seed: u64,
        shards in 1_usize..9,
    ) {
        let endpoint = |(ip, port): ([u8; 4], u16)| Endpoint::new(ip.into(), port);
        let (inside, peer) = (endpoint(inside), endpoint(peer));
        let external = SOURCE_NAT_IP.parse().unwrap();
        let mut nat = Nat::new(Settings::with_seed(seed), &[external]);
        nat.grant_block(external, PortBlock::new(0).unwrap());
        let steering = Steering::new(seed, shards, nat.outside_to_inside_map());
        let protocol = Protocol::UDP;
        let forward = FlowKey { src: inside, dst: peer, protocol };
        let owner = steering.owner_shard(&forward, SteeringMode::Inside);
        prop_assert!(owner.0 < shards);
        prop_assert_eq!(steering.owner_shard(&forward.reversed(), SteeringMode::Inside), owner);

        let mapping = nat.map_endpoint(protocol, inside, external, Instant::START);
        if let Ok(mapping) = mapping {
            let reverse = FlowKey { src: peer, dst: mapping.outside, protocol };
            prop_assert_eq!(steering.owner_shard(&reverse, SteeringMode::Outside), owner);
        }
    }
}

/// The IP packet that an error about `frame` quotes after one hop.
fn icmp_quote_after_one_hop(frame: &[u8]) -> Vec<u8> {
    let mut packet = frame[14..].to_vec();
    packet[8] -= 1;
    // Decrementing the TTL adds 0x0100 to the header checksum, with end-around carry.
    let sum = u32::from(u16::from_be_bytes([packet[10], packet[11]])) + 0x0100;
    let sum = u16::try_from((sum & 0xffff) + (sum >> 16)).unwrap();
    packet[10..12].copy_from_slice(&sum.to_be_bytes());
    packet
}

#[test]
fn sessions_of_one_client_spread_over_all_shards() {
    let mut bench = bench_with_shards(4);
    for client_port in 20_000..20_400 {
        let frame = frame_from_client(SERVER).udp(client_port, 53, b"x");
        assert_eq!(
            bench.receive_on_shard(0, LAN, frame, Offload::None),
            Ok(Outcome::Sent)
        );
    }
    let sizes: Vec<_> = bench
        .shards
        .iter()
        .map(|shard| shard.table().len())
        .collect();
    assert_eq!(sizes.iter().sum::<usize>(), 400);
    assert!(sizes.iter().all(|size| *size > 50), "{sizes:?}");
}

#[test]
fn full_hand_over_queue_drops_the_frame_and_counts_it() {
    let mut bench = bench_with_shards(8);
    bench.outbox.queues_are_full = true;
    let results: Vec<_> = (20_000..20_040)
        .map(|port| {
            let frame = frame_from_client(SERVER).udp(port, 53, b"x");
            bench.receive(LAN, frame)
        })
        .collect();
    let dropped = results
        .iter()
        .filter(|result| **result == Err(DropReason::QueueFull))
        .count();
    assert!(dropped > 10, "{results:?}");
    assert_eq!(bench.drop_count(DropReason::QueueFull), dropped as u64);
}

/// Processes a frame that waited `age_ms` for its shard, with `backlog` frames behind it.
fn process_delayed_frame(age_ms: u64, backlog: usize) -> Result<Outcome, DropReason> {
    let mut bench = bench_with_shards(8);
    // Finds a port whose session belongs to another shard.
    let (to, mut input) = (20_000..20_100)
        .find_map(|port| {
            let mut frame = frame_from_client(SERVER).udp(port, 53, b"x");
            let input = forwarding::state::outbox::InputFrame {
                ingress: LAN,
                frame: &mut frame,
                offload: Offload::None,
                stage: forwarding::state::outbox::PipelineStage::Arrived,
            };
            let _sent_or_handed = bench.shards[0].process(input, &mut bench.outbox);
            match bench.outbox.hand_overs.pop_front()? {
                (to, HandOver::Frame(input)) => Some((to, input)),
                (_, HandOver::Sessions(_)) => None,
            }
        })
        .unwrap();
    bench.advance(std::time::Duration::from_millis(age_ms));
    let ShardIndex(to) = to;
    bench.shards[to].process_frame_from_other_shard(&mut input, backlog, &mut bench.outbox)
}

#[test]
fn frame_in_a_short_hand_over_queue_is_dropped_only_after_one_second() {
    assert_eq!(process_delayed_frame(900, 200), Ok(Outcome::Sent));
    assert_eq!(
        process_delayed_frame(1_001, 0),
        Err(DropReason::QueueTimeout)
    );
}

#[test]
fn frame_in_a_long_hand_over_queue_is_dropped_after_100_ms() {
    assert_eq!(process_delayed_frame(99, 4_000), Ok(Outcome::Sent));
    assert_eq!(
        process_delayed_frame(101, 4_000),
        Err(DropReason::QueueTimeout)
    );
}
