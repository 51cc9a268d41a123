use hickory_proto::op::Edns;
use hickory_proto::rr::rdata::CNAME;
use hickory_proto::rr::rdata::opt::EdnsOption;
use hickory_proto::rr::{DNSClass, Name, RData, Record};

use super::*;
use crate::traffic::recent_answers::{MAX_ANSWERS, MAX_CHANGED_NAMES};

const START_MS: u64 = 1_800_000_000_100;
const PUBLIC: [u8; 4] = [203, 0, 113, 80];

fn traffic_with(lines: &str) -> DnsTrafficFilter {
    let mut traffic = new_traffic();
    traffic.apply_plan(&plan_with(lines), "");
    traffic.set_system_time(START_MS);
    traffic
}

fn plain_traffic() -> DnsTrafficFilter {
    traffic_with("server 198.51.100.53")
}

fn name(text: &str) -> Name {
    question(text, RecordType::A).name
}

fn address(owner: &str, ip: [u8; 4]) -> Record {
    Record::from_rdata(name(owner), 60, Ipv4Addr::from(ip).into())
}

fn alias(owner: &str, target: &str) -> Record {
    Record::from_rdata(name(owner), 60, RData::CNAME(CNAME(name(target))))
}

fn response(query: &[u8], records: impl IntoIterator<Item = Record>) -> Message {
    let mut response = Message::from_vec(query).unwrap().into_response();
    response.add_answers(records);
    response
}

fn deliver(traffic: &mut DnsTrafficFilter, answer: &Message) {
    let frame = datagram(GATEWAY, host_endpoint(10, 5_000), &answer.to_vec().unwrap());
    traffic.admit_frame_from_dnsmasq(&frame, NOW);
    traffic.generated.clear();
}

/// Lets dnsmasq answer a query for `text` from its cache, and returns the query.
fn answer_from_cache(traffic: &mut DnsTrafficFilter, text: &str, records: Vec<Record>) -> Vec<u8> {
    let query = query_for(text);
    assert_eq!(send_client_query(traffic, 10, &query), Ok(true));
    deliver(traffic, &response(&query, records));
    query
}

fn answer_www(traffic: &mut DnsTrafficFilter) -> Vec<u8> {
    answer_from_cache(traffic, "www.example", vec![address("www.example", PUBLIC)])
}

fn is_repeated(traffic: &mut DnsTrafficFilter, query: &[u8]) -> bool {
    let is_answered = send_client_query(traffic, 11, query) == Ok(false);
    traffic.generated.clear();
    is_answered
}

#[test]
fn equal_query_gets_the_same_bytes_with_its_own_id_and_is_counted() {
    let (mut traffic, records) = (plain_traffic(), vec![address("wWw.Example", PUBLIC)]);
    let mut query = answer_from_cache(&mut traffic, "wWw.Example", records.clone());
    assert!(traffic.take_client_answered_flag());
    query[0] ^= 1;
    assert_eq!(send_client_query(&mut traffic, 11, &query), Ok(false));
    let Some(GeneratedFrame::ToClient(frame)) = traffic.next_generated_frame(NOW) else {
        panic!("no answer");
    };
    let (ip, key) = parse_flow(&frame).unwrap();
    let expected = response(&query, records).to_vec().unwrap();
    assert_eq!(udp_data(&frame, &ip), expected);
    let reference = datagram(GATEWAY, host_endpoint(11, 5_000), &expected);
    assert_eq!(key, parse_flow(&reference).unwrap().1);
    let counters = DnsCounters {
        queries: 2,
        answers: 2,
        local_answers: 2,
        ..DnsCounters::default()
    };
    assert_eq!(traffic.counters(), counters);
    assert!(!traffic.take_client_answered_flag(), "dnsmasq may hang");
}

#[test]
fn query_that_differs_in_more_than_its_id_is_not_answered() {
    let mut traffic = plain_traffic();
    let query = answer_www(&mut traffic);
    for bit in 0..query.len() * 8 {
        let mut other = query.clone();
        other[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(is_repeated(&mut traffic, &other), bit < 16, "bit {bit}");
    }
    let frame = datagram(host_endpoint(11, 5_000), GATEWAY, &query);
    let mut damaged = frame.clone();
    damaged[42] ^= 1;
    let portless = datagram(host_endpoint(11, 0), GATEWAY, &query);
    for (interface, frame) in [(Giid(2), frame), (LAN, damaged), (LAN, portless)] {
        assert_ne!(
            traffic.admit_frame_to_dnsmasq(interface, &frame, NOW),
            Ok(false)
        );
    }
}

#[test]
fn answer_lasts_for_the_second_in_which_dnsmasq_has_surely_given_it() {
    for (asked_ms, answered_ms, again_ms, expected) in [
        (1_020, 1_020, 1_999, true),
        (1_999, 1_999, 2_000, false),
        (1_999, 2_100, 2_100, false),
        (1_019, 1_100, 1_100, false),
        (2_100, 2_100, 1_100, false),
    ] {
        let (mut traffic, query) = (plain_traffic(), query_for("www.example"));
        traffic.set_system_time(asked_ms);
        send_client_query(&mut traffic, 10, &query).unwrap();
        traffic.set_system_time(answered_ms);
        deliver(
            &mut traffic,
            &response(&query, [address("www.example", PUBLIC)]),
        );
        traffic.set_system_time(again_ms);
        assert_eq!(
            is_repeated(&mut traffic, &query),
            expected,
            "{asked_ms} {again_ms}"
        );
    }
}

#[test]
fn change_that_may_affect_any_name_ends_stored_and_awaited_answers() {
    let changes: [fn(&mut DnsTrafficFilter); 5] = [
        |it| it.apply_plan(&plan_with("server 198.51.100.53"), "192.0.2.9 www.example"),
        |it| {
            it.hold_input();
            it.resume_input(NOW);
        },
        |it| assert!(connect(it, host_endpoint(12, 1_000))),
        |it| deliver(it, &response(&query_for("big.example"), []).truncate()),
        |it| {
            let unreadable = datagram(GATEWAY, host_endpoint(12, 5_000), b"unreadable");
            assert!(it.admit_frame_from_dnsmasq(&unreadable, NOW));
        },
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let (mut traffic, awaited) = (plain_traffic(), query_for("late.example"));
        let stored = answer_www(&mut traffic);
        send_client_query(&mut traffic, 10, &awaited).unwrap();
        change(&mut traffic);
        deliver(&mut traffic, &response(&awaited, []));
        let later = answer_from_cache(&mut traffic, "later.example", Vec::new());
        for query in [stored, awaited, later] {
            assert!(!is_repeated(&mut traffic, &query), "change {number}");
        }
        traffic.set_system_time(START_MS + 1_000);
        let query = answer_www(&mut traffic);
        assert!(is_repeated(&mut traffic, &query), "change {number}");
    }
}

#[test]
fn forwarded_answer_ends_only_the_answers_that_share_a_name_with_it() {
    let mut traffic = plain_traffic();
    let unrelated = answer_www(&mut traffic);
    let records = vec![
        alias("a.example", "cdn.example"),
        address("cdn.example", PUBLIC),
    ];
    let positive = answer_from_cache(&mut traffic, "a.example", records);
    let negative = answer_from_cache(
        &mut traffic,
        "c.example",
        vec![alias("c.example", "cdn.example")],
    );
    assert!(is_repeated(&mut traffic, &positive) && is_repeated(&mut traffic, &negative));

    // dnsmasq forwards only the first of two equal queries.
    let (first, joined) = (query_for("b.example"), query_for("B.example"));
    send_client_query(&mut traffic, 10, &first).unwrap();
    assert!(forward_query_upstream(&mut traffic, &first));
    send_client_query(&mut traffic, 10, &joined).unwrap();
    for query in [&first, &joined] {
        let records = [
            alias("b.example", "CDN.example"),
            address("CDN.example", [203, 0, 113, 81]),
        ];
        deliver(&mut traffic, &response(query, records));
    }
    for query in [positive, negative, first, joined] {
        assert!(!is_repeated(&mut traffic, &query));
    }
    assert!(is_repeated(&mut traffic, &unrelated));
    let afterwards = answer_from_cache(&mut traffic, "cdn.example", Vec::new());
    assert!(is_repeated(&mut traffic, &afterwards));
}

#[test]
fn answer_that_may_vary_or_belong_to_another_query_is_not_stored() {
    let edits: [fn(&mut Message); 10] = [
        |_| {},
        |it| it.answers.push(address("www.example", [203, 0, 113, 81])),
        |it| it.answers[0].ttl = 0,
        |it| it.answers[0].data = Ipv4Addr::new(10, 0, 0, 1).into(),
        |it| it.metadata.response_code = ResponseCode::ServFail,
        |it| it.metadata.truncation = true,
        |it| it.metadata.checking_disabled = true,
        |it| it.queries[0].name = name("WWW.example"),
        |it| it.edns.as_mut().unwrap().flags_mut().dnssec_ok = true,
        |it| {
            it.edns
                .as_mut()
                .unwrap()
                .options_mut()
                .insert(EdnsOption::Unknown(65_001, vec![1]));
        },
    ];
    for (number, edit) in edits.into_iter().enumerate() {
        let mut query = Message::from_vec(&query_for("www.example")).unwrap();
        query.set_edns(Edns::new());
        let (mut traffic, query) = (plain_traffic(), query.to_vec().unwrap());
        let mut answer = response(&query, [address("www.example", PUBLIC)]);
        edit(&mut answer);
        send_client_query(&mut traffic, 10, &query).unwrap();
        deliver(&mut traffic, &answer);
        assert_eq!(
            is_repeated(&mut traffic, &query),
            number == 0,
            "edit {number}"
        );
    }
}

#[test]
fn statistics_and_queries_with_a_shared_id_always_reach_dnsmasq() {
    let mut statistics = question("hits.bind", RecordType::TXT);
    statistics.query_class = DNSClass::CH;
    for (query, count) in [(build_query(statistics), 1), (query_for("www.example"), 2)] {
        let mut traffic = plain_traffic();
        for _ in 0..count {
            send_client_query(&mut traffic, 10, &query).unwrap();
        }
        deliver(&mut traffic, &response(&query, []));
        assert!(!is_repeated(&mut traffic, &query));
    }
}

#[test]
fn alias_of_a_blocked_name_is_screened_and_counted_each_time() {
    let lines = "server 198.51.100.53; block-list ads domain ads.example";
    let (mut traffic, query) = (traffic_with(lines), query_for("shop.example"));
    let lan = *plan_with(lines).interface_names.keys().next().unwrap();
    let frame = datagram(host_endpoint(10, 5_000), GATEWAY, &query);
    for _ in 0..2 {
        assert_eq!(traffic.admit_frame_to_dnsmasq(lan, &frame, NOW), Ok(true));
        deliver(
            &mut traffic,
            &response(&query, [alias("shop.example", "ads.example")]),
        );
    }
    assert_eq!(traffic.counters().blocked_queries, 2);
}

#[test]
fn stored_answers_and_changed_names_are_bounded() {
    let mut traffic = plain_traffic();
    let queries: Vec<_> = (0..=MAX_ANSWERS)
        .map(|it| answer_from_cache(&mut traffic, &format!("n{it}.example"), Vec::new()))
        .collect();
    let repeated = queries.iter().filter(|it| is_repeated(&mut traffic, it));
    assert_eq!(repeated.count(), MAX_ANSWERS);
    for number in 0..=MAX_CHANGED_NAMES {
        assert!(is_repeated(&mut traffic, &queries[0]));
        deliver(
            &mut traffic,
            &response(&query_for(&format!("c{number}.example")), []),
        );
    }
    assert!(!is_repeated(&mut traffic, &queries[0]));
}
