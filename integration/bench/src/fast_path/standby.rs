//! Starts the Tandem pair of the session setup benchmark.
//!
//! Like conntrackd's standby, node b runs on the other core and reaches the active node only over the HA links, because
//! a switch would take time from the measured core. Neither pair has a witness.

use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::host::{Host, NetChange};
use lab::link::DirectLink;
use lab::site::{Instance, RouterSpec};
use lab::topology::pair_witness::ip_prefix;
use lab::topology::{QuorumMode, Side, SingleNodeNetwork};
use serde_json::Value;

use super::BenchContext;
use super::routers::RunningRouter;
use crate::forwarding::{GENERATOR_CORE, NODE_CORE, start_node};
use crate::pair::DEFAULT_ADVERT_INTERVAL_MS;

/// Native XDP, as on the benchmark's single node. Link checks would move the active role, because the nodes share no
/// link.
const NODE_SETTINGS: &str = r#"fast-path = "untagged"
unchecked-devices = ["lan0", "wan0"]
"#;

/// Node b, which is killed on drop.
pub(super) struct Standby {
    node: Instance,
    _network: SingleNodeNetwork,
}

impl Standby {
    /// Starts node a on `router` and node b on a new host, and waits until node a is active and node b its standby.
    pub(super) fn start_pair(
        router: &Host,
        context: &BenchContext<'_>,
    ) -> Result<(RunningRouter, Self)> {
        let network = SingleNodeNetwork::build()?;
        for device in ["ha0", "ha1"] {
            DirectLink::between(router, &network.node, device)?;
        }
        // Node b gets no advertisements, so with a carrier it could become active first.
        network
            .traffic_generator
            .apply(&[NetChange::Down("lan0")])?;
        network.traffic_sink.apply(&[NetChange::Down("wan0")])?;
        let pair = RouterSpec::new(context.sandbox.program())
            .vrrp_interval_ms(DEFAULT_ADVERT_INTERVAL_MS)
            .quorum(QuorumMode::Freeze)
            .node_keys(NODE_SETTINGS);
        let start = |host: &Host, side: Side, core| {
            host.add_address("ha0", ip_prefix(side.switched_ha_address(), 24))?;
            host.add_address("ha1", ip_prefix(side.direct_ha_address(), 30))?;
            let directory = context.sandbox.directory().join(side.name());
            start_node(&pair, side, host, &directory, &[core])
        };
        let node = start(&network.node, Side::B, NODE_CORE)?;
        let active = start(router, Side::A, GENERATOR_CORE)?;
        context.wait_until("node a to be the only active node", || {
            Ok(active.ha_status()?.is_active() && !node.ha_status()?.is_active())
        })?;
        network.traffic_generator.apply(&[NetChange::Up("lan0")])?;
        network.traffic_sink.apply(&[NetChange::Up("wan0")])?;
        let standby = Self {
            node,
            _network: network,
        };
        Ok((RunningRouter(Some(active)), standby))
    }

    pub(super) fn cpu_times(&self) -> Result<CpuTimes> {
        CpuTimes::of(&self.node)
    }

    /// The number of sessions that the standby's session processors have installed.
    pub(super) fn installed_sessions(&self) -> Result<u64> {
        // The count of `show ha` is a periodic sample.
        let reply = self.node.show("processors")?;
        let processors = reply.get("processors").and_then(Value::as_array);
        let sessions = |processor: &Value| processor.get("sessions")?.as_u64();
        Ok(processors.into_iter().flatten().filter_map(sessions).sum())
    }
}

/// The CPU time of a node's threads, including the kernel's work for them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CpuTimes {
    pub(super) processors: Duration,
    /// The other threads, whose work does not spread over more cores.
    pub(super) shared: Duration,
}

impl CpuTimes {
    pub(super) fn of(node: &Instance) -> Result<Self> {
        let mut times = Self::default();
        for thread in std::fs::read_dir(format!("/proc/{}/task", node.process_id()?))? {
            let thread = thread?.path();
            let read = |file| std::fs::read_to_string(thread.join(file));
            // Skip a thread that has exited meanwhile.
            let (Ok(name), Ok(statistics)) = (read("comm"), read("schedstat")) else {
                continue;
            };
            let nanos = statistics.split(' ').next().context("schedstat is empty")?;
            let time = Duration::from_nanos(nanos.parse()?);
            if name.starts_with("SessionProc") {
                times.processors += time;
            } else {
                times.shared += time;
            }
        }
        Ok(times)
    }

    /// The time since `before`, divided among `sessions`.
    pub(super) fn per_session_since(self, before: Self, sessions: u32) -> Self {
        Self {
            processors: self.processors.saturating_sub(before.processors) / sessions,
            shared: self.shared.saturating_sub(before.shared) / sessions,
        }
    }

    pub(super) fn shared_percent(self) -> f64 {
        100.0 * self.shared.div_duration_f64(self.processors + self.shared)
    }
}
