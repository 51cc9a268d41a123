//! Runs a scenario: starts a site and its traffic, injects faults, and reports the nodes' state after a failure.

use anyhow::Result;
use nix::sys::signal::Signal;

use super::Site;
use crate::cluster::Member;
use crate::link::{LinkFault, SwitchPort};
use crate::observe::HaView;
use crate::topology::Side;
use crate::traffic::unix_nanos;

/// The `show` commands in the report of a failed scenario.
const REPORTED_VIEWS: [&str; 4] = ["ha", "alarms", "uplinks", "drops"];

/// A data network to which both nodes are connected.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LanOrWan {
    /// The LAN, with the client.
    Lan,
    /// The WAN, with the server.
    Wan,
}

/// An event that takes the active role from a node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Fault {
    /// The process gets `SIGKILL`, and all links lose their carrier.
    PowerCut,
    /// Like a power cut, but the process is only suspended. Killing a node with a large table would make the kernel
    /// free its memory on the survivors' cores, and lengthen the outage.
    Halt,
    /// The process gets `SIGKILL`, and the links stay up.
    Kill,
    /// The process gets `SIGTERM`, and exits.
    Terminate,
    /// An operator runs `request ha switchover`.
    Switchover,
    /// One link fails.
    Link(LanOrWan, LinkFault),
}

/// Traffic through a site, which a scenario checks or measures.
pub trait Traffic {
    /// What the traffic reports about a fault.
    type Impact;

    /// Waits until the standby could take over the traffic's sessions.
    fn wait_until_replicated(&self, site: &mut Site) -> Result<()>;

    /// Starts a new measurement, just before a fault.
    fn reset(&self) {}

    /// Waits until the traffic flows again after a fault of the node `failed` at the Unix time `failed_at_ns`.
    fn wait_until_recovered(
        &self,
        site: &mut Site,
        failed: Side,
        failed_at_ns: u64,
    ) -> Result<Self::Impact>;
}

/// Starts the members of `site`, and then the traffic. Once its sessions are replicated, runs `script` as
/// [`supervise`] does, with the active side and the traffic.
pub fn run<S: AsMut<Site>, T: Traffic, R>(
    site: &mut S,
    start_traffic: impl FnOnce(&S) -> Result<T>,
    script: impl FnOnce(&mut S, Side, T) -> Result<R>,
) -> Result<R> {
    supervise(site, |site| {
        let active = site.as_mut().start_and_wait()?;
        let traffic = start_traffic(site)?;
        traffic.wait_until_replicated(site.as_mut())?;
        script(site, active, traffic)
    })
}

/// Runs `script`, and then checks that no member has exited by itself. After a failure, prints the state of each
/// running node to standard error. The sandbox adds the logs.
pub fn supervise<S: AsMut<Site>, R>(
    site: &mut S,
    script: impl FnOnce(&mut S) -> Result<R>,
) -> Result<R> {
    let result = script(site);
    let site = site.as_mut();
    let result = result.and_then(|value| site.check_running().map(|()| value));
    if result.is_err() {
        // A suspended node answers no query.
        for node in Side::BOTH.map(|side| site.node(side)) {
            if node.signal(Signal::SIGCONT).is_ok() {
                eprintln!("{}", node.describe(&REPORTED_VIEWS));
            }
        }
    }
    result
}

impl AsMut<Self> for Site {
    fn as_mut(&mut self) -> &mut Self {
        self
    }
}

impl Site {
    /// Injects `fault` at the node on `side`. Returns the time in Unix nanoseconds.
    pub fn inject(&mut self, side: Side, fault: Fault) -> Result<u64> {
        let (node, at) = (Member::Node(side), unix_nanos());
        match fault {
            Fault::PowerCut => {
                // The links must go down without waiting for the process to end.
                self.signal(node, Signal::SIGKILL)?;
                self.network.cut_all_node_links(side)?;
                self.kill(node)?;
            }
            Fault::Halt => {
                self.signal(node, Signal::SIGSTOP)?;
                self.network.cut_all_node_links(side)?;
            }
            Fault::Kill => self.kill(node)?,
            Fault::Terminate => self.terminate(node).map(drop)?,
            Fault::Switchover => self.node(side).command_client().switch_over()?,
            Fault::Link(network, fault) => self.cut_link(side, network, fault)?,
        }
        Ok(at)
    }

    /// Undoes `fault` at the node on `side`, without waiting for the node.
    pub fn repair(&mut self, side: Side, fault: Fault) -> Result<()> {
        let node = Member::Node(side);
        match fault {
            Fault::PowerCut => self.power_on(side),
            Fault::Halt => self.kill(node).and_then(|()| self.power_on(side)),
            Fault::Kill | Fault::Terminate => self.start(node),
            Fault::Switchover => Ok(()),
            Fault::Link(network, _) => self.restore_link(side, network),
        }
    }

    /// Injects `fault` at the node on `side`, and waits until the other node is active. Returns that node's status.
    pub fn fail_over(&mut self, side: Side, fault: Fault) -> Result<HaView> {
        self.inject(side, fault)?;
        self.active = side.other();
        self.wait_until_active(self.active)
    }

    /// Injects `fault` at the node that was last seen active, and waits until the other node is active.
    pub fn fail_active(&mut self, fault: Fault) -> Result<()> {
        self.fail_over(self.active, fault).map(drop)
    }

    /// Injects `fault` at the node on `side`, and waits until `traffic` has recovered.
    pub fn fail_under<T: Traffic>(
        &mut self,
        traffic: &T,
        side: Side,
        fault: Fault,
    ) -> Result<T::Impact> {
        traffic.reset();
        let at = self.inject(side, fault)?;
        traffic.wait_until_recovered(self, side, at)
    }

    /// Injects [`Fault::PowerCut`].
    pub fn power_off(&mut self, side: Side) -> Result<()> {
        self.inject(side, Fault::PowerCut).map(drop)
    }

    /// Restores all links of the node on `side`, and starts it.
    pub fn power_on(&mut self, side: Side) -> Result<()> {
        self.network.restore_all_node_links(side)?;
        self.start(Member::Node(side))
    }

    /// Cuts a node's HA links, and silently drops its frames on the networks in `from`.
    pub fn partition(&self, side: Side, from: &[LanOrWan]) -> Result<()> {
        for network in from {
            self.cut_link(side, *network, LinkFault::SilentDrop)?;
        }
        Ok(self.network.cut_ha_links(side)?)
    }

    /// Restores a node's HA links and its frames on the networks in `with`, after a partition.
    pub fn heal_partition(&self, side: Side, with: &[LanOrWan]) -> Result<()> {
        for network in with {
            self.restore_link(side, *network)?;
        }
        Ok(self.network.restore_ha_links(side)?)
    }

    /// Cuts the link of the node on `side` to `network`.
    pub fn cut_link(&self, side: Side, network: LanOrWan, fault: LinkFault) -> Result<()> {
        Ok(self.network.cut(side, self.port(side, network), fault)?)
    }

    /// Restores the link of the node on `side` to `network`.
    pub fn restore_link(&self, side: Side, network: LanOrWan) -> Result<()> {
        Ok(self.network.restore(side, self.port(side, network))?)
    }

    fn port(&self, side: Side, network: LanOrWan) -> &SwitchPort {
        let node = self.network.node(side);
        match network {
            LanOrWan::Lan => &node.lan,
            LanOrWan::Wan => &node.wan,
        }
    }
}
