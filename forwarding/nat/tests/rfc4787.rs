//! Conformance tests of NAT mappings against RFC 4787 (UDP), RFC 5382 (TCP) and RFC 5508 (ICMP).

#![expect(
    clippy::unwrap_used,
    reason = "test helpers panic on unexpected errors"
)]

use std::collections::HashSet;
use std::net::IpAddr;
use std::time::Duration;

use nat::{Nat, PortBlock, ReserveOutcome, Settings, SourcePort};
use types::{DropReason, Endpoint, Instant, Protocol};

const NOW: Instant = Instant::START;

/// RFC 4787 REQ-1: the mapping is endpoint-independent; `map_endpoint` does not even take a destination.
#[test]
fn an_inside_endpoint_has_one_outside_endpoint_for_all_sessions() {
    let mut nat = nat_with_blocks(&[0, 1]);
    let first = nat
        .map_endpoint(
            Protocol::UDP,
            inside_endpoint(1, 5000),
            external_address(),
            NOW,
        )
        .unwrap();
    let second = nat
        .map_endpoint(
            Protocol::UDP,
            inside_endpoint(1, 5000),
            external_address(),
            NOW,
        )
        .unwrap();
    assert_eq!((second.outside, second.is_new), (first.outside, false));
    let tcp = nat
        .map_endpoint(
            Protocol::TCP,
            inside_endpoint(1, 5000),
            external_address(),
            NOW,
        )
        .unwrap();
    assert!(tcp.is_new, "protocols have spaces of their own");
}

/// RFC 4787 REQ-3: ports are not overloaded, so two hosts with the same source port get two outside ports.
#[test]
fn source_port_is_preserved_unless_another_host_holds_it() {
    let mut nat = nat_with_blocks(&[0]);
    let outside = |nat: &mut Nat, host| {
        nat.map_endpoint(
            Protocol::UDP,
            inside_endpoint(host, 1100),
            external_address(),
            NOW,
        )
        .unwrap()
        .outside
        .port
    };
    assert_eq!(outside(&mut nat, 1), 1100);
    assert_ne!(outside(&mut nat, 2), 1100);
}

#[test]
fn free_source_port_is_kept_in_any_block_and_a_taken_one_is_replaced_from_the_granted_blocks() {
    let mut nat = nat_with_blocks(&[3]);
    for port in [1, 500, 1_023, 1_024, 5_060, 65_535] {
        assert_eq!(
            map_udp_to_outside_port(&mut nat, 1, port, SourcePort::Keep, NOW),
            port
        );
        let outside = Endpoint::new(external_address(), port);
        let holder = nat
            .outside_to_inside_map()
            .inside_endpoint(Protocol::UDP, outside);
        assert_eq!(holder, Some(inside_endpoint(1, port)));
        let replaced = map_udp_to_outside_port(&mut nat, 2, port, SourcePort::Keep, NOW);
        assert_eq!(
            PortBlock::block_and_offset_of(replaced).unwrap().0,
            port_block(3)
        );
    }
}

/// Checks who may reuse a released source port during and after its linger time. Many ports expire at once, so that the
/// requested port has not been reclaimed yet.
#[test]
fn released_source_port_is_reusable_by_its_host_at_once_and_by_others_after_lingering() {
    let mut nat = nat_with_blocks(&[0]);
    for port in 20_000..21_000 {
        map_udp_to_outside_port(&mut nat, 1, port, SourcePort::Keep, NOW);
        let outside = Endpoint::new(external_address(), port);
        nat.release_mapping(Protocol::UDP, inside_endpoint(1, port), outside, NOW);
    }
    let mut is_kept = |host, port, second| {
        map_udp_to_outside_port(&mut nat, host, port, SourcePort::Keep, at_second(second)) == port
    };
    assert!(is_kept(1, 20_997, 1));
    assert!(!is_kept(2, 20_998, 4));
    assert!(is_kept(2, 20_999, 5));
}

/// RFC 4787 REQ-4: port parity is preserved, for RTP and RTCP.
#[test]
fn port_parity_is_preserved_while_such_ports_are_free() {
    let mut nat = nat_with_blocks(&[0]);
    for port in 20_000..20_512 {
        let outside = map_udp_to_outside_port(&mut nat, 1, port, SourcePort::Replace, NOW);
        assert_eq!(outside % 2, port % 2);
    }
    assert_eq!(nat.free_port_count(external_address()), 0);

    let mut nat = nat_with_blocks(&[0]);
    let even = (0..512)
        .map(|at| map_udp_to_outside_port(&mut nat, 1, 20_000 + 2 * at, SourcePort::Replace, NOW));
    assert_eq!(
        even.collect::<HashSet<_>>().len(),
        512,
        "odd ports serve when even ones are gone"
    );
}

/// RFC 5508 REQ-1: query identifiers are mapped as ports are.
#[test]
fn icmp_and_icmpv6_query_identifiers_are_mapped_like_ports() {
    let mut nat = nat_with_blocks(&[0]);
    let mapping = nat
        .map_endpoint(
            Protocol::ICMP,
            inside_endpoint(1, 7),
            external_address(),
            NOW,
        )
        .unwrap();
    assert_eq!(
        nat.inside_endpoint(Protocol::ICMP, mapping.outside),
        Some(inside_endpoint(1, 7))
    );
    assert_eq!(nat.inside_endpoint(Protocol::UDP, mapping.outside), None);

    let v6: IpAddr = "2001:db8::1".parse().unwrap();
    let host = Endpoint::new("2001:db8:1::9".parse().unwrap(), 7);
    nat.set_addresses(&[v6]);
    nat.grant_block(v6, port_block(5));
    let mapping = nat.map_endpoint(Protocol::ICMPV6, host, v6, NOW).unwrap();
    assert_eq!(
        nat.outside_to_inside_map()
            .inside_endpoint(Protocol::ICMPV6, mapping.outside),
        Some(host)
    );
    assert_eq!(
        nat.inside_endpoint(Protocol::ICMP, Endpoint::new(external_address(), 1024)),
        None
    );
}

#[test]
fn gre_and_unconfigured_external_addresses_get_no_port_mapping() {
    let mut nat = nat_with_blocks(&[0]);
    let gre = Protocol(47);
    assert_eq!(
        nat.map_endpoint(gre, inside_endpoint(1, 0), external_address(), NOW),
        Err(DropReason::UnsupportedProtocol)
    );
    let other: IpAddr = [203, 0, 113, 77].into();
    assert_eq!(
        nat.map_endpoint(Protocol::TCP, inside_endpoint(1, 1), other, NOW),
        Err(DropReason::NatExhausted)
    );
    let foreign = Endpoint::new(other, 1024);
    assert_eq!(
        nat.reserve_replicated_mapping(Protocol::TCP, inside_endpoint(1, 1), foreign, NOW),
        ReserveOutcome::Unmanaged
    );
    assert!(
        nat.outside_to_inside_map()
            .is_external_address(external_address())
            && !nat.outside_to_inside_map().is_external_address(other)
    );
}

/// RFC 6056: one observed port does not predict the next.
#[test]
fn allocated_ports_are_spread_over_blocks_and_depend_on_the_seed() {
    let ports = |seed| {
        let mut nat = Nat::new(Settings::with_seed(seed), &[external_address()]);
        for index in 0..PortBlock::COUNT {
            nat.grant_block(external_address(), port_block(index));
        }
        let mut outside =
            |port| map_udp_to_outside_port(&mut nat, 1, port, SourcePort::Replace, NOW);
        (0..100).map(&mut outside).collect::<Vec<_>>()
    };
    let first = ports(1);
    assert_ne!(first, ports(2));
    let blocks: HashSet<_> = first
        .iter()
        .map(|port| PortBlock::block_and_offset_of(*port).unwrap().0)
        .collect();
    assert!(
        blocks.len() > 30,
        "100 ports in {} of 126 blocks",
        blocks.len()
    );
}

#[test]
fn lingering_port_is_reusable_only_by_its_previous_inside_endpoint() {
    let mut nat = nat_with_blocks(&[0]);
    let all: Vec<_> = (0..512)
        .map(|at| {
            let host = inside_endpoint(1, 1_024 + at);
            (
                host,
                nat.map_endpoint(Protocol::TCP, host, external_address(), NOW)
                    .unwrap()
                    .outside,
            )
        })
        .collect();
    let other = inside_endpoint(2, 1_024);
    let refused = nat.map_endpoint(Protocol::TCP, other, external_address(), NOW);
    assert_eq!(refused, Err(DropReason::NatExhausted));

    let (host, outside) = all[100];
    nat.release_mapping(Protocol::TCP, host, outside, at_second(10));
    assert_eq!(
        nat.map_endpoint(Protocol::TCP, other, external_address(), at_second(14)),
        Err(DropReason::NatExhausted),
        "it lingers"
    );
    let back = nat
        .map_endpoint(Protocol::TCP, host, external_address(), at_second(14))
        .unwrap();
    assert_eq!(
        (back.outside, back.is_new),
        (outside, false),
        "the previous inside endpoint may reuse it"
    );

    nat.release_mapping(Protocol::TCP, host, outside, at_second(15));
    assert_eq!(
        nat.map_endpoint(Protocol::TCP, other, external_address(), at_second(19)),
        Err(DropReason::NatExhausted),
        "the linger time restarts after each use"
    );
    let next = nat
        .map_endpoint(Protocol::TCP, other, external_address(), at_second(20))
        .unwrap();
    assert_eq!((next.outside, next.is_new), (outside, true));
    assert_eq!(
        nat.outside_to_inside_map()
            .inside_endpoint(Protocol::TCP, outside),
        Some(other)
    );
}

/// A mapping counts its sessions, and is released only after the last one.
#[test]
fn a_mapping_lives_as_long_as_its_last_session() {
    let mut nat = nat_with_blocks(&[0]);
    let host = inside_endpoint(1, 1024);
    let outside = nat
        .map_endpoint(Protocol::TCP, host, external_address(), NOW)
        .unwrap()
        .outside;
    nat.map_endpoint(Protocol::TCP, host, external_address(), NOW)
        .unwrap();
    nat.release_mapping(Protocol::TCP, host, outside, at_second(1));
    let other_host = nat
        .map_endpoint(
            Protocol::TCP,
            inside_endpoint(2, 1024),
            external_address(),
            at_second(100),
        )
        .unwrap();
    assert_ne!(other_host.outside, outside);
    nat.release_mapping(Protocol::TCP, host, outside, at_second(100));
    let late = nat
        .map_endpoint(
            Protocol::TCP,
            inside_endpoint(3, 1024),
            external_address(),
            at_second(106),
        )
        .unwrap();
    assert_eq!(late.outside, outside);
}

/// A port replicated from the peer's block stays usable after a takeover, and is never allocated to another endpoint.
#[test]
fn reserved_port_in_the_peers_block_serves_only_its_inside_endpoint() {
    let mut nat = nat_with_blocks(&[0]);
    let peers = Endpoint::new(external_address(), 40_000);
    assert_eq!(
        nat.reserve_replicated_mapping(Protocol::UDP, inside_endpoint(1, 9), peers, NOW),
        ReserveOutcome::Created
    );
    assert_eq!(
        nat.reserve_replicated_mapping(Protocol::UDP, inside_endpoint(1, 9), peers, NOW),
        ReserveOutcome::Shared
    );
    let conflict = ReserveOutcome::Conflict {
        holder: inside_endpoint(1, 9),
    };
    assert_eq!(
        nat.reserve_replicated_mapping(Protocol::UDP, inside_endpoint(2, 9), peers, NOW),
        conflict
    );
    let joined = nat
        .map_endpoint(
            Protocol::UDP,
            inside_endpoint(1, 9),
            external_address(),
            NOW,
        )
        .unwrap();
    assert_eq!((joined.outside, joined.is_new), (peers, false));

    for _ in 0..3 {
        nat.release_mapping(Protocol::UDP, inside_endpoint(1, 9), peers, NOW);
    }
    let own = nat
        .map_endpoint(
            Protocol::UDP,
            inside_endpoint(1, 9),
            external_address(),
            at_second(1),
        )
        .unwrap();
    assert!(
        own.is_new && own.outside.port < 1536,
        "the peer may reallocate an idle port"
    );
    let next =
        nat.reserve_replicated_mapping(Protocol::UDP, inside_endpoint(2, 9), peers, at_second(1));
    assert_eq!(next, ReserveOutcome::Created, "the peer has reallocated it");
}

/// A newly granted block may already contain reserved ports.
#[test]
fn allocation_skips_reserved_ports_in_a_newly_granted_block() {
    let mut nat = Nat::new(Settings::with_seed(1), &[external_address()]);
    for port in 1024..1535 {
        let outside = Endpoint::new(external_address(), port);
        nat.reserve_replicated_mapping(Protocol::TCP, inside_endpoint(1, port), outside, NOW);
    }
    nat.grant_block(external_address(), port_block(0));
    let last = nat
        .map_endpoint(
            Protocol::TCP,
            inside_endpoint(2, 1024),
            external_address(),
            NOW,
        )
        .unwrap();
    assert_eq!(last.outside.port, 1535);
    assert_eq!(nat.free_port_count(external_address()), 0);
}

#[test]
fn port_shortage_is_reported_once_and_again_after_an_insufficient_grant() {
    let mut nat = Nat::new(Settings::with_seed(1), &[external_address()]);
    assert_eq!(
        nat.pop_address_low_on_ports(),
        Some(external_address()),
        "nothing is granted yet"
    );
    assert_eq!(nat.pop_address_low_on_ports(), None);
    nat.grant_block(external_address(), port_block(0));
    assert_eq!(
        nat.pop_address_low_on_ports(),
        None,
        "512 free ports are enough"
    );
    let ports: Vec<_> = (0..257)
        .map(|at| {
            nat.map_endpoint(
                Protocol::TCP,
                inside_endpoint(1, 1024 + at),
                external_address(),
                NOW,
            )
            .unwrap()
        })
        .collect();
    assert_eq!(nat.pop_address_low_on_ports(), Some(external_address()));
    assert_eq!(nat.pop_address_low_on_ports(), None);
    nat.revoke_block(external_address(), port_block(0));
    nat.grant_block(external_address(), port_block(0));
    assert_eq!(
        nat.pop_address_low_on_ports(),
        Some(external_address()),
        "the grant added no free ports"
    );
    nat.grant_block(external_address(), port_block(1));
    assert_eq!(nat.pop_address_low_on_ports(), None);
    assert_eq!(
        (ports.len(), nat.free_port_count(external_address())),
        (257, 2 * 512 - 257)
    );
}

#[test]
fn blocks_are_not_revoked_while_they_hold_the_last_free_ports() {
    let mut nat = nat_with_blocks(&[0, 1]);
    let (taken, open) = ([port_block(1)], |nat: &mut Nat, port| {
        nat.map_endpoint(
            Protocol::UDP,
            inside_endpoint(1, port),
            external_address(),
            NOW,
        )
    });
    // Each mapping preserves its port, so this fills the first block.
    assert!((1024..1536).all(|port| open(&mut nat, port).is_ok()));
    assert!(!nat.try_revoke_blocks(external_address(), &taken));
    assert!(open(&mut nat, 1536).is_ok());
    nat.grant_block(external_address(), port_block(2));
    assert!(nat.try_revoke_blocks(external_address(), &taken));
    assert!(!nat.is_granted(external_address(), port_block(1)));
}

#[test]
fn port_shortage_is_reported_again_after_it_cleared_without_a_grant() {
    let mut nat = nat_with_blocks(&[0]);
    for now in [NOW, at_second(60)] {
        let all = || (1024..1400).map(|port| inside_endpoint(1, port));
        let mut map = |inside| {
            nat.map_endpoint(Protocol::UDP, inside, external_address(), now)
                .unwrap()
        };
        let outsides: Vec<_> = all().map(|inside| map(inside).outside).collect();
        assert!(nat.is_low_on_ports(external_address()));
        assert_eq!(nat.pop_address_low_on_ports(), Some(external_address()));
        for (inside, outside) in all().zip(outsides) {
            nat.release_mapping(Protocol::UDP, inside, outside, now);
        }
    }
}

#[test]
fn set_addresses_keeps_the_mappings_of_remaining_addresses() {
    let mut nat = nat_with_blocks(&[0]);
    let outside = nat
        .map_endpoint(
            Protocol::TCP,
            inside_endpoint(1, 1),
            external_address(),
            NOW,
        )
        .unwrap()
        .outside;
    let second: IpAddr = [203, 0, 113, 2].into();
    nat.set_addresses(&[second, external_address()]);
    assert_eq!(
        nat.outside_to_inside_map()
            .inside_endpoint(Protocol::TCP, outside),
        Some(inside_endpoint(1, 1))
    );
    assert_eq!(nat.pop_address_low_on_ports(), Some(second));
    nat.set_addresses(&[second]);
    assert_eq!(
        nat.outside_to_inside_map()
            .inside_endpoint(Protocol::TCP, outside),
        None
    );
    assert_eq!(nat.free_port_count(external_address()), 0);
}

fn map_udp_to_outside_port(
    nat: &mut Nat,
    host: u8,
    port: u16,
    choice: SourcePort,
    now: Instant,
) -> u16 {
    let (inside, external) = (inside_endpoint(host, port), external_address());
    let mapping = nat.map_endpoint_where(Protocol::UDP, inside, external, now, choice, |_| true);
    mapping.unwrap().outside.port
}

fn nat_with_blocks(blocks: &[u16]) -> Nat {
    let mut nat = Nat::new(Settings::with_seed(42), &[external_address()]);
    for index in blocks {
        nat.grant_block(external_address(), port_block(*index));
    }
    assert_eq!(nat.pop_address_low_on_ports(), None);
    nat
}

fn port_block(index: u16) -> PortBlock {
    PortBlock::new(index).unwrap()
}

fn external_address() -> IpAddr {
    [203, 0, 113, 1].into()
}

fn inside_endpoint(host: u8, port: u16) -> Endpoint {
    Endpoint::new([192, 0, 2, host].into(), port)
}

fn at_second(seconds: u64) -> Instant {
    NOW + Duration::from_secs(seconds)
}
