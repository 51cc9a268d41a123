//! A flood of forged requests for metadata.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use serde_json::{Value, json};
use types::{Endpoint, FlowKey, MacAddr, Protocol};
use wire::build::{Remade, Segment, remake};
use wire::svr::{Attributes, Control, Header, Key, Numbers, Period, write};

use super::chain::Chain;
use super::{Loaded, SESSIONS, alone};
use crate::bench::fast_path::traffic::sender;
use crate::bench::fast_path::{Measurement, turns};
use crate::bench::forwarding::session::own_mac;
use crate::bench::forwarding::{NODE_CORE, pin};
use crate::bench::report::Case;
use crate::sys::{BATCH, FrameSender};
use crate::topology::svr_peers::SECRET;

/// Forged requests a second.
const FLOOD: f64 = 100_000.0;
/// For so many times the bench's seconds forwarding is measured.
const LONGER: u64 = 10;
/// On the hub's network, and not the hub.
const STRANGER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 66);

/// Makes requests about a session that exists, each wrong in one thing only.
struct Forger {
    /// Of the hub's packets in that session.
    key: FlowKey,
    /// The branch's, and the hub's.
    macs: [MacAddr; 2],
}

impl Measurement<'_> {
    pub(super) fn forged(&self, loaded: &mut Loaded) -> Result<Case> {
        let Loaded {
            carousel,
            offer,
            chain,
        } = loaded;
        let (maker, link) = (Forger::of(chain)?, sender(&chain.hub.host, "net0")?);
        let (before, is_on, is_over) = (
            figures(chain)?,
            AtomicBool::new(false),
            AtomicBool::new(false),
        );
        let long = Measurement {
            seconds: self.seconds * LONGER,
            ..*self
        };
        let switch = |slice| {
            is_on.store(turns::is_disturbed(slice), Ordering::Relaxed);
            Ok(())
        };
        let (rates, (sent, lasted)) = std::thread::scope(|scope| {
            let flood = scope.spawn(|| self.flood(&maker, &link, [&is_on, &is_over]));
            let rates = long.slices((offer, carousel), SESSIONS, switch);
            is_over.store(true, Ordering::Relaxed);
            anyhow::Ok((
                rates?,
                flood.join().map_err(|_| anyhow!("the flood has ended"))??,
            ))
        })?;
        let after = figures(chain)?;
        let (forged, stale) = (after[0] - before[0], after[1] - before[1]);
        let busy = (after[2] - before[2]) / lasted;
        let believed = chain
            .branch
            .figure("session-recovery", "received-enable-metadata")?;
        let (cost, doubt) = turns::cost(turns::of(&rates)).context("too few turns")?;
        let bar = format!(
            "{:.0} a second cost {cost:.1} ± {doubt:.1} % of forwarding (bar 10) and {:.0} % of a session processor on another core; \
             of {sent}, {forged} are counted for their key and {stale} as replayed or from elsewhere, {believed} believed",
            sent / lasted,
            busy * 100.0
        );
        let details = json!({ "doubt_percent": doubt, "processor": busy, "sent": sent, "forged": forged, "stale": stale });
        let is_counted = forged > sent * 0.3 && stale > sent * 0.6;
        let pass =
            cost + doubt < 10.0 && believed < 1.0 && is_counted && sent / lasted > FLOOD * 0.9;
        Ok(alone(
            "forged requests".to_owned(),
            cost,
            bar,
            pass,
            details,
        ))
    }

    /// How many it has sent, and in how many seconds.
    fn flood(
        &self,
        maker: &Forger,
        link: &FrameSender,
        [is_on, is_over]: [&AtomicBool; 2],
    ) -> Result<(f64, f64)> {
        pin(NODE_CORE)?;
        let (mut all, mut lasted) = (0.0, Duration::ZERO);
        let rest = || std::thread::sleep(Duration::from_micros(200));
        while !is_over.load(Ordering::Relaxed) {
            if !is_on.load(Ordering::Relaxed) {
                rest();
                continue;
            }
            let (begun, mut sent) = (self.clock.now(), 0.0);
            let frames = maker.batch(self.clock.unix_millis())?;
            while is_on.load(Ordering::Relaxed) && !is_over.load(Ordering::Relaxed) {
                if sent > (self.clock.now() - begun).as_secs_f64() * FLOOD {
                    rest();
                } else {
                    sent += f64::from(u32::try_from(link.send(&frames).unwrap_or(0))?);
                }
            }
            (all, lasted) = (all + sent, lasted + (self.clock.now() - begun));
        }
        Ok((all, lasted.as_secs_f64()))
    }
}

impl Forger {
    fn of(chain: &Chain) -> Result<Self> {
        let reply = chain.branch.observer().show("sessions recovery --rows 1")?;
        let waypoint = |name: &str| {
            let text = reply
                .pointer(&format!("/sessions/0/peer/{name}"))
                .and_then(Value::as_str);
            let address: SocketAddr = text.context("the branch has no session")?.parse()?;
            anyhow::Ok(Endpoint::new(address.ip(), address.port()))
        };
        Ok(Self {
            key: FlowKey {
                src: waypoint("peer_waypoint")?,
                dst: waypoint("waypoint")?,
                protocol: Protocol::UDP,
            },
            macs: [
                own_mac(&chain.branch.host, "net0")?,
                own_mac(&chain.hub.host, "net0")?,
            ],
        })
    }

    /// In turn: with a wrong key; with the right one and older than the session's last word, as an overheard one is; with the
    /// right one from another address.
    fn batch(&self, unix_ms: u64) -> Result<Vec<Vec<u8>>> {
        let (hub, new) = (self.key.src, u64::MAX);
        let kinds = [
            ("a guess", new, hub),
            (SECRET, 1, hub),
            (SECRET, new, Endpoint::new(STRANGER.into(), hub.port)),
        ];
        let frames = kinds.map(|(secret, sent_us, src)| {
            let header = Header {
                security_id: Some(1),
                control: Some(Control::EnableMetadata),
                wayport: Some(hub.port),
                router: Some("hub"),
                receiver: Some("branch"),
                sent_us: Some(sent_us),
                ..Header::default()
            };
            let (mut payload, mut frame) = (Vec::new(), Vec::new());
            write(&mut payload, &header, &Attributes::default(), None)?;
            Key::derive(secret).sign(&mut payload, Some(Period::of(unix_ms)));
            let remade = Remade {
                dst_mac: self.macs[0],
                src_mac: self.macs[1],
                key: FlowKey { src, ..self.key },
                tos: 0,
                ttl: 255,
                segment: Segment::Own(Numbers::default()),
                data: &payload,
            };
            remake(&mut frame, &remade).context("no such frame")?;
            Ok(frame)
        });
        let frames = frames.into_iter().collect::<Result<Vec<_>>>()?;
        Ok(frames.into_iter().cycle().take(BATCH).collect())
    }
}

/// What the branch has refused for its key and as stale, and the seconds of its session processor.
fn figures(Chain { branch, .. }: &Chain) -> Result<[f64; 3]> {
    Ok([
        branch.figure("metadata", "hmac invalid")?,
        branch.figure("metadata", "stale")?,
        branch.processor_time()?.as_secs_f64(),
    ])
}
