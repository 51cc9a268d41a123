//! Measures the cost of a flood of forged metadata requests.
//!
//! On a veth link the receive path runs on the sender's core, which cannot be the forwarding core. The flood
//! therefore alternates between the branch and an unconnected link, and the time difference is charged to
//! forwarding.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use serde_json::{Value, json};
use types::{Endpoint, FlowKey, MacAddr, Protocol};
use wire::build::{Remade, Segment, remake};
use wire::svr::{Attributes, Control, Header, IV_LEN, Key, Numbers, Period, View, write};

use super::chain::{Chain, Site};
use super::{Loaded, SESSIONS, alone};
use crate::fast_path::traffic::sender;
use crate::fast_path::{Measurement, interleave};
use crate::forwarding::session::own_mac;
use crate::forwarding::{NODE_CORE, pin};
use crate::report::Case;
use lab::link::Wire;
use lab::sys::{BATCH, FrameSender, run_first};
use lab::topology::svr_peers::SECRET;

/// Forged requests a second.
const FLOOD: f64 = 100_000.0;
/// For so many times the bench's seconds forwarding is measured.
const LONGER: u64 = 10;
/// Between two looks whether a batch is due.
const PAUSE: Duration = Duration::from_micros(200);
/// The wire at whose end nobody listens.
const ASIDE: &str = "aside0";
/// On the hub's network, and not the hub.
const STRANGER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 66);

/// Makes requests about a session that exists, each wrong in one thing only.
struct Forger {
    /// Of the hub's packets in that session.
    key: FlowKey,
    /// The branch's, and the hub's.
    macs: [MacAddr; 2],
}

/// What has happened while the flood went one way.
#[derive(Clone, Copy, Debug, Default)]
struct Spent {
    lasted: Duration,
    sent: u32,
    /// In the calls that send, which run the receiver's driver as well.
    sending: Duration,
    /// By the branch's session processor.
    processing: Duration,
}

impl Measurement<'_> {
    pub(super) fn forged(&self, loaded: &mut Loaded) -> Result<Case> {
        let Loaded {
            carousel,
            offer,
            chain,
        } = loaded;
        let (branch, hub) = (&chain.branch, &chain.hub.host);
        Wire::between(hub, &chain.sink, ASIDE)?;
        let maker = Forger::of(chain)?;
        let links = [sender(hub, ASIDE)?, sender(hub, "net0")?];
        let before = refused(branch)?;
        let (is_on, is_over) = (AtomicBool::new(false), AtomicBool::new(false));
        let long = Measurement {
            seconds: self.seconds * LONGER,
            ..*self
        };
        let switch = |slice| {
            is_on.store(interleave::is_disturbed(slice), Ordering::Relaxed);
            Ok(())
        };
        let (rates, spent) = std::thread::scope(|scope| {
            let flood = scope.spawn(|| self.flood(&maker, &links, branch, [&is_on, &is_over]));
            let rates = long.slices((offer, carousel), SESSIONS, switch);
            is_over.store(true, Ordering::Relaxed);
            anyhow::Ok((
                rates?,
                flood
                    .join()
                    .map_err(|_| anyhow!("the flood thread exited"))??,
            ))
        })?;
        let after = refused(branch)?;
        let believed = branch.figure("session-recovery", "received-enable-metadata")?;
        let slowdown = interleave::cost(interleave::of(&rates)).context("too few samples")?;
        let counted = [after[0] - before[0], after[1] - before[1], believed];
        Ok(judge(slowdown, spent, counted))
    }

    /// By the first of the `links` while it is off, by the second while it is on.
    fn flood(
        &self,
        maker: &Forger,
        [aside, to_branch]: &[FrameSender; 2],
        branch: &Site,
        [is_on, is_over]: [&AtomicBool; 2],
    ) -> Result<[Spent; 2]> {
        pin(NODE_CORE)?;
        // Else the session processor that a request wakes would run in the time of its sending.
        run_first();
        let [mut calm, mut flooded] = [Spent::default(); 2];
        while !is_over.load(Ordering::Relaxed) {
            let was_on = is_on.load(Ordering::Relaxed);
            let (link, all) = if was_on {
                (to_branch, &mut flooded)
            } else {
                (aside, &mut calm)
            };
            let frames = maker.batch(self.clock.unix_millis())?;
            let (processed, begun, mut sent) = (branch.processor_time()?, self.clock.now(), 0);
            while is_on.load(Ordering::Relaxed) == was_on && !is_over.load(Ordering::Relaxed) {
                let now = self.clock.now();
                if f64::from(sent) <= (now - begun).as_secs_f64() * FLOOD {
                    sent += u32::try_from(link.send(&frames).unwrap_or(0))?;
                    all.sending += self.clock.now() - now;
                }
                std::thread::sleep(PAUSE);
            }
            all.sent += sent;
            all.lasted += self.clock.now() - begun;
            all.processing += branch.processor_time()?.saturating_sub(processed);
        }
        Ok([calm, flooded])
    }
}

/// `slowdown` and `doubt` are percent of the packets that the other core forwards.
fn judge(
    (slowdown, doubt): (f64, f64),
    [calm, flooded]: [Spent; 2],
    [forged, stale, believed]: [f64; 3],
) -> Case {
    let more = |of: fn(&Spent) -> Duration| {
        100.0
            * (of(&flooded).div_duration_f64(flooded.lasted)
                - of(&calm).div_duration_f64(calm.lasted))
    };
    let (driver, processor) = (more(|it| it.sending), more(|it| it.processing));
    let sent = f64::from(flooded.sent);
    let (cost, rate) = (slowdown + driver, sent / flooded.lasted.as_secs_f64());
    let bar = format!(
        "{rate:.0} a second cost {cost:.1} ± {doubt:.1} % of a core that forwards (target 10), \
         {driver:.1} of them in XDP, and {processor:.1} % of the session processor's; of {sent}, \
         {forged} are counted for their key and {stale} as replayed or from elsewhere, {believed} \
         accepted"
    );
    let details = json!({
        "doubt_percent": doubt, "driver_percent": driver, "processor_percent": processor,
        "sent": sent, "forged": forged, "stale": stale,
    });
    let is_counted = forged > sent * 0.3 && stale > sent * 0.6;
    let pass = cost + doubt < 10.0 && believed < 1.0 && is_counted && rate > FLOOD * 0.9;
    alone("forged requests".to_owned(), cost, bar, pass, details)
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
        let attributes = Attributes {
            my_view: Some(View::of(&self.key).mirrored()),
            ..Attributes::default()
        };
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
            let key = Key::derive(secret);
            write(
                &mut payload,
                &header,
                &attributes,
                Some((&key, [0; IV_LEN])),
            )?;
            key.sign(&mut payload, Some(Period::of(unix_ms)));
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

/// What it has refused for its key, and as stale.
fn refused(site: &Site) -> Result<[f64; 2]> {
    Ok([
        site.figure("metadata", "hmac invalid")?,
        site.figure("metadata", "stale")?,
    ])
}
