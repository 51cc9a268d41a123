//! Tests of advert round trips and receive checks.

use super::*;

const VIRTUAL_MAC: MacAddr = MacAddr([2, 0, 0, 0, 0, 1]);

fn test_vrid() -> Vrid {
    Vrid::new(51).unwrap()
}

fn ipv4_codec(source: &str, addresses: &[&str], checksum: ChecksumForm) -> FrameCodec {
    let addresses = addresses.iter().map(|text| text.parse().unwrap()).collect();
    let source = source.parse().unwrap();
    let list = VirtualAddresses::V4 { source, addresses };
    FrameCodec::new((test_vrid(), VIRTUAL_MAC), source.into(), list, checksum)
}

fn ipv6_codec(source: &str, addresses: &[&str]) -> FrameCodec {
    let addresses = addresses.iter().map(|text| text.parse().unwrap()).collect();
    let list = VirtualAddresses::V6 { addresses };
    let source = source.parse().unwrap();
    FrameCodec::new(
        (test_vrid(), VIRTUAL_MAC),
        source,
        list,
        ChecksumForm::Message,
    )
}

fn advert_frame(framer: &FrameCodec) -> Vec<u8> {
    let mut frame = Vec::new();
    let priority = Priority::from_config(120).unwrap();
    let interval = AdvertInterval::from_centiseconds(1).unwrap();
    assert!(framer.write_advert(priority, interval, &mut frame));
    frame
}

#[test]
fn advert_built_by_one_node_is_parsed_by_the_other() {
    for checksum in [ChecksumForm::Message, ChecksumForm::PseudoHeader] {
        let frame = advert_frame(&ipv4_codec(
            "192.0.2.11",
            &["192.0.2.1", "192.0.2.2"],
            checksum,
        ));
        let peer = ipv4_codec(
            "192.0.2.12",
            &["192.0.2.2", "192.0.2.1"],
            ChecksumForm::Message,
        );
        let received = peer.parse(&frame).unwrap();
        assert_eq!(
            received.advert.source,
            "192.0.2.11".parse::<IpAddr>().unwrap()
        );
        assert_eq!(received.advert.priority.get(), 120);
        assert_eq!(received.advert.interval.centiseconds(), 1);
        assert_eq!(received.checksum_form, checksum);
        assert!(received.address_list_matches);
    }
    let frame = advert_frame(&ipv6_codec("fe80::11", &["2001:db8::1"]));
    let received = ipv6_codec("fe80::12", &["2001:db8::1"])
        .parse(&frame)
        .unwrap();
    assert_eq!(
        received.advert.source,
        "fe80::11".parse::<IpAddr>().unwrap()
    );
    assert!(received.address_list_matches);
}

#[test]
fn advert_with_a_different_address_list_is_accepted_and_flagged() {
    let frame = advert_frame(&ipv4_codec(
        "192.0.2.11",
        &["192.0.2.1"],
        ChecksumForm::Message,
    ));
    let peer = ipv4_codec("192.0.2.12", &["192.0.2.9"], ChecksumForm::Message);
    assert!(!peer.parse(&frame).unwrap().address_list_matches);
}

#[test]
fn vrrpv2_advert_with_the_same_vrid_is_rejected_but_detected() {
    let three = ["192.0.2.1", "192.0.2.2", "192.0.2.3"];
    let framer = ipv4_codec("192.0.2.11", &three, ChecksumForm::Message);
    let mut frame = advert_frame(&framer);
    assert_eq!(framer.parse_version_two(&frame), None);
    // A version 2 message of the same length: one address, and eight bytes of unused authentication data.
    let message = [
        [0x21, 51, 100, 1],
        [0, 1, 0xb8, 0xc8],
        [192, 0, 2, 1],
        [0; 4],
        [0; 4],
    ];
    frame[34..54].copy_from_slice(message.as_flattened());
    assert_eq!(framer.parse(&frame), Err(Invalid::Version));
    let (address, older) = framer.parse_version_two(&frame).unwrap();
    assert_eq!(
        (address, older.priority),
        (Ipv4Addr::new(192, 0, 2, 11), 100)
    );
}

#[test]
fn own_truncated_and_corrupted_adverts_are_rejected() {
    let framer = ipv4_codec("192.0.2.11", &["192.0.2.1"], ChecksumForm::Message);
    let frame = advert_frame(&framer);
    assert_eq!(framer.parse(&frame), Err(Invalid::Own));
    let peer = ipv4_codec("192.0.2.12", &["192.0.2.1"], ChecksumForm::Message);
    for cut in 0..frame.len() {
        assert!(peer.parse(&frame[..cut]).is_err(), "{cut} bytes");
    }
    let mut damaged = frame.clone();
    *damaged.last_mut().unwrap() ^= 1;
    assert_eq!(peer.parse(&damaged), Err(Invalid::Checksum));
}

#[test]
fn an_ipv6_advert_begins_with_a_link_local_address() {
    let framer = ipv6_codec("fe80::11", &["2001:db8::1", "fe80::1"]);
    assert_eq!(framer.addresses.len(), 2);
    let VirtualAddresses::V6 { addresses } = &framer.addresses else {
        panic!("not IPv6");
    };
    assert_eq!(addresses[0], "fe80::1".parse::<Ipv6Addr>().unwrap());
    let derived = ipv6_codec("fe80::11", &["2001:db8::1"]);
    assert_eq!(derived.addresses.len(), 2);
    let expected: Ipv6Addr = "fe80::5e00:233".parse().unwrap();
    assert_eq!(crate::virtual_link_local(Vrid::new(51).unwrap()), expected);
}

#[test]
fn an_ipv4_announcement_is_a_broadcast_gratuitous_arp() {
    let mut frame = Vec::new();
    let four = ipv4_codec(
        "192.0.2.11",
        &["192.0.2.1", "192.0.2.2"],
        ChecksumForm::Message,
    );
    write_announcement(four.mac, four.addresses.virtual_addresses()[1], &mut frame);
    let (header, packet) = ethernet::Header::parse(&frame).unwrap();
    assert_eq!(header.dst, MacAddr::BROADCAST);
    assert!(arp::Packet::parse(packet).unwrap().is_gratuitous());
}

#[test]
fn adverts_and_announcements_are_sent_from_the_virtual_mac() {
    let mut frame = Vec::new();
    for framer in [
        ipv4_codec("192.0.2.11", &["192.0.2.1"], ChecksumForm::Message),
        ipv6_codec("fe80::11", &["2001:db8::1"]),
    ] {
        let (source, _) = ethernet::Header::parse(&advert_frame(&framer)).unwrap();
        write_announcement(
            framer.mac,
            framer.addresses.virtual_addresses()[0],
            &mut frame,
        );
        let (announced, _) = ethernet::Header::parse(&frame).unwrap();
        assert_eq!([source.src, announced.src], [VIRTUAL_MAC; 2]);
    }
    let four = ipv4_codec("192.0.2.11", &["192.0.2.1"], ChecksumForm::Message);
    write_announcement(four.mac, four.addresses.virtual_addresses()[0], &mut frame);
    let (_, packet) = ethernet::Header::parse(&frame).unwrap();
    assert_eq!(arp::Packet::parse(packet).unwrap().sender.mac, VIRTUAL_MAC);
}

#[test]
fn unicast_advert_is_accepted_only_by_its_addressee() {
    for form in [ChecksumForm::Message, ChecksumForm::PseudoHeader] {
        let four = |source| ipv4_codec(source, &["192.0.2.1"], form);
        let six = |source| ipv6_codec(source, &["2001:db8::1"]);
        for (sender, receiver, to) in [
            (four("192.0.2.11"), four("192.0.2.12"), "192.0.2.13"),
            (six("fe80::11"), six("fe80::12"), "2001:db8::13"),
        ] {
            let (to, for_all, mut frame) = (to.parse().unwrap(), advert_frame(&sender), Vec::new());
            build::unicast_vrrp_advertisement(&mut frame, &for_all, (VIRTUAL_MAC, to), form)
                .unwrap();
            assert_eq!(receiver.parse(&frame), Err(Invalid::NotGroup));
            let meant = receiver.with_unicast_addresses(vec![to]);
            assert_eq!(meant.parse(&frame).unwrap(), meant.parse(&for_all).unwrap());
        }
    }
}
