//! Flows that leave by their ingress interface, and replies that take another path.

use std::sync::Arc;

use types::DropReason;

use crate::support::frames::{FrameBuilder, icmp_error_body};
use crate::support::plan::fib_with_routes;
use crate::support::{
    CLIENT, DMZ, DMZ_DEVICE_MAC, DMZ_HOST, DMZ_MAC, LAN, SERVER, SERVER_MAC, TestBench, WAN,
    WAN_VIRTUAL_MAC, frame_from_client,
};

const REMOTE_HOST: &str = "198.18.0.9";

#[test]
fn flow_that_leaves_by_its_ingress_interface_is_forwarded_without_replies() {
    let mut bench = TestBench::with_edited_plan(1, |plan| {
        plan.fib = Arc::new(fib_with_routes(&[("198.18.0.0/16", 1, "192.0.2.7")]));
    });
    bench.set_neighbors(&[(1, "192.0.2.7", DMZ_MAC)]);
    bench.start_batch();
    let host = frame_from_client(REMOTE_HOST);
    let direct = FrameBuilder::new(DMZ_MAC, DMZ_MAC, REMOTE_HOST, CLIENT).udp(5_000, 53, b"x");
    for frame in [
        host.tcp((40_000, 443), 0x02, 1, 0, b""),
        host.tcp((40_000, 443), 0x10, 2, 10, b""),
        host.tcp((22, 50_000), 0x12, 1, 10, b""),
        host.echo(false, 7, b"pong"),
        host.icmp(3, 3, &icmp_error_body(&direct)),
    ] {
        assert_eq!(bench.assert_forwarded(LAN, frame)[..6], DMZ_MAC.0);
    }
    assert_eq!(bench.session_count_after_seconds(1_800), 2);
}

#[test]
fn public_service_does_not_forward_from_outside_back_to_the_uplink() {
    for source_nat in [true, false] {
        let mut bench = TestBench::with_edited_plan(1, |plan| {
            plan.fib = Arc::new(fib_with_routes(&[("0.0.0.0/0", 2, SERVER)]));
            plan.interfaces[1].is_source_nat_enabled = source_nat;
            plan.interfaces[2].is_source_nat_enabled = source_nat;
        });
        for (port, mac, source) in [
            (WAN, WAN_VIRTUAL_MAC, SERVER),
            (WAN, WAN_VIRTUAL_MAC, "198.19.0.1"),
            (DMZ, DMZ_DEVICE_MAC, "198.19.0.1"),
        ] {
            let frame =
                FrameBuilder::new(SERVER_MAC, mac, source, REMOTE_HOST).udp(5_000, 53, b"x");
            assert_eq!(bench.receive(port, frame), Err(DropReason::RelayDenied));
        }
    }
}

#[test]
fn a_reply_may_arrive_on_another_uplink_of_the_same_tenant() {
    for tenant in [None, Some("guests")] {
        let mut bench = TestBench::with_edited_plan(1, |plan| {
            plan.fib = Arc::new(fib_with_routes(&[("0.0.0.0/0", 2, SERVER)]));
            plan.interfaces[1].is_source_nat_enabled = false;
            plan.interfaces[2].tenant = tenant.map(Into::into);
        });
        bench.assert_forwarded(LAN, frame_from_client(REMOTE_HOST).udp(40_000, 53, b"x"));
        let reply =
            FrameBuilder::new(DMZ_MAC, DMZ_DEVICE_MAC, REMOTE_HOST, CLIENT).udp(53, 40_000, b"y");
        assert_eq!(
            bench.receive(DMZ, reply).err(),
            tenant.map(|_| DropReason::MartianSource)
        );
        let forged =
            FrameBuilder::new(SERVER_MAC, WAN_VIRTUAL_MAC, CLIENT, DMZ_HOST).udp(40_000, 53, b"x");
        assert_eq!(bench.receive(WAN, forged), Err(DropReason::MartianSource));
    }
}
