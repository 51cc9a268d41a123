//! `show version` and `show platform`: the host's hardware and how the node uses it.

use std::collections::BTreeMap;
use std::env::consts::ARCH;

use forwarding::FastPathState;
use ops::ApiError;
use plan::forwarding::{available_cores, worker_count_reason};
use proto::ops::{
    PlatformDevice, PlatformReply, ShowPlatformRequest, ShowVersionRequest, VersionReply,
};

use super::alarms::alarm_count;
use super::{NodeView, Query};

impl Query for ShowVersionRequest {
    async fn answer(self, ctx: &NodeView) -> Result<VersionReply, ApiError> {
        Ok(VersionReply {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_ms: ctx.clock.now().as_nanos() / 1_000_000,
            alarms: alarm_count(ctx),
            ..VersionReply::default()
        })
    }
}

impl Query for ShowPlatformRequest {
    async fn answer(self, ctx: &NodeView) -> Result<PlatformReply, ApiError> {
        let mut devices = platform_devices(ctx);
        // Driver queries and `/proc` reads may block.
        let query = tokio::task::spawn_blocking(move || {
            for (name, device) in &mut devices {
                let driver = forwarding::driver(name);
                (device.driver, device.bus) = (driver.name, driver.bus);
                device.receive_queues = driver.receive_queues;
            }
            host_platform(devices.into_values().collect())
        });
        let subsystem = "platform query thread";
        let machine = query.await;
        let machine = machine.map_err(|_| ApiError::NotRunning { subsystem })?;
        let cores = available_cores();
        let processors = ctx.data_plane.status().worker_statuses().len();
        Ok(PlatformReply {
            cores: saturating_u32(cores),
            session_processors: saturating_u32(processors),
            session_processors_reason: explain_session_processor_count(ctx, cores),
            heartbeats: heartbeat_thread_policy_text(ctx),
            ..machine
        })
    }
}

/// The data plane's devices by name, without the driver details that must be queried from the kernel.
fn platform_devices(ctx: &NodeView) -> BTreeMap<String, PlatformDevice> {
    let mut devices = BTreeMap::new();
    for interface in ctx.data_plane.interfaces().list() {
        let device = devices
            .entry(interface.device.clone())
            .or_insert_with(|| PlatformDevice {
                name: interface.device,
                fast_path: match interface.fast_path {
                    FastPathState::Fast(mode) => mode.as_str(),
                    FastPathState::Slow(_) => "no",
                }
                .to_owned(),
                port: interface.receive_backend.to_owned(),
                ..PlatformDevice::default()
            });
        device.interfaces.push(interface.name.to_string());
    }
    devices
}

fn explain_session_processor_count(ctx: &NodeView, cores: usize) -> String {
    let running = ctx.running_config.get();
    let Ok((_, node)) = ctx.identity.find_router_and_node(&running.valid) else {
        return String::new();
    };
    worker_count_reason(node.session_processor_count, cores)
}

fn heartbeat_thread_policy_text(ctx: &NodeView) -> String {
    let status = ctx.roles.first_group_status();
    status.map_or_else(String::new, |status| status.thread_scheduling.to_string())
}

/// Reads the operating system, kernel, CPU and memory details of this machine.
fn host_platform(devices: Vec<PlatformDevice>) -> PlatformReply {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let memory = read("/proc/meminfo");
    let bytes = |name| {
        let amount = field_value(&memory, name, ':').and_then(|text| text.strip_suffix("kB"));
        let kib = amount.and_then(|amount| amount.trim().parse::<u64>().ok());
        kib.map_or(0, |kib| kib * 1024)
    };
    let release = read("/proc/sys/kernel/osrelease");
    let processor = read("/proc/cpuinfo");
    let system = read("/etc/os-release");
    let system = field_value(&system, "PRETTY_NAME", '=').unwrap_or_default();
    PlatformReply {
        system: system.trim_matches('"').to_owned(),
        kernel: format!("{} {ARCH}", release.trim()),
        processor: cpu_model_name(&processor).unwrap_or_default(),
        memory_bytes: bytes("MemTotal"),
        memory_available_bytes: bytes("MemAvailable"),
        devices,
        ..PlatformReply::default()
    }
}

/// Extracts the CPU model name from `/proc/cpuinfo`. On aarch64, which has none, returns the implementer and part IDs.
fn cpu_model_name(cpuinfo: &str) -> Option<String> {
    let value = |name| field_value(cpuinfo, name, ':');
    Some(match value("model name") {
        Some(name) => name.to_owned(),
        None => format!(
            "implementer {}, part {}",
            value("CPU implementer")?,
            value("CPU part")?
        ),
    })
}

/// The value of the first `name` entry in `text`, whose lines have the form name, `separator`, value.
fn field_value<'a>(text: &'a str, name: &str, separator: char) -> Option<&'a str> {
    let fields = text.lines().filter_map(|line| line.split_once(separator));
    let mut named = fields.filter(|(known, _)| known.trim() == name);
    named.next().map(|(_, value)| value.trim())
}

fn saturating_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arm_cpu_name_shows_implementer_and_part_ids() {
        let name = cpu_model_name("CPU implementer\t: 0x41\nCPU part\t: 0xd0c\n");
        assert_eq!(name.unwrap(), "implementer 0x41, part 0xd0c");
    }

    #[test]
    fn field_value_returns_the_first_entry_with_the_exact_name() {
        let files = "processor\t: 0\nmodel name\t: Some CPU: fast\nmodel name\t: Another\nodd";
        assert_eq!(
            field_value(files, "model name", ':'),
            Some("Some CPU: fast")
        );
        assert_eq!(field_value(files, "model", ':'), None);
    }

    #[test]
    fn host_platform_reports_memory_and_kernel_version() {
        let machine = host_platform(Vec::new());
        assert!(machine.memory_bytes > machine.memory_available_bytes);
        assert!(machine.memory_available_bytes > 0);
        assert!(machine.kernel.ends_with(ARCH) && machine.kernel != format!(" {ARCH}"));
    }
}
