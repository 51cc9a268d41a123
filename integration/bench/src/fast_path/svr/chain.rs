//! Two routers between a generator and a sink, with two wires between them.
//!
//! ```text
//! generator ── lan0 [ branch ] net0 ═══ 198.51.100.0/24 ═══ net0 [ hub ] wan0 ── sink
//!                              net1 ═══ 198.19.1.0/24 ═════ net1
//! ```

use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use nix::unistd::Pid;

use crate::forwarding::{GENERATOR_CORE, NODE_CORE, set_affinity, start_node};
use crate::peer::{program_path, run_to_completion};
use lab::host::{Host, NetChange};
use lab::link::DirectLink;
use lab::sandbox::Sandbox;
use lab::site::{Instance, RouterSpec};
use lab::topology::Side;
use lab::topology::pair_witness::{
    CLIENT, LAN_GATEWAY, SERVER, WAN_ADDRESS, ip_prefix, ipv4_default_route_prefix,
};
use lab::topology::svr_peers::{SvrOptions, adjacency_config, authority_config, key_pair_config};

/// The links between the routers: device, network and vector name. The branch has host address .1 and the hub .2.
const INTER_ROUTER_LINKS: [(&str, &str, &str); 2] = [
    ("net0", "198.51.100", "first"),
    ("net1", "198.19.1", "second"),
];

/// The destination port of the UDP traffic that prefers the second link. All other traffic prefers the first.
pub(super) const UDP_PORT_PREFERRING_SECOND_PATH: u16 = 99;

/// The topology: generator, branch router, hub router and sink.
pub(super) struct RouterChain {
    pub(super) branch: ChainRouter,
    pub(super) hub: ChainRouter,
    pub(super) generator: Host,
    pub(super) sink: Host,
    pub(super) first_link: DirectLink,
}

/// The branch or the hub router.
pub(super) struct ChainRouter {
    node: Option<Instance>,
    pub(super) host: Host,
    name: &'static str,
    /// The host part of the router's addresses on the links between the routers.
    host_number: u8,
    /// The device that faces the generator or the sink, and the router's address on it.
    edge_interface: (&'static str, std::net::Ipv4Addr),
    directory: PathBuf,
    program: PathBuf,
}

impl RouterChain {
    /// Creates the hosts and links, without starting the routers.
    pub(super) fn build(sandbox: &Sandbox) -> Result<Self> {
        let site = |name, host_number, edge_interface| {
            let host = Host::new(name)?;
            host.set_sysctl("ipv6.conf.default.disable_ipv6", "1")?;
            anyhow::Ok(ChainRouter {
                node: None,
                host,
                name,
                host_number,
                edge_interface,
                directory: sandbox.directory().to_owned(),
                program: sandbox.program().to_owned(),
            })
        };
        let branch = site("branch", 1, ("lan0", LAN_GATEWAY))?;
        let hub = site("hub", 2, ("wan0", WAN_ADDRESS))?;
        let (generator, sink) = (Host::new("generator")?, Host::new("sink")?);
        let first_link = DirectLink::between(&branch.host, &hub.host, "net0")?;
        DirectLink::between(&branch.host, &hub.host, "net1")?;
        for (host, site, address) in [(&generator, &branch, CLIENT), (&sink, &hub, SERVER)] {
            let (device, via) = site.edge_interface;
            DirectLink::between(host, &site.host, device)?;
            let route = NetChange::Route {
                to: ipv4_default_route_prefix(),
                via: via.into(),
            };
            host.apply(&[NetChange::Address(device, ip_prefix(address, 24)), route])?;
        }
        Ok(Self {
            branch,
            hub,
            generator,
            sink,
            first_link,
        })
    }

    /// Starts Tandem on both routers: as SVR peers with the options `peers`, or as plain routers for `None`.
    pub(super) fn start(&mut self, peers: Option<SvrOptions>) -> Result<()> {
        self.branch.start(peers)?;
        self.hub.start(peers)
    }

    /// Configures both routers for Linux forwarding over the first link.
    pub(super) fn configure_linux(&self) -> Result<()> {
        for (site, other) in [(&self.branch, &self.hub), (&self.hub, &self.branch)] {
            let ((device, address), own, remote) =
                (site.edge_interface, site.host_number, other.host_number);
            let beyond = ip_prefix(other.edge_interface.1, 24).trunc();
            site.run_ip_command(&format!("address add {address}/24 dev {device}"))?;
            site.run_ip_command(&format!("address add 198.51.100.{own}/24 dev net0"))?;
            site.run_ip_command(&format!("route add {beyond} via 198.51.100.{remote}"))?;
            site.host.set_sysctl("ipv4.ip_forward", "1")?;
        }
        // Otherwise, frames that XDP redirects to this device would be dropped.
        Ok(self.branch.host.enable_gro("lan0")?)
    }

    /// Routes the traffic through a tunnel on the first link: GRE, or VXLAN if the kernel lacks GRE. Returns the name
    /// for the report.
    pub(super) fn configure_tunnel(&self) -> Result<&'static str> {
        let has_gre = self
            .branch
            .run_ip_command("link add probe type gre remote 198.19.9.9")
            .is_ok();
        let kind = if has_gre {
            "gre"
        } else {
            "vxlan id 1 dstport 4789"
        };
        for (site, other) in [(&self.branch, &self.hub), (&self.hub, &self.branch)] {
            let (own, remote) = (site.host_number, other.host_number);
            for line in [
                format!(
                    "link add tun0 up type {kind} local 198.51.100.{own} remote 198.51.100.{remote}"
                ),
                format!("address add 198.19.2.{own}/24 dev tun0"),
                format!(
                    "route replace {} via 198.19.2.{remote}",
                    ip_prefix(other.edge_interface.1, 24).trunc()
                ),
            ] {
                site.run_ip_command(&line)?;
            }
        }
        Ok(if has_gre {
            "Linux, GRE"
        } else {
            "Linux, VXLAN (this kernel has no GRE)"
        })
    }
}

impl ChainRouter {
    /// Starts the router's node with an empty data directory.
    pub(super) fn start(&mut self, peers: Option<SvrOptions>) -> Result<()> {
        let router = RouterSpec::new(&self.program)
            .named(self.name, self.name)
            .standalone(self.name)
            .fast_path("untagged")
            .config(&self.configuration(peers));
        let cores = [GENERATOR_CORE, NODE_CORE];
        self.node = Some(start_node(
            &router,
            Side::A,
            &self.host,
            &self.directory,
            &cores,
        )?);
        Ok(())
    }

    /// Kills the router's node, if it is running.
    pub(super) fn kill(&mut self) -> Result<()> {
        self.node.as_mut().map_or(Ok(()), Instance::kill_if_started)
    }

    pub(super) fn node(&self) -> Result<&Instance> {
        self.node.as_ref().context("the router was not started")
    }

    /// Moves all threads of the node off the forwarding core.
    pub(super) fn move_threads_off_forwarding_core(&self) -> Result<()> {
        for (id, _) in self.thread_ids_and_names()? {
            set_affinity(Pid::from_raw(id), &[NODE_CORE])?;
        }
        Ok(())
    }

    /// The CPU time used by the node's session processors.
    pub(super) fn session_processor_cpu_time(&self) -> Result<Duration> {
        let mut sum = Duration::ZERO;
        for (id, _) in self
            .thread_ids_and_names()?
            .iter()
            .filter(|(_, name)| name.starts_with("SessionProc"))
        {
            let fields = std::fs::read_to_string(format!("/proc/{id}/schedstat"))?;
            sum += Duration::from_nanos(fields.split(' ').next().unwrap_or_default().parse()?);
        }
        Ok(sum)
    }

    /// The kernel's counts of the bytes and frames received on `device`.
    pub(super) fn rx_bytes_and_frames(&self, device: &str) -> Result<(f64, f64)> {
        let table = self
            .host
            .run(|| std::fs::read_to_string("/proc/thread-self/net/dev"))??;
        let rows = table
            .lines()
            .filter_map(|line| line.trim().strip_prefix(device)?.strip_prefix(':'));
        let mut fields = rows.flat_map(str::split_whitespace).map(str::parse);
        let mut next = || anyhow::Ok(fields.next().context("no such device")??);
        Ok((next()?, next()?))
    }

    /// Reads one of the node's metrics with `show stats`.
    pub(super) fn metric(&self, family: &str, metric: &str) -> Result<f64> {
        let value = self.node()?.show_client().metric(family, metric)?;
        value.with_context(|| format!("{} has no metric {metric}", self.name))
    }

    /// The number of packets that the router has forwarded in the session to [`UDP_PORT_PREFERRING_SECOND_PATH`].
    pub(super) fn second_path_packets(&self) -> Result<u64> {
        let reply = self.node()?.show("sessions --service bystander")?;
        let packets = reply.pointer("/sessions/0/forward/volume/packets");
        packets
            .and_then(serde_json::Value::as_u64)
            .with_context(|| format!("{} has no session for service bystander", self.name))
    }

    fn thread_ids_and_names(&self) -> Result<Vec<(i32, String)>> {
        let id = self.node()?.process_id()?;
        let thread = |entry: std::fs::DirEntry| {
            let name = std::fs::read_to_string(entry.path().join("comm")).ok()?;
            Some((entry.file_name().to_str()?.parse().ok()?, name))
        };
        Ok(std::fs::read_dir(format!("/proc/{id}/task"))?
            .flatten()
            .filter_map(thread)
            .collect())
    }

    fn run_ip_command(&self, line: &str) -> Result<()> {
        let words: Vec<_> = line.split(' ').collect();
        run_to_completion(
            &self.host,
            "ip",
            Command::new(program_path("ip")?),
            &words,
            &self.directory,
        )
    }

    fn configuration(&self, peers: Option<SvrOptions>) -> String {
        let (name, own, (device, address)) = (self.name, self.host_number, self.edge_interface);
        let (other, remote, beyond) = if own == 1 {
            ("hub", 2, SERVER)
        } else {
            ("branch", 1, CLIENT)
        };
        let router = format!("config authority router {name}");
        let delivery = if peers.is_some() && own == 1 {
            "peer hub peer hub"
        } else {
            "use-learned-routes true"
        };
        let of = |device| {
            format!("{router} node {name} device-interface {device} network-interface {device}")
        };
        let mut text =
            authority_config(peers.unwrap_or_default()) + &second_path_service(&router, delivery);
        text += &key_pair_config(&router, other, peers.unwrap_or_default());
        let _infallible = writeln!(
            text,
            "config authority name lab\nconfig authority tenant lan name lan\n\
             config authority service files address 203.0.113.0/24\nconfig authority service files scope public\n\
             config authority service files access-policy 0.0.0.0/0 permission allow\n\
             {router} service-route files service-name files\n{router} service-route files {delivery}\n\
             {router} node {name} session-processor-mode manual\n{router} node {name} session-processor-count 1\n\
             {router} routing default-instance static-route {} 1 next-hop 198.51.100.{remote}",
            ip_prefix(beyond, 24).trunc()
        );
        let wires =
            INTER_ROUTER_LINKS.map(|(device, network, _)| (device, format!("{network}.{own}")));
        for (id, (device, address)) in
            (1..).zip(wires.into_iter().chain([(device, address.to_string())]))
        {
            let _infallible = writeln!(
                text,
                "{router} node {name} device-interface {device} interface-name {device}\n\
                 {0} global-id {id}\n{0} address {address} prefix-length 24",
                of(device)
            );
        }
        for ((device, network, vector), options) in INTER_ROUTER_LINKS
            .into_iter()
            .filter_map(|it| Some(it).zip(peers))
        {
            let _infallible = writeln!(text, "{} inter-router-security lab", of(device));
            text += &adjacency_config(
                &format!("{} adjacency {network}.{remote} {other}", of(device)),
                vector,
                options,
            );
        }
        text
    }
}

fn second_path_service(router: &str, delivery: &str) -> String {
    let service = "config authority service bystander";
    format!(
        "config authority service-policy second vector second priority 1\n\
         {service} address {SERVER}/32\n{service} transport udp port-range {UDP_PORT_PREFERRING_SECOND_PATH}\n\
         {service} scope public\n{service} service-policy second\n\
         {router} service-route bystander service-name bystander\n{router} service-route bystander {delivery}\n"
    )
}
