//! Tests of address selection.

use config::valid::{DhcpAssignment, DhcpOptions, DhcpPool};
use types::Giid;
use wire::arp::HostAddresses;

use super::*;
use crate::table::{OwnedPoolShare, PersistentLeases};

pub(crate) fn subnet_ip(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, last)
}

/// A server for 192.0.2.0/24 whose pool has the host numbers from `first` to `last`.
pub(crate) fn server_with_pool(first: u8, last: u8) -> DhcpServer {
    DhcpServer {
        address: "192.0.2.1/24".parse().unwrap(),
        lease_seconds: 60,
        max_leases_per_host: None,
        name: None,
        options: DhcpOptions::default(),
        pools: vec![DhcpPool {
            range: subnet_ip(first)..=subnet_ip(last),
            options: DhcpOptions::default(),
        }],
        static_assignments: BTreeMap::new(),
    }
}

const NOW_MS: u64 = 1 << 40;

/// A DHCP server with its lease table, its offers, and the simulated hosts that reply to ARP probes.
struct ServerFixture(
    DhcpServer,
    LeaseTable,
    RecentOffersByAddress,
    BTreeMap<Ipv4Addr, u8>,
);

impl ServerFixture {
    fn new(share: OwnedPoolShare) -> Self {
        let server = server_with_pool(10, 11);
        let mut table = LeaseTable::new(PersistentLeases::default(), 0);
        table.set_pool_share(share);
        Self(server, table, RecentOffersByAddress::new(), BTreeMap::new())
    }

    fn send(&mut self, kind: MessageType, host: u8, last: u8) -> Decision {
        let message = Message {
            ciaddr: subnet_ip(last),
            ..Message::new(kind, 1, MacAddr([host; 6]))
        };
        let mut probes = ArpProbes::default();
        loop {
            let request = ClientRequest::new(&self.0, &message, &self.1, &probes, Now::at(NOW_MS));
            let decision = request.unwrap().decide(&mut self.1, &mut self.2);
            let Decision::Probe(ip) = decision else {
                return decision;
            };
            probes.start(Giid(1), ip);
            if let Some(user) = self.3.get(&ip) {
                probes.record_reply(
                    HostAddresses {
                        mac: MacAddr([*user; 6]),
                        ip,
                    },
                    NOW_MS,
                );
            }
            for now_ms in NOW_MS - 500..NOW_MS {
                probes.poll(now_ms, |_, _| true);
            }
            assert!(!probes.is_running(ip));
        }
    }
}

#[test]
fn address_found_in_use_by_arp_is_leased_only_to_the_host_that_uses_it() {
    let mut it = ServerFixture::new(OwnedPoolShare::All);
    it.0.pools[0].range = subnet_ip(10)..=subnet_ip(20);
    it.3.insert(subnet_ip(10), 2);
    assert_eq!(
        it.send(MessageType::DISCOVER, 4, 0),
        Decision::Offer(subnet_ip(20))
    );
    assert_eq!(it.send(MessageType::REQUEST, 4, 10), Decision::Nak);
    assert_eq!(
        it.send(MessageType::REQUEST, 2, 10),
        Decision::Ack(subnet_ip(10))
    );
    it.3.insert(subnet_ip(10), 4);
    assert_eq!(
        it.send(MessageType::REQUEST, 2, 10),
        Decision::Ack(subnet_ip(10))
    );
    // An outdated file does not prove that the lease still exists.
    it.1.mark_file_outdated(Now::at(NOW_MS), 60_000);
    assert_eq!(it.send(MessageType::REQUEST, 2, 10), Decision::Nak);
}

#[test]
fn node_without_peer_or_lease_file_renews_an_address_confirmed_by_arp() {
    let mut it = ServerFixture::new(OwnedPoolShare::Odd);
    it.3.insert(subnet_ip(10), 2);
    assert_eq!(it.send(MessageType::REQUEST, 2, 10), Decision::Ignore);
    it.1.mark_file_lost(Now::at(NOW_MS), 60_000);
    assert_eq!(it.send(MessageType::DISCOVER, 4, 0), Decision::Ignore);
    it.1.mark_file_lost(Now::at(NOW_MS - 5_000), 60_000);
    assert_eq!(
        it.send(MessageType::DISCOVER, 4, 0),
        Decision::Offer(subnet_ip(11))
    );
    it.3.clear();
    assert_eq!(it.send(MessageType::REQUEST, 2, 10), Decision::Ignore);
    it.3.insert(subnet_ip(10), 2);
    assert_eq!(
        it.send(MessageType::REQUEST, 2, 10),
        Decision::Ack(subnet_ip(10))
    );
}

#[test]
fn exhausted_pool_regains_an_address_only_when_its_lease_holder_releases_it() {
    let mut it = ServerFixture::new(OwnedPoolShare::All);
    for (kind, host, last, expected) in [
        (MessageType::DISCOVER, 2, 0, Decision::Offer(subnet_ip(10))),
        (MessageType::DISCOVER, 4, 0, Decision::Offer(subnet_ip(11))),
        (MessageType::REQUEST, 2, 10, Decision::Ack(subnet_ip(10))),
        (MessageType::REQUEST, 4, 10, Decision::Nak),
        (MessageType::REQUEST, 4, 12, Decision::Nak),
        (MessageType::REQUEST, 4, 11, Decision::Ack(subnet_ip(11))),
        (MessageType::DECLINE, 4, 11, Decision::Recorded),
        (MessageType::RELEASE, 4, 10, Decision::Ignore),
        (MessageType::DISCOVER, 4, 0, Decision::PoolExhausted),
        (MessageType::RELEASE, 2, 10, Decision::Recorded),
        (MessageType::DISCOVER, 4, 0, Decision::Offer(subnet_ip(10))),
    ] {
        assert_eq!(
            it.send(kind, host, last),
            expected,
            "{kind:?} {host} {last}"
        );
    }
}

#[test]
fn addresses_owned_by_the_peer_are_offered_only_while_leases_are_synchronized() {
    let mut it = ServerFixture::new(OwnedPoolShare::Odd);
    assert_eq!(
        it.send(MessageType::REQUEST, 2, 11),
        Decision::Ack(subnet_ip(11))
    );
    assert_eq!(it.send(MessageType::REQUEST, 4, 10), Decision::Ignore);
    assert_eq!(
        it.send(MessageType::DISCOVER, 4, 0),
        Decision::PoolExhausted
    );
    it.1.is_peer_up_to_date = true;
    assert_eq!(
        it.send(MessageType::DISCOVER, 4, 0),
        Decision::Offer(subnet_ip(10))
    );
}

#[test]
fn new_static_assignment_applies_only_after_the_current_lease_ends() {
    let mut it = ServerFixture::new(OwnedPoolShare::All);
    it.send(MessageType::REQUEST, 2, 10);
    it.0.static_assignments.insert(
        subnet_ip(10),
        DhcpAssignment {
            host: DhcpClientIdentity::Mac(MacAddr([4; 6])),
            host_name: None,
            options: DhcpOptions::default(),
        },
    );
    assert_eq!(
        it.send(MessageType::DISCOVER, 4, 0),
        Decision::Offer(subnet_ip(11))
    );
    assert_eq!(it.send(MessageType::REQUEST, 2, 10), Decision::Nak);
    it.send(MessageType::RELEASE, 2, 10);
    assert_eq!(it.send(MessageType::REQUEST, 4, 11), Decision::Nak);
    assert_eq!(
        it.send(MessageType::REQUEST, 4, 10),
        Decision::Ack(subnet_ip(10))
    );
}

#[test]
fn client_that_moves_to_its_static_address_frees_its_dynamic_one() {
    let mut it = ServerFixture::new(OwnedPoolShare::All);
    it.send(MessageType::REQUEST, 2, 10);
    let assignment = DhcpAssignment {
        host: DhcpClientIdentity::Mac(MacAddr([2; 6])),
        host_name: None,
        options: DhcpOptions::default(),
    };
    it.0.static_assignments.insert(subnet_ip(5), assignment);
    for (host, last) in [(2, 5), (4, 10)] {
        let decision = it.send(MessageType::REQUEST, host, last);
        assert_eq!(decision, Decision::Ack(subnet_ip(last)));
    }
}
