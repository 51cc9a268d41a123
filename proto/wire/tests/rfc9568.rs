//! Tests of the VRRP packet format (RFC 9568 §5.2) and of the receive checks and their order (§7.1).

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails loudly"
)]

use std::net::{Ipv4Addr, Ipv6Addr};

use proptest::collection::vec;
use proptest::prelude::*;
use types::{MacAddr, Vrid};
use wire::packet::{Payload, parse};
use wire::vrrp::{
    Advertisement, ChecksumForm, Header, IpHeaderFields, ReceiveError, parse_v2, parse_v4, parse_v6,
};
use wire::{Frame, build};

/// The IP header fields of the example VRRP advertisements. Nothing is sent to these addresses.
const IP_HEADER: IpHeaderFields<Ipv4Addr> = IpHeaderFields {
    src: Ipv4Addr::new(10, 0, 0, 2),
    dst: Ipv4Addr::new(224, 0, 0, 18),
    ttl: 255,
};
const RFC_ADVERT: [u8; 12] = [0x31, 10, 200, 1, 0, 0x64, 0xfc, 0x8e, 10, 0, 0, 1];
const ADVERT_WITH_PSEUDO_HEADER_CHECKSUM: [u8; 12] =
    [0x31, 10, 200, 1, 0, 0x64, 0x11, 0xfe, 10, 0, 0, 1];

fn example_header() -> Header {
    Header {
        vrid: Vrid::new(10).unwrap(),
        priority: 200,
        max_advertise_interval_cs: 100,
    }
}

fn parse_with_ttl(ttl: u8, message: &[u8]) -> Result<Advertisement<Ipv4Addr>, ReceiveError> {
    parse_v4(IpHeaderFields { ttl, ..IP_HEADER }, message, |vrid| {
        vrid.get() == 10
    })
}

/// An example IPv6 VRRP advertisement: VRID 10, priority 200, from `fe80::2` for `fe80::1` and `2001:db8::1`.
fn v6_example() -> (IpHeaderFields<Ipv6Addr>, Vec<u8>) {
    let carrier = IpHeaderFields {
        src: "fe80::2".parse().unwrap(),
        dst: "ff02::12".parse().unwrap(),
        ttl: 255,
    };
    let mut message = vec![0x31, 10, 200, 2, 0, 0x64, 0xdc, 0x22];
    for address in ["fe80::1", "2001:db8::1"] {
        message.extend(address.parse::<Ipv6Addr>().unwrap().octets());
    }
    (carrier, message)
}

/// Returns the VRRP `message` with a checksum that omits the pseudo-header (RFC 9568 §5.2.8).
fn with_checksum(mut message: Vec<u8>) -> Vec<u8> {
    message[6..8].fill(0);
    let sum = crate::naive::checksum(&message).to_be_bytes();
    message[6..8].copy_from_slice(&sum);
    message
}

#[test]
fn ipv4_checksum_is_accepted_with_or_without_the_pseudo_header() {
    for (message, form) in [
        (RFC_ADVERT, ChecksumForm::Message),
        (
            ADVERT_WITH_PSEUDO_HEADER_CHECKSUM,
            ChecksumForm::PseudoHeader,
        ),
    ] {
        let advertisement = parse_with_ttl(255, &message).unwrap();
        assert_eq!(advertisement.header, example_header());
        assert_eq!(advertisement.addresses, [Ipv4Addr::new(10, 0, 0, 1)]);
        assert_eq!(advertisement.checksum_form, form);
    }
}

/// Parses an advertisement captured from keepalived: VRID 51, priority 100, 500 ms interval, for 192.0.2.100 from
/// 192.0.2.1.
#[test]
fn keepalived_advertisement_is_parsed() {
    let message = [0x31, 0x33, 100, 1, 0, 50, 0x05, 0xa4, 192, 0, 2, 100];
    let carrier = IpHeaderFields {
        src: Ipv4Addr::new(192, 0, 2, 1),
        ..IP_HEADER
    };
    let advertisement = parse_v4(carrier, &message, |_| true).unwrap();
    assert_eq!(advertisement.header.max_advertise_interval_cs, 50);
    assert_eq!(advertisement.checksum_form, ChecksumForm::PseudoHeader);
}

#[test]
fn ipv6_example_advertisement_is_parsed() {
    let (carrier, message) = v6_example();
    let advertisement = parse_v6(carrier, &message, |_| true).unwrap();
    assert_eq!(advertisement.header, example_header());
    let expected: [Ipv6Addr; 2] = ["fe80::1".parse().unwrap(), "2001:db8::1".parse().unwrap()];
    assert_eq!(advertisement.addresses, expected);
}

#[test]
fn vrrp_version_2_is_recognised_but_rejected() {
    let message = [
        0x21, 10, 200, 1, 0, 1, 0x0c, 0xf2, 10, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0,
    ];
    assert_eq!(parse_with_ttl(255, &message), Err(ReceiveError::Version(2)));
    let seen = parse_v2(&message).unwrap();
    assert_eq!(
        (seen.vrid.get(), seen.priority, seen.interval_s),
        (10, 200, 1)
    );
    assert_eq!(parse_v2(&message[..19]), None);
    assert_eq!(parse_v2(&RFC_ADVERT), None);
    let mut damaged = message;
    damaged[2] = 199;
    assert_eq!(parse_v2(&damaged), None);
}

/// Starts from a message with every fault and fixes one at a time; each time, the next check must fail.
#[test]
fn vrrp_receive_checks_run_in_the_order_of_the_rfc() {
    let mut message = vec![0x52, 0, 200, 0, 0xf0, 0, 0xde, 0xad];
    assert_eq!(parse_with_ttl(254, &message), Err(ReceiveError::Ttl(254)));
    assert_eq!(parse_with_ttl(255, &message), Err(ReceiveError::Version(5)));
    message[0] = 0x32;
    assert_eq!(parse_with_ttl(255, &message), Err(ReceiveError::Type(2)));
    message[0] = 0x31;
    let incomplete = ReceiveError::Incomplete {
        expected: 8,
        found: 7,
    };
    assert_eq!(parse_with_ttl(255, &message[..7]), Err(incomplete));
    message[3] = 1;
    let incomplete = ReceiveError::Incomplete {
        expected: 12,
        found: 8,
    };
    assert_eq!(parse_with_ttl(255, &message), Err(incomplete));
    message[3] = 0;
    assert_eq!(parse_with_ttl(255, &message), Err(ReceiveError::Checksum));
    let mut message = with_checksum(message);
    assert_eq!(parse_with_ttl(255, &message), Err(ReceiveError::Vrid(0)));
    message[1] = 11;
    let mut message = with_checksum(message);
    assert_eq!(parse_with_ttl(255, &message), Err(ReceiveError::Vrid(11)));
    message[1] = 10;
    let mut message = with_checksum(message);
    assert_eq!(parse_with_ttl(255, &message), Err(ReceiveError::NoAddress));
    message[3] = 1;
    message.extend([192, 0, 2, 1]);
    let mut message = with_checksum(message);
    // The four reserved bits above the interval do not count.
    assert_eq!(parse_with_ttl(255, &message), Err(ReceiveError::NoInterval));
    message[5] = 1;
    let message = with_checksum(message);
    assert_eq!(
        parse_with_ttl(255, &message)
            .unwrap()
            .header
            .max_advertise_interval_cs,
        1
    );
}

#[test]
fn ipv6_advertisement_must_list_a_link_local_address_first() {
    let (carrier, _) = v6_example();
    let global: Ipv6Addr = "2001:db8::1".parse().unwrap();
    let mut frame = Vec::new();
    build::vrrp_advertisement_v6(&mut frame, carrier.src, example_header(), &[global]).unwrap();
    let refused = parse_v6(carrier, &frame[54..], |_| true);
    assert_eq!(refused, Err(ReceiveError::NotLinkLocal(global)));
}

/// Checks the source, destination and TTL that RFC 9568 §5.1 requires.
#[test]
fn advertisement_frame_has_the_virtual_mac_and_required_ip_fields() {
    let mut frame = Vec::new();
    let addresses = [Ipv4Addr::new(10, 0, 0, 1)];
    let form = ChecksumForm::default();
    build::vrrp_advertisement_v4(
        &mut frame,
        IP_HEADER.src,
        example_header(),
        &addresses,
        form,
    )
    .unwrap();
    let ethernet = [1, 0, 0x5e, 0, 0, 0x12, 0, 0, 0x5e, 0, 1, 10, 8, 0];
    let ip = crate::naive::ip_packet(
        IP_HEADER.src.into(),
        IP_HEADER.dst.into(),
        112,
        255,
        0,
        &RFC_ADVERT,
    );
    assert_eq!(frame[..14], ethernet);
    assert_eq!(frame[14..16], [0x45, 0xc0]);
    assert_eq!(frame[22..24], [255, 112]);
    assert_eq!(frame[26..34], ip[12..20]);
    assert_eq!(crate::naive::checksum(&frame[14..34]), 0);
    assert_eq!(frame[34..], RFC_ADVERT);
    let form = ChecksumForm::PseudoHeader;
    build::vrrp_advertisement_v4(
        &mut frame,
        IP_HEADER.src,
        example_header(),
        &addresses,
        form,
    )
    .unwrap();
    assert_eq!(frame[34..], ADVERT_WITH_PSEUDO_HEADER_CHECKSUM);

    let (carrier, message) = v6_example();
    let addresses = ["fe80::1".parse().unwrap(), "2001:db8::1".parse().unwrap()];
    build::vrrp_advertisement_v6(&mut frame, carrier.src, example_header(), &addresses).unwrap();
    let ethernet = [0x33, 0x33, 0, 0, 0, 0x12, 0, 0, 0x5e, 0, 2, 10, 0x86, 0xdd];
    let ip = crate::naive::ip_packet(
        carrier.src.into(),
        carrier.dst.into(),
        112,
        255,
        0,
        &message,
    );
    assert_eq!(frame[..14], ethernet);
    // Traffic class 0xc0 straddles the first two bytes.
    assert_eq!(frame[14..18], [0x6c, 0, 0, 0]);
    assert_eq!(frame[18..], ip[4..]);
}

#[test]
fn advertisement_with_more_than_255_addresses_is_rejected() {
    let mut frame = vec![1];
    let addresses = vec![Ipv4Addr::new(10, 0, 0, 1); 256];
    let form = ChecksumForm::Message;
    let refused = build::vrrp_advertisement_v4(
        &mut frame,
        IP_HEADER.src,
        example_header(),
        &addresses,
        form,
    );
    assert_eq!(refused, Err(build::TooManyAddresses(256)));
    assert!(frame.is_empty());
}

proptest! {
    #[test]
    fn ipv4_advertisement_round_trips(
        vrid in 1_u8.., priority: u8, interval in 1_u16..=4095, src: [u8; 4],
        addresses in vec(any::<[u8; 4]>(), 1..=255), pseudo: bool, padding in 0_usize..8,
    ) {
        let vrid = Vrid::new(vrid).unwrap();
        let header = Header { vrid, priority, max_advertise_interval_cs: interval };
        let addresses: Vec<_> = addresses.into_iter().map(Ipv4Addr::from).collect();
        let form = if pseudo { ChecksumForm::PseudoHeader } else { ChecksumForm::Message };
        let mut frame = Vec::new();
        build::vrrp_advertisement_v4(&mut frame, src.into(), header, &addresses, form).unwrap();
        let end = frame.len();
        frame.resize(end + padding, 0);
        let Ok(Frame::Ip(packet)) = parse(&frame) else {
            panic!("not an IP packet");
        };
        prop_assert_eq!(packet.payload, Payload::Vrrp);
        prop_assert_eq!(packet.src_mac, MacAddr::vrrp_v4(vrid));
        let carrier = IpHeaderFields { src: src.into(), ttl: packet.ttl, ..IP_HEADER };
        let received = parse_v4(carrier, packet.l4(&frame), |ours| ours == vrid).unwrap();
        prop_assert_eq!((received.header, &received.addresses), (header, &addresses));
        // If the pseudo-header sums to zero, both checksum forms are equal.
        prop_assert!(received.checksum_form == form || pseudo);
    }

    #[test]
    fn corrupt_byte_fails_the_advertisement_checksum(at in 0_usize..12, flip in 1_u8..) {
        let mut message = RFC_ADVERT;
        message[at] ^= flip;
        let received = parse_with_ttl(255, &message);
        // A corrupt message may happen to have a valid checksum of the pseudo-header form.
        prop_assert!(received.is_err() || received.unwrap().checksum_form != ChecksumForm::Message);
    }
}
