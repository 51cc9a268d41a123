//! Tests of which flows are offloaded to the fast path.

use std::time::Duration;

use forwarding::io::port::Offload;
use forwarding::{FlowEntry, NeighborKey, Outcome};
use types::{Epoch, FlowKey, Giid, NodeId, Protocol};

use crate::support::{
    Bench, CLIENT, EXTERNAL, GATEWAY, LAN, LAN_VIRTUAL, SERVER, WAN, from_client, from_server,
    plan, source_port,
};

fn key(src: (&str, u16), dst: (&str, u16)) -> FlowKey {
    let endpoint = |(ip, port): (&str, u16)| types::Endpoint::new(ip.parse().unwrap(), port);
    FlowKey {
        src: endpoint(src),
        dst: endpoint(dst),
        protocol: Protocol::UDP,
    }
}

/// The client asks twice; the port that it is translated to.
fn ask_twice(bench: &mut Bench) -> u16 {
    for _ in 0..2 {
        let frame = from_client(SERVER).udp(40_000, 53, b"question");
        assert_eq!(bench.receive(LAN, frame), Ok(Outcome::Sent));
    }
    let (_, sent) = bench.sent().remove(0);
    source_port(&sent)
}

#[test]
fn a_flow_is_taught_as_it_was_decided() {
    let mut bench = Bench::active();
    let external = ask_twice(&mut bench);
    let forward = FlowEntry {
        waypoint: None,
        ingress: Giid(1),
        groups: xdp::Groups::default(),
        mac: LAN_VIRTUAL,
        arrives: key((CLIENT, 40_000), (SERVER, 53)),
        leaves: key((EXTERNAL, external), (SERVER, 53)),
        neighbor: NeighborKey {
            interface: Giid(2),
            ip: SERVER.parse().unwrap(),
        },
    };
    assert_eq!(bench.offloaded(), [forward]);

    for _ in 0..2 {
        let answer = from_server().udp(53, external, b"answer");
        assert_eq!(bench.receive(WAN, answer), Ok(Outcome::Sent));
    }
    let [reverse] = bench.offloaded()[..] else {
        panic!("the way back alone");
    };
    assert_eq!(reverse.arrives, forward.leaves.reversed());
    assert_eq!(reverse.leaves, forward.arrives.reversed());
    assert_eq!(bench.out.evicted_flows, []);
}

#[test]
fn a_backlog_keeps_a_correct_entry_and_restores_a_missing_one() {
    let mut bench = Bench::active();
    for _ in 0..8 {
        ask_twice(&mut bench);
    }
    assert_eq!(bench.out.evicted_flows, []);
    // This also removes the entry from the fake fast path.
    let installed = bench.offloaded();
    assert_eq!(installed.len(), 1);
    for _ in 0..32 {
        ask_twice(&mut bench);
    }
    assert_eq!(bench.offloaded(), installed);
}

#[test]
fn a_flow_with_checksum_offload_is_offloaded() {
    let mut bench = Bench::active();
    for _ in 0..2 {
        let frame = from_client(SERVER).udp(40_000, 53, b"question");
        let sent = bench.receive_at(0, LAN, frame, Offload::ChecksumMissing);
        assert_eq!(sent, Ok(Outcome::Sent));
    }
    assert_eq!(bench.offloaded().len(), 1);
}

#[test]
fn what_turns_back_inside_is_never_taught() {
    let mut bench = Bench::active();
    let external = ask_twice(&mut bench);
    bench.offloaded();
    for _ in 0..4 {
        let frame = from_client(EXTERNAL).udp(50_000, external, b"to another inside");
        assert_eq!(bench.receive(LAN, frame), Ok(Outcome::HandedOver));
    }
    assert_eq!(bench.offloaded(), []);
    let frame = from_client(GATEWAY).udp(1, 2, b"for us");
    assert!(bench.receive(LAN, frame).is_err());
    assert_eq!(bench.offloaded(), []);
}

#[test]
fn a_session_lives_as_long_as_the_fast_path_sees_it() {
    let mut bench = Bench::active();
    ask_twice(&mut bench);
    let step = |bench: &mut Bench, seen| {
        bench.advance(Duration::from_secs(100));
        bench.out.repeated.last = seen;
        while bench.shards[0].expire(&mut bench.out) {}
        bench.sessions()
    };
    let now = bench.now + Duration::from_secs(99);
    assert_eq!(step(&mut bench, Some(now)), 1);
    assert_eq!(bench.out.evicted_flows, []);
    assert_eq!(step(&mut bench, Some(now)), 0);
    assert_eq!(
        bench.out.evicted_flows,
        [key((CLIENT, 40_000), (SERVER, 53))]
    );
}

/// Invariant 4: the standby's fast path knows the sessions before it takes over.
#[test]
fn a_standby_teaches_what_the_active_node_tells() {
    let mut first = Bench::active();
    let external = ask_twice(&mut first);
    let answer = from_server().udp(53, external, b"answer");
    assert_eq!(first.receive(WAN, answer), Ok(Outcome::Sent));
    let changes = first.changes();

    let mut second = Bench::with(plan(NodeId(2), 1));
    second.shards[0].install(&changes, &mut second.out);
    let offloaded = second.offloaded();
    let arrives: Vec<_> = offloaded.iter().map(|flow| flow.arrives).collect();
    let forward = key((CLIENT, 40_000), (SERVER, 53));
    let reverse = key((SERVER, 53), (EXTERNAL, external));
    assert_eq!(arrives, [forward, reverse]);
    assert_eq!(
        first.offloaded()[0],
        offloaded[0],
        "both nodes decide alike"
    );

    second.open(Epoch(0x202));
    let frame = from_client(SERVER).udp(40_000, 53, b"question");
    assert_eq!(second.receive(LAN, frame), Ok(Outcome::Sent));
    assert_eq!(second.offloaded(), [], "it is known");
}

/// Another generation of its configuration, and it knows no flow any more: neither when it saw a packet last.
#[test]
fn a_session_is_not_idle_because_the_fast_path_has_forgotten_it() {
    let mut bench = Bench::active();
    ask_twice(&mut bench);
    let mut sessions_after = |seconds, generation| {
        bench.generation = generation;
        bench.advance(Duration::from_secs(seconds));
        while bench.shards[0].expire(&mut bench.out) {}
        bench.sessions()
    };
    assert_eq!(sessions_after(8, 2), 1);
    assert_eq!(sessions_after(8, 2), 1, "ten seconds from then");
    assert_eq!(sessions_after(8, 2), 0);
}
