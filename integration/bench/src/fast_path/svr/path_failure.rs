//! Measures failover from an SVR path that carries many sessions.

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, anyhow};
use serde_json::json;

use super::chain::{Chain, SECOND_PATH_PORT};
use super::{FRAME_BYTES, LoadedChain, SLOW_PATH_RATE, standalone_case};
use crate::fast_path::{Measurement, drained_total};
use crate::report::BenchCase;
use lab::topology::pair_witness::SERVER;
use lab::topology::svr_peers::PeerOptions;

/// The BFD interval. A path is down after three missed packets.
const BFD_MS: u32 = 100;
/// The outage allowed for an active session, in addition to the BFD detection time.
const EXTRA_OUTAGE_MS: u32 = 100;
/// Number of packets after which a new session no longer carries metadata.
const OPENING_PACKETS: u32 = 100;
/// Packets per second on a busy path.
const BUSY_PATH_RATE: f64 = 200_000.0;
/// The measurement ends when no session has moved for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The location of the probe session, which sends a packet every millisecond while all others are idle.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum ProbeSession {
    /// On the surviving path, where it must lose no packet.
    OnSurvivingPath,
    /// The last session on the failing path, which must move without waiting behind the idle ones.
    OnFailingPath,
}

impl Measurement<'_> {
    /// Measures the time from the link cut until the hub has moved all idle sessions to the other path. BFD detection
    /// takes 0.3 s of it.
    pub(super) fn path_failure(&self, sessions: u32, probe: ProbeSession) -> Result<BenchCase> {
        let loaded = self.on_first_path(sessions)?;
        let socket = loaded
            .chain
            .generator
            .run(|| UdpSocket::bind("0.0.0.0:0"))??;
        let port = SECOND_PATH_PORT + u16::from(probe == ProbeSession::OnFailingPath);
        self.send_probes((&socket, port), |sent| sent == OPENING_PACKETS)?;
        let (before, is_over) = (drained_total(&loaded.carousel)?, AtomicBool::new(false));
        let processors = || {
            let Chain { branch, hub, .. } = &loaded.chain;
            anyhow::Ok([branch.processor_time()?, hub.processor_time()?])
        };
        let [at_branch, at_hub] = processors()?;
        let (moves, sent) = std::thread::scope(|scope| {
            let probing = scope
                .spawn(|| self.send_probes((&socket, port), |_| is_over.load(Ordering::Relaxed)));
            let moves = self.cut_and_wait(&loaded.chain, sessions);
            is_over.store(true, Ordering::Relaxed);
            anyhow::Ok((
                moves?,
                probing
                    .join()
                    .map_err(|_| anyhow!("the probe thread exited"))??,
            ))
        })?;
        let [branch, hub] = processors()?;
        let [branch_s, hub_s] = [(branch, at_branch), (hub, at_hub)]
            .map(|(now, then)| now.saturating_sub(then).as_secs_f64());
        let lost = sent.saturating_sub(u32::try_from(drained_total(&loaded.carousel)? - before)?);
        let (whose, most) = probe.loss_target();
        let MoveStats {
            moved,
            took_s,
            queued,
        } = moves;
        let bar = format!(
            "the hub has {moved} on the other path after {took_s:.2} s (target: all in 2), for \
             {branch_s:.2} and {hub_s:.2} s of the two session processors, and the queue has shown \
             {queued}; {lost} of {sent} packets of {whose} are lost (target {most})"
        );
        let pass = moved >= f64::from(sessions) && took_s < 2.0 && queued > 0.0 && lost <= most;
        let details = json!({ "moved_at_the_hub": moved, "queued": queued, "sent": sent, "lost": lost, "processors_s": [branch_s, hub_s] });
        Ok(standalone_case(
            format!("a path with {sessions} sessions fails, {}", probe.as_str()),
            took_s,
            bar,
            pass,
            details,
        ))
    }

    /// Measures a path failure while all sessions carry traffic, so that they move without rate limiting. The generator
    /// and both routers share the cores.
    pub(super) fn busy_path_failure(&self, sessions: u32) -> Result<BenchCase> {
        let LoadedChain {
            mut offer,
            chain,
            carousel: _kept,
        } = self.on_first_path(sessions)?;
        let socket = chain.generator.run(|| UdpSocket::bind("0.0.0.0:0"))??;
        self.send_probes((&socket, SECOND_PATH_PORT), |sent| sent == OPENING_PACKETS)?;
        let (before, is_over) = (chain.hub.second_path_packets()?, AtomicBool::new(false));
        let (MoveStats { moved, took_s, .. }, sent) = std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    offer.send_paced(1_024, BUSY_PATH_RATE, self.clock)?;
                }
                anyhow::Ok(())
            });
            let probing = scope.spawn(|| {
                self.send_probes((&socket, SECOND_PATH_PORT), |_| {
                    is_over.load(Ordering::Relaxed)
                })
            });
            let moves = self.cut_and_wait(&chain, sessions);
            is_over.store(true, Ordering::Relaxed);
            let sent = probing
                .join()
                .map_err(|_| anyhow!("the probe thread exited"));
            anyhow::Ok((moves?, sent??))
        })?;
        let lost = u64::from(sent).saturating_sub(chain.hub.second_path_packets()? - before);
        let bar = format!(
            "the hub has {moved} on the other path after {took_s:.2} s (target: all in 2), beside a \
             generator on the same cores; {lost} of {sent} packets of a session that was there are lost \
             (target 0)"
        );
        let name = format!(
            "a path with {sessions} sessions fails, {BUSY_PATH_RATE} packets a second on it"
        );
        let pass = moved >= f64::from(sessions) && took_s < 2.0 && lost == 0;
        let details = json!({ "moved_at_the_hub": moved, "sent": sent, "lost": lost });
        Ok(standalone_case(name, took_s, bar, pass, details))
    }

    fn on_first_path(&self, sessions: u32) -> Result<LoadedChain> {
        let mut chain = Chain::build(self.sandbox)?;
        chain.start(Some(PeerOptions {
            bfd_ms: BFD_MS,
            ..PeerOptions::default()
        }))?;
        let mut loaded = self.load(chain, sessions)?;
        loaded
            .offer
            .send_paced(sessions, SLOW_PATH_RATE, self.clock)?;
        self.settle(&mut loaded, sessions)?;
        Ok(loaded)
    }

    /// Sends one packet per millisecond until `is_enough` accepts the count, and returns the count.
    fn send_probes(
        &self,
        (socket, port): (&UdpSocket, u16),
        is_enough: impl Fn(u32) -> bool,
    ) -> Result<u32> {
        let (started, mut sent) = (self.clock.now(), 0);
        while !is_enough(sent) {
            socket.send_to(&[0; FRAME_BYTES], (SERVER, port))?;
            sent += 1;
            std::thread::sleep(
                self.clock
                    .until(started + Duration::from_millis(sent.into())),
            );
        }
        Ok(sent)
    }

    /// Cuts the first link, and waits until `sessions` sessions have moved or none has moved for a second.
    ///
    /// Querying a router starts a process on the cores that do the moves. So the hub is queried only after the second
    /// link has carried a reply for each session, or has gone idle.
    fn cut_and_wait(&self, chain: &Chain, sessions: u32) -> Result<MoveStats> {
        let frames = || anyhow::Ok(chain.branch.received("net1")?.1);
        let moved_count = || chain.hub.metric("metadata", "moved");
        let (all, silent, before) = (f64::from(sessions), frames()?, moved_count()?);
        let cut = self.clock.now();
        chain.first.cut(&chain.hub.host)?;
        let (mut answers, mut last, mut queued) = (0.0, cut, None);
        while answers < all && self.clock.now() < last + STALL_TIMEOUT {
            std::thread::sleep(Duration::from_millis(10));
            let now = frames()? - silent;
            // The threshold ignores BFD packets, which are fewer.
            if now > answers + 100.0 || now >= all {
                (answers, last) = (now, self.clock.now());
                if queued.is_none() {
                    queued = chain
                        .branch
                        .observer()
                        .session_metric("modify-queue-depth")?;
                }
            }
        }
        let (mut moved, mut last) = (0.0, self.clock.now());
        while moved < all && self.clock.now() < last + STALL_TIMEOUT {
            let now = moved_count()? - before;
            if now > moved {
                (moved, last) = (now, self.clock.now());
            }
        }
        Ok(MoveStats {
            moved,
            took_s: (last - cut).as_secs_f64(),
            queued: queued.unwrap_or_default(),
        })
    }
}

impl ProbeSession {
    /// The session's description for the report, and the number of packets that it may lose.
    const fn loss_target(self) -> (&'static str, u32) {
        match self {
            Self::OnSurvivingPath => ("a session that was there", 0),
            Self::OnFailingPath => (
                "the last session in the table, one a millisecond,",
                3 * BFD_MS + EXTRA_OUTAGE_MS,
            ),
        }
    }

    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::OnSurvivingPath => "traffic beside it",
            Self::OnFailingPath => "traffic on it",
        }
    }
}

/// The measurements of the sessions that moved off a failed path.
struct MoveStats {
    moved: f64,
    took_s: f64,
    /// The branch's `modify-queue-depth` just after the first sessions had moved.
    queued: f64,
}
