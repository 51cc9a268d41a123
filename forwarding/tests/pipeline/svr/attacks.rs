//! Tests of forged, replayed and reflected packets.

use forwarding::Count;
use svr::Status;
use types::{DropReason, Endpoint};
use wire::rewrite;
use wire::svr::has_cookie;

use super::sites::Sites;
use super::world::{
    ACK, Crossing, SYN, World, client, counted, data, download, key, only, packet, statuses, upload,
};
use crate::support::DMZ;
use crate::support::frames::Build;

/// Two connections, and the request for metadata that the hub has once sent about the first.
fn overheard() -> (World, Crossing) {
    let mut world = World::new(Sites::default());
    world.connect(40_000);
    world.connect(40_001);
    world.forget();
    world.crossed.clear();
    world.ask(upload(40_000, ACK, b"lost"));
    world.ask(upload(40_001, ACK, b"lost"));
    let enable = world.crossed[1].clone();
    assert!(!enable.to_hub && has_cookie(data(&enable.frame)));
    (world, enable)
}

fn between(crossing: &Crossing, src: Endpoint, dst: Endpoint) -> Crossing {
    let mut changed = crossing.clone();
    rewrite::translate(&mut changed.frame, &packet(&crossing.frame), src, dst).unwrap();
    changed
}

/// Makes frames between the same addresses.
fn like(crossing: &Crossing) -> Build {
    let ip = packet(&crossing.frame);
    Build::new(
        ip.src_mac,
        ip.dst_mac,
        &ip.src.to_string(),
        &ip.dst.to_string(),
    )
}

#[test]
fn a_request_for_metadata_is_believed_once_and_only_as_it_was_sent() {
    let (mut world, enable) = overheard();
    let (flow, other) = (key(&enable.frame), key(&world.crossed[5].frame));
    assert_ne!(flow, other);
    let mut forged = enable.clone();
    *forged.frame.last_mut().unwrap() ^= 1;
    let stranger = Endpoint::new([203, 0, 113, 66].into(), flow.src.port);
    let reflected = Crossing {
        to_hub: true,
        ..between(&enable, key(&world.crossed[0].frame).src, flow.src)
    };
    world.signed();
    for (attack, reason) in [
        (forged, DropReason::MetadataForged),
        (enable.clone(), DropReason::MetadataStale),
        (
            between(&enable, stranger, flow.dst),
            DropReason::MetadataStale,
        ),
        (
            between(&enable, other.src, other.dst),
            DropReason::MetadataStale,
        ),
        (reflected, DropReason::UnknownPeer),
    ] {
        assert_eq!(world.inject(attack), Err(reason));
    }
    world.run(5_000);
    assert_eq!(world.inject(enable), Err(DropReason::MetadataForged));
    only(world.ask(upload(40_000, ACK, b"plain")));
    assert_eq!(world.signed(), [false]);
    let counts = [Count::ReceivedEnable, Count::Forged, Count::Stale];
    assert_eq!(counts.map(|it| counted(&world.branch, it)), [2, 2, 3]);
}

#[test]
fn a_request_that_was_provoked_for_another_flow_of_the_same_wayport_is_not_believed() {
    for has_nat in [true, false] {
        let mut world = World::new(Sites {
            has_nat,
            ..Sites::default()
        });
        let seen = world.connect(40_000);
        let (plain, back) = (world.crossed[2].clone(), world.crossed[1].clone());
        let (flow, to_branch) = (key(&plain.frame), key(&back.frame));
        let src = Endpoint {
            port: 6_666,
            ..flow.src
        };
        let same_ports = Crossing {
            frame: like(&plain).udp(flow.src.port, flow.dst.port, b"junk"),
            ..plain.clone()
        };
        for junk in [between(&plain, src, flow.dst), same_ports] {
            let _unknown = world.inject(junk);
            let (_, request) = world.hub.only_sent();
            let ports = (to_branch.src.port, to_branch.dst.port);
            let replayed = Crossing {
                frame: like(&back).tcp(ports, ACK, 900, 100, data(&request)),
                ..back.clone()
            };
            assert_eq!(world.inject(replayed), Err(DropReason::MetadataStale));
            // It might be true: the hub hears the context, and acknowledges it.
            world.signed();
            world.carry();
            assert_eq!(world.signed(), [true; 2]);
            world.run(1_000);
        }
        let counts = [Count::ReceivedEnable, Count::Recovered, Count::Stale];
        assert_eq!(counts.map(|it| counted(&world.branch, it)), [0, 0, 2]);
        assert!(world.works(40_000, seen));
        assert_eq!(world.signed(), [false; 2]);
    }
}

#[test]
fn a_word_beside_a_session_is_nothing_from_another_address_even_if_it_comes_first() {
    let mut world = World::new(Sites::default());
    let seen = world.connect(40_000);
    world.loses = Box::new(|it| !it.is_spare);
    world.run(400);
    world
        .hub
        .receive(DMZ, download(seen, ACK, b"stranded"))
        .unwrap();
    let mut sent = world.hub.sent().into_iter().map(|(_, frame)| frame);
    let enable = Crossing {
        to_hub: false,
        is_spare: true,
        frame: sent.find(|it| key(it).dst.port == 1_280).unwrap(),
    };
    let stranger = Endpoint::new([198, 19, 0, 66].into(), 1_280);
    let copy = between(&enable, stranger, key(&enable.frame).dst);
    assert_eq!(world.inject(copy), Err(DropReason::UnknownPeer));
    assert!(world.branch.sent().is_empty());
    assert!(world.inject(enable).is_ok());
}

#[test]
fn a_first_packet_that_is_repeated_from_elsewhere_takes_no_session_there() {
    let mut world = World::new(Sites::default());
    let seen = world.connect(40_000);
    let first = world.crossed[0].clone();
    let thief = Endpoint::new([203, 0, 113, 66].into(), 6_666);
    let stolen = between(&first, thief, key(&first.frame).dst);
    let neighbour = between(
        &first,
        Endpoint {
            port: 6_666,
            ..key(&first.frame).src
        },
        key(&first.frame).dst,
    );
    assert_eq!(world.inject(neighbour), Err(DropReason::MetadataStale));
    assert!(world.works(40_000, seen));
    world.restart_hub();
    assert_eq!(world.inject(stolen), Err(DropReason::UnknownPeer));
}

#[test]
fn a_hello_that_is_repeated_keeps_no_path_up_and_moves_none() {
    let mut world = World::new(Sites::default());
    let is_hello = |it: &&Crossing| {
        it.to_hub && !has_cookie(data(&it.frame)) && key(&it.frame).src.ip.is_ipv4()
    };
    let last = |is_spare| {
        world
            .beside
            .iter()
            .filter(is_hello)
            .rfind(|it| it.is_spare == is_spare)
            .unwrap()
            .clone()
    };
    let (hello, flow) = (last(false), key(&last(false).frame));
    let thief = Endpoint::new([203, 0, 113, 66].into(), 6_666);
    assert_eq!(
        world.inject(between(&hello, thief, flow.dst)),
        Err(DropReason::MetadataStale)
    );
    world.loses = Box::new(|it| !it.is_spare);
    for _ in 0..12 {
        world.run(100);
        assert_eq!(world.inject(hello.clone()), Err(DropReason::MetadataStale));
        // One of the other path, fresh, as if it had come on this one.
        let fresh = world.beside.iter().rfind(is_hello).unwrap();
        let mut moved = Crossing {
            is_spare: false,
            ..between(fresh, thief, flow.dst)
        };
        moved.frame[..6].copy_from_slice(&hello.frame[..6]);
        assert!(world.inject(moved).is_err());
    }
    let state = world.hub.shared.peers.load().paths[0].state;
    assert_eq!((state.status, state.remote), (Status::Down, flow.src));
}

#[test]
fn strangers_get_silence_and_a_peer_a_thousand_requests_a_second() {
    let (mut world, _) = overheard();
    let plain = world.crossed[0].clone();
    let flow = key(&plain.frame);
    world.run(2_000);
    let stranger = Endpoint::new([203, 0, 113, 66].into(), 6_666);
    assert!(world.inject(between(&plain, stranger, flow.dst)).is_err());
    assert!(world.hub.sent().is_empty());
    for (ports, expected) in [(vec![2_000; 50], 1), ((2_001..4_000).collect(), 999)] {
        for port in ports {
            let unknown = between(&plain, Endpoint { port, ..flow.src }, flow.dst);
            assert_eq!(world.inject(unknown), Err(DropReason::UnknownWaypoint));
        }
        assert_eq!(world.hub.sent().len(), expected);
    }
}

#[test]
fn another_key_or_another_time_of_day_gets_nothing_through() {
    let changes: [fn(&mut World); 2] = [
        |world| world.hub.origin_ms += 5_000,
        |world| {
            world.sites.keys = vec![9];
            world.hub.reconfigure(world.sites.hub());
        },
    ];
    for change in changes {
        let mut world = World::new(Sites::default());
        change(&mut world);
        world.run(10);
        assert!(world.ask(upload(40_000, SYN, b"")).is_empty());
        assert!(world.ask(client().udp(5_000, 53, &[0; 1_400])).is_empty());
        world.run(500);
        assert_eq!(
            (statuses(&world.hub), world.hub.sessions()),
            (vec![Status::Down; 3], 0)
        );
    }
}

#[test]
fn what_is_signed_for_one_router_is_nothing_to_another_with_the_same_key() {
    let mut world = World::new(Sites::default());
    let mut plan = world.sites.hub();
    let peers = std::sync::Arc::make_mut(&mut plan.peers);
    peers.name = "other".into();
    world.hub.reconfigure(plan);
    world.run(10);
    assert!(world.ask(upload(40_000, SYN, b"")).is_empty());
    world.run(500);
    assert_eq!(statuses(&world.hub), [Status::Down; 3]);
}

#[test]
fn a_client_does_not_get_the_hellos_by_taking_their_port() {
    let mut world = World::new(Sites {
        has_nat: false,
        ..Sites::default()
    });
    let own = super::sites::BRANCH.parse().unwrap();
    world
        .branch
        .shared
        .nat
        .lock()
        .grant(own, nat::Block::of(1_280).unwrap().0);
    let frame = crate::support::from_client(super::sites::HUB).udp(1_280, 1_280, b"mine");
    world.branch.receive(crate::support::LAN, frame).unwrap();
    assert_eq!(key(&world.branch.only_sent().1).src.port, 1_280);
    world.run(1_000);
    assert_eq!(
        (statuses(&world.branch)[0], world.at_client.len()),
        (Status::Up, 0)
    );
}

#[test]
fn a_probe_that_is_repeated_gets_no_reply() {
    let mut world = World::new(Sites::default());
    let is_probe = |it: &&Crossing| {
        let block = wire::svr::Block::read(data(&it.frame));
        it.to_hub && block.is_ok_and(|it| it.header.probe.is_some())
    };
    let probe = world.beside.iter().rfind(is_probe).unwrap().clone();
    let before = counted(&world.hub, Count::Stale);
    assert_eq!(world.inject(probe), Err(DropReason::MetadataStale));
    assert!(world.hub.sent().is_empty());
    assert_eq!(counted(&world.hub, Count::Stale), before + 1);
}
