//! Sends prebuilt frames in batches as fast as one core allows.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;

use anyhow::Context as _;

use super::frame::{FRAME_BYTES, FrameId, build_frame};
use super::session::EstablishedSessions;
use lab::host::Host;
use lab::netns::NamespaceError;
use lab::sys::{FrameSender, MAX_SEND_BATCH};

/// Number of distinct frames per session.
const DISTINCT_FRAMES_PER_SESSION: u64 = 64;

/// A running thread that sends the benchmark frames.
#[derive(Debug)]
pub(super) struct Generator {
    sent: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Result<anyhow::Result<()>, NamespaceError>>,
}

impl Generator {
    pub(super) fn start(host: &Host, sessions: &EstablishedSessions) -> anyhow::Result<Self> {
        // Neighbouring frames belong to different sessions, as they would on a real link.
        let ring: Vec<_> = (0..DISTINCT_FRAMES_PER_SESSION)
            .flat_map(|sequence| {
                (0..)
                    .zip(&sessions.sent_and_expected_headers)
                    .map(move |(session, (hop, _))| build_frame(hop, FrameId { session, sequence }))
            })
            .collect();
        let sent = Arc::<AtomicU64>::default();
        let stop = Arc::<AtomicBool>::default();
        let (count, flag) = (Arc::clone(&sent), Arc::clone(&stop));
        let thread = host.spawn_thread("generator", move || {
            send_until_stopped(&ring, &count, &flag)
        })?;
        Ok(Self { sent, stop, thread })
    }

    /// The number of frames that the link has accepted.
    pub(super) fn frames_sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    pub(super) fn stop(self) -> anyhow::Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread
            .join()
            .ok()
            .context("the generator panicked")??
    }
}

fn send_until_stopped(
    ring: &[[u8; FRAME_BYTES]],
    sent: &AtomicU64,
    stop: &AtomicBool,
) -> anyhow::Result<()> {
    let link = FrameSender::open("lan0").context("the generator has no packet socket")?;
    for batch in ring.chunks(MAX_SEND_BATCH).cycle() {
        if stop.load(Ordering::Relaxed) {
            return Ok(());
        }
        // A full queue is expected under overload; the frames are skipped.
        let taken = link.send(batch).unwrap_or(0);
        sent.fetch_add(u64::try_from(taken).unwrap_or(0), Ordering::Relaxed);
    }
    Ok(())
}
