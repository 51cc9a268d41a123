//! Tests of the client's states and of its checks on offers.

use std::collections::BTreeMap;

use ipnet::Ipv4Net;
use wire::arp::HostAddresses;
use wire::dhcp::{CLIENT_PORT, Message, MessageType, option};

use super::*;
use crate::datagram::{BROADCAST, IncomingMessage};
use crate::table::{LeaseTable, OwnedPoolShare, PersistentLeases};
use crate::time::Now;

const CLIENT_MAC: MacAddr = MacAddr([2; 6]);
const SERVER_ADDRESSES: (MacAddr, Ipv4Addr) = (MacAddr([4; 6]), Ipv4Addr::new(203, 0, 113, 10));
const LEASED_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 50);
const OTHER_SERVER: [u8; 4] = [198, 51, 100, 1];
const XID: u32 = 7_000;

fn new_client(now_ms: u64) -> Client {
    let settings = DhcpClient {
        identifier: None,
        options: BTreeMap::from([(60, b"modem".to_vec())]),
        requested_options: vec![3, 42],
        arp_probes_new_address: true,
        uses_classless_routes: true,
        uses_leased_mtu: true,
    };
    let identity = ClientIdentity {
        mac: CLIENT_MAC,
        id: vec![1],
        uses_cluster_client_id: true,
        settings,
    };
    Client::new(identity, now_ms)
}

/// A reply for 800 s with a router, in which `options` replace the usual ones.
fn reply_with(kind: MessageType, options: &[(u8, &[u8])]) -> IncomingMessage {
    let mut message = Message {
        yiaddr: LEASED_ADDRESS,
        ..Message::new(kind, XID, CLIENT_MAC)
    };
    message.set_option(option::SERVER_ID, SERVER_ADDRESSES.1.octets());
    message.set_option(option::ROUTER, SERVER_ADDRESSES.1.octets());
    message.set_option(option::SUBNET_MASK, [255, 255, 255, 0]);
    message.set_option(option::LEASE_TIME, 800_u32.to_be_bytes());
    for (code, value) in options {
        message.set_option(*code, *value);
    }
    IncomingMessage {
        src_mac: SERVER_ADDRESSES.0,
        src: SERVER_ADDRESSES.1,
        dst_port: CLIENT_PORT,
        message,
    }
}

fn reply(kind: MessageType) -> IncomingMessage {
    reply_with(kind, &[])
}

/// A reply from a server in another subnet.
fn reply_from_other_server(kind: MessageType) -> IncomingMessage {
    let options = [option::SERVER_ID, option::ROUTER].map(|it| (it, &OTHER_SERVER[..]));
    let mut reply = reply_with(kind, &options);
    reply.message.yiaddr = Ipv4Addr::new(198, 51, 100, 50);
    reply
}

fn lease_with(options: &[(u8, &[u8])]) -> Lease {
    Lease::from_reply(&reply_with(MessageType::ACK, options), None, true, 0).unwrap()
}

fn poll_outgoing_message(
    client: &mut Client,
    last: Option<&Lease>,
    now_ms: u64,
) -> Option<OutgoingMessage> {
    match client.poll(last, now_ms, XID)? {
        Action::Send(outgoing) => Some(*outgoing),
        other @ (Action::Probe(_) | Action::Bind(_)) => panic!("{other:?}"),
    }
}

fn poll_outgoing_message_type(
    client: &mut Client,
    last: Option<&Lease>,
    now_ms: u64,
) -> Option<MessageType> {
    poll_outgoing_message(client, last, now_ms)?
        .message
        .message_type()
}

/// A client that was granted its first lease at `now_ms`, and has not probed the address yet.
fn client_before_arp_probes(now_ms: u64) -> Client {
    let mut client = new_client(0);
    for kind in [MessageType::OFFER, MessageType::ACK] {
        assert!(poll_outgoing_message(&mut client, None, now_ms).is_some());
        let outcome = client.receive(&reply(kind), None, &[]);
        assert_eq!(outcome, ReplyOutcome::Accepted);
    }
    client
}

/// Lets the ARP probes of `client` go unanswered, and returns its lease.
fn finish_arp_probes(client: &mut Client, last: Option<&Lease>, now_ms: u64) -> Lease {
    for delay_ms in [0, 150, 300] {
        let action = client.poll(last, now_ms + delay_ms, XID);
        assert!(matches!(action, Some(Action::Probe(_))), "{action:?}");
    }
    let Some(Action::Bind(lease)) = client.poll(last, now_ms + 450, XID) else {
        panic!("no lease")
    };
    lease
}

fn bound_client() -> (Client, Lease) {
    let mut client = client_before_arp_probes(1_000);
    let lease = finish_arp_probes(&mut client, None, 1_000);
    (client, lease)
}

#[test]
fn client_obtains_renews_and_rebinds_a_lease_until_it_expires() {
    let (mut client, lease) = bound_client();
    assert!(lease.details.has_cluster_id);
    let mut at = |seconds: u64| {
        poll_outgoing_message(&mut client, Some(&lease), seconds * 1_000)
            .map(|it| (it.message.ciaddr, it.dst))
    };
    assert_eq!(at(400), None);
    assert_eq!(at(401), Some((LEASED_ADDRESS, SERVER_ADDRESSES)));
    assert_eq!(at(701), Some((LEASED_ADDRESS, BROADCAST)));
    assert_eq!(at(801), Some((Ipv4Addr::UNSPECIFIED, BROADCAST)));
}

#[test]
fn requests_carry_the_configured_options_and_the_elapsed_seconds() {
    let mut client = new_client(0);
    let first = poll_outgoing_message(&mut client, None, 1_000)
        .unwrap()
        .message;
    assert_eq!(
        (first.message_type(), first.secs),
        (Some(MessageType::DISCOVER), 0)
    );
    assert!(poll_outgoing_message(&mut client, None, 2_000).is_none());
    assert_eq!(
        poll_outgoing_message(&mut client, None, 4_000)
            .unwrap()
            .message
            .secs,
        3
    );
    let mut stale = reply(MessageType::OFFER);
    stale.message.xid += 1;
    assert_eq!(client.receive(&stale, None, &[]), ReplyOutcome::Ignored);
    client.receive(&reply(MessageType::OFFER), None, &[]);
    let request = poll_outgoing_message(&mut client, None, 6_000)
        .unwrap()
        .message;
    assert_eq!((request.xid, request.secs), (XID, 3));
    for message in [first, request] {
        assert_eq!(message.get(60).unwrap(), b"modem");
        let wanted = message.get(option::PARAMETER_LIST).unwrap();
        assert_eq!(wanted, [1, 121, 3, 6, 26, 42]);
    }
}

#[test]
fn a_new_active_node_verifies_the_lease_by_init_reboot() {
    let (mut client, lease) = (new_client(0), lease_with(&[]));
    let request = poll_outgoing_message(&mut client, Some(&lease), 5)
        .unwrap()
        .message;
    assert_eq!(request.message_type(), Some(MessageType::REQUEST));
    assert!(request.ciaddr.is_unspecified() && request.get(option::SERVER_ID).is_none());
    let requested = request.option_address(option::REQUESTED_ADDRESS);
    assert_eq!(requested, Some(LEASED_ADDRESS));
    // The lease's own server has one retransmission time to confirm it.
    let nak = reply_from_other_server(MessageType::NAK);
    let outcome = client.receive(&nak, Some(&lease), &[]);
    assert_eq!(outcome, ReplyOutcome::Ignored);
    poll_outgoing_message(&mut client, Some(&lease), 2_005).unwrap();
    let outcome = client.receive(&nak, Some(&lease), &[]);
    assert_eq!(outcome, ReplyOutcome::Revoked);
    let next = poll_outgoing_message_type(&mut client, Some(&lease.into_withdrawn()), 2_006);
    assert_eq!(next, Some(MessageType::DISCOVER));
}

#[test]
fn a_server_that_refuses_its_own_offer_causes_no_busy_loop() {
    let mut client = new_client(0);
    for kind in [MessageType::OFFER, MessageType::NAK] {
        poll_outgoing_message(&mut client, None, 5).unwrap();
        client.receive(&reply(kind), None, &[]);
    }
    assert!(poll_outgoing_message(&mut client, None, 6).is_none());
    assert!(poll_outgoing_message(&mut client, None, 3_000).is_some());
}

#[test]
fn dead_gateway_starts_dhcp_discovery_but_keeps_the_old_lease() {
    let (mut client, old) = bound_client();
    let held = Some(&old);
    client.set_uplink_health(UplinkHealth::GatewayDown);
    let (request, discover) = (Some(MessageType::REQUEST), Some(MessageType::DISCOVER));
    for round_ms in (5_000..700_000).step_by(4_000) {
        assert_eq!(
            poll_outgoing_message_type(&mut client, held, round_ms),
            request
        );
        let search = poll_outgoing_message(&mut client, held, round_ms + 1_000)
            .unwrap()
            .message;
        assert!(search.message_type() == discover && search.broadcast);
    }
    assert!(client.may_use_lease(&old, 700_000));
    for kind in [MessageType::OFFER, MessageType::ACK] {
        let outcome = client.receive(&reply_from_other_server(kind), held, &[]);
        assert_eq!(outcome, ReplyOutcome::Accepted);
        if kind == MessageType::OFFER {
            assert!(
                poll_outgoing_message(&mut client, held, 700_000)
                    .unwrap()
                    .message
                    .broadcast
            );
        }
    }
    let new = finish_arp_probes(&mut client, held, 700_000);
    assert_eq!(new.gateway, Some(OTHER_SERVER.into()));
}

#[test]
fn a_confirmed_lease_is_verified_again_while_the_uplink_fails() {
    for (health, interval_ms) in [
        (UplinkHealth::GatewayDown, 10_000),
        (UplinkHealth::ProbesFail, 60_000),
    ] {
        let (mut client, lease) = bound_client();
        client.set_uplink_health(health);
        for at_ms in [5_000, 5_000 + interval_ms] {
            assert!(poll_outgoing_message(&mut client, Some(&lease), at_ms).is_some());
            let outcome = client.receive(&reply(MessageType::ACK), Some(&lease), &[]);
            assert!(matches!(outcome, ReplyOutcome::Leased(_)));
            assert!(
                poll_outgoing_message(&mut client, Some(&lease), at_ms + interval_ms - 1).is_none()
            );
        }
        client.set_uplink_health(UplinkHealth::Working);
        assert!(poll_outgoing_message(&mut client, Some(&lease), 300_000).is_none());
    }
}

#[test]
fn client_keeps_a_working_lease_despite_an_offer_from_another_server() {
    let (mut client, lease) = (new_client(0), lease_with(&[]));
    let held = Some(&lease);
    let kinds = [0, 2_000, 6_000, 14_000]
        .map(|at| poll_outgoing_message_type(&mut client, held, at).unwrap().0);
    assert_eq!(kinds, [3, 3, 3, 1]);
    let foreign = client.receive(&reply_from_other_server(MessageType::OFFER), held, &[]);
    let own = client.receive(&reply(MessageType::OFFER), held, &[]);
    assert_eq!(
        (foreign, own),
        (ReplyOutcome::Ignored, ReplyOutcome::Accepted)
    );
}

#[test]
fn an_address_in_use_is_declined_but_proxy_arp_is_no_conflict() {
    let mut client = client_before_arp_probes(0);
    let host = |mac, ip| HostAddresses { mac, ip };
    let other = MacAddr([6; 6]);
    for harmless in [
        host(SERVER_ADDRESSES.0, LEASED_ADDRESS),
        host(CLIENT_MAC, LEASED_ADDRESS),
        host(other, SERVER_ADDRESSES.1),
    ] {
        assert!(client.receive_arp(harmless, 10).is_none());
    }
    let decline = client.receive_arp(host(other, LEASED_ADDRESS), 10);
    let decline = decline.unwrap().message;
    assert_eq!(decline.message_type(), Some(MessageType::DECLINE));
    let declined = decline.option_address(option::REQUESTED_ADDRESS);
    assert_eq!(declined, Some(LEASED_ADDRESS));
    assert!(poll_outgoing_message(&mut client, None, 2_000).is_none());
    let next = poll_outgoing_message_type(&mut client, None, 2_010);
    assert_eq!(next, Some(MessageType::DISCOVER));
}

#[test]
fn after_a_lease_release_neither_node_sends_requests_until_a_renew_command() {
    let released = lease_with(&[]).into_withdrawn_by_operator(true);
    let mut client = new_client(0);
    assert!(poll_outgoing_message(&mut client, Some(&released), 100_000).is_none());
    assert_eq!(client.state_name(), "released");
    assert_eq!(client.next_deadline_ms(), None);
    let next = poll_outgoing_message_type(
        &mut client,
        Some(&released.into_withdrawn_by_operator(false)),
        100_001,
    );
    assert_eq!(next, Some(MessageType::DISCOVER));
}

#[test]
fn unusable_offers_are_refused_with_a_reason() {
    let subnets: [Ipv4Net; 2] = ["192.0.2.1/24", "203.0.113.129/25"].map(|it| it.parse().unwrap());
    for (code, value, reason) in [
        (option::SUBNET_MASK, [255, 0, 255, 0], "subnet mask"),
        (option::SUBNET_MASK, [0; 4], "subnet mask"),
        (option::LEASE_TIME, [0; 4], "lease time"),
        (option::ROUTER, [203, 0, 113, 255], "not a neighbour"),
        (option::ROUTER, [192, 0, 2, 1], "is in 192.0.2.0/24"),
        (option::ROUTER, [0; 4], "overlaps 203.0.113.128/25"),
    ] {
        let mut client = new_client(0);
        poll_outgoing_message(&mut client, None, 0).unwrap();
        let offer = reply_with(MessageType::OFFER, &[(code, &value)]);
        client.receive(&offer, None, &subnets);
        assert_eq!(client.state_name(), "selecting");
        let refusal = client.last_offer_error.unwrap().to_string();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn malformed_replies_leave_the_lease_and_the_exchange_intact() {
    let (mut client, lease) = bound_client();
    poll_outgoing_message(&mut client, Some(&lease), 401_000).unwrap();
    for (kind, code, value) in [
        (MessageType::ACK, option::LEASE_TIME, &[1][..]),
        (MessageType::ACK, option::SUBNET_MASK, &[255]),
        (MessageType::ACK, option::SERVER_ID, &[]),
        (MessageType::ACK, option::ROUTER, &[224, 0, 0, 1]),
        (MessageType::ACK, option::MESSAGE_TYPE, &[]),
        (MessageType::NAK, option::SERVER_ID, &[]),
    ] {
        let outcome = client.receive(&reply_with(kind, &[(code, value)]), Some(&lease), &[]);
        assert_eq!(outcome, ReplyOutcome::Malformed, "option {code}");
    }
    let mut without_mask = reply(MessageType::ACK);
    without_mask.message.options.remove(&option::SUBNET_MASK);
    let ReplyOutcome::Leased(renewed) = client.receive(&without_mask, Some(&lease), &[]) else {
        panic!("no renewal")
    };
    assert_eq!(renewed.to_leased_address(), lease.to_leased_address());
}

#[test]
fn the_default_router_comes_from_classless_routes_or_the_router_option() {
    let gateway = |options: &[(u8, &[u8])]| lease_with(options).gateway.map(|it| it.octets());
    let usual = Some(SERVER_ADDRESSES.1.octets());
    assert_eq!(gateway(&[(121, &[0, 198, 51, 100, 1])]), Some(OTHER_SERVER));
    assert_eq!(gateway(&[(121, &[15, 198, 18, 0, 0, 0, 0])]), usual);
    assert_eq!(gateway(&[(121, &[0, 198, 51, 100, 1, 24])]), usual);
    assert_eq!(gateway(&[(1, &[255; 4])]), usual);
    assert_eq!(
        gateway(&[(3, &[224, 0, 0, 1, 198, 51, 100, 1])]),
        Some(OTHER_SERVER)
    );
    let on_link = lease_with(&[(3, &LEASED_ADDRESS.octets())]);
    assert_eq!(on_link.gateway, None);
    assert_eq!(on_link.details.routes, [(Ipv4Net::default(), None)].into());

    let many: Vec<u8> = (0..100)
        .flat_map(|it| [24, 198, 18, it, 0, 0, 0, 0])
        .chain([0, 198, 51, 100, 1])
        .collect();
    let lease = lease_with(&[(121, &many)]);
    assert_eq!(lease.details.routes.len(), 64);
    assert_eq!(lease.gateway, Some(OTHER_SERVER.into()));
}

#[test]
fn lease_routes_and_mtu_are_replicated_and_saved_and_older_versions_can_skip_them() {
    let mut lease = lease_with(&[(121, &[15, 198, 18, 0, 0, 0, 0]), (26, &[5, 120])]);
    lease.details.has_cluster_id = true;
    assert_eq!(lease.details.mtu, Some(1_400));
    let (wan, now) = (types::Giid(2), Now::at(5));
    let [mut a, mut b] = [OwnedPoolShare::Even, OwnedPoolShare::Odd].map(|share| {
        let mut table = LeaseTable::new(PersistentLeases::default(), 0);
        table.set_pool_share(share);
        table
    });
    a.set_client_lease(wan, &lease, now);
    let sent = postcard::to_vec(&a.next_update(Vec::new(), now.monotonic_ms)).unwrap();
    let extension = postcard::to_vec(&BTreeMap::from([(wan, &lease.details)]));
    let without = &sent[..sent.len() - 2 - extension.unwrap().len()];
    for (bytes, details) in [
        (without, &LeaseDetails::default()),
        (&sent[..], &lease.details),
        (without, &lease.details),
    ] {
        let update = postcard::from_bytes(bytes).unwrap();
        assert!(b.receive_update(&update, now).is_some());
        assert_eq!(&b.client_lease(wan).unwrap().details, details);
    }
    let file = crate::file::encode(b.unsaved_leases().unwrap(), now, None).unwrap();
    let loaded = LeaseTable::new(crate::file::decode(&file, now, None).unwrap(), 0);
    assert_eq!(loaded.client_lease(wan), Some(lease));
}

#[test]
fn new_active_node_keeps_an_expired_address_while_requesting_it_again() {
    const START_MS: u64 = 900_000;
    let (mut client, lease) = (new_client(START_MS), lease_with(&[]));
    for (after_ms, kind) in [
        (0, MessageType::REQUEST),
        (STARTUP_EXPIRED_LEASE_GRACE_MS / 2, MessageType::DISCOVER),
    ] {
        let outgoing = poll_outgoing_message(&mut client, Some(&lease), START_MS + after_ms);
        let message = outgoing.unwrap().message;
        let requested = message.option_address(option::REQUESTED_ADDRESS);
        assert_eq!(
            (message.message_type(), requested),
            (Some(kind), Some(LEASED_ADDRESS))
        );
    }
    assert!(client.may_use_lease(&lease, START_MS + STARTUP_EXPIRED_LEASE_GRACE_MS - 1));
    assert!(!client.may_use_lease(&lease, START_MS + STARTUP_EXPIRED_LEASE_GRACE_MS));
    assert!(!client.may_use_lease(&lease.into_withdrawn(), START_MS));
}

#[test]
fn client_without_a_lease_retransmits_at_least_every_seven_seconds() {
    let (mut client, mut last) = (new_client(0), 0);
    for second in 0..600 {
        if client.poll(None, second * 1_000, 999).is_some() {
            last = second;
        }
        assert!(second - last < 7);
    }
}
