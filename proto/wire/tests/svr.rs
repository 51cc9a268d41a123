//! Tests of SVR metadata: byte-exact examples, decoder rules, and the encoder against a naive reader.

#![expect(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "tests may panic on failure"
)]

use std::net::IpAddr;

use proptest::option;
use proptest::prelude::*;
use types::{Endpoint, FlowKey, Protocol};
use wire::svr::{
    Attributes, ControlType, EMPTY_METADATA, Header, HealthCheck, MetadataBlock, MetadataError,
    MetadataKey, SignatureTimeWindow, WaypointPair, write,
};

const NOW_UNIX_MS: u64 = 1_760_000_000_000;
const DNS_QUERY_HEX: &str = "beef0100000100000000000003777777076578616d706c6503636f6d0000010001";
const FORWARD_METADATA_HEX: &str = "4c48dbc6ddf6670c 1014 0054 0010 0004 00000001 0002 000d c000020a c6336435 9c40 0035 11
    0006 0010 6f1c2d3e4a5b4c7d8e9fa0b1c2d3e4f5 0007 0004 626c7565 000a 0003 646e73 000e 0008 6272616e63682d31
    000f 0008 706565722d736563 0013 0004 77616e30";

#[test]
fn cleartext_forward_metadata_matches_the_example_bytes() {
    let tag = "acade7ed12e659ea4b72fc16a8e8e840";
    assert_matches_example(
        header_with_key_id(),
        &forward_attributes(),
        None,
        [FORWARD_METADATA_HEX, DNS_QUERY_HEX, tag],
    );
    let mut without = hex_to_bytes(DNS_QUERY_HEX);
    test_key().sign(
        &mut without,
        Some(SignatureTimeWindow::from_unix_ms(NOW_UNIX_MS)),
    );
    assert_eq!(
        without[33..],
        hex_to_bytes("2012ecc047ff5060a0e0087fa87e6966")
    );
}

#[test]
fn reverse_metadata_matches_the_example_bytes() {
    let attributes = Attributes {
        reverse_key: forward_attributes().forward_key.map(|key| key.reversed()),
        uuid: forward_attributes().uuid,
        source_router: Some("hub-1"),
        security_policy: Some("peer-sec"),
        ..Attributes::default()
    };
    let metadata =
        "4c48dbc6ddf6670c 1014 003a 0010 0004 00000001 0004 000d c6336435 c000020a 0035 9c40 11
        0006 0010 6f1c2d3e4a5b4c7d8e9fa0b1c2d3e4f5 000e 0005 6875622d31 000f 0008 706565722d736563";
    let answer = "beef8180000100010000000003777777076578616d706c6503636f6d0000010001c00c000100010000003c0004c6336407";
    assert_matches_example(
        header_with_key_id(),
        &attributes,
        None,
        [metadata, answer, "fc7038b8afbcb75140e828608092f6e5"],
    );
}

#[test]
fn control_messages_and_health_check_match_the_example_bytes() {
    let base = "4c48dbc6ddf6670c 1019 0000 0010 0004 00000001";
    for (control, number, tag) in [
        (
            ControlType::EnableMetadata,
            "02",
            "251c7626c5a078b50e23592239eff7ad",
        ),
        (
            ControlType::KeepAlive,
            "01",
            "b795ab3580d37fab63984285302cc810",
        ),
        (
            ControlType::SessionExists,
            "08",
            "f984ef239d454f2f762447f642c9aa4f",
        ),
    ] {
        let header = Header {
            control_type: Some(control),
            ..header_with_key_id()
        };
        let metadata = format!("{base} 0018 0001 {number}");
        assert_matches_example(header, &Attributes::default(), None, [&metadata, "", tag]);
    }
    let header = Header {
        health_check: Some(HealthCheck::Request),
        ..header_with_key_id()
    };
    let (metadata, tag) = (
        format!("{base} 002e 0001 01"),
        "315b916089450b8ab519c66d3ed01033",
    );
    assert_matches_example(
        header,
        &Attributes::default(),
        None,
        [&metadata, DNS_QUERY_HEX, tag],
    );
    assert_eq!(hex_to_bytes("4c48dbc6ddf6670c 100c 0000"), EMPTY_METADATA);
}

#[test]
fn encrypted_forward_metadata_matches_the_example_bytes() {
    let metadata = "4c48dbc6ddf6670c 1014 0070 0010 0004 00000001 a0a1a2a3a4a5a6a7a8a9aaabacadaeaf
        662e8ed9bb1676b45540a40b25e303ea601bd1df7c22ca9705be1685cef283a095dde481f6924ed25d41c38c32bfad18
        505e50bbe919ac63f0f80d9ed55c05ec2362cb250de3f2f5acecd4c173f9f6a6eaa61fef3717f48c6d2309339b0d761b";
    let tag = "e452f0d97c4abea407702f89b0039103";
    assert_matches_example(
        header_with_key_id(),
        &forward_attributes(),
        Some(ascending_bytes(0xa0)),
        [metadata, DNS_QUERY_HEX, tag],
    );
}

#[test]
fn signature_is_valid_in_adjacent_time_windows_and_fails_on_any_bit_flip() {
    let mut payload = hex_to_bytes(FORWARD_METADATA_HEX);
    test_key().sign(
        &mut payload,
        Some(SignatureTimeWindow::from_unix_ms(NOW_UNIX_MS)),
    );
    let is_good_at = |ms| test_key().verify(&payload, Some(SignatureTimeWindow::from_unix_ms(ms)));
    let times = [
        NOW_UNIX_MS - 2_001,
        NOW_UNIX_MS - 2_000,
        NOW_UNIX_MS + 3_999,
        NOW_UNIX_MS + 4_000,
    ];
    assert_eq!(times.map(is_good_at), [false, true, true, false]);
    assert!(!test_key().verify(&payload, None));
    for bit in 0..payload.len() * 8 {
        let mut changed = payload.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert!(
            !test_key().verify(
                &changed,
                Some(SignatureTimeWindow::from_unix_ms(NOW_UNIX_MS))
            ),
            "{bit}"
        );
    }
}

#[test]
fn unknown_svr_attributes_are_skipped_and_malformed_ones_rejected() {
    let header = |rest: &str| {
        let bytes = hex_to_bytes(&format!("4c48dbc6ddf6670c {rest}"));
        MetadataBlock::read(&bytes).map(|block| block.header.signing_key_id)
    };
    let twice = "1021 0000 7777 0001 ff 0010 0004 00000005 0010 0004 00000006";
    assert_eq!(header(twice), Ok(Some(5)));
    // The tenant attribute is unknown in the header section, so it is skipped.
    assert_eq!(header("1010 0000 0007 0000"), Ok(None));
    assert_eq!(header("200c 0000"), Err(MetadataError::Version(2)));
    for cut in [
        "100b 0000",
        "100c 0001",
        "1010 0000 0010 0004",
        "100e 0000 0010",
        "10",
    ] {
        assert_eq!(header(cut), Err(MetadataError::Length), "{cut}");
    }
    assert_eq!(
        header("1013 0000 0010 0003 000001"),
        Err(MetadataError::Attribute(16))
    );
    assert_eq!(
        Attributes::read(&hex_to_bytes("0007 0001 ff")),
        Err(MetadataError::Attribute(7))
    );
    assert_eq!(
        Attributes::read(&hex_to_bytes("0003 000d c000020ac63364359c40003511")),
        Err(MetadataError::Attribute(3))
    );
    let unknown = |count| Attributes::read(&hex_to_bytes("7777 0000").repeat(count)).map(drop);
    assert_eq!([64, 65].map(unknown), [Ok(()), Err(MetadataError::Length)]);
    let long = [hex_to_bytes("4c48dbc6ddf6670c 100c 07f5"), vec![0; 0x7f5]].concat();
    assert_eq!(MetadataBlock::read(&long), Err(MetadataError::Length));
}

proptest! {
    #[test]
    fn metadata_round_trips_and_matches_a_reference_tlv_reader(
        (src, dst) in any_endpoint_pair(),
        protocol in prop::sample::select(vec![1, 6, 17, 58]),
        (is_forward, since_restart_ms) in any::<(bool, Option<u32>)>(),
        tenant in option::of("\\PC{1,60}"),
        (uuid, endpoint_change_count, sent_at_unix_us) in any::<(Option<u128>, Option<u32>, Option<u64>)>(),
        view in option::of(any_endpoint_pair()),
        (duplicated_packet_seq, second) in any::<(Option<u64>, Option<core::num::NonZeroU32>)>(),
        iv: Option<[u8; 16]>,
        data: Vec<u8>,
    ) {
        let protocol = Protocol(protocol);
        let port = if protocol.is_icmp() { 0 } else { dst.port };
        let context = FlowKey { src, dst: Endpoint { port, ..dst }, protocol };
        let attributes = Attributes {
            forward_key: is_forward.then_some(context),
            reverse_key: (!is_forward).then_some(context.reversed()),
            tenant: tenant.as_deref(),
            uuid,
            endpoint_change_count,
            packet_duplication_path: second.map(types::peering::PathId),
            endpoints_seen_by_sender: view.map(|(own, peer)| WaypointPair { own, peer }),
            ..Attributes::default()
        };
        let header = Header { duplicated_packet_seq, sent_at_unix_us, since_restart_ms, ..header_with_key_id() };
        let (key, mut bytes, mut buffer) = (test_key(), Vec::new(), Vec::new());
        write(&mut bytes, &header, &attributes, iv.map(|iv| (&key, iv)))?;
        bytes.extend(&data);

        let block = MetadataBlock::read(&bytes)?;
        let clear = if iv.is_some() { key.decrypt(block.attributes, &mut buffer)? } else { block.attributes };
        prop_assert_eq!((block.header, Attributes::read(clear)?, block.following_bytes), (header, attributes, &data[..]));

        let found = parse_tlvs_naively(clear);
        let value = |kind| found.iter().find(|(it, _)| *it == kind).map(|(_, value)| value.to_vec());
        prop_assert_eq!(value(7), tenant.map(String::into_bytes));
        prop_assert_eq!(value(6), uuid.map(|it| it.to_be_bytes().to_vec()));
        prop_assert_eq!(value(0x800b), second.map(|it| it.get().to_be_bytes().to_vec()));
        let far_port = if protocol.is_icmp() { src.port } else { dst.port };
        let mut ends = [(src.ip, src.port), (dst.ip, far_port)];
        ends.rotate_left(usize::from(!is_forward));
        let mut expected: Vec<_> = ends.iter().flat_map(|(ip, _)| ip_octets(*ip)).collect();
        expected.extend(ends.iter().flat_map(|(_, port)| port.to_be_bytes()).chain([protocol.0]));
        let kind = if is_forward { 2 } else { 4 } + u16::from(src.ip.is_ipv6());
        prop_assert_eq!(value(kind), Some(expected));
    }
}

/// Asserts that the metadata encodes to the example's bytes, and that they decode to the same values.
fn assert_matches_example(
    header: Header<'_>,
    attributes: &Attributes<'_>,
    iv: Option<[u8; 16]>,
    [metadata, data, tag]: [&str; 3],
) {
    let (key, period) = (
        test_key(),
        Some(SignatureTimeWindow::from_unix_ms(NOW_UNIX_MS)),
    );
    let example = [
        hex_to_bytes(metadata),
        hex_to_bytes(data),
        hex_to_bytes(tag),
    ]
    .concat();
    let mut written = Vec::new();
    write(&mut written, &header, attributes, iv.map(|iv| (&key, iv))).unwrap();
    written.extend(hex_to_bytes(data));
    key.sign(&mut written, period);
    assert_eq!(written, example);

    assert!(key.verify(&example, period));
    let block = MetadataBlock::read(&example).unwrap();
    let mut buffer = Vec::new();
    let clear = iv.map_or(Ok(block.attributes), |_| {
        key.decrypt(block.attributes, &mut buffer)
    });
    assert_eq!(Attributes::read(clear.unwrap()).as_ref(), Ok(attributes));
    assert_eq!(
        (block.header, block.following_bytes),
        (
            header,
            &[hex_to_bytes(data), hex_to_bytes(tag)].concat()[..]
        )
    );
}

fn forward_attributes() -> Attributes<'static> {
    Attributes {
        forward_key: Some(FlowKey {
            src: Endpoint::new([192, 0, 2, 10].into(), 40_000),
            dst: Endpoint::new([198, 51, 100, 53].into(), 53),
            protocol: Protocol::UDP,
        }),
        uuid: Some(0x6f1c_2d3e_4a5b_4c7d_8e9f_a0b1_c2d3_e4f5),
        tenant: Some("blue"),
        service: Some("dns"),
        source_router: Some("branch-1"),
        security_policy: Some("peer-sec"),
        peer_path_name: Some("wan0"),
        ..Attributes::default()
    }
}

fn header_with_key_id() -> Header<'static> {
    Header {
        signing_key_id: Some(1),
        ..Header::default()
    }
}

fn test_key() -> MetadataKey {
    MetadataKey::new(&ascending_bytes(0), ascending_bytes(0x20))
}

fn ascending_bytes<const N: usize>(first: u8) -> [u8; N] {
    core::array::from_fn(|place| first + u8::try_from(place).unwrap())
}

fn hex_to_bytes(text: &str) -> Vec<u8> {
    let digits: Vec<_> = text
        .chars()
        .filter_map(|digit| digit.to_digit(16))
        .collect();
    digits
        .chunks(2)
        .map(|pair| u8::try_from(pair[0] * 16 + pair[1]).unwrap())
        .collect()
}

fn parse_tlvs_naively(mut section: &[u8]) -> Vec<(u16, &[u8])> {
    let mut all = Vec::new();
    while let [a, b, c, d, rest @ ..] = section {
        let (value, behind) = rest.split_at(usize::from(u16::from_be_bytes([*c, *d])));
        all.push((u16::from_be_bytes([*a, *b]), value));
        section = behind;
    }
    assert!(section.is_empty());
    all
}

fn ip_octets(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    }
}

/// Generates two endpoints of the same address family.
fn any_endpoint_pair() -> impl Strategy<Value = (Endpoint, Endpoint)> {
    let v4 = any::<[[u8; 4]; 2]>().prop_map(|both| both.map(IpAddr::from));
    let v6 = any::<[[u8; 16]; 2]>().prop_map(|both| both.map(IpAddr::from));
    (prop_oneof![v4, v6], any::<[u16; 2]>()).prop_map(|(ips, ports)| {
        (
            Endpoint::new(ips[0], ports[0]),
            Endpoint::new(ips[1], ports[1]),
        )
    })
}
