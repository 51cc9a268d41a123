//! Merges consecutive TCP segments of one connection into a GSO frame, by the rules of Linux's GRO.
//!
//! Decrypted segments arrive in separate datagrams, so no device can merge them. One large frame costs the kernel far
//! less than its segments, and the device or the kernel splits it again.

use std::net::IpAddr;

use types::Protocol;
use wire::checksum::Sum;
use wire::packet::{Frame, parse};
use wire::{Payload, ethernet, ipv4, ipv6};

use super::{GsoParameters, Offload};

const MAX_MERGED_FRAME_LEN: usize = 65_535;
const TCP_FLAGS_OFFSET: usize = 13;
const TCP_CHECKSUM_OFFSET: usize = 16;
const TCP_ACK: u8 = 0x10;
const TCP_PSH: u8 = 0x08;
const IPV4_DONT_FRAGMENT: u8 = 0x40;
const IPV4_L4_OFFSET: usize = ethernet::HEADER_LEN + ipv4::HEADER_LEN;
const IPV6_L4_OFFSET: usize = ethernet::HEADER_LEN + ipv6::HEADER_LEN;

/// The position and sequence number of a segment's data.
#[derive(Clone, Copy, Debug)]
pub struct MergeableSegment {
    src: IpAddr,
    dst: IpAddr,
    l4_offset: usize,
    headers_len: usize,
    data_len: usize,
    seq: u32,
    is_pushed: bool,
}

impl MergeableSegment {
    /// Describes `frame` if it is a TCP segment with data, no flag but ACK and PSH, and no IP option or extension. Its
    /// checksum must be right, because merging replaces it, and IPv4 needs DF, because merging replaces the ID.
    #[inline]
    pub fn of(frame: &[u8]) -> Option<Self> {
        let Ok(Frame::Ip(ip)) = parse(frame) else {
            return None;
        };
        let Payload::Tcp { seq, .. } = ip.payload else {
            return None;
        };
        let (header, data) = ip.split_l4(frame);
        let (l4_offset, is_atomic) = if ip.src.is_ipv4() {
            let flags = frame.get(ethernet::HEADER_LEN + 6)?;
            (IPV4_L4_OFFSET, flags & IPV4_DONT_FRAGMENT != 0)
        } else {
            (IPV6_L4_OFFSET, true)
        };
        let flags = *header.get(TCP_FLAGS_OFFSET)?;
        let is_mergeable = is_atomic
            && ip.fragment.is_none()
            && flags & !TCP_PSH == TCP_ACK
            && !data.is_empty()
            && l4_offset + header.len() + data.len() == frame.len()
            && ip.has_valid_checksum(frame);
        is_mergeable.then_some(Self {
            src: ip.src,
            dst: ip.dst,
            l4_offset,
            headers_len: l4_offset + header.len(),
            data_len: data.len(),
            seq,
            is_pushed: flags & TCP_PSH != 0,
        })
    }

    /// The byte ranges of the headers that are equal in all segments of a merged frame: all but the lengths, the IPv4
    /// ID, the checksums, the sequence number and the flags.
    const fn invariant_ranges(&self) -> [core::ops::Range<usize>; 6] {
        const IP: usize = ethernet::HEADER_LEN;
        let tcp = self.l4_offset;
        let (before_length, after_length, addresses) = if self.src.is_ipv4() {
            (0..IP + 2, IP + 6..IP + 10, IP + 12..tcp + 4)
        } else {
            (0..IP + 4, IP + 6..IP + 8, IP + 8..tcp + 4)
        };
        [
            before_length,
            after_length,
            addresses,
            tcp + 8..tcp + TCP_FLAGS_OFFSET,
            tcp + 14..tcp + TCP_CHECKSUM_OFFSET,
            tcp + 18..self.headers_len,
        ]
    }
}

/// The frame that is being assembled.
#[derive(Debug, Default)]
pub struct TcpSegmentMerger {
    frame: Vec<u8>,
    /// The first and the last segment in `frame`; `None` if it is empty.
    segments: Option<(MergeableSegment, MergeableSegment)>,
}

impl TcpSegmentMerger {
    /// Discards the content, and starts again with `frame`.
    #[inline]
    pub fn start(&mut self, frame: &[u8], segment: MergeableSegment) {
        self.frame.clear();
        self.frame.extend_from_slice(frame);
        self.segments = Some((segment, segment));
    }

    /// Appends the data of `frame` if it continues the segments so far. Returns whether it did.
    #[inline]
    pub fn try_append(&mut self, frame: &[u8], next: MergeableSegment) -> bool {
        let Some((first, last)) = &mut self.segments else {
            return false;
        };
        let mut ranges = first.invariant_ranges().into_iter();
        let continues = !last.is_pushed
            && last.data_len == first.data_len
            && next.data_len <= first.data_len
            && usize::try_from(next.seq.wrapping_sub(last.seq)) == Ok(last.data_len)
            && self.frame.len() + next.data_len <= MAX_MERGED_FRAME_LEN
            && ranges.all(|it| frame.get(it.clone()) == self.frame.get(it));
        if continues {
            self.frame
                .extend_from_slice(frame.get(next.headers_len..).unwrap_or_default());
            *last = next;
        }
        continues
    }

    /// Returns the finished frame, if there is one. A single segment is returned unchanged.
    #[inline]
    pub fn take(&mut self) -> Option<(&[u8], Offload)> {
        let (first, last) = self.segments.take()?;
        if first.seq == last.seq {
            return Some((&self.frame, Offload::None));
        }
        let tcp_len = u16::try_from(self.frame.len() - first.l4_offset).ok()?;
        let (link_and_ip, tcp) = self.frame.split_at_mut_checked(first.l4_offset)?;
        let ip = link_and_ip.get_mut(ethernet::HEADER_LEN..)?;
        let pseudo_header = match (first.src, first.dst) {
            (IpAddr::V4(src), IpAddr::V4(dst)) => {
                write_u16(ip, 2, tcp_len.checked_add(u16::try_from(ip.len()).ok()?)?)?;
                write_u16(ip, 10, 0)?;
                write_u16(ip, 10, Sum::new().add_bytes(ip).checksum())?;
                Sum::new().add_pseudo_v4((src, dst), Protocol::TCP, tcp_len.into())
            }
            (IpAddr::V6(src), IpAddr::V6(dst)) => {
                write_u16(ip, 4, tcp_len)?;
                Sum::new().add_pseudo_v6((src, dst), Protocol::TCP, tcp_len.into())
            }
            (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return None,
        };
        write_u16(tcp, TCP_CHECKSUM_OFFSET, pseudo_header.fold())?;
        if last.is_pushed {
            *tcp.get_mut(TCP_FLAGS_OFFSET)? |= TCP_PSH;
        }
        let [size, start, headers] =
            [first.data_len, first.l4_offset, first.headers_len].map(|it| u16::try_from(it).ok());
        let parameters = GsoParameters::tcp(first.src.is_ipv4(), size?, start?, headers?);
        Some((&self.frame, Offload::Segments(parameters)))
    }
}

fn write_u16(bytes: &mut [u8], at: usize, value: u16) -> Option<()> {
    *bytes.get_mut(at..)?.first_chunk_mut()? = value.to_be_bytes();
    Some(())
}

#[cfg(test)]
mod tests {
    use types::{Endpoint, FlowKey, MacAddr};
    use wire::build::{FrameParts, TcpHeaderSource, rebuild_frame};

    use super::*;

    fn segment(ends: [&str; 2], (seq, flags): (u32, u8), data: &[u8]) -> Vec<u8> {
        let [src, dst] = ends.map(|it| Endpoint::new(it.parse().unwrap(), 4_000));
        let words = [
            [0; 4],
            seq.to_be_bytes(),
            [7; 4],
            [0x50, flags, 1, 0],
            [0; 4],
        ];
        let parts = FrameParts {
            dst_mac: MacAddr([2, 0, 0, 0, 0, 1]),
            src_mac: MacAddr([2, 0, 0, 0, 0, 2]),
            key: FlowKey {
                src,
                dst,
                protocol: Protocol::TCP,
            },
            tos: 0,
            ttl: 9,
            tcp_header: TcpHeaderSource::Original {
                header: words.as_flattened(),
                data_offset: 0,
                is_last: true,
            },
            data,
        };
        let mut frame = Vec::new();
        rebuild_frame(&mut frame, &parts).unwrap();
        frame
    }

    fn merger_with(frame: &[u8]) -> TcpSegmentMerger {
        let mut merger = TcpSegmentMerger::default();
        merger.start(frame, MergeableSegment::of(frame).unwrap());
        merger
    }

    fn appends(merger: &mut TcpSegmentMerger, frame: &[u8]) -> bool {
        MergeableSegment::of(frame).is_some_and(|it| merger.try_append(frame, it))
    }

    const V4: [&str; 2] = ["192.0.2.1", "192.0.2.2"];

    #[test]
    fn merged_frame_equals_one_large_segment_once_its_checksum_is_completed() {
        for ends in [V4, ["2001:db8::1", "2001:db8::2"]] {
            let start = u32::MAX - 150;
            let mut merger = merger_with(&segment(ends, (start, TCP_ACK), &[1; 100]));
            let pushed = TCP_ACK | TCP_PSH;
            assert!(appends(
                &mut merger,
                &segment(ends, (start + 100, TCP_ACK), &[2; 100])
            ));
            assert!(appends(&mut merger, &segment(ends, (49, pushed), &[3; 30])));
            let (frame, offload) = merger.take().unwrap();
            assert_eq!(offload.wire_counts(frame).packets, 3);
            let (mut frame, l4_offset) = (frame.to_vec(), frame.len() - 250);
            let checksum = Sum::new().add_bytes(&frame[l4_offset..]).checksum();
            write_u16(&mut frame, l4_offset + TCP_CHECKSUM_OFFSET, checksum).unwrap();
            let data = [&[1; 100][..], &[2; 100], &[3; 30]].concat();
            assert_eq!(frame, segment(ends, (start, pushed), &data));
            assert!(merger.take().is_none());
        }
    }

    #[test]
    fn segment_that_does_not_continue_the_first_leaves_it_unchanged() {
        let first = segment(V4, (0, TCP_ACK), &[1; 100]);
        let mut corrupt = segment(V4, (100, TCP_ACK), &[2; 100]);
        corrupt[80] ^= 1;
        for other in [
            segment(V4, (101, TCP_ACK), &[2; 100]),
            segment(V4, (100, TCP_ACK), &[2; 101]),
            segment(V4, (100, TCP_ACK), &[]),
            segment(V4, (100, TCP_ACK | 1), &[2; 100]),
            segment(["192.0.2.1", "192.0.2.3"], (100, TCP_ACK), &[2; 100]),
            corrupt,
        ] {
            let mut merger = merger_with(&first);
            assert!(!appends(&mut merger, &other));
            assert_eq!(merger.take(), Some((&first[..], Offload::None)));
        }
    }

    #[test]
    fn frame_ends_after_a_short_segment_and_at_the_size_limit() {
        let mut merger = merger_with(&segment(V4, (0, TCP_ACK), &[1; 100]));
        assert!(appends(&mut merger, &segment(V4, (100, TCP_ACK), &[2; 50])));
        assert!(!appends(
            &mut merger,
            &segment(V4, (150, TCP_ACK), &[3; 50])
        ));
        let full = |number: u32| segment(V4, (number * 1_400, TCP_ACK), &[1; 1_400]);
        let mut merger = merger_with(&full(0));
        let appended = (1..100).take_while(|it| appends(&mut merger, &full(*it)));
        assert_eq!(appended.count(), 45);
    }
}
