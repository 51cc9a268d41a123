//! Two redundancy groups on two nodes: the LAN is active on one, the WAN on the other.

use std::time::Duration;

use forwarding::Outcome;
use forwarding::io::port::Offload;
use forwarding::state::outbox::{InputFrame, Stage};
use types::{DropReason, Epoch, Giid, GroupId, NodeId, Part, SessionChange, TcpState};

use crate::support::frames::Build;
use crate::support::{
    Bench, CLIENT, CLIENT_MAC, EXTERNAL, LAN, LAN_DEVICE, LAN_VIRTUAL, SERVER, SERVER_MAC, WAN,
    WAN_VIRTUAL, from_client, from_server, plan, source_port,
};

const OF_LAN: GroupId = GroupId::First;
const OF_WAN: GroupId = GroupId::Second;

/// A node that has one of the two groups.
fn node(number: u8, group: GroupId) -> Bench {
    let mut plan = plan(NodeId(number), 1);
    plan.interfaces[WAN.0].group = OF_WAN;
    let mut bench = Bench::with(plan);
    bench.parts[group] = Part::Active(Epoch::NONE.next_for(NodeId(number)));
    bench.begin();
    bench
}

/// Who has the LAN, and who the WAN.
fn pair() -> (Bench, Bench) {
    let outside = node(2, OF_WAN);
    *outside.shared.reached_from_there.lock() = vec![Giid(2)];
    (node(1, OF_LAN), outside)
}

/// What came of the one frame that has crossed.
fn carry(from: &mut Bench, to: &mut Bench) -> Result<Outcome, DropReason> {
    assert_eq!(from.out.crossed.len(), 1);
    let (interface, mut frame) = from.out.crossed.remove(0);
    let input = InputFrame {
        ingress: to.topology.by_giid(interface).unwrap().port,
        frame: &mut frame,
        offload: Offload::None,
        stage: Stage::Crossed,
    };
    to.shards[0].process(input, &mut to.out)
}

fn replicate(from: &mut Bench, to: &mut Bench) -> Vec<SessionChange> {
    let changes = from.changes();
    to.shards[0].install(&changes, &mut to.out);
    changes
}

fn question() -> Vec<u8> {
    from_client(SERVER).udp(40_000, 53, b"question")
}

/// Opens a session, and gives its port.
fn ask(inside: &mut Bench, outside: &mut Bench) -> u16 {
    assert_eq!(inside.receive(LAN, question()), Ok(Outcome::Crossed));
    assert_eq!(carry(inside, outside), Ok(Outcome::Sent));
    source_port(&outside.only_sent().1)
}

#[test]
fn the_first_answer_finds_its_session_before_anything_is_replicated() {
    let (mut inside, mut outside) = pair();
    assert_eq!(inside.receive(LAN, question()), Ok(Outcome::Crossed));
    assert_eq!(inside.out.crossed[0].1, question(), "it crosses as it came");
    assert_eq!(carry(&mut inside, &mut outside), Ok(Outcome::Sent));
    let (egress, frame) = outside.only_sent();
    let port = source_port(&frame);
    let sent = Build::new(WAN_VIRTUAL, SERVER_MAC, EXTERNAL, SERVER).ttl(63);
    assert_eq!((egress, frame), (WAN, sent.udp(port, 53, b"question")));
    assert_eq!((inside.sessions(), outside.sessions()), (0, 1));

    outside
        .receive(WAN, from_server().udp(53, port, b"answer"))
        .unwrap();
    // The LAN's virtual MAC address would draw the LAN to this node.
    let sent = Build::new(LAN_DEVICE, CLIENT_MAC, SERVER, CLIENT).ttl(63);
    assert_eq!(outside.only_sent(), (LAN, sent.udp(53, 40_000, b"answer")));
}

#[test]
fn only_the_owner_changes_a_session_and_ends_it() {
    let (mut inside, mut outside) = pair();
    ask(&mut inside, &mut outside);
    replicate(&mut outside, &mut inside);
    ask(&mut inside, &mut outside);
    assert_eq!((inside.sent(), inside.changes()), (Vec::new(), Vec::new()));

    for bench in [&mut inside, &mut outside] {
        bench.advance(Duration::from_hours(1));
        while bench.shards[0].expire(&mut bench.out) {}
    }
    assert_eq!((inside.sessions(), outside.sessions()), (1, 0));
    replicate(&mut outside, &mut inside);
    assert_eq!(inside.sessions(), 0);
}

#[test]
fn sessions_go_with_their_group_and_then_nothing_crosses() {
    let (mut inside, mut outside) = pair();
    let port = ask(&mut inside, &mut outside);
    replicate(&mut outside, &mut inside);
    let epoch = Epoch(0x201);
    inside.parts[OF_WAN] = Part::Active(epoch);
    inside.begin();

    assert_eq!(inside.receive(LAN, question()), Ok(Outcome::Sent));
    assert_eq!(source_port(&inside.only_sent().1), port);
    inside
        .receive(WAN, from_server().udp(53, port, b"answer"))
        .unwrap();
    assert_eq!(inside.only_sent().1[6..12], LAN_VIRTUAL.0);
    let ranks: Vec<_> = inside.changes().iter().map(SessionChange::rank).collect();
    assert_eq!(
        ranks,
        [(epoch, 1)],
        "the epoch is that of the session's group"
    );
}

#[test]
fn a_packet_crosses_once_or_ends_for_a_reason() {
    let (mut inside, mut elsewhere) = (node(1, OF_LAN), node(2, GroupId::Third));
    inside.receive(LAN, question()).unwrap();
    assert_eq!(carry(&mut inside, &mut elsewhere), Err(DropReason::Standby));
    assert_eq!(elsewhere.out.crossed, []);

    inside.out.full = true;
    assert_eq!(inside.receive(LAN, question()), Err(DropReason::FabricDown));
}

#[test]
fn frames_for_the_other_nodes_group_are_not_taken() {
    let (_, mut outside) = pair();
    assert_eq!(outside.receive(LAN, question()), Err(DropReason::Standby));
    assert_eq!(outside.sessions(), 0);
}

/// So many questions cross, each with an answer of so many bytes; gives the session's port.
fn converse(inside: &mut Bench, outside: &mut Bench, questions: usize, answer: usize) -> u16 {
    let port = ask(inside, outside);
    replicate(outside, inside);
    for _ in 1..questions {
        let large = from_client(SERVER).udp(40_000, 53, &[0; 1_000]);
        assert_eq!(inside.receive(LAN, large), Ok(Outcome::Crossed));
        assert_eq!(carry(inside, outside), Ok(Outcome::Sent));
        let answer = from_server().udp(53, port, &vec![0; answer]);
        assert_eq!(outside.receive(WAN, answer), Ok(Outcome::Sent));
        outside.sent();
    }
    port
}

#[test]
fn an_upload_goes_to_the_node_where_it_comes_in_and_every_packet_has_a_way_meanwhile() {
    let (mut inside, mut outside) = pair();
    let port = converse(&mut inside, &mut outside, 1_024, 10);
    let answer = || from_server().udp(53, port, b"answer");
    let offer = replicate(&mut outside, &mut inside);
    outside.shards[0].install(&offer, &mut outside.out);
    assert_eq!(inside.receive(LAN, question()), Ok(Outcome::Sent));
    assert_eq!(source_port(&inside.only_sent().1), port);
    assert_eq!(outside.receive(WAN, answer()), Ok(Outcome::Sent));

    let taken = replicate(&mut inside, &mut outside);
    assert_eq!(outside.receive(WAN, answer()), Ok(Outcome::Crossed));
    assert_eq!(carry(&mut outside, &mut inside), Ok(Outcome::Sent));
    assert_eq!(inside.only_sent().0, LAN);
    let ended = replicate(&mut outside, &mut inside);
    assert!(matches!(ended[..], [SessionChange::Remove { id, .. }] if id.group() == OF_WAN));
    // Said again, nothing of it counts.
    for bench in [&mut inside, &mut outside] {
        bench.shards[0].install(&[&offer[..], &taken].concat(), &mut bench.out);
        assert_eq!(bench.sessions(), 1);
    }
    assert_eq!(inside.receive(LAN, question()), Ok(Outcome::Sent));
    assert_eq!(inside.counters[0].moved_in.get(), 1);
}

#[test]
fn a_short_session_stays_and_so_does_one_among_equals() {
    for (questions, answer) in [(1_023, 10), (2_048, 1_000)] {
        let (mut inside, mut outside) = pair();
        converse(&mut inside, &mut outside, questions, answer);
        replicate(&mut outside, &mut inside);
        assert_eq!(inside.receive(LAN, question()), Ok(Outcome::Crossed));
    }
}

#[test]
fn an_offer_does_not_raise_a_session_that_has_ended() {
    let (mut inside, mut outside) = pair();
    converse(&mut inside, &mut outside, 1_024, 10);
    let offer = outside.changes();
    outside.advance(Duration::from_hours(1));
    while outside.shards[0].expire(&mut outside.out) {}
    replicate(&mut outside, &mut inside);
    inside.shards[0].install(&offer[offer.len() - 1..], &mut inside.out);
    assert_eq!(inside.sessions(), 0);
    assert!(matches!(
        inside.changes()[..],
        [SessionChange::Remove { .. }]
    ));
}

#[test]
fn nothing_is_offered_to_a_node_that_is_not_known_to_have_a_way() {
    let (mut inside, mut outside) = pair();
    outside.shared.reached_from_there.lock().clear();
    converse(&mut inside, &mut outside, 1_024, 10);
    replicate(&mut outside, &mut inside);
    assert_eq!(inside.receive(LAN, question()), Ok(Outcome::Crossed));
}

#[test]
fn a_connection_that_ends_while_it_is_offered_ends_for_its_heir_as_well() {
    const SYN: u8 = 2;
    const RST: u8 = 4;
    const ACK: u8 = 16;
    let (mut inside, mut outside) = pair();
    let send = |inside: &mut Bench, outside: &mut Bench, flags| {
        let segment = from_client(SERVER).tcp((40_000, 443), flags, 1, 1, b"");
        assert_eq!(inside.receive(LAN, segment), Ok(Outcome::Crossed));
        assert_eq!(carry(inside, outside), Ok(Outcome::Sent));
        source_port(&outside.sent().pop().unwrap().1)
    };
    let port = send(&mut inside, &mut outside, SYN);
    let answer = from_server().tcp((443, port), SYN | ACK, 1, 1, b"");
    outside.receive(WAN, answer).unwrap();
    replicate(&mut outside, &mut inside);
    for _ in 1..1_024 {
        send(&mut inside, &mut outside, ACK);
    }
    let offer = outside.changes();
    send(&mut inside, &mut outside, RST);
    inside.shards[0].install(&offer, &mut inside.out);
    replicate(&mut inside, &mut outside);
    replicate(&mut outside, &mut inside);
    let last = replicate(&mut inside, &mut outside);
    let [SessionChange::Remove { .. }, SessionChange::Put(record)] = &last[..] else {
        panic!("{last:?}");
    };
    assert_eq!(record.tcp, Some(TcpState::Reset));
    assert_eq!((inside.sessions(), outside.sessions()), (1, 1));
}
