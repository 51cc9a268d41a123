//! Adds an nftables flowtable, Linux's own fast path, to a Linux router.

use anyhow::{Context as _, Result, ensure};
use lab::host::Host;
use serde_json::Value;

use crate::device_counters::DeviceCounter;
use crate::peer::run_for_stdout;
use crate::report::BenchCase;

pub(crate) const LABEL: &str = "Linux, nftables flowtable";
/// Tandem's target, as a multiple of the flowtable's result.
pub(crate) const TARGET_RATIO: f64 = 1.0;
/// The share of the packets of long flows that must take the flowtable, for a measurement to count.
pub(crate) const MIN_OFFLOADED_SHARE: f64 = 0.95;

/// Offloaded packets bypass the forward hook, and with it the counter.
const RULES: &str = "table inet fast {
    flowtable flows { hook ingress priority 0; devices = { lan0, wan0 }; }
    counter missed {}
    chain forward {
        type filter hook forward priority filter
        counter name missed
        meta l4proto { tcp, udp } flow add @flows
    }
}";

const PROBE_RULES: &str = "table inet probe {
    flowtable flows { hook ingress priority 0; devices = { lo }; }
    chain forward { type filter hook forward priority filter; flow add @flows; }
}";

/// Whether the kernel has flowtables. If not, this prints that the comparison is skipped.
pub(crate) fn probe() -> Result<bool> {
    match run_for_stdout(&Host::new("probe")?, "nft", &[PROBE_RULES]) {
        Ok(_) => Ok(true),
        // This is how nft reports a refusal by the kernel.
        Err(error) if error.to_string().contains("Could not process rule") => {
            println!("skipped: {LABEL}: the kernel lacks NF_FLOW_TABLE_INET or NFT_FLOW_OFFLOAD");
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

/// Offloads the TCP and UDP flows between `lan0` and `wan0` of `router`.
pub(crate) fn enable(router: &Host) -> Result<()> {
    run_for_stdout(router, "nft", &[RULES]).map(drop)
}

/// Runs `measure`, and also returns the share of packets that took the flowtable. Fails if that is below `min_share`.
pub(crate) fn with_offloaded_share<T>(
    router: &Host,
    min_share: f64,
    measure: impl FnOnce() -> Result<T>,
) -> Result<(T, f64)> {
    let (sent_before, missed_before) = sent_and_missed_packets(router)?;
    let result = measure()?;
    let (sent, missed) = sent_and_missed_packets(router)?;
    let sent = sent - sent_before;
    let permille = sent.saturating_sub(missed - missed_before) * 1_000 / sent.max(1);
    let share = f64::from(u32::try_from(permille)?) / 1e3;
    ensure!(
        share >= min_share,
        "the flowtable forwarded only {:.1}% of {sent} packets",
        share * 1e2
    );
    Ok((result, share))
}

fn sent_and_missed_packets(router: &Host) -> Result<(u64, u64)> {
    let sent = |device| DeviceCounter::TxPackets.read(router, device);
    let text = run_for_stdout(router, "nft", &["--json", "list counter inet fast missed"])?;
    let listing: Value = serde_json::from_str(&text)?;
    let missed = listing
        .pointer("/nftables/1/counter/packets")
        .and_then(Value::as_u64);
    let missed = missed.with_context(|| format!("nft listed no counter: {text}"))?;
    Ok((sent("lan0")? + sent("wan0")?, missed))
}

/// Marks `case` as a comparison with a flowtable that forwarded `share` of the packets.
pub(crate) fn mark_case(mut case: BenchCase, share: f64) -> BenchCase {
    case.name += ", against a flowtable";
    case.bar = format!(
        "{}, which took {:.1}% of Linux's packets",
        case.bar,
        share * 1e2
    );
    if let Some(details) = case.details.as_object_mut() {
        details.insert("peer_offloaded_share".to_owned(), share.into());
    }
    case
}
