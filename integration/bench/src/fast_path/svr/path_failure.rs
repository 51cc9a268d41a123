//! Measures failover from an SVR path that carries many sessions.

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, anyhow};
use serde_json::json;

use super::chain::{BYSTANDER, Chain};
use super::{FRAME, Loaded, PACE, alone};
use crate::fast_path::{Measurement, all};
use crate::report::Case;
use lab::topology::pair_witness::SERVER;
use lab::topology::svr_peers::PeerOptions;

/// Between two hellos; three are missed before a path is down.
const BFD_MS: u32 = 100;
/// A session that has packets is to be without a path for no longer than BFD needs, and this.
const PROMPT_MS: u32 = 100;
/// Packets after which a session goes without metadata.
const OPENING: u32 = 100;
/// Packets a second on a busy path.
const BUSY: f64 = 200_000.0;
/// When no session has moved for so long, none will.
const STALL: Duration = Duration::from_secs(1);

/// The one session that has a packet each millisecond, while all others are idle.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum ProbeSession {
    /// It is on the path that stays, and is to lose nothing.
    Beside,
    /// It is the last one on the path that fails, and is not to wait for its turn.
    Among,
}

impl Measurement<'_> {
    /// From the cut until the hub has all sessions on the other path, without a packet of any of them; BFD takes 0.3 s of it.
    pub(super) fn path_failure(&self, sessions: u32, talker: ProbeSession) -> Result<Case> {
        let loaded = self.on_first_path(sessions)?;
        let socket = loaded
            .chain
            .generator
            .run(|| UdpSocket::bind("0.0.0.0:0"))??;
        let port = BYSTANDER + u16::from(talker == ProbeSession::Among);
        self.talk((&socket, port), |sent| sent == OPENING)?;
        let (before, is_over) = (all(&loaded.carousel)?, AtomicBool::new(false));
        let processors = || {
            let Chain { branch, hub, .. } = &loaded.chain;
            anyhow::Ok([branch.processor_time()?, hub.processor_time()?])
        };
        let [at_branch, at_hub] = processors()?;
        let (moves, sent) = std::thread::scope(|scope| {
            let talking =
                scope.spawn(|| self.talk((&socket, port), |_| is_over.load(Ordering::Relaxed)));
            let moves = self.cut(&loaded.chain, sessions);
            is_over.store(true, Ordering::Relaxed);
            anyhow::Ok((
                moves?,
                talking
                    .join()
                    .map_err(|_| anyhow!("the probe thread exited"))??,
            ))
        })?;
        let [branch, hub] = processors()?;
        let [branch_s, hub_s] = [(branch, at_branch), (hub, at_hub)]
            .map(|(now, then)| now.saturating_sub(then).as_secs_f64());
        let lost = sent.saturating_sub(u32::try_from(all(&loaded.carousel)? - before)?);
        let (whose, most) = talker.bar();
        let Moves {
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
        Ok(alone(
            format!("a path with {sessions} sessions fails, {}", talker.as_str()),
            took_s,
            bar,
            pass,
            details,
        ))
    }

    /// The same while all sessions have packets, which do not wait for the pace of moves. Generator and both routers share the cores.
    pub(super) fn busy_path_failure(&self, sessions: u32) -> Result<Case> {
        let Loaded {
            mut offer,
            chain,
            carousel: _kept,
        } = self.on_first_path(sessions)?;
        let socket = chain.generator.run(|| UdpSocket::bind("0.0.0.0:0"))??;
        self.talk((&socket, BYSTANDER), |sent| sent == OPENING)?;
        let (before, is_over) = (chain.hub.packets_of_bystander()?, AtomicBool::new(false));
        let (Moves { moved, took_s, .. }, sent) = std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    offer.send_paced(1_024, BUSY, self.clock)?;
                }
                anyhow::Ok(())
            });
            let talking = scope
                .spawn(|| self.talk((&socket, BYSTANDER), |_| is_over.load(Ordering::Relaxed)));
            let moves = self.cut(&chain, sessions);
            is_over.store(true, Ordering::Relaxed);
            let sent = talking
                .join()
                .map_err(|_| anyhow!("the probe thread exited"));
            anyhow::Ok((moves?, sent??))
        })?;
        let lost = u64::from(sent).saturating_sub(chain.hub.packets_of_bystander()? - before);
        let bar = format!(
            "the hub has {moved} on the other path after {took_s:.2} s (target: all in 2), beside a \
             generator on the same cores; {lost} of {sent} packets of a session that was there are lost \
             (target 0)"
        );
        let name = format!("a path with {sessions} sessions fails, {BUSY} packets a second on it");
        let pass = moved >= f64::from(sessions) && took_s < 2.0 && lost == 0;
        let details = json!({ "moved_at_the_hub": moved, "sent": sent, "lost": lost });
        Ok(alone(name, took_s, bar, pass, details))
    }

    fn on_first_path(&self, sessions: u32) -> Result<Loaded> {
        let mut chain = Chain::build(self.sandbox)?;
        chain.start(Some(PeerOptions {
            bfd_ms: BFD_MS,
            ..PeerOptions::default()
        }))?;
        let mut loaded = self.load(chain, sessions)?;
        loaded.offer.send_paced(sessions, PACE, self.clock)?;
        self.settle(&mut loaded, sessions)?;
        Ok(loaded)
    }

    /// A packet each millisecond until `is_enough`; how many.
    fn talk(
        &self,
        (socket, port): (&UdpSocket, u16),
        is_enough: impl Fn(u32) -> bool,
    ) -> Result<u32> {
        let (begun, mut sent) = (self.clock.now(), 0);
        while !is_enough(sent) {
            socket.send_to(&[0; FRAME], (SERVER, port))?;
            sent += 1;
            std::thread::sleep(self.clock.until(begun + Duration::from_millis(sent.into())));
        }
        Ok(sent)
    }

    /// Cuts the first wire, and looks on until so many `sessions` have moved, or none has for a second.
    ///
    /// A question to a router starts a shell on the cores that do the moves. So the hub is asked only when the second wire has
    /// brought an answer for each session, or has fallen silent.
    fn cut(&self, chain: &Chain, sessions: u32) -> Result<Moves> {
        let frames = || anyhow::Ok(chain.branch.received("net1")?.1);
        let figure = || chain.hub.figure("metadata", "moved");
        let (all, silent, before) = (f64::from(sessions), frames()?, figure()?);
        let cut = self.clock.now();
        chain.first.cut(&chain.hub.host)?;
        let (mut answers, mut last, mut queued) = (0.0, cut, None);
        while answers < all && self.clock.now() < last + STALL {
            std::thread::sleep(Duration::from_millis(10));
            let now = frames()? - silent;
            // Hellos are fewer.
            if now > answers + 100.0 || now >= all {
                (answers, last) = (now, self.clock.now());
                if queued.is_none() {
                    queued = chain.branch.observer().of_sessions("modify-queue-depth")?;
                }
            }
        }
        let (mut moved, mut last) = (0.0, self.clock.now());
        while moved < all && self.clock.now() < last + STALL {
            let now = figure()? - before;
            if now > moved {
                (moved, last) = (now, self.clock.now());
            }
        }
        Ok(Moves {
            moved,
            took_s: (last - cut).as_secs_f64(),
            queued: queued.unwrap_or_default(),
        })
    }
}

impl ProbeSession {
    /// Who it is, and how many packets it may lose.
    const fn bar(self) -> (&'static str, u32) {
        match self {
            Self::Beside => ("a session that was there", 0),
            Self::Among => (
                "the last session in the table, one a millisecond,",
                3 * BFD_MS + PROMPT_MS,
            ),
        }
    }

    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Beside => "traffic beside it",
            Self::Among => "traffic on it",
        }
    }
}

/// What was seen of sessions that leave a path.
struct Moves {
    moved: f64,
    took_s: f64,
    /// The branch's `modify-queue-depth` when the first ones had.
    queued: f64,
}
