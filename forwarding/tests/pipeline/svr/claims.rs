//! The tenants and prefixes that a peer may claim. The client is 192.0.2.x in the tenant `staff`.

use types::{DropReason, GroupId, SessionSyncState};

use super::key_settings::{CLIENT_PORT, TrustSettings, sites_with_key_pairs};
use super::sites::SiteSettings;
use super::world::{SYN, TestNetwork, client_segment, server_segment};
use crate::support::frame_from_client;

const OWN_PREFIX: &str = "192.0.2.0/24";
const OTHER_PREFIX: &str = "198.18.2.0/24";

/// Pairs of a tenant list and a prefix list that do not permit the client.
fn refusing_lists() -> [(Vec<&'static str>, Vec<&'static str>); 4] {
    [
        (vec!["guests"], vec![]),
        (vec![], vec![OTHER_PREFIX]),
        (vec!["staff"], vec!["2001:db8:1::/64"]),
        (vec!["admin.staff"], vec![OWN_PREFIX]),
    ]
}

fn networks() -> [TestNetwork; 2] {
    [sites_with_key_pairs(), SiteSettings::default()].map(TestNetwork::new)
}

fn commit_at_hub(world: &mut TestNetwork, lists: (Vec<&'static str>, Vec<&'static str>)) {
    let trust = &mut world.sites.hub_trust;
    (trust.tenants, trust.prefixes) = lists;
    world.hub.reconfigure(world.sites.hub_plan());
    world.run_for_ms(20);
}

#[test]
fn peer_opens_sessions_only_with_a_listed_tenant_and_source() {
    for mut world in networks() {
        for (port, lists) in (CLIENT_PORT..).zip(refusing_lists()) {
            commit_at_hub(&mut world, lists);
            let before = world.hub.drop_count(DropReason::PeerClaimDenied);
            assert!(
                world
                    .send_from_client(client_segment(port, SYN, b""))
                    .is_empty()
            );
            assert!(world.hub.drop_count(DropReason::PeerClaimDenied) > before);
            assert_eq!(world.hub.session_count(), 0);
        }
        commit_at_hub(
            &mut world,
            (vec!["guests", "staff"], vec![OTHER_PREFIX, OWN_PREFIX]),
        );
        let seen = world.connect(CLIENT_PORT + 9);
        assert!(world.connection_works(CLIENT_PORT + 9, seen));
    }
}

#[test]
fn session_without_a_tenant_is_refused_by_any_tenant_list() {
    let mut world = TestNetwork::new(sites_with_key_pairs());
    let mut plan = world.sites.branch_plan(1);
    plan.interfaces[0].tenant = None;
    plan.policy = std::sync::Arc::new(session::Policy::new(session::policy::PolicyInput {
        services: vec![session::policy::ServiceInput {
            name: "files".into(),
            default_access: session::policy::DefaultAccess::Public,
            prefixes: vec!["198.51.100.0/24".parse().unwrap()],
            transports: Vec::new(),
            access: Vec::new(),
            allows_source_nat: false,
            routing: session::policy::ServiceRouting::SvrPeers(svr::PathPreference {
                peers: vec!["hub".into()],
                ..svr::PathPreference::default()
            }),
            mid_flow_tcp_handling: session::policy::MidFlowTcpHandling::Reset,
        }],
        ..session::policy::PolicyInput::default()
    }));
    world.branch.reconfigure(plan);
    commit_at_hub(&mut world, (vec!["staff"], vec![]));
    world.send_from_client(client_segment(CLIENT_PORT, SYN, b""));
    assert!(world.hub.drop_count(DropReason::PeerClaimDenied) > 0);
    assert_eq!(world.hub.session_count(), 0);
}

#[test]
fn commit_ends_a_session_that_the_peer_can_neither_rebuild_nor_move() {
    for lists in refusing_lists() {
        for mut world in networks() {
            let seen = world.connect(CLIENT_PORT);
            commit_at_hub(&mut world, (vec!["staff"], vec![OWN_PREFIX]));
            assert!(world.connection_works(CLIENT_PORT, seen));
            commit_at_hub(&mut world, lists.clone());
            assert_eq!(world.hub.session_count(), 0);
            world.restart_hub();
            world.run_for_ms(1_500);
            let after_restart = world.hub.drop_count(DropReason::PeerClaimDenied);
            world.drop_filter = Box::new(|it| !it.is_on_spare_path);
            world.run_for_ms(1_000);
            assert!(!world.connection_works(CLIENT_PORT, seen));
            let after_move = world.hub.drop_count(DropReason::PeerClaimDenied);
            assert!(0 < after_restart && after_restart < after_move);
            assert_eq!(world.hub.session_count(), 0);
        }
    }
}

#[test]
fn responder_rebuilds_only_sessions_to_its_own_prefixes() {
    for (prefix, is_rebuilt) in [("198.51.100.0/24", true), (OTHER_PREFIX, false)] {
        let mut world = TestNetwork::new(sites_with_key_pairs());
        world.connect(CLIENT_PORT);
        world.sites.branch_trust = TrustSettings {
            prefixes: vec![prefix],
            ..TrustSettings::with_keys(1, 2)
        };
        world.replace_branch("branch", 1);
        let shared = &world.branch.shared;
        shared.set_sync_state(GroupId::First, SessionSyncState::Complete);
        world.run_for_ms(1_500);
        assert_eq!(world.branch.session_count(), usize::from(is_rebuilt));
        let refused = world.branch.drop_count(DropReason::PeerClaimDenied);
        assert_eq!(refused == 0, is_rebuilt);
    }
}

#[test]
fn responder_cannot_open_a_connection_through_a_session_of_the_initiator() {
    for mut world in networks() {
        let client = world.connect(CLIENT_PORT);
        world.replace_branch("branch", 1);
        world.run_for_ms(1_500);
        assert!(world.connection_works(CLIENT_PORT, client));
        let syn = server_segment(client, SYN, b"");
        assert!(world.send_from_server(syn).is_empty());
        assert_eq!(world.branch.drop_count(DropReason::PeerClaimDenied), 1);
    }
}

#[test]
fn only_a_peer_with_a_key_pair_can_ping_the_routers_inner_address() {
    for (mut world, replies) in networks().into_iter().zip([1, 0]) {
        let to_router = || frame_from_client("198.51.100.1");
        world.send_from_client(to_router().udp(CLIENT_PORT, 53, b"query"));
        assert!(
            world
                .send_from_client(to_router().echo(true, 7, b"ping"))
                .is_empty()
        );
        assert_eq!(world.received_by_client.len(), replies);
        assert!(
            world
                .received_by_client
                .iter()
                .all(|it| it.ends_with(b"ping"))
        );
        assert_eq!(world.hub.session_count(), replies);
    }
}
