//! The IFB device and qdiscs of one queue.

use nix::net::if_::{if_nameindex, if_nametoindex};
use xdp::{Qdisc, QdiscCounters};

use super::commands::{DOWNLOAD_DEVICE_PREFIX, Discipline, QueueSettings, UPLOAD_DEVICE_PREFIX};
use super::iproute::run_batch;
use crate::io::device::{ip_disabling_sysctls, link_state};

/// A queue that is installed in the kernel.
pub(super) struct Queue {
    pub(super) ifindex: u32,
    pub(super) discipline: Discipline,
    pub(super) counters: QdiscCounters,
    settings: QueueSettings,
    /// The device's qdiscs after the last change. A difference means that another program has changed them.
    installed: Vec<Qdisc>,
}

impl Queue {
    /// Keeps or changes the `previous` queue if the kernel's `qdiscs` still have it, and otherwise creates a new one.
    pub(super) fn reconcile(
        previous: Option<Self>,
        settings: &QueueSettings,
        qdiscs: &[Qdisc],
    ) -> Result<Self, String> {
        match previous {
            None => Self::create(settings),
            Some(queue) if !queue.is_intact(qdiscs) => {
                let device = settings.device_name();
                tracing::warn!(
                    device,
                    "a shaping queue was changed or removed; installing it again"
                );
                Self::create(settings)
            }
            Some(queue) if queue.settings != *settings => {
                Self::configure(settings, queue.discipline, false)
            }
            Some(queue) => Ok(Self {
                counters: root_counters(qdiscs, queue.ifindex),
                ..queue
            }),
        }
    }

    fn is_intact(&self, qdiscs: &[Qdisc]) -> bool {
        // The options of the inner HTB include a counter.
        fn identity(qdisc: &Qdisc) -> (&str, Option<&Vec<u8>>) {
            (&qdisc.kind, qdisc.is_root.then_some(&qdisc.options))
        }
        let current = qdiscs.iter().filter(|it| it.ifindex == self.ifindex);
        current
            .map(identity)
            .eq(self.installed.iter().map(identity))
            && link_state(&self.settings.device_name()).admin_up
    }

    fn create(settings: &QueueSettings) -> Result<Self, String> {
        let name = settings.device_name();
        if if_nametoindex(name.as_str()).is_ok() {
            delete_device(&name)?;
        }
        run_batch("ip", &[format!("link add {name} type ifb")])?;
        for (path, value) in ip_disabling_sysctls(&name) {
            // The device discards the host's own packets anyway, but its qdisc would count them.
            let _best_effort = std::fs::write(format!("/proc/sys/{path}"), value);
        }
        let queue = Self::configure(settings, Discipline::Cake, true).or_else(|why| {
            let queue = Self::configure(settings, Discipline::Htb, true)?;
            tracing::info!(device = name, why, "CAKE is unavailable; shaping with HTB");
            Ok::<_, String>(queue)
        })?;
        // Each new qdisc on a device that is up would wait for an RCU grace period.
        run_batch("ip", &[format!("link set {name} up")])?;
        Ok(queue)
    }

    fn configure(
        settings: &QueueSettings,
        discipline: Discipline,
        is_new: bool,
    ) -> Result<Self, String> {
        run_batch("tc", &settings.tc_commands(discipline, is_new))?;
        let name = settings.device_name();
        let ifindex = if_nametoindex(name.as_str()).map_err(|it| format!("device {name}: {it}"))?;
        let mut installed =
            xdp::list_qdiscs().map_err(|it| format!("cannot list the qdiscs: {it}"))?;
        installed.retain(|it| it.ifindex == ifindex);
        Ok(Self {
            ifindex,
            discipline,
            counters: root_counters(&installed, ifindex),
            settings: *settings,
            installed,
        })
    }
}

fn root_counters(qdiscs: &[Qdisc], ifindex: u32) -> QdiscCounters {
    let root = qdiscs.iter().find(|it| it.ifindex == ifindex && it.is_root);
    root.map_or_default(|it| it.counters)
}

/// The names of all queue devices in the kernel.
pub(super) fn existing_devices() -> Vec<String> {
    let Ok(devices) = if_nameindex() else {
        return Vec::new();
    };
    let names = devices.iter().filter_map(|it| it.name().to_str().ok());
    let queues = names.filter(|name| {
        let id = name
            .strip_prefix(UPLOAD_DEVICE_PREFIX)
            .or(name.strip_prefix(DOWNLOAD_DEVICE_PREFIX));
        id.is_some_and(|it| it.parse::<u16>().is_ok())
    });
    queues.map(str::to_owned).collect()
}

pub(super) fn delete_device(name: &str) -> Result<(), String> {
    run_batch("ip", &[format!("link delete {name}")])
}

/// Empties the qdiscs of `devices`, which the kernel does when a device goes down.
pub(super) fn flush(devices: &[&String]) -> Result<(), String> {
    let set = |state| {
        devices
            .iter()
            .map(move |it| format!("link set {it} {state}"))
    };
    run_batch("ip", &set("down").chain(set("up")).collect::<Vec<_>>())
}
