//! A client that is created from a checkpoint.

use std::time::Duration;

use pppoe::codec::chap;
use pppoe::codec::code::{CONFIGURE_REQUEST, ECHO_REPLY, ECHO_REQUEST};
use pppoe::codec::discovery::{PADI, PADO, PADR, PADT};
use pppoe::codec::protocol::{CHAP, IPV6CP, LCP};
use pppoe::{Event, Settings, State};
use types::MacAddr;

use crate::line::{
    CLIENT, Line, PROVIDER, PROVIDER_INTERFACE_ID, PROVIDER_MAGIC, SESSION_ID, settings,
};

#[test]
fn a_takeover_sends_one_echo_and_answers_as_the_previous_client_did() {
    let mut line = Line::connected();
    let before = line.session();
    let answers = |line: &mut Line| {
        line.sent.clear();
        line.receive(LCP, ECHO_REQUEST, 5, b"1234data");
        line.receive(CHAP, chap::CHALLENGE, 9, &[2, 1, 2]);
        line.receive(CHAP, chap::SUCCESS, 9, &[]);
        assert_eq!(line.sent.len(), 2);
        line.sent.clone()
    };
    let expected = answers(&mut line);
    line.take_over(Settings {
        echo_interval: Duration::from_secs(20),
        echo_failures: 3,
        allows_pap: false,
        ..settings()
    });
    assert_eq!(line.sent.len(), 1);
    assert_eq!(
        line.last_data(LCP, ECHO_REQUEST),
        before.magic_number.to_be_bytes()
    );
    assert_eq!(answers(&mut line), expected);
    line.receive(LCP, ECHO_REPLY, 1, PROVIDER_MAGIC);
    line.advance_ms(19_000);
    assert_eq!((line.session(), line.sent), (before, expected));
}

#[test]
fn a_lost_session_is_ended_within_seconds_and_again_before_the_next_request() {
    for is_takeover in [true, false] {
        let mut line = Line::connected();
        if is_takeover {
            line.take_over(settings());
        } else {
            line.handle(Event::LinkUp);
        }
        assert!(line.run_until(State::Discovering) <= Duration::from_secs(6));
        line.connect();
        assert_eq!(
            line.discovery_packets(),
            [(PADT, SESSION_ID), (PADI, 0), (PADT, SESSION_ID), (PADR, 0)]
        );
    }
}

#[test]
fn changed_settings_end_the_stored_session_from_its_own_mac_address() {
    let changes: [fn(&mut Settings); 7] = [
        |it| it.mac = MacAddr([2; 6]),
        |it| it.user_name.push('x'),
        |it| it.service_name.push('x'),
        |it| it.access_concentrator = Some("west".into()),
        |it| it.mtu = 1500,
        |it| it.ipv6_interface_id = None,
        |it| it.allows_chap = false,
    ];
    for change in changes {
        let (mut line, mut new) = (Line::connected(), settings());
        change(&mut new);
        line.take_over(new);
        assert_eq!(line.discovery_packets(), [(PADT, SESSION_ID), (PADI, 0)]);
        assert_eq!(line.sent[0][6..12], CLIENT.0);
        assert_eq!(line.stored, None);
    }
}

#[test]
fn a_family_that_the_takeover_interrupted_is_negotiated_later() {
    let mut line = Line::new(settings());
    line.open_link(&[]);
    line.negotiate(IPV6CP, PROVIDER_INTERFACE_ID);
    line.take_over(settings());
    line.receive(LCP, ECHO_REPLY, 1, PROVIDER_MAGIC);
    line.advance_ms(3000);
    line.assign_ipv4();
    assert!(line.session().ipv4.is_some());
    assert_eq!(
        [LCP, IPV6CP].map(|it| line.last(it, CONFIGURE_REQUEST)),
        [None, None]
    );
}

#[test]
fn an_unknown_session_gets_a_limited_number_of_padts_unless_it_may_be_the_pairs_own() {
    let padts = |line: &mut Line| {
        let before = line.discovery_packets().len();
        for _ in 0..50 {
            line.receive_in(77, LCP, &[1, 1, 0, 4]);
        }
        line.discovery_packets().split_off(before)
    };
    assert_eq!(padts(&mut Line::new(settings())), [(PADT, 77); 2]);
    let mut line = Line::new(settings());
    line.receive_discovery(PADO, 0, &[]);
    assert_eq!(padts(&mut line), []);
    let mut line = Line::connected();
    assert_eq!(padts(&mut line), [(PADT, 77); 2]);
    line.take_over(settings());
    assert_eq!(padts(&mut line), []);
}

#[test]
fn the_stored_format_is_pinned() {
    let link_local = |id: u128| ((0xfe80 << 112) | id).to_be_bytes();
    let fields: [&[u8]; 13] = [
        &[0xb4, 0x24],
        &PROVIDER.0,
        b"\x02ac",
        // MTU and CHAP.
        &[0xd4, 0x0b, 1, 1],
        &[1, 203, 0, 113, 100, 1, 203, 0, 113, 1],
        &[2, 198, 51, 100, 53, 198, 51, 100, 54],
        &[1],
        &link_local(7),
        &link_local(1),
        // Magic number, no rejected family, the largest payload and the cookie.
        &[42, 0, 0xd4, 0x0b, 1, 0x84, 2, 1, b'c'],
        &CLIENT.0,
        b"\x06office",
        &[0, 0, 0xd4, 0x0b, 1, 7],
    ];
    let mut session = Line::connected().session();
    session.magic_number = 42;
    assert_eq!(postcard::to_vec(&session).unwrap(), fields.concat());
    assert_eq!(postcard::from_bytes(&fields.concat()), Ok(session));
}
