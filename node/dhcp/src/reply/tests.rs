//! Tests of the replies. The fixed option values are those that dnsmasq 2.90 sends for the same settings.

use std::collections::{BTreeMap, BTreeSet};

use config::valid::{DhcpAssignment, DhcpClientIdentity, DhcpPool};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use types::MacAddr;

use super::*;

const CLIENT_IP: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 50);

fn subnet_ip(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, last)
}

fn sample_server() -> DhcpServer {
    let routes = [
        ("198.51.100.128/25", subnet_ip(9)),
        ("198.18.0.0/15", subnet_ip(8)),
    ];
    DhcpServer {
        address: "192.0.2.1/24".parse().unwrap(),
        lease_seconds: 3_600,
        max_leases_per_host: None,
        name: Some("boot".into()),
        options: DhcpOptions {
            address_list_options: [
                (3, vec![subnet_ip(1), subnet_ip(2)]),
                (6, vec![]),
                (42, vec![subnet_ip(4)]),
            ]
            .into(),
            domain_name: Some("office.example".into()),
            mtu: None,
            routes: routes.map(|(net, via)| (net.parse().unwrap(), via)).into(),
            custom_by_code: [(67, b"a,b".to_vec())].into(),
            ..DhcpOptions::default()
        },
        pools: vec![DhcpPool {
            range: CLIENT_IP..=CLIENT_IP,
            options: DhcpOptions {
                mtu: Some(1_400),
                ..DhcpOptions::default()
            },
        }],
        static_assignments: BTreeMap::new(),
    }
}

fn sample_request() -> Message {
    Message::new(MessageType::REQUEST, 7, MacAddr([2; 6]))
}

fn reply_option_codes(request: &Message, decision: Decision) -> Vec<u8> {
    let reply = compose_reply(&sample_server(), request, decision).unwrap();
    reply.options.into_keys().collect()
}

#[test]
fn client_without_a_parameter_request_list_gets_every_option() {
    let reply = compose_reply(
        &sample_server(),
        &sample_request(),
        Decision::Offer(CLIENT_IP),
    )
    .unwrap();
    let routes = [
        0, 192, 0, 2, 1, 15, 198, 18, 192, 0, 2, 8, 25, 198, 51, 100, 128, 192, 0, 2, 9,
    ];
    let expected: [(u8, &[u8]); 13] = [
        (1, &[255, 255, 255, 0]),
        (3, &[192, 0, 2, 1, 192, 0, 2, 2]),
        (15, b"office.example"),
        (26, &[5, 120]),
        (28, &[192, 0, 2, 255]),
        (42, &[192, 0, 2, 4]),
        (51, &[0, 0, 0x0e, 0x10]),
        (53, &[2]),
        (54, &[192, 0, 2, 1]),
        (58, &[0, 0, 0x07, 0x08]),
        (59, &[0, 0, 0x0c, 0x4e]),
        (67, b"a,b"),
        (121, &routes),
    ];
    let expected = expected.map(|(code, value)| (code, value.to_vec()));
    assert_eq!(reply.options, BTreeMap::from(expected));
    assert!(reply.sname.starts_with(b"boot\0") && reply.file == [0; 128]);
}

#[test]
fn offer_ack_and_nak_carry_the_required_addresses_and_options() {
    let (mut request, none) = (sample_request(), Ipv4Addr::UNSPECIFIED);
    request.ciaddr = CLIENT_IP;
    request.set_option(option::PARAMETER_LIST, [3, 6, 12, 51]);
    let lease: &[u8] = &[1, 3, 28, 51, 53, 54, 58, 59, 67];
    for (decision, kind, addresses, expected) in [
        (
            Decision::Offer(CLIENT_IP),
            MessageType::OFFER,
            [none, CLIENT_IP],
            lease,
        ),
        (
            Decision::Ack(CLIENT_IP),
            MessageType::ACK,
            [CLIENT_IP, CLIENT_IP],
            lease,
        ),
        (
            Decision::Inform(CLIENT_IP),
            MessageType::ACK,
            [CLIENT_IP, none],
            &[1, 3, 28, 53, 54, 67],
        ),
        (Decision::Nak, MessageType::NAK, [none, none], &[53, 54]),
    ] {
        let reply = compose_reply(&sample_server(), &request, decision).unwrap();
        assert_eq!(
            (reply.message_type(), [reply.ciaddr, reply.yiaddr]),
            (Some(kind), addresses)
        );
        assert_eq!([reply.siaddr, reply.giaddr], [none, none]);
        assert_eq!(reply_option_codes(&request, decision), expected);
    }
    assert_eq!(
        compose_reply(&sample_server(), &request, Decision::PoolExhausted),
        None
    );
}

#[test]
fn reply_names_the_client_in_its_own_encoding_and_prefers_the_configured_name() {
    let (mut server, mut request) = (sample_server(), sample_request());
    let mut names = |server: &DhcpServer, fqdn: &[u8]| {
        request.set_option(option::CLIENT_FQDN, fqdn);
        let mut reply = compose_reply(server, &request, Decision::Ack(CLIENT_IP)).unwrap();
        [12, 81].map(|code| reply.options.remove(&code).unwrap_or_default())
    };
    assert_eq!(names(&server, b"\x01\0\0desk"), [b"", b""]);
    server
        .options
        .address_list_options
        .insert(6, vec![subnet_ip(1)]);
    assert_eq!(
        names(&server, b"\0\0\0desk")[1],
        b"\0\xff\xffdesk.office.example"
    );
    let assignment = DhcpAssignment {
        host: DhcpClientIdentity::Mac(MacAddr([2; 6])),
        host_name: Some("pc".into()),
        options: DhcpOptions::default(),
    };
    server.static_assignments.insert(CLIENT_IP, assignment);
    assert_eq!(
        names(&server, b"\x05\0\0\x04desk"),
        [&b"pc"[..], b"\x05\xff\xff\x02pc\x06office\x07example\0"]
    );
}

fn random_bytes(rng: &mut StdRng, max_len: usize) -> Vec<u8> {
    (0..rng.random_range(0..=max_len))
        .map(|_| rng.random())
        .collect()
}

/// Decodes the classless static routes of DHCP option 121.
fn decode_routes(mut bytes: &[u8]) -> BTreeMap<Ipv4Net, Ipv4Addr> {
    let mut routes = BTreeMap::new();
    while let [length, rest @ ..] = bytes {
        let (significant, rest) = rest.split_at(usize::from(*length + 7) / 8);
        let (gateway, rest) = rest.split_first_chunk::<4>().unwrap();
        let mut octets = [0; 4];
        octets[..significant.len()].copy_from_slice(significant);
        routes.insert(
            Ipv4Net::new(octets.into(), *length).unwrap(),
            (*gateway).into(),
        );
        bytes = rest;
    }
    routes
}

#[test]
fn random_replies_round_trip_through_encoding_and_fit_one_packet() {
    for seed in 0..1_000 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (mut server, mut request) = (sample_server(), sample_request());
        for _ in 0..rng.random_range(0..=22) {
            let prefix = Ipv4Net::new(rng.random::<u32>().into(), rng.random_range(0..=32));
            server
                .options
                .routes
                .insert(prefix.unwrap().trunc(), subnet_ip(rng.random()));
        }
        server.options.custom_by_code = [(43, random_bytes(rng, 398))].into();
        (request.xid, request.broadcast) = (rng.random(), rng.random());
        request.set_option(option::PARAMETER_LIST, random_bytes(rng, 300));
        request.set_option(option::MAX_MESSAGE_SIZE, 1_500_u16.to_be_bytes());
        request.set_option(option::CLIENT_ID, random_bytes(rng, 64));
        request.set_option(option::RELAY_AGENT, random_bytes(rng, 300));

        let reply = compose_reply(&server, &request, Decision::Ack(CLIENT_IP)).unwrap();
        let (reply, _) = fit_to_client(reply, &request);
        let bytes = reply.encode();
        assert!(bytes.len() <= 1_472, "seed {seed}");
        assert_eq!(Message::parse(&bytes).as_ref(), Some(&reply), "seed {seed}");
        assert_eq!(
            (reply.xid, reply.broadcast),
            (request.xid, request.broadcast)
        );
        for code in [option::CLIENT_ID, option::RELAY_AGENT] {
            assert_eq!(reply.get(code), request.get(code), "seed {seed}");
        }
        assert_eq!(
            reply.options[&43], server.options.custom_by_code[&43],
            "seed {seed}"
        );
        let mut expected = BTreeSet::from([3, 15, 26, 42, 121]);
        expected.retain(|code| request.options[&option::PARAMETER_LIST].contains(code));
        expected.extend([1, 28, 43, 51, 53, 54, 58, 59, 61, 82]);
        assert!(reply.options.keys().eq(&expected), "seed {seed}");
        if let Some(value) = reply.get(option::CLASSLESS_ROUTES) {
            let mut expected = server.options.routes;
            expected.entry(Ipv4Net::default()).or_insert(subnet_ip(1));
            assert_eq!(decode_routes(value), expected, "seed {seed}");
        }
    }
}
