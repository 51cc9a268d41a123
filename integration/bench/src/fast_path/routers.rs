//! Starts and queries the routers under test: a Tandem node and Linux.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use nix::unistd::Pid;
use serde_json::Value;

use crate::forwarding::{LAB_CORE, NODE_CORE, Xdp, place, start_node};
use crate::peer::{check_programs, finish, program};
use crate::replication::most_connections;
use lab::host::{Change, Host};
use lab::link::JUMBO;
use lab::observe::Observer;
use lab::process::{Process, memory_of};
use lab::sandbox::Sandbox;
use lab::topology::Single;
use lab::topology::pair_witness::{
    LAN_GATEWAY, LAN_GATEWAY_V6, SERVER, WAN_ADDRESS, WAN_ADDRESS_V6, net,
};

/// Who forwards.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Router {
    /// Forwards on the core that packets come in on, and has another one for its own threads.
    Tandem,
    /// The same, where the LAN's driver does not take its program.
    TandemGeneric,
    /// Has one core for everything.
    TandemOnOneCore,
    /// Has a session processor on each of two cores, and shares both.
    TandemOnTwoCores,
    /// Has a core for its session processor, and shares the laboratory's for everything else.
    TandemApart,
    /// Like `Tandem`, with native XDP and one gateway feature.
    Gateway(Feature),
    Linux,
    /// Without translation.
    Conntrack,
}

/// What the node does to each packet.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Feature {
    SourceNat,
    /// Source NAT from [`VLAN`] to an untagged WAN.
    Vlan,
    /// Translation from [`PUBLISHED`] to the server's address.
    DestinationNat,
}

pub(super) const VLAN: u16 = 10;
pub(super) const PUBLISHED: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 80);

impl Feature {
    fn configuration(self) -> String {
        let (service, router) = (
            "config authority service published",
            "config authority router single",
        );
        match self {
            Self::SourceNat => String::new(),
            Self::Vlan => {
                format!("{router} node a device-interface lan network-interface lan vlan {VLAN}\n")
            }
            Self::DestinationNat => format!(
                "{service} address {PUBLISHED}/32
                 {service} access-policy lan permission allow
                 {service} source-nat disabled
                 {router} service-route published service-name published
                 {router} service-route published nat-target {SERVER}\n"
            ),
        }
    }
}

impl Router {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Tandem | Self::TandemOnOneCore | Self::TandemApart => "Tandem",
            Self::TandemOnTwoCores => "Tandem, two processors",
            Self::Gateway(Feature::SourceNat) => "source NAT",
            Self::Gateway(Feature::Vlan) => "VLAN with source NAT",
            Self::Gateway(Feature::DestinationNat) => "destination NAT",
            Self::TandemGeneric => "Tandem, generic XDP",
            Self::Linux => "Linux, nf_conntrack + nftables",
            Self::Conntrack => "Linux, nf_conntrack",
        }
    }
}

impl From<Xdp> for Router {
    fn from(mode: Xdp) -> Self {
        match mode {
            Xdp::Driver => Self::Tandem,
            Xdp::Generic => Self::TandemGeneric,
        }
    }
}

/// A rule that asks for the state makes the kernel keep it.
const TRACKED: &str = "type filter hook forward priority filter
        ct state invalid drop";

/// The node's process and its operator; Linux needs none.
pub(super) struct Running(Option<(Process, Observer)>);

/// Connections that the kernel may track beside the measured ones.
const SPARE: u32 = 1_000;

/// More sessions are not listed.
const LISTED: u32 = 100_000;

impl Running {
    /// Makes `network`'s middle host a router that translates what comes from its LAN.
    pub(super) fn start(
        router: Router,
        network: &Single,
        sandbox: &Sandbox,
    ) -> anyhow::Result<Self> {
        let node =
            |cores: &[usize], processors| Self::tandem(network, sandbox, (cores, processors), "");
        let linux = |rules: &str| {
            configure_linux(&network.node, sandbox.directory(), rules)?;
            Ok(Self(None))
        };
        match router {
            Router::Tandem => node(&[NODE_CORE], 1),
            Router::Gateway(feature) => Self::tandem(
                network,
                sandbox,
                (&[NODE_CORE], 1),
                &feature.configuration(),
            ),
            Router::TandemGeneric => {
                network.generator.apply(&[Change::Mtu("lan0", JUMBO)])?;
                node(&[NODE_CORE], 1)
            }
            Router::TandemOnOneCore => node(&[LAB_CORE], 1),
            Router::TandemOnTwoCores => {
                // Whoever has a program at its device needs as many queues as its peer sends by, so the sink comes first.
                for (host, device) in [
                    (&network.sink, "wan0"),
                    (&network.node, "wan0"),
                    (&network.node, "lan0"),
                    (&network.generator, "lan0"),
                ] {
                    host.queues(device, 2)?;
                }
                node(&[LAB_CORE, NODE_CORE], 2)
            }
            Router::TandemApart => node(&[LAB_CORE, NODE_CORE], 1),
            Router::Linux => linux(&format!(
                "type nat hook postrouting priority srcnat
        oifname \"wan0\" snat to {WAN_ADDRESS}"
            )),
            Router::Conntrack => linux(TRACKED),
        }
    }

    /// A node on these cores, with so many session processors and `more` lines of configuration.
    pub(super) fn tandem(
        network: &Single,
        sandbox: &Sandbox,
        place: (&[usize], usize),
        more: &str,
    ) -> anyhow::Result<Self> {
        let process = start_node(&network.node, sandbox, place, ("raw", "untagged"), more)?;
        let socket = sandbox.directory().join("a/tandem.sock");
        Ok(Self(Some((
            process,
            Observer::new(sandbox.program(), &socket),
        ))))
    }

    /// Bytes of the node.
    pub(super) fn memory(&self) -> anyhow::Result<u64> {
        memory_of(
            self.0
                .as_ref()
                .context("the Linux router has no process")?
                .0
                .id(),
        )
    }

    /// One of the node's `show stats`.
    pub(super) fn figure(&self, family: &str, metric: &str) -> anyhow::Result<f64> {
        let (_, observer) = self.0.as_ref().context("the Linux router has no metrics")?;
        observer
            .figure(family, metric)?
            .with_context(|| format!("the node has no metric {metric}"))
    }

    /// The sessions that the node has committed to its state group.
    pub(super) fn committed(&self) -> anyhow::Result<u64> {
        let (_, observer) = self
            .0
            .as_ref()
            .context("the Linux router has no state group")?;
        let count = observer
            .show("ha")?
            .get("sessions_agreed")
            .and_then(Value::as_u64);
        count.context("the node does not report its committed sessions")
    }

    /// An error if the process has ended.
    pub(super) fn check(&mut self) -> anyhow::Result<()> {
        if let Some((node, _)) = &mut self.0 {
            let ended = node.ended()?;
            ensure!(ended.is_none(), "the node exited: {}", node.last_words(20));
        }
        Ok(())
    }

    /// Gives the node's session processor a core of its own, and all its other threads the laboratory's.
    pub(super) fn part(&self) -> anyhow::Result<()> {
        let Some((node, _)) = &self.0 else {
            return Ok(());
        };
        let mut parted = false;
        for thread in std::fs::read_dir(format!("/proc/{}/task", node.id()))? {
            let thread = thread?;
            // One that has ended in between needs no core.
            let Ok(name) = std::fs::read_to_string(thread.path().join("comm")) else {
                continue;
            };
            let is_processor = name.starts_with("SessionProc");
            let core = if is_processor { NODE_CORE } else { LAB_CORE };
            let id = thread.file_name().to_string_lossy().parse()?;
            place(Pid::from_raw(id), &[core])?;
            parted |= is_processor;
        }
        ensure!(parted, "the node has no session processor");
        Ok(())
    }

    /// By how many packets the node's sessions differ from the `taken` ones that have left it; `None` of Linux, and where
    /// there are too many sessions to list.
    pub(super) fn miscounted(&self, taken: u64, sessions: u32) -> anyhow::Result<Option<u64>> {
        let Some((_, observer)) = self.0.as_ref().filter(|_| sessions <= LISTED) else {
            return Ok(None);
        };
        let reply = observer.show("sessions --rows all")?;
        let sessions = reply.get("sessions").and_then(Value::as_array);
        let sessions = sessions.context("the node lists no sessions")?;
        let packets = |session: &Value| session.pointer("/forward/volume/packets")?.as_u64();
        let counted: Option<u64> = sessions.iter().map(packets).sum();
        let counted = counted.context("a session has no packet counter")?;
        Ok(Some(counted.abs_diff(taken)))
    }
}

/// Whether Linux can be measured with so many sessions.
pub(super) fn check_linux(sessions: u32) -> anyhow::Result<()> {
    let room = room_in_linux()?;
    ensure!(sessions <= room, "{}", too_many(sessions, room));
    Ok(())
}

/// With how many it can. The limit is the whole machine's, and not a laboratory's to change.
pub(super) fn room_in_linux() -> anyhow::Result<u32> {
    check_programs(&[("nft", "nftables")])?;
    let most = u32::try_from(most_connections()?).unwrap_or(u32::MAX);
    Ok(most.saturating_sub(SPARE))
}

/// What to do about more `sessions` than there is `room` for.
pub(super) fn too_many(sessions: u32, room: u32) -> String {
    format!(
        "this kernel can track only {room} sessions: as root on the host, write {} to \
         /proc/sys/net/netfilter/nf_conntrack_max and 1048576 to \
         /sys/module/nf_conntrack/parameters/hashsize",
        sessions + SPARE
    )
}

fn configure_linux(host: &Host, home: &Path, rules: &str) -> anyhow::Result<()> {
    for device in ["lan0", "wan0"] {
        host.set(&format!("ipv6.conf.{device}.disable_ipv6"), "0")?;
    }
    host.apply(&[
        Change::Address("lan0", net(LAN_GATEWAY, 24)),
        Change::Address("wan0", net(WAN_ADDRESS, 24)),
        Change::Address("lan0", net(LAN_GATEWAY_V6, 64)),
        Change::Address("wan0", net(WAN_ADDRESS_V6, 64)),
    ])?;
    host.forward()?;
    // What is redirected to it would vanish otherwise.
    host.receive_in_batches("lan0")?;
    let file = home.join("rules.nft");
    let table = format!(
        "table ip lab {{\n    chain lab {{\n        {rules}\n    }}\n}}\n\
         table ip6 lab {{\n    chain lab {{\n        {TRACKED}\n    }}\n}}\n"
    );
    std::fs::write(&file, table)?;
    let mut command = Command::new(program("nft")?);
    command.arg("-f").arg(&file);
    finish(host, "nft", command, &[], home)?;
    Ok(())
}
