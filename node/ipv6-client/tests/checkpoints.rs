//! A client that continues from a checkpoint, as after a takeover or restart.

use std::time::Duration;

use ipv6_client::{Checkpoint, Event, Settings, State};
use wire::dhcpv6::MessageType;

use crate::messages::{
    LINK, MANAGED, OTHER_PREFIX, PREFIX, RESOLVER, address_lease, delegation, mtu_option,
    named_leases, net, resolver_option, slaac_option,
};
use crate::provider::{Line, ROUTER, settings};

#[test]
fn new_client_uses_the_checkpoint_at_once_and_verifies_it() {
    let stored = Line::bound().known();
    let mut line = Line::new(settings(), Some(stored.clone()));
    assert_eq!(line.stored, [stored]);
    assert_eq!(
        (line.last_request().kind, line.solicitations.len()),
        (MessageType::REBIND, 1)
    );
    line.answer(&[delegation(PREFIX)]);
    assert_eq!(line.client.state(), State::Bound);
}

#[test]
fn ignored_rebind_leads_to_a_solicit_while_the_prefix_stays_in_use() {
    let mut line = Line::bound();
    for _ in 0..11 {
        line.handle(Event::LinkUp);
        line.wait(1);
    }
    assert_eq!(line.last_request().kind, MessageType::SOLICIT);
    assert_eq!(named_leases(line.last_request()), [net(PREFIX)]);
    assert!(line.client.is_up() && line.requests.len() < 9);
}

#[test]
fn expired_checkpoint_lasts_ten_seconds_and_its_prefix_is_requested() {
    let fresh = Line::bound().known();
    let mut line = Line::new(settings(), Some(fresh.clone().aged(Duration::MAX)));
    line.wait(9);
    assert!(line.client.is_up());
    assert_eq!(
        (line.known().addresses(), line.solicitations.len()),
        (fresh.addresses(), 3)
    );
    line.wait(1);
    assert_eq!((line.known().prefix(), line.known().router()), (None, None));
    line.wait_for(MessageType::SOLICIT);
    assert_eq!(named_leases(line.last_request()), [net(PREFIX)]);
}

#[test]
fn settings_that_exclude_the_prefix_make_it_stale() {
    for changed in [
        Settings {
            iaid: 2,
            ..settings()
        },
        Settings {
            duid: vec![0, 4, 8],
            ..settings()
        },
        Settings {
            requests_prefix: false,
            ..settings()
        },
        Settings {
            other_subnets: vec![net("2001:db8:100:1::/64")],
            ..settings()
        },
    ] {
        let line = Line::new(changed, Some(Line::bound().known()));
        assert_eq!(line.stored[0].stale_prefixes(), [net(PREFIX)]);
        assert_eq!(line.stored[0].router(), Some(ROUTER));
    }
}

#[test]
fn checkpoint_encoding_never_changes() {
    let mut line = Line::new(
        Settings {
            ppp_peer: Some(ROUTER),
            ..settings()
        },
        Some(Line::bound().known()),
    );
    line.advertise(
        MANAGED,
        1_800,
        &[
            slaac_option(LINK),
            mtu_option(1_480),
            resolver_option(RESOLVER, 600),
        ],
    );
    line.answer(&[address_lease(), delegation(OTHER_PREFIX)]);
    let pinned = include_str!("checkpoint.hex").split_whitespace();
    let pinned: Vec<_> = pinned
        .map(|it| u8::from_str_radix(it, 16).unwrap())
        .collect();
    let encoded = postcard::to_vec(&line.known()).unwrap();
    assert_eq!(encoded, pinned, "{encoded:02x?}");
    assert_eq!(
        postcard::from_bytes::<Checkpoint>(&pinned).unwrap(),
        line.known()
    );
}
