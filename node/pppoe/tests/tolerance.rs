//! Providers that are slow, lose echoes or depart from the RFCs, and with which pppd works.

use pppoe::codec::code::{
    CONFIGURE_NAK, CONFIGURE_REQUEST, ECHO_REPLY, ECHO_REQUEST, IDENTIFICATION, TIME_REMAINING,
};
use pppoe::codec::discovery::{PADI, PADO, PADR, PADS};
use pppoe::codec::protocol::{CHAP, IPCP, IPV6CP, LCP, PAP};
use pppoe::codec::{Frame, Payload, Tag, chap, pap, tag};
use pppoe::{Event, State};

use crate::line::{
    ASK_CHAP, ASK_PAP, ASSIGNED, CLIENT, Line, PROVIDER, PROVIDER_ADDRESS, SESSION_ID, settings,
};

#[test]
fn received_packets_postpone_the_echo_timeout() {
    let mut line = Line::connected();
    for _ in 0..300 {
        line.advance_ms(10_000);
        line.handle(Event::Traffic);
    }
    assert_eq!(line.discovery_packets(), []);
    assert_eq!(line.client.round_trip(), None);
    assert_eq!(line.run_until(State::Waiting).as_secs(), 70);
}

#[test]
fn received_packets_confirm_a_session_after_a_takeover() {
    let mut line = Line::connected();
    line.take_over(settings());
    line.advance_ms(1000);
    line.handle(Event::Traffic);
    line.advance_ms(10_000);
    assert_eq!(line.client.state(), State::Connected);
}

#[test]
fn a_late_offer_and_a_late_confirmation_count() {
    let mut line = Line::new(settings());
    let first = line.sent_tag(PADI, tag::HOST_UNIQ).unwrap();
    let tags = [Tag::new(tag::HOST_UNIQ, &first)];
    line.advance_ms(9000);
    line.receive_discovery(PADO, 0, &tags);
    line.advance_ms(15_000);
    line.receive_discovery(PADS, SESSION_ID, &tags);
    assert_eq!(line.client.state(), State::Negotiating);
}

#[test]
fn padding_within_an_offer_and_reserved_session_ids_are_accepted() {
    let mut line = Line::new(settings());
    let host_uniq = line.sent_tag(PADI, tag::HOST_UNIQ).unwrap();
    let tags = vec![Tag::new(tag::HOST_UNIQ, &host_uniq)];
    let mut offer = Frame {
        dst: CLIENT,
        src: PROVIDER,
        session_id: 7,
        payload: Payload::Discovery { code: PADO, tags },
    }
    .encode();
    offer.push(0);
    offer[19] += 1;
    line.handle(Event::Frame(&offer));
    assert_eq!(line.discovery_packets(), [(PADI, 0), (PADR, 0)]);
    line.receive_discovery(PADS, 0xffff, &[]);
    assert_eq!(line.client.state(), State::Negotiating);
}

#[test]
fn a_success_may_have_another_identifier() {
    for (asked, protocol, code) in [(ASK_PAP, PAP, pap::ACK), (ASK_CHAP, CHAP, chap::SUCCESS)] {
        let mut line = Line::new(settings());
        line.open_link(asked);
        line.receive(CHAP, chap::CHALLENGE, 1, &[1, 0xaa]);
        line.receive(protocol, code, 200, &[]);
        assert_eq!(line.client.state(), State::RequestingAddresses);
    }
}

#[test]
fn pap_is_suggested_to_a_provider_that_ignores_chap() {
    let mut line = Line::new(settings());
    line.discover();
    let suggestions = [1, 2, 3].map(|id| {
        line.receive(LCP, CONFIGURE_REQUEST, id, &[3, 5, 0xc2, 0x23, 0x81]);
        line.last_data(LCP, CONFIGURE_NAK)
    });
    assert_eq!(suggestions, [ASK_CHAP, ASK_CHAP, ASK_PAP]);
}

#[test]
fn an_option_that_is_never_accepted_is_given_up() {
    let mut line = Line::new(settings());
    line.discover();
    for _ in 0..6 {
        line.reply(LCP, CONFIGURE_NAK, &[5, 6, 1, 2, 3, 4]);
    }
    assert_eq!(line.last_data(LCP, CONFIGURE_REQUEST), [1, 4, 5, 212]);
}

#[test]
fn ipcp_outlasts_a_modem_that_stalls_and_insists_on_name_servers() {
    let mut line = Line::new(settings());
    line.open_link(&[]);
    let name_server = [130, 6, 198, 51, 100, 7];
    for _ in 0..50 {
        line.reply(IPCP, CONFIGURE_NAK, &name_server);
    }
    line.reply(IPCP, CONFIGURE_NAK, ASSIGNED);
    assert_eq!(line.last_data(IPCP, CONFIGURE_REQUEST)[12..18], name_server);
    line.negotiate(IPCP, PROVIDER_ADDRESS);
    assert_eq!(line.session().ipv4.unwrap().resolvers.len(), 2);
}

#[test]
fn the_provider_need_not_name_its_interface_identifier() {
    let mut line = Line::new(settings());
    line.open_link(&[]);
    line.negotiate(IPV6CP, &[]);
    assert_eq!(line.session().ipv6.unwrap().peer.to_string(), "fe80::1");
}

#[test]
fn every_echo_request_is_answered_and_notices_are_not_rejected() {
    let mut line = Line::connected();
    let magic = line.session().magic_number.to_be_bytes();
    line.receive(LCP, IDENTIFICATION, 1, b"1234name");
    line.receive(LCP, TIME_REMAINING, 2, &[1; 8]);
    assert!(line.sent.is_empty());
    for (id, data) in [(3, &[][..]), (4, &magic)] {
        line.receive(LCP, ECHO_REQUEST, id, data);
        assert_eq!(line.last(LCP, ECHO_REPLY), Some((id, magic.to_vec())));
    }
}
