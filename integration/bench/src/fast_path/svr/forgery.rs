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
use wire::build::{FrameParts, TcpHeaderSource, rebuild_frame};
use wire::svr::{
    Attributes, ControlType, Header, IV_LEN, MetadataKey, SignatureTimeWindow, TcpSeqAck,
    WaypointPair, write,
};

use super::chain::{ChainRouter, RouterChain};
use super::{ChainWithGenerator, RATE_TEST_SESSIONS, case_without_baseline};
use crate::fast_path::traffic::open_frame_sender;
use crate::fast_path::{BenchContext, interleave};
use crate::forwarding::session::device_mac;
use crate::forwarding::{NODE_CORE, pin_to_core};
use crate::report::BenchCase;
use lab::link::DirectLink;
use lab::sys::{FrameSender, MAX_SEND_BATCH, set_realtime_priority};
use lab::topology::svr_peers::SVR_KEY_SECRET;

/// Forged requests per second.
const FLOOD_PPS: f64 = 100_000.0;
/// Factor by which the measurement of forged requests is longer than the benchmark's `--seconds`.
const FLOOD_DURATION_MULTIPLIER: u64 = 10;
/// Interval for checking whether the next batch of forged requests is due.
const SEND_POLL_INTERVAL: Duration = Duration::from_micros(200);
/// The device of a link on which no router listens, to which the flood goes during the baseline measurement.
const DEVICE_WITHOUT_ROUTER: &str = "aside0";
/// An address on the hub's network that does not belong to the hub.
const SPOOFED_SOURCE: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 66);

/// Builds forged metadata requests for an existing session, each invalid in exactly one respect.
struct ForgedRequestBuilder {
    /// The flow key of the hub's packets in the targeted session.
    flow_key: FlowKey,
    /// The MAC addresses of the branch and the hub.
    macs: [MacAddr; 2],
}

/// The totals for the time in which the flood was sent on one of the two links.
#[derive(Clone, Copy, Debug, Default)]
struct FloodStats {
    duration: Duration,
    frames_sent: u32,
    /// The time spent in send calls, which also run the receiver's XDP program.
    send_time: Duration,
    /// The CPU time of the branch's session processor.
    processor_time: Duration,
}

impl BenchContext<'_> {
    pub(super) fn measure_forged_request_flood(
        &self,
        loaded: &mut ChainWithGenerator,
    ) -> Result<BenchCase> {
        let ChainWithGenerator {
            recirculator,
            frame_source,
            chain,
        } = loaded;
        let (branch, hub) = (&chain.branch, &chain.hub.host);
        DirectLink::between(hub, &chain.sink, DEVICE_WITHOUT_ROUTER)?;
        let maker = ForgedRequestBuilder::for_first_session(chain)?;
        let links = [
            open_frame_sender(hub, DEVICE_WITHOUT_ROUTER)?,
            open_frame_sender(hub, "net0")?,
        ];
        let before = bad_hmac_and_stale_drop_counts(branch)?;
        let (is_on, is_over) = (AtomicBool::new(false), AtomicBool::new(false));
        let long = BenchContext {
            seconds: self.seconds * FLOOD_DURATION_MULTIPLIER,
            ..*self
        };
        let switch = |slice| {
            is_on.store(
                interleave::is_time_slice_under_load(slice),
                Ordering::Relaxed,
            );
            Ok(())
        };
        let (rates, spent) = std::thread::scope(|scope| {
            let flood = scope.spawn(|| self.send_flood(&maker, &links, branch, [&is_on, &is_over]));
            let rates = long.measure_pps_per_time_slice(
                (frame_source, recirculator),
                RATE_TEST_SESSIONS,
                switch,
            );
            is_over.store(true, Ordering::Relaxed);
            anyhow::Ok((
                rates?,
                flood
                    .join()
                    .map_err(|_| anyhow!("the flood thread exited"))??,
            ))
        })?;
        let after = bad_hmac_and_stale_drop_counts(branch)?;
        let accepted = branch.metric("session-recovery", "received-enable-metadata")?;
        let slowdown =
            interleave::slowdown_and_margin_percent(interleave::unloaded_and_loaded_rates(&rates))
                .context("too few samples")?;
        let counted = [after[0] - before[0], after[1] - before[1], accepted];
        Ok(forged_flood_bench_case(slowdown, spent, counted))
    }

    /// Sends the flood to the branch while `is_on` is set, and on the unused link otherwise, until `is_over`.
    fn send_flood(
        &self,
        maker: &ForgedRequestBuilder,
        [aside, to_branch]: &[FrameSender; 2],
        branch: &ChainRouter,
        [is_on, is_over]: [&AtomicBool; 2],
    ) -> Result<[FloodStats; 2]> {
        pin_to_core(NODE_CORE)?;
        // Otherwise, a session processor woken by a request would preempt the sender and inflate its send time.
        set_realtime_priority();
        let [mut baseline, mut flooded] = [FloodStats::default(); 2];
        while !is_over.load(Ordering::Relaxed) {
            let was_on = is_on.load(Ordering::Relaxed);
            let (link, all) = if was_on {
                (to_branch, &mut flooded)
            } else {
                (aside, &mut baseline)
            };
            let frames = maker.build_batch(self.clock.unix_millis())?;
            let (processed, started, mut sent) =
                (branch.session_processor_cpu_time()?, self.clock.now(), 0);
            while is_on.load(Ordering::Relaxed) == was_on && !is_over.load(Ordering::Relaxed) {
                let now = self.clock.now();
                if f64::from(sent) <= (now - started).as_secs_f64() * FLOOD_PPS {
                    sent += u32::try_from(link.send(&frames).unwrap_or(0))?;
                    all.send_time += self.clock.now() - now;
                }
                std::thread::sleep(SEND_POLL_INTERVAL);
            }
            all.frames_sent += sent;
            all.duration += self.clock.now() - started;
            all.processor_time += branch
                .session_processor_cpu_time()?
                .saturating_sub(processed);
        }
        Ok([baseline, flooded])
    }
}

/// Builds the benchmark case for the flood of forged requests. `slowdown` and its error `margin` are in percent of the
/// other core's forwarding rate.
fn forged_flood_bench_case(
    (slowdown, margin): (f64, f64),
    [baseline, flooded]: [FloodStats; 2],
    [forged, stale, accepted]: [f64; 3],
) -> BenchCase {
    let more = |of: fn(&FloodStats) -> Duration| {
        100.0
            * (of(&flooded).div_duration_f64(flooded.duration)
                - of(&baseline).div_duration_f64(baseline.duration))
    };
    let (driver, processor) = (more(|it| it.send_time), more(|it| it.processor_time));
    let sent = f64::from(flooded.frames_sent);
    let (cost, rate) = (slowdown + driver, sent / flooded.duration.as_secs_f64());
    let bar = format!(
        "{rate:.0} a second cost {cost:.1} ± {margin:.1} % of a core that forwards (target 10), \
         {driver:.1} of them in XDP, and {processor:.1} % of the session processor's; of {sent}, \
         {forged} are counted for their key and {stale} as replayed or from elsewhere, {accepted} \
         accepted"
    );
    let details = json!({
        "doubt_percent": margin, "driver_percent": driver, "processor_percent": processor,
        "sent": sent, "forged": forged, "stale": stale,
    });
    let is_counted = forged > sent * 0.3 && stale > sent * 0.6;
    let pass = cost + margin < 10.0 && accepted < 1.0 && is_counted && rate > FLOOD_PPS * 0.9;
    case_without_baseline("forged requests".to_owned(), cost, bar, pass, details)
}

impl ForgedRequestBuilder {
    fn for_first_session(chain: &RouterChain) -> Result<Self> {
        let reply = chain.branch.observer().show("sessions recovery --rows 1")?;
        let waypoint = |name: &str| {
            let text = reply
                .pointer(&format!("/sessions/0/peer/{name}"))
                .and_then(Value::as_str);
            let address: SocketAddr = text.context("the branch has no session")?.parse()?;
            anyhow::Ok(Endpoint::new(address.ip(), address.port()))
        };
        Ok(Self {
            flow_key: FlowKey {
                src: waypoint("peer_waypoint")?,
                dst: waypoint("waypoint")?,
                protocol: Protocol::UDP,
            },
            macs: [
                device_mac(&chain.branch.host, "net0")?,
                device_mac(&chain.hub.host, "net0")?,
            ],
        })
    }

    /// Builds a batch that cycles through three forgeries: a wrong key; the right key with an old timestamp, as in a
    /// replay; and the right key from another address.
    fn build_batch(&self, unix_ms: u64) -> Result<Vec<Vec<u8>>> {
        let (hub, new) = (self.flow_key.src, u64::MAX);
        let kinds = [
            ("a guess", new, hub),
            (SVR_KEY_SECRET, 1, hub),
            (
                SVR_KEY_SECRET,
                new,
                Endpoint::new(SPOOFED_SOURCE.into(), hub.port),
            ),
        ];
        let attributes = Attributes {
            endpoints_seen_by_sender: Some(
                WaypointPair::from_inbound_key(&self.flow_key).as_seen_by_peer(),
            ),
            ..Attributes::default()
        };
        let frames = kinds.map(|(secret, sent_us, src)| {
            let header = Header {
                signing_key_id: Some(1),
                control_type: Some(ControlType::EnableMetadata),
                responder_port: Some(hub.port),
                sender_name: Some("hub"),
                receiver_name: Some("branch"),
                sent_at_unix_us: Some(sent_us),
                ..Header::default()
            };
            let (mut payload, mut frame) = (Vec::new(), Vec::new());
            let key = MetadataKey::derive(secret);
            write(
                &mut payload,
                &header,
                &attributes,
                Some((&key, [0; IV_LEN])),
            )?;
            key.sign(
                &mut payload,
                Some(SignatureTimeWindow::from_unix_ms(unix_ms)),
            );
            let remade = FrameParts {
                dst_mac: self.macs[0],
                src_mac: self.macs[1],
                key: FlowKey {
                    src,
                    ..self.flow_key
                },
                tos: 0,
                ttl: 255,
                tcp_header: TcpHeaderSource::Generated(TcpSeqAck::default()),
                data: &payload,
            };
            rebuild_frame(&mut frame, &remade).context("no such frame")?;
            Ok(frame)
        });
        let frames = frames.into_iter().collect::<Result<Vec<_>>>()?;
        Ok(frames.into_iter().cycle().take(MAX_SEND_BATCH).collect())
    }
}

/// The router's counts of metadata rejected for an invalid HMAC and as stale.
fn bad_hmac_and_stale_drop_counts(site: &ChainRouter) -> Result<[f64; 2]> {
    Ok([
        site.metric("metadata", "hmac invalid")?,
        site.metric("metadata", "stale")?,
    ])
}
