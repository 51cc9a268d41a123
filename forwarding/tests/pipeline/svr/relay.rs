//! Connections from branch to branch through the hub.

use std::sync::Arc;
use std::time::Duration;

use forwarding::model::trace::TraceRoute;
use session::policy::{Action, FirewallRule, FlowMatch};
use svr::LostSessionDetection;
use types::{DropReason, SvrRole};
use wire::Payload;
use wire::icmp::ReceivedErrorKind;

use super::three_routers::{
    EAST, HOSTS, HUB, Setup, ThreeRouters, WEST, between, client_segment, from_host,
    server_segment, sites_policy, trace,
};
use super::world::{ACK, MUST_BE_ENCRYPTED_PAYLOAD, SYN, flow_key_of, parse_ip_packet, payload_of};
use crate::support::frames::{FrameBuilder, icmp_error_body};
use crate::support::{CLIENT_MAC, LAN, WAN, WAN_VIRTUAL_MAC};

const PORT: u16 = 40_000;

fn error_kind(frame: &[u8]) -> ReceivedErrorKind {
    match parse_ip_packet(frame).payload {
        Payload::IcmpError(error) => error.kind,
        other => panic!("{other:?}"),
    }
}

/// Each setup in both recovery modes.
fn recovery_setups() -> impl Iterator<Item = Setup> {
    let inactivity = LostSessionDetection::InactivityBased(Duration::from_secs(1));
    let modes = [LostSessionDetection::PacketBased, inactivity];
    let with_mode = move |setup| modes.map(|detection| Setup { detection, ..setup });
    Setup::ALL.into_iter().flat_map(with_mode)
}

/// Sends segments from one end only, until one arrives.
#[track_caller]
fn assert_connection_resumes(world: &mut ThreeRouters, sender: usize) {
    let resumes = (0..100).any(|_| {
        world.run_for_ms(100);
        world.segment_arrives(sender, PORT)
    });
    assert!(resumes, "{:?} from {sender}", world.setup);
    assert!(world.segment_arrives(EAST, PORT), "{:?}", world.setup);
    assert!(world.segment_arrives(WEST, PORT), "{:?}", world.setup);
    assert_eq!(world.routers[HUB].session_count(), 2);
}

#[test]
fn tcp_udp_and_ping_arrive_unchanged_after_three_hops() {
    for (setup, is_v6) in Setup::ALL
        .into_iter()
        .flat_map(|it| [(it, false), (it, true)])
    {
        let mut world = ThreeRouters::new(setup);
        let (there, back) = (between(EAST, WEST, is_v6), between(WEST, EAST, is_v6));
        let data = MUST_BE_ENCRYPTED_PAYLOAD;
        let mut exchanges = vec![(
            there.tcp((PORT, 443), SYN, 100, 0, b""),
            back.tcp((443, PORT), SYN | ACK, 900, 101, b""),
        )];
        for _ in 0..3 {
            exchanges.extend([
                (
                    there.tcp((PORT, 443), ACK, 101, 901, data),
                    back.tcp((443, PORT), ACK, 901, 101, data),
                ),
                (there.udp(5_000, 53, data), back.udp(53, 5_000, data)),
                (there.echo(true, 7, data), back.echo(false, 7, data)),
            ]);
        }
        for (request, reply) in exchanges {
            for (from, to, sent) in [(EAST, WEST, request), (WEST, EAST, reply)] {
                let arrived = world.pass(from, to, sent.clone());
                let ip = parse_ip_packet(&arrived);
                assert_eq!(flow_key_of(&arrived), flow_key_of(&sent));
                assert_eq!(payload_of(&arrived), payload_of(&sent));
                assert_eq!((ip.ttl, ip.has_valid_checksum(&arrived)), (61, true));
            }
        }
        assert_eq!(world.routers[HUB].session_count(), 6);
        assert!(world.routers[HUB].take_offloaded_flows().is_empty());
    }
}

#[test]
fn hub_delivers_to_its_own_network_and_never_returns_a_session() {
    let mut world = ThreeRouters::new(Setup::PLAIN);
    world.pass(EAST, HUB, between(EAST, HUB, false).udp(5_000, 53, b"near"));
    world.pass(HUB, WEST, between(HUB, WEST, false).udp(5_000, 53, b"far"));
    // The east router sends even its own network to the hub.
    world.commit(EAST, |plan| {
        let mut fib = fib::Fib::default();
        let lan = fib::Path::new(
            fib::Origin::Connected,
            0,
            fib::Target::single_hop(types::Giid(1), None),
        );
        fib.insert_if_better("198.18.1.0/25".parse().unwrap(), lan);
        plan.fib = Arc::new(fib);
    });
    let delivered = world.send(
        EAST,
        from_host(EAST, "198.18.1.200").udp(5_000, 53, b"loop"),
    );
    assert!(delivered.iter().all(Vec::is_empty));
    assert_eq!(world.routers[HUB].drop_count(DropReason::NoRoute), 1);
}

#[test]
fn fragments_are_relayed() {
    for setup in Setup::ALL {
        let mut world = ThreeRouters::new(setup);
        let there = || between(EAST, WEST, false);
        world.pass(EAST, WEST, there().udp(5_000, 53, b"open"));
        world.pass(
            WEST,
            EAST,
            between(WEST, EAST, false).udp(53, 5_000, b"open"),
        );
        world.pass(EAST, WEST, there().udp(5_000, 53, b"open"));
        let datagram = there().udp_datagram(5_000, 53, &[7; 1_592]);
        let (first, last) = datagram.split_at(800);
        let first = world.pass(EAST, WEST, there().fragment(0, true).ip_frame(17, first));
        let last = world.pass(EAST, WEST, there().fragment(800, false).ip_frame(17, last));
        let [one, other] = [&first, &last].map(|it| parse_ip_packet(it));
        assert_eq!(one.fragment.unwrap().id, other.fragment.unwrap().id);
        assert_eq!([one.l4(&first), other.l4(&last)].concat(), datagram);
    }
}

#[test]
fn icmp_errors_of_the_hub_and_the_far_site_reach_the_sender() {
    for (setup, is_v6) in Setup::ALL
        .into_iter()
        .flat_map(|it| [(it, false), (it, true)])
    {
        let mut world = ThreeRouters::new(setup);
        let there = || between(EAST, WEST, is_v6);
        let arrived = world.pass(EAST, WEST, there().udp(5_000, 53, b"open"));
        let (kind, code) = if is_v6 { (1, 4) } else { (3, 3) };
        let refusal = between(WEST, EAST, is_v6).icmp(kind, code, &icmp_error_body(&arrived));
        let refusal = world.pass(WEST, EAST, refusal);
        assert_eq!(
            error_kind(&refusal),
            ReceivedErrorKind::Unreachable { code }
        );
        let expired = world.pass(EAST, EAST, there().ttl(2).udp(5_000, 53, b"short"));
        assert!(matches!(
            error_kind(&expired),
            ReceivedErrorKind::TimeExceeded { .. }
        ));
        for error in [refusal, expired] {
            let quoted = match parse_ip_packet(&error).payload {
                Payload::IcmpError(error) => Some(error.quoted.key),
                _ => None,
            };
            assert_eq!(quoted, Some(flow_key_of(&arrived)));
        }
    }
}

#[test]
fn packet_too_big_for_the_tunnelled_leg_is_reported_through_the_plain_one() {
    let mut world = ThreeRouters::new(Setup::ALL[3]);
    world.connect(PORT);
    let sender = between(EAST, WEST, false).dont_fragment();
    let error = world.pass(
        EAST,
        EAST,
        sender.tcp((PORT, 443), ACK, 100, 900, &[0; 1_460]),
    );
    assert_eq!(error_kind(&error), ReceivedErrorKind::TooBig { mtu: 1_427 });
    world.pass(
        EAST,
        WEST,
        sender.tcp((PORT, 443), ACK, 100, 900, &[0; 1_387]),
    );
}

#[test]
fn packet_from_a_link_never_enters_a_relayed_connection() {
    for setup in Setup::ALL {
        let mut world = ThreeRouters::new(setup);
        world.connect(PORT);
        let hub = &mut world.routers[HUB];
        for frame in [
            client_segment(PORT, ACK, b"x"),
            server_segment(PORT, ACK, b"x"),
        ] {
            assert_eq!(hub.receive(LAN, frame), Err(DropReason::MartianSource));
        }
        let outside = FrameBuilder::new(CLIENT_MAC, WAN_VIRTUAL_MAC, HOSTS[EAST], HOSTS[WEST]);
        let segment = outside.tcp((PORT, 443), ACK, 100, 900, b"x");
        assert_eq!(hub.receive(WAN, segment), Err(DropReason::MartianSource));
        let error = outside.icmp(3, 3, &icmp_error_body(&server_segment(PORT, ACK, b"")));
        assert_eq!(hub.receive(WAN, error), Err(DropReason::MartianSource));
        assert_eq!(hub.take_sent_frames(), []);
    }
}

#[test]
fn hub_policy_and_routes_end_both_legs() {
    let edits: [fn(&mut forwarding::Plan); 5] = [
        |plan| plan.policy = Arc::new(sites_policy(HUB, &[EAST, WEST], "guests")),
        |plan| plan.policy = Arc::new(sites_policy(HUB, &[EAST], "staff")),
        |plan| drop(Arc::make_mut(&mut plan.svr_peers).paths.remove(0)),
        |plan| drop(Arc::make_mut(&mut plan.svr_peers).paths.remove(1)),
        |plan| {
            let rule = FirewallRule::new(1, Action::Drop, FlowMatch::default(), "");
            let firewall = session::policy::Firewall::new(vec![rule]);
            plan.policy = Arc::new(session::Policy::clone(&plan.policy).with_firewall(firewall));
        },
    ];
    for edit in edits {
        let mut world = ThreeRouters::new(Setup::ENCRYPTED_BEHIND_NATS);
        world.connect(PORT);
        world.commit(HUB, edit);
        assert_eq!(world.routers[HUB].session_count(), 0);
        for sender in [EAST, WEST, EAST, WEST] {
            assert!(!world.segment_arrives(sender, PORT));
            world.run_for_ms(200);
        }
    }
}

#[test]
fn relayed_connection_counts_once_in_the_limit_per_host() {
    let mut world = ThreeRouters::new(Setup::PLAIN);
    world.commit(HUB, |plan| plan.limits.max_sessions_per_host = Some(6));
    for port in PORT..PORT + 40 {
        world.send(EAST, client_segment(port, SYN, b""));
    }
    // Each of the two shards allows four.
    assert_eq!(world.routers[WEST].session_count(), 8);
    assert_eq!(world.routers[HUB].session_count(), 16);
}

#[test]
fn trace_on_the_hub_shows_the_tenant_and_the_next_peer() {
    let mut world = ThreeRouters::new(Setup::ENCRYPTED_BEHIND_NATS);
    world.connect(PORT);
    let key = flow_key_of(&client_segment(PORT, ACK, b""));
    for (key, peer) in [(key, "west"), (key.reversed(), "east")] {
        let found = trace(&mut world.routers[HUB], key);
        let route = TraceRoute::Peer {
            name: peer.into(),
            is_encrypted: true,
        };
        assert_eq!((found.drop_reason, found.route), (None, Some(route)));
        assert_eq!(
            (found.tenant, found.ingress),
            (Some("staff".into()), Some("wan".into()))
        );
    }
}

#[test]
fn connection_survives_a_hub_restart_whichever_branch_returns_first() {
    for setup in recovery_setups() {
        for (late, sender) in [(EAST, EAST), (EAST, WEST), (WEST, EAST), (WEST, WEST)] {
            let mut world = ThreeRouters::new(setup);
            world.connect(PORT);
            world.restart(HUB);
            world.is_cut_off[late] = true;
            for _ in 0..10 {
                world.run_for_ms(100);
                assert!(!world.segment_arrives(sender, PORT));
            }
            // Only the initiating branch can vouch for the connection's source and tenant.
            assert_eq!(
                world.routers[HUB].session_count(),
                usize::from(late == WEST)
            );
            world.is_cut_off[late] = false;
            assert_connection_resumes(&mut world, sender);
        }
    }
}

#[test]
fn connection_survives_a_takeover_with_any_of_its_legs() {
    let (both, responder) = (
        [SvrRole::Initiator, SvrRole::Responder],
        [SvrRole::Responder],
    );
    for setup in recovery_setups() {
        for legs in [&both[..], &responder, &[SvrRole::Initiator]] {
            for sender in [EAST, WEST] {
                let mut world = ThreeRouters::new(setup);
                world.connect(PORT);
                world.run_for_ms(100);
                world.fail_over_hub(|it| legs.contains(&it.peering.as_ref().unwrap().end));
                assert_connection_resumes(&mut world, sender);
            }
        }
    }
}

#[test]
fn connection_whose_acknowledgement_was_lost_survives_a_hub_restart() {
    for (setup, sender) in recovery_setups().flat_map(|it| [(it, WEST), (it, EAST)]) {
        let mut world = ThreeRouters::new(setup);
        world.pass(EAST, WEST, client_segment(PORT, SYN, b""));
        world.run_for_ms(1_000);
        // The hub acknowledges a retransmitted context in a packet of its own.
        world.send_and_lose_replies(EAST, client_segment(PORT, SYN, b""));
        world.pass(WEST, EAST, server_segment(PORT, SYN | ACK, b""));
        world.pass(EAST, WEST, client_segment(PORT, ACK, b""));
        world.restart(HUB);
        assert_connection_resumes(&mut world, sender);
    }
}

#[test]
fn stream_whose_acknowledgement_was_lost_survives_a_hub_restart() {
    let datagram = |from, to| between(from, to, false).udp(5_004, 5_004, b"voice");
    for setup in recovery_setups() {
        let mut world = ThreeRouters::new(setup);
        world.pass(EAST, WEST, datagram(EAST, WEST));
        world.run_for_ms(1_000);
        world.send_and_lose_replies(EAST, datagram(EAST, WEST));
        world.pass(WEST, EAST, datagram(WEST, EAST));
        world.restart(HUB);
        world.run_for_ms(5_000);
        world.pass(WEST, EAST, datagram(WEST, EAST));
    }
}

#[test]
fn connection_survives_the_restart_of_either_branch() {
    for setup in Setup::ALL {
        for (restarted, sender) in [(EAST, WEST), (WEST, EAST)] {
            let mut world = ThreeRouters::new(setup);
            world.connect(PORT);
            world.restart(restarted);
            assert_connection_resumes(&mut world, sender);
        }
    }
}

#[test]
fn flow_that_both_hosts_open_at_once_works_in_both_directions() {
    for setup in Setup::ALL {
        let mut world = ThreeRouters::new(setup);
        let datagram = |from, to| between(from, to, false).udp(5_004, 5_004, b"voice");
        let _crossing = world.routers[WEST].receive(LAN, datagram(WEST, EAST));
        for _ in 0..5 {
            world.send(EAST, datagram(EAST, WEST));
            world.send(WEST, datagram(WEST, EAST));
            world.run_for_ms(300);
        }
        world.delivered = Default::default();
        for _ in 0..3 {
            world.pass(EAST, WEST, datagram(EAST, WEST));
            world.pass(WEST, EAST, datagram(WEST, EAST));
        }
    }
}
