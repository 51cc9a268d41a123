//! Tests of session setup and removal statistics.

use std::time::Duration;

use forwarding::stats::sessions::{Ending, Transport};

use crate::support::{
    LAN, SERVER, TestBench, WAN, frame_from_client, frame_from_server, source_port,
};

const FIN: u8 = 0x01;
const SYN: u8 = 0x02;
const RST: u8 = 0x04;
const ACK: u8 = 0x10;

#[test]
fn each_ended_session_is_counted_under_one_reason() {
    let mut bench = TestBench::active();
    // The client's flags, and the server's answer to each.
    let exchanges: [&[(u8, u8)]; 3] = [
        &[(SYN, RST | ACK)],
        &[(SYN, SYN | ACK), (ACK, ACK)],
        &[
            (SYN, SYN | ACK),
            (ACK, ACK),
            (FIN | ACK, FIN | ACK),
            (ACK, ACK),
        ],
    ];
    for (port, exchange) in (40_000..).zip(exchanges) {
        for (asked, answered) in exchange {
            let frame = frame_from_client(SERVER).tcp((port, 443), *asked, 1, 1, b"");
            bench.receive(LAN, frame).unwrap();
            let external = source_port(&bench.take_single_sent_frame().1);
            let frame = frame_from_server().tcp((443, external), *answered, 1, 1, b"");
            bench.receive(WAN, frame).unwrap();
            bench.take_sent_frames();
        }
    }
    bench.advance(Duration::from_hours(3));
    while bench.shards[0].expire_sessions_and_frames(&mut bench.outbox) {}
    let session_stats = &bench.counters[0].session_stats;
    assert_eq!(
        Ending::ALL.map(|it| session_stats.ended_session_count(it)),
        [1, 1, 1, 0, 0, 0, 0, 0, 0, 0]
    );
    assert_eq!(session_stats.lifetimes().sum, Duration::from_hours(9));
}

#[test]
fn session_setup_time_includes_queueing_and_ends_with_the_batch() {
    let (mut bench, ms) = (TestBench::active(), Duration::from_millis);
    let stray = frame_from_client(SERVER).tcp((40_000, 443), ACK, 1, 1, b"");
    bench.receive(LAN, stray).unwrap_err();
    bench.shards[0].record_setup_times(bench.now + ms(1));
    bench.shards[0].set_overloaded(true);
    bench
        .receive(LAN, frame_from_client(SERVER).udp(5_000, 53, b"?"))
        .unwrap();
    bench.advance(ms(7));
    let mut input = bench.shards[0].pop_first_packet().unwrap();
    bench.shards[0]
        .process_first_packet(&mut input, &mut bench.outbox)
        .unwrap();
    bench.shards[0].record_setup_times(bench.now + ms(1));
    let session_stats = &bench.counters[0].session_stats;
    let found = [
        (Transport::Tcp, false),
        (Transport::Udp, true),
        (Transport::Udp, false),
    ]
    .map(|(it, is_opened)| session_stats.setup_times(it, is_opened));
    assert_eq!(
        found.map(|it| (it.count(), it.sum)),
        [(1, ms(1)), (1, ms(8)), (0, ms(0))]
    );
}
