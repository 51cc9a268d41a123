//! Tests of the punt path, and of link-local addresses on several interfaces.

use std::time::Duration;

use forwarding::io::port::Offload;
use forwarding::state::outbox::{InputFrame, Stage};
use forwarding::{Outcome, PuntService, PuntVerdict, Subscription};
use types::{DropReason, InterfaceAddress, MacAddr};

use crate::support::frames::{Build, quoted, solicitation};
use crate::support::{
    Bench, CLIENT, CLIENT_MAC, EXTERNAL, GATEWAY, LAN, LAN_VIRTUAL, LAN_VIRTUAL_V6, SERVER,
    SERVER_MAC, UTILITY, WAN, WAN_VIRTUAL, WAN_VIRTUAL_V6, from_client, from_server,
};

fn subscribe(bench: &Bench, service: PuntService) -> Subscription {
    let subscription = bench.shared.punt.subscribe(service);
    subscription.set_filter(|candidate| candidate.is_local.into());
    subscription
}

fn send_routed(bench: &mut Bench, src: &str, dst: &str) -> Result<Outcome, DropReason> {
    let mut frame = Build::new(MacAddr::TWIN, MacAddr::TWIN, src, dst).udp(5_000, 53, b"query");
    let input = InputFrame {
        ingress: LAN,
        frame: &mut frame,
        offload: Offload::None,
        stage: Stage::Routed,
    };
    bench.shards[0].process(input, &mut bench.out)
}

#[test]
fn a_flood_affects_only_its_service_and_interface() {
    let mut bench = crate::routing::speaking();
    let _host = subscribe(&bench, PuntService::Host);
    let ntp = from_server().udp(123, 123, b"time");
    for (service, frame) in [
        (PuntService::Host, ntp.clone()),
        (PuntService::Ospf, from_server().ip(89, &[2; 44])),
    ] {
        let results = (0..2_000).map(|_| bench.receive(WAN, frame.clone()));
        assert_eq!(results.flatten().count(), service.limit().1 as usize);
    }
    assert_eq!(bench.drops(DropReason::PuntRateLimited), 3_000);
    assert_eq!(
        bench.receive(WAN, from_server().tcp((50_000, 179), 2, 1, 0, b"")),
        Ok(Outcome::Consumed)
    );
    assert_eq!(
        bench.receive(LAN, from_client(GATEWAY).udp(123, 123, b"time")),
        Ok(Outcome::Consumed)
    );
    bench.advance(Duration::from_millis(1));
    assert_eq!(bench.receive(WAN, ntp), Ok(Outcome::Consumed));
}

#[test]
fn dhcp_broadcasts_are_punted_and_transit_renewals_are_forwarded() {
    let mut bench = Bench::active();
    let mut server = subscribe(&bench, PuntService::DhcpServer);
    let discover = Build::new(CLIENT_MAC, MacAddr::BROADCAST, "0.0.0.0", "255.255.255.255")
        .udp(68, 67, &[1; 300]);
    assert_eq!(bench.receive(LAN, discover.clone()), Ok(Outcome::Consumed));
    assert_eq!(server.try_next().unwrap().frame, discover);
    assert_eq!(
        bench.receive(LAN, from_client(SERVER).udp(68, 67, &[1; 300])),
        Ok(Outcome::Sent)
    );
    drop(server);
    assert_eq!(bench.receive(LAN, discover), Err(DropReason::Multicast));
}

#[test]
fn the_host_gets_fragments_and_icmp_errors_but_no_spoofed_or_denied_packets() {
    let mut bench = Bench::active();
    let mut host = subscribe(&bench, PuntService::Host);
    let datagram = from_client(GATEWAY).datagram(5_000, 53, &[0; 56]);
    let reply = Build::new(LAN_VIRTUAL, CLIENT_MAC, GATEWAY, CLIENT).udp(53, 5_000, b"answer");
    for frame in [
        from_client(GATEWAY)
            .fragment(0, true)
            .ip(17, &datagram[..32]),
        from_client(GATEWAY)
            .fragment(32, false)
            .ip(17, &datagram[32..]),
        from_client(GATEWAY).icmp(3, 3, &quoted(&reply)),
    ] {
        assert_eq!(bench.receive(LAN, frame.clone()), Ok(Outcome::Consumed));
        assert_eq!(host.try_next().unwrap().frame, frame);
    }
    let spoofed = Build::new(SERVER_MAC, WAN_VIRTUAL, CLIENT, EXTERNAL).udp(1, 53, b"");
    assert_eq!(bench.receive(WAN, spoofed), Err(DropReason::MartianSource));
    host.set_filter(|_| PuntVerdict::Deny);
    assert_eq!(
        bench.receive(LAN, from_client(GATEWAY).udp(1, 53, b"")),
        Err(DropReason::HostServiceDenied)
    );
    assert!(host.try_next().is_none());
}

#[test]
fn a_routed_packet_gets_the_egress_address_and_respects_the_role() {
    let mut bench = Bench::active();
    assert_eq!(
        send_routed(&mut bench, "198.19.0.1", SERVER),
        Ok(Outcome::Sent)
    );
    assert_eq!(
        bench.only_sent(),
        (
            WAN,
            Build::new(WAN_VIRTUAL, SERVER_MAC, EXTERNAL, SERVER).udp(5_000, 53, b"query")
        )
    );
    bench.close();
    assert_eq!(
        send_routed(&mut bench, GATEWAY, CLIENT),
        Err(DropReason::Standby)
    );
    assert_eq!(send_routed(&mut bench, UTILITY, CLIENT), Ok(Outcome::Sent));
    assert_ne!(bench.only_sent().1[6..12], LAN_VIRTUAL.0);
}

#[test]
fn one_link_local_address_answers_on_each_interface_that_has_it() {
    let address = InterfaceAddress {
        ip: "fe80::1".parse().unwrap(),
        prefix_len: 64,
        utility: None,
    };
    let mut bench = Bench::edited(1, |plan| {
        for interface in &mut plan.interfaces[..2] {
            interface.addresses.push(address);
        }
    });
    for (port, mac) in [(LAN, LAN_VIRTUAL_V6), (WAN, WAN_VIRTUAL_V6)] {
        let ping = Build::new(CLIENT_MAC, mac, "fe80::9", "fe80::1").echo(true, 1, b"ping");
        for request in [solicitation(CLIENT_MAC, "fe80::9", "fe80::1"), ping] {
            assert_eq!(bench.receive(port, request), Ok(Outcome::Sent));
            let (egress, reply) = bench.only_sent();
            assert_eq!((egress, &reply[6..12]), (port, &mac.0[..]));
        }
    }
}
