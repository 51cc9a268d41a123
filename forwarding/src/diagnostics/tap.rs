//! Copies frames from the packet threads to a running capture, without blocking them.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use crossbeam_queue::ArrayQueue;
use types::{DropReason, Giid};
use wire::capture::Filter;
use wire::capture::pcapng::Direction;

/// The limits of the queue. It tail-drops, and counts the frames as lost.
pub(crate) const QUEUE_FRAMES: usize = 16_384;
pub(crate) const QUEUE_BYTES: usize = 4 << 20;

/// What a capture selects, and when it ends.
#[derive(Clone, Debug)]
pub struct CaptureOptions {
    /// Applies to untagged frames.
    pub filter: Filter,
    /// `None` selects all interfaces.
    pub interface: Option<Giid>,
    /// Selects only dropped frames.
    pub only_dropped: bool,
    /// Bytes kept of each frame.
    pub snap_length: u32,
    /// The packet limit.
    pub count: u64,
    /// The file size limit.
    pub max_bytes: usize,
    /// The time limit.
    pub duration: Duration,
}

/// A remark on a captured frame.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Note {
    None,
    FastPath(&'static str),
    Dropped(DropReason),
}

pub(crate) struct Record {
    /// By the clock of the fast path.
    pub(crate) time_ns: u64,
    pub(crate) interface: Giid,
    pub(crate) direction: Direction,
    pub(crate) note: Note,
    /// Before truncation.
    pub(crate) length: usize,
    pub(crate) frame: Vec<u8>,
}

pub(crate) struct Tap {
    pub(crate) options: CaptureOptions,
    queue: ArrayQueue<Record>,
    queued_bytes: AtomicUsize,
    lost: AtomicU64,
}

impl Tap {
    pub(crate) fn new(options: CaptureOptions) -> Self {
        Self {
            options,
            queue: ArrayQueue::new(QUEUE_FRAMES),
            queued_bytes: AtomicUsize::new(0),
            lost: AtomicU64::new(0),
        }
    }

    #[cold]
    pub(crate) fn received(&self, interface: Giid, frame: &[u8]) {
        self.offer(interface, Direction::Inbound, Note::None, frame);
    }

    #[cold]
    pub(crate) fn sent(&self, interface: Giid, frame: &[u8]) {
        self.offer(interface, Direction::Outbound, Note::None, frame);
    }

    #[cold]
    pub(crate) fn dropped(&self, interface: Giid, frame: &[u8], reason: DropReason) {
        self.offer(interface, Direction::Unknown, Note::Dropped(reason), frame);
    }

    fn offer(&self, interface: Giid, direction: Direction, note: Note, frame: &[u8]) {
        let options = &self.options;
        if options.interface.is_some_and(|it| it != interface)
            || (options.only_dropped && note == Note::None)
            || !options.filter.matches(frame)
        {
            return;
        }
        let kept = self.truncate(frame);
        let record = || Record {
            time_ns: now_ns(),
            interface,
            direction,
            note,
            length: frame.len(),
            frame: kept.to_vec(),
        };
        if self.queued_bytes.fetch_add(kept.len(), Relaxed) > QUEUE_BYTES
            || self.queue.push(record()).is_err()
        {
            self.queued_bytes.fetch_sub(kept.len(), Relaxed);
            self.lost.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn truncate<'f>(&self, frame: &'f [u8]) -> &'f [u8] {
        frame
            .get(..self.options.snap_length as usize)
            .unwrap_or(frame)
    }

    /// Takes the records that are queued now.
    pub(crate) fn drain(&self) -> impl Iterator<Item = Record> {
        (0..self.queue.len()).map_while(|_| {
            let record = self.queue.pop()?;
            self.queued_bytes.fetch_sub(record.frame.len(), Relaxed);
            Some(record)
        })
    }

    pub(crate) fn lost(&self) -> u64 {
        self.lost.load(Relaxed)
    }
}

/// The fast path's clock, so that its records and those of user space sort together.
pub(crate) fn now_ns() -> u64 {
    xdp::monotonic_ns().unwrap_or_default()
}
