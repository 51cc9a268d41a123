//! LCP (RFC 1661).

use pppoe::codec::code::{
    CODE_REJECT, CONFIGURE_ACK, CONFIGURE_NAK, CONFIGURE_REJECT, CONFIGURE_REQUEST, ECHO_REPLY,
    ECHO_REQUEST, PROTOCOL_REJECT, TERMINATE_ACK, TERMINATE_REQUEST,
};
use pppoe::codec::discovery::PADT;
use pppoe::codec::pap;
use pppoe::codec::protocol::{LCP, PAP};
use pppoe::{AuthProtocol, State};
use types::DropReason;

use crate::line::{ASK_PAP, Line, PROVIDER_MAGIC, SESSION_ID, settings};

fn negotiating() -> Line {
    let mut line = Line::new(settings());
    line.discover();
    line
}

#[test]
fn unsupported_options_are_rejected_before_any_value_is_suggested() {
    let mut line = negotiating();
    // ACCM, PFC, ACFC and FCS alternatives.
    let unsupported: &[u8] = &[2, 6, 0, 0, 0, 0, 7, 2, 8, 2, 9, 3, 4];
    line.receive(
        LCP,
        CONFIGURE_REQUEST,
        9,
        &[&[1, 4, 0, 1], unsupported, ASK_PAP].concat(),
    );
    assert_eq!(
        line.last(LCP, CONFIGURE_REJECT),
        Some((9, unsupported.to_vec()))
    );
    assert_eq!(line.last(LCP, CONFIGURE_NAK), None);
}

#[test]
fn the_mtu_is_the_smallest_of_the_limits() {
    let mut line = negotiating();
    line.negotiate(LCP, &[1, 4, 5, 220]);
    assert_eq!(line.last_data(LCP, CONFIGURE_NAK), [1, 4, 5, 212]);
    line.receive(LCP, CONFIGURE_REQUEST, 2, &[1, 4, 5, 220]);
    line.assign_ipv4();
    assert_eq!(line.session().mtu, 1492);

    line.negotiate(LCP, &[1, 4, 5, 174]);
    line.assign_ipv4();
    assert_eq!(line.session().mtu, 1454);
}

#[test]
fn the_client_follows_naks_and_rejects() {
    let mut line = negotiating();
    let magic_option = line.last_data(LCP, CONFIGURE_REQUEST).split_off(4);
    line.reply(LCP, CONFIGURE_REJECT, &magic_option);
    line.reply(LCP, CONFIGURE_NAK, &[1, 4, 5, 120]);
    assert_eq!(line.last_data(LCP, CONFIGURE_REQUEST), [1, 4, 5, 120]);
    line.negotiate(LCP, &[]);
    line.receive(LCP, ECHO_REQUEST, 3, &[0; 4]);
    assert_eq!(line.last(LCP, ECHO_REPLY), Some((3, vec![0; 4])));
}

#[test]
fn the_first_request_is_repeated_before_the_first_acknowledgement() {
    let mut line = negotiating();
    let request = line.sent.pop().unwrap();
    line.sent.clear();
    line.negotiate(LCP, &[]);
    assert_eq!(line.sent[0], request);
    line.reply(LCP, CONFIGURE_ACK, &line.last_data(LCP, CONFIGURE_REQUEST));
    assert_eq!(line.client.state(), State::RequestingAddresses);
    assert_eq!(line.drops, []);
}

#[test]
fn a_reply_must_match_the_request() {
    let mut line = negotiating();
    let (id, options) = line.last(LCP, CONFIGURE_REQUEST).unwrap();
    line.receive(LCP, CONFIGURE_ACK, id + 1, &options);
    line.receive(LCP, CONFIGURE_ACK, id, &options[..4]);
    line.receive(LCP, CONFIGURE_REJECT, id, ASK_PAP);
    assert_eq!(line.drops, [DropReason::PppoeUnexpected; 3]);
}

#[test]
fn malformed_packets_do_not_restart_an_open_link() {
    let mut line = Line::connected();
    for options in [&[1][..], &[1, 0], &[1, 1], &[1, 5, 0, 0]] {
        line.receive(LCP, CONFIGURE_REQUEST, 1, options);
    }
    line.receive_in(SESSION_ID, LCP, &[5, 1, 0, 3]);
    line.receive_in(SESSION_ID, LCP, &[5, 1, 0, 5]);
    line.receive(LCP, ECHO_REQUEST, 1, &[0; 1489]);
    assert_eq!(line.drops, [DropReason::Malformed; 7]);
    assert!(line.sent.is_empty());
}

#[test]
fn a_negotiation_that_does_not_converge_ends() {
    let mut line = negotiating();
    assert_eq!(line.run_until(State::Waiting).as_secs(), 30);
    assert_eq!(line.packets(LCP, CONFIGURE_REQUEST).count(), 10);

    let mut line = negotiating();
    let looped_back = line.last_data(LCP, CONFIGURE_REQUEST);
    for id in 0..6 {
        line.receive(LCP, CONFIGURE_REQUEST, id, &looped_back);
    }
    assert_eq!(line.packets(LCP, CONFIGURE_NAK).count(), 5);
    assert_eq!(line.last_data(LCP, CONFIGURE_REJECT), looped_back[4..]);
    for _ in 0..20 {
        line.reply(LCP, CONFIGURE_NAK, &[7, 2]);
    }
    assert_eq!(
        line.error(),
        "the link negotiation (LCP) with the provider failed"
    );
}

#[test]
fn a_renegotiation_authenticates_again_in_the_same_session() {
    let mut line = Line::connected();
    line.negotiate(LCP, ASK_PAP);
    assert_eq!(line.client.state(), State::Authenticating);
    line.reply(PAP, pap::ACK, &[0]);
    line.assign_ipv4();
    assert_eq!(line.session().authentication, Some(AuthProtocol::Pap));
    assert_eq!(line.discovery_packets(), []);
}

#[test]
fn unknown_codes_and_protocols_are_rejected() {
    let mut line = Line::connected();
    line.receive(LCP, 99, 7, &[1]);
    assert_eq!(line.last_data(LCP, CODE_REJECT), [99, 7, 0, 5, 1]);
    line.receive(0x80fd, 1, 7, &[0; 1488]);
    assert_eq!(
        line.last_data(LCP, PROTOCOL_REJECT)[..4],
        [0x80, 0xfd, 1, 7]
    );
    line.receive(LCP, CODE_REJECT, 1, &[11, 1, 0, 4]);
    assert_eq!(line.client.state(), State::Connected);
    line.receive(LCP, CODE_REJECT, 2, &[1, 1, 0, 4]);
    assert_eq!(line.client.state(), State::Waiting);
}

#[test]
fn a_terminate_request_is_acknowledged_and_ends_the_session() {
    let mut line = Line::connected();
    line.receive(LCP, TERMINATE_REQUEST, 4, b"24 hours");
    assert_eq!(line.last(LCP, TERMINATE_ACK), Some((4, vec![])));
    assert_eq!(line.discovery_packets(), [(PADT, SESSION_ID)]);
    assert_eq!(
        line.error(),
        "the provider ended the session (\"24 hours\")"
    );
}

#[test]
fn only_unanswered_echoes_in_a_row_end_the_session() {
    let mut line = Line::connected();
    line.advance_ms(60_000);
    line.receive(LCP, ECHO_REPLY, 1, PROVIDER_MAGIC);
    line.advance_ms(60_000);
    let (id, looped_back) = line.last(LCP, ECHO_REQUEST).unwrap();
    line.receive(LCP, ECHO_REPLY, id, &looped_back);
    line.receive(LCP, ECHO_REQUEST, 1, PROVIDER_MAGIC);
    assert_eq!(line.run_until(State::Waiting).as_secs(), 10);
    assert_eq!(line.error(), "the provider stopped answering echo requests");
}

#[test]
fn an_echo_measures_the_round_trip_until_one_is_lost() {
    let mut line = Line::connected();
    line.advance_ms(10_012);
    line.receive(LCP, ECHO_REPLY, 1, PROVIDER_MAGIC);
    assert_eq!(line.client.round_trip().map(|it| it.as_millis()), Some(12));
    line.advance_ms(20_000);
    assert_eq!(line.client.round_trip(), None);
}
