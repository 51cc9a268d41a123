//! What the hub can make the branch restore as the branch's own session.

use std::sync::Arc;

use types::{ClusterVersion, DropReason, GroupId, SessionChange, SessionSyncState};

use super::key_settings::{CLIENT_PORT, TrustSettings, sites_with_key_pairs};
use super::sites::SiteSettings;
use super::world::{
    ACK, TestNetwork, client_segment, client_to_server, flow_key_of, from_server_to,
    server_segment, single_frame,
};
use crate::support::{CLIENT, EPOCH};

const OTHER_KEY: u8 = 3;

/// The hub accepts a second key of the branch, as for two routers with one peering name.
fn network(has_service_at_branch: bool) -> TestNetwork {
    let mut sites = SiteSettings {
        workers: 1,
        has_service_at_branch,
        ..sites_with_key_pairs()
    };
    sites.hub_trust.peer_keys.push(OTHER_KEY);
    TestNetwork::new(sites)
}

fn restart_branch(world: &mut TestNetwork, version: ClusterVersion) {
    world.replace_branch("branch", 1);
    let shared = &world.branch.shared;
    shared.set_sync_state(GroupId::First, SessionSyncState::Complete);
    shared.set_cluster_version(version);
    world.run_for_ms(1_500);
}

fn subscribe(world: &mut TestNetwork) {
    single_frame(world.send_from_client(client_to_server().udp(CLIENT_PORT, 5_004, b"play")));
    assert!(reaches_client(world, CLIENT_PORT));
    single_frame(world.send_from_client(client_to_server().udp(CLIENT_PORT, 5_004, b"thanks")));
}

fn reaches_client(world: &mut TestNetwork, port: u16) -> bool {
    let datagram = from_server_to(CLIENT).udp(5_004, port, b"stream");
    !world.send_from_server(datagram).is_empty()
}

/// Gives the hub's session another client port, and keeps its UUID. The new port has the same waypoint port, so that the
/// context is well-formed. Returns that port.
fn point_hubs_session_at_another_port(world: &mut TestNetwork) -> u16 {
    let Some(SessionChange::Put(mut record)) = world.hub.take_session_changes().pop() else {
        panic!("the hub has no session");
    };
    let context = &mut record.peering.as_mut().unwrap().context;
    let bucket = svr::waypoint::HashBucket::for_flow(context);
    context.src.port = 0;
    while context.src.port == 0 || svr::waypoint::HashBucket::for_flow(context) != bucket {
        context.src.port += 1;
    }
    let port = context.src.port;
    assert_ne!(port, CLIENT_PORT);
    record.reverse.dst.port = port;
    world.restart_hub();
    world.hub.become_standby();
    let hub = &mut world.hub;
    hub.shards[0].install_replicated_changes(&[SessionChange::Put(record)], &mut hub.outbox);
    hub.become_active(EPOCH.next_claimable_by(types::NodeId(1)));
    port
}

#[test]
fn peer_cannot_restore_a_session_to_a_port_that_the_host_never_used() {
    let mut world = network(false);
    subscribe(&mut world);
    let port = point_hubs_session_at_another_port(&mut world);
    restart_branch(&mut world, ClusterVersion::V18);
    assert!(!reaches_client(&mut world, port));
    assert_eq!(world.branch.session_count(), 0);
    assert!(world.branch.drop_count(DropReason::PeerClaimDenied) > 0);
}

#[test]
fn restarted_router_recognizes_its_session_although_the_peer_may_open_none() {
    let mut world = network(false);
    subscribe(&mut world);
    for _ in 0..2 {
        restart_branch(&mut world, ClusterVersion::V18);
        assert!(reaches_client(&mut world, CLIENT_PORT));
    }
}

#[test]
fn session_of_another_key_is_restored_only_if_the_peer_may_open_such_a_flow() {
    for (has_service_at_branch, tenants, is_restored) in [
        (true, vec![], true),
        (true, vec!["guests", "staff"], true),
        (true, vec!["guests"], false),
        (false, vec![], false),
        (false, vec!["staff"], false),
    ] {
        let mut world = network(has_service_at_branch);
        subscribe(&mut world);
        world.sites.branch_trust = TrustSettings {
            tenants: tenants.clone(),
            ..TrustSettings::with_keys(OTHER_KEY, 2)
        };
        restart_branch(&mut world, ClusterVersion::V18);
        assert_eq!(
            reaches_client(&mut world, CLIENT_PORT),
            is_restored,
            "{has_service_at_branch} {tenants:?}"
        );
    }
}

#[test]
fn refused_connection_continues_when_its_client_sends() {
    let mut world = network(false);
    let seen = world.connect(CLIENT_PORT);
    world.sites.branch_trust.own_key = OTHER_KEY;
    restart_branch(&mut world, ClusterVersion::V18);
    world.run_for_ms(10_000);
    let download = server_segment(seen, ACK, b"down");
    assert!(world.send_from_server(download).is_empty());
    let upload = single_frame(world.send_from_client(client_segment(CLIENT_PORT, ACK, b"up")));
    assert_eq!(flow_key_of(&upload).src, seen);
    assert!(world.connection_works(CLIENT_PORT, seen));
}

#[test]
fn session_of_the_last_release_is_restored_until_the_upgrade_is_finalized() {
    for (version, is_restored) in [(ClusterVersion::V17, true), (ClusterVersion::V18, false)] {
        let mut world = network(false);
        let mut with_random_uuids = world.sites.branch_plan(1);
        let trust = &mut Arc::make_mut(&mut with_random_uuids.svr_peers).trust;
        trust.session_uuid_key = None;
        world.branch.reconfigure(with_random_uuids);
        world.run_for_ms(100);
        subscribe(&mut world);
        restart_branch(&mut world, version);
        assert_eq!(reaches_client(&mut world, CLIENT_PORT), is_restored);
    }
}
