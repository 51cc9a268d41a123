//! Copies frames from the packet threads to a running capture, without blocking them.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use crossbeam_queue::ArrayQueue;
use types::{DropReason, Giid};
use wire::capture::Filter;
use wire::capture::pcapng::Direction;

/// The maximum number of frames in the capture queue. Further frames are counted as lost.
pub(crate) const MAX_QUEUED_FRAMES: usize = 16_384;
pub(crate) const MAX_QUEUED_BYTES: usize = 4 << 20;

/// Which frames a packet capture records, and the limits at which it ends.
#[derive(Clone, Debug)]
pub struct CaptureOptions {
    /// The filter that selects frames. It is applied to frames without their VLAN tag, and to IP
    /// packets without their PPPoE header.
    pub filter: Filter,
    /// The interface to capture on; `None` for all interfaces.
    pub interface: Option<Giid>,
    /// Whether only dropped frames are captured.
    pub only_dropped: bool,
    /// Whether the output is one line of text per frame instead of pcapng.
    pub as_text: bool,
    /// Bytes kept of each frame.
    pub snap_length: u32,
    /// The number of packets after which the capture ends.
    pub max_packets: u64,
    /// The maximum size of the pcapng file.
    pub max_bytes: usize,
    /// The time after which the capture ends.
    pub duration: Duration,
}

/// An annotation on a captured frame: that the fast path forwarded it, or why it was dropped.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum FrameAnnotation {
    None,
    FastPath(&'static str),
    Dropped(DropReason),
}

pub(crate) struct CapturedFrame {
    /// When the frame was captured, in nanoseconds of the monotonic clock that the fast path uses.
    pub(crate) time_ns: u64,
    pub(crate) interface: Giid,
    pub(crate) direction: Direction,
    pub(crate) annotation: FrameAnnotation,
    /// The length of the frame before it was truncated to the snap length.
    pub(crate) original_length: usize,
    pub(crate) frame: Vec<u8>,
}

pub(crate) struct CaptureTap {
    pub(crate) options: CaptureOptions,
    queue: ArrayQueue<CapturedFrame>,
    queued_bytes: AtomicUsize,
    lost: AtomicU64,
}

impl CaptureTap {
    pub(crate) fn new(options: CaptureOptions) -> Self {
        Self {
            options,
            queue: ArrayQueue::new(MAX_QUEUED_FRAMES),
            queued_bytes: AtomicUsize::new(0),
            lost: AtomicU64::new(0),
        }
    }

    #[cold]
    pub(crate) fn record_received(&self, interface: Giid, frame: &[u8]) {
        self.record_if_selected(interface, Direction::Inbound, FrameAnnotation::None, frame);
    }

    #[cold]
    pub(crate) fn record_sent(&self, interface: Giid, frame: &[u8]) {
        self.record_if_selected(interface, Direction::Outbound, FrameAnnotation::None, frame);
    }

    #[cold]
    pub(crate) fn record_dropped(&self, interface: Giid, frame: &[u8], reason: DropReason) {
        let annotation = FrameAnnotation::Dropped(reason);
        self.record_if_selected(interface, Direction::Unknown, annotation, frame);
    }

    fn record_if_selected(
        &self,
        interface: Giid,
        direction: Direction,
        annotation: FrameAnnotation,
        frame: &[u8],
    ) {
        let (options, original_length) = (&self.options, frame.len());
        // The filter must not see credentials either, or a series of captures could test them byte by byte.
        let frame = wire::pppoe::headers_before_credentials(frame).unwrap_or(frame);
        if options.interface.is_some_and(|it| it != interface)
            || (options.only_dropped && annotation == FrameAnnotation::None)
            || !options.filter.matches(frame)
        {
            return;
        }
        let kept = self.truncate(frame);
        let record = || CapturedFrame {
            time_ns: monotonic_now_ns(),
            interface,
            direction,
            annotation,
            original_length,
            frame: kept.to_vec(),
        };
        if self.queued_bytes.fetch_add(kept.len(), Relaxed) > MAX_QUEUED_BYTES
            || self.queue.push(record()).is_err()
        {
            self.queued_bytes.fetch_sub(kept.len(), Relaxed);
            self.lost.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn truncate<'f>(&self, frame: &'f [u8]) -> &'f [u8] {
        let kept = frame.get(..self.options.snap_length as usize);
        kept.unwrap_or(frame)
    }

    pub(crate) fn drain(&self) -> impl Iterator<Item = CapturedFrame> {
        (0..self.queue.len()).map_while(|_| {
            let record = self.queue.pop()?;
            self.queued_bytes.fetch_sub(record.frame.len(), Relaxed);
            Some(record)
        })
    }

    pub(crate) fn lost_frames(&self) -> u64 {
        self.lost.load(Relaxed)
    }
}

/// The current time on the fast path's monotonic clock, so that frames captured in the kernel and in user space sort
/// together.
pub(crate) fn monotonic_now_ns() -> u64 {
    xdp::monotonic_ns().unwrap_or_default()
}
