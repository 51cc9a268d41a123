//! A flood of forged requests, and a path that fails.

use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use serde_json::{Value, json};
use types::{Endpoint, FlowKey, Protocol};
use wire::build::{Remade, Segment, remake};
use wire::svr::{Attributes, Control, Header, Key, Numbers, write};

use super::chain::{BYSTANDER, Chain};
use super::{FRAME, Loaded, PACE, SESSIONS, alone};
use crate::bench::fast_path::traffic::sender;
use crate::bench::fast_path::{Measurement, all};
use crate::bench::forwarding::session::own_mac;
use crate::bench::forwarding::{NODE_CORE, pin};
use crate::bench::report::{Case, median};
use crate::sys::BATCH;
use crate::topology::pair_witness::SERVER;
use crate::topology::svr_peers::PeerOptions;

/// Forged requests a second.
const FLOOD: f64 = 100_000.0;
/// Times that forwarding is measured without them, and with them.
const ROUNDS: u8 = 7;
/// When no session has moved for so long, none will.
const STALL: Duration = Duration::from_secs(1);

impl Measurement<'_> {
    /// The dearest ones: between the waypoints of a session that exists, and wrong in nothing but the key.
    ///
    /// A machine's speed drifts by more than the bar, so each flood is held against the calm just before it.
    pub(super) fn forged(&self, loaded: &mut Loaded) -> Result<Case> {
        let mut rounds = Vec::new();
        for _ in 0..ROUNDS {
            let calm = self.measure(&mut loaded.offer, &mut loaded.carousel, SESSIONS)?;
            rounds.push((calm, self.flood(loaded)?));
        }
        let sum = |of: fn(&Flood) -> f64| rounds.iter().map(|(_, it)| of(it)).sum::<f64>();
        let (sent, lasted) = (sum(|it| it.sent), sum(|it| it.lasted_s));
        let busy = sum(|it| it.processor_s) / lasted;
        let costs: Vec<_> = rounds
            .iter()
            .map(|(calm, it)| 100.0 * (1.0 - it.pps / calm))
            .collect();
        let cost = median(&costs).context("no round")?;
        let branch = &loaded.chain.branch;
        let counted = branch.figure("metadata", "hmac invalid")?;
        let believed = branch.figure("session-recovery", "received-enable-metadata")?;
        let bar = format!(
            "{:.0} a second cost {cost:.1} % of forwarding in the median of {costs:.0?} (bar 10) and {:.0} % of a session processor \
             on another core; {counted} of {sent} counted, {believed} believed",
            sent / lasted,
            busy * 100.0
        );
        let details =
            json!({ "costs_percent": costs, "processor": busy, "sent": sent, "counted": counted });
        let pass =
            cost < 10.0 && believed < 1.0 && counted > sent * 0.9 && sent / lasted > FLOOD * 0.9;
        let pps = sum(|it| it.pps) / f64::from(ROUNDS);
        Ok(alone("forged requests".to_owned(), pps, bar, pass, details))
    }

    fn flood(&self, loaded: &mut Loaded) -> Result<Flood> {
        let Loaded {
            carousel,
            offer,
            chain,
        } = loaded;
        let frames = vec![forgery(chain)?; BATCH];
        let (link, clock, is_over) = (
            sender(&chain.hub.host, "net0")?,
            self.clock,
            AtomicBool::new(false),
        );
        let (begun, before) = (clock.now(), chain.branch.processor_time()?);
        let (pps, sent) = std::thread::scope(|scope| {
            let flood = scope.spawn(|| {
                pin(NODE_CORE)?;
                let mut sent = 0_u32;
                while !is_over.load(Ordering::Relaxed) {
                    if f64::from(sent) > (clock.now() - begun).as_secs_f64() * FLOOD {
                        std::thread::sleep(Duration::from_micros(200));
                    } else {
                        sent += u32::try_from(link.send(&frames).unwrap_or(0))?;
                    }
                }
                anyhow::Ok(f64::from(sent))
            });
            let pps = self.measure(offer, carousel, SESSIONS);
            is_over.store(true, Ordering::Relaxed);
            anyhow::Ok((
                pps?,
                flood.join().map_err(|_| anyhow!("the flood has ended"))??,
            ))
        })?;
        let busy = chain.branch.processor_time()?.saturating_sub(before);
        Ok(Flood {
            pps,
            sent,
            lasted_s: (clock.now() - begun).as_secs_f64(),
            processor_s: busy.as_secs_f64(),
        })
    }

    /// From the cut until the hub has all sessions on the other path, without a packet of any of them; BFD takes 0.3 s of it.
    /// A session that is on that path already has a packet each millisecond meanwhile.
    pub(super) fn path_failure(&self, sessions: u32) -> Result<Case> {
        let mut chain = Chain::build(self.sandbox)?;
        chain.start(Some(PeerOptions {
            bfd_ms: 100,
            ..PeerOptions::default()
        }))?;
        let mut loaded = self.load(chain, sessions)?;
        loaded.offer.send_paced(sessions, PACE, self.clock)?;
        self.settle(&mut loaded, sessions)?;
        let socket = loaded
            .chain
            .generator
            .run(|| UdpSocket::bind("0.0.0.0:0"))??;
        let (before, is_over) = (all(&loaded.carousel)?, AtomicBool::new(false));
        let processors = || {
            let Chain { branch, hub, .. } = &loaded.chain;
            anyhow::Ok([branch.processor_time()?, hub.processor_time()?])
        };
        let [at_branch, at_hub] = processors()?;
        let (moves, sent) = std::thread::scope(|scope| {
            let bystander = scope.spawn(|| {
                let mut sent = 0_u64;
                while !is_over.load(Ordering::Relaxed) {
                    socket.send_to(&[0; FRAME], (SERVER, BYSTANDER))?;
                    sent += 1;
                    std::thread::sleep(Duration::from_millis(1));
                }
                anyhow::Ok(sent)
            });
            let moves = self.cut(&loaded.chain, sessions);
            is_over.store(true, Ordering::Relaxed);
            anyhow::Ok((
                moves?,
                bystander
                    .join()
                    .map_err(|_| anyhow!("the bystander has ended"))??,
            ))
        })?;
        let [branch, hub] = processors()?;
        let [branch_s, hub_s] = [(branch, at_branch), (hub, at_hub)]
            .map(|(now, then)| now.saturating_sub(then).as_secs_f64());
        let lost = sent.saturating_sub(all(&loaded.carousel)? - before);
        let Moves {
            moved,
            took_s,
            queued,
        } = moves;
        let bar = format!(
            "the hub has {moved} on the other path after {took_s:.2} s (bar: all in 2), for {branch_s:.2} and {hub_s:.2} s of \
             the two session processors, and the queue has shown {queued}; \
             {lost} of {sent} packets of a session that was there are lost (bar 0)"
        );
        let pass = moved >= f64::from(sessions) && took_s < 2.0 && queued > 0.0 && lost == 0;
        let details = json!({ "moved_at_the_hub": moved, "queued": queued, "sent": sent, "lost": lost, "processors_s": [branch_s, hub_s] });
        Ok(alone(
            format!("a path with {sessions} sessions fails"),
            took_s,
            bar,
            pass,
            details,
        ))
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

/// One round under forged requests.
struct Flood {
    /// Forwarded meanwhile.
    pps: f64,
    sent: f64,
    lasted_s: f64,
    /// Of the router's session processor.
    processor_s: f64,
}

/// What was seen of sessions that leave a path.
struct Moves {
    moved: f64,
    took_s: f64,
    /// The branch's `modify-queue-depth` when the first ones had.
    queued: f64,
}

fn forgery(chain: &Chain) -> Result<Vec<u8>> {
    let reply = chain.branch.observer().show("sessions recovery --rows 1")?;
    let waypoint = |name: &str| {
        let text = reply
            .pointer(&format!("/sessions/0/peer/{name}"))
            .and_then(Value::as_str);
        let address: SocketAddr = text.context("the branch has no session")?.parse()?;
        anyhow::Ok(Endpoint::new(address.ip(), address.port()))
    };
    let key = FlowKey {
        src: waypoint("peer_waypoint")?,
        dst: waypoint("waypoint")?,
        protocol: Protocol::UDP,
    };
    let header = Header {
        security_id: Some(1),
        control: Some(Control::EnableMetadata),
        wayport: Some(key.src.port),
        router: Some("hub"),
        receiver: Some("branch"),
        sent_us: Some(u64::MAX),
        ..Header::default()
    };
    let (mut payload, mut frame) = (Vec::new(), Vec::new());
    write(&mut payload, &header, &Attributes::default(), None)?;
    Key::derive("a guess").sign(&mut payload, None);
    let remade = Remade {
        dst_mac: own_mac(&chain.branch.host, "net0")?,
        src_mac: own_mac(&chain.hub.host, "net0")?,
        key,
        tos: 0,
        ttl: 255,
        segment: Segment::Own(Numbers::default()),
        data: &payload,
    };
    remake(&mut frame, &remade).context("no such frame")?;
    Ok(frame)
}
