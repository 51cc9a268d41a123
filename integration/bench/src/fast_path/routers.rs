//! Starts and queries the routers under test: a Tandem node and Linux.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use nix::unistd::Pid;
use serde_json::Value;

use crate::flowtable;
use crate::forwarding::{GENERATOR_CORE, NODE_CORE, XdpAttachMode, set_affinity, start_node};
use crate::peer::read_nf_conntrack_max;
use crate::peer::{program_path, run_for_stdout, run_to_completion};
use lab::host::{Host, NetChange};
use lab::link::JUMBO_MTU;
use lab::pppoe::AccessConcentrator;
use lab::sandbox::Sandbox;
use lab::site::{Instance, RouterSpec};
use lab::topology::pair_witness::{
    LAN_GATEWAY, LAN_GATEWAY_V6, SERVER, WAN_ADDRESS, WAN_ADDRESS_V6, ip_prefix,
};
use lab::topology::pppoe::{provider_options, with_pppoe_uplink};
use lab::topology::{Side, SingleNodeNetwork, single};

/// The router under test and its CPU placement.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum RouterVariant {
    /// Tandem, forwarding on the receiving core, with another core for its own threads.
    Tandem,
    /// Tandem with generic XDP on the LAN device, and another core for its own threads.
    TandemGenericXdp,
    /// Tandem at the TC level, with another core for its own threads.
    TandemTc,
    /// Tandem with all work on one core.
    TandemOnOneCore,
    /// Tandem with a session processor on each of two cores, both shared with other work.
    TandemOnTwoCores,
    /// Tandem with a dedicated core for its session processor. Its other threads share the lab's core.
    TandemDedicatedCore,
    /// Tandem with native XDP and one gateway feature, and another core for its own threads.
    Gateway(GatewayFeature),
    Linux,
    /// Linux with NAT and an nftables flowtable.
    Flowtable,
    /// Linux with connection tracking, but without NAT.
    Conntrack,
    /// A TC filter that passes each frame on unchanged: the least that a router without XDP can cost.
    Redirect,
}

/// The gateway feature that the node applies to each packet.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum GatewayFeature {
    SourceNat,
    /// Source NAT from a tagged LAN ([`LAN_VLAN_ID`]) to an untagged WAN.
    Vlan,
    /// Destination NAT from the published address ([`PORT_FORWARD_ADDRESS`]) to the server's address.
    DestinationNat,
    /// Source NAT into a PPPoE session.
    Pppoe,
}

pub(super) const LAN_VLAN_ID: u16 = 10;
pub(super) const PORT_FORWARD_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 80);
/// An LCP echo during a measurement would move the circulating packets to the session processor's core.
const LCP_ECHO_INTERVAL: Duration = Duration::from_mins(1);

/// Starts the provider on the sink, if `router` uses PPPoE.
pub(super) fn start_provider(
    router: RouterVariant,
    network: &SingleNodeNetwork,
) -> anyhow::Result<Option<AccessConcentrator>> {
    let mut options = provider_options();
    options.echo_interval = LCP_ECHO_INTERVAL;
    (router == RouterVariant::Gateway(GatewayFeature::Pppoe))
        .then(|| AccessConcentrator::start(&network.traffic_sink, "wan0", options))
        .transpose()
}

impl GatewayFeature {
    fn config_lines(self) -> String {
        let (service, router) = (
            "config authority service published",
            "config authority router single",
        );
        match self {
            Self::SourceNat => String::new(),
            Self::Pppoe => format!(
                "{router} node a device-interface wan network-interface wan pppoe echo-interval {}\n",
                LCP_ECHO_INTERVAL.as_secs()
            ),
            Self::Vlan => {
                format!(
                    "{router} node a device-interface lan network-interface lan vlan {LAN_VLAN_ID}\n"
                )
            }
            Self::DestinationNat => format!(
                "{service} address {PORT_FORWARD_ADDRESS}/32
                 {service} access-policy lan permission allow
                 {service} source-nat disabled
                 {router} service-route published service-name published
                 {router} service-route published nat-target {SERVER}\n"
            ),
        }
    }
}

impl RouterVariant {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Tandem | Self::TandemOnOneCore | Self::TandemDedicatedCore => "Tandem",
            Self::TandemOnTwoCores => "Tandem, two processors",
            Self::Gateway(GatewayFeature::SourceNat) => "source NAT",
            Self::Gateway(GatewayFeature::Vlan) => "VLAN with source NAT",
            Self::Gateway(GatewayFeature::DestinationNat) => "destination NAT",
            Self::Gateway(GatewayFeature::Pppoe) => "PPPoE with source NAT",
            Self::TandemGenericXdp => "Tandem, generic XDP",
            Self::TandemTc => "Tandem, TC",
            Self::Redirect => "none: a TC redirect",
            Self::Linux => "Linux, nf_conntrack + nftables",
            Self::Flowtable => flowtable::LABEL,
            Self::Conntrack => "Linux, nf_conntrack",
        }
    }
}

impl From<XdpAttachMode> for RouterVariant {
    fn from(mode: XdpAttachMode) -> Self {
        match mode {
            XdpAttachMode::Off => Self::TandemTc,
            XdpAttachMode::Driver => Self::Tandem,
            XdpAttachMode::Generic => Self::TandemGenericXdp,
        }
    }
}

/// An nftables rule that matches on connection state, which makes the kernel track connections.
const CONNTRACK_RULE: &str = "type filter hook forward priority filter
        ct state invalid drop";

/// A started router: a Tandem node, or `None` for Linux.
pub(super) struct RunningRouter(pub(super) Option<Instance>);

/// Conntrack entries reserved for connections other than the measured ones.
const SPARE_CONNTRACK_ENTRIES: u32 = 1_000;

/// Maximum number of sessions that the node lists in one reply.
const MAX_LISTED_SESSIONS: u32 = 100_000;

impl RunningRouter {
    /// Starts `router` on the middle host of `network`, to forward the traffic from its LAN.
    pub(super) fn start(
        router: RouterVariant,
        network: &SingleNodeNetwork,
        sandbox: &Sandbox,
    ) -> anyhow::Result<Self> {
        let node = |cores: &[usize], processors| {
            Self::start_router(
                &native_xdp_router(sandbox, processors),
                network,
                sandbox,
                cores,
            )
        };
        let linux = |rules: &str| {
            configure_linux(&network.node, sandbox.directory(), rules)?;
            Ok(Self(None))
        };
        match router {
            RouterVariant::Tandem => node(&[NODE_CORE], 1),
            RouterVariant::Gateway(feature @ GatewayFeature::Pppoe) => {
                let router = native_xdp_router(sandbox, 1)
                    .edit_config(with_pppoe_uplink)
                    .more_config(&feature.config_lines());
                Self::start_router(&router, network, sandbox, &[NODE_CORE])
            }
            RouterVariant::Gateway(feature) => {
                Self::start_tandem_node(network, sandbox, &[NODE_CORE], &feature.config_lines())
            }
            RouterVariant::TandemGenericXdp => {
                network
                    .traffic_generator
                    .apply(&[NetChange::Mtu("lan0", JUMBO_MTU)])?;
                node(&[NODE_CORE], 1)
            }
            RouterVariant::TandemTc => {
                // Otherwise, frames that XDP redirects to this device would be dropped.
                network.node.enable_gro("lan0")?;
                let router = single::router(sandbox.program(), "raw", "tc", 1);
                Self::start_router(&router, network, sandbox, &[NODE_CORE])
            }
            RouterVariant::Redirect => redirect_lan_to_wan(&network.node).map(|()| Self(None)),
            RouterVariant::TandemOnOneCore => node(&[GENERATOR_CORE], 1),
            RouterVariant::TandemOnTwoCores => {
                // A veth with an XDP program needs as many queues as its peer transmits on, so configure the sink
                // first.
                for (host, device) in [
                    (&network.traffic_sink, "wan0"),
                    (&network.node, "wan0"),
                    (&network.node, "lan0"),
                    (&network.traffic_generator, "lan0"),
                ] {
                    host.set_queue_count(device, 2)?;
                }
                node(&[GENERATOR_CORE, NODE_CORE], 2)
            }
            RouterVariant::TandemDedicatedCore => node(&[GENERATOR_CORE, NODE_CORE], 1),
            RouterVariant::Linux => linux(&format!(
                "type nat hook postrouting priority srcnat
        oifname \"wan0\" snat to {WAN_ADDRESS}"
            )),
            RouterVariant::Flowtable => {
                flowtable::enable(&network.node)?;
                Self::start(RouterVariant::Linux, network, sandbox)
            }
            RouterVariant::Conntrack => linux(CONNTRACK_RULE),
        }
    }

    /// Starts a Tandem node on `cores`, with one session processor and `more` lines of configuration.
    pub(super) fn start_tandem_node(
        network: &SingleNodeNetwork,
        sandbox: &Sandbox,
        cores: &[usize],
        more: &str,
    ) -> anyhow::Result<Self> {
        Self::start_router(
            &native_xdp_router(sandbox, 1).more_config(more),
            network,
            sandbox,
            cores,
        )
    }

    fn start_router(
        router: &RouterSpec,
        network: &SingleNodeNetwork,
        sandbox: &Sandbox,
        cores: &[usize],
    ) -> anyhow::Result<Self> {
        let node = start_node(router, Side::A, &network.node, sandbox.directory(), cores)?;
        Ok(Self(Some(node)))
    }

    pub(super) fn node(&self) -> anyhow::Result<&Instance> {
        self.0.as_ref().context("the Linux router has no node")
    }

    /// Fails if the node's process has exited.
    pub(super) fn check_running(&mut self) -> anyhow::Result<()> {
        self.0.as_mut().map_or(Ok(()), Instance::check_running)
    }

    /// Pins the node's session processor to its own core, and all its other threads to the lab's core.
    pub(super) fn pin_session_processor(&self) -> anyhow::Result<()> {
        let Some(node) = &self.0 else {
            return Ok(());
        };
        let mut has_processor = false;
        for thread in std::fs::read_dir(format!("/proc/{}/task", node.process_id()?))? {
            let thread = thread?;
            // Skip a thread that has exited meanwhile.
            let Ok(name) = std::fs::read_to_string(thread.path().join("comm")) else {
                continue;
            };
            let is_processor = name.starts_with("SessionProc");
            let core = if is_processor {
                NODE_CORE
            } else {
                GENERATOR_CORE
            };
            let id = thread.file_name().to_string_lossy().parse()?;
            set_affinity(Pid::from_raw(id), &[core])?;
            has_processor |= is_processor;
        }
        ensure!(has_processor, "the node has no session processor");
        Ok(())
    }

    /// The number of packets by which the sessions' counters lie outside the range of packets `sent`. Returns `None` for
    /// Linux, or if there are too many sessions to list.
    pub(super) fn packet_counter_discrepancy(
        &self,
        sent: RangeInclusive<u64>,
        sessions: u32,
    ) -> anyhow::Result<Option<u64>> {
        let Some(node) = self.0.as_ref().filter(|_| sessions <= MAX_LISTED_SESSIONS) else {
            return Ok(None);
        };
        let reply = node.show("sessions --rows all")?;
        let sessions = reply.get("sessions").and_then(Value::as_array);
        let sessions = sessions.context("the node lists no sessions")?;
        let packets = |session: &Value| session.pointer("/forward/volume/packets")?.as_u64();
        let counted: Option<u64> = sessions.iter().map(packets).sum();
        let counted = counted.context("a session has no packet counter")?;
        Ok(Some(
            counted.abs_diff(counted.clamp(*sent.start(), *sent.end())),
        ))
    }
}

fn native_xdp_router(sandbox: &Sandbox, processors: usize) -> RouterSpec {
    single::router(sandbox.program(), "raw", "untagged", processors)
}

/// Fails unless the kernel can track `sessions` connections.
pub(super) fn check_conntrack_capacity(sessions: u32) -> anyhow::Result<()> {
    let capacity = conntrack_capacity()?;
    ensure!(
        sessions <= capacity,
        "{}",
        conntrack_limit_hint(sessions, capacity)
    );
    Ok(())
}

/// The number of sessions that the kernel can track. The limit is machine-wide, so the lab does not change it.
pub(super) fn conntrack_capacity() -> anyhow::Result<u32> {
    let most = u32::try_from(read_nf_conntrack_max()?).unwrap_or(u32::MAX);
    Ok(most.saturating_sub(SPARE_CONNTRACK_ENTRIES))
}

/// The message that explains how to raise the conntrack limit from `capacity` to `sessions`.
pub(super) fn conntrack_limit_hint(sessions: u32, capacity: u32) -> String {
    format!(
        "this kernel can track only {capacity} sessions: as root on the host, write {} to \
         /proc/sys/net/netfilter/nf_conntrack_max and 1048576 to \
         /sys/module/nf_conntrack/parameters/hashsize",
        sessions + SPARE_CONNTRACK_ENTRIES
    )
}

fn redirect_lan_to_wan(host: &Host) -> anyhow::Result<()> {
    for command in [
        "qdisc add dev lan0 clsact",
        "filter add dev lan0 ingress u32 match u32 0 0 action mirred egress redirect dev wan0",
    ] {
        run_for_stdout(host, "tc", &command.split(' ').collect::<Vec<_>>())?;
    }
    Ok(host.enable_gro("lan0")?)
}

fn configure_linux(host: &Host, home: &Path, rules: &str) -> anyhow::Result<()> {
    for device in ["lan0", "wan0"] {
        host.set_sysctl(&format!("ipv6.conf.{device}.disable_ipv6"), "0")?;
    }
    host.apply(&[
        NetChange::Address("lan0", ip_prefix(LAN_GATEWAY, 24)),
        NetChange::Address("wan0", ip_prefix(WAN_ADDRESS, 24)),
        NetChange::Address("lan0", ip_prefix(LAN_GATEWAY_V6, 64)),
        NetChange::Address("wan0", ip_prefix(WAN_ADDRESS_V6, 64)),
    ])?;
    host.enable_forwarding()?;
    // Otherwise, frames that XDP redirects to this device would be dropped.
    host.enable_gro("lan0")?;
    let file = home.join("rules.nft");
    let table = format!(
        "table ip lab {{\n    chain lab {{\n        {rules}\n    }}\n}}\n\
         table ip6 lab {{\n    chain lab {{\n        {CONNTRACK_RULE}\n    }}\n}}\n"
    );
    std::fs::write(&file, table)?;
    let mut command = Command::new(program_path("nft")?);
    command.arg("-f").arg(&file);
    run_to_completion(host, "nft", command, &[], home)?;
    Ok(())
}
