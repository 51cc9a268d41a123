//! Conformance tests of the neighbour cache against RFC 4861 §7.2–7.3 and, for ARP, RFC 826 and common practice.

#![expect(
    clippy::unwrap_used,
    reason = "test helpers panic on unexpected errors"
)]

use std::net::IpAddr;
use std::time::Duration;

use neighbor::{Action, Event, MessageKind, NeighborCache, Settings};
use types::{Giid, Instant, MacAddr, NeighborRecord};

const LAN: Giid = Giid(1);
const WAN: Giid = Giid(2);
const MAC_A: MacAddr = MacAddr([2, 0, 0, 0, 0, 0xa]);
const MAC_B: MacAddr = MacAddr([2, 0, 0, 0, 0, 0xb]);

/// RFC 4861 §7.2.2: three multicast solicitations are sent, the second one early, and then the queued packets are
/// dropped.
#[test]
fn absent_neighbor_is_unreachable_after_three_solicitations() {
    let mut lab = CacheFixture::new();
    assert_eq!(
        lab.handle_at_ms(0, resolution_needed_event(1)),
        [solicit_action(1, None)]
    );
    assert_eq!(
        lab.handle_at_ms(100, resolution_needed_event(1)),
        [],
        "resolution is already in progress"
    );
    assert_eq!(lab.handle_at_ms(199, Event::Tick), []);
    assert_eq!(
        lab.handle_at_ms(200, Event::Tick),
        [solicit_action(1, None)]
    );
    assert_eq!(
        lab.handle_at_ms(1200, Event::Tick),
        [solicit_action(1, None)]
    );
    assert_eq!(lab.next_deadline_ms(), Some(2200));
    assert_eq!(lab.handle_at_ms(2200, Event::Tick), [unreachable_action(1)]);
    assert_eq!(
        Settings::default().resolution_timeout(),
        Duration::from_millis(2200)
    );
    assert_eq!((lab.neighbors.len(), lab.next_deadline_ms()), (0, None));
    assert_eq!(
        lab.handle_at_ms(2300, resolution_needed_event(1)),
        [solicit_action(1, None)],
        "a later packet restarts resolution"
    );
}

/// RFC 4861 §7.2.5: any message from the neighbour resolves an incomplete entry.
#[test]
fn incomplete_entry_is_resolved_by_any_message_from_the_neighbor() {
    for (kind, confirmed) in [
        (MessageKind::Reply, true),
        (MessageKind::ReplyWithoutOverride, true),
        (MessageKind::Request, false),
        (MessageKind::Gratuitous, false),
    ] {
        let mut lab = CacheFixture::new();
        lab.handle_at_ms(0, resolution_needed_event(1));
        assert_eq!(
            lab.handle_at_ms(5, received_event(1, MAC_A, kind)),
            [learned_action(1, MAC_A)],
            "{kind:?}"
        );
        assert_eq!(lab.mac_of_host(1), Some(MAC_A));
        // Only a solicited reply confirms reachability and starts the reachable timer.
        assert_eq!(
            lab.next_deadline_ms(),
            confirmed.then_some(30_005),
            "{kind:?}"
        );
    }
}

/// Checks that a stale neighbour stays usable while it is probed, so that packets never wait for a confirmation.
#[test]
fn reachable_neighbor_becomes_stale_and_is_probed_only_when_used() {
    let mut lab = CacheFixture::with_resolved_host(1, MAC_A);
    assert_eq!(lab.handle_at_ms(29_999, neighbor_used_event(1)), []);
    assert_eq!(lab.handle_at_ms(30_000, Event::Tick), []);
    assert_eq!(
        (lab.mac_of_host(1), lab.next_deadline_ms()),
        (Some(MAC_A), None)
    );
    assert_eq!(
        lab.handle_at_ms(90_000, neighbor_used_event(1)),
        [solicit_action(1, Some(MAC_A))]
    );
    assert_eq!(
        lab.handle_at_ms(90_001, neighbor_used_event(1)),
        [],
        "only one probe is outstanding"
    );
    assert_eq!(lab.mac_of_host(1), Some(MAC_A));
    assert_eq!(
        lab.handle_at_ms(90_002, received_event(1, MAC_A, MessageKind::Reply)),
        [],
        "nothing new: nothing to replicate"
    );
    assert_eq!(lab.next_deadline_ms(), Some(120_002));
}

/// RFC 7048: unicast probes are followed by multicast ones before a neighbour in use is declared unreachable.
#[test]
fn unresponsive_neighbor_gets_unicast_then_multicast_probes_before_failing() {
    let mut lab = CacheFixture::with_resolved_host(1, MAC_A);
    lab.handle_at_ms(30_000, Event::Tick);
    let mut asked = lab.handle_at_ms(40_000, neighbor_used_event(1));
    for second in 41..46 {
        asked.extend(lab.handle_at_ms(second * 1000, Event::Tick));
        assert_eq!(lab.mac_of_host(1), Some(MAC_A), "in use until the end");
    }
    let unicast = [solicit_action(1, Some(MAC_A)); 3];
    assert_eq!(
        asked,
        [&unicast[..], &[solicit_action(1, None); 3]].concat()
    );
    assert_eq!(
        lab.handle_at_ms(46_000, Event::Tick),
        [unreachable_action(1)]
    );
    assert_eq!(lab.mac_of_host(1), None);
}

/// RFC 4861 §7.2.5: only an advertisement with the override flag replaces a known MAC address.
#[test]
fn an_advertisement_without_override_does_not_replace_a_known_address() {
    let mut lab = CacheFixture::with_resolved_host(1, MAC_A);
    assert_eq!(
        lab.handle_at_ms(
            10,
            received_event(1, MAC_B, MessageKind::ReplyWithoutOverride)
        ),
        []
    );
    assert_eq!(lab.mac_of_host(1), Some(MAC_A));
    assert_eq!(
        lab.next_deadline_ms(),
        None,
        "reachable became stale: the old MAC needs confirmation"
    );
    assert_eq!(
        lab.handle_at_ms(
            20,
            received_event(1, MAC_B, MessageKind::ReplyWithoutOverride)
        ),
        []
    );
    assert_eq!(
        lab.handle_at_ms(
            30,
            received_event(1, MAC_A, MessageKind::ReplyWithoutOverride)
        ),
        []
    );
    assert_eq!(
        lab.next_deadline_ms(),
        Some(30_030),
        "the old MAC is confirmed"
    );
    assert_eq!(
        lab.handle_at_ms(40, received_event(1, MAC_B, MessageKind::Reply)),
        [learned_action(1, MAC_B)]
    );
}

/// Checks that a known neighbour's announced MAC address, as after a server failover, is used at once and then verified
/// by a probe.
#[test]
fn gratuitous_announcement_updates_a_known_neighbor_but_creates_none() {
    let mut lab = CacheFixture::with_resolved_host(1, MAC_A);
    assert_eq!(
        lab.handle_at_ms(10, received_event(1, MAC_B, MessageKind::Gratuitous)),
        [learned_action(1, MAC_B)]
    );
    assert_eq!(
        lab.handle_at_ms(11, neighbor_used_event(1)),
        [solicit_action(1, Some(MAC_B))]
    );
    assert_eq!(
        lab.handle_at_ms(12, received_event(2, MAC_B, MessageKind::Gratuitous)),
        []
    );
    assert_eq!(
        lab.handle_at_ms(12, received_event(3, MAC_B, MessageKind::Reply)),
        []
    );
    assert_eq!((lab.mac_of_host(2), lab.mac_of_host(3)), (None, None));
}

#[test]
fn repeated_announcement_does_not_extend_reachability() {
    let mut lab = CacheFixture::with_resolved_host(1, MAC_A);
    for kind in [MessageKind::Gratuitous, MessageKind::Request] {
        assert_eq!(lab.handle_at_ms(10, received_event(1, MAC_A, kind)), []);
        assert_eq!(lab.next_deadline_ms(), Some(30_000), "{kind:?}");
    }
}

#[test]
fn sender_of_a_request_is_learned_only_if_on_link() {
    let mut lab = CacheFixture::new();
    assert_eq!(
        lab.handle_at_ms(0, received_event(7, MAC_A, MessageKind::Request)),
        [learned_action(7, MAC_A)]
    );
    for sender in [
        "203.0.113.9",
        "2001:db8:ffff::1",
        "0.0.0.0",
        "224.0.0.5",
        "::",
        "127.0.0.1",
    ] {
        let event = Event::Received {
            interface: LAN,
            ip: sender.parse().unwrap(),
            mac: MAC_B,
            kind: MessageKind::Request,
        };
        assert_eq!(lab.handle_at_ms(1, event), [], "{sender}");
    }
    let link_local: IpAddr = "fe80::7".parse().unwrap();
    let event = Event::Received {
        interface: LAN,
        ip: link_local,
        mac: MAC_B,
        kind: MessageKind::Request,
    };
    assert_eq!(
        lab.handle_at_ms(2, event).len(),
        1,
        "link-local addresses are on every link"
    );
    assert_eq!(lab.neighbors.len(), 2);
}

#[test]
fn non_unicast_addresses_are_neither_learned_nor_solicited() {
    let mut lab = CacheFixture::new();
    lab.handle_at_ms(0, resolution_needed_event(1));
    for mac in [
        MacAddr::ZERO,
        MacAddr::BROADCAST,
        MacAddr([1, 0, 0x5e, 0, 0, 1]),
    ] {
        assert_eq!(
            lab.handle_at_ms(1, received_event(1, mac, MessageKind::Reply)),
            [],
            "{mac}"
        );
    }
    for ip in ["255.255.255.255", "224.0.0.1", "0.0.0.0", "ff02::1", "::1"] {
        let ip = ip.parse().unwrap();
        let answer = lab.handle_at_ms(2, Event::Needed { interface: LAN, ip });
        assert_eq!(answer, [Action::Unreachable { interface: LAN, ip }]);
    }
}

/// Checks that after a takeover, a node forwards to replicated neighbours without resolving them first (invariant 4 of
/// the design).
#[test]
fn a_replicated_neighbor_is_usable_at_once_and_verified_in_use() {
    let mut lab = CacheFixture::new();
    assert_eq!(
        lab.handle_at_ms(0, replicated_neighbor_event(1, MAC_A)),
        [learned_action(1, MAC_A)]
    );
    assert_eq!(
        lab.handle_at_ms(1, replicated_neighbor_event(1, MAC_A)),
        [],
        "applying twice changes nothing"
    );
    assert_eq!(
        (lab.mac_of_host(1), lab.next_deadline_ms()),
        (Some(MAC_A), None),
        "a standby sends no solicitations"
    );
    assert_eq!(
        lab.handle_at_ms(60_000, neighbor_used_event(1)),
        [solicit_action(1, Some(MAC_A))]
    );
    assert_eq!(
        lab.handle_at_ms(60_001, received_event(1, MAC_A, MessageKind::Reply)),
        []
    );
    assert_eq!(
        lab.handle_at_ms(60_002, replicated_neighbor_event(1, MAC_B)),
        [],
        "a local confirmation takes precedence"
    );
    assert_eq!(lab.mac_of_host(1), Some(MAC_A));
}

#[test]
fn replicated_record_resolves_an_incomplete_entry_and_replaces_a_stale_one() {
    let mut lab = CacheFixture::new();
    lab.handle_at_ms(0, resolution_needed_event(1));
    assert_eq!(
        lab.handle_at_ms(1, replicated_neighbor_event(1, MAC_A)),
        [learned_action(1, MAC_A)]
    );
    assert_eq!(lab.next_deadline_ms(), None);
    assert_eq!(
        lab.handle_at_ms(2, replicated_neighbor_event(1, MAC_B)),
        [learned_action(1, MAC_B)]
    );
}

#[test]
fn resolution_request_for_a_resolved_neighbor_reports_its_mac_again() {
    let mut lab = CacheFixture::with_resolved_host(1, MAC_A);
    assert_eq!(
        lab.handle_at_ms(1, resolution_needed_event(1)),
        [learned_action(1, MAC_A)]
    );
    lab.handle_at_ms(30_000, Event::Tick);
    assert_eq!(
        lab.handle_at_ms(30_001, resolution_needed_event(1)),
        [learned_action(1, MAC_A), solicit_action(1, Some(MAC_A))]
    );
    assert_eq!(
        lab.handle_at_ms(30_002, resolution_needed_event(1)),
        [learned_action(1, MAC_A)]
    );
}

#[test]
fn link_down_removes_only_the_neighbors_of_that_interface() {
    let mut lab = CacheFixture::with_resolved_host(1, MAC_A);
    lab.handle_at_ms(1, resolution_needed_event(2));
    lab.handle_at_ms(
        2,
        Event::Installed(NeighborRecord {
            interface: WAN,
            ip: host_ip(1),
            mac: MAC_B,
        }),
    );
    let forget = Action::Forget {
        interface: LAN,
        ip: host_ip(1),
    };
    assert_eq!(
        lab.handle_at_ms(3, Event::LinkDown(LAN)),
        [forget, unreachable_action(2)]
    );
    assert_eq!(lab.next_deadline_ms(), None);
    assert_eq!(lab.neighbors.lookup(WAN, host_ip(1)), Some(MAC_B));
    assert_eq!(lab.neighbors.iter().count(), 1);
}

/// Requests from any number of senders cannot evict the neighbours that the router needs.
#[test]
fn request_flood_does_not_evict_neighbors_in_use() {
    let mut lab = CacheFixture::with_capacity(8);
    for host in 1..=6 {
        lab.handle_at_ms(0, replicated_neighbor_event(host, MAC_A));
    }
    for host in 100..200 {
        lab.handle_at_ms(1, received_event(host, MAC_B, MessageKind::Request));
    }
    assert!((1..=6).all(|host| lab.mac_of_host(host) == Some(MAC_A)));
    assert_eq!(lab.neighbors.len(), 8);
    assert_eq!(
        lab.mac_of_host(199),
        Some(MAC_B),
        "the newest requester is kept"
    );

    for host in 7..=8 {
        lab.handle_at_ms(2, replicated_neighbor_event(host, MAC_A));
    }
    assert_eq!(
        lab.handle_at_ms(3, received_event(201, MAC_B, MessageKind::Request)),
        [],
        "no entry can be evicted for a requester"
    );
    let answer = lab.handle_at_ms(4, resolution_needed_event(9));
    assert_eq!(
        answer,
        [
            Action::Forget {
                interface: LAN,
                ip: host_ip(1)
            },
            solicit_action(9, None)
        ]
    );
}

/// Checks that a subnet scan, which starts a resolution for every address, cannot evict resolved neighbours.
#[test]
fn subnet_scan_cannot_fill_the_table_with_incomplete_entries() {
    let mut lab = CacheFixture::with_capacity(8);
    lab.handle_at_ms(0, replicated_neighbor_event(200, MAC_A));
    let mut refused = 0;
    for host in 1..=100 {
        refused += usize::from(
            lab.handle_at_ms(0, resolution_needed_event(host)) == [unreachable_action(host)],
        );
    }
    assert_eq!((refused, lab.neighbors.len()), (98, 3));
    assert_eq!(lab.mac_of_host(200), Some(MAC_A));
}

#[test]
fn a_host_with_many_addresses_evicts_only_its_own_entries() {
    let (mut lab, hits) = (CacheFixture::with_capacity(8), types::LimitHits::default());
    lab.neighbors = lab.neighbors.with_limit_hit_reporting(hits.clone());
    lab.handle_at_ms(0, replicated_neighbor_event(200, MAC_A));
    for host in 1..=100 {
        lab.handle_at_ms(host.into(), resolution_needed_event(host));
        lab.handle_at_ms(host.into(), received_event(host, MAC_B, MessageKind::Reply));
    }
    assert_eq!(lab.mac_of_host(200), Some(MAC_A));
    assert!(
        lab.neighbors.is_full_and_mac_over_quota(MAC_B)
            && !lab.neighbors.is_full_and_mac_over_quota(MAC_A)
    );
    let named: Vec<_> = hits
        .recent_hits(Instant::START)
        .iter()
        .map(|it| it.host)
        .collect();
    assert_eq!(named, [types::Host::Mac(MAC_B)]);
}

struct CacheFixture {
    neighbors: NeighborCache,
}

impl CacheFixture {
    fn new() -> Self {
        Self::with_capacity(64)
    }

    fn with_capacity(max_entries: usize) -> Self {
        let settings = Settings {
            max_entries,
            ..Settings::default()
        };
        let mut neighbors = NeighborCache::new(settings);
        neighbors.set_subnets(LAN, vec!["192.0.2.0/24".parse().unwrap()]);
        Self { neighbors }
    }

    /// A cache in which `host` was resolved at time 0.
    fn with_resolved_host(host: u8, mac: MacAddr) -> Self {
        let mut lab = Self::new();
        lab.handle_at_ms(0, resolution_needed_event(host));
        lab.handle_at_ms(0, received_event(host, mac, MessageKind::Reply));
        lab
    }

    fn handle_at_ms(&mut self, ms: u64, event: Event) -> Vec<Action> {
        self.neighbors
            .handle(event, Instant::START + Duration::from_millis(ms))
    }

    fn mac_of_host(&self, host: u8) -> Option<MacAddr> {
        self.neighbors.lookup(LAN, host_ip(host))
    }

    fn next_deadline_ms(&self) -> Option<u128> {
        let deadline = self.neighbors.next_deadline()?;
        Some((deadline - Instant::START).as_millis())
    }
}

fn host_ip(host: u8) -> IpAddr {
    [192, 0, 2, host].into()
}

fn resolution_needed_event(host: u8) -> Event {
    Event::Needed {
        interface: LAN,
        ip: host_ip(host),
    }
}

fn neighbor_used_event(host: u8) -> Event {
    Event::Used {
        interface: LAN,
        ip: host_ip(host),
    }
}

fn received_event(host: u8, mac: MacAddr, kind: MessageKind) -> Event {
    Event::Received {
        interface: LAN,
        ip: host_ip(host),
        mac,
        kind,
    }
}

fn replicated_neighbor_event(host: u8, mac: MacAddr) -> Event {
    Event::Installed(NeighborRecord {
        interface: LAN,
        ip: host_ip(host),
        mac,
    })
}

fn solicit_action(host: u8, unicast: Option<MacAddr>) -> Action {
    Action::Solicit {
        interface: LAN,
        ip: host_ip(host),
        unicast,
    }
}

fn learned_action(host: u8, mac: MacAddr) -> Action {
    Action::Learned(NeighborRecord {
        interface: LAN,
        ip: host_ip(host),
        mac,
    })
}

fn unreachable_action(host: u8) -> Action {
    Action::Unreachable {
        interface: LAN,
        ip: host_ip(host),
    }
}
