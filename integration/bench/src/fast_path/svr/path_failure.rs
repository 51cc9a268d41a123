//! Measures failover from an SVR path that carries many sessions.

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, anyhow};
use serde_json::json;

use super::chain::{RouterChain, UDP_PORT_PREFERRING_SECOND_PATH};
use super::{ChainWithGenerator, FRAME_BYTES, SLOW_PATH_PPS};
use crate::fast_path::{BenchContext, final_received_count};
use crate::report::BenchCase;
use lab::topology::pair_witness::SERVER;
use lab::topology::svr_peers::SvrOptions;

/// The BFD interval. A path is down after three missed packets.
const BFD_INTERVAL_MS: u32 = 100;
/// The outage allowed for an active session, in addition to the BFD detection time.
const MAX_OUTAGE_AFTER_DETECTION_MS: u32 = 100;
/// Number of packets after which a new session no longer carries SVR metadata.
const PACKETS_TO_FINISH_SVR_HANDSHAKE: u32 = 100;
/// Packets per second on the SVR path in the measurement of a path failure under load.
const LOAD_PPS_DURING_PATH_FAILURE: f64 = 200_000.0;
/// The path failure measurement ends when no session has moved to the other path for this long.
const SESSION_MOVE_STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Which SVR path carries the probe session, which sends a packet every millisecond while all others are idle.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum ProbeSessionPath {
    /// The probe session is on the surviving path, where it must lose no packet.
    OnSurvivingPath,
    /// The probe session is the last one on the failing path, and must move without waiting behind the idle ones.
    OnFailingPath,
}

impl BenchContext<'_> {
    /// Measures the time from the link cut until the hub has moved all idle sessions to the other path. BFD detection
    /// takes 0.3 s of it.
    pub(super) fn measure_path_failure(
        &self,
        sessions: u32,
        probe: ProbeSessionPath,
    ) -> Result<BenchCase> {
        let loaded = self.open_sessions_on_first_path(sessions)?;
        let socket = loaded
            .chain
            .generator
            .run(|| UdpSocket::bind("0.0.0.0:0"))??;
        let port =
            UDP_PORT_PREFERRING_SECOND_PATH + u16::from(probe == ProbeSessionPath::OnFailingPath);
        self.send_probes((&socket, port), |sent| {
            sent == PACKETS_TO_FINISH_SVR_HANDSHAKE
        })?;
        let before = final_received_count(&loaded.recirculator)?;
        let is_over = AtomicBool::new(false);
        let processors = || {
            let RouterChain { branch, hub, .. } = &loaded.chain;
            anyhow::Ok([
                branch.session_processor_cpu_time()?,
                hub.session_processor_cpu_time()?,
            ])
        };
        let [at_branch, at_hub] = processors()?;
        let (moves, sent) = std::thread::scope(|scope| {
            let probing = scope
                .spawn(|| self.send_probes((&socket, port), |_| is_over.load(Ordering::Relaxed)));
            let moves = self.cut_link_and_wait_for_moves(&loaded.chain, sessions);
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
        let received = final_received_count(&loaded.recirculator)? - before;
        let lost = sent.saturating_sub(u32::try_from(received)?);
        let (whose, most) = probe.label_and_max_lost_packets();
        let SessionMoveStats {
            sessions_moved,
            duration_s,
            modify_queue_depth,
        } = moves;
        let bar = format!(
            "the hub has {sessions_moved} on the other path after {duration_s:.2} s (target: all in 2), for \
             {branch_s:.2} and {hub_s:.2} s of the two session processors, and the queue has shown \
             {modify_queue_depth}; {lost} of {sent} packets of {whose} are lost (target {most})"
        );
        let pass = sessions_moved >= f64::from(sessions)
            && duration_s < 2.0
            && modify_queue_depth > 0.0
            && lost <= most;
        let details = json!({ "moved_at_the_hub": sessions_moved, "queued": modify_queue_depth, "sent": sent, "lost": lost, "processors_s": [branch_s, hub_s] });
        Ok(BenchCase::new(
            format!("a path with {sessions} sessions fails, {}", probe.as_str()),
            duration_s,
        )
        .target(bar, pass)
        .details(details))
    }

    /// Measures a path failure while all sessions carry traffic, so that they move without rate limiting. The generator
    /// and both routers share the cores.
    pub(super) fn measure_path_failure_under_load(&self, sessions: u32) -> Result<BenchCase> {
        let ChainWithGenerator {
            mut frame_source,
            chain,
            recirculator: _kept,
        } = self.open_sessions_on_first_path(sessions)?;
        let socket = chain.generator.run(|| UdpSocket::bind("0.0.0.0:0"))??;
        self.send_probes((&socket, UDP_PORT_PREFERRING_SECOND_PATH), |sent| {
            sent == PACKETS_TO_FINISH_SVR_HANDSHAKE
        })?;
        let (before, is_over) = (chain.hub.second_path_packets()?, AtomicBool::new(false));
        let (
            SessionMoveStats {
                sessions_moved,
                duration_s,
                ..
            },
            sent,
        ) = std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    frame_source.send_paced(1_024, LOAD_PPS_DURING_PATH_FAILURE, self.clock)?;
                }
                anyhow::Ok(())
            });
            let probing = scope.spawn(|| {
                self.send_probes((&socket, UDP_PORT_PREFERRING_SECOND_PATH), |_| {
                    is_over.load(Ordering::Relaxed)
                })
            });
            let moves = self.cut_link_and_wait_for_moves(&chain, sessions);
            is_over.store(true, Ordering::Relaxed);
            let sent = probing
                .join()
                .map_err(|_| anyhow!("the probe thread exited"));
            anyhow::Ok((moves?, sent??))
        })?;
        let lost = u64::from(sent).saturating_sub(chain.hub.second_path_packets()? - before);
        let bar = format!(
            "the hub has {sessions_moved} on the other path after {duration_s:.2} s (target: all in 2), beside a \
             generator on the same cores; {lost} of {sent} packets of a session that was there are lost \
             (target 0)"
        );
        let name = format!(
            "a path with {sessions} sessions fails, {LOAD_PPS_DURING_PATH_FAILURE} packets a second on it"
        );
        let pass = sessions_moved >= f64::from(sessions) && duration_s < 2.0 && lost == 0;
        let details = json!({ "moved_at_the_hub": sessions_moved, "sent": sent, "lost": lost });
        Ok(BenchCase::new(name, duration_s)
            .target(bar, pass)
            .details(details))
    }

    pub(super) fn open_sessions_on_first_path(&self, sessions: u32) -> Result<ChainWithGenerator> {
        let mut chain = RouterChain::build(self.sandbox)?;
        chain.start(Some(SvrOptions {
            bfd_interval_ms: BFD_INTERVAL_MS,
            ..SvrOptions::default()
        }))?;
        let mut loaded = self.attach_generator(chain, sessions)?;
        loaded
            .frame_source
            .send_paced(sessions, SLOW_PATH_PPS, self.clock)?;
        self.finish_svr_handshakes(&mut loaded, sessions)?;
        Ok(loaded)
    }

    /// Sends one packet per millisecond until `is_enough` accepts the count, and returns the count.
    pub(super) fn send_probes(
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
                    .time_until(started + Duration::from_millis(sent.into())),
            );
        }
        Ok(sent)
    }

    /// Cuts the first link, and waits until `sessions` sessions have moved or none has moved for a second.
    ///
    /// Querying a router starts a process on the cores that do the moves. So the hub is queried only after the second
    /// link has carried a reply for each session, or has gone idle.
    fn cut_link_and_wait_for_moves(
        &self,
        chain: &RouterChain,
        sessions: u32,
    ) -> Result<SessionMoveStats> {
        let frames = || anyhow::Ok(chain.branch.rx_bytes_and_frames("net1")?.1);
        let moved_count = || chain.hub.metric("metadata", "moved");
        let (all, silent, before) = (f64::from(sessions), frames()?, moved_count()?);
        let cut = self.clock.now();
        chain.first_link.cut(&chain.hub.host)?;
        let (mut answers, mut last, mut queued) = (0.0, cut, None);
        while answers < all && self.clock.now() < last + SESSION_MOVE_STALL_TIMEOUT {
            std::thread::sleep(Duration::from_millis(10));
            let now = frames()? - silent;
            // The threshold ignores BFD packets, which are fewer.
            if now > answers + 100.0 || now >= all {
                (answers, last) = (now, self.clock.now());
                if queued.is_none() {
                    queued = chain
                        .branch
                        .node()?
                        .show_client()
                        .session_metric("modify-queue-depth")?;
                }
            }
        }
        let (mut sessions_moved, mut last) = (0.0, self.clock.now());
        while sessions_moved < all && self.clock.now() < last + SESSION_MOVE_STALL_TIMEOUT {
            let now = moved_count()? - before;
            if now > sessions_moved {
                (sessions_moved, last) = (now, self.clock.now());
            }
        }
        Ok(SessionMoveStats {
            sessions_moved,
            duration_s: (last - cut).as_secs_f64(),
            modify_queue_depth: queued.unwrap_or_default(),
        })
    }
}

impl ProbeSessionPath {
    /// The probe session's description for the report, and the number of packets that it may lose.
    const fn label_and_max_lost_packets(self) -> (&'static str, u32) {
        match self {
            Self::OnSurvivingPath => ("a session that was there", 0),
            Self::OnFailingPath => (
                "the last session in the table, one a millisecond,",
                3 * BFD_INTERVAL_MS + MAX_OUTAGE_AFTER_DETECTION_MS,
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
struct SessionMoveStats {
    sessions_moved: f64,
    duration_s: f64,
    /// The branch's `modify-queue-depth` metric (sessions waiting to change their path) just after the first sessions
    /// had moved.
    modify_queue_depth: f64,
}
