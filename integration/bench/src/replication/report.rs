//! Formats the replication results as tables and as JSON cases with targets.

use comfy_table::Table;
use serde_json::json;

use super::super::report::{Case, object};
use super::conntrackd::{self, PeerStep};
use super::tandem::{Alone, BAR_LAG_MS, Full, Step};
use super::{Figures, ReplicationArgs};

/// Sessions a second that the standby must keep up with.
const BAR_RATE: f64 = 100_000.0;
/// The generator gathers frames for a millisecond: its last ones come this much late in a run of a second.
pub(super) const ROUNDING: f64 = 0.999;
/// For a full table to reach a standby that begins with nothing.
const BAR_RESYNC_S: f64 = 20.0;
/// Packets that may be missing at the active node meanwhile, of 100.
const BAR_MISSING: f64 = 1.0;
/// Memory of a replicated session on each node.
const BAR_BYTES: f64 = 512.0;
/// With fewer sessions, what a node needs for itself is much of what is measured: its index is made for a million.
const ENOUGH_FOR_MEMORY: u64 = 1_000_000;
/// Memory of the witness.
const BAR_WITNESS_MIB: f64 = 100.0;
/// What the witness sends and gets beside sessions at the highest rate.
const BAR_WITNESS_KBIT: f64 = 1_000.0;

/// The highest rate that held.
fn best(figures: &Figures) -> Option<&Step> {
    let held = figures.steps.iter().filter(|step| step.holds);
    held.max_by_key(|step| step.offered_per_second)
}

/// The highest rate that the peer held, in whichever way it holds more.
fn best_peer(figures: &Figures) -> Option<&PeerStep> {
    let held = figures.peer.iter().filter(|step| step.holds);
    held.max_by(|one, other| one.created_per_second.total_cmp(&other.created_per_second))
}

/// Prints everything; whether every bar is met.
pub(super) fn tell(args: &ReplicationArgs, figures: &Figures) -> bool {
    println!("\n{}", table(figures));
    if !figures.packets.is_empty() {
        println!("{}", packet_table(figures));
    }
    if !figures.peer.is_empty() {
        println!("{}", peer_table(figures));
    }
    let cases = cases(figures);
    for case in &cases {
        let word = if case.pass == Some(true) {
            "passed"
        } else {
            "MISSED"
        };
        let figure = case
            .ours
            .map_or_else(String::new, |ours| format!("{ours:.1} "));
        println!("{}: {figure}({}) {word}", case.name, case.bar);
        if let (Some(peer), Some(ratio)) = (case.peer, case.ratio) {
            println!("  {}: {peer:.0}, ratio {ratio:.2}", case.peer_name);
        }
    }
    if args.json {
        let ceiling = json!({
            "steps": figures.steps, "packet_steps": figures.packets, "peer_steps": figures.peer,
        });
        println!(
            "{}",
            object("replication", "see each case", &cases, &ceiling)
        );
    }
    cases.iter().all(|case| case.pass == Some(true))
}

fn table(figures: &Figures) -> Table {
    let mut table = Table::new();
    table.set_header([
        "offered",
        "created",
        "held after 1 s",
        "lag p50",
        "lag p99",
        "lag worst",
        "processor time a session",
        "witness",
        "",
    ]);
    for step in &figures.steps {
        let [active, standby, witness] = step.processor_us;
        table.add_row([
            format!("{}/s", step.offered_per_second),
            format!("{:.0}/s", step.created_per_second),
            format!("{} of {}", step.held_after_a_second, step.created),
            format!("{:.1} ms", step.lag.p50_ms),
            format!("{:.1} ms", step.lag.p99_ms),
            format!("{:.1} ms", step.lag.worst_ms),
            format!("{active:.1} + {standby:.1} + {witness:.2} us"),
            format!("{:.0} kbit/s", step.witness_kbit_per_second),
            if step.holds { "holds" } else { "does not hold" }.to_owned(),
        ]);
    }
    table
}

fn packet_table(figures: &Figures) -> Table {
    let mut table = Table::new();
    table.set_header([
        "opened by packets",
        "created",
        "held after 1 s",
        "lag p99",
        "",
    ]);
    for step in &figures.packets {
        table.add_row([
            format!("{}/s", step.offered_per_second),
            format!("{:.0}/s", step.created_per_second),
            format!("{} of {}", step.held_after_a_second, step.created),
            format!("{:.0} ms", step.lag_p99_ms),
            if step.holds { "holds" } else { "does not hold" }.to_owned(),
        ]);
    }
    table
}

fn peer_table(figures: &Figures) -> Table {
    let mut table = Table::new();
    table.set_header([conntrackd::NAME, "offered", "created", "held after 1 s", ""]);
    for step in &figures.peer {
        table.add_row([
            step.keeps.words().to_owned(),
            format!("{}/s", step.offered_per_second),
            format!("{:.0}/s", step.created_per_second),
            format!("{} of {}", step.held_after_a_second, step.created),
            if step.holds { "holds" } else { "does not hold" }.to_owned(),
        ]);
    }
    table
}

fn cases(figures: &Figures) -> Vec<Case> {
    let best = best(figures);
    let mut cases = Vec::new();
    if !figures.steps.is_empty() {
        cases.push(rate(figures, best));
        let witness = best.map_or(f64::INFINITY, |step| step.witness_kbit_per_second);
        cases.push(ours(
            "kbit/s of the witness beside the highest rate",
            (witness, BAR_WITNESS_KBIT),
            true,
            json!({}),
        ));
    }
    cases.extend(figures.full.iter().flat_map(full));
    if !figures.packets.is_empty() {
        cases.push(packet_rate(figures));
    }
    cases.extend(figures.alone.iter().flat_map(alone));
    cases
}

fn alone(alone: &Alone) -> [Case; 2] {
    let rate = alone.offered_per_second;
    let lags = if alone.keeps_up {
        ""
    } else {
        ", which did not hold"
    };
    [
        ("kbit/s", alone.witness_kbit_per_second, BAR_WITNESS_KBIT),
        ("MiB at most", alone.witness_mib, BAR_WITNESS_MIB),
    ]
    .map(|(unit, figure, bar)| {
        let name =
            format!("{unit} of the witness beside {rate} sessions/s without a standby{lags}");
        ours(&name, (figure, bar), alone.keeps_up, json!(alone))
    })
}

/// The same through a whole pair, whose network cards, fast path and generator share this machine's cores.
fn packet_rate(figures: &Figures) -> Case {
    let held = figures.packets.iter().filter(|step| step.holds);
    let best = held.max_by_key(|step| step.offered_per_second);
    let ours = best.map_or(0.0, |step| step.created_per_second);
    let peer = best_peer(figures).map(|step| step.created_per_second);
    Case {
        name: "sessions/s opened by packets that the standby holds 1 s later".to_owned(),
        ours: Some(ours),
        peer,
        peer_name: conntrackd::NAME.to_owned(),
        ratio: peer.map(|peer| ours / peer),
        bar: format!("ours >= {BAR_RATE}, lag p99 < {BAR_LAG_MS} ms"),
        pass: Some(ours >= BAR_RATE * ROUNDING),
        details: json!({ "unit": "sessions/s", "best": best }),
    }
}

fn rate(figures: &Figures, best: Option<&Step>) -> Case {
    let ours = best.map_or(0.0, |step| step.created_per_second);
    let peer = best_peer(figures).map(|step| step.created_per_second);
    Case {
        name: "sessions/s that the standby holds 1 s later".to_owned(),
        ours: Some(ours),
        peer,
        peer_name: best_peer(figures).map_or_else(
            || conntrackd::NAME.to_owned(),
            |step| format!("{}, {}", conntrackd::NAME, step.keeps.words()),
        ),
        ratio: peer.map(|peer| ours / peer),
        bar: format!("ours >= {BAR_RATE}, lag p99 < {BAR_LAG_MS} ms"),
        pass: Some(ours >= BAR_RATE * ROUNDING),
        details: json!({ "unit": "sessions/s", "best": best }),
    }
}

fn full(full: &Full) -> Vec<Case> {
    let [active, standby] = full.bytes_a_session;
    let mut cases = vec![
        ours(
            &format!(
                "seconds until a standby with nothing holds {} sessions",
                full.sessions
            ),
            (full.resync_seconds, BAR_RESYNC_S),
            full.equal,
            json!({
                "new_per_second": full.new_per_second,
                "packets_per_second": full.packets_per_second,
                "dropped": full.dropped,
                "reasons": full.reasons,
                "longest_wait_ms": full.longest_wait_ms,
                "tables_equal": full.equal,
            }),
        ),
        ours(
            "percent of the active node's packets that were missing meanwhile",
            (full.missing_percent, BAR_MISSING),
            true,
            json!({}),
        ),
        ours(
            "MiB of memory of the witness, at most",
            (full.witness_mib, BAR_WITNESS_MIB),
            true,
            json!({}),
        ),
    ];
    if full.sessions >= ENOUGH_FOR_MEMORY {
        cases.push(ours(
            "bytes of memory for each replicated session, on the node that needs more",
            (active.max(standby), BAR_BYTES),
            true,
            json!({ "active": active, "standby": standby }),
        ));
    }
    cases
}

/// A figure of ours alone, which must stay below its bar.
fn ours(name: &str, (ours, bar): (f64, f64), otherwise: bool, details: serde_json::Value) -> Case {
    Case {
        name: name.to_owned(),
        ours: Some(ours),
        peer: None,
        peer_name: "none".to_owned(),
        ratio: Some(ours / bar),
        bar: format!("ours < {bar}"),
        pass: Some(otherwise && ours < bar),
        details,
    }
}
