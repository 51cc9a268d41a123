//! Sorts the records of a capture by time, attaches drop reasons, and writes pcapng within the capture's limits.

use std::collections::VecDeque;

use types::Giid;
use wire::capture::pcapng::{self, Direction};

use super::tap::{CaptureOptions, Note, QUEUE_BYTES, QUEUE_FRAMES, Record};

/// Output that may wait for the reader. Further frames count as lost.
const UNREAD_BYTES: usize = 16 << 20;
/// How many records back a drop looks for the arrival of its frame.
const DROP_SEARCH: usize = 1024;

/// Why a capture ended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum CaptureEnd {
    /// It reached its packet limit.
    Count,
    /// It reached its time limit.
    Duration,
    /// The next packet would have exceeded its size limit.
    Size,
    /// It was stopped.
    Request,
}

impl CaptureEnd {
    /// The name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Count => "count",
            Self::Duration => "duration",
            Self::Size => "size",
            Self::Request => "request",
        }
    }
}

pub(crate) struct CaptureFile {
    options: CaptureOptions,
    /// Converts a record's time to Unix time.
    unix_offset_ns: u64,
    staged: VecDeque<Record>,
    staged_bytes: usize,
    interfaces: Vec<Giid>,
    taken_bytes: usize,
    output: Vec<u8>,
    pub(crate) packets: u64,
    pub(crate) lost: u64,
    pub(crate) end: Option<CaptureEnd>,
}

impl CaptureFile {
    /// Describes one interface at once, because libpcap refuses a file without any.
    pub(crate) fn new(
        options: CaptureOptions,
        unix_offset_ns: u64,
        (first, name): (Giid, &str),
    ) -> Self {
        let mut output = Vec::new();
        pcapng::section(&mut output);
        pcapng::interface(&mut output, name, options.snap_length);
        Self {
            options,
            unix_offset_ns,
            staged: VecDeque::new(),
            staged_bytes: 0,
            interfaces: vec![first],
            taken_bytes: 0,
            output,
            packets: 0,
            lost: 0,
            end: None,
        }
    }

    /// Holds a record until [`Self::flush`]. A drop becomes a note on its frame's arrival, if that is still held.
    pub(crate) fn stage(&mut self, record: Record) {
        let is_arrival = |it: &&mut Record| {
            (it.direction, it.note, it.interface)
                == (Direction::Inbound, Note::None, record.interface)
                && it.frame == record.frame
        };
        let mut recent = self.staged.iter_mut().rev().take(DROP_SEARCH);
        if matches!(record.note, Note::Dropped(_))
            && let Some(arrival) = recent.find(is_arrival)
        {
            arrival.note = record.note;
            return;
        }
        self.staged_bytes += record.frame.len();
        let position = self
            .staged
            .partition_point(|it| it.time_ns <= record.time_ns);
        self.staged.insert(position, record);
    }

    /// Writes the records up to `until_ns`, and more if too many are held. The reader has `unread` bytes left.
    pub(crate) fn flush(
        &mut self,
        until_ns: u64,
        unread: usize,
        name: impl Fn(Giid) -> String,
    ) -> Vec<u8> {
        while self.end.is_none() {
            let is_full = self.staged.len() > QUEUE_FRAMES || self.staged_bytes > QUEUE_BYTES;
            let is_due = |it: &mut Record| is_full || it.time_ns <= until_ns;
            let Some(record) = self.staged.pop_front_if(is_due) else {
                break;
            };
            self.staged_bytes -= record.frame.len();
            if unread + self.output.len() > UNREAD_BYTES {
                self.lost += 1;
            } else {
                self.write(&record, &name);
            }
        }
        self.taken_bytes += self.output.len();
        std::mem::take(&mut self.output)
    }

    fn write(&mut self, record: &Record, name: impl Fn(Giid) -> String) {
        let start = self.output.len();
        let mut described = self.interfaces.iter();
        let known = described.position(|it| *it == record.interface);
        let interface = known.unwrap_or_else(|| {
            let name = name(record.interface);
            pcapng::interface(&mut self.output, &name, self.options.snap_length);
            self.interfaces.push(record.interface);
            self.interfaces.len() - 1
        });
        let comment = match record.note {
            Note::None => String::new(),
            Note::FastPath(level) => format!("fast path: {level}"),
            Note::Dropped(reason) => format!("dropped: {}", reason.as_str()),
        };
        let packet = pcapng::Packet {
            interface: interface.try_into().unwrap_or_default(),
            unix_ns: record.time_ns.wrapping_add(self.unix_offset_ns),
            direction: record.direction,
            frame: &record.frame,
            length: record.length,
            comment: &comment,
        };
        pcapng::packet(&mut self.output, &packet);
        if self.taken_bytes + self.output.len() > self.options.max_bytes {
            self.output.truncate(start);
            self.end = Some(CaptureEnd::Size);
        } else {
            self.packets += 1;
            self.end = (self.packets >= self.options.count).then_some(CaptureEnd::Count);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use types::DropReason;
    use wire::capture::Filter;

    use super::super::tap::Tap;
    use super::*;

    const LAN: Giid = Giid(1);

    fn start() -> (Tap, CaptureFile) {
        let options = CaptureOptions {
            filter: Filter::default(),
            interface: None,
            only_dropped: false,
            snap_length: 1500,
            count: u64::MAX,
            max_bytes: usize::MAX,
            duration: Duration::MAX,
        };
        (
            Tap::new(options.clone()),
            CaptureFile::new(options, 0, (LAN, "lan")),
        )
    }

    fn flush(tap: &Tap, file: &mut CaptureFile, unread: usize) -> String {
        tap.drain().for_each(|it| file.stage(it));
        String::from_utf8_lossy(&file.flush(u64::MAX, unread, |_| String::new())).into_owned()
    }

    #[test]
    fn a_drop_marks_the_arrival_unless_that_is_already_written() {
        let (tap, mut file) = start();
        tap.received(LAN, &[1; 60]);
        tap.received(LAN, &[2; 60]);
        for (byte, packets) in [(1, 2), (2, 3)] {
            tap.dropped(LAN, &[byte; 60], DropReason::NoRoute);
            assert!(flush(&tap, &mut file, 0).contains("dropped: no-route"));
            assert_eq!(file.packets, packets);
        }
    }

    #[test]
    fn every_frame_is_written_or_counted_as_lost() {
        let (tap, mut file) = start();
        for _ in 0..5000 {
            tap.sent(LAN, &[0; 1500]);
        }
        flush(&tap, &mut file, UNREAD_BYTES - 10_000);
        let counts = [tap.lost(), file.lost, file.packets];
        assert!(!counts.contains(&0), "{counts:?}");
        assert_eq!(counts.iter().sum::<u64>(), 5000);
    }
}
