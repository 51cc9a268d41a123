//! Providers that follow RFC 3315 or depart from the RFCs, and with which odhcp6c works.

use ipv6_client::{Error, Event, State};
use wire::dhcpv6::{IaKind, IdentityAssociation, Message, MessageType, Status};

use crate::messages::{MANAGED, PREFIX, SERVER_ID, address_lease, delegation, named_leases, net};
use crate::provider::{Line, ROUTER, settings};

fn requested_kinds(line: &Line) -> Vec<IaKind> {
    let associations = line.last_request().associations.iter();
    associations.map(|it| it.kind).collect()
}

fn managed_line() -> Line {
    let mut line = Line::new(settings(), None);
    line.advertise(MANAGED, 9_000, &[]);
    line
}

/// For `seconds`, plays a server that has only `lease`, and refuses every message that asks for more with `code`.
fn serve_only(line: &mut Line, lease: &IdentityAssociation, code: u16, seconds: u64) {
    let mut answered = 0;
    for _ in 0..seconds {
        while answered < line.requests.len() {
            answered = line.requests.len();
            if requested_kinds(line) == [lease.kind] {
                line.answer(std::slice::from_ref(lease));
            } else {
                line.answer_with(&[], |it| it.status.code = code);
            }
        }
        line.wait(1);
    }
}

#[test]
fn prefix_is_requested_alone_from_a_server_without_addresses_also_after_a_takeover() {
    let (mut line, prefix) = (managed_line(), delegation(PREFIX));
    line.wait_for(MessageType::SOLICIT);
    line.answer_with(&[], |it| it.status.code = Status::NO_ADDRS_AVAIL);
    assert_eq!(line.client.last_error(), None);
    for seconds in [4, 1_000] {
        serve_only(&mut line, &prefix, Status::NO_ADDRS_AVAIL, seconds);
        assert_eq!(
            (line.client.state(), line.client.last_error()),
            (State::Bound, None)
        );
        assert!(line.stored.iter().all(|it| it.stale_prefixes().is_empty()));
        assert_eq!(line.known().prefix(), Some(net(PREFIX)));
        line = Line::new(settings(), Some(line.known()));
    }
}

#[test]
fn address_is_requested_alone_from_a_server_without_prefixes_until_it_has_one() {
    let mut line = managed_line();
    serve_only(&mut line, &address_lease(), Status::NO_PREFIX_AVAIL, 950);
    assert_eq!(line.known().addresses(), [net("2001:db8:2::1000/128")]);
    assert_eq!(line.client.last_error(), Some(&Error::NoPrefix));
    line.wait_for(MessageType::RENEW);
    line.answer(&[address_lease()]);
    line.wait_for(MessageType::RENEW);
    assert_eq!(requested_kinds(&line), [IaKind::Address, IaKind::Prefix]);
}

#[test]
fn request_names_only_what_was_offered() {
    let mut line = managed_line();
    line.wait_for(MessageType::SOLICIT);
    line.answer(&[delegation(PREFIX)]);
    line.wait_for(MessageType::REQUEST);
    assert_eq!(requested_kinds(&line), [IaKind::Prefix]);
}

#[test]
fn reconnect_solicits_the_prefix_and_requests_it_at_once_from_its_server() {
    let mut line = Line::bound();
    line.handle(Event::Reconnect);
    assert_eq!(line.last_request().kind, MessageType::SOLICIT);
    line.answer(&[delegation(PREFIX)]);
    assert_eq!(line.last_request().kind, MessageType::REQUEST);
    assert_eq!(named_leases(line.last_request()), [net(PREFIX)]);
}

#[test]
fn reply_to_a_solicit_and_another_iaid_are_accepted() {
    let mut line = Line::new(settings(), None);
    let prefix = [IdentityAssociation {
        iaid: 2,
        ..delegation(PREFIX)
    }];
    for kind in [MessageType::SOLICIT, MessageType::REQUEST] {
        line.wait_for(kind);
        line.answer_with(&prefix, |it| it.kind = MessageType::REPLY);
    }
    assert_eq!(line.known().prefix(), Some(net(PREFIX)));
}

#[test]
fn options_with_a_wrong_length_are_ignored() {
    let mut line = Line::new(settings(), None);
    line.wait_for(MessageType::SOLICIT);
    let offer = Message {
        kind: MessageType::ADVERTISE,
        server_id: SERVER_ID.to_vec(),
        associations: vec![delegation(PREFIX)],
        ..line.last_request().clone()
    };
    // A preference, a status and a list of resolvers.
    let invalid = [0, 7, 0, 2, 0, 0, 0, 13, 0, 0, 0, 23, 0, 4, 192, 0, 2, 1];
    line.send_dhcp(&[&offer.encode()[..], &invalid].concat());
    line.wait_for_request();
    assert_eq!(line.last_request().kind, MessageType::REQUEST);
}

#[test]
fn advertised_default_route_makes_a_router() {
    let mut line = Line::without_delegation();
    line.advertise(0, 0, &[vec![24, 1, 64, 0, 0, 0, 7, 8]]);
    assert_eq!(line.known().router(), None);
    line.advertise(0, 0, &[vec![24, 1, 0, 0, 0, 0, 7, 8]]);
    assert_eq!(line.known().router(), Some(ROUTER));
}
