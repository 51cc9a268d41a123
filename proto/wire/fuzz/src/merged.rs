//! Fuzzes the splitting of merged frames: each restored packet parses, and belongs to the frame's flow.

use super::shared::fix_ipv4_checksum;
use wire::merged::GsoFrame;
use wire::packet::{Frame, parse};

/// Fuzzes the splitting of a merged frame into packets. The first byte of `data` is the offset of the transport
/// header, the second is the segment size, and the rest is the frame.
pub fn run(data: &[u8]) {
    let Some((&[transport, size], frame)) = data.split_first_chunk() else {
        return;
    };
    let mut frame = frame.to_vec();
    fix_ipv4_checksum(&mut frame);
    let Ok(Frame::Ip(packet)) = parse(&frame) else {
        return;
    };
    let Some(merged) = GsoFrame::parse(&frame, &packet, transport.into(), size.into()) else {
        return;
    };
    let mut out = Vec::new();
    for index in 0..merged.packet_count() {
        merged.write_packet(index, &mut out).unwrap();
        let Ok(Frame::Ip(piece)) = parse(&out) else {
            panic!("packet {index} is refused");
        };
        assert_eq!(piece.flow_key(), packet.flow_key());
        assert_eq!(piece.layout.ip_end, out.len());
    }
    assert_eq!(merged.write_packet(merged.packet_count(), &mut out), None);
}
