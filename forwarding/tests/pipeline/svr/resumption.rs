//! What the hosts of a connection hear when its session is back.

use std::mem::take;

use forwarding::Count;
use types::Endpoint;
use wire::Payload;

use super::sites::Sites;
use super::world::{ACK, SYN, World, client, counted, key, only, packet, server, upload};

const RST: u8 = 0x04;
const PORT: u16 = 40_000;

/// A connection that stands at 100 towards the server and at 900 back, and the client as the server sees it.
fn connected() -> (World, Endpoint) {
    let mut world = World::new(Sites {
        hides: true,
        ..Sites::default()
    });
    let seen = world.connect(PORT);
    (world, seen)
}

/// The same after a restart of the hub, when both hosts have been asked.
fn asked() -> (World, Endpoint) {
    let (mut world, seen) = connected();
    world.restart_hub();
    world.run(1_000);
    assert_eq!(asked_at(&mut world), [443, PORT]);
    (world, seen)
}

/// The ports of those who have been asked since the last call.
fn asked_at(world: &mut World) -> Vec<u16> {
    let questions = take(&mut world.questions).into_iter();
    questions.map(|it| key(&it).dst.port).collect()
}

fn of_server(to: Endpoint, flags: u8, seq: u32) -> Vec<u8> {
    server(&to.ip.to_string()).tcp((443, to.port), flags, seq, 100, b"")
}

/// The ports and the sequence number that each error among `frames` quotes.
fn errors(frames: &[Vec<u8>]) -> Vec<(u16, u16, u32)> {
    let quoted = |frame: &Vec<u8>| {
        let Payload::IcmpError(error) = packet(frame).payload else {
            return None;
        };
        let seq = u32::from_be_bytes(frame[frame.len() - 16..][..4].try_into().unwrap());
        Some((
            error.embedded.key.src.port,
            error.embedded.key.dst.port,
            seq,
        ))
    };
    frames.iter().filter_map(quoted).collect()
}

#[test]
fn a_server_that_has_sent_in_vain_is_told_of_its_first_lost_byte_and_its_client_of_nothing() {
    let (mut world, seen) = asked();
    assert_eq!(errors(&world.answer(of_server(seen, ACK, 3_900))), []);
    let told = errors(&world.ask(upload(PORT, ACK, b"")));
    assert_eq!(told, [(443, seen.port, 900); 4]);
    assert!(world.works(PORT, seen));
    assert_eq!(
        [&world.branch, &world.hub].map(|it| counted(it, Count::Hurried)),
        [0, 1]
    );
}

#[test]
fn so_is_a_client_by_the_router_that_has_lost_nothing() {
    let (mut world, seen) = asked();
    assert_eq!(
        errors(&world.ask(client().tcp((PORT, 443), ACK, 600, 900, b""))),
        []
    );
    let told = errors(&world.answer(of_server(seen, ACK, 900)));
    assert_eq!(told, [(PORT, 443, 100); 4]);
}

#[test]
fn hosts_that_miss_nothing_get_no_error() {
    let (mut world, seen) = asked();
    assert!(world.works(PORT, seen));
    assert!(world.at_server.is_empty() && world.at_client.is_empty());
}

#[test]
fn a_reset_for_the_question_ends_nothing_and_any_other_passes() {
    let (mut world, seen) = asked();
    assert!(world.answer(of_server(seen, RST, 0)).is_empty());
    assert_eq!(counted(&world.hub, Count::Refused), 1);
    world.run(15_000);
    assert!(world.works(PORT, seen));

    let (mut world, seen) = asked();
    only(world.answer(of_server(seen, RST, 900)));
}

#[test]
fn a_handshake_and_datagrams_are_left_alone() {
    let (mut world, _) = connected();
    let seen = key(&only(world.ask(upload(PORT + 1, SYN, b"")))).src;
    only(world.answer(of_server(seen, SYN | ACK, 899)));
    only(world.ask(client().udp(PORT, 53, b"question")));
    world.restart_hub();
    world.run(1_000);
    assert_eq!(asked_at(&mut world), [443, PORT]);
}

#[test]
fn a_host_whose_address_is_not_known_yet_is_asked_when_it_is() {
    let (mut world, _) = connected();
    world.restart_hub();
    let known = world.hub.shared.neighbors.load_full();
    world
        .hub
        .know(&[(2, super::sites::NAT, crate::support::WAN_VIRTUAL)]);
    while world.hub.sessions() == 0 {
        world.run(10);
    }
    assert_eq!(asked_at(&mut world), [PORT]);
    world.hub.shared.neighbors.store(known);
    world.run(20);
    assert_eq!(asked_at(&mut world), [443]);
}

#[test]
fn a_peer_that_loses_a_session_again_and_again_has_the_host_here_asked_once_in_a_while() {
    let (mut world, _) = asked();
    world.restart_hub();
    world.run(3_000);
    assert_eq!(asked_at(&mut world), [443]);
    world.restart_hub();
    world.run(1_000);
    assert_eq!(asked_at(&mut world), [443, PORT]);
}

#[test]
fn nobody_is_asked_if_that_is_not_wanted() {
    let mut world = World::new(Sites {
        resumes_tcp: false,
        ..Sites::default()
    });
    let seen = world.connect(PORT);
    world.restart_hub();
    world.run(1_000);
    assert!(world.works(PORT, seen) && world.questions.is_empty());
}
