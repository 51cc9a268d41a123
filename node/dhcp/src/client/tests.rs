//! Tests of the client's states and of its checks on offers.

use super::*;

const CLIENT_MAC: MacAddr = MacAddr([2; 6]);
const SERVER_ADDRESSES: (MacAddr, Ipv4Addr) = (MacAddr([4; 6]), Ipv4Addr::new(203, 0, 113, 10));
const LEASED_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 50);

fn server_reply(kind: MessageType, xid: u32) -> Message {
    let mut reply = Message {
        yiaddr: LEASED_ADDRESS,
        ..Message::new(kind, xid, CLIENT_MAC)
    };
    reply.set(option::SERVER_ID, SERVER_ADDRESSES.1.octets());
    reply.set(option::SUBNET_MASK, [255, 255, 255, 0]);
    reply.set(option::LEASE_TIME, 800_u32.to_be_bytes());
    reply
}

#[test]
fn client_obtains_renews_and_rebinds_a_lease_until_it_expires() {
    let mut client = Client::new(CLIENT_MAC, vec![1], 0);
    assert_eq!(
        client.poll(None, 0, 7).unwrap().message.kind(),
        Some(MessageType::DISCOVER)
    );
    assert!(client.poll(None, 1_000, 8).is_none());
    assert_eq!(
        client.receive(
            &server_reply(MessageType::OFFER, 8),
            SERVER_ADDRESSES.0,
            &[]
        ),
        ReplyOutcome::Ignored
    );
    assert_eq!(
        client.receive(
            &server_reply(MessageType::OFFER, 7),
            SERVER_ADDRESSES.0,
            &[]
        ),
        ReplyOutcome::OfferAccepted
    );
    assert_eq!(client.poll(None, 1_000, 8).unwrap().message.xid, 7);
    let ReplyOutcome::Leased(lease) =
        client.receive(&server_reply(MessageType::ACK, 7), SERVER_ADDRESSES.0, &[])
    else {
        panic!("no lease")
    };
    let mut at = |seconds: u64| {
        client
            .poll(Some(&lease), seconds * 1_000, 9)
            .map(|it| (it.message.ciaddr, it.dst))
    };
    assert_eq!(at(400), None);
    assert_eq!(at(401), Some((LEASED_ADDRESS, SERVER_ADDRESSES)));
    assert_eq!(at(701), Some((LEASED_ADDRESS, BROADCAST)));
    assert_eq!(at(801), Some((Ipv4Addr::UNSPECIFIED, BROADCAST)));
}

#[test]
fn a_new_active_node_verifies_the_lease_at_once() {
    let lease =
        Lease::from_reply(&server_reply(MessageType::ACK, 1), SERVER_ADDRESSES.0, 0).unwrap();
    let mut client = Client::new(CLIENT_MAC, vec![1], 0);
    assert_eq!(
        client.poll(Some(&lease), 5, 7).unwrap().message.ciaddr,
        LEASED_ADDRESS
    );
    assert_eq!(
        client.receive(&server_reply(MessageType::NAK, 7), SERVER_ADDRESSES.0, &[]),
        ReplyOutcome::Revoked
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
            SERVER_ADDRESSES.1.octets(),
            "overlaps 203.0.113.128/25",
        ),
    ] {
        let (mut client, mut offer) = (
            Client::new(CLIENT_MAC, vec![1], 0),
            server_reply(MessageType::OFFER, 7),
        );
        client.poll(None, 0, 7);
        offer.set(code, value);
        assert_eq!(
            client.receive(
                &offer,
                SERVER_ADDRESSES.0,
                &["203.0.113.129/25".parse().unwrap()]
            ),
            ReplyOutcome::Ignored
        );
        assert!(
            client
                .last_offer_error
                .unwrap()
                .to_string()
                .contains(reason),
            "{reason}"
        );
    }
}

#[test]
fn new_active_node_keeps_an_expired_address_while_requesting_it_again() {
    const START_MS: u64 = 900_000;
    let lease =
        Lease::from_reply(&server_reply(MessageType::ACK, 1), SERVER_ADDRESSES.0, 0).unwrap();
    let mut client = Client::new(CLIENT_MAC, vec![1], START_MS);
    let mut after = |ms| client.poll(Some(&lease), START_MS + ms, 7).unwrap().message;
    assert_eq!(after(0).ciaddr, LEASED_ADDRESS);
    assert_eq!(
        after(EXPIRED_LEASE_HOLD_MS / 2).option_address(option::REQUESTED_ADDRESS),
        Some(LEASED_ADDRESS)
    );
    assert!(client.may_use_lease(&lease, START_MS + EXPIRED_LEASE_HOLD_MS - 1));
    assert!(!client.may_use_lease(&lease, START_MS + EXPIRED_LEASE_HOLD_MS));
    assert!(!client.may_use_lease(&lease.withdrawn(), START_MS));
}

#[test]
fn client_without_a_lease_retransmits_at_least_every_seven_seconds() {
    let (mut client, mut last) = (Client::new(CLIENT_MAC, vec![1], 0), 0);
    for second in 0..600 {
        if client.poll(None, second * 1_000, 999).is_some() {
            last = second;
        }
        assert!(second - last < 7);
    }
}
