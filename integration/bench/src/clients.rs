//! `tandem lab bench clients`: runs iperf3, wrk and single connections through a Tandem pair, one Linux router, a Linux pair
//! and a bridge, which shows the limit of the end hosts.

mod short_connection;
pub(crate) mod workload;

use std::collections::BTreeMap;

use anyhow::Result;
use lab::host::{Host, NetChange, UnknownUnicastPolicy};
use lab::topology::pair_witness::{CLIENT, LAN_GATEWAY, SERVER, WAN_ADDRESS, ip_prefix};
use lab::topology::{PairNetwork, Side};

use crate::flowtable;
use crate::pair::{DEFAULT_ADVERT_INTERVAL_MS, RouterPair, SessionCounts};
use crate::peer::{KEEPALIVED_PROGRAMS, KEEPALIVED_REPORT_LABEL, KeepalivedPair, run_for_stdout};
use crate::report::{BenchCase, Report};
use crate::runner::{Benchmark, Program, Run};
use workload::{Samples, Servers, Workload};

pub(crate) const LINUX_ROUTER_LABEL: &str = "one Linux router";
const BRIDGE_LABEL: &str = "a bridge";
/// The target for Tandem's rates, as a share of the bridge's.
const MIN_SHARE_OF_BRIDGE_RATE: f64 = 0.97;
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
    seconds: u8,
    /// Runs per workload and router. Each target applies to the median.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=25))]
    rounds: u8,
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

impl Benchmark for ClientsArgs {
    fn programs(&self) -> Vec<Program> {
        [KEEPALIVED_PROGRAMS.as_slice(), &REQUIRED_PROGRAMS].concat()
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        let mut cases = Vec::new();
        for links in &self.links {
            cases.extend(compare_routers(self, *links, run)?);
        }
        Ok(Report::new("Mbit/s, requests/s or µs", cases))
    }
}

fn compare_routers(
    args: &ClientsArgs,
    links: LinkOffloadMode,
    run: &Run<'_>,
) -> Result<Vec<BenchCase>> {
    let setup = match links {
        LinkOffloadMode::Offloads => "default offloads",
        LinkOffloadMode::Mtu => "MTU-sized frames",
    };
    let measure = |router: &str, network: &PairNetwork, workload: Workload| -> Result<Samples> {
        run.step(&format!("{setup}, {router}: {}", workload.name()));
        let _servers = Servers::start(network, run.sandbox.directory(), run.clock)?;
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
        let mut pair = run.build_site(run.router(DEFAULT_ADVERT_INTERVAL_MS))?;
        links.apply(&pair.network)?;
        pair.start_and_wait()?;
        measure_all("Tandem", pair.network())?
    };
    let measure_on = |router, network: PairNetwork| {
        links.apply(&network)?;
        measure_all(router, &network)
    };
    let linux = measure_on(LINUX_ROUTER_LABEL, build_linux_router()?)?;
    let bridge = measure_on(BRIDGE_LABEL, build_bridge()?)?;
    let mut cases = Vec::new();
    for (((workload, ours), linux), bridge) in
        tandem.iter().zip(linux.values()).zip(bridge.values())
    {
        if *workload == Workload::NewConnections {
            let mut pair = start_linux_pair(links, run)?;
            let label = KEEPALIVED_REPORT_LABEL;
            let rates = measure(label, pair.network(), *workload)?.values;
            pair.check_running()?;
            for side in Side::BOTH {
                pair.kill_router(side)?;
            }
            let name = format!("{setup}, {}", workload.name());
            cases.push(BenchCase::rates(&name, &ours.values, label, &rates, 1.2));
        }
        cases.extend(one_router_cases(setup, *workload, ours, linux));
        if *workload != Workload::ShortConnection {
            let name = format!("{setup}, {}, against {BRIDGE_LABEL}", workload.name());
            cases.push(BenchCase::rates(
                &name,
                &ours.values,
                BRIDGE_LABEL,
                &bridge.values,
                MIN_SHARE_OF_BRIDGE_RATE,
            ));
        }
    }
    cases.extend(compare_with_flowtable(setup, links, &tandem, measure)?);
    Ok(cases)
}

/// Compares the results of one workload with those of one Linux router.
fn one_router_cases(
    setup: &str,
    workload: Workload,
    ours: &Samples,
    linux: &Samples,
) -> Vec<BenchCase> {
    let name = format!("{setup}, {}", workload.name());
    let time = |statistic: &str, ours: &[f64], linux: &[f64], limit| {
        let name = format!("{name}, {statistic} µs");
        BenchCase::times(&name, ours, LINUX_ROUTER_LABEL, linux, limit)
    };
    let rate = |name: &str| {
        vec![BenchCase::rates(
            name,
            &ours.values,
            LINUX_ROUTER_LABEL,
            &linux.values,
            1.0,
        )]
    };
    match workload {
        Workload::Bulk | Workload::KeepAlive => rate(&name),
        Workload::NewConnections => {
            let name = format!("{setup}, wrk new connections against one router, requests/s");
            rate(&name)
        }
        Workload::ShortConnection => vec![
            time("median", &ours.values, &linux.values, 1.1),
            time("p99", &ours.p99_us, &linux.p99_us, 1.5),
        ],
    }
}

/// Repeats Tandem's workloads through a Linux router with a flowtable, if the kernel has flowtables.
fn compare_with_flowtable(
    setup: &str,
    links: LinkOffloadMode,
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
        let (peer, target) = (flowtable::LABEL, flowtable::TARGET_RATIO);
        let case = if workload == Workload::ShortConnection {
            BenchCase::times(
                &format!("{name}, median µs"),
                &ours.values,
                peer,
                &theirs.values,
                target,
            )
        } else {
            BenchCase::rates(&name, &ours.values, peer, &theirs.values, target)
        };
        Ok(flowtable::mark_case(case, share))
    };
    tandem.iter().map(compare).collect()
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

/// Builds the same network, with node a as a bridge between the client and the server.
fn build_bridge() -> Result<PairNetwork> {
    let network = PairNetwork::build()?;
    let join = |device| NetChange::JoinBridge {
        device,
        bridge: "br0",
        unknown_unicast: UnknownUnicastPolicy::Flood,
    };
    let changes = [
        NetChange::AddBridge("br0"),
        join("lan0"),
        join("wan0"),
        NetChange::Up("br0"),
    ];
    network.node(Side::A).host.apply(&changes)?;
    network
        .client
        .apply(&[NetChange::DeviceRoute("lan0", SERVER)])?;
    network
        .server
        .apply(&[NetChange::DeviceRoute("wan0", CLIENT)])?;
    Ok(network)
}

fn start_linux_pair(links: LinkOffloadMode, run: &Run<'_>) -> Result<KeepalivedPair> {
    // Size conntrackd's tables for every client port.
    let (interval, sessions) = (DEFAULT_ADVERT_INTERVAL_MS, u16::MAX.into());
    let mut pair = KeepalivedPair::build(run, UnknownUnicastPolicy::Block, interval, sessions)?;
    links.apply(pair.network())?;
    pair.wait_for_standby(SessionCounts::default())?;
    Ok(pair)
}
