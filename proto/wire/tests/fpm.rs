//! Tests of FPM frames in zebra's layout, and of malformed ones.

#![cfg(target_endian = "little")]
#![expect(clippy::unwrap_used, reason = "tests may panic on failure")]

use std::net::IpAddr;

use ipnet::IpNet;
use proptest::prelude::*;
use wire::fpm::{FpmError, Hop, Message, NextHopObject, RouteNextHops, RouteProtocol, read, write};

const NEXT_HOP_FRAME: &str = "01010034 30000000 68000105 00000000 00000000 02000b00 00000000 08000100 0b000000 08000600 c0000202 08000500 03000000";
const NEXT_HOP_GROUP_FRAME: &str = "01010038 34000000 68000105 00000000 00000000 00000b00 00000000 08000100 0c000000 14000200 0b000000 00000000 0d000000 02000000";
const BLACKHOLE_FRAME: &str = "01010030 2c000000 18000105 00000000 00000000 02180000 fec40006 00000000 08000100 cb007100 08000600 14000000";
const DELETE_NEXT_HOP_FRAME: &str =
    "01010024 20000000 69000104 00000000 00000000 00000000 00000000 08000100 0c000000";
const ROUTE_DELETE_AND_ADD_FRAME: &str = "01010064 2c000000 19000104 00000000 00000000 02180000 feba0000 00000000 08000100 c6336400 08000600 14000000 34000000 18000105 00000000 00000000 02180000 feba0001 00000000 08000100 c6336400 08000600 14000000 08001e00 0c000000";
const LEGACY_FPM_ROUTE_FRAME: &str = "01010054 50000000 18000104 00000000 00000000 02180000 000b0001 00000000 08000100 c6336400 08000600 00000000 24000900 10000000 03000000 08000500 c0000202 10000004 04000000 08000500 c0000203";

#[test]
fn next_hop_objects_groups_and_deletions_are_decoded() {
    let object = |id, object| Ok(vec![Message::NextHopUpdate(id, object)]);
    assert_eq!(
        decode_hex_frame(NEXT_HOP_FRAME),
        object(11, Some(NextHopObject::Hop(hop_via(3, 2, 1))))
    );
    let group = NextHopObject::Group(vec![(11, 1), (13, 3)]);
    assert_eq!(
        decode_hex_frame(NEXT_HOP_GROUP_FRAME),
        object(12, Some(group))
    );
    assert_eq!(decode_hex_frame(DELETE_NEXT_HOP_FRAME), object(12, None));
}

#[test]
fn withdrawal_and_add_in_one_fpm_frame_yield_only_the_route() {
    assert_eq!(
        decode_hex_frame(ROUTE_DELETE_AND_ADD_FRAME),
        expected_route("198.51.100.0/24", 186, RouteNextHops::Object(12))
    );
}

#[test]
fn blackhole_route_is_decoded_without_a_next_hop() {
    assert_eq!(
        decode_hex_frame(BLACKHOLE_FRAME),
        expected_route("203.0.113.0/24", 196, RouteNextHops::Blackhole)
    );
}

#[test]
fn legacy_fpm_route_with_inline_next_hops_and_table_zero_is_decoded() {
    let hops = RouteNextHops::Hops(vec![hop_via(3, 2, 1), hop_via(4, 3, 5)]);
    assert_eq!(
        decode_hex_frame(LEGACY_FPM_ROUTE_FRAME),
        expected_route("198.51.100.0/24", 11, hops)
    );
}

#[test]
fn fpm_reader_skips_other_tables_families_and_message_types() {
    for (ours, other) in [
        ("fec40006", "0ac40006"),
        ("02180000", "1c140000"),
        ("02180000", "02181000"),
        ("18000105", "1c000105"),
    ] {
        assert_eq!(
            decode_hex_frame(&BLACKHOLE_FRAME.replace(ours, other)),
            Ok(vec![]),
            "{other}"
        );
    }
}

#[test]
fn malformed_fpm_frame_yields_no_messages() {
    for (right, wrong, why) in [
        ("01010064", "02010064", FpmError::Version(2)),
        ("01010064", "01020064", FpmError::Encoding(2)),
        ("01010064", "01010003", FpmError::Length("a frame")),
        ("34000000", "38000000", FpmError::Length("a message")),
        ("34000000", "00000000", FpmError::Length("a message")),
        ("08001e00", "00001e00", FpmError::Length("an attribute")),
        ("08001e00", "06001e00", FpmError::Length("a number")),
        (
            "02180000 feba0001",
            "02210000 feba0001",
            FpmError::Field("a route's prefix"),
        ),
        (
            "02180000 feba0001",
            "0a180000 feba0001",
            FpmError::Field("a route's prefix"),
        ),
    ] {
        let mut messages = Vec::new();
        let outcome = read(
            &hex_to_bytes(&ROUTE_DELETE_AND_ADD_FRAME.replace(right, wrong)),
            &mut messages,
        );
        assert_eq!((outcome, messages), (Err(why), vec![]), "{wrong}");
    }
}

proptest! {
    #[test]
    fn fpm_frame_round_trips_only_when_complete(message in any_message()) {
        let (mut frame, mut messages) = (Vec::new(), Vec::new());
        write(&mut frame, &message);
        for part in (0..frame.len()).filter_map(|length| frame.get(..length)) {
            prop_assert_eq!(read(part, &mut messages), Ok(None));
        }
        prop_assert_eq!(read(&frame, &mut messages), Ok(Some(frame.len())));
        prop_assert_eq!(messages, [message]);
    }
}

fn any_message() -> impl Strategy<Value = Message> {
    let prefix = || {
        (any::<IpAddr>(), 0..=32_u8).prop_map(|(ip, bits)| IpNet::new(ip, bits).unwrap().trunc())
    };
    let hop = |most: u16| {
        (any::<u32>(), any::<Option<IpAddr>>(), 1..=most).prop_map(|(ifindex, gateway, weight)| {
            Hop {
                ifindex,
                gateway,
                weight,
            }
        })
    };
    let via = prop_oneof![
        Just(RouteNextHops::Blackhole),
        any::<u32>().prop_map(RouteNextHops::Object),
        prop::collection::vec(hop(256), 0..5).prop_map(RouteNextHops::Hops),
    ];
    let object = prop_oneof![
        Just(NextHopObject::Blackhole),
        hop(1).prop_map(NextHopObject::Hop),
        prop::collection::vec((any::<u32>(), 1..=u16::MAX), 0..5).prop_map(NextHopObject::Group),
    ];
    prop_oneof![
        prefix().prop_map(Message::Withdrawal),
        (any::<u32>(), prop::option::of(object))
            .prop_map(|(id, it)| Message::NextHopUpdate(id, it)),
        (prefix(), any::<u8>(), via).prop_map(|(prefix, protocol, via)| Message::Route {
            prefix,
            protocol: RouteProtocol(protocol),
            via
        }),
    ]
}

fn hop_via(ifindex: u32, host: u8, weight: u16) -> Hop {
    Hop {
        ifindex,
        gateway: Some([192, 0, 2, host].into()),
        weight,
    }
}

#[expect(clippy::unnecessary_wraps, reason = "it is compared with what is read")]
fn expected_route(
    prefix: &str,
    protocol: u8,
    via: RouteNextHops,
) -> Result<Vec<Message>, FpmError> {
    Ok(vec![Message::Route {
        prefix: prefix.parse().unwrap(),
        protocol: RouteProtocol(protocol),
        via,
    }])
}

fn decode_hex_frame(text: &str) -> Result<Vec<Message>, FpmError> {
    let (frame, mut messages) = (hex_to_bytes(text), Vec::new());
    assert_eq!(read(&frame, &mut messages)?, Some(frame.len()));
    Ok(messages)
}

fn hex_to_bytes(text: &str) -> Vec<u8> {
    let words = text
        .split(' ')
        .map(|word| u32::from_str_radix(word, 16).unwrap());
    words.flat_map(u32::to_be_bytes).collect()
}
