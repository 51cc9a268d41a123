//! The machine of one node, whose data is on a file system in memory.

use std::ops::{Deref, DerefMut};
use std::path::Path;

use anyhow::Result;
use integration::TestFileSystem;
use lab::cluster::Member;
use lab::link::Switch;
use lab::site::{CliOutput, HostSpec, Instance, RouterSpec};
use lab::topology::Side;
use nix::sys::signal::Signal;

use super::config::LAN;

/// The device and the segment of the HA link, on a node of a pair.
pub(super) const HA_DEVICE: &str = "ha0";

/// The host of a router, with `lan0` on the segment `lan`.
pub(crate) fn router_host(name: &str, lan: &str) -> HostSpec {
    HostSpec::new(name).with_offloads().port(lan, LAN)
}

/// A router whose cluster has the same `name`, and only node a.
pub(crate) fn single_node_router(name: &str) -> RouterSpec {
    crate::router().named(name, name).standalone("a")
}

/// A machine that runs a router with one node, or one node of a pair.
pub(crate) struct Router {
    node: Instance,
    _disk: TestFileSystem,
}

impl Router {
    /// Boots `host`, creates the cluster of `router` on it, and starts node a.
    pub(crate) fn start_first(
        router: &RouterSpec,
        host: &HostSpec,
        switch: &Switch,
        directory: &Path,
    ) -> Result<Self> {
        let mut machine = Self::boot(router, Side::A, host, switch, directory)?;
        machine.init_cluster()?;
        machine.start().map(|()| machine)
    }

    /// Boots `host`, joins it to this node's cluster, and starts node b.
    pub(super) fn start_second(
        &self,
        router: &RouterSpec,
        host: &HostSpec,
        switch: &Switch,
        directory: &Path,
    ) -> Result<Self> {
        let mut machine = Self::boot(router, Side::B, host, switch, directory)?;
        machine.join_cluster(self)?;
        machine.start().map(|()| machine)
    }

    fn boot(
        router: &RouterSpec,
        side: Side,
        host: &HostSpec,
        switch: &Switch,
        directory: &Path,
    ) -> Result<Self> {
        let node = router.instance(Member::Node(side), &host.build_on(switch)?, directory);
        Ok(Self {
            _disk: TestFileSystem::mount(&node.home().join("data"))?,
            node,
        })
    }

    /// Takes all links down, and then kills the node, so that its kernel cannot close any connection.
    pub(super) fn cut_power(&mut self, switch: &Switch) -> Result<()> {
        self.signal(Signal::SIGSTOP)?;
        switch.cut_carriers(&switch.ports_of(&self.host))?;
        self.kill()
    }

    pub(super) fn restore_power(&mut self, switch: &Switch) -> Result<()> {
        switch.restore_carriers(&switch.ports_of(&self.host))?;
        self.start()
    }

    /// Runs the CLI with the words of `line` on the node's socket.
    pub(super) fn run_line(&self, line: &str) -> Result<CliOutput> {
        self.run_cli(&line.split(' ').collect::<Vec<_>>())
    }

    /// Commits one setting, which must be accepted.
    pub(super) fn commit_setting(&self, setting: &str) -> Result<()> {
        self.try_commit(&format!("set {setting}"))?
            .expect_success("is committed")
    }
}

impl Deref for Router {
    type Target = Instance;

    fn deref(&self) -> &Instance {
        &self.node
    }
}

impl DerefMut for Router {
    fn deref_mut(&mut self) -> &mut Instance {
        &mut self.node
    }
}
