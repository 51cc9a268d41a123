//! Sessions begin with metadata and go on without; what arrives is what was sent.

use forwarding::Count;
use types::{DropReason, Protocol};
use wire::Payload;
use wire::svr::COOKIE;

use super::sites::{HUB, NAT, Sites};
use super::world::{
    ACK, SYN, World, client, client_v6, counted, data, download, key, only, packet, server, upload,
};
use crate::support::{CLIENT, CLIENT_V6, from_client};

#[test]
fn tcp_has_metadata_in_its_syn_and_the_answer_and_not_a_byte_more_afterwards() {
    let mut world = World::new(Sites::default());
    let syn = upload(40_000, SYN, b"");
    let arrived = only(world.ask(syn.clone()));
    assert_eq!(arrived[34..], syn[34..]);
    assert_eq!((key(&arrived), packet(&arrived).ttl), (key(&syn), 62));
    let between = key(&world.crossed[0].frame);
    assert_eq!(
        [between.src.ip, between.dst.ip].map(|it| it.to_string()),
        [NAT, HUB]
    );
    assert!(!world.crossed[0].frame.windows(5).any(|it| it == b"staff"));
    only(world.answer(download(key(&syn).src, SYN | ACK, b"")));
    only(world.ask(upload(40_000, ACK, b"")));
    assert_eq!(world.signed(), [true, true, false]);

    let full = upload(40_000, ACK, &[7; 1_460]);
    assert_eq!(only(world.ask(full.clone()))[34..], full[34..]);
    assert_eq!(world.crossed[0].frame.len(), full.len());
    assert!(world.works(40_000, key(&syn).src) && world.works(40_000, key(&syn).src));
    assert_eq!(world.signed(), [false; 5]);
    for bench in [&mut world.branch, &mut world.hub] {
        let offloaded = bench.offloaded();
        let is_taught = |key| {
            offloaded
                .iter()
                .any(|it| it.arrives == key || it.leaves == key)
        };
        assert!(is_taught(key(&syn)) && is_taught(key(&syn).reversed()));
        let sessions = bench.shards.iter().flat_map(|it| it.table().iter());
        let tenants: Vec<_> = sessions
            .map(|(_, it)| it.tenant().unwrap().as_str())
            .collect();
        assert_eq!(tenants, ["staff"]);
    }
}

#[test]
fn datagrams_and_echoes_of_both_families_and_any_size_arrive_as_they_were_sent() {
    let mut world = World::new(Sites::default());
    for (client, server, at) in [
        (client(), server(CLIENT), 34),
        (client_v6(), server(CLIENT_V6), 54),
    ] {
        for (port, length) in (5_000..).zip([0, 1, 900, 1_000, 1_100, 1_444]) {
            let bytes = vec![0xd7; length];
            for (there, back) in [
                (client.udp(port, 53, &bytes), server.udp(53, port, &bytes)),
                (
                    client.echo(true, port, &bytes),
                    server.echo(false, port, &bytes),
                ),
            ] {
                for _ in 0..3 {
                    world.crossed.clear();
                    assert_eq!(
                        only(world.ask(there.clone()))[at..],
                        there[at..],
                        "{length}"
                    );
                    assert_eq!(
                        only(world.answer(back.clone()))[at..],
                        back[at..],
                        "{length}"
                    );
                }
                assert!(
                    world
                        .crossed
                        .iter()
                        .all(|it| key(&it.frame).protocol == Protocol::UDP)
                );
                assert_eq!(world.signed(), [false; 2], "{length}");
            }
        }
    }
    assert!(
        world
            .branch
            .offloaded()
            .iter()
            .all(|it| it.arrives.protocol == it.leaves.protocol)
    );
}

#[test]
fn fragments_follow_metadata_that_goes_by_itself() {
    let mut world = World::new(Sites {
        has_nat: false,
        ..Sites::default()
    });
    let datagram = client().datagram(5_000, 53, &[3; 2_000]);
    let (first, last) = datagram.split_at(1_480);
    for (offset, more, piece) in [(0, true, first), (1_480, false, last)] {
        let fragment = client().fragment(offset, more).ip(17, piece);
        assert_eq!(only(world.ask(fragment.clone()))[26..], fragment[26..]);
    }
}

#[test]
fn a_datagram_that_overtakes_its_metadata_waits_for_it_and_not_for_ever() {
    let mut world = World::new(Sites {
        recovery: svr::Recovery::Disabled,
        ..Sites::default()
    });
    let late = std::rc::Rc::new(std::cell::RefCell::new(Vec::new()));
    let kept = std::rc::Rc::clone(&late);
    world.loses = Box::new(move |it| {
        let is_metadata =
            key(&it.frame).dst.port > 16_384 && data(&it.frame).starts_with(&COOKIE) && it.to_hub;
        kept.borrow_mut().extend(is_metadata.then(|| it.clone()));
        is_metadata
    });
    for port in [5_000, 5_001] {
        assert!(world.ask(client().udp(port, 443, &[9; 1_350])).is_empty());
    }
    world.inject(late.borrow()[0].clone()).unwrap();
    world.run(1_500);
    assert_eq!(
        key(&only(std::mem::take(&mut world.at_server))).src.port,
        5_000
    );
    assert_eq!(world.hub.drops(DropReason::UnknownWaypoint), 1);
}

#[test]
fn an_echo_that_does_not_fit_into_a_datagram_is_answered_with_the_size_that_does() {
    let mut world = World::new(Sites::default());
    assert!(
        world
            .ask(client().dont_fragment().echo(true, 1, &[0; 1_472]))
            .is_empty()
    );
    let error = only(std::mem::take(&mut world.at_client));
    assert_eq!(
        (&error[34..36], &error[40..42]),
        (&[3, 4][..], &1_492_u16.to_be_bytes()[..])
    );
}

#[test]
fn metadata_ends_also_where_only_one_side_speaks() {
    let mut world = World::new(Sites::default());
    for _ in 0..12 {
        only(world.ask(client().udp(5_000, 514, b"log")));
    }
    let up = world.signed();
    assert_eq!(
        (up[..9] == [true; 9], up[9..] == [false; 4]),
        (true, true),
        "{up:?}"
    );

    only(world.ask(client().udp(5_001, 554, b"play")));
    for _ in 0..12 {
        only(world.answer(server(CLIENT).udp(554, 5_001, b"video")));
    }
    assert!(
        world
            .signed()
            .ends_with(&[true, false, false, false, false])
    );
}

#[test]
fn a_payload_that_begins_like_metadata_is_not_taken_for_some() {
    let mut world = World::new(Sites::default());
    world.connect(40_000);
    let captured = data(&world.crossed[0].frame).to_vec();
    for payload in [&COOKIE[..], &captured, &[COOKIE; 182].concat()] {
        let mut stream = Vec::<u8>::new();
        for segment in world.ask(upload(40_000, ACK, payload)) {
            let Payload::Tcp { seq, .. } = packet(&segment).payload else {
                panic!()
            };
            assert_eq!(seq as usize, 100 + stream.len());
            stream.extend(data(&segment));
        }
        assert_eq!(stream, payload);
        for _ in 0..2 {
            assert_eq!(
                data(&only(world.ask(client().udp(5_000, 53, payload)))),
                payload
            );
            assert_eq!(
                data(&only(world.answer(server(CLIENT).udp(53, 5_000, payload)))),
                payload
            );
        }
    }
    assert_eq!(counted(&world.branch, Count::FalsePositive), 8);
}

#[test]
fn a_packet_with_a_wrong_checksum_gets_no_right_one() {
    let mut world = World::new(Sites::default());
    let mut frame = client().udp(5_000, 53, b"query");
    *frame.last_mut().unwrap() ^= 1;
    assert!(world.ask(frame).is_empty());
    assert_eq!(world.branch.drops(DropReason::BadChecksum), 1);
}

#[test]
fn the_hub_has_a_policy_of_its_own() {
    let mut world = World::new(Sites {
        admitted: "board",
        ..Sites::default()
    });
    assert!(world.ask(upload(40_000, SYN, b"")).is_empty());
    assert_eq!(
        (
            world.hub.drops(DropReason::AccessDenied),
            world.hub.sessions()
        ),
        (1, 0)
    );
}

#[test]
fn errors_find_their_way_back_from_the_hub_and_from_behind_it() {
    let mut world = World::new(Sites {
        has_nat: false,
        ..Sites::default()
    });
    let probe = client().ttl(2).udp(5_000, 53, b"far?");
    assert!(world.ask(probe.clone()).is_empty());
    let expired = only(std::mem::take(&mut world.at_client));
    let arrived = only(world.ask(client().udp(5_000, 53, b"there?")));
    let refused =
        only(world.answer(server(CLIENT).icmp(3, 3, &[&[0; 4], &arrived[14..]].concat())));
    for (error, kind) in [(expired, 11), (refused, 3)] {
        let Payload::IcmpError(about) = packet(&error).payload else {
            panic!()
        };
        assert_eq!((error[34], about.embedded.key), (kind, key(&probe)));
    }
}

#[test]
fn sessions_to_the_peers_own_address_are_translated_beside_those_between_waypoints() {
    let mut world = World::new(Sites {
        has_nat: false,
        ..Sites::default()
    });
    let mut plan = world.sites.branch(1);
    plan.peers = std::sync::Arc::clone(&world.branch.topology.plan.peers);
    world.branch.reconfigure(plan);
    let (high, _) = nat::Block::of(20_000).unwrap();
    let mut ports = world.branch.shared.nat.lock();
    ports.revoke(
        super::sites::BRANCH.parse().unwrap(),
        nat::Block::new(1).unwrap(),
    );
    ports.grant(super::sites::BRANCH.parse().unwrap(), high);
    drop(ports);
    for port in 5_000..5_040 {
        world
            .branch
            .receive(
                crate::support::LAN,
                from_client(HUB).udp(port, 30_001, b"?"),
            )
            .unwrap();
        let outside = key(&world.branch.only_sent().1).src;
        let mut back = crate::support::from_server();
        back.src = HUB.parse().unwrap();
        world
            .branch
            .receive(crate::support::WAN, back.udp(30_001, outside.port, b"!"))
            .unwrap();
        assert_eq!(key(&world.branch.only_sent().1).dst.port, port);
    }
}

#[test]
fn sessions_go_on_while_there_are_more_processors() {
    let mut world = World::new(Sites {
        hides: true,
        ..Sites::default()
    });
    let all: Vec<_> = (40_000..40_050)
        .map(|port| (port, world.connect(port)))
        .collect();
    world.signed();
    world.branch.begin_resharding(5);
    world.hub.begin_resharding(2);
    assert!(all.iter().all(|(port, seen)| world.works(*port, *seen)));
    assert_eq!(world.signed(), [false; 100]);
}

#[test]
fn a_first_packet_waits_for_the_servers_address_and_ends_if_there_is_none() {
    // The bench's NAT translates no errors.
    let mut world = World::new(Sites {
        has_nat: false,
        ..Sites::default()
    });
    let mut absent = client();
    absent.dst = "198.51.100.77".parse().unwrap();
    assert!(world.ask(absent.udp(5_000, 53, b"anybody?")).is_empty());
    world.run(10_000);
    assert_eq!(world.hub.drops(DropReason::NeighborUnreachable), 1);
    assert_eq!(only(std::mem::take(&mut world.at_client))[34..36], [3, 1]);
}
