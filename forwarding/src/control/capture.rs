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
use xdp::{DevicePlace, LoadError};

use crate::control::context::Context;
use crate::control::handle::Handle;
use crate::diagnostics::capture_file::{CaptureEnd, CaptureFile};
use crate::diagnostics::tap::{CaptureOptions, Note, Record, Tap, now_ns};
use crate::fast_path::FastPath;

const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long a record waits for earlier ones from other CPUs, and for its drop reason.
const HOLD_NS: u64 = 200_000_000;
/// A capture that is not read for this long stops.
const ABANDONED: Duration = Duration::from_secs(70);

/// Why a capture did not start.
#[derive(Debug, thiserror::Error)]
pub enum CaptureError {
    /// A node runs one at a time.
    #[error("another capture is running on this node; stop it or wait for its end")]
    Busy,
    /// The BPF maps are inaccessible.
    #[error("cannot capture in the fast path: {0}")]
    FastPath(#[from] LoadError),
    /// The system refused a thread.
    #[error("cannot start the capture thread: {0}")]
    Thread(#[from] io::Error),
}

/// The progress of a capture.
#[derive(Clone, Copy, Debug, Default)]
pub struct CaptureStatus {
    /// Packets in the file so far.
    pub packets: u64,
    /// Matching packets that found a buffer full.
    pub lost: u64,
    /// `None` while it runs.
    pub end: Option<CaptureEnd>,
}

#[derive(Default)]
struct Output {
    unread: VecDeque<u8>,
    status: CaptureStatus,
    read_at: Instant,
    is_stopping: bool,
}

/// A packet capture. Dropping it stops its thread and waits for it.
pub struct Capture {
    output: Arc<Mutex<Output>>,
    clock: runtime::Clock,
    thread: Option<JoinHandle<()>>,
}

impl Capture {
    /// Starts a capture, which includes every packet that arrives after this call.
    pub fn start(data_plane: &Handle, options: CaptureOptions) -> Result<Self, CaptureError> {
        let (context, clock) = (Arc::clone(&data_plane.0), data_plane.0.factory.clock);
        let tap = Arc::new(Tap::new(options.clone()));
        let slot = &context.shared.tap;
        if slot
            .compare_and_swap(&None::<Arc<Tap>>, Some(Arc::clone(&tap)))
            .is_some()
        {
            return Err(CaptureError::Busy);
        }
        let output = Arc::new(Mutex::new(Output {
            read_at: clock.now(),
            ..Output::default()
        }));
        let topology = Arc::clone(&context.running_plan.load().topology);
        let first = topology.interfaces.first().map(|it| it.plan.giid);
        let first = options.interface.or(first).unwrap_or(Giid(0));
        let unix_offset_ns = clock
            .unix_millis()
            .saturating_mul(1_000_000)
            .wrapping_sub(now_ns());
        let name = interface_name(&context, first);
        let mut collector = Collector {
            deadline: clock.now() + options.duration,
            file: CaptureFile::new(options, unix_offset_ns, (first, &name)),
            output: Arc::clone(&output),
            kernel: None,
            place: None,
            tap,
            context,
        };
        collector.start_fast_path()?;
        let thread = thread::Builder::new()
            .name("capture".to_owned())
            .spawn(|| collector.run())?;
        Ok(Self {
            output,
            clock,
            thread: Some(thread),
        })
    }

    /// Takes up to `limit` bytes of the pcapng file. After the end, a shorter part is the last.
    pub fn read(&self, limit: usize) -> (Vec<u8>, CaptureStatus) {
        let mut output = self.output.lock();
        output.read_at = self.clock.now();
        let length = output.unread.len().min(limit);
        let data = output.unread.drain(..length).collect();
        (data, output.status)
    }

    /// The time since the last read.
    pub fn idle_time(&self) -> Duration {
        self.clock
            .now()
            .saturating_since(self.output.lock().read_at)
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

struct Collector {
    context: Arc<Context>,
    tap: Arc<Tap>,
    kernel: Option<xdp::Capture>,
    /// Where the fast path has the selected interface.
    place: Option<DevicePlace>,
    file: CaptureFile,
    output: Arc<Mutex<Output>>,
    deadline: Instant,
}

impl Collector {
    fn start_fast_path(&mut self) -> Result<(), LoadError> {
        let options = &self.tap.options;
        // The fast path drops nothing.
        let fast_path = self.context.shared.fast_path();
        let fast_path = fast_path.filter(|_| !options.only_dropped);
        self.kernel = fast_path.map(FastPath::capture).transpose()?;
        match &mut self.kernel {
            Some(kernel) if options.interface.is_none() => {
                kernel.start(&options.filter.encode(), None, options.snap_length)
            }
            Some(_) | None => self.follow_interface(),
        }
    }

    /// A commit may give the selected interface another slot.
    fn follow_interface(&mut self) -> Result<(), LoadError> {
        let options = &self.tap.options;
        let place = options
            .interface
            .and_then(|it| self.context.shared.fast_path()?.device_slot(it));
        if std::mem::replace(&mut self.place, place) != place
            && let Some(kernel) = &mut self.kernel
        {
            kernel.stop();
            if place.is_some() {
                kernel.start(&options.filter.encode(), place, options.snap_length)?;
            }
        }
        Ok(())
    }

    fn run(mut self) {
        while self.file.end.is_none() {
            thread::sleep(POLL_INTERVAL);
            if let Err(error) = self.follow_interface() {
                tracing::warn!(%error, "cannot capture in the fast path");
            }
            let (end, unread) = self.due_end();
            let until_ns = end.map_or(now_ns().saturating_sub(HOLD_NS), |_| u64::MAX);
            self.read_fast_path();
            self.tap.drain().for_each(|it| self.file.stage(it));
            let data = self
                .file
                .flush(until_ns, unread, |it| interface_name(&self.context, it));
            self.file.end = self.file.end.or(end);
            let lost = self.file.lost
                + self.tap.lost()
                + self.kernel.as_ref().map_or(0, xdp::Capture::lost);
            let mut output = self.output.lock();
            output.unread.extend(data);
            output.status = CaptureStatus {
                packets: self.file.packets,
                lost,
                end: self.file.end,
            };
        }
    }

    /// The reason to end now, if any, and the number of unread bytes.
    fn due_end(&self) -> (Option<CaptureEnd>, usize) {
        let (now, output) = (self.context.factory.clock.now(), self.output.lock());
        let end = if output.is_stopping || now.saturating_since(output.read_at) > ABANDONED {
            Some(CaptureEnd::Request)
        } else {
            (now >= self.deadline).then_some(CaptureEnd::Duration)
        };
        (end, output.unread.len())
    }

    fn read_fast_path(&mut self) {
        let (Some(kernel), Some(fast_path)) = (&mut self.kernel, self.context.shared.fast_path())
        else {
            return;
        };
        let mut interfaces = BTreeMap::new();
        kernel.read(|sample| {
            if sample.is_unfiltered && !self.tap.options.filter.matches(sample.frame) {
                return;
            }
            let Some(interface) = *interfaces
                .entry(sample.slot)
                .or_insert_with(|| fast_path.interface_at(sample.slot))
            else {
                self.file.lost += 1;
                return;
            };
            self.file.stage(Record {
                time_ns: sample.time_ns,
                interface,
                direction: if sample.is_outbound {
                    Direction::Outbound
                } else {
                    Direction::Inbound
                },
                note: Note::FastPath(if sample.is_tc { "tc" } else { "xdp" }),
                length: sample.length,
                frame: self.tap.truncate(sample.frame).to_vec(),
            });
        });
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        // The tap also reserves the ring buffer, so it goes last.
        self.kernel = None;
        self.context.shared.tap.store(None);
    }
}

fn interface_name(context: &Context, giid: Giid) -> String {
    let live = context.running_plan.load();
    live.topology
        .by_giid(giid)
        .map_or_else(|| giid.0.to_string(), |it| it.plan.name.to_string())
}
