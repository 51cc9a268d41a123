//! `tandem lab bench idle`: measures the CPU time and memory of a pair without traffic, and its memory over many commits.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::cluster::Member;
use lab::host::{Host, UnknownUnicastPolicy};
use lab::process::resident_bytes;
use lab::site::Site;
use lab::topology::Side;
use lab::topology::pair_witness::LAN_GATEWAY;
use nix::time::ClockId;
use nix::unistd::Pid;
use serde_json::json;

use crate::pair::{DEFAULT_ADVERT_INTERVAL_MS, RouterPair, SessionCounts};
use crate::peer::{KEEPALIVED_PROGRAMS, KEEPALIVED_REPORT_LABEL, KeepalivedPair};
use crate::report::{BenchCase, Report};
use crate::runner::{Benchmark, Program, Run};

const MAX_IDLE_CPU_PERCENT: f64 = 0.8;
const MAX_IDLE_MEMORY_MIB: f64 = 100.0;
/// The numbers of commits after which resident memory is read.
const SAMPLE_MEMORY_AFTER_COMMITS: [u32; 4] = [0, 100, 300, 1_000];
/// Memory counts as stable if it grows by less than this between the 100th and the 1,000th commit.
const MAX_MEMORY_GROWTH_MIB: f64 = 5.0;
/// Time before the measurement starts, which excludes the routers' startup work.
const WARM_UP_TIME: Duration = Duration::from_secs(3);

/// Options of `tandem lab bench idle`.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Exit status:
  0 every target was met   1 a target was missed, or the lab failed   2 a package is missing

Examples:
  tandem lab bench idle
  tandem lab bench idle --seconds 60 --json
  tandem lab bench idle --commits")]
pub(crate) struct IdleArgs {
    /// Duration of the measurement.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=3_600))]
    seconds: u16,
    /// Then commit 1,000 changes of DHCP and DNS settings, and report resident memory. Needs dnsmasq.
    #[arg(long)]
    commits: bool,
    /// Give Tandem a second HA link, which doubles the rate of heartbeats.
    #[arg(long)]
    two_ha_links: bool,
}

impl Benchmark for IdleArgs {
    fn programs(&self) -> Vec<Program> {
        KEEPALIVED_PROGRAMS.into()
    }

    fn measure(&self, run: &Run<'_>) -> Result<Report> {
        run.step("starting both pairs");
        let interval = DEFAULT_ADVERT_INTERVAL_MS;
        let mut router = run.router(interval);
        if !self.two_ha_links {
            router = router.switched_ha_link_only();
        }
        let mut ours = run.build_site(router)?;
        ours.start_members()?;
        let mut theirs = KeepalivedPair::build(run, UnknownUnicastPolicy::Block, interval, 0)?;
        let active = (
            ours.wait_until_ready()?,
            theirs.wait_for_standby(SessionCounts::default())?,
        );
        let of_routers = |own: Side, other: Side| -> Result<_> {
            let node = ours.process_id(Member::Node(own))?;
            Ok([
                ResourceUsage::of_processes(&[node])?,
                ResourceUsage::of_processes(&linux_ha_daemon_pids(
                    &theirs.network().node(other).host,
                )?)?,
            ])
        };
        let sample = || -> Result<_> {
            Ok((
                run.clock.now(),
                [
                    of_routers(active.0, active.1)?,
                    of_routers(active.0.other(), active.1.other())?,
                ],
            ))
        };
        run.step("measuring");
        std::thread::sleep(WARM_UP_TIME);
        let (start, before) = sample()?;
        std::thread::sleep(Duration::from_secs(self.seconds.into()));
        let (end, after) = sample()?;
        let mut cases = cpu_and_memory_bench_cases(before, after, end - start);
        if self.commits {
            run.step("committing");
            cases.extend(memory_growth_cases(&ours, active.0)?);
        }
        Ok(Report::new("% of a core or MiB", cases))
    }
}

/// Commits settings that restart the DNS forwarder each time, and reads the resident memory of every member.
fn memory_growth_cases(site: &Site, active: Side) -> Result<Vec<BenchCase>> {
    const ROUTER_CONFIG_PATH: &str = "config authority router pair";
    let (operator, mut done) = (site.node(active).command_client(), 0);
    let mut readings = Member::ALL.map(|_| Vec::new());
    for count in SAMPLE_MEMORY_AFTER_COMMITS {
        for round in done..count {
            let lan = |node| {
                format!(
                    "{ROUTER_CONFIG_PATH} node {node} device-interface lan network-interface lan"
                )
            };
            let server = format!("address {LAN_GATEWAY} host-service dhcp-server");
            let mut lines = vec![format!(
                "{ROUTER_CONFIG_PATH} dns server 198.51.100.{}",
                1 + round % 2
            )];
            if round > 0 {
                lines.push(format!(
                    "delete {ROUTER_CONFIG_PATH} dns server 198.51.100.{}",
                    2 - round % 2
                ));
            }
            for lan in ["a", "b"].map(lan) {
                lines.extend([
                    format!("{lan} dns-forwarder true"),
                    format!("{lan} {server} address-pool 192.0.2.100 end-address 192.0.2.199"),
                    format!("{lan} {server} domain-name site{round}.example"),
                ]);
            }
            let lines = lines.iter().map(String::as_str).chain(["commit"]);
            operator.run_shell(&lines.collect::<Vec<_>>())?;
        }
        done = count;
        for (member, readings) in Member::ALL.into_iter().zip(&mut readings) {
            readings.push(ResourceUsage::of_processes(&[site.process_id(member)?])?.resident_mib);
        }
    }
    let cases = Member::ALL.into_iter().zip(readings).map(|(member, mib)| {
        let growth = mib
            .last()
            .zip(mib.get(1))
            .map_or(f64::NAN, |(last, second)| last - second);
        let bar =
            format!("{mib:.1?} MiB after {SAMPLE_MEMORY_AFTER_COMMITS:?} commits (target {MAX_MEMORY_GROWTH_MIB})");
        let name = format!("{}, growth from 100 to 1,000 commits", member.name());
BenchCase::new(name, growth).target(bar, growth < MAX_MEMORY_GROWTH_MIB).details(json!({ "commits": SAMPLE_MEMORY_AFTER_COMMITS, "resident_mib": mib }))
    });
    Ok(cases.collect())
}

/// Builds the CPU and memory cases from the usage `before` and `after` the idle period. Both are indexed by role
/// (active, standby), then by implementation (Tandem, keepalived).
fn cpu_and_memory_bench_cases(
    before: [[ResourceUsage; 2]; 2],
    after: [[ResourceUsage; 2]; 2],
    elapsed: Duration,
) -> Vec<BenchCase> {
    let percent = |before: ResourceUsage, after: ResourceUsage| {
        100.0
            * after
                .cpu_time
                .saturating_sub(before.cpu_time)
                .div_duration_f64(elapsed)
    };
    let mut cases = Vec::new();
    for ((role, before), [own, other]) in ["active", "standby"].into_iter().zip(before).zip(after) {
        let (cpu, peer_cpu) = (percent(before[0], own), percent(before[1], other));
        let bar = format!(
            "{cpu:.2} % of a core (target {MAX_IDLE_CPU_PERCENT}); {KEEPALIVED_REPORT_LABEL} {peer_cpu:.2} %"
        );
        let case = BenchCase::new(format!("{role} node, CPU"), cpu)
            .against(KEEPALIVED_REPORT_LABEL, peer_cpu);
        cases.push(case.target(bar, cpu < MAX_IDLE_CPU_PERCENT));
        let (resident, maps, peer_memory) =
            (own.resident_mib, own.bpf_maps_mib, other.resident_mib);
        let memory = resident + maps;
        let bar = format!(
            "{resident:.0} MiB resident + {maps:.0} MiB of BPF maps (target {MAX_IDLE_MEMORY_MIB}); {KEEPALIVED_REPORT_LABEL} {peer_memory:.0} MiB"
        );
        let case = BenchCase::new(format!("{role} node, memory"), memory)
            .against(KEEPALIVED_REPORT_LABEL, peer_memory)
            .target(bar, memory < MAX_IDLE_MEMORY_MIB);
        cases.push(case.details(json!({ "resident_mib": resident, "bpf_maps_mib": maps })));
    }
    cases
}

#[derive(Clone, Copy, Default)]
struct ResourceUsage {
    cpu_time: Duration,
    resident_mib: f64,
    bpf_maps_mib: f64,
}

impl ResourceUsage {
    fn of_processes(processes: &[u32]) -> Result<Self> {
        let mib = |bytes: u64| u32::try_from(bytes >> 10).map(|kib| f64::from(kib) / 1024.0);
        let mut usage = Self::default();
        for &id in processes {
            usage.cpu_time +=
                Duration::from(ClockId::pid_cpu_clock_id(Pid::from_raw(id.try_into()?))?.now()?);
            usage.resident_mib += mib(resident_bytes(id)?)?;
            usage.bpf_maps_mib += mib(bpf_map_bytes(id)?)?;
        }
        Ok(usage)
    }
}

/// The kernel memory of the BPF maps that a process has open.
fn bpf_map_bytes(process: u32) -> Result<u64> {
    let mut maps = BTreeMap::new();
    for entry in fs::read_dir(format!("/proc/{process}/fdinfo"))? {
        let text = fs::read_to_string(entry?.path()).unwrap_or_default();
        let field = |name| {
            text.lines()
                .find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok())
        };
        maps.extend(field("map_id:").zip(field("memlock:")));
    }
    Ok(maps.values().sum())
}

/// The keepalived and conntrackd processes of `host`.
fn linux_ha_daemon_pids(host: &Host) -> Result<Vec<u32>> {
    let namespace = host.run(|| fs::read_link("/proc/thread-self/ns/net"))??;
    let all =
        fs::read_dir("/proc")?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let is_daemon = |id: &u32| {
        fs::read_link(format!("/proc/{id}/ns/net")).is_ok_and(|it| it == namespace)
            && fs::read_to_string(format!("/proc/{id}/comm"))
                .is_ok_and(|it| matches!(it.trim(), "keepalived" | "conntrackd"))
    };
    let daemons: Vec<_> = all.filter(is_daemon).collect();
    ensure!(!daemons.is_empty(), "keepalived and conntrackd have exited");
    Ok(daemons)
}
