//! `tandem lab bench clients`: runs iperf3, wrk and single connections through a Tandem pair, one Linux router and a Linux pair.

mod short_connection;
pub(crate) mod workload;

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::Result;
use lab::failure::OutputFormat;
use lab::host::{Host, NetChange, UnknownUnicastPolicy};
use lab::progress::Progress;
use lab::sandbox::{self, Sandbox};
use lab::topology::pair_witness::{LAN_GATEWAY, WAN_ADDRESS, ip_prefix};
use lab::topology::{PairNetwork, Side};
use runtime::Clock;

use crate::flowtable;
use crate::pair::{
    DEFAULT_ADVERT_INTERVAL_MS, RouterPair, SessionCounts, default_vrrp_site_options, start_tandem,
};
use crate::peer::{self, KeepalivedPair, run_for_stdout};
use crate::report::{BenchCase, print_verdicts_and_json, ratio_to_baseline_case};
use workload::{Samples, Servers, Workload};

pub(crate) const LINUX_ROUTER_LABEL: &str = "one Linux router";
const REQUIRED_PROGRAMS: [(&str, &str); 4] = [
    ("ethtool", "ethtool"),
    ("iperf3", "iperf3"),
    ("nginx", "nginx-light"),
    ("wrk", "wrk"),
];

/// Options of `tandem lab bench clients`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Exit status:
  0 every target was met   1 a target was missed, or the lab failed   2 a package is missing

Needs root.

Examples:
  tandem lab bench clients
  tandem lab bench clients --links offloads --seconds 5 --json
  tandem lab bench clients --workloads new-connections,short-connection")]
pub(crate) struct ClientsArgs {
    /// Link setups to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [LinkOffloadMode::Offloads, LinkOffloadMode::Mtu])]
    links: Vec<LinkOffloadMode>,
    /// Workloads to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Workload::ALL)]
    workloads: Vec<Workload>,
    /// Duration of each run.
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=60))]
    pub(crate) seconds: u8,
    /// Runs per workload and router. Each target applies to the median.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=25))]
    pub(crate) rounds: u8,
    /// Print the results as one JSON object on the last line.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, clap::ValueEnum)]
pub(crate) enum LinkOffloadMode {
    /// Every veth has its default offloads, as between containers.
    Offloads,
    /// Hosts and switches send MTU-sized frames with complete checksums, as on a cable.
    Mtu,
}

impl LinkOffloadMode {
    /// Configures the offloads of all devices in `network` for this link setup. The lab creates its hosts' devices with
    /// transmit offloads off.
    pub(crate) fn apply(self, network: &PairNetwork) -> Result<()> {
        let offloads = |host: &Host, device: &str, state: &str| {
            run_for_stdout(
                host,
                "ethtool",
                &["-K", device, "tx", state, "tso", state, "gso", state],
            )
        };
        for node in Side::BOTH.map(|side| network.node(side)) {
            for (device, port) in [("lan0", &node.lan), ("wan0", &node.wan)] {
                offloads(&node.host, device, "on")?;
                if self == Self::Mtu {
                    offloads(network.switch.host(), port.name(), "off")?;
                    network.switch.enable_xdp_redirect(port)?;
                }
            }
        }
        if self == Self::Offloads {
            offloads(&network.client, "lan0", "on")?;
            offloads(&network.server, "wan0", "on")?;
        }
        Ok(())
    }
}

/// Runs the benchmark. The process must not have started a thread.
pub(crate) fn run(args: &ClientsArgs) -> ExitCode {
    let audience = OutputFormat::from_json_flag(args.json);
    if let Err(missing) = peer::check_installed().and(peer::check_programs(&REQUIRED_PROGRAMS)) {
        return audience.report_error(&missing.to_string(), crate::EXIT_MISSING_PACKAGE);
    }
    sandbox::run_sandboxed(audience, |sandbox| {
        let mut cases = Vec::new();
        for links in &args.links {
            cases.extend(compare_routers(args, *links, sandbox)?);
        }
        Ok(print_verdicts_and_json(
            "clients",
            "Mbit/s, requests/s or µs",
            &cases,
            args.json,
        ))
    })
}

fn compare_routers(
    args: &ClientsArgs,
    links: LinkOffloadMode,
    sandbox: &Sandbox,
) -> Result<Vec<BenchCase>> {
    let clock = Clock::start();
    let progress = Progress::new(clock);
    let (setup, bulk_target) = match links {
        LinkOffloadMode::Offloads => ("default offloads", 1.1),
        LinkOffloadMode::Mtu => ("MTU-sized frames", 1.8),
    };
    let measure = |router: &str, network: &PairNetwork, workload: Workload| -> Result<Samples> {
        progress.print_step(&format!("{setup}, {router}: {}", workload.name()));
        let _servers = Servers::start(network, sandbox.directory(), clock)?;
        workload.measure(network, args.rounds, args.seconds)
    };
    let measure_all =
        |router: &str, network: &PairNetwork| -> Result<BTreeMap<Workload, Samples>> {
            let workloads = args.workloads.iter();
            workloads
                .map(|it| Ok((*it, measure(router, network, *it)?)))
                .collect()
        };
    // Each lab is removed before the next one starts, so that the routers do not compete for CPU time.
    let tandem = {
        let network = PairNetwork::build()?;
        links.apply(&network)?;
        let mut pair = start_tandem(network, sandbox, default_vrrp_site_options(), "", clock)?;
        pair.wait_until_ready(&progress)?;
        measure_all("Tandem", pair.network())?
    };
    let linux = {
        let network = build_linux_router()?;
        links.apply(&network)?;
        measure_all(LINUX_ROUTER_LABEL, &network)?
    };
    let mut cases = Vec::new();
    for ((workload, ours), linux) in tandem.iter().zip(linux.values()) {
        if *workload == Workload::NewConnections {
            let mut pair = start_linux_pair(links, sandbox, clock, &progress)?;
            let label = peer::KEEPALIVED_REPORT_LABEL;
            let rates = measure(label, pair.network(), *workload)?.values;
            pair.check_running()?;
            for side in Side::BOTH {
                pair.kill_router(side)?;
            }
            let (name, baseline) = (format!("{setup}, {}", workload.name()), (label, &*rates));
            cases.push(ratio_to_baseline_case(&name, &ours.values, baseline, 1.2));
        }
        cases.extend(one_router_cases(setup, bulk_target, *workload, ours, linux));
    }
    cases.extend(compare_with_flowtable((setup, links), &tandem, measure)?);
    progress.clear_spinner();
    Ok(cases)
}

/// Compares the results of one workload with those of one Linux router.
fn one_router_cases(
    setup: &str,
    bulk_target: f64,
    workload: Workload,
    ours: &Samples,
    linux: &Samples,
) -> Vec<BenchCase> {
    let name = format!("{setup}, {}", workload.name());
    let [baseline, p99] =
        [&linux.values, &linux.p99_us].map(|it| (LINUX_ROUTER_LABEL, it.as_slice()));
    let rate =
        |name: &str, target| vec![ratio_to_baseline_case(name, &ours.values, baseline, target)];
    match workload {
        Workload::Bulk => rate(&name, bulk_target),
        Workload::KeepAlive => rate(&name, 1.0),
        Workload::NewConnections => {
            let name = format!("{setup}, wrk new connections against one router, requests/s");
            rate(&name, 1.1)
        }
        Workload::ShortConnection => vec![
            time_case(&format!("{name}, median µs"), &ours.values, baseline, 1.1),
            time_case(&format!("{name}, p99 µs"), &ours.p99_us, p99, 1.5),
        ],
    }
}

/// Repeats Tandem's workloads through a Linux router with a flowtable, if the kernel has flowtables.
fn compare_with_flowtable(
    (setup, links): (&str, LinkOffloadMode),
    tandem: &BTreeMap<Workload, Samples>,
    measure: impl Fn(&str, &PairNetwork, Workload) -> Result<Samples>,
) -> Result<Vec<BenchCase>> {
    if !flowtable::probe()? {
        return Ok(Vec::new());
    }
    let network = build_linux_router()?;
    links.apply(&network)?;
    let router = &network.node(Side::A).host;
    flowtable::enable(router)?;
    let compare = |(&workload, ours): (&Workload, &Samples)| {
        // A flowtable forwards neither the handshake nor the close.
        let min_share = match workload {
            Workload::Bulk | Workload::KeepAlive => flowtable::MIN_OFFLOADED_SHARE,
            Workload::NewConnections | Workload::ShortConnection => 0.0,
        };
        let (theirs, share) = flowtable::with_offloaded_share(router, min_share, || {
            measure(flowtable::LABEL, &network, workload)
        })?;
        let name = format!("{setup}, {}", workload.name());
        let (peer, target) = (
            (flowtable::LABEL, theirs.values.as_slice()),
            flowtable::TARGET_RATIO,
        );
        let case = if workload == Workload::ShortConnection {
            time_case(&format!("{name}, median µs"), &ours.values, peer, target)
        } else {
            ratio_to_baseline_case(&name, &ours.values, peer, target)
        };
        Ok(flowtable::mark_case(case, share))
    };
    tandem.iter().map(compare).collect()
}

/// Builds a case that compares two series of times. Tandem's median must not exceed `limit` times the baseline's.
fn time_case(name: &str, ours: &[f64], baseline: (&str, &[f64]), limit: f64) -> BenchCase {
    let case = ratio_to_baseline_case(name, ours, baseline, limit);
    BenchCase {
        bar: format!("{}, lower is better", case.bar),
        pass: case.ratio.map(|it| it <= limit),
        ..case
    }
}

/// Builds the HA pair's lab network, with node a configured as a masquerading Linux router.
pub(crate) fn build_linux_router() -> Result<PairNetwork> {
    let network = PairNetwork::build()?;
    let host = &network.node(Side::A).host;
    host.apply(&[
        NetChange::Address("lan0", ip_prefix(LAN_GATEWAY, 24)),
        NetChange::Address("wan0", ip_prefix(WAN_ADDRESS, 24)),
    ])?;
    host.enable_forwarding()?;
    let rules = "table ip nat { chain out { type nat hook postrouting priority srcnat; oifname wan0 masquerade; }; }";
    run_for_stdout(host, "nft", &[rules])?;
    Ok(network)
}

fn start_linux_pair(
    links: LinkOffloadMode,
    sandbox: &Sandbox,
    clock: Clock,
    progress: &Progress,
) -> Result<KeepalivedPair> {
    // Size conntrackd's tables for every client port.
    let mut pair = KeepalivedPair::build(
        UnknownUnicastPolicy::Block,
        sandbox,
        DEFAULT_ADVERT_INTERVAL_MS,
        u16::MAX.into(),
        clock,
    )?;
    links.apply(pair.network())?;
    pair.wait_until_ready(SessionCounts::default(), progress)?;
    Ok(pair)
}
