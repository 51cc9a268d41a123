//! Tests of address selection.

use config::valid::{DhcpAssignment, DhcpOptions, DhcpPool};
use types::Giid;
use wire::arp::Station;

use super::*;
use crate::table::{Durable, Share};

fn ip(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, last)
}

const NOW_MS: u64 = 1 << 40;

/// The last field lists the hosts that answer probes.
struct Fixture(DhcpServer, Table, Offers, BTreeMap<Ipv4Addr, u8>);

impl Fixture {
    fn new(share: Share) -> Self {
        let server = DhcpServer {
            address: "192.0.2.1/24".parse().unwrap(),
            lease_seconds: 60,
            name: None,
            options: DhcpOptions::default(),
            pools: vec![DhcpPool {
                range: ip(10)..=ip(11),
                options: DhcpOptions::default(),
            }],
            assignments: BTreeMap::new(),
        };
        let mut table = Table::new(Durable::default(), 0);
        table.set_share(share);
        Self(server, table, Offers::new(), BTreeMap::new())
    }

    fn send(&mut self, kind: Kind, host: u8, last: u8) -> Decision {
        let message = Message {
            ciaddr: ip(last),
            ..Message::new(kind, 1, MacAddr([host; 6]))
        };
        let mut probes = Probes::default();
        loop {
            let request = Request::new(&self.0, &message, &self.1, &probes, Now::at(NOW_MS));
            let decision = request.unwrap().decide(&mut self.1, &mut self.2);
            let Decision::Probe(ip) = decision else {
                return decision;
            };
            probes.start(Giid(1), ip);
            if let Some(user) = self.3.get(&ip) {
                probes.record_reply(
                    Station {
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
fn an_address_in_use_goes_only_to_its_user() {
    let mut it = Fixture::new(Share::All);
    it.0.pools[0].range = ip(10)..=ip(20);
    it.3.insert(ip(10), 2);
    assert_eq!(it.send(Kind::DISCOVER, 4, 0), Decision::Offer(ip(20)));
    assert_eq!(it.send(Kind::REQUEST, 4, 10), Decision::Nak);
    assert_eq!(it.send(Kind::REQUEST, 2, 10), Decision::Ack(ip(10)));
    it.3.insert(ip(10), 4);
    assert_eq!(it.send(Kind::REQUEST, 2, 10), Decision::Ack(ip(10)));
    // An outdated file does not prove that the lease still exists.
    it.1.mark_outdated(Now::at(NOW_MS), 60_000);
    assert_eq!(it.send(Kind::REQUEST, 2, 10), Decision::Nak);
}

#[test]
fn a_node_alone_without_its_file_renews_addresses_that_their_hosts_use() {
    let mut it = Fixture::new(Share::Odd);
    it.3.insert(ip(10), 2);
    assert_eq!(it.send(Kind::REQUEST, 2, 10), Decision::Ignore);
    it.1.mark_incomplete(Now::at(NOW_MS), 60_000);
    assert_eq!(it.send(Kind::DISCOVER, 4, 0), Decision::Ignore);
    it.1.mark_incomplete(Now::at(NOW_MS - 5_000), 60_000);
    assert_eq!(it.send(Kind::DISCOVER, 4, 0), Decision::Offer(ip(11)));
    it.3.clear();
    assert_eq!(it.send(Kind::REQUEST, 2, 10), Decision::Ignore);
    it.3.insert(ip(10), 2);
    assert_eq!(it.send(Kind::REQUEST, 2, 10), Decision::Ack(ip(10)));
}

#[test]
fn a_pool_fills_and_only_the_holder_frees_an_address() {
    let mut it = Fixture::new(Share::All);
    for (kind, host, last, expected) in [
        (Kind::DISCOVER, 2, 0, Decision::Offer(ip(10))),
        (Kind::DISCOVER, 4, 0, Decision::Offer(ip(11))),
        (Kind::REQUEST, 2, 10, Decision::Ack(ip(10))),
        (Kind::REQUEST, 4, 10, Decision::Nak),
        (Kind::REQUEST, 4, 12, Decision::Nak),
        (Kind::REQUEST, 4, 11, Decision::Ack(ip(11))),
        (Kind::DECLINE, 4, 11, Decision::Recorded),
        (Kind::RELEASE, 4, 10, Decision::Ignore),
        (Kind::DISCOVER, 4, 0, Decision::Exhausted),
        (Kind::RELEASE, 2, 10, Decision::Recorded),
        (Kind::DISCOVER, 4, 0, Decision::Offer(ip(10))),
    ] {
        assert_eq!(
            it.send(kind, host, last),
            expected,
            "{kind:?} {host} {last}"
        );
    }
}

#[test]
fn the_peers_addresses_are_offered_only_while_it_answers() {
    let mut it = Fixture::new(Share::Odd);
    assert_eq!(it.send(Kind::REQUEST, 2, 11), Decision::Ack(ip(11)));
    assert_eq!(it.send(Kind::REQUEST, 4, 10), Decision::Ignore);
    assert_eq!(it.send(Kind::DISCOVER, 4, 0), Decision::Exhausted);
    it.1.is_synchronized = true;
    assert_eq!(it.send(Kind::DISCOVER, 4, 0), Decision::Offer(ip(10)));
}

#[test]
fn a_new_static_assignment_waits_for_the_current_lease() {
    let mut it = Fixture::new(Share::All);
    it.send(Kind::REQUEST, 2, 10);
    it.0.assignments.insert(
        ip(10),
        DhcpAssignment {
            host: DhcpHost::Mac(MacAddr([4; 6])),
            options: DhcpOptions::default(),
        },
    );
    assert_eq!(it.send(Kind::DISCOVER, 4, 0), Decision::Offer(ip(11)));
    assert_eq!(it.send(Kind::REQUEST, 2, 10), Decision::Nak);
    it.send(Kind::RELEASE, 2, 10);
    assert_eq!(it.send(Kind::REQUEST, 4, 11), Decision::Nak);
    assert_eq!(it.send(Kind::REQUEST, 4, 10), Decision::Ack(ip(10)));
}

#[test]
fn a_host_name_is_one_plain_label() {
    assert_eq!(label(b"Desk-1.example\0").unwrap(), "desk-1");
    for name in ["", "-a", "a b", "a\nb", "\x1b[2J", &"a".repeat(64)] {
        assert_eq!(label(name.as_bytes()), None);
    }
}
