//! Peers with key pairs. `TestNetwork` checks that no frame between the routers contains `MUST_BE_ENCRYPTED_PAYLOAD`.

use std::collections::BTreeSet;
use std::time::Duration;

use forwarding::{KeyExchangeProblem, PathCounter};
use svr::Status;
use types::digest::splitmix64;
use types::peering::PeerConnectivity;
use types::{DropReason, NodeId, SessionChange};
use wire::svr::key_exchange::MessageType;
use wire::svr::payload::Header;

use super::key_settings::{
    CLIENT_PORT, DelayedNetwork, ROUND_TRIP_MS, TrustSettings, key_status, message_type_of,
    public_key, sites_with_key_pairs,
};
use super::sites::SiteSettings;
use super::world::{
    InterRouterFrame, MUST_BE_ENCRYPTED_PAYLOAD, SYN, TestNetwork, client_segment, parse_ip_packet,
    path_counter, path_statuses, payload_of, standby_router,
};
use crate::support::{EPOCH, LAN, TestBench};

const BOTH: [bool; 2] = [true, true];
const CLIENT_ONLY: [bool; 2] = [true, false];
const SERVER_ONLY: [bool; 2] = [false, true];

fn network_with_slow_hellos(hub_learns_addresses: bool) -> DelayedNetwork {
    DelayedNetwork::new(sites_with_slow_hellos(hub_learns_addresses))
}

fn sites_with_slow_hellos(hub_learns_addresses: bool) -> SiteSettings {
    let mut sites = sites_with_key_pairs();
    sites.hub_trust.has_slow_hellos = true;
    sites.branch_trust.has_slow_hellos = true;
    sites.hub_trust.learns_addresses = hub_learns_addresses;
    sites
}

/// Lets the hub's other node take over with the sessions, but without knowing the branch's NAT port. Returns the
/// former node.
fn take_over_hub(world: &mut TestNetwork) -> TestBench {
    let mut plan = world.sites.hub_plan();
    plan.node = NodeId(2);
    let mut next = standby_router(plan, Some(&world.hub));
    for change in world.hub.take_session_changes() {
        if let SessionChange::Put(record) = &change {
            let mode = forwarding::state::steering::SteeringMode::Inside;
            let steering = &next.shared.steering;
            let owner = steering.owner_shard(&record.original_flow_key(), mode);
            next.shards[owner.0].install_replicated_changes(&[change], &mut next.outbox);
        }
    }
    next.become_active(EPOCH.next_claimable_by(NodeId(2)));
    std::mem::replace(&mut world.hub, next)
}

/// Makes the links lose all but the first path, on which the hub cannot reach the branch before it has heard from it.
fn keep_only_the_path_with_nat(network: &mut DelayedNetwork) {
    network.loses = Box::new(|it| {
        let ip = parse_ip_packet(&it.frame);
        let is_to_unmapped_port =
            !it.to_hub && ip.flow_key().unwrap().dst.port == wire::svr::PORT ^ 0x8001;
        it.is_on_spare_path || ip.src.is_ipv6() || is_to_unmapped_port
    });
}

fn first_sent(network: &DelayedNetwork, message_type: MessageType) -> InterRouterFrame {
    let mut sent = network.sent.iter();
    let found = sent.find(|it| message_type_of(it) == Some(message_type) && it.to_hub);
    found.unwrap().clone()
}

#[test]
fn routers_that_initiate_at_once_agree_on_keys_for_all_paths() {
    let mut world = TestNetwork::new(sites_with_key_pairs());
    let initiations = world.control_frames.iter();
    let initiations = initiations.filter(|it| message_type_of(it) == Some(MessageType::Initiation));
    let senders: BTreeSet<_> = initiations.map(|it| it.to_hub).collect();
    assert_eq!(senders.len(), 2);
    for (router, peer, key) in [(&world.hub, "branch", 1), (&world.branch, "hub", 2)] {
        let status = key_status(router, peer);
        assert_eq!(status.last_handshake.unwrap().0, public_key(key));
        assert_eq!(status.problem, None);
    }
    let seen = world.connect(CLIENT_PORT);
    world.drop_filter = Box::new(|it| !it.is_on_spare_path);
    world.control_frames.clear();
    world.run_for_ms(1_000);
    assert!(world.connection_works(CLIENT_PORT, seen));
    let mut later = world.control_frames.iter();
    assert!(later.all(|it| message_type_of(it).is_none()));
}

#[test]
fn expired_invitation_gets_no_first_handshake() {
    for (expiry, connects) in [(0, false), (99_999_999_999, true)] {
        let mut world = TestNetwork::new(sites_with_key_pairs());
        world.sites.hub_trust.invitation_expires_unix_s = Some(expiry);
        world.replace_branch("branch", 1);
        world.restart_hub();
        world.run_for_ms(6_000);
        for (router, peer) in [(&world.hub, "branch"), (&world.branch, "hub")] {
            assert_eq!(key_status(router, peer).last_handshake.is_some(), connects);
        }
    }
}

#[test]
fn keys_change_every_two_minutes_without_loss_and_old_ones_are_forgotten() {
    let mut network = network_with_slow_hellos(false);
    let first = key_status(&network.world.hub, "branch").last_handshake;
    assert_eq!(network.segments_lost_in(100, |_| ()), 0);
    let is_payload = |it: &&InterRouterFrame| Header::read(payload_of(&it.frame)).is_some();
    let old = network.sent.iter().find(is_payload).unwrap().clone();
    network.run_for_ms(112_000);
    // The first copy of each handshake message is lost, on all paths.
    let mut seen = Vec::new();
    network.loses = Box::new(move |it| {
        let step = (message_type_of(it), it.to_hub);
        seen.extend(step.0.map(|_| step));
        step.0.is_some() && seen.iter().filter(|it| **it == step).count() <= 3
    });
    assert_eq!(network.segments_lost_in(5_000, |_| ()), 0);
    assert_ne!(
        key_status(&network.world.hub, "branch").last_handshake,
        first
    );
    let replayed = network.world.inject_frame(old.clone());
    assert_eq!(replayed, Err(DropReason::PayloadReplayed));
    network.run_for_ms(60_000);
    assert_eq!(
        network.world.inject_frame(old),
        Err(DropReason::PayloadForged)
    );
    assert_eq!(network.segments_lost_in(500, |_| ()), 0);
}

#[test]
fn traffic_resumes_within_three_round_trips_of_a_takeover_at_the_branch() {
    for senders in [CLIENT_ONLY, SERVER_ONLY] {
        let mut network = network_with_slow_hellos(true);
        network.world.replace_branch("branch", 2);
        let outage = network.ms_until_traffic_flows(senders);
        assert!(outage <= 3 * ROUND_TRIP_MS, "{senders:?}: {outage} ms");
        assert_eq!(network.segments_lost_in(300, |_| ()), 0);
    }
}

#[test]
fn hub_that_takes_over_without_the_nat_port_gets_keys_by_the_first_packet_of_either_side() {
    for senders in [CLIENT_ONLY, SERVER_ONLY] {
        let mut network = network_with_slow_hellos(false);
        keep_only_the_path_with_nat(&mut network);
        take_over_hub(&mut network.world);
        let outage = network.ms_until_traffic_flows(senders);
        assert!(outage <= 4 * ROUND_TRIP_MS, "{senders:?}: {outage} ms");
    }
}

#[test]
fn restarted_hub_recovers_by_the_first_packet_even_without_the_address_of_the_branch() {
    for (learns_addresses, connectivity, round_trips) in [
        (false, PeerConnectivity::Bidirectional, 6),
        (true, PeerConnectivity::Bidirectional, 7),
        (true, PeerConnectivity::Auto, 7),
    ] {
        let mut network = DelayedNetwork::new(SiteSettings {
            connectivity,
            ..sites_with_slow_hellos(learns_addresses)
        });
        keep_only_the_path_with_nat(&mut network);
        network.world.restart_hub();
        let outage = network.ms_until_traffic_flows(BOTH);
        assert!(
            outage <= round_trips * ROUND_TRIP_MS,
            "{learns_addresses}: {outage} ms"
        );
    }
}

#[test]
fn second_hub_router_with_the_same_name_and_another_key_takes_over() {
    let mut sites = sites_with_key_pairs();
    sites.branch_trust.peer_keys = vec![2, 3];
    sites.hub_trust.learns_addresses = true;
    let mut network = DelayedNetwork::new(sites);
    for key in [3, 2] {
        network.world.sites.hub_trust.own_key = key;
        network.world.restart_hub();
        let outage = network.ms_until_traffic_flows(BOTH);
        assert!(outage <= 7 * ROUND_TRIP_MS, "{outage} ms");
        let (in_use, _) = key_status(&network.world.branch, "hub")
            .last_handshake
            .unwrap();
        assert_eq!(in_use, public_key(key));
        let refused = network
            .world
            .hub
            .drop_count(DropReason::PeerHandshakeRefused);
        assert_eq!(refused, 0);
        network.run_for_ms(1_000);
    }
}

#[test]
fn clocks_need_not_agree_and_may_go_back_at_a_restart() {
    let mut network = DelayedNetwork::new(sites_with_key_pairs());
    for hours_behind in [100, 200] {
        let world = &mut network.world;
        let mut next = standby_router(world.sites.branch_plan(1), Some(&world.branch));
        next.start_unix_ms -= hours_behind * 3_600_000;
        next.become_active(EPOCH);
        let complete = types::SessionSyncState::Complete;
        next.shared.set_sync_state(types::GroupId::First, complete);
        world.branch = next;
        let outage = network.ms_until_traffic_flows(BOTH);
        assert!(outage <= 7 * ROUND_TRIP_MS, "{outage} ms");
        network.run_for_ms(1_000);
        assert_eq!(network.segments_lost_in(200, |_| ()), 0);
    }
}

#[test]
fn takeovers_on_lossy_links_always_recover_and_no_key_and_counter_repeat() {
    for seed in 0..6_u64 {
        // The two nodes exchange no session changes here, so neither may move the session.
        let mut network = DelayedNetwork::new(SiteSettings {
            resiliency: svr::PathFailoverMode::None,
            ..sites_with_key_pairs()
        });
        let mut state = seed;
        network.loses = Box::new(move |_| {
            state = splitmix64(state);
            state.is_multiple_of(5)
        });
        let mut other = if seed.is_multiple_of(2) {
            take_over_hub(&mut network.world)
        } else {
            network.world.replace_branch("branch", 2)
        };
        // A dual-active period: the switch delivers to each node in turn.
        for _ in 0..6 {
            let outage = network.ms_until_traffic_flows(BOTH);
            assert!(outage <= 1_500, "seed {seed}: {outage} ms");
            network.segments_lost_in(300, |_| ());
            let world = &mut network.world;
            let current = if seed.is_multiple_of(2) {
                &mut world.hub
            } else {
                &mut world.branch
            };
            other.advance(current.now.saturating_since(other.now));
            std::mem::swap(current, &mut other);
        }
        let sent = network.sent.iter();
        let headers = sent.filter_map(|it| Header::read(payload_of(&it.frame)));
        let all: Vec<_> = headers.map(|it| (it.salt, it.packet_sequence)).collect();
        assert!(all.len() > 300, "seed {seed}: {}", all.len());
        assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), all.len());
    }
}

#[test]
fn replayed_handshakes_displace_no_keys_and_move_no_path() {
    let mut network = DelayedNetwork::new(sites_with_key_pairs());
    for node in [2, 1, 2, 1] {
        network.world.replace_branch("branch", node);
        network.run_for_ms(1_000);
    }
    let recorded = network.sent.iter();
    let recorded = recorded.filter(|it| it.to_hub && message_type_of(it).is_some());
    let recorded: Vec<_> = recorded.cloned().map(with_other_source_port).collect();
    let endpoints = |hub: &TestBench| -> Vec<_> {
        let peers = hub.shared.svr_peers.load();
        peers
            .paths
            .iter()
            .map(|it| it.state.peer_endpoint)
            .collect()
    };
    network.ms_until_traffic_flows(BOTH);
    let hub = &network.world.hub;
    let before = (key_status(hub, "branch"), endpoints(hub));
    let replay = |network: &mut DelayedNetwork| {
        for crossing in &recorded {
            let _counted = network.world.inject_frame(crossing.clone());
        }
        // The replies go to the other port.
        network.world.hub.take_sent_frames();
    };
    assert_eq!(network.segments_lost_in(6_000, replay), 0);
    let hub = &network.world.hub;
    assert_eq!((key_status(hub, "branch"), endpoints(hub)), before);
}

fn with_other_source_port(mut crossing: InterRouterFrame) -> InterRouterFrame {
    let ip = parse_ip_packet(&crossing.frame);
    let mut key = ip.flow_key().unwrap();
    key.src.port = 7;
    wire::rewrite::translate(&mut crossing.frame, &ip, key.src, key.dst).unwrap();
    crossing
}

#[test]
fn forged_initiations_get_no_reply_and_do_not_delay_the_real_peer() {
    let mut network = DelayedNetwork::new(sites_with_key_pairs());
    network.world.replace_branch("branch", 2);
    network.ms_until_traffic_flows(BOTH);
    network.run_for_ms(1_000);
    let mut forged = first_sent(&network, MessageType::Initiation);
    let at = forged.frame.len() - 20;
    take_over_hub(&mut network.world);
    network.world.deliver_all();
    let mut count = 0_u32;
    let flood = |network: &mut DelayedNetwork| {
        for _ in 0..50 {
            count += 1;
            forged.frame[at..at + 4].copy_from_slice(&count.to_be_bytes());
            let refused = network.world.inject_frame(forged.clone());
            assert_eq!(refused, Err(DropReason::PeerHandshakeRefused));
        }
    };
    network.sent.clear();
    let lost = network.segments_lost_in(1_000, flood);
    assert!(
        lost <= 2 * 3 * 6,
        "{lost} segments: more than three round trips"
    );
    assert!(network.count_sent(MessageType::Response) < 20);
}

#[test]
fn a_branch_cannot_use_the_name_of_another_or_a_shared_key_for_it() {
    let with_other_key = TrustSettings::with_keys(3, 2);
    for (branch_trust, problem) in [
        (with_other_key, KeyExchangeProblem::KeyMismatch),
        (
            TrustSettings::default(),
            KeyExchangeProblem::PeerUsesSharedKey,
        ),
    ] {
        let mut sites = sites_with_key_pairs();
        sites.hub_trust.other_peers = vec![("shop", 3)];
        let mut world = TestNetwork::new(sites);
        world.sites.branch_trust = branch_trust;
        world.replace_branch("branch", 1);
        world.restart_hub();
        let syn = client_segment(CLIENT_PORT, SYN, MUST_BE_ENCRYPTED_PAYLOAD);
        assert!(world.send_from_client(syn).is_empty());
        world.run_for_ms(4_000);
        assert_eq!(path_statuses(&world.hub), [Status::Down; 3]);
        assert_eq!(world.hub.session_count(), 0);
        assert_eq!(key_status(&world.hub, "branch").problem, Some(problem));
        assert_eq!(key_status(&world.hub, "shop").last_handshake, None);
    }
}

#[test]
fn packets_before_the_first_keys_are_dropped_and_counted() {
    for payload_secrets in [vec!["unused"], Vec::new()] {
        let mut world = TestNetwork::new(SiteSettings {
            payload_secrets,
            ..sites_with_key_pairs()
        });
        world.drop_filter = Box::new(|it| message_type_of(it).is_some());
        world.replace_branch("branch", 1);
        let syn = client_segment(CLIENT_PORT, SYN, MUST_BE_ENCRYPTED_PAYLOAD);
        assert_eq!(
            world.branch.receive(LAN, syn),
            Err(DropReason::PeerKeysMissing)
        );
        assert_eq!(world.branch.drop_count(DropReason::PeerKeysMissing), 1);
        let problem = key_status(&world.branch, "hub").problem;
        assert_eq!(problem, Some(KeyExchangeProblem::NoReply));
        world.deliver_all();
        world.drop_filter = Box::new(|_| false);
        world.run_for_ms(100);
        world.connect(CLIENT_PORT);
    }
}

#[test]
fn standby_forgets_its_keys() {
    let mut world = TestNetwork::new(sites_with_key_pairs());
    world.hub.become_standby();
    assert_eq!(key_status(&world.hub, "branch").last_handshake, None);
    world.hub.advance(Duration::from_secs(1));
    assert!(world.hub.take_sent_frames().is_empty());
}

#[test]
fn adding_and_removing_another_peer_changes_nothing_for_this_one() {
    let mut network = DelayedNetwork::new(sites_with_key_pairs());
    let before = key_status(&network.world.hub, "branch");
    let mut step = 0;
    let lost = network.segments_lost_in(300, |network| {
        step += 1;
        network.world.sites.hub_trust.other_peers = [("shop", 3)][..step % 2].to_vec();
        network.commit();
    });
    assert_eq!(
        (lost, key_status(&network.world.hub, "branch")),
        (0, before)
    );
    assert_eq!(network.count_sent(MessageType::Initiation), 0);
    assert_eq!(path_counter(&network.world.hub, PathCounter::Flap), 0);
}

#[test]
fn key_pair_rotates_without_loss() {
    let mut network = DelayedNetwork::new(sites_with_key_pairs());
    for (own_key, listed) in [(1, &[1, 4][..]), (4, &[1, 4]), (4, &[4])] {
        let mut change = Some((own_key, listed.to_vec()));
        let lost = network.segments_lost_in(400, |network| {
            if let Some(change) = change.take() {
                let sites = &mut network.world.sites;
                (sites.branch_trust.own_key, sites.hub_trust.peer_keys) = change;
                network.commit();
            }
        });
        let (in_use, _) = key_status(&network.world.hub, "branch")
            .last_handshake
            .unwrap();
        assert_eq!((lost, in_use), (0, public_key(own_key)));
    }
}

#[test]
fn deleting_the_key_in_use_ends_encrypted_and_unencrypted_sessions_at_once() {
    let secrets = [vec!["unused"], Vec::new()];
    let cases = secrets
        .iter()
        .flat_map(|it| [(it, vec![4]), (it, Vec::new())]);
    for (payload_secrets, remaining_keys) in cases {
        let mut world = TestNetwork::new(SiteSettings {
            payload_secrets: payload_secrets.clone(),
            ..sites_with_key_pairs()
        });
        let seen = world.connect(CLIENT_PORT);
        world.sites.hub_trust.peer_keys = remaining_keys;
        world.hub.reconfigure(world.sites.hub_plan());
        world.run_for_ms(20);
        assert_eq!(world.hub.session_count(), 0);
        world.run_for_ms(500);
        assert!(!world.connection_works(CLIENT_PORT, seen));
        assert!(
            world
                .send_from_client(client_segment(CLIENT_PORT + 1, SYN, b""))
                .is_empty()
        );
    }
}

#[test]
fn sessions_survive_the_change_from_a_shared_key_to_key_pairs() {
    let mut network = DelayedNetwork::new(SiteSettings {
        payload_secrets: vec!["one"],
        ..SiteSettings::default()
    });
    network.world.sites.hub_trust = TrustSettings::with_keys(2, 1);
    network.commit();
    assert_eq!(network.segments_lost_in(100, |_| ()), 20);
    network.run_for_ms(5_000);
    network.world.sites.branch_trust = TrustSettings::with_keys(1, 2);
    network.commit();
    let outage = network.ms_until_traffic_flows(BOTH);
    assert!(outage <= 5 * ROUND_TRIP_MS, "{outage} ms");
}

/// Lets `router` encrypt the service `files` for its key-pair peers, as a plan does by default.
fn encrypt_by_default(router: &mut TestBench) {
    let mut plan = router.topology.plan.clone();
    std::sync::Arc::make_mut(&mut plan.svr_peers)
        .key_pair_services
        .insert("files".into());
    router.reconfigure(plan);
}

fn key_pairs_without_security() -> TestNetwork {
    let mut world = TestNetwork::new(SiteSettings {
        payload_secrets: Vec::new(),
        ..sites_with_key_pairs()
    });
    world.run_for_ms(1_000);
    world
}

#[test]
fn upgraded_initiator_encrypts_new_and_open_sessions_for_a_responder_without_the_default() {
    let mut world = key_pairs_without_security();
    let seen = world.connect(40_000);
    assert!(!world.svr_session_frames.is_empty());
    encrypt_by_default(&mut world.branch);
    world.run_for_ms(500);
    // TCP moves with its next segment.
    world.send_from_client(client_segment(40_000, super::world::ACK, b""));
    assert!(world.connection_works(40_000, seen));
    world.connect(40_001);
    for port in [40_000, 40_001] {
        let segment = client_segment(port, super::world::ACK, MUST_BE_ENCRYPTED_PAYLOAD);
        assert_eq!(
            payload_of(&world.send_from_client(segment)[0]),
            MUST_BE_ENCRYPTED_PAYLOAD
        );
    }
}

#[test]
fn upgraded_responder_refuses_clear_text_from_cluster_version_18() {
    let mut world = key_pairs_without_security();
    world
        .hub
        .shared
        .set_cluster_version(types::ClusterVersion::V17);
    encrypt_by_default(&mut world.hub);
    world.run_for_ms(500);
    let seen = world.connect(40_000);
    assert!(world.connection_works(40_000, seen));

    world
        .hub
        .shared
        .set_cluster_version(types::ClusterVersion::V18);
    assert!(
        world
            .send_from_client(client_segment(40_001, SYN, b""))
            .is_empty()
    );
    assert!(world.hub.drop_count(DropReason::EncryptionMismatch) > 0);
}
