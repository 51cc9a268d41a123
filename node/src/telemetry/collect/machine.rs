//! Host and process metrics from `/proc` (proc(5)), named by OpenTelemetry's semantic conventions.
//!
//! Drivers and sensors can be slow, so a blocking thread polls them and exporters use its latest result.

use std::path::Path;
use std::time::Duration;

use context::format::count_to_f64;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::{TimeVal, TimeValLike as _};
use telemetry::{Measurement, kinds};
use tokio::task::JoinSet;
use types::Instant;

use super::ports::DeviceTrafficSampler;
use super::sensors;
use crate::process::threads::{PROC_CPU_TICKS_PER_SECOND, numbers_after_label};
use crate::status::NodeView;
use crate::status::ha::answer_ha;

const HOST_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Reads the host metrics on a blocking thread, one sample at a time.
#[derive(Default)]
pub(in crate::telemetry) struct HostSampler {
    ports: DeviceTrafficSampler,
    pending_sample: JoinSet<(DeviceTrafficSampler, Vec<Measurement>)>,
    due_at: Instant,
}

impl HostSampler {
    pub(in crate::telemetry) fn start_if_due(&mut self, view: &NodeView) {
        let now = view.clock.now();
        if now < self.due_at || !self.pending_sample.is_empty() {
            return;
        }
        self.due_at = view.clock.next_tick(HOST_POLL_INTERVAL);
        let mut ports = std::mem::take(&mut self.ports);
        let interfaces = view.data_plane.interfaces().list();
        let disk = disk_measures(view);
        self.pending_sample.spawn_blocking(move || {
            let all = [
                system_measures(|name| read_or_empty(&format!("/proc/{name}"))),
                process_measures(now),
                ports.sample(&interfaces, now),
                sensors::read_sensors(Path::new("/sys/class/hwmon")),
                disk,
            ];
            (ports, all.concat())
        });
    }

    /// Waits for the host metrics that are being read; `None` if no read is in progress. Cancel safe.
    pub(in crate::telemetry) async fn next_sample(&mut self) -> Option<Vec<Measurement>> {
        let (ports, measures) = self.pending_sample.join_next().await?.unwrap_or_default();
        self.ports = ports;
        Some(measures)
    }
}

fn disk_measures(view: &NodeView) -> Vec<Measurement> {
    let Some(disk) = answer_ha(view).storage.filter(|it| it.total_bytes > 0) else {
        return Vec::new();
    };
    let used = disk.total_bytes.saturating_sub(disk.free_bytes);
    let states = [("used", used), ("free", disk.free_bytes)];
    let mut all = kinds::FILESYSTEM_USAGE.by_attribute(&[], "system.filesystem.state", states);
    all.push(kinds::FILESYSTEM_LIMIT.measurement(&[], disk.total_bytes));
    all
}

/// Reads a file; returns an empty string if it is missing or unreadable.
pub(super) fn read_or_empty(path: &str) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

fn first_number_after(text: &str, name: &str) -> Option<f64> {
    numbers_after_label(text, name).first().copied()
}

/// System-wide memory, CPU, paging and socket metrics. `file` returns the content of a path below `/proc`.
fn system_measures(file: impl Fn(&str) -> String) -> Vec<Measurement> {
    let mut all = memory_measures(&file("meminfo"));
    let uptime = first_number_after(&file("uptime"), "");
    all.extend(uptime.map(|it| kinds::SYSTEM_UPTIME.measurement(&[], it)));
    if let [user, nice, system, idle, iowait, irq, softirq, steal, ..] =
        *numbers_after_label(&file("stat"), "cpu ")
    {
        #[rustfmt::skip]
        let modes = [
            ("user", user), ("nice", nice), ("system", system), ("idle", idle),
            ("iowait", iowait), ("interrupt", irq + softirq), ("steal", steal),
        ];
        let modes = modes.map(|(mode, ticks)| (mode, ticks / PROC_CPU_TICKS_PER_SECOND));
        all.extend(kinds::CPU_TIME.by_attribute(&[], "cpu.mode", modes));
    }
    let vmstat = file("vmstat");
    let figures = |names: [&str; 2]| {
        first_number_after(&vmstat, names[0]).zip(first_number_after(&vmstat, names[1]))
    };
    if let Some((faults, major)) = figures(["pgfault ", "pgmajfault "]) {
        let types = [("major", major), ("minor", faults - major)];
        all.extend(kinds::PAGING_FAULTS.by_attribute(&[], "system.paging.fault.type", types));
    }
    if let Some((came, went)) = figures(["pswpin ", "pswpout "]) {
        let ways = [("in", came), ("out", went)];
        all.extend(kinds::PAGING_OPERATIONS.by_attribute(&[], "system.paging.direction", ways));
    }
    let sockets = file("self/net/sockstat") + &file("self/net/sockstat6");
    let transports = [("tcp", "TCP"), ("udp", "UDP")].into_iter();
    let transports = transports.filter_map(|(word, name)| {
        let [v4, v6] =
            ["", "6"].map(|family| first_number_after(&sockets, &format!("{name}{family}: inuse")));
        Some((word, v4? + v6.unwrap_or(0.0)))
    });
    all.extend(kinds::CONNECTIONS.by_attribute(&[], "network.transport", transports));
    all
}

fn memory_measures(meminfo: &str) -> Vec<Measurement> {
    let count = |name: &str| first_number_after(meminfo, &format!("{name}:"));
    let bytes = |name| count(name).map(|kib| kib * 1_024.0);
    let mut all = Vec::new();
    if let [Some(total), Some(free), Some(buffers), Some(cached)] =
        ["MemTotal", "MemFree", "Buffers", "Cached"].map(bytes)
    {
        let used = total - free - buffers - cached;
        let states = [
            ("used", used),
            ("free", free),
            ("buffers", buffers),
            ("cached", cached),
        ];
        all.extend(kinds::MEMORY_USAGE.by_attribute(&[], "system.memory.state", states));
        all.push(kinds::MEMORY_LIMIT.measurement(&[], total));
    }
    let swap = bytes("SwapTotal").zip(bytes("SwapFree"));
    let huge = count("HugePages_Total").zip(count("HugePages_Free"));
    let swap_kinds = [&kinds::PAGING_USAGE, &kinds::PAGING_UTILIZATION];
    let huge_kinds = [&kinds::HUGEPAGES_USAGE, &kinds::HUGEPAGES_UTILIZATION];
    for (pool, state, [usage, utilization]) in [
        (swap, "system.paging.state", swap_kinds),
        (huge, "system.memory.linux.hugepages.state", huge_kinds),
    ] {
        let Some((total, free)) = pool else { continue };
        let states = [("used", total - free), ("free", free)];
        all.extend(usage.by_attribute(&[], state, states));
        let shares = states.map(|(name, it)| (name, it / total.max(1.0)));
        all.extend(utilization.by_attribute(&[], state, shares));
    }
    for (kind, value) in [
        (&kinds::HUGEPAGES_LIMIT, count("HugePages_Total")),
        (&kinds::HUGEPAGES_RESERVED, count("HugePages_Rsvd")),
        (&kinds::HUGEPAGES_SURPLUS, count("HugePages_Surp")),
        (&kinds::HUGEPAGES_SIZE, bytes("Hugepagesize")),
    ] {
        all.extend(value.map(|it| kind.measurement(&[], it)));
    }
    all
}

fn process_measures(now: Instant) -> Vec<Measurement> {
    let mut all = vec![kinds::UPTIME.measurement(&[], (now - Instant::START).as_secs_f64())];
    let threads = first_number_after(&read_or_empty("/proc/self/status"), "Threads:");
    all.extend(threads.map(|it| kinds::THREADS.measurement(&[], it)));
    // Skip the descriptor that reads the directory itself.
    let descriptors = std::fs::read_dir("/proc/self/fd").ok();
    let open = descriptors.map(|it| it.skip(1).count());
    all.extend(open.map(|it| kinds::FILE_DESCRIPTORS.measurement(&[], it)));
    if let Ok(usage) = getrusage(UsageWho::RUSAGE_SELF) {
        let seconds = |time: TimeVal| count_to_f64(time.num_microseconds().unsigned_abs()) / 1e6;
        let modes = [
            ("user", seconds(usage.user_time())),
            ("system", seconds(usage.system_time())),
        ];
        let switches = [
            ("voluntary", usage.voluntary_context_switches()),
            ("involuntary", usage.involuntary_context_switches()),
        ];
        let switches = switches.map(|(word, count)| (word, u64::try_from(count).unwrap_or(0)));
        all.extend(kinds::PROCESS_TIME.by_attribute(&[], "cpu.mode", modes));
        let attribute = "process.context_switch.type";
        all.extend(kinds::CONTEXT_SWITCHES.by_attribute(&[], attribute, switches));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_values_convert_to_base_units_and_missing_files_yield_no_metrics() {
        assert_eq!(system_measures(|_| String::new()), []);
        let all = system_measures(|name| {
            match name {
                "meminfo" => "MemTotal: 10 kB\nMemFree: 1 kB\nBuffers: 2 kB\nCached: 3 kB\nSwapTotal: 8 kB\nSwapFree: 6 kB\n",
                "stat" => "cpu  250 0 0 0 0 10 40 0\n",
                "vmstat" => "pgfault 9\npgmajfault 2\n",
                "self/net/sockstat" => "sockets: used 9\nTCP: inuse 4 orphan 0\n",
                "self/net/sockstat6" => "TCP6: inuse 3\n",
                _ => "",
            }
            .to_owned()
        });
        for wanted in [
            kinds::MEMORY_USAGE.measurement(&[("system.memory.state", "used")], 4_096.0),
            kinds::PAGING_UTILIZATION.measurement(&[("system.paging.state", "used")], 0.25),
            kinds::CPU_TIME.measurement(&[("cpu.mode", "interrupt")], 0.5),
            kinds::PAGING_FAULTS.measurement(&[("system.paging.fault.type", "minor")], 7.0),
            kinds::CONNECTIONS.measurement(&[("network.transport", "tcp")], 7.0),
        ] {
            assert!(all.contains(&wanted), "{wanted:?}");
        }
    }
}
