//! Counts received frames and verifies a sample byte for byte.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use socket2::Socket;
use types::MacAddr;

use super::frame::{Hop, Label, build};
use super::session::Sessions;
use lab::host::{Change, Host};
use lab::netns::NamespaceError;
use lab::sys::frame_receiver;

/// Size of the socket's receive buffer. It is deliberately small, because frames that overflow it cost almost no CPU
/// time.
const RECEIVE_BUFFER_BYTES: usize = 64 << 10;
/// Interval at which the socket is drained.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// A different MAC address for the sink's device; see [`Sink::start`].
const DISCARD_MAC: MacAddr = MacAddr([0x02, 0, 0, 0, 0xff, 0xff]);

/// A running thread that verifies sampled frames at the sink host.
#[derive(Debug)]
pub(super) struct Sink<'a> {
    host: &'a Host,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Result<(u64, u64), NamespaceError>>,
}

impl<'a> Sink<'a> {
    /// Starts sampling. The device gets an unannounced MAC address, so that the kernel counts the frames and drops them
    /// on receipt, instead of processing them on the node's core.
    pub(super) fn start(host: &'a Host, sessions: &Sessions) -> anyhow::Result<Self> {
        let socket = receiver(host)?;
        host.apply(&[Change::Mac("wan0", DISCARD_MAC)])?;
        let expected: Vec<Hop> = sessions.hops.iter().map(|(_, hop)| *hop).collect();
        let stop = Arc::<AtomicBool>::default();
        let flag = Arc::clone(&stop);
        let thread = host.thread("sink", move || compare(&socket, &expected, &flag))?;
        Ok(Self { host, stop, thread })
    }

    /// The number of frames that have arrived at the device.
    pub(super) fn arrived(&self) -> anyhow::Result<u64> {
        received(self.host, "wan0")
    }

    /// Stops the thread, and returns the numbers of compared and of incorrect frames.
    pub(super) fn stop(self) -> anyhow::Result<(u64, u64)> {
        self.stop.store(true, Ordering::Relaxed);
        Ok(self.thread.join().ok().context("the sink panicked")??)
    }
}

/// Opens a socket that receives a sample of the frames arriving on `wan0` of `host`.
pub(crate) fn receiver(host: &Host) -> anyhow::Result<Socket> {
    let open = || -> std::io::Result<Socket> {
        let socket = frame_receiver("wan0")?;
        socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
        socket.set_nonblocking(true)?;
        Ok(socket)
    };
    host.run(open)?.context("the sink has no packet socket")
}

/// The number of frames that `device` of `host` has received.
fn received(host: &Host, device: &str) -> anyhow::Result<u64> {
    let table = host.run(|| std::fs::read_to_string("/proc/thread-self/net/dev"))??;
    let mut lines = table.lines().filter_map(|line| line.trim().split_once(':'));
    let line = lines.find(|(name, _)| *name == device);
    let packets = line.and_then(|(_, fields)| fields.split_whitespace().nth(1));
    Ok(packets.context("the device has no counters")?.parse()?)
}

fn compare(socket: &Socket, expected: &[Hop], stop: &AtomicBool) -> (u64, u64) {
    let (mut compared, mut wrong) = (0, 0);
    let mut bytes = [0; 2048];
    while !stop.load(Ordering::Relaxed) {
        let mut reader = socket;
        while let Ok(length) = reader.read(&mut bytes) {
            let frame = bytes.get(..length).unwrap_or_default();
            match verdict(frame, expected) {
                Verdict::Right => compared += 1,
                Verdict::Wrong => {
                    if wrong == 0 {
                        eprintln!("unexpected frame: {frame:02x?}");
                    }
                    (compared, wrong) = (compared + 1, wrong + 1);
                }
                Verdict::Unrelated => {}
            }
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    (compared, wrong)
}

enum Verdict {
    Right,
    Wrong,
    /// A frame that the node originated, such as ARP.
    Unrelated,
}

fn verdict(frame: &[u8], expected: &[Hop]) -> Verdict {
    if !matches!(wire::packet::parse(frame), Ok(wire::packet::Frame::Ip(_))) {
        // Only ARP is exempt, so that frames with corrupt headers are not overlooked.
        let arp = matches!(wire::packet::parse(frame), Ok(wire::packet::Frame::Arp(_)));
        return if arp {
            Verdict::Unrelated
        } else {
            Verdict::Wrong
        };
    }
    let right = Label::read(frame).is_some_and(|label| {
        let hop = expected.get(usize::from(label.session));
        hop.is_some_and(|hop| build(hop, label) == frame)
    });
    if right {
        Verdict::Right
    } else {
        Verdict::Wrong
    }
}
