//! Counts received frames and verifies a sample byte for byte.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use socket2::Socket;
use types::MacAddr;

use super::frame::{FrameHeaders, FrameId, build_frame};
use super::session::EstablishedSessions;
use crate::device_counters::DeviceCounter;
use lab::host::{Host, NetChange};
use lab::netns::NamespaceError;
use lab::sys::open_frame_receiver;

/// Size of the socket's receive buffer. It is deliberately small, because frames that overflow it cost almost no CPU
/// time.
const RECEIVE_BUFFER_BYTES: usize = 64 << 10;
/// Interval at which the sink reads all pending frames from its socket.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// An unannounced MAC address for the sink's device, so that its kernel counts the frames and drops them on receipt.
const SINK_MAC_TO_DISCARD_FRAMES: MacAddr = MacAddr([0x02, 0, 0, 0, 0xff, 0xff]);

/// A running thread that verifies sampled frames at the sink host.
#[derive(Debug)]
pub(super) struct Sink<'a> {
    host: &'a Host,
    stop_and_count_checked_and_bad: Arc<AtomicBool>,
    thread: JoinHandle<Result<(u64, u64), NamespaceError>>,
}

impl<'a> Sink<'a> {
    /// Starts sampling. The device gets an unannounced MAC address, so that the kernel counts the frames and drops them
    /// on receipt, instead of processing them on the node's core.
    pub(super) fn start(host: &'a Host, sessions: &EstablishedSessions) -> anyhow::Result<Self> {
        let socket = open_sampling_socket(host)?;
        host.apply(&[NetChange::Mac("wan0", SINK_MAC_TO_DISCARD_FRAMES)])?;
        let expected: Vec<FrameHeaders> = sessions
            .sent_and_expected_headers
            .iter()
            .map(|(_, hop)| *hop)
            .collect();
        let stop_and_count_checked_and_bad = Arc::<AtomicBool>::default();
        let flag = Arc::clone(&stop_and_count_checked_and_bad);
        let thread = host.spawn_thread("sink", move || verify_frames(&socket, &expected, &flag))?;
        Ok(Self {
            host,
            stop_and_count_checked_and_bad,
            thread,
        })
    }

    /// The number of frames that have arrived at the device.
    pub(super) fn frames_arrived(&self) -> anyhow::Result<u64> {
        DeviceCounter::RxPackets.read(self.host, "wan0")
    }

    /// Stops the thread, and returns the numbers of compared and of incorrect frames.
    pub(super) fn stop_and_count_checked_and_bad(self) -> anyhow::Result<(u64, u64)> {
        self.stop_and_count_checked_and_bad
            .store(true, Ordering::Relaxed);
        Ok(self.thread.join().ok().context("the sink panicked")??)
    }
}

/// Opens a socket that receives a sample of the frames arriving on `wan0` of `host`.
pub(crate) fn open_sampling_socket(host: &Host) -> anyhow::Result<Socket> {
    let open = || -> std::io::Result<Socket> {
        let socket = open_frame_receiver("wan0")?;
        socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
        socket.set_nonblocking(true)?;
        Ok(socket)
    };
    host.run(open)?.context("the sink has no packet socket")
}

fn verify_frames(socket: &Socket, expected: &[FrameHeaders], stop: &AtomicBool) -> (u64, u64) {
    let (mut compared, mut wrong) = (0, 0);
    let mut bytes = [0; 2048];
    while !stop.load(Ordering::Relaxed) {
        let mut reader = socket;
        while let Ok(length) = reader.read(&mut bytes) {
            let frame = bytes.get(..length).unwrap_or_default();
            match check_frame(frame, expected) {
                FrameCheck::Correct => compared += 1,
                FrameCheck::Incorrect => {
                    if wrong == 0 {
                        eprintln!("unexpected frame: {frame:02x?}");
                    }
                    (compared, wrong) = (compared + 1, wrong + 1);
                }
                FrameCheck::Unrelated => {}
            }
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    (compared, wrong)
}

enum FrameCheck {
    Correct,
    Incorrect,
    /// A frame that the node originated, such as ARP.
    Unrelated,
}

fn check_frame(frame: &[u8], expected: &[FrameHeaders]) -> FrameCheck {
    if !matches!(wire::packet::parse(frame), Ok(wire::packet::Frame::Ip(_))) {
        // Only ARP is exempt, so that frames with corrupt headers are not overlooked.
        let arp = matches!(wire::packet::parse(frame), Ok(wire::packet::Frame::Arp(_)));
        return if arp {
            FrameCheck::Unrelated
        } else {
            FrameCheck::Incorrect
        };
    }
    let right = FrameId::from_frame(frame).is_some_and(|label| {
        let hop = expected.get(usize::from(label.session));
        hop.is_some_and(|hop| build_frame(hop, label) == frame)
    });
    if right {
        FrameCheck::Correct
    } else {
        FrameCheck::Incorrect
    }
}
