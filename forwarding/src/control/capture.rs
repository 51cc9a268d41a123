//! Runs a packet capture on a thread of its own.
//!
//! ```text
//!  XDP and TC ── filter ─► ring buffer ─┐
//!  workers ───── filter ─► Tap ─────────┴─► CaptureFile ─► unread output ─► Capture::read
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::Mutex;
use types::{Giid, Instant};
use wire::capture::pcapng::Direction;
use xdp::{InterfaceSlot, LoadError};

use crate::control::context::DataPlaneContext;
use crate::control::handle::Handle;
use crate::diagnostics::capture_file::{CaptureEndReason, CaptureFile};
use crate::diagnostics::tap::{
    CaptureOptions, CaptureTap, CapturedFrame, FrameAnnotation, monotonic_now_ns,
};
use crate::fast_path::FastPath;

const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long a captured packet is held before it is written, so that earlier packets from other CPUs and its drop reason
/// can arrive.
const PACKET_SORTING_DELAY_NS: u64 = 200_000_000;
const UNREAD_CAPTURE_TIMEOUT: Duration = Duration::from_secs(70);

/// Why a capture did not start.
#[derive(Debug, thiserror::Error)]
pub enum CaptureError {
    /// Another capture is running; a node runs only one at a time.
    #[error("another capture is running on this node; stop it or wait for its end")]
    Busy,
    /// The BPF maps are inaccessible.
    #[error("cannot capture in the fast path: {0}")]
    FastPath(#[from] LoadError),
    /// The capture thread could not be created.
    #[error("cannot start the capture thread: {0}")]
    Thread(#[from] io::Error),
}

/// The progress of a capture.
#[derive(Clone, Copy, Debug, Default)]
pub struct CaptureStatus {
    /// Packets in the file so far.
    pub packets: u64,
    /// The number of matching packets that were not captured because a buffer was full.
    pub lost_packets: u64,
    /// Why the capture ended; `None` while it runs.
    pub end_reason: Option<CaptureEndReason>,
}

#[derive(Default)]
struct CaptureOutput {
    unread: VecDeque<u8>,
    status: CaptureStatus,
    read_at: Instant,
    is_stopping: bool,
}

/// A packet capture. Dropping it stops its thread and waits for it.
pub struct Capture {
    output: Arc<Mutex<CaptureOutput>>,
    clock: runtime::Clock,
    thread: Option<JoinHandle<()>>,
}

impl Capture {
    /// Starts a capture, which includes every packet that arrives after this call.
    pub fn start(data_plane: &Handle, options: CaptureOptions) -> Result<Self, CaptureError> {
        let (context, clock) = (Arc::clone(&data_plane.0), data_plane.0.factory.clock);
        let tap = Arc::new(CaptureTap::new(options.clone()));
        let (slot, new) = (&context.shared.capture_tap, Some(Arc::clone(&tap)));
        if slot
            .compare_and_swap(&None::<Arc<CaptureTap>>, new)
            .is_some()
        {
            return Err(CaptureError::Busy);
        }
        let output = Arc::new(Mutex::new(CaptureOutput {
            read_at: clock.now(),
            ..CaptureOutput::default()
        }));
        let topology = Arc::clone(&context.running_plan.load().topology);
        let first = topology.interfaces.first().map(|it| it.plan.giid);
        let first = options.interface.or(first).unwrap_or(Giid(0));
        let unix_ns = clock.unix_millis().saturating_mul(1_000_000);
        let unix_offset_ns = unix_ns.wrapping_sub(monotonic_now_ns());
        let name = interface_name(&context, first);
        let mut collector = CaptureCollector {
            deadline: clock.now() + options.duration,
            file: CaptureFile::new(options, unix_offset_ns, (first, &name)),
            output: Arc::clone(&output),
            xdp_capture: None,
            device_slot: None,
            tap,
            context,
        };
        collector.start_fast_path_capture()?;
        let builder = thread::Builder::new().name("capture".to_owned());
        let thread = builder.spawn(|| collector.run())?;
        Ok(Self {
            output,
            clock,
            thread: Some(thread),
        })
    }

    /// Takes up to `limit` unread bytes of the pcapng file, with the capture's status. Once the capture has ended,
    /// fewer than `limit` bytes mark the end of the file.
    pub fn read(&self, limit: usize) -> (Vec<u8>, CaptureStatus) {
        let mut output = self.output.lock();
        output.read_at = self.clock.now();
        let length = output.unread.len().min(limit);
        let data = output.unread.drain(..length).collect();
        (data, output.status)
    }

    /// The time since the capture's output was last read.
    pub fn time_since_last_read(&self) -> Duration {
        let now = self.clock.now();
        now.saturating_since(self.output.lock().read_at)
    }

    /// Ends the capture. Its packets stay readable.
    pub fn stop(&self) {
        self.output.lock().is_stopping = true;
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        self.stop();
        if self.thread.take().is_some_and(|it| it.join().is_err()) {
            tracing::error!("the capture thread failed");
        }
    }
}

struct CaptureCollector {
    context: Arc<DataPlaneContext>,
    tap: Arc<CaptureTap>,
    xdp_capture: Option<xdp::Capture>,
    /// The fast path's device slot of the interface being captured, if one is selected.
    device_slot: Option<InterfaceSlot>,
    file: CaptureFile,
    output: Arc<Mutex<CaptureOutput>>,
    deadline: Instant,
}

impl CaptureCollector {
    fn start_fast_path_capture(&mut self) -> Result<(), LoadError> {
        let options = &self.tap.options;
        // The fast path drops nothing.
        let fast_path = self.context.shared.fast_path();
        let fast_path = fast_path.filter(|_| !options.only_dropped);
        self.xdp_capture = fast_path.map(FastPath::capture).transpose()?;
        match &mut self.xdp_capture {
            Some(kernel) if options.interface.is_none() => {
                kernel.start(&options.filter.encode(), None, options.snap_length)
            }
            Some(_) | None => self.restart_if_device_slot_changed(),
        }
    }

    fn restart_if_device_slot_changed(&mut self) -> Result<(), LoadError> {
        let (options, shared) = (&self.tap.options, &self.context.shared);
        let device_slot = |it| shared.fast_path()?.device_slot(it);
        let slot = options.interface.and_then(device_slot);
        if std::mem::replace(&mut self.device_slot, slot) != slot
            && let Some(kernel) = &mut self.xdp_capture
        {
            kernel.stop();
            if slot.is_some() {
                kernel.start(&options.filter.encode(), slot, options.snap_length)?;
            }
        }
        Ok(())
    }

    fn run(mut self) {
        while self.file.end_reason.is_none() {
            thread::sleep(POLL_INTERVAL);
            if let Err(error) = self.restart_if_device_slot_changed() {
                tracing::warn!(%error, "cannot capture in the fast path");
            }
            let (end, unread) = self.end_reason_and_unread_bytes();
            let until_ns = end.map_or(
                monotonic_now_ns().saturating_sub(PACKET_SORTING_DELAY_NS),
                |_| u64::MAX,
            );
            self.collect_fast_path_packets();
            self.tap.drain().for_each(|it| self.file.buffer_frame(it));
            let name = |giid| interface_name(&self.context, giid);
            let data = self.file.flush(until_ns, unread, name);
            self.file.end_reason = self.file.end_reason.or(end);
            let kernel = self.xdp_capture.as_ref();
            let kernel_lost = kernel.map_or(0, xdp::Capture::lost_frames);
            let lost_packets = self.file.lost_packets + self.tap.lost_frames() + kernel_lost;
            let mut output = self.output.lock();
            output.unread.extend(data);
            output.status = CaptureStatus {
                packets: self.file.packets,
                lost_packets,
                end_reason: self.file.end_reason,
            };
        }
    }

    /// Why the capture must end now, if it must, and the number of unread output bytes.
    fn end_reason_and_unread_bytes(&self) -> (Option<CaptureEndReason>, usize) {
        let (now, output) = (self.context.factory.clock.now(), self.output.lock());
        let end = if output.is_stopping
            || now.saturating_since(output.read_at) > UNREAD_CAPTURE_TIMEOUT
        {
            Some(CaptureEndReason::Stopped)
        } else {
            (now >= self.deadline).then_some(CaptureEndReason::TimeLimit)
        };
        (end, output.unread.len())
    }

    fn collect_fast_path_packets(&mut self) {
        let (Some(kernel), Some(fast_path)) =
            (&mut self.xdp_capture, self.context.shared.fast_path())
        else {
            return;
        };
        let mut interfaces = BTreeMap::new();
        kernel.read(|sample| {
            if sample.needs_userspace_filtering && !self.tap.options.filter.matches(sample.frame) {
                return;
            }
            let find = || fast_path.interface_in_slot(sample.interface_slot);
            let Some(interface) = *interfaces.entry(sample.interface_slot).or_insert_with(find)
            else {
                self.file.lost_packets += 1;
                return;
            };
            self.file.buffer_frame(CapturedFrame {
                time_ns: sample.time_ns,
                interface,
                direction: if sample.is_outbound {
                    Direction::Outbound
                } else {
                    Direction::Inbound
                },
                annotation: FrameAnnotation::FastPath(if sample.is_from_tc_program {
                    "tc"
                } else {
                    "xdp"
                }),
                original_length: sample.original_length,
                frame: self.tap.truncate(sample.frame).to_vec(),
            });
        });
    }
}

impl Drop for CaptureCollector {
    fn drop(&mut self) {
        // The tap also reserves the ring buffer, so it goes last.
        self.xdp_capture = None;
        self.context.shared.capture_tap.store(None);
    }
}

fn interface_name(context: &DataPlaneContext, giid: Giid) -> String {
    let live = context.running_plan.load();
    let interface = live.topology.by_giid(giid);
    interface.map_or_else(|| giid.0.to_string(), |it| it.plan.name.to_string())
}
