//! Tests of the client's states and of its checks on offers.

use super::*;

const MAC: MacAddr = MacAddr([2; 6]);
const SERVER: (MacAddr, Ipv4Addr) = (MacAddr([4; 6]), Ipv4Addr::new(203, 0, 113, 10));
const ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 50);

fn reply(kind: Kind, xid: u32) -> Message {
    let mut reply = Message {
        yiaddr: ADDRESS,
        ..Message::new(kind, xid, MAC)
    };
    reply.set(option::SERVER_ID, SERVER.1.octets());
    reply.set(option::SUBNET_MASK, [255, 255, 255, 0]);
    reply.set(option::LEASE_TIME, 800_u32.to_be_bytes());
    reply
}

#[test]
fn a_lease_is_obtained_renewed_rebound_and_lost() {
    let mut client = Client::new(MAC, vec![1], 0);
    assert_eq!(
        client.poll(None, 0, 7).unwrap().message.kind(),
        Some(Kind::DISCOVER)
    );
    assert!(client.poll(None, 1_000, 8).is_none());
    assert_eq!(
        client.receive(&reply(Kind::OFFER, 8), SERVER.0, &[]),
        Outcome::Ignored
    );
    assert_eq!(
        client.receive(&reply(Kind::OFFER, 7), SERVER.0, &[]),
        Outcome::Accepted
    );
    assert_eq!(client.poll(None, 1_000, 8).unwrap().message.xid, 7);
    let Outcome::Leased(lease) = client.receive(&reply(Kind::ACK, 7), SERVER.0, &[]) else {
        panic!("no lease")
    };
    let mut at = |seconds: u64| {
        client
            .poll(Some(&lease), seconds * 1_000, 9)
            .map(|it| (it.message.ciaddr, it.dst))
    };
    assert_eq!(at(400), None);
    assert_eq!(at(401), Some((ADDRESS, SERVER)));
    assert_eq!(at(701), Some((ADDRESS, BROADCAST)));
    assert_eq!(at(801), Some((Ipv4Addr::UNSPECIFIED, BROADCAST)));
}

#[test]
fn a_new_active_node_verifies_the_lease_at_once() {
    let lease = Lease::read(&reply(Kind::ACK, 1), SERVER.0, 0).unwrap();
    let mut client = Client::new(MAC, vec![1], 0);
    assert_eq!(
        client.poll(Some(&lease), 5, 7).unwrap().message.ciaddr,
        ADDRESS
    );
    assert_eq!(
        client.receive(&reply(Kind::NAK, 7), SERVER.0, &[]),
        Outcome::Revoked
    );
    assert!(client.poll(None, 6, 8).is_none());
    assert!(client.poll(None, 3_000, 8).is_some());
}

#[test]
fn unusable_offers_are_refused_with_a_reason() {
    for (code, value, reason) in [
        (option::SUBNET_MASK, [255, 0, 255, 0], "subnet mask"),
        (option::SUBNET_MASK, [0; 4], "subnet mask"),
        (option::LEASE_TIME, [0; 4], "lease time"),
        (option::ROUTER, [192, 0, 2, 1], "not a neighbour"),
        (
            option::ROUTER,
            SERVER.1.octets(),
            "overlaps 203.0.113.128/25",
        ),
    ] {
        let (mut client, mut offer) = (Client::new(MAC, vec![1], 0), reply(Kind::OFFER, 7));
        client.poll(None, 0, 7);
        offer.set(code, value);
        assert_eq!(
            client.receive(&offer, SERVER.0, &["203.0.113.129/25".parse().unwrap()]),
            Outcome::Ignored
        );
        assert!(
            client.refusal.unwrap().to_string().contains(reason),
            "{reason}"
        );
    }
}

#[test]
fn a_new_active_node_keeps_an_expired_address_while_it_asks_for_it() {
    const START_MS: u64 = 900_000;
    let lease = Lease::read(&reply(Kind::ACK, 1), SERVER.0, 0).unwrap();
    let mut client = Client::new(MAC, vec![1], START_MS);
    let mut after = |ms| client.poll(Some(&lease), START_MS + ms, 7).unwrap().message;
    assert_eq!(after(0).ciaddr, ADDRESS);
    assert_eq!(
        after(HOLD_MS / 2).address(option::REQUESTED_ADDRESS),
        Some(ADDRESS)
    );
    assert!(client.may_use(&lease, START_MS + HOLD_MS - 1));
    assert!(!client.may_use(&lease, START_MS + HOLD_MS));
    assert!(!client.may_use(&lease.withdrawn(), START_MS));
}

#[test]
fn a_client_without_a_lease_asks_at_least_every_seven_seconds() {
    let (mut client, mut last) = (Client::new(MAC, vec![1], 0), 0);
    for second in 0..600 {
        if client.poll(None, second * 1_000, 999).is_some() {
            last = second;
        }
        assert!(second - last < 7);
    }
}
