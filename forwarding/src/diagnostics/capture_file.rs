//! Sorts the records of a capture by time, attaches drop reasons, and writes pcapng or text within the capture's limits.

use std::collections::VecDeque;

use types::Giid;
use wire::capture::pcapng::{self, Direction};

use super::summary::packet_line;
use super::tap::{
    CaptureOptions, CapturedFrame, FrameAnnotation, MAX_QUEUED_BYTES, MAX_QUEUED_FRAMES,
};

/// The maximum amount of capture output that waits for the reader. Further frames count as lost.
const MAX_UNREAD_BYTES: usize = 16 << 20;
/// How many of the latest records are searched for the arrival of a dropped frame, to attach the drop reason to it.
const RECORDS_SEARCHED_FOR_DROPPED_FRAME: usize = 1024;

/// Why a capture ended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum CaptureEndReason {
    /// The capture reached its packet limit.
    PacketLimit,
    /// The capture reached its time limit.
    TimeLimit,
    /// The next packet would have exceeded the capture's size limit.
    SizeLimit,
    /// The capture was stopped on request, or was not read for too long.
    Stopped,
}

impl CaptureEndReason {
    /// The name of this reason in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::PacketLimit => "count",
            Self::TimeLimit => "duration",
            Self::SizeLimit => "size",
            Self::Stopped => "request",
        }
    }
}

pub(crate) struct CaptureFile {
    options: CaptureOptions,
    /// The offset that is added to a record's monotonic time to get Unix time.
    unix_offset_ns: u64,
    staged: VecDeque<CapturedFrame>,
    staged_bytes: usize,
    interfaces: Vec<Giid>,
    flushed_bytes: usize,
    output: Vec<u8>,
    pub(crate) packets: u64,
    pub(crate) lost_packets: u64,
    pub(crate) end_reason: Option<CaptureEndReason>,
}

impl CaptureFile {
    /// Starts a pcapng file with a description of the interface `first`, because libpcap refuses a file without any.
    pub(crate) fn new(
        options: CaptureOptions,
        unix_offset_ns: u64,
        (first, name): (Giid, &str),
    ) -> Self {
        let mut output = Vec::new();
        if !options.as_text {
            pcapng::write_section(&mut output);
            pcapng::write_interface(&mut output, name, options.snap_length);
        }
        Self {
            options,
            unix_offset_ns,
            staged: VecDeque::new(),
            staged_bytes: 0,
            interfaces: vec![first],
            flushed_bytes: 0,
            output,
            packets: 0,
            lost_packets: 0,
            end_reason: None,
        }
    }

    /// Buffers `record`, in time order, until [`Self::flush`]. A drop is attached to the record of its frame's arrival
    /// instead, if that is still buffered.
    pub(crate) fn buffer_frame(&mut self, record: CapturedFrame) {
        let is_arrival = |it: &&mut CapturedFrame| {
            (it.direction, it.annotation, it.interface)
                == (Direction::Inbound, FrameAnnotation::None, record.interface)
                && it.frame == record.frame
        };
        let mut recent = self
            .staged
            .iter_mut()
            .rev()
            .take(RECORDS_SEARCHED_FOR_DROPPED_FRAME);
        if matches!(record.annotation, FrameAnnotation::Dropped(_))
            && let Some(arrival) = recent.find(is_arrival)
        {
            arrival.annotation = record.annotation;
            return;
        }
        self.staged_bytes += record.frame.len();
        let staged = &mut self.staged;
        let position = staged.partition_point(|it| it.time_ns <= record.time_ns);
        staged.insert(position, record);
    }

    /// Encodes the buffered records up to `until_ns`, or more if the buffer is full, and returns the pcapng bytes.
    /// `unread` is the number of bytes that the reader has not taken yet.
    pub(crate) fn flush(
        &mut self,
        until_ns: u64,
        unread: usize,
        name: impl Fn(Giid) -> String,
    ) -> Vec<u8> {
        while self.end_reason.is_none() {
            let is_full =
                self.staged.len() > MAX_QUEUED_FRAMES || self.staged_bytes > MAX_QUEUED_BYTES;
            let is_due = |it: &mut CapturedFrame| is_full || it.time_ns <= until_ns;
            let Some(record) = self.staged.pop_front_if(is_due) else {
                break;
            };
            self.staged_bytes -= record.frame.len();
            if unread + self.output.len() > MAX_UNREAD_BYTES {
                self.lost_packets += 1;
            } else {
                self.write(&record, &name);
            }
        }
        self.flushed_bytes += self.output.len();
        std::mem::take(&mut self.output)
    }

    fn write(&mut self, record: &CapturedFrame, name: impl Fn(Giid) -> String) {
        let start = self.output.len();
        let mut described = self.interfaces.iter();
        let known = described.position(|it| *it == record.interface);
        let interface = known.unwrap_or_else(|| {
            if !self.options.as_text {
                let name = name(record.interface);
                pcapng::write_interface(&mut self.output, &name, self.options.snap_length);
            }
            self.interfaces.push(record.interface);
            self.interfaces.len() - 1
        });
        let comment = match record.annotation {
            FrameAnnotation::None => String::new(),
            FrameAnnotation::FastPath(level) => format!("fast path: {level}"),
            FrameAnnotation::Dropped(reason) => format!("dropped: {}", reason.as_str()),
        };
        let packet = pcapng::Packet {
            interface_index: interface.try_into().unwrap_or_default(),
            unix_ns: record.time_ns.wrapping_add(self.unix_offset_ns),
            direction: record.direction,
            frame: &record.frame,
            original_len: record.original_length,
            comment: &comment,
        };
        if self.options.as_text {
            self.output
                .extend(packet_line(&packet, &name(record.interface)).bytes());
        } else {
            pcapng::write_packet(&mut self.output, &packet);
        }
        if self.flushed_bytes + self.output.len() > self.options.max_bytes {
            self.output.truncate(start);
            self.end_reason = Some(CaptureEndReason::SizeLimit);
        } else {
            self.packets += 1;
            self.end_reason =
                (self.packets >= self.options.max_packets).then_some(CaptureEndReason::PacketLimit);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use types::DropReason;
    use wire::capture::Filter;

    use super::super::tap::CaptureTap;
    use super::*;

    const LAN: Giid = Giid(1);

    fn start_capture() -> (CaptureTap, CaptureFile) {
        let options = CaptureOptions {
            filter: Filter::default(),
            interface: None,
            only_dropped: false,
            as_text: false,
            snap_length: 1500,
            max_packets: u64::MAX,
            max_bytes: usize::MAX,
            duration: Duration::MAX,
        };
        (
            CaptureTap::new(options.clone()),
            CaptureFile::new(options, 0, (LAN, "lan")),
        )
    }

    fn flush_to_text(tap: &CaptureTap, file: &mut CaptureFile, unread: usize) -> String {
        tap.drain().for_each(|it| file.buffer_frame(it));
        String::from_utf8_lossy(&file.flush(u64::MAX, unread, |_| String::new())).into_owned()
    }

    #[test]
    fn drop_reason_is_attached_to_the_frames_arrival_record_until_that_is_written() {
        let (tap, mut file) = start_capture();
        tap.record_received(LAN, &[1; 60]);
        tap.record_received(LAN, &[2; 60]);
        for (byte, packets) in [(1, 2), (2, 3)] {
            tap.record_dropped(LAN, &[byte; 60], DropReason::NoRoute);
            assert!(flush_to_text(&tap, &mut file, 0).contains("dropped: no-route"));
            assert_eq!(file.packets, packets);
        }
    }

    #[test]
    fn every_frame_is_written_or_counted_as_lost() {
        let (tap, mut file) = start_capture();
        for _ in 0..5000 {
            tap.record_sent(LAN, &[0; 1500]);
        }
        flush_to_text(&tap, &mut file, MAX_UNREAD_BYTES - 10_000);
        let counts = [tap.lost_frames(), file.lost_packets, file.packets];
        assert!(!counts.contains(&0), "{counts:?}");
        assert_eq!(counts.iter().sum::<u64>(), 5000);
    }
}
