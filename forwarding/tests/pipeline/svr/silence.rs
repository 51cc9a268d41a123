//! Tests that a router sends no reset or ICMP error for a session that its peer can still recover.

use types::{DropReason, Endpoint};
use wire::rewrite;

use super::sites::{HUB_IP, NAT_PUBLIC_IP, SiteSettings};
use super::world::{
    ACK, InterRouterFrame, SYN, TestNetwork, client_segment, client_to_server, flow_key_of,
    parse_ip_packet,
};
use crate::support::frames::FrameBuilder;
use crate::support::{CLIENT_MAC, DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_MAC, WAN, WAN_VIRTUAL_MAC};

/// A SYN with metadata, a segment and a datagram without, as they arrive at the hub's waypoints.
fn frames_between_waypoints(world: &mut TestNetwork) -> Vec<InterRouterFrame> {
    world.connect(40_000);
    for _ in 0..10 {
        world.send_from_client(client_to_server().udp(40_000, 53, b"stream"));
    }
    let mut frames = vec![world.svr_session_frames[0].clone()];
    for frame in [
        client_segment(40_000, ACK, b"data"),
        client_to_server().udp(40_000, 53, b"data"),
    ] {
        world.send_from_client(frame);
        frames.push(world.svr_session_frames.pop().unwrap());
    }
    frames
}

/// A source NAT address never answers, so it would hide what the tests look for.
fn disable_source_nat_at_hub(world: &mut TestNetwork) {
    let mut plan = world.sites.hub_plan();
    plan.interfaces[1].is_source_nat_enabled = false;
    world.hub.reconfigure(plan);
    world.hub.start_batch();
    world.hub.take_sent_frames();
}

#[test]
fn waypoint_ports_are_silent_for_a_source_that_the_router_does_not_know() {
    let mut world = TestNetwork::new(SiteSettings::default());
    let frames = frames_between_waypoints(&mut world);
    world.restart_hub();
    disable_source_nat_at_hub(&mut world);
    for InterRouterFrame { mut frame, .. } in frames {
        let (ip, key) = (parse_ip_packet(&frame), flow_key_of(&frame));
        let renumbered = Endpoint::new("203.0.113.99".parse().unwrap(), key.src.port);
        rewrite::translate(&mut frame, &ip, renumbered, key.dst).unwrap();
        assert!(world.hub.receive(WAN, frame).is_err());
        assert_eq!(world.hub.take_sent_frames(), []);
    }
}

#[test]
fn a_new_connection_to_a_waypoint_address_is_still_refused() {
    let mut world = TestNetwork::new(SiteSettings::default());
    disable_source_nat_at_hub(&mut world);
    let unknown_host = NAT_PUBLIC_IP.replace(".7", ".99");
    let syn = FrameBuilder::new(CLIENT_MAC, WAN_VIRTUAL_MAC, &unknown_host, HUB_IP).tcp(
        (40_000, 20_001),
        SYN,
        1,
        0,
        b"",
    );
    assert_eq!(world.hub.receive(WAN, syn), Err(DropReason::NoService));
    assert_eq!(world.hub.take_sent_frames().len(), 1);
}

#[test]
fn hosts_get_no_reset_until_the_peer_has_had_time_to_resend_its_sessions() {
    let mut world = TestNetwork::new(SiteSettings {
        has_service_at_branch: true,
        ..SiteSettings::default()
    });
    let segment = || {
        FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, DMZ_HOST, "203.0.113.99").tcp(
            (443, 40_000),
            ACK,
            900,
            100,
            b"",
        )
    };
    world.drop_filter = Box::new(|_| true);
    world.restart_hub();
    world.run_for_ms(20_000);
    assert_eq!(
        world.hub.receive(DMZ, segment()),
        Err(DropReason::SessionAwaited)
    );
    world.drop_filter = Box::new(|_| false);
    world.run_for_ms(10_000);
    assert_eq!(
        world.hub.receive(DMZ, segment()),
        Err(DropReason::MidFlowTcp)
    );
}
