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

use crate::control::context::Context;
use crate::control::handle::Handle;
use crate::diagnostics::capture_file::{CaptureEnd, CaptureFile};
use crate::diagnostics::tap::{CaptureOptions, CapturedFrame, FrameAnnotation, Tap, now_ns};
use crate::fast_path::FastPath;

const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long a captured packet is held before it is written, so that earlier packets from other CPUs and its drop reason
/// can arrive.
const REORDER_DELAY_NS: u64 = 200_000_000;
/// A capture that is not read for this long stops.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(70);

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
    pub lost: u64,
    /// Why the capture ended; `None` while it runs.
    pub end: Option<CaptureEnd>,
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
        let tap = Arc::new(Tap::new(options.clone()));
        let (slot, new) = (&context.shared.capture_tap, Some(Arc::clone(&tap)));
        if slot.compare_and_swap(&None::<Arc<Tap>>, new).is_some() {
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
        let unix_offset_ns = unix_ns.wrapping_sub(now_ns());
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
        collector.start_fast_path()?;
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
    pub fn idle_time(&self) -> Duration {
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
    context: Arc<Context>,
    tap: Arc<Tap>,
    xdp_capture: Option<xdp::Capture>,
    /// The fast path's device slot of the interface being captured, if one is selected.
    device_slot: Option<InterfaceSlot>,
    file: CaptureFile,
    output: Arc<Mutex<CaptureOutput>>,
    deadline: Instant,
}

impl CaptureCollector {
    fn start_fast_path(&mut self) -> Result<(), LoadError> {
        let options = &self.tap.options;
        // The fast path drops nothing.
        let fast_path = self.context.shared.fast_path();
        let fast_path = fast_path.filter(|_| !options.only_dropped);
        self.xdp_capture = fast_path.map(FastPath::capture).transpose()?;
        match &mut self.xdp_capture {
            Some(kernel) if options.interface.is_none() => {
                kernel.start(&options.filter.encode(), None, options.snap_length)
            }
            Some(_) | None => self.restart_if_interface_moved(),
        }
    }

    /// Restarts the fast-path capture if a commit has moved the captured interface to another device slot.
    fn restart_if_interface_moved(&mut self) -> Result<(), LoadError> {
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
        while self.file.end.is_none() {
            thread::sleep(POLL_INTERVAL);
            if let Err(error) = self.restart_if_interface_moved() {
                tracing::warn!(%error, "cannot capture in the fast path");
            }
            let (end, unread) = self.end_reason_and_unread_bytes();
            let until_ns = end.map_or(now_ns().saturating_sub(REORDER_DELAY_NS), |_| u64::MAX);
            self.read_fast_path();
            self.tap.drain().for_each(|it| self.file.buffer_frame(it));
            let name = |giid| interface_name(&self.context, giid);
            let data = self.file.flush(until_ns, unread, name);
            self.file.end = self.file.end.or(end);
            let kernel = self.xdp_capture.as_ref();
            let kernel_lost = kernel.map_or(0, xdp::Capture::lost_frames);
            let lost = self.file.lost + self.tap.lost_frames() + kernel_lost;
            let mut output = self.output.lock();
            output.unread.extend(data);
            output.status = CaptureStatus {
                packets: self.file.packets,
                lost,
                end: self.file.end,
            };
        }
    }

    /// Why the capture must end now, if it must, and the number of unread output bytes.
    fn end_reason_and_unread_bytes(&self) -> (Option<CaptureEnd>, usize) {
        let (now, output) = (self.context.factory.clock.now(), self.output.lock());
        let end = if output.is_stopping || now.saturating_since(output.read_at) > UNREAD_TIMEOUT {
            Some(CaptureEnd::Stopped)
        } else {
            (now >= self.deadline).then_some(CaptureEnd::TimeLimit)
        };
        (end, output.unread.len())
    }

    fn read_fast_path(&mut self) {
        let (Some(kernel), Some(fast_path)) =
            (&mut self.xdp_capture, self.context.shared.fast_path())
        else {
            return;
        };
        let mut interfaces = BTreeMap::new();
        kernel.read(|sample| {
            if sample.is_unfiltered && !self.tap.options.filter.matches(sample.frame) {
                return;
            }
            let find = || fast_path.interface_in_slot(sample.interface_slot);
            let Some(interface) = *interfaces.entry(sample.interface_slot).or_insert_with(find)
            else {
                self.file.lost += 1;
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
                annotation: FrameAnnotation::FastPath(if sample.is_tc { "tc" } else { "xdp" }),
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

fn interface_name(context: &Context, giid: Giid) -> String {
    let live = context.running_plan.load();
    let interface = live.topology.by_giid(giid);
    interface.map_or_else(|| giid.0.to_string(), |it| it.plan.name.to_string())
}
