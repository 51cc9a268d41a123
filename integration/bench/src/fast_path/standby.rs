//! Starts the Tandem pair of the session setup benchmark.
//!
//! Like conntrackd's standby, node b runs on the other core and reaches the active node only over the HA links, because
//! a switch would take time from the measured core. Neither pair has a witness.

use std::process::Command;

use anyhow::Result;
use lab::cluster::Member;
use lab::host::{Host, NetChange};
use lab::link::DirectLink;
use lab::observe::ShowClient;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::files::member_files;
use lab::topology::pair_witness::ip_prefix;
use lab::topology::{QuorumMode, Side, SingleNodeNetwork, SiteOptions};
use serde_json::Value;

use super::BenchContext;
use super::routers::RunningRouter;
use crate::forwarding::{GENERATOR_CORE, NODE_CORE, pin_to_core};

/// The default interval of VRRP advertisements.
const VRRP_INTERVAL_MS: u16 = 1_000;
/// Native XDP, as on the benchmark's single node. Link checks would move the active role, because the nodes share no
/// link.
const NODE_SETTINGS: &str = r#"fast-path = "untagged"
unchecked-devices = ["lan0", "wan0"]
"#;

/// Node b, which is killed on drop.
pub(super) struct Standby {
    client: ShowClient,
    _process: Process,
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
        let (process, client) = start_node(&network.node, Side::B, NODE_CORE, context.sandbox)?;
        let active = start_node(router, Side::A, GENERATOR_CORE, context.sandbox)?;
        context.wait_until("node a to be the only active node", || {
            Ok(active.1.ha_status()?.is_active() && !client.ha_status()?.is_active())
        })?;
        network.traffic_generator.apply(&[NetChange::Up("lan0")])?;
        network.traffic_sink.apply(&[NetChange::Up("wan0")])?;
        let standby = Self {
            client,
            _process: process,
            _network: network,
        };
        Ok((RunningRouter(Some(active)), standby))
    }

    /// The number of sessions that the standby's session processors have installed.
    pub(super) fn installed_sessions(&self) -> Result<u64> {
        // The count of `show ha` is a periodic sample.
        let reply = self.client.show("processors")?;
        let processors = reply.get("processors").and_then(Value::as_array);
        let sessions = |processor: &Value| processor.get("sessions")?.as_u64();
        Ok(processors.into_iter().flatten().filter_map(sessions).sum())
    }
}

/// Starts the node of `side` on `core`, with an empty data directory.
fn start_node(
    host: &Host,
    side: Side,
    core: usize,
    sandbox: &Sandbox,
) -> Result<(Process, ShowClient)> {
    host.apply(&[
        NetChange::Address("ha0", ip_prefix(side.switched_ha_address(), 24)),
        NetChange::Address("ha1", ip_prefix(side.direct_ha_address(), 30)),
    ])?;
    let home = sandbox.directory().join(side.name());
    if home.exists() {
        std::fs::remove_dir_all(&home)?;
    }
    std::fs::create_dir(&home)?;
    let options = SiteOptions {
        vrrp_interval_ms: VRRP_INTERVAL_MS,
        quorum_mode: QuorumMode::Freeze,
        ..SiteOptions::default()
    };
    for mut file in member_files(Member::Node(side), &home, options) {
        if file.name == "node.toml" {
            file.text.insert_str(0, NODE_SETTINGS);
        }
        std::fs::write(home.join(file.name), file.text)?;
    }
    let program = sandbox.program();
    let mut command = Command::new(program);
    command
        .args(["node", "--config"])
        .arg(home.join("node.toml"));
    pin_to_core(core)?;
    Ok((
        Process::start(host, side.name(), command, &home.join("log"))?,
        ShowClient::new(program, &home.join("tandem.sock")),
    ))
}
