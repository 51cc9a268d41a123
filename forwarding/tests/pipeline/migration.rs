//! Tests that resharding under traffic neither loses nor duplicates a session.

use forwarding::Outcome;
use forwarding::io::port::Offload;
use proptest::prelude::*;
use types::{DropReason, NodeId};

use crate::support::frames::Build;
use crate::support::{
    Bench, CLIENT, CLIENT_MAC, EPOCH, LAN, LAN_VIRTUAL, SERVER, SERVER_MAC, WAN, from_client,
    from_server, plan, source_port,
};

/// What happens while sessions move.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A question of this client arrives at this shard, and its answer at that one.
    Talk(u16, usize, usize),
    /// This shard finds time to let sessions go.
    Move(usize),
    /// The node loses its role and gets it back.
    Switch,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        8 => (0..40_u16, 0..6_usize, 0..6_usize).prop_map(|(port, at, back)| Step::Talk(port, at, back)),
        4 => (0..6_usize).prop_map(Step::Move),
        1 => Just(Step::Switch),
    ];
    proptest::collection::vec(step, 0..80)
}

/// A question of client port `port`, and its answer; the port that it was translated to.
fn talk(bench: &mut Bench, port: u16, at: usize, back: usize) -> u16 {
    let port = 20_000 + port;
    let question = from_client(SERVER).udp(port, 53, b"question");
    let asked = bench.receive_at(at, LAN, question, Offload::None);
    assert_eq!(asked, Ok(Outcome::Sent));
    let external = source_port(&bench.only_sent().1);
    let answer = from_server().udp(53, external, b"answer");
    let answered = bench.receive_at(back, WAN, answer, Offload::None);
    assert_eq!(answered, Ok(Outcome::Sent));
    let expected = Build::new(LAN_VIRTUAL, CLIENT_MAC, SERVER, CLIENT).ttl(63);
    assert_eq!(bench.only_sent().1, expected.udp(53, port, b"answer"));
    external
}

/// Lets go of everything that is somebody else's.
fn settle(bench: &mut Bench) {
    for at in 0..bench.shards.len() {
        while bench.shards[at].migrate_some(&mut bench.out) {}
        assert!(bench.shards[at].take_emptied().is_some());
    }
    bench.deliver();
    bench.shared.steering.settle();
}

proptest! {
    #[test]
    fn packets_find_their_session_wherever_it_is(
        before in 1_usize..6,
        after in 1_usize..6,
        steps in steps(),
    ) {
        prop_assume!(before != after);
        let mut bench = Bench::with(plan(NodeId(1), before));
        bench.open(EPOCH);
        let mut external: Vec<Option<u16>> = vec![None; 40];
        for port in 0..20 {
            external[usize::from(port)] = Some(talk(&mut bench, port, 0, 0));
        }
        bench.begin_resharding(after);
        let shards = bench.shards.len();
        for step in steps {
            match step {
                Step::Talk(port, at, back) => {
                    let got = talk(&mut bench, port, at % shards, back % shards);
                    let known = external[usize::from(port)].get_or_insert(got);
                    prop_assert_eq!(got, *known);
                }
                Step::Move(at) => {
                    bench.shards[at % shards].migrate_some(&mut bench.out);
                    bench.deliver();
                }
                Step::Switch => {
                    bench.close();
                    bench.open(EPOCH);
                }
            }
        }
        settle(&mut bench);
        let sessions = external.iter().flatten().count();
        prop_assert_eq!(bench.sessions(), sessions);
        for (port, known) in (0..).zip(external) {
            if let Some(known) = known {
                prop_assert_eq!(talk(&mut bench, port, 0, 0), known);
            }
        }
        let opened: u64 = bench.counters.iter().map(|counters| counters.opened.get()).sum();
        prop_assert_eq!(opened, sessions as u64);
        let owners = bench.shards.iter().take(after).map(|shard| shard.table().len());
        prop_assert_eq!(owners.sum::<usize>(), sessions);
    }
}

#[test]
fn an_owner_without_room_leaves_the_session_where_it_was() {
    let mut bench = Bench::with(plan(NodeId(1), 1));
    bench.open(EPOCH);
    let external: Vec<_> = (0..40).map(|port| talk(&mut bench, port, 0, 0)).collect();
    bench.begin_resharding(4);
    bench.out.full = true;
    assert!(
        bench.shards[0].migrate_some(&mut bench.out),
        "there is more to do"
    );
    assert!(bench.shards[0].take_emptied().is_none());
    let refused = (20_000..20_040).filter(|port| {
        let question = from_client(SERVER).udp(*port, 53, b"question");
        bench.receive(LAN, question) == Err(DropReason::QueueFull)
    });
    assert!(refused.count() > 10);
    bench.sent();
    bench.out.full = false;
    let again: Vec<_> = (0..40).map(|port| talk(&mut bench, port, 3, 2)).collect();
    assert_eq!(again, external);
    settle(&mut bench);
    assert_eq!(bench.sessions(), 40);
}

/// Under load, a first packet whose flow was another shard's waits for its turn once, like any other.
#[test]
fn first_packets_get_their_turn_while_sessions_move() {
    let mut bench = Bench::with(plan(NodeId(1), 1));
    bench.open(EPOCH);
    bench.begin_resharding(4);
    bench.shards.iter_mut().for_each(|shard| shard.crowd(true));
    for port in 20_000..20_040 {
        let question = from_client(SERVER).udp(port, 53, b"question");
        let asked = bench.receive_at(0, LAN, question, Offload::None);
        assert_eq!(asked, Ok(Outcome::Waiting));
    }
    for shard in &mut bench.shards {
        while let Some(mut input) = shard.next_first() {
            let opened = shard.process_first(&mut input, &mut bench.out);
            assert_eq!(opened, Ok(Outcome::Sent));
        }
    }
    assert_eq!((bench.sent().len(), bench.sessions()), (40, 40));
}

#[test]
fn who_leaves_gives_up_what_waits_for_a_neighbour() {
    let mut bench = Bench::with(plan(NodeId(1), 3));
    bench.open(EPOCH);
    bench.know(&[(1, CLIENT, CLIENT_MAC)]);
    bench.begin();
    for port in 20_000..20_040 {
        let question = from_client(SERVER).udp(port, 53, b"question");
        let asked = bench.receive_at(0, LAN, question, Offload::None);
        assert_eq!(asked, Ok(Outcome::Waiting));
    }
    bench.begin_resharding(1);
    settle(&mut bench);
    for shard in &mut bench.shards[1..] {
        shard.give_up_frames(&mut bench.out);
    }
    bench.deliver();
    assert!(bench.sent().is_empty());

    bench.know(&[(1, CLIENT, CLIENT_MAC), (2, SERVER, SERVER_MAC)]);
    bench.begin();
    assert_eq!((bench.sent().len(), bench.sessions()), (40, 40));
    assert_eq!(bench.shards[0].table().len(), 40);
}
