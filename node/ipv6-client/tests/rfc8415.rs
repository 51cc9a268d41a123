//! The DHCP client: RFC 8415, with RFC 7084, 8168 and 9096.

use ipv6_client::{Error, Event, Settings, State};
use types::DropReason;
use wire::dhcpv6::{IaKind, IdentityAssociation, MessageType, OPTION_SOL_MAX_RT, Status};

use crate::messages::{
    LINK, MANAGED, OTHER_PREFIX, PREFIX, RESOLVER, SERVER_ID, address_lease, delegation,
    named_leases, net, prefixes, refusal, slaac_option,
};
use crate::provider::{Line, settings};

#[test]
fn prefix_is_requested_without_an_advertisement_from_the_best_server() {
    let mut line = Line::new(
        Settings {
            prefix_length_hint: Some(48),
            ..settings()
        },
        None,
    );
    assert!(line.wait_for(MessageType::SOLICIT) <= 1);
    let solicit = line.last_request();
    assert_eq!(
        (named_leases(solicit), solicit.elapsed_cs),
        (vec![net("::/48")], Some(0))
    );
    assert!(solicit.requested_options.contains(&OPTION_SOL_MAX_RT));
    line.answer_with(&[delegation(OTHER_PREFIX)], |it| {
        it.server_id = vec![0, 4, 2];
    });
    line.answer_with(&[delegation(PREFIX)], |it| it.preference = 1);
    assert_eq!(line.wait_for(MessageType::REQUEST), 1);
    assert_eq!(line.last_request().server_id, SERVER_ID);
    assert_eq!(named_leases(line.last_request()), [net(PREFIX)]);
    line.answer(&[delegation(PREFIX)]);
    assert_eq!(line.stored.last().unwrap().prefix(), Some(net(PREFIX)));
    assert_eq!(line.known().resolvers(), [RESOLVER]);
    assert_eq!(line.client.state(), State::WaitingForRouter);
}

#[test]
fn highest_preference_is_requested_at_once_and_ten_times() {
    let mut line = Line::new(settings(), None);
    line.wait_for(MessageType::SOLICIT);
    line.answer_with(&[delegation(PREFIX)], |it| it.preference = 255);
    assert_eq!(line.last_request().kind, MessageType::REQUEST);
    line.wait_for(MessageType::SOLICIT);
    assert_eq!(line.requests.len(), 12);
}

#[test]
fn unanswered_lease_is_renewed_rebound_and_then_requested_again() {
    let mut line = Line::bound();
    assert_eq!(line.wait_for(MessageType::RENEW), 100);
    assert_eq!(line.last_request().server_id, SERVER_ID);
    assert_eq!(line.wait_for(MessageType::REBIND), 100);
    assert!(line.last_request().server_id.is_empty() && line.client.is_up());
    assert_eq!(line.client.last_error(), Some(&Error::NoServer));
    assert_eq!(line.wait_for(MessageType::SOLICIT), 200);
    assert_eq!(named_leases(line.last_request()), [net(PREFIX)]);
    assert_eq!(line.known().stale_prefixes(), [net(PREFIX)]);
    assert!(!line.client.is_up());
    line.wait(7_200);
    assert!(line.known().stale_prefixes().is_empty());
}

#[test]
fn client_chooses_timers_that_are_zero_or_outlast_the_lease() {
    for time_s in [0, 400, u32::MAX] {
        let mut line = Line::new(settings(), None);
        line.grant(&[IdentityAssociation {
            t1_s: time_s,
            t2_s: time_s,
            ..delegation(PREFIX)
        }]);
        assert_eq!(line.wait_for(MessageType::RENEW), 150);
        assert_eq!(line.wait_for(MessageType::REBIND), 90);
    }
}

#[test]
fn new_prefix_replaces_one_that_is_withdrawn_deprecated_or_omitted() {
    for old in [&[(PREFIX, 0, 0)][..], &[(PREFIX, 0, 400)], &[]] {
        let mut line = Line::bound();
        line.wait_for(MessageType::RENEW);
        line.answer(&[prefixes(&[(OTHER_PREFIX, 300, 400), (PREFIX, 300, 400)])]);
        assert_eq!(line.known().prefix(), Some(net(PREFIX)));
        line.wait_for(MessageType::RENEW);
        line.answer(&[prefixes(&[old, &[(OTHER_PREFIX, 300, 400)]].concat())]);
        assert_eq!(line.known().prefix(), Some(net(OTHER_PREFIX)));
        assert_eq!(line.known().stale_prefixes(), [net(PREFIX)]);
    }
}

#[test]
fn withdrawn_or_off_link_prefix_ends_at_once() {
    for association in [
        prefixes(&[(PREFIX, 0, 0)]),
        refusal(IaKind::Prefix, Status::NOT_ON_LINK),
    ] {
        let mut line = Line::bound();
        line.wait_for(MessageType::RENEW);
        line.answer(&[association]);
        assert_eq!(
            (line.known().prefix(), line.client.state()),
            (None, State::Soliciting)
        );
    }
}

#[test]
fn no_binding_causes_a_request_for_the_prefix_in_use() {
    let mut line = Line::bound();
    line.wait_for(MessageType::RENEW);
    line.answer(&[refusal(IaKind::Prefix, Status::NO_BINDING)]);
    assert_eq!(line.last_request().kind, MessageType::REQUEST);
    assert_eq!(named_leases(line.last_request()), [net(PREFIX)]);
    assert!(line.client.is_up());
}

#[test]
fn server_failure_keeps_the_lease_and_is_reported_as_plain_text() {
    let mut line = Line::bound();
    line.wait_for(MessageType::RENEW);
    line.answer_with(&[], |it| {
        it.status = Status {
            code: 1,
            text: b"try\x1b\n later".to_vec(),
        }
    });
    assert_eq!(line.wait_for(MessageType::RENEW), 10);
    assert!(
        line.client
            .last_error()
            .unwrap()
            .to_string()
            .ends_with(r#"status 1 "try later""#)
    );
    assert!(line.client.is_up());
}

#[test]
fn valid_sol_max_rt_applies_even_from_a_refusal() {
    for (option_s, expected) in [(60, 54..=66), (59, 108..=132), (3_600, 3_240..=3_960)] {
        let mut line = Line::new(settings(), None);
        line.wait_for(MessageType::SOLICIT);
        line.answer_with(&[refusal(IaKind::Prefix, Status::NO_PREFIX_AVAIL)], |it| {
            it.sol_max_rt_s = Some(option_s);
        });
        assert_eq!(line.client.last_error(), Some(&Error::NoPrefix));
        line.wait(10_000);
        line.wait_for_request();
        assert!(expected.contains(&line.wait_for_request()));
        line.advertise(0, 1_800, &[]);
        assert!(
            line.wait_for_request() <= 1,
            "a new router ends the back-off"
        );
    }
}

#[test]
fn refused_requests_back_off() {
    let mut line = Line::new(settings(), None);
    let mut pause_s = 0;
    for _ in 0..10 {
        pause_s = line.wait_for(MessageType::SOLICIT);
        line.answer_with(&[delegation(PREFIX)], |it| it.preference = 255);
        line.answer(&[refusal(IaKind::Prefix, Status::NO_PREFIX_AVAIL)]);
    }
    assert!(pause_s > 100);
    line.handle(Event::LinkUp);
    assert!(line.wait_for_request() <= 1);
}

#[test]
fn unusable_offers_are_not_requested() {
    for (association, reason) in [
        (delegation("2000::/3"), "must be a /32 to /64"),
        (delegation("2001:db8:100::/80"), "must be a /32 to /64"),
        (delegation("ff02::/56"), "not routable"),
        (delegation("2001:db8:1::/48"), "overlaps 2001:db8:1::/64"),
        (prefixes(&[(PREFIX, 401, 400)]), "no prefix"),
        (
            IdentityAssociation {
                t1_s: 201,
                ..delegation(PREFIX)
            },
            "no prefix",
        ),
    ] {
        let mut line = Line::new(settings(), None);
        line.wait_for(MessageType::SOLICIT);
        line.answer(&[association]);
        line.wait_for_request();
        assert_eq!(line.last_request().kind, MessageType::SOLICIT);
        assert!(
            line.client
                .last_error()
                .unwrap()
                .to_string()
                .contains(reason),
            "{reason}"
        );
    }
}

#[test]
fn m_flag_adds_an_address_but_the_prefix_does_not_need_one() {
    let mut line = Line::bound();
    line.advertise(MANAGED, 9_000, &[]);
    assert_eq!(line.last_request().associations.len(), 2);
    line.answer(&[
        refusal(IaKind::Address, Status::NO_ADDRS_AVAIL),
        delegation(PREFIX),
    ]);
    assert_eq!(
        (line.client.state(), line.client.last_error()),
        (State::Bound, None)
    );
    assert_eq!(line.wait_for_request(), 100);
    line.answer(&[address_lease(), delegation(PREFIX)]);
    assert_eq!(line.known().addresses()[0], net("2001:db8:2::1000/128"));
}

#[test]
fn o_flag_causes_information_requests() {
    let mut line = Line::without_delegation();
    line.advertise(0x40, 9_000, &[slaac_option(LINK)]);
    line.wait_for(MessageType::INFORMATION_REQUEST);
    assert!(line.last_request().associations.is_empty());
    for (refresh_time_s, expected_s) in [(Some(1), 600), (None, 86_400)] {
        line.answer_with(&[], |it| it.refresh_time_s = refresh_time_s);
        assert_eq!(line.known().resolvers(), [RESOLVER]);
        assert_eq!(line.wait_for(MessageType::INFORMATION_REQUEST), expected_s);
    }
}

#[test]
fn replies_to_other_requests_are_dropped() {
    let (mut line, other) = (Line::bound(), [delegation(OTHER_PREFIX)]);
    line.answer(&other);
    line.wait_for(MessageType::RENEW);
    line.answer_with(&other, |it| it.transaction_id[0] ^= 1);
    line.answer_with(&other, |it| it.client_id.push(1));
    line.answer_with(&other, |it| it.server_id.push(1));
    line.answer_with(&other, |it| it.kind = MessageType::ADVERTISE);
    assert_eq!(
        std::mem::take(&mut line.drops),
        [DropReason::Ipv6ClientUnexpected; 5]
    );
    line.wait_for(MessageType::REBIND);
    line.answer_with(&other, |it| it.server_id.clear());
    line.send_dhcp(&[7, 0, 0, 0, 0, 25, 0, 12]);
    assert_eq!(line.drops, [DropReason::Ipv6ClientMalformed; 2]);
    assert_eq!(line.known().prefix(), Some(net(PREFIX)));
}

#[test]
fn close_releases_the_prefix() {
    let mut line = Line::bound();
    line.handle(Event::Close);
    assert_eq!(line.last_request().kind, MessageType::RELEASE);
    assert_eq!(named_leases(line.last_request()), [net(PREFIX)]);
    assert_eq!(line.stored.last().unwrap().stale_prefixes(), [net(PREFIX)]);
    assert_eq!(line.client.next_deadline(), None);
}
