mod recent_answers;

use std::net::{Ipv4Addr, SocketAddrV4};

use hickory_proto::op::Message;
use hickory_proto::rr::RecordType;
use rand::{RngExt as _, SeedableRng as _};
use types::{Host, MacAddr};
use wire::tcp::TcpFlags;

use super::window::MAX_QUERIES_UNREAD_BY_DNSMASQ;
use super::*;
use crate::dns_message::{build_query, question};
use crate::zones::tests::plan_with;

type MacAndSocketAddr = (MacAddr, SocketAddrV4);

const NOW: Instant = Instant::START;
const LAN: Giid = Giid(1);
const GATEWAY: MacAndSocketAddr = host_endpoint(1, DNS_PORT);
const RESOLVER: MacAndSocketAddr = host_endpoint(253, DNS_PORT);
const QUERY_SOURCE: MacAndSocketAddr = host_endpoint(254, 40_000);
const CONNECTION_LIMIT: u16 = 150;

const fn host_endpoint(host: u8, port: u16) -> MacAndSocketAddr {
    let address = SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, host), port);
    (MacAddr([2, 0, 0, 0, 0, host]), address)
}

fn new_traffic() -> DnsTrafficFilter {
    let mut traffic = DnsTrafficFilter::default();
    traffic.hold_input_for_start(CONNECTION_LIMIT.into());
    traffic.resume_input(NOW);
    traffic
}

fn datagram(from: MacAndSocketAddr, to: MacAndSocketAddr, data: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    wire::build::udp_v4(&mut frame, from, to, data).unwrap();
    frame
}

fn segment(from: MacAndSocketAddr, to: MacAndSocketAddr, flags: TcpFlags, data: &[u8]) -> Vec<u8> {
    let (_, key) = parse_flow(&datagram(from, to, &[])).unwrap();
    let mut header = [0; 20];
    (header[12], header[13]) = (5 << 4, flags.0);
    let parts = FrameParts {
        dst_mac: to.0,
        src_mac: from.0,
        key: FlowKey {
            protocol: Protocol::TCP,
            ..key
        },
        tos: 0,
        ttl: DEFAULT_TTL,
        tcp_header: TcpHeaderSource::Original {
            header: &header,
            data_offset: 0,
            is_last: true,
        },
        data,
    };
    let mut frame = Vec::new();
    rebuild_frame(&mut frame, &parts).unwrap();
    frame
}

fn query_for(name: &str) -> Vec<u8> {
    build_query(question(name, RecordType::A))
}

fn send_client_query(
    traffic: &mut DnsTrafficFilter,
    host: u8,
    query: &[u8],
) -> Result<bool, DropReason> {
    traffic.admit_frame_to_dnsmasq(
        LAN,
        &datagram(host_endpoint(host, 5_000), GATEWAY, query),
        NOW,
    )
}

/// Lets dnsmasq forward `query`, and returns whether it leaves.
fn forward_query_upstream(traffic: &mut DnsTrafficFilter, query: &[u8]) -> bool {
    traffic.admit_frame_from_dnsmasq(&datagram(QUERY_SOURCE, RESOLVER, query), NOW)
}

fn send_answer_to_client(traffic: &mut DnsTrafficFilter, host: u8, query: &[u8]) {
    let response = Message::from_vec(query).unwrap().into_response();
    let frame = datagram(
        GATEWAY,
        host_endpoint(host, 5_000),
        &response.to_vec().unwrap(),
    );
    assert!(traffic.admit_frame_from_dnsmasq(&frame, NOW));
}

fn message_in(frame: &[u8]) -> Message {
    Message::from_vec(udp_data(frame, &parse_flow(frame).unwrap().0)).unwrap()
}

/// Asks for new names that get no answer, until one is not forwarded. Returns how many were.
fn exhaust_query_quota(traffic: &mut DnsTrafficFilter, host: u8) -> usize {
    let is_forwarded = |number: &usize| {
        let query = query_for(&format!("n{number}.h{host}.example"));
        send_client_query(traffic, host, &query) == Ok(true)
            && forward_query_upstream(traffic, &query)
    };
    (0..MAX_PENDING_QUERIES).take_while(is_forwarded).count()
}

#[test]
fn host_over_its_query_quota_is_refused_and_reported_but_gets_cached_answers() {
    let mut traffic = new_traffic();
    assert_eq!(exhaust_query_quota(&mut traffic, 10), 512);
    let Some(GeneratedFrame::ToDnsmasq(refusal)) = traffic.next_generated_frame(NOW) else {
        panic!("dnsmasq still waits");
    };
    assert_eq!(message_in(&refusal).response_code, ResponseCode::Refused);
    let hits = traffic.host_limit_violations.recent_hits(NOW);
    let hosts: Vec<_> = hits.iter().map(|it| it.host).collect();
    assert_eq!(hosts, [Host::Ip([192, 0, 2, 10].into())]);

    let cached = query_for("cached.example");
    assert_eq!(send_client_query(&mut traffic, 10, &cached), Ok(true));
    send_answer_to_client(&mut traffic, 10, &cached);
    assert_eq!(traffic.counters().local_answers, 1);
    assert_eq!(
        traffic
            .host_limit_violations
            .total_hits(Resource::DnsQueries),
        1
    );

    let other = query_for("other.example");
    assert!(
        send_client_query(&mut traffic, 11, &other) == Ok(true)
            && forward_query_upstream(&mut traffic, &other)
    );
    traffic.expire(NOW + Duration::from_secs(12));
    assert_eq!(traffic.counters().pending_queries, 0);
    assert_eq!(exhaust_query_quota(&mut traffic, 10), 512);
}

#[test]
fn host_over_its_query_quota_gets_a_cached_name_that_another_host_has_just_asked_for() {
    let (mut traffic, cached) = (new_traffic(), query_for("cached.example"));
    exhaust_query_quota(&mut traffic, 10);
    for host in [11, 10] {
        assert_eq!(send_client_query(&mut traffic, host, &cached), Ok(true));
    }
}

#[test]
fn repeated_dns_question_counts_against_the_host_quota() {
    let (mut traffic, query) = (new_traffic(), query_for("dead.example"));
    send_client_query(&mut traffic, 10, &query).unwrap();
    assert!(forward_query_upstream(&mut traffic, &query));
    let results: Vec<_> = (1..600)
        .map(|_| send_client_query(&mut traffic, 10, &query))
        .collect();
    assert_eq!(results[510..512], [Ok(true), Err(DropReason::DnsHostLimit)]);
    send_answer_to_client(&mut traffic, 10, &query);
    assert_eq!(traffic.counters().pending_queries, 0);
}

#[test]
fn dns_flood_from_forged_sources_leaves_query_quota_for_other_interfaces() {
    let mut traffic = new_traffic();
    let forwarded: usize = (10..200)
        .map(|it| exhaust_query_quota(&mut traffic, it))
        .sum();
    assert!(forwarded < MAX_PENDING_QUERIES);
    let query = query_for("staff.example");
    let frame = datagram(host_endpoint(200, 5_000), GATEWAY, &query);
    assert!(
        traffic.admit_frame_to_dnsmasq(Giid(2), &frame, NOW) == Ok(true)
            && forward_query_upstream(&mut traffic, &query)
    );
}

#[test]
fn busy_host_whose_queries_are_answered_meets_no_limit() {
    let mut traffic = new_traffic();
    for round in 0..10 {
        let name = |number| query_for(&format!("n{number}.r{round}.example"));
        let queries: Vec<_> = (0..500).map(name).collect();
        for query in &queries {
            assert!(
                send_client_query(&mut traffic, 10, query) == Ok(true)
                    && forward_query_upstream(&mut traffic, query)
            );
            assert_eq!(traffic.input_paused_until(NOW), None);
        }
        for query in &queries {
            send_answer_to_client(&mut traffic, 10, query);
        }
    }
    let counters = traffic.counters();
    assert_eq!((counters.answers, counters.local_answers), (5_000, 0));
    assert_eq!(
        traffic
            .host_limit_violations
            .total_hits(Resource::DnsQueries),
        0
    );
}

#[test]
fn queries_unread_by_dnsmasq_pause_client_input_until_an_answer_or_a_timeout() {
    let (mut traffic, query) = (new_traffic(), query_for("cached.example"));
    for _ in 0..MAX_QUERIES_UNREAD_BY_DNSMASQ {
        assert_eq!(traffic.input_paused_until(NOW), None);
        send_client_query(&mut traffic, 10, &query).unwrap();
    }
    assert!(traffic.input_paused_until(NOW).is_some());
    send_answer_to_client(&mut traffic, 10, &query);
    assert_eq!(traffic.input_paused_until(NOW), None);
    send_client_query(&mut traffic, 10, &query).unwrap();
    let resume_at = traffic.input_paused_until(NOW).unwrap();
    let mut admitted = 0;
    while traffic.input_paused_until(resume_at).is_none() {
        let frame = datagram(host_endpoint(10, 5_000), GATEWAY, &query);
        traffic
            .admit_frame_to_dnsmasq(LAN, &frame, resume_at)
            .unwrap();
        admitted += 1;
    }
    assert_eq!(admitted, 16, "a stall must not overflow dnsmasq's socket");
}

#[test]
fn query_flood_beyond_a_host_quota_does_not_pause_other_hosts() {
    let mut traffic = new_traffic();
    exhaust_query_quota(&mut traffic, 10);
    let flood = (0..1_000).map(|it| query_for(&format!("more{it}.example")));
    let admitted = flood.filter(|it| send_client_query(&mut traffic, 10, it).is_ok());
    assert_eq!(admitted.count(), 31);
    assert_eq!(traffic.input_paused_until(NOW), None);
}

#[test]
fn aaaa_and_https_queries_for_a_dhcp_client_name_get_an_empty_answer() {
    let mut traffic = new_traffic();
    let hosts = "192.0.2.100 desk.office.example\n192.0.2.101 pc.corp.example\n";
    let plan = plan_with("domain corp.example server 192.0.2.53");
    traffic.apply_plan(&plan, hosts);
    for (name, record_type) in [
        ("desk.office.example", RecordType::A),
        ("desk.office.example", RecordType::SOA),
        ("x.desk.office.example", RecordType::AAAA),
        ("www.office.example", RecordType::AAAA),
        ("pc.corp.example", RecordType::AAAA),
    ] {
        let query = build_query(question(name, record_type));
        assert_eq!(
            send_client_query(&mut traffic, 10, &query),
            Ok(true),
            "{name}"
        );
    }
    let query = build_query(question("Desk.office.example", RecordType::AAAA));
    assert_eq!(send_client_query(&mut traffic, 10, &query), Ok(false));
    let Some(GeneratedFrame::ToClient(frame)) = traffic.next_generated_frame(NOW) else {
        panic!("no answer");
    };
    let (response, query) = (message_in(&frame), Message::from_vec(&query).unwrap());
    assert_eq!((response.id, &response.queries), (query.id, &query.queries));
    assert!(response.response_code == ResponseCode::NoError && response.answers.is_empty());
}

#[test]
fn truncated_and_misdirected_messages_are_malformed() {
    let (mut traffic, query) = (new_traffic(), query_for("www.example"));
    let response = Message::from_vec(&query).unwrap().into_response();
    let response = response.to_vec().unwrap();
    let malformed = Err(DropReason::DnsMalformed);
    for length in 0..query.len() {
        assert_eq!(
            send_client_query(&mut traffic, 10, &query[..length]),
            malformed
        );
        let frame = datagram(RESOLVER, QUERY_SOURCE, &response[..length]);
        assert_eq!(traffic.admit_frame_to_dnsmasq(LAN, &frame, NOW), malformed);
    }
    assert_eq!(send_client_query(&mut traffic, 10, &response), malformed);
    assert_eq!(send_client_query(&mut traffic, 10, &[0; 12]), malformed);
    assert_eq!(traffic.counters(), DnsCounters::default());
}

#[test]
fn damaged_queries_are_either_pending_or_dropped() {
    let mut rng = rand::rngs::StdRng::seed_from_u64(1);
    let (mut traffic, mut admitted, mut dropped) = (new_traffic(), 0, 0);
    for _ in 0..500 {
        let mut query = query_for("www.office.example");
        for _ in 0..2 {
            let at = rng.random_range(0..query.len());
            query[at] = rng.random();
        }
        match send_client_query(&mut traffic, 10, &query) {
            Ok(_) => admitted += 1,
            Err(reason) => dropped += u32::from(reason == DropReason::DnsMalformed),
        }
    }
    assert!(admitted > 0 && dropped > 0 && admitted + dropped == 500);
    assert_eq!(traffic.counters().pending_queries, u64::from(admitted));
}

/// Takes the generated frames, and returns the first label of each question in them.
fn repeated_labels(traffic: &mut DnsTrafficFilter, now: Instant) -> Vec<String> {
    let label = |generated| {
        let GeneratedFrame::ToDnsmasq(frame) = generated else {
            panic!("a frame for a client");
        };
        let name = message_in(&frame).queries[0].name.to_ascii();
        name.split('.').next().unwrap().to_owned()
    };
    let frames = std::iter::from_fn(|| traffic.next_generated_frame(now));
    frames.map(label).collect()
}

#[test]
fn restarted_dnsmasq_gets_the_unanswered_queries_in_order_and_under_flow_control() {
    let mut traffic = new_traffic();
    let name = |number| query_for(&format!("{number}.example"));
    let queries: Vec<_> = (0..200).map(name).collect();
    for query in &queries {
        send_client_query(&mut traffic, 10, query).unwrap();
    }
    send_answer_to_client(&mut traffic, 10, &queries[0]);
    traffic.hold_input_for_start(CONNECTION_LIMIT.into());
    let later = NOW + Duration::from_secs(3);
    assert!(traffic.input_paused_until(later).is_some());
    assert!(repeated_labels(&mut traffic, later).is_empty());

    traffic.resume_input(NOW);
    let labels = |range: std::ops::Range<u32>| range.map(|it| it.to_string()).collect::<Vec<_>>();
    assert_eq!(repeated_labels(&mut traffic, NOW), labels(1..129));
    assert!(forward_query_upstream(&mut traffic, &queries[128]));
    send_answer_to_client(&mut traffic, 10, &queries[129]);
    assert_eq!(repeated_labels(&mut traffic, NOW), labels(130..200));
    traffic.resume_input(NOW);
    assert!(repeated_labels(&mut traffic, NOW).is_empty());
    let counters = traffic.counters();
    assert_eq!((counters.queries, counters.pending_queries), (200, 198));
}

#[test]
fn queries_to_a_silent_server_are_repeated_once_if_it_has_an_alternative() {
    let two_servers = "server 192.0.2.253; server 192.0.2.252";
    for (servers, is_silent, expected) in [
        (two_servers, true, &["waiting"][..]),
        (two_servers, false, &[]),
        ("server 192.0.2.253", true, &[]),
    ] {
        let mut traffic = new_traffic();
        traffic.apply_plan(&plan_with(servers), "");
        let queries = ["waiting.example", "everywhere.example"].map(query_for);
        for query in &queries {
            send_client_query(&mut traffic, 10, query).unwrap();
            assert!(forward_query_upstream(&mut traffic, query));
        }
        let to_other = datagram(QUERY_SOURCE, host_endpoint(252, DNS_PORT), &queries[1]);
        assert!(traffic.admit_frame_from_dnsmasq(&to_other, NOW));
        if !is_silent {
            let answer = Message::from_vec(&queries[1]).unwrap().into_response();
            let frame = datagram(RESOLVER, QUERY_SOURCE, &answer.to_vec().unwrap());
            assert_eq!(traffic.admit_frame_to_dnsmasq(LAN, &frame, NOW), Ok(true));
        }
        assert!(repeated_labels(&mut traffic, NOW).is_empty());
        let later = NOW + Duration::from_millis(400);
        assert_eq!(repeated_labels(&mut traffic, later), expected, "{servers}");
        assert_eq!(traffic.next_repeat_at(), None);
        if is_silent {
            assert!(forward_query_upstream(&mut traffic, &queries[0]));
            assert!(repeated_labels(&mut traffic, later).is_empty());
        }
    }
}

#[test]
fn open_connection_delays_a_restart_and_a_new_one_waits_for_it() {
    let (mut traffic, client) = (new_traffic(), host_endpoint(10, 1_000));
    let later = NOW + Duration::from_secs(1);
    assert!(connect(&mut traffic, client) && traffic.is_any_connection_in_use(NOW));
    traffic.hold_new_connections();
    let syn = segment(host_endpoint(11, 1_000), GATEWAY, TcpFlags::SYN, &[]);
    assert_eq!(traffic.admit_frame_to_dnsmasq(LAN, &syn, NOW), Ok(false));
    let query = segment(client, GATEWAY, TcpFlags::ACK, b"query");
    assert_eq!(traffic.admit_frame_to_dnsmasq(LAN, &query, NOW), Ok(true));
    assert!(traffic.is_any_connection_in_use(later));
    traffic.admit_frame_from_dnsmasq(&segment(GATEWAY, client, TcpFlags::ACK, b"answer"), NOW);
    assert!(!traffic.is_any_connection_in_use(later));

    traffic.hold_input_for_start(CONNECTION_LIMIT.into());
    traffic.resume_input(later);
    let released = traffic.next_generated_frame(later);
    assert_eq!(released, Some(GeneratedFrame::ToDnsmasq(syn)));
    assert_eq!(traffic.counters().open_connections, 1);
}

/// Opens a connection from `client`, and returns whether it is accepted.
fn connect(traffic: &mut DnsTrafficFilter, client: MacAndSocketAddr) -> bool {
    let syn = segment(client, GATEWAY, TcpFlags::SYN, &[]);
    let accept = segment(GATEWAY, client, TcpFlags::SYN.with(TcpFlags::ACK), &[]);
    traffic.admit_frame_to_dnsmasq(LAN, &syn, NOW).is_ok()
        && traffic.admit_frame_from_dnsmasq(&accept, NOW)
}

#[test]
fn host_over_its_connection_share_is_reset_until_a_connection_ends() {
    let mut traffic = new_traffic();
    let ports = 1_000..1_000 + CONNECTION_LIMIT;
    let accepted = ports.take_while(|it| connect(&mut traffic, host_endpoint(10, *it)));
    assert_eq!(accepted.count(), 50);
    let reset = traffic.next_generated_frame(NOW);
    assert!(matches!(reset, Some(GeneratedFrame::ToClient(_))));
    assert_eq!(
        traffic
            .host_limit_violations
            .total_hits(Resource::DnsConnections),
        1
    );
    assert!(connect(&mut traffic, host_endpoint(11, 1_000)));
    let close = TcpFlags::FIN.with(TcpFlags::ACK);
    traffic.admit_frame_from_dnsmasq(&segment(GATEWAY, host_endpoint(10, 1_000), close, &[]), NOW);
    assert!(connect(&mut traffic, host_endpoint(10, 2_000)));
}

#[test]
fn tcp_connection_counts_against_the_quota_while_dnsmasq_may_still_serve_it() {
    let mut traffic = new_traffic();
    let [idle, aborted, waiting] = [1_000, 1_001, 1_002].map(|port| host_endpoint(10, port));
    for client in [idle, aborted, waiting] {
        assert!(connect(&mut traffic, client));
    }
    for (client, flags, data) in [
        (waiting, TcpFlags::ACK, &b"query"[..]),
        (waiting, TcpFlags::RST, &[]),
        (aborted, TcpFlags::RST, &[]),
    ] {
        let frame = segment(client, GATEWAY, flags, data);
        assert_eq!(traffic.admit_frame_to_dnsmasq(LAN, &frame, NOW), Ok(true));
    }
    assert!(!connect(&mut traffic, waiting));
    assert_eq!(traffic.counters().open_connections, 2);
    traffic.generated.clear();
    traffic.expire(NOW + Duration::from_secs(31));
    assert!(matches!(
        traffic.generated.make_contiguous(),
        [GeneratedFrame::ToDnsmasq(_), GeneratedFrame::ToClient(_)]
    ));
    assert_eq!(traffic.counters().open_connections, 1);
    traffic.expire(NOW + Duration::from_secs(151));
    assert_eq!(traffic.counters().open_connections, 0);
}
