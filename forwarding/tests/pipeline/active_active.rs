//! Two redundancy groups on two nodes: the LAN is active on one, the WAN on the other.

use std::time::Duration;

use forwarding::Outcome;
use forwarding::io::port::Offload;
use forwarding::state::outbox::{InputFrame, PipelineStage};
use types::{DropReason, Epoch, ForwardingState, Giid, GroupId, NodeId, SessionChange, TcpState};

use crate::support::frames::FrameBuilder;
use crate::support::{
    CLIENT, CLIENT_MAC, LAN, LAN_DEVICE_MAC, LAN_VIRTUAL_MAC, SERVER, SERVER_MAC, SOURCE_NAT_IP,
    TestBench, WAN, WAN_VIRTUAL_MAC, frame_from_client, frame_from_server, plan, source_port,
};

const LAN_GROUP: GroupId = GroupId::First;
const WAN_GROUP: GroupId = GroupId::Second;

/// Creates a node that is active for `group` only.
fn node_active_for(number: u8, group: GroupId) -> TestBench {
    let mut plan = plan(NodeId(number), 1);
    plan.interfaces[WAN.0].group = WAN_GROUP;
    let mut bench = TestBench::with_plan(plan);
    bench.roles[group] = ForwardingState::Active(Epoch::NONE.next_claimable_by(NodeId(number)));
    bench.start_batch();
    bench
}

/// Creates two nodes: the first is active for the LAN, the second for the WAN.
fn active_active_pair() -> (TestBench, TestBench) {
    let outside = node_active_for(2, WAN_GROUP);
    *outside.shared.interfaces_verified_on_standby.lock() = vec![Giid(2)];
    (node_active_for(1, LAN_GROUP), outside)
}

/// Delivers the single frame that `from` sent over the fabric to `to`, and returns the result.
fn deliver_over_fabric(from: &mut TestBench, to: &mut TestBench) -> Result<Outcome, DropReason> {
    assert_eq!(from.outbox.fabric_frames.len(), 1);
    let (interface, mut frame) = from.outbox.fabric_frames.remove(0);
    let input = InputFrame {
        ingress: to.topology.by_giid(interface).unwrap().port,
        frame: &mut frame,
        offload: Offload::None,
        stage: PipelineStage::FromPeer,
    };
    to.shards[0].process(input, &mut to.outbox)
}

fn replicate_changes(from: &mut TestBench, to: &mut TestBench) -> Vec<SessionChange> {
    let changes = from.take_session_changes();
    to.shards[0].install_replicated_changes(&changes, &mut to.outbox);
    changes
}

fn request_frame() -> Vec<u8> {
    frame_from_client(SERVER).udp(40_000, 53, b"question")
}

/// Sends a request through both nodes, which opens a session. Returns the translated source port.
fn send_request_returning_nat_port(inside: &mut TestBench, outside: &mut TestBench) -> u16 {
    assert_eq!(
        inside.receive(LAN, request_frame()),
        Ok(Outcome::SentToPeer)
    );
    assert_eq!(deliver_over_fabric(inside, outside), Ok(Outcome::Sent));
    source_port(&outside.take_single_sent_frame().1)
}

#[test]
fn first_reply_matches_its_session_before_replication() {
    let (mut inside, mut outside) = active_active_pair();
    assert_eq!(
        inside.receive(LAN, request_frame()),
        Ok(Outcome::SentToPeer)
    );
    assert_eq!(
        inside.outbox.fabric_frames[0].1,
        request_frame(),
        "it crosses the fabric unmodified"
    );
    assert_eq!(
        deliver_over_fabric(&mut inside, &mut outside),
        Ok(Outcome::Sent)
    );
    let (egress, frame) = outside.take_single_sent_frame();
    let port = source_port(&frame);
    let sent = FrameBuilder::new(WAN_VIRTUAL_MAC, SERVER_MAC, SOURCE_NAT_IP, SERVER).ttl(63);
    assert_eq!((egress, frame), (WAN, sent.udp(port, 53, b"question")));
    assert_eq!((inside.session_count(), outside.session_count()), (0, 1));

    outside
        .receive(WAN, frame_from_server().udp(53, port, b"answer"))
        .unwrap();
    // Sending from the LAN's virtual MAC address would make the switches send LAN traffic to this node.
    let sent = FrameBuilder::new(LAN_DEVICE_MAC, CLIENT_MAC, SERVER, CLIENT).ttl(63);
    assert_eq!(
        outside.take_single_sent_frame(),
        (LAN, sent.udp(53, 40_000, b"answer"))
    );
}

#[test]
fn only_the_owning_node_updates_and_expires_a_session() {
    let (mut inside, mut outside) = active_active_pair();
    send_request_returning_nat_port(&mut inside, &mut outside);
    replicate_changes(&mut outside, &mut inside);
    send_request_returning_nat_port(&mut inside, &mut outside);
    assert_eq!(
        (inside.take_sent_frames(), inside.take_session_changes()),
        (Vec::new(), Vec::new())
    );

    for bench in [&mut inside, &mut outside] {
        bench.advance(Duration::from_hours(1));
        while bench.shards[0].expire_sessions_and_frames(&mut bench.outbox) {}
    }
    assert_eq!((inside.session_count(), outside.session_count()), (1, 0));
    replicate_changes(&mut outside, &mut inside);
    assert_eq!(inside.session_count(), 0);
}

#[test]
fn session_stops_using_the_fabric_once_one_node_is_active_for_both_groups() {
    let (mut inside, mut outside) = active_active_pair();
    let port = send_request_returning_nat_port(&mut inside, &mut outside);
    replicate_changes(&mut outside, &mut inside);
    let epoch = Epoch(0x201);
    inside.roles[WAN_GROUP] = ForwardingState::Active(epoch);
    inside.start_batch();

    assert_eq!(inside.receive(LAN, request_frame()), Ok(Outcome::Sent));
    assert_eq!(source_port(&inside.take_single_sent_frame().1), port);
    inside
        .receive(WAN, frame_from_server().udp(53, port, b"answer"))
        .unwrap();
    assert_eq!(inside.take_single_sent_frame().1[6..12], LAN_VIRTUAL_MAC.0);
    let ranks: Vec<_> = inside
        .take_session_changes()
        .iter()
        .map(SessionChange::epoch_and_version)
        .collect();
    assert_eq!(
        ranks,
        [(epoch, 1)],
        "the epoch is that of the session's group"
    );
}

#[test]
fn packet_crosses_the_fabric_at_most_once_or_is_dropped_with_a_reason() {
    let (mut inside, mut elsewhere) = (
        node_active_for(1, LAN_GROUP),
        node_active_for(2, GroupId::Third),
    );
    inside.receive(LAN, request_frame()).unwrap();
    assert_eq!(
        deliver_over_fabric(&mut inside, &mut elsewhere),
        Err(DropReason::Standby)
    );
    assert_eq!(elsewhere.outbox.fabric_frames, []);

    inside.outbox.queues_are_full = true;
    assert_eq!(
        inside.receive(LAN, request_frame()),
        Err(DropReason::FabricDown)
    );
}

#[test]
fn frames_are_dropped_on_an_interface_for_which_the_peer_is_active() {
    let (_, mut outside) = active_active_pair();
    assert_eq!(
        outside.receive(LAN, request_frame()),
        Err(DropReason::Standby)
    );
    assert_eq!(outside.session_count(), 0);
}

/// Sends `requests` requests over the fabric, with replies of `answer` bytes. Returns the session's translated port.
fn exchange_udp_returning_nat_port(
    inside: &mut TestBench,
    outside: &mut TestBench,
    requests: usize,
    answer: usize,
) -> u16 {
    let port = send_request_returning_nat_port(inside, outside);
    replicate_changes(outside, inside);
    for _ in 1..requests {
        let large = frame_from_client(SERVER).udp(40_000, 53, &[0; 1_000]);
        assert_eq!(inside.receive(LAN, large), Ok(Outcome::SentToPeer));
        assert_eq!(deliver_over_fabric(inside, outside), Ok(Outcome::Sent));
        let answer = frame_from_server().udp(53, port, &vec![0; answer]);
        assert_eq!(outside.receive(WAN, answer), Ok(Outcome::Sent));
        outside.take_sent_frames();
    }
    port
}

#[test]
fn upload_session_moves_to_its_ingress_node_without_packet_loss() {
    let (mut inside, mut outside) = active_active_pair();
    let port = exchange_udp_returning_nat_port(&mut inside, &mut outside, 1_024, 10);
    let answer = || frame_from_server().udp(53, port, b"answer");
    let offer = replicate_changes(&mut outside, &mut inside);
    outside.shards[0].install_replicated_changes(&offer, &mut outside.outbox);
    assert_eq!(inside.receive(LAN, request_frame()), Ok(Outcome::Sent));
    assert_eq!(source_port(&inside.take_single_sent_frame().1), port);
    assert_eq!(outside.receive(WAN, answer()), Ok(Outcome::Sent));

    let taken = replicate_changes(&mut inside, &mut outside);
    assert_eq!(outside.receive(WAN, answer()), Ok(Outcome::SentToPeer));
    assert_eq!(
        deliver_over_fabric(&mut outside, &mut inside),
        Ok(Outcome::Sent)
    );
    assert_eq!(inside.take_single_sent_frame().0, LAN);
    let ended = replicate_changes(&mut outside, &mut inside);
    assert!(matches!(ended[..], [SessionChange::Remove { id, .. }] if id.group() == WAN_GROUP));
    // Installing the same changes again has no effect.
    for bench in [&mut inside, &mut outside] {
        bench.shards[0]
            .install_replicated_changes(&[&offer[..], &taken].concat(), &mut bench.outbox);
        assert_eq!(bench.session_count(), 1);
    }
    assert_eq!(inside.receive(LAN, request_frame()), Ok(Outcome::Sent));
    assert_eq!(inside.counters[0].sessions_transferred_from_peer.get(), 1);
}

#[test]
fn short_or_symmetric_session_does_not_move_between_nodes() {
    for (requests, answer) in [(1_023, 10), (2_048, 1_000)] {
        let (mut inside, mut outside) = active_active_pair();
        exchange_udp_returning_nat_port(&mut inside, &mut outside, requests, answer);
        replicate_changes(&mut outside, &mut inside);
        assert_eq!(
            inside.receive(LAN, request_frame()),
            Ok(Outcome::SentToPeer)
        );
    }
}

#[test]
fn ownership_transfer_to_the_peer_does_not_recreate_an_expired_session() {
    let (mut inside, mut outside) = active_active_pair();
    exchange_udp_returning_nat_port(&mut inside, &mut outside, 1_024, 10);
    let offer = outside.take_session_changes();
    outside.advance(Duration::from_hours(1));
    while outside.shards[0].expire_sessions_and_frames(&mut outside.outbox) {}
    replicate_changes(&mut outside, &mut inside);
    inside.shards[0].install_replicated_changes(&offer[offer.len() - 1..], &mut inside.outbox);
    assert_eq!(inside.session_count(), 0);
    assert!(matches!(
        inside.take_session_changes()[..],
        [SessionChange::Remove { .. }]
    ));
}

#[test]
fn session_ownership_is_not_transferred_to_a_node_that_cannot_reach_its_egress() {
    let (mut inside, mut outside) = active_active_pair();
    outside.shared.interfaces_verified_on_standby.lock().clear();
    exchange_udp_returning_nat_port(&mut inside, &mut outside, 1_024, 10);
    replicate_changes(&mut outside, &mut inside);
    assert_eq!(
        inside.receive(LAN, request_frame()),
        Ok(Outcome::SentToPeer)
    );
}

#[test]
fn tcp_reset_during_a_session_transfer_reaches_the_new_owner() {
    const SYN: u8 = 2;
    const RST: u8 = 4;
    const ACK: u8 = 16;
    let (mut inside, mut outside) = active_active_pair();
    let send = |inside: &mut TestBench, outside: &mut TestBench, flags| {
        let segment = frame_from_client(SERVER).tcp((40_000, 443), flags, 1, 1, b"");
        assert_eq!(inside.receive(LAN, segment), Ok(Outcome::SentToPeer));
        assert_eq!(deliver_over_fabric(inside, outside), Ok(Outcome::Sent));
        source_port(&outside.take_sent_frames().pop().unwrap().1)
    };
    let port = send(&mut inside, &mut outside, SYN);
    let answer = frame_from_server().tcp((443, port), SYN | ACK, 1, 1, b"");
    outside.receive(WAN, answer).unwrap();
    replicate_changes(&mut outside, &mut inside);
    for _ in 1..1_024 {
        send(&mut inside, &mut outside, ACK);
    }
    let offer = outside.take_session_changes();
    send(&mut inside, &mut outside, RST);
    inside.shards[0].install_replicated_changes(&offer, &mut inside.outbox);
    replicate_changes(&mut inside, &mut outside);
    replicate_changes(&mut outside, &mut inside);
    let last = replicate_changes(&mut inside, &mut outside);
    let [SessionChange::Remove { .. }, SessionChange::Put(record)] = &last[..] else {
        panic!("{last:?}");
    };
    assert_eq!(record.tcp, Some(TcpState::Reset));
    assert_eq!((inside.session_count(), outside.session_count()), (1, 1));
}
