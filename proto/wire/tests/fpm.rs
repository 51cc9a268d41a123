//! Tests of FPM frames in zebra's layout, and of malformed ones.

#![cfg(target_endian = "little")]
#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

use std::net::IpAddr;

use ipnet::IpNet;
use proptest::prelude::*;
use wire::fpm::{Hop, Malformed, Message, NextHopObject, Protocol, Via, read, write};

const NEXT_HOP: &str = "01010034 30000000 68000105 00000000 00000000 02000b00 00000000 08000100 0b000000 08000600 c0000202 08000500 03000000";
const GROUP: &str = "01010038 34000000 68000105 00000000 00000000 00000b00 00000000 08000100 0c000000 14000200 0b000000 00000000 0d000000 02000000";
const BLACKHOLE: &str = "01010030 2c000000 18000105 00000000 00000000 02180000 fec40006 00000000 08000100 cb007100 08000600 14000000";
const DELETED_NEXT_HOP: &str =
    "01010024 20000000 69000104 00000000 00000000 00000000 00000000 08000100 0c000000";
const UPDATE: &str = "01010064 2c000000 19000104 00000000 00000000 02180000 feba0000 00000000 08000100 c6336400 08000600 14000000 34000000 18000105 00000000 00000000 02180000 feba0001 00000000 08000100 c6336400 08000600 14000000 08001e00 0c000000";
const LEGACY_MODULE_ROUTE: &str = "01010054 50000000 18000104 00000000 00000000 02180000 000b0001 00000000 08000100 c6336400 08000600 00000000 24000900 10000000 03000000 08000500 c0000202 10000004 04000000 08000500 c0000203";

#[test]
fn next_hop_objects_groups_and_deletions_are_decoded() {
    let object = |id, object| Ok(vec![Message::Object(id, object)]);
    assert_eq!(
        decode_hex_frame(NEXT_HOP),
        object(11, Some(NextHopObject::Hop(hop(3, 2, 1))))
    );
    let group = NextHopObject::Group(vec![(11, 1), (13, 3)]);
    assert_eq!(decode_hex_frame(GROUP), object(12, Some(group)));
    assert_eq!(decode_hex_frame(DELETED_NEXT_HOP), object(12, None));
}

#[test]
fn withdrawal_and_add_in_one_fpm_frame_yield_only_the_route() {
    assert_eq!(
        decode_hex_frame(UPDATE),
        route("198.51.100.0/24", 186, Via::Object(12))
    );
}

#[test]
fn a_blackhole_needs_no_next_hop() {
    assert_eq!(
        decode_hex_frame(BLACKHOLE),
        route("203.0.113.0/24", 196, Via::Blackhole)
    );
}

#[test]
fn legacy_fpm_route_with_inline_next_hops_and_table_zero_is_decoded() {
    let hops = Via::Hops(vec![hop(3, 2, 1), hop(4, 3, 5)]);
    assert_eq!(
        decode_hex_frame(LEGACY_MODULE_ROUTE),
        route("198.51.100.0/24", 11, hops)
    );
}

#[test]
fn other_tables_families_and_message_types_are_skipped() {
    for (ours, other) in [
        ("fec40006", "0ac40006"),
        ("02180000", "1c140000"),
        ("02180000", "02181000"),
        ("18000105", "1c000105"),
    ] {
        assert_eq!(
            decode_hex_frame(&BLACKHOLE.replace(ours, other)),
            Ok(vec![]),
            "{other}"
        );
    }
}

#[test]
fn malformed_fpm_frame_yields_no_messages() {
    for (right, wrong, why) in [
        ("01010064", "02010064", Malformed::Version(2)),
        ("01010064", "01020064", Malformed::Encoding(2)),
        ("01010064", "01010003", Malformed::Length("a frame")),
        ("34000000", "38000000", Malformed::Length("a message")),
        ("34000000", "00000000", Malformed::Length("a message")),
        ("08001e00", "00001e00", Malformed::Length("an attribute")),
        ("08001e00", "06001e00", Malformed::Length("a number")),
        (
            "02180000 feba0001",
            "02210000 feba0001",
            Malformed::Field("a route's prefix"),
        ),
        (
            "02180000 feba0001",
            "0a180000 feba0001",
            Malformed::Field("a route's prefix"),
        ),
    ] {
        let mut messages = Vec::new();
        let outcome = read(&bytes(&UPDATE.replace(right, wrong)), &mut messages);
        assert_eq!((outcome, messages), (Err(why), vec![]), "{wrong}");
    }
}

proptest! {
    #[test]
    fn fpm_frame_round_trips_only_when_complete(message in message()) {
        let (mut frame, mut messages) = (Vec::new(), Vec::new());
        write(&mut frame, &message);
        for part in (0..frame.len()).filter_map(|length| frame.get(..length)) {
            prop_assert_eq!(read(part, &mut messages), Ok(None));
        }
        prop_assert_eq!(read(&frame, &mut messages), Ok(Some(frame.len())));
        prop_assert_eq!(messages, [message]);
    }
}

fn message() -> impl Strategy<Value = Message> {
    let prefix = || {
        (any::<IpAddr>(), 0..=32_u8).prop_map(|(ip, bits)| IpNet::new(ip, bits).unwrap().trunc())
    };
    let hop = |most: u16| {
        (any::<u32>(), any::<Option<IpAddr>>(), 1..=most).prop_map(|(device, gateway, weight)| {
            Hop {
                device,
                gateway,
                weight,
            }
        })
    };
    let via = prop_oneof![
        Just(Via::Blackhole),
        any::<u32>().prop_map(Via::Object),
        prop::collection::vec(hop(256), 0..5).prop_map(Via::Hops),
    ];
    let object = prop_oneof![
        Just(NextHopObject::Blackhole),
        hop(1).prop_map(NextHopObject::Hop),
        prop::collection::vec((any::<u32>(), 1..=u16::MAX), 0..5).prop_map(NextHopObject::Group),
    ];
    prop_oneof![
        prefix().prop_map(Message::Withdrawal),
        (any::<u32>(), prop::option::of(object)).prop_map(|(id, it)| Message::Object(id, it)),
        (prefix(), any::<u8>(), via).prop_map(|(prefix, protocol, via)| Message::Route {
            prefix,
            protocol: Protocol(protocol),
            via
        }),
    ]
}

fn hop(device: u32, host: u8, weight: u16) -> Hop {
    Hop {
        device,
        gateway: Some([192, 0, 2, host].into()),
        weight,
    }
}

#[expect(clippy::unnecessary_wraps, reason = "it is compared with what is read")]
fn route(prefix: &str, protocol: u8, via: Via) -> Result<Vec<Message>, Malformed> {
    Ok(vec![Message::Route {
        prefix: prefix.parse().unwrap(),
        protocol: Protocol(protocol),
        via,
    }])
}

fn decode_hex_frame(text: &str) -> Result<Vec<Message>, Malformed> {
    let (frame, mut messages) = (bytes(text), Vec::new());
    assert_eq!(read(&frame, &mut messages)?, Some(frame.len()));
    Ok(messages)
}

fn bytes(text: &str) -> Vec<u8> {
    let words = text
        .split(' ')
        .map(|word| u32::from_str_radix(word, 16).unwrap());
    words.flat_map(u32::to_be_bytes).collect()
}
