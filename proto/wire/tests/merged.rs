//! Compares the packets restored from a merged frame with those that the reference model builds one by one.

#![expect(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "tests may panic on failure"
)]

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use wire::merged::GsoFrame;
use wire::packet::{Frame, parse};

use crate::naive::{
    PacketSpec, Transport, any_packet_spec, checksum, ethernet_frame, ip_packet, transport_checksum,
};

#[derive(Clone, Copy, Debug)]
enum Tunnel {
    None,
    Ip,
    Gre { flags: u8 },
    Vxlan { has_checksum: bool },
}

fn any_tunnel() -> impl Strategy<Value = Tunnel> {
    prop_oneof![
        Just(Tunnel::None),
        Just(Tunnel::Ip),
        any::<u8>().prop_map(|it| Tunnel::Gre { flags: it & 0xa0 }),
        any::<bool>().prop_map(|has_checksum| Tunnel::Vxlan { has_checksum }),
    ]
}

/// Adds `number` to the identification, if `packet` is IPv4.
fn with_ipv4_id_increased(mut packet: Vec<u8>, number: usize) -> Vec<u8> {
    if packet[0] >> 4 == 4 {
        let id = u16::from_be_bytes([packet[4], packet[5]]) + u16::try_from(number).unwrap();
        packet[4..6].copy_from_slice(&id.to_be_bytes());
        packet[10..12].fill(0);
        let sum = checksum(&packet[..usize::from(packet[0] & 15) * 4]);
        packet[10..12].copy_from_slice(&sum.to_be_bytes());
    }
    packet
}

/// The frame of `inner` in a `tunnel` between the addresses of `outer`.
fn tunneled_frame(
    inner: &PacketSpec,
    tunnel: Tunnel,
    outer: &PacketSpec,
    number: usize,
) -> Vec<u8> {
    let (src, dst) = (outer.src.ip, outer.dst.ip);
    let packet = with_ipv4_id_increased(inner.packet(), number);
    let bridged = ethernet_frame(&packet);
    let (protocol, message) = match tunnel {
        Tunnel::None => return bridged,
        Tunnel::Ip => (if inner.src.ip.is_ipv4() { 4 } else { 41 }, packet),
        Tunnel::Gre { flags } => {
            let fields = vec![0; 4 * flags.count_ones() as usize];
            let mut message = [&[flags, 0], &bridged[12..14], &fields, &packet].concat();
            if flags & 0x80 != 0 {
                let sum = checksum(&message);
                message[4..6].copy_from_slice(&sum.to_be_bytes());
            }
            (47, message)
        }
        Tunnel::Vxlan { has_checksum } => {
            let [high, low] = u16::try_from(16 + bridged.len()).unwrap().to_be_bytes();
            let headers = [9, 9, 0x12, 0xb5, high, low, 0, 0, 8, 0, 0, 0, 0, 0, 7, 0];
            let mut message = [&headers[..], &bridged].concat();
            if has_checksum {
                let sum = transport_checksum(src, dst, 17, &message);
                message[6..8].copy_from_slice(&if sum == 0 { 0xffff } else { sum }.to_be_bytes());
            }
            (17, message)
        }
    };
    let packet = ip_packet(
        src,
        dst,
        protocol,
        64,
        outer.option_or_extension_count,
        &message,
    );
    ethernet_frame(&with_ipv4_id_increased(packet, number))
}

fn split_gso_frame(frame: &[u8], transport: usize, size: usize) -> Option<Vec<Vec<u8>>> {
    let Ok(Frame::Ip(packet)) = parse(frame) else {
        return None;
    };
    let merged = GsoFrame::parse(frame, &packet, transport, size)?;
    let build = |index| {
        let mut out = Vec::new();
        merged.write_packet(index, &mut out).unwrap();
        out
    };
    Some((0..merged.packet_count()).map(build).collect())
}

/// The expected packet at index `number` when the data of `whole` is split into segments of `size` bytes.
fn nth_segment_spec(whole: &PacketSpec, number: usize, size: usize) -> PacketSpec {
    let mut piece = whole.clone();
    piece.data = whole.data.chunks(size).nth(number).unwrap().to_vec();
    if let Transport::Tcp { seq, flags, .. } = &mut piece.transport {
        *seq = seq.wrapping_add(u32::try_from(number * size).unwrap());
        let is_last = (number + 1) * size >= whole.data.len();
        *flags &= if number == 0 { 0xff } else { 0x7f } & if is_last { 0xff } else { 0xf6 };
    }
    piece
}

#[test]
fn gso_frame_segmentation_matches_the_reference_model() {
    let mut runner = TestRunner::new(Config {
        cases: 1_000,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..Config::default()
    });
    let data = vec(any::<u8>(), 1..600);
    let inputs = (
        any_packet_spec(),
        any_tunnel(),
        any_packet_spec(),
        data,
        20..300_usize,
    );
    let result = runner.run(&inputs, |(inner, tunnel, outer, data, size)| {
        let whole = PacketSpec { data, ..inner };
        let frame = tunneled_frame(&whole, tunnel, &outer, 0);
        // Short frames are not padded, so the transport message ends the frame.
        let transport = frame.len() - whole.l4_bytes().len();
        let expected = [6, 17].contains(&whole.protocol()).then(|| {
            let numbers = 0..whole.data.len().div_ceil(size);
            let build =
                |it| tunneled_frame(&nth_segment_spec(&whole, it, size), tunnel, &outer, it);
            numbers.map(build).collect::<Vec<_>>()
        });
        prop_assert_eq!(split_gso_frame(&frame, transport, size), expected);
        for (transport, size) in [
            (transport, 0),
            (transport + 1, size),
            (0, size),
            (70_000, size),
        ] {
            prop_assert_eq!(split_gso_frame(&frame, transport, size), None);
        }
        Ok(())
    });
    result.unwrap();
}
