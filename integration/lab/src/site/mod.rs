//! Builds a site from a description, for the demo, the end-to-end tests and the benchmarks.
//!
//! | Description | Holds | Becomes |
//! | --- | --- | --- |
//! | [`HostSpec`] | Ports on segments, cables, addresses, routes, sysctls | A [`Host`] |
//! | [`RouterSpec`] | Members, timers, the configuration, additions to `node.toml` | One [`Instance`] per member |
//! | [`SiteSpec`] | One or two routers in the [`PairNetwork`], with more segments, VLANs and hosts | A [`Site`] |
//!
//! [`scenario::run`] starts a site and its traffic, and then runs a script that injects [`Fault`]s:
//!
//! ```text
//! let router = RouterSpec::new(program).vrrp_interval_ms(100).fast_path("tc").settings("tenant guest");
//! let guest = HostSpec::new("guest").port("lan-30", "lan0").address("198.19.30.9/24").gateway("198.19.30.1");
//! let mut site = router.site().vlans(&[30]).host(guest).build(sandbox.directory())?;
//! let start_traffic = |site: &Site| TrafficLoad::start(&site.network, 200, clock, &progress);
//! scenario::run(&mut site, start_traffic, |site, active, load| {
//!     let impact = site.fail_under(&load, active, Fault::PowerCut)?;
//!     site.repair(active, Fault::PowerCut)?;
//!     Ok(impact)
//! })
//! ```
//!
//! Without traffic, call [`Site::start_and_wait`]. A network of another shape needs no [`SiteSpec`]: build its hosts
//! from [`HostSpec`]s, and put each router on them with [`RouterSpec::install`].

mod host;
mod instance;
mod router;
pub mod scenario;
mod status;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

use anyhow::{Context as _, Result};
use nix::sys::signal::Signal;

pub use self::host::HostSpec;
pub use self::instance::{CliOutput, Instance};
pub use self::router::{RouterSpec, ShowFunction, authority_config};
pub use self::scenario::{Fault, LanOrWan, Traffic};
use crate::VlanTrunk;
use crate::cluster::Member;
use crate::host::{Host, UnknownUnicastPolicy};
use crate::progress::Progress;
use crate::topology::{PairNetwork, QuorumMode, Side};
use crate::wait;

/// The description of a site: its routers, and what it adds to the [`PairNetwork`].
#[derive(Clone, Debug)]
#[must_use]
pub struct SiteSpec {
    router: RouterSpec,
    /// The independent router on side B of a dual-router site.
    second_router: Option<RouterSpec>,
    hosts: Vec<HostSpec>,
    vlans: Vec<u16>,
    unknown_unicast: UnknownUnicastPolicy,
    accepts_xdp_redirect: bool,
    progress: Option<Progress>,
}

impl From<RouterSpec> for SiteSpec {
    fn from(router: RouterSpec) -> Self {
        Self {
            router,
            second_router: None,
            hosts: Vec::new(),
            vlans: Vec::new(),
            unknown_unicast: UnknownUnicastPolicy::Block,
            accepts_xdp_redirect: false,
            progress: None,
        }
    }
}

impl SiteSpec {
    /// A site with an independent single-node router on each side.
    pub fn dual_router(router: impl Fn(Side) -> RouterSpec) -> Self {
        Self {
            second_router: Some(router(Side::B)),
            ..router(Side::A).into()
        }
    }

    /// Adds a host. If the site has a host of that name, such as `client` or `server`, extends that one instead.
    pub fn host(mut self, host: HostSpec) -> Self {
        self.hosts.push(host);
        self
    }

    /// Connects `device` of both nodes to a further `segment`.
    pub fn segment(self, segment: &str, device: &str) -> Self {
        let [a, b] = Side::BOTH.map(|side| HostSpec::new(side.name()).port(segment, device));
        self.host(a).host(b)
    }

    /// Makes the LAN a trunk. The access ports of VLAN 30 are on the segment `lan-30`.
    pub fn vlans(mut self, vlans: &[u16]) -> Self {
        self.vlans.extend(vlans);
        self
    }

    /// Sets how the nodes' switch ports handle unknown unicast frames. By default they block them.
    pub fn unknown_unicast(mut self, policy: UnknownUnicastPolicy) -> Self {
        self.unknown_unicast = policy;
        self
    }

    /// Lets the nodes' LAN and WAN links accept frames that native XDP redirects.
    pub fn xdp_redirect(mut self) -> Self {
        self.accepts_xdp_redirect = true;
        self
    }

    /// Shows the nodes' state in the spinner of `progress` during each wait.
    pub fn progress(mut self, progress: &Progress) -> Self {
        self.progress = Some(progress.clone());
        self
    }

    /// Builds the network and writes each member's files below `directory`. Starts no member.
    pub fn build(self, directory: &Path) -> Result<Site> {
        let network = PairNetwork::build_with_unknown_unicast(self.unknown_unicast)?;
        let trunk = (!self.vlans.is_empty())
            .then(|| VlanTrunk::new(&network.switch, "lan", &self.vlans))
            .transpose()?;
        let mut hosts: Vec<Host> = network.hosts().into_iter().cloned().collect();
        for spec in &self.hosts {
            match hosts.iter().find(|it| it.name() == spec.name()) {
                Some(host) => spec.extend(host, &network.switch)?,
                None => hosts.push(spec.build_on(&network.switch)?),
            }
        }
        if self.accepts_xdp_redirect {
            network.enable_xdp_redirect()?;
        }
        let quorum_mode = self.router.options.quorum_mode;
        let members = match self.second_router {
            Some(_) => &[Member::Node(Side::A), Member::Node(Side::B)],
            None => quorum_mode.members(),
        };
        let second_router = self.second_router.as_ref().unwrap_or(&self.router);
        let [a, b] = [(Side::A, &self.router), (Side::B, second_router)].map(|(side, router)| {
            router.instance(Member::Node(side), &network.node(side).host, directory)
        });
        let witness = self
            .router
            .instance(Member::Witness, &network.witness, directory);
        let site = Site {
            instances: [a, b, witness],
            network,
            active: Side::A,
            members,
            is_dual_router: self.second_router.is_some(),
            is_single_node: self.second_router.is_none() && quorum_mode == QuorumMode::SingleNode,
            takeovers_so_far: 0,
            directory: directory.to_owned(),
            hosts,
            progress: self.progress,
            _trunk: trunk,
        };
        for member in members {
            // The committed configuration of an earlier site would override the files.
            site.instance(*member).delete_data()?;
            site.instance(*member).write_files()?;
        }
        Ok(site)
    }
}

/// A built site: its network and its members' processes, all removed on drop.
#[derive(Debug)]
pub struct Site {
    /// Node a, node b and the witness, whether or not the site deploys them.
    instances: [Instance; 3],
    /// The network, in which scenarios cut links and run traffic.
    pub network: PairNetwork,
    /// The active node, as of the last [`Site::wait_until_ready`] or [`Site::fail_over`].
    pub active: Side,
    members: &'static [Member],
    is_dual_router: bool,
    is_single_node: bool,
    /// The number of takeovers in the last epoch that both nodes reported.
    takeovers_so_far: u64,
    directory: PathBuf,
    hosts: Vec<Host>,
    progress: Option<Progress>,
    _trunk: Option<VlanTrunk>,
}

impl Site {
    /// The members that the site deploys, in start order.
    pub fn members(&self) -> &'static [Member] {
        self.members
    }

    /// The files and the process of `member`.
    pub fn instance(&self, member: Member) -> &Instance {
        let [a, b, witness] = &self.instances;
        select(member, [a, b, witness])
    }

    /// The files and the process of `member`, to start or stop it.
    pub fn instance_mut(&mut self, member: Member) -> &mut Instance {
        select(member, self.instances.each_mut())
    }

    /// The files and the process of the node on `side`.
    pub fn node(&self, side: Side) -> &Instance {
        self.instance(Member::Node(side))
    }

    /// The host on which `member` runs.
    pub fn host(&self, member: Member) -> &Host {
        &self.instance(member).host
    }

    /// The host that [`SiteSpec::host`] added under `name`.
    pub fn named_host(&self, name: &str) -> Result<Host> {
        let host = self.hosts.iter().find(|it| it.name() == name);
        host.cloned()
            .with_context(|| format!("the site has no host {name}"))
    }

    /// Adds a host to the running site. The host is removed when the caller drops it.
    pub fn add_host(&self, host: &HostSpec) -> Result<Host> {
        Ok(host.build_on(&self.network.switch)?)
    }

    /// Connects `device` of both nodes of the built site to a further `segment`.
    pub fn add_segment(&self, segment: &str, device: &str) -> Result<()> {
        for side in Side::BOTH {
            let port = HostSpec::new(side.name()).port(segment, device);
            port.extend(&self.node(side).host, &self.network.switch)?;
        }
        Ok(())
    }

    /// The parent of all members' directories.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The directory with a member's files, data and log.
    pub fn member_dir(&self, member: Member) -> PathBuf {
        self.instance(member).home().to_owned()
    }

    /// The path of a node's API socket.
    pub fn api_socket(&self, side: Side) -> PathBuf {
        self.node(side).api_socket()
    }

    /// Uses `program` for all later member starts and CLI commands.
    pub fn set_executable(&mut self, program: &str) {
        for instance in &mut self.instances {
            instance.program = program.into();
        }
    }

    /// Starts all members, without waiting for them.
    pub fn start_members(&mut self) -> Result<()> {
        self.members.iter().try_for_each(|it| self.start(*it))
    }

    /// Starts all members and waits until the site tolerates the loss of any of them. Returns the active side.
    pub fn start_and_wait(&mut self) -> Result<Side> {
        if !self.is_dual_router {
            self.start_members()?;
            return self.wait_until_ready();
        }
        for side in Side::BOTH {
            self.start(Member::Node(side))?;
            wait::until_true("the router to be ready", || {
                Ok(self.ha_status(side)?.ready_to_be_active)
            })?;
            // Let the first router become active before the second one starts.
            self.wait_until_active(Side::A)?;
        }
        Ok(Side::A)
    }

    /// Starts a member's process without changing its links.
    pub fn start(&mut self, member: Member) -> Result<()> {
        self.instance_mut(member).start()
    }

    /// Starts a member with `command`, to which the member's arguments are appended.
    pub fn start_with_command(&mut self, member: Member, command: Command) -> Result<()> {
        self.instance_mut(member).start_with_command(command)
    }

    /// Kills a member's process without changing its links.
    pub fn kill(&mut self, member: Member) -> Result<()> {
        self.instance_mut(member).kill()
    }

    /// Sends `SIGTERM` to a member and waits for it to exit. Fails if the shutdown timed out.
    pub fn terminate(&mut self, member: Member) -> Result<ExitStatus> {
        self.instance_mut(member).terminate()
    }

    /// Waits until a member's process exits, without signalling it.
    pub fn wait_for_exit(&mut self, member: Member) -> Result<ExitStatus> {
        self.instance_mut(member).wait_for_exit()
    }

    /// Sends a signal to a member's process.
    pub fn signal(&self, member: Member, signal: Signal) -> Result<()> {
        self.instance(member).signal(signal)
    }

    /// The id of a member's process.
    pub fn process_id(&self, member: Member) -> Result<u32> {
        self.instance(member).process_id()
    }

    /// The last `lines` lines of a member's log.
    pub fn log_tail(&self, member: Member, lines: usize) -> String {
        self.instance(member).log_tail(lines)
    }

    /// Fails if a member's process has exited by itself.
    pub fn check_running(&mut self) -> Result<()> {
        self.instances
            .iter_mut()
            .try_for_each(Instance::check_running)
    }

    /// A command that runs the CLI with `arguments`.
    pub fn cli_command(&self, arguments: &[&str]) -> Command {
        self.node(Side::A).command(arguments)
    }

    /// Runs the CLI with `arguments` against a node's API socket.
    pub fn run_cli(&self, side: Side, arguments: &[&str]) -> Result<CliOutput> {
        self.node(side).run_cli(arguments)
    }

    /// Runs the shell commands in `lines` on a node, and commits them.
    pub fn commit_lines(&self, side: Side, lines: &str) -> Result<()> {
        self.node(side)
            .try_commit(lines)?
            .expect_success("is committed")
    }
}

fn select<T>(member: Member, [a, b, witness]: [T; 3]) -> T {
    match member {
        Member::Node(Side::A) => a,
        Member::Node(Side::B) => b,
        Member::Witness => witness,
    }
}
