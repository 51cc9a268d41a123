//! Tests of sessions inside the UDP flow of a path: towards a router behind a NAT, and over a path of the other family.

use svr::LostSessionDetection;
use types::DropReason;
use types::peering::PeerConnectivity;
use wire::svr::PORT;

use super::sites::SiteSettings;
use super::world::{
    ACK, MUST_BE_ENCRYPTED_PAYLOAD, SYN, TestNetwork, client_segment, client_to_server,
    client_to_server_v6, flow_key_of, from_server_to, parse_ip_packet, payload_of, single_frame,
};
use crate::support::{CLIENT, LAN};

const RECOVERY_MODES: [LostSessionDetection; 2] = [
    LostSessionDetection::PacketBased,
    LostSessionDetection::InactivityBased(std::time::Duration::from_secs(5)),
];

/// Only the IPv4 path through the NAT works, and both sites have servers.
fn behind_nat(payload_secrets: Vec<&'static str>, mode: LostSessionDetection) -> TestNetwork {
    let mut world = TestNetwork::new(SiteSettings {
        connectivity: PeerConnectivity::Auto,
        has_service_at_branch: true,
        lost_session_detection: mode,
        payload_secrets,
        ..SiteSettings::default()
    });
    world.drop_filter =
        Box::new(|it| it.is_on_spare_path || parse_ip_packet(&it.frame).src.is_ipv6());
    world.run_for_ms(1_000);
    world
}

fn hub_to_branch(flags: u8, data: &[u8]) -> Vec<u8> {
    from_server_to(CLIENT).tcp((50_000, 22), flags, 100, 900, data)
}

fn branch_to_hub(flags: u8, data: &[u8]) -> Vec<u8> {
    client_to_server().tcp((22, 50_000), flags, 900, 100, data)
}

fn connect_from_hub(world: &mut TestNetwork) {
    single_frame(world.send_from_server(hub_to_branch(SYN, b"")));
    single_frame(world.send_from_client(branch_to_hub(SYN | ACK, b"")));
    single_frame(world.send_from_server(hub_to_branch(ACK, b"")));
}

#[track_caller]
fn assert_hubs_connection_works(world: &mut TestNetwork) {
    let down = single_frame(world.send_from_server(hub_to_branch(ACK, MUST_BE_ENCRYPTED_PAYLOAD)));
    let up = single_frame(world.send_from_client(branch_to_hub(ACK, MUST_BE_ENCRYPTED_PAYLOAD)));
    for frame in [down, up] {
        assert_eq!(payload_of(&frame), MUST_BE_ENCRYPTED_PAYLOAD);
    }
}

#[test]
fn the_hub_reaches_a_branch_behind_a_nat_through_the_flow_of_the_hellos() {
    for payload_secrets in [vec![], vec!["one"]] {
        let mut world = behind_nat(payload_secrets, LostSessionDetection::PacketBased);
        connect_from_hub(&mut world);
        assert_hubs_connection_works(&mut world);
        assert!(world.svr_session_frames.is_empty());
        assert!(world.hub.take_offloaded_flows().is_empty());
    }
}

#[test]
fn an_unencrypted_session_from_behind_a_nat_is_still_only_translated() {
    let mut world = behind_nat(vec![], LostSessionDetection::PacketBased);
    world.connect(40_000);
    single_frame(world.send_from_client(client_segment(40_000, ACK, b"plain")));
    let last = world.svr_session_frames.last().unwrap();
    assert_eq!(payload_of(&last.frame), b"plain");
}

#[test]
fn multiplexed_sessions_survive_a_nat_flush_a_restart_and_a_takeover() {
    let faults: [fn(&mut TestNetwork); 4] = [
        |world| world.nat_port_xor = 0x4321,
        TestNetwork::restart_hub,
        |world| drop(world.replace_branch("branch", 1)),
        |world| drop(world.replace_branch("branch", 2)),
    ];
    for (mode, fault) in RECOVERY_MODES
        .into_iter()
        .flat_map(|it| faults.map(|f| (it, f)))
    {
        let mut world = behind_nat(vec!["one"], mode);
        let seen = world.connect(40_000);
        connect_from_hub(&mut world);
        fault(&mut world);
        world.run_for_ms(1_500);
        assert!(world.connection_works(40_000, seen), "{mode:?}");
        assert_hubs_connection_works(&mut world);
        assert_eq!(world.hub.session_count(), 2);
    }
}

#[test]
fn a_session_that_a_restarted_peer_opens_in_the_opposite_direction_is_not_reset() {
    for payload_secrets in [vec![], vec!["one"]] {
        let mut world = behind_nat(payload_secrets, LostSessionDetection::PacketBased);
        connect_from_hub(&mut world);
        world.run_for_ms(6_000);
        world.replace_branch("branch", 1);
        for _ in 0..20 {
            world.send_from_client(branch_to_hub(ACK, b"reply"));
            world.run_for_ms(10);
            assert_eq!(world.received_by_client, Vec::<Vec<u8>>::new());
        }
        assert_hubs_connection_works(&mut world);
    }
}

#[test]
fn ipv6_uses_an_ipv4_path_when_no_ipv6_path_works() {
    for payload_secrets in [vec![], vec!["one"]] {
        let mut world = behind_nat(payload_secrets, LostSessionDetection::PacketBased);
        let request = client_to_server_v6().udp(40_000, 53, MUST_BE_ENCRYPTED_PAYLOAD);
        let client = flow_key_of(&single_frame(world.send_from_client(request))).src;
        let reply = from_server_to(&client.ip.to_string()).udp(53, client.port, b"answer");
        assert_eq!(
            payload_of(&single_frame(world.send_from_server(reply))),
            b"answer"
        );
        let largest = client_to_server_v6().udp(40_000, 53, &[7; 1_500 - 73 - 48]);
        single_frame(world.send_from_client(largest));
        let too_large = client_to_server_v6().udp(40_000, 53, &[7; 1_500 - 72 - 48]);
        assert_eq!(
            world.branch.receive(LAN, too_large),
            Err(DropReason::TooBig)
        );
    }
}

#[test]
fn an_open_ipv6_connection_moves_to_an_ipv4_path() {
    let mut world = TestNetwork::new(SiteSettings::default());
    let segment = |flags, data| client_to_server_v6().tcp((40_000, 443), flags, 100, 900, data);
    let client = flow_key_of(&single_frame(world.send_from_client(segment(SYN, b"")))).src;
    let reply =
        |flags| from_server_to(&client.ip.to_string()).tcp((443, 40_000), flags, 900, 100, b"");
    single_frame(world.send_from_server(reply(SYN | ACK)));
    single_frame(world.send_from_client(segment(ACK, b"")));
    world.drop_filter = Box::new(|it| parse_ip_packet(&it.frame).src.is_ipv6());
    world.run_for_ms(1_000);
    single_frame(world.send_from_server(reply(ACK)));
    single_frame(world.send_from_client(segment(ACK, MUST_BE_ENCRYPTED_PAYLOAD)));
    assert_eq!(
        (world.branch.session_count(), world.hub.session_count()),
        (1, 1)
    );
}

#[test]
fn session_behind_a_nat_stays_multiplexed() {
    let mut world = behind_nat(vec!["one"], LostSessionDetection::PacketBased);
    let seen = world.connect(40_000);
    assert!(world.svr_session_frames.is_empty());
    world.run_for_ms(500);
    assert!(world.connection_works(40_000, seen));
    assert!(world.svr_session_frames.is_empty());
}

#[test]
fn a_damaged_or_replayed_multiplexed_datagram_is_a_counted_drop() {
    let mut world = behind_nat(vec!["one"], LostSessionDetection::PacketBased);
    world.connect(40_000);
    world.control_frames.clear();
    single_frame(world.send_from_client(client_segment(40_000, ACK, b"once")));
    let original = world.control_frames.remove(0);
    assert_eq!(flow_key_of(&original.frame).dst.port, PORT);
    assert_eq!(
        world.inject_frame(original.clone()),
        Err(DropReason::PayloadReplayed)
    );
    let mut forged = original.clone();
    *forged.frame.last_mut().unwrap() ^= 1;
    assert_eq!(world.inject_frame(forged), Err(DropReason::PayloadForged));
    let mut without_ports = original;
    let prefix_at = without_ports.frame.len() - payload_of(&without_ports.frame).len();
    without_ports.frame[prefix_at + 1..prefix_at + 5].fill(0);
    assert_eq!(
        world.inject_frame(without_ports),
        Err(DropReason::Malformed)
    );
    world.deliver_all();
    assert!(world.received_by_server.is_empty());
}
