//! Protocols without ports, and fragments, which only their identification tells apart.

use std::time::Duration;

use types::DropReason;

use crate::support::frames::{Build, quoted};
use crate::support::{
    Bench, CLIENT, CLIENT_MAC, EXTERNAL, LAN, LAN_VIRTUAL, SERVER, SERVER_MAC, WAN, WAN_VIRTUAL,
    from_client, from_other_client, from_server,
};

const ESP: u8 = 50;

#[test]
fn a_tunnel_is_translated_on_both_nodes_for_one_host_at_a_time() {
    let mut first = Bench::edited(4, |_| {});
    let sent = first.pass(LAN, from_client(SERVER).ip(ESP, b"outbound"));
    assert_eq!(
        sent,
        Build::new(WAN_VIRTUAL, SERVER_MAC, EXTERNAL, SERVER)
            .ttl(63)
            .ip(ESP, b"outbound")
    );
    let mut second = first.fail_over();
    for bench in [&mut first, &mut second] {
        let to_client = Build::new(LAN_VIRTUAL, CLIENT_MAC, SERVER, CLIENT).ttl(63);
        assert_eq!(
            bench.pass(WAN, from_server().ip(ESP, b"in")),
            to_client.ip(ESP, b"in")
        );
        let original = quoted(&from_client(SERVER).ttl(63).ip(ESP, b"outbound"));
        assert_eq!(
            bench.pass(WAN, from_server().icmp(3, 4, &quoted(&sent))),
            to_client.icmp(3, 4, &original)
        );
        assert_eq!(
            bench.receive(WAN, from_server().ip(47, b"in")),
            Err(DropReason::UnsolicitedInbound)
        );
        let other = from_other_client().ip(ESP, b"outbound");
        assert_eq!(
            bench.receive(LAN, other.clone()),
            Err(DropReason::NatConflict)
        );
        assert_eq!([599, 2].map(|it| bench.sessions_after(it)), [1, 0]);
        bench.pass(LAN, other);
    }
}

/// RFC 6864 §5.3.1.
#[test]
fn fragments_of_two_hosts_with_one_identification_stay_apart() {
    let mut bench = Bench::active();
    let ids = [from_client(SERVER), from_other_client()].map(|host| {
        let datagram = host.datagram(40_000, 500, &[7; 24]);
        let first = bench.pass(LAN, host.clone().fragment(0, true).ip(17, &datagram[..16]));
        let last = bench.pass(LAN, host.fragment(16, false).ip(17, &datagram[16..]));
        assert_eq!(first[18..20], last[18..20]);
        first[18..20].to_vec()
    });
    assert_ne!(ids[0], ids[1]);
}

#[test]
fn a_tunnel_may_fragment_ten_thousand_packets_a_second() {
    let mut bench = Bench::active();
    for id in 0..10_000 {
        let host = Build {
            id,
            ..from_client(SERVER)
        };
        bench.pass(LAN, host.clone().fragment(0, true).ip(ESP, &[1; 16]));
        bench.pass(LAN, host.fragment(16, false).ip(ESP, &[2; 8]));
        bench.advance(Duration::from_micros(100));
    }
}
