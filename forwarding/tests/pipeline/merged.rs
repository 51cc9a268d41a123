//! Frames that GRO has merged.

use forwarding::Outcome;
use forwarding::io::port::{Offload, VnetHeader};
use types::{Direction, DropReason, TrafficCounts};
use wire::packet::{Frame, IpPacket, parse};

use crate::support::frames::FrameBuilder;
use crate::support::{
    CLIENT_MAC, DMZ_HOST, LAN, SERVER, SOURCE_NAT_IP, TestBench, frame_from_client,
};

const TCP_GSO_TYPE_AND_CHECKSUM_OFFSET: (u8, u16) = (1, 16);
const UDP_GSO_TYPE_AND_CHECKSUM_OFFSET: (u8, u16) = (5, 6);

/// The kernel's description of a merged frame whose innermost transport header is at `start`.
fn gso_offload((kind, checksum_offset): (u8, u16), start: u16, size: u16) -> Offload {
    let [[a, b], [c, d], [e, f]] = [size, start, checksum_offset].map(u16::to_ne_bytes);
    VnetHeader::from_bytes([1, kind, 0, 0, a, b, c, d, e, f]).offload()
}

fn parse_ip_packet(frame: &[u8]) -> IpPacket {
    let Ok(Frame::Ip(ip)) = parse(frame) else {
        panic!("{frame:02x?}");
    };
    ip
}

fn forward_traffic_counts(bench: &TestBench) -> TrafficCounts {
    let (_, session) = bench.shards[0].table().iter().next().unwrap();
    session.traffic_counts(Direction::Forward)
}

#[test]
fn gro_merged_tunnel_packets_are_translated_and_sent_one_by_one() {
    let data: Vec<u8> = (0..251).cycle().take(3_500).collect();
    let inside = FrameBuilder::new(CLIENT_MAC, CLIENT_MAC, "198.19.0.1", "198.19.0.2");
    let inner = inside.tcp((40_000, 9), 0x10, 1, 1, &data);
    let client = frame_from_client(SERVER).dont_fragment();
    let vxlan = [&[8, 0, 0, 0, 0, 0, 7, 0], &inner[..]].concat();
    for frame in [
        client.ip_frame(4, &inner[14..]),
        client.ip_frame(47, &[&[0, 0, 8, 0], &inner[14..]].concat()),
        client.udp(40_000, 4_789, &vxlan),
    ] {
        let mut bench = TestBench::active();
        let inner_at = frame.len() - data.len() - 40;
        let offload = gso_offload(
            TCP_GSO_TYPE_AND_CHECKSUM_OFFSET,
            u16::try_from(inner_at + 20).unwrap(),
            1_000,
        );
        let result = bench.receive_on_shard(0, LAN, frame, offload);
        assert_eq!(result, Ok(Outcome::Sent));
        let (sent, mut arrived, mut bytes) = (bench.take_sent_frames(), Vec::new(), 0);
        for (_, frame) in &sent {
            let outer = parse_ip_packet(frame);
            assert_eq!(outer.src.to_string(), SOURCE_NAT_IP);
            assert!(outer.protocol.is_portless() || outer.has_valid_checksum(frame));
            let inner = [&frame[..14], &frame[inner_at..]].concat();
            assert!(parse_ip_packet(&inner).has_valid_checksum(&inner));
            arrived.extend_from_slice(parse_ip_packet(&inner).split_l4(&inner).1);
            bytes += outer.ip_len() as u64;
        }
        assert_eq!((sent.len(), &arrived), (4, &data));
        assert_eq!(bench.outbox.sent_frame_offloads, [Offload::None; 4]);
        assert_eq!(
            forward_traffic_counts(&bench),
            TrafficCounts { packets: 4, bytes }
        );
    }
}

#[test]
fn gro_merged_packets_without_df_are_fragmented_for_a_smaller_mtu() {
    let client = frame_from_client(DMZ_HOST);
    for (frame, kind) in [
        (
            client.tcp((40_000, 443), 0x10, 2, 1, &[5; 2_900]),
            TCP_GSO_TYPE_AND_CHECKSUM_OFFSET,
        ),
        (
            client.udp(40_000, 443, &[5; 2_900]),
            UDP_GSO_TYPE_AND_CHECKSUM_OFFSET,
        ),
    ] {
        let mut bench = TestBench::active();
        bench.assert_forwarded(LAN, client.tcp((40_000, 443), 0x02, 1, 0, b""));
        let result = bench.receive_on_shard(0, LAN, frame, gso_offload(kind, 34, 1_400));
        assert_eq!(result, Ok(Outcome::Sent));
        let sent: Vec<_> = bench
            .take_sent_frames()
            .iter()
            .map(|it| parse_ip_packet(&it.1))
            .collect();
        assert!(sent.iter().all(|it| it.ip_len() <= 1_000));
        let ids: Vec<_> = sent.iter().map(|it| Some(it.fragment?.id)).collect();
        let [first, second] = [0, 1].map(|it| Some(ids[0].unwrap() + it));
        assert_eq!(ids, [first, first, second, second, None]);
    }
}

#[test]
fn gro_merged_tcp_frame_is_counted_as_its_individual_segments() {
    let mut bench = TestBench::active();
    let client = frame_from_client(DMZ_HOST).dont_fragment();
    bench.assert_forwarded(LAN, client.tcp((40_000, 443), 0x02, 1, 0, b""));
    let frame = client.tcp((40_000, 443), 0x10, 2, 1, &[5; 4_000]);
    let result = bench.receive_on_shard(
        0,
        LAN,
        frame.clone(),
        gso_offload(TCP_GSO_TYPE_AND_CHECKSUM_OFFSET, 34, 900),
    );
    assert_eq!(result, Ok(Outcome::Sent));
    let (packets, bytes) = (6, 6 * 40 + 4_000);
    assert_eq!(
        forward_traffic_counts(&bench),
        TrafficCounts { packets, bytes }
    );
    assert_eq!(bench.counters[0].packets_forwarded.get(), packets);

    let result = bench.receive_on_shard(
        0,
        LAN,
        frame,
        gso_offload(TCP_GSO_TYPE_AND_CHECKSUM_OFFSET, 34, 1_000),
    );
    assert_eq!(result, Err(DropReason::TooBig));
    assert_eq!(bench.drop_count(DropReason::TooBig), 4);
}

#[test]
fn gro_frame_whose_headers_contradict_its_offload_info_is_dropped_and_counted() {
    let mut bench = TestBench::active();
    let frame = frame_from_client(SERVER).ip_frame(47, &[0; 3_000]);
    for start in [0, 34, 58, u16::MAX] {
        let result = bench.receive_on_shard(
            0,
            LAN,
            frame.clone(),
            gso_offload(TCP_GSO_TYPE_AND_CHECKSUM_OFFSET, start, 1_000),
        );
        assert_eq!(result, Err(DropReason::Malformed));
    }
    assert_eq!(bench.drop_count(DropReason::Malformed), 4);
    assert_eq!(bench.take_sent_frames(), []);
}
