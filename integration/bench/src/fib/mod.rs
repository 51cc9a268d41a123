//! `tandem lab bench fib`: loads a full table into a running pair over FPM and compares with the kernel. Also
//! compares lookups with `prefix-trie` and probes forwarding during route flaps.

mod pair;
mod standalone;
mod table;

use std::net::{IpAddr, Ipv6Addr};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use comfy_table::Table;
use ipnet::IpNet;
use runtime::Clock;
use serde_json::json;

use super::report::{self, BenchCase, TableFormat, absolute_target_case, json_report};
use lab::failure::OutputFormat;
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use pair::FibResults;

/// Options of `tandem lab bench fib`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "The benchmark acts as zebra: FRR is not needed, and its time for a full table is not included.

Exit status:
  0 every target is met   1 one is not, or the lab failed

Examples:
  tandem lab bench fib
  tandem lab bench fib --ipv4 100000 --ipv6 20000 --storm 10 --json"
)]
pub struct FibArgs {
    /// Number of IPv4 routes.
    #[arg(long, value_name = "N", default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1_000..=2_000_000))]
    pub ipv4: u32,
    /// Number of IPv6 routes.
    #[arg(long, value_name = "N", default_value_t = 200_000, value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    pub ipv6: u32,
    /// Seconds for which routes flap.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(2..=600))]
    pub storm: u64,
    /// Table format.
    #[arg(long, value_enum, default_value_t)]
    pub table: TableFormat,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub json: bool,
}

/// Runs the benchmark. Must be called before the process starts any thread.
pub fn run(args: &FibArgs) -> ExitCode {
    sandbox::run_sandboxed(OutputFormat::from_json_flag(args.json), |sandbox| {
        run_benchmark(args, sandbox)
    })
}

fn run_benchmark(args: &FibArgs, sandbox: &Sandbox) -> anyhow::Result<bool> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    progress.print_step("lookups: ours and those of prefix-trie");
    let prefixes = table::generate_prefixes(args.ipv4 as usize, args.ipv6 as usize);
    let lookups = standalone::measure_lookup_rates(&prefixes, clock)?;
    progress.print_step("starting the witness and both nodes");
    let results =
        pair::measure_route_load_on_ha_pair((args, &prefixes), sandbox, clock, &progress)?;
    // Do this last: the kernel frees the routes later, on the cores of whatever runs then.
    progress.print_step("loading the table into the kernel");
    let kernel = standalone::time_kernel_load(&prefixes, clock)?;
    progress.clear_spinner();
    let cases = bench_cases(&results, lookups, kernel.as_secs_f64());
    let mut table = Table::new();
    table.set_header(["", "Tandem", "baseline", ""]);
    for case in &cases {
        let [ours, peer] =
            [case.ours, case.peer].map(|it| it.map_or_else(String::new, |it| format!("{it:.2}")));
        table.add_row([case.name.clone(), ours, peer, case.peer_name.clone()]);
    }
    args.table.print(table);
    let ([active, standby], [middle, end]) = (results.memory_mib, results.storm_memory_mib);
    println!(
        "memory for {} routes: {active} MiB on the active node, {standby} MiB on the standby",
        prefixes.len()
    );
    println!(
        "the storm: both nodes had {middle} MiB at its middle and {end} MiB at its end, and exactly the table afterwards"
    );
    let passed = report::print_verdicts(&cases);
    if args.json {
        println!(
            "{}",
            json_report("fib", "as each case says", &cases, &json!(results))
        );
    }
    Ok(passed)
}

fn bench_cases(results: &FibResults, [v4, v6]: [(f64, f64); 2], kernel_s: f64) -> Vec<BenchCase> {
    let lookups = |name, (ours, theirs): (f64, f64)| {
        absolute_target_case(
            name,
            ours / 1e6,
            Some(("prefix-trie", theirs / 1e6)),
            ("20 or more", ours >= 20e6),
        )
    };
    let FibResults {
        loaded_s,
        copied_s,
        updates_per_s,
        calm_p99_ms,
        storm_p99_ms,
        ..
    } = *results;
    let lost = u32::try_from(results.lost_in_load + results.lost_in_storm).unwrap_or(u32::MAX);
    let [middle, end] = results.storm_memory_mib;
    let is_calm = storm_p99_ms <= 2.0 * calm_p99_ms && end * 100 <= middle * 105;
    vec![
        absolute_target_case(
            "loaded, s",
            loaded_s,
            Some(("Linux, by netlink", kernel_s)),
            ("under 15", loaded_s < 15.0),
        ),
        absolute_target_case(
            "on the standby, s",
            copied_s,
            None,
            ("under 20", copied_s < 20.0),
        ),
        absolute_target_case(
            "updates, k/s",
            updates_per_s / 1e3,
            None,
            ("100 or more", updates_per_s >= 1e5),
        ),
        lookups("IPv4 lookups, M/s", v4),
        lookups("IPv6 lookups, M/s", v6),
        // Allow 1 %, because a sender that keeps to the rate finishes slightly after its last flap.
        absolute_target_case(
            "changes in the storm, k/s",
            results.storm_per_s / 1e3,
            None,
            ("all 200 are taken", results.storm_per_s >= 198e3),
        ),
        absolute_target_case("probes lost", lost.into(), None, ("none", lost == 0)),
        absolute_target_case(
            "p99 of the probe in the storm, ms",
            storm_p99_ms,
            Some(("without flaps", calm_p99_ms)),
            (
                "at most twice that without flaps, and memory within 5 %",
                is_calm,
            ),
        ),
    ]
}

/// The address of `host` on the lab's WAN, in the family of `prefix`.
fn wan_next_hop(prefix: IpNet, host: u8) -> IpAddr {
    match prefix {
        IpNet::V4(_) => [203, 0, 113, host].into(),
        IpNet::V6(_) => Ipv6Addr::new(0x2001, 0xdb8, 2, 0, 0, 0, 0, host.into()).into(),
    }
}

fn per_second(count: usize, time: Duration) -> f64 {
    f64::from(u32::try_from(count).unwrap_or(u32::MAX)) / time.as_secs_f64()
}
