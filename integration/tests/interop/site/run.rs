//! The steps of a run. Every step checks the properties while it waits.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use integration::show::show_json;
use integration::wait;
use lab::cluster::Member;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use serde_json::Value;

use super::clients::tcp::connect_once;
use super::denied::DeniedTraffic;
use super::faults::{Fault, NodeFault};
use super::layout::{INTERNET_HOST, SiteSpec};
use super::properties::{MAX_OUTAGE, SiteInvariantChecker};
use super::rig::SiteCluster;
use super::schedule::{ACTIVE_SIDE, FaultRound};
use super::services::{Services, WEB_PORT};
use super::status::{self, NodeStatus, StatusPoller};
use super::timeline::{elapsed_since, log_event};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the faults of a round stay in effect: long enough for an outage to exceed [`MAX_OUTAGE`].
const FAULT_DURATION: Duration = MAX_OUTAGE.saturating_add(Duration::from_secs(2));
/// The time limit for waits whose duration is not under test, such as the wait for `show ha` to report `protected`
/// after a repair.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(90);
/// The time allowed for the replication of a new session.
const SESSION_SYNC_WAIT: Duration = Duration::from_secs(1);
/// The time for a commit to take effect after its reply has said that a node is still applying it.
const SLOW_APPLY_WAIT: Duration = Duration::from_secs(10);

pub(super) struct SiteRun<'a> {
    pub(super) cluster: &'a mut SiteCluster,
    pub(super) services: Services,
    status_pollers: Vec<StatusPoller>,
    pub(super) denied: DeniedTraffic,
    properties: SiteInvariantChecker,
    commit_count: u32,
}

impl<'a> SiteRun<'a> {
    /// Builds `site`, and runs `script` once the pair is protected and every service works.
    pub(super) fn build_and_run(
        sandbox: &Sandbox,
        site: SiteSpec,
        script: impl FnOnce(&mut SiteRun<'_>) -> Result<()>,
    ) -> Result<()> {
        log_event(format!("{site:?}"));
        let mut rig = SiteCluster::start(site, sandbox.directory())?;
        let outcome = SiteRun::start(&mut rig).and_then(|mut run| script(&mut run));
        if let Err(error) = &outcome {
            log_event(format!("FAILED with {:?}: {error:#}", rig.faults));
            rig.print_failure_report()?;
        }
        outcome
    }

    fn start(cluster: &'a mut SiteCluster) -> Result<Self> {
        let mut status_pollers = Vec::new();
        for side in Side::BOTH {
            status_pollers.push(StatusPoller::start(side, cluster.node(side)?.api_socket()));
        }
        wait::until_true("an active node", || {
            Ok(status_pollers
                .iter()
                .filter_map(StatusPoller::latest)
                .any(|it| it.is_active()))
        })?;
        let services = Services::start(&cluster.topology)?;
        let mut run = Self {
            cluster,
            services,
            status_pollers,
            denied: DeniedTraffic::default(),
            properties: SiteInvariantChecker::default(),
            commit_count: 0,
        };
        run.await_working_services()?;
        run.denied.start(&run.cluster.topology)?;
        run.check_invariants_for(SESSION_SYNC_WAIT)?;
        run.await_ha_status_protected()?;
        if run.cluster.topology.layout.has_firewall_rules() {
            run.denied
                .start_block_listed_traffic(&run.cluster.topology)?;
        }
        Ok(run)
    }

    pub(super) fn run_round(&mut self, round: &FaultRound) -> Result<()> {
        self.commit_policy_denying_open_flows()?;
        let is_mirrored = self.await_ha_status_protected()? != ACTIVE_SIDE;
        let mut faults: Vec<_> = round
            .faults
            .iter()
            .map(|it| if is_mirrored { it.on_other_node() } else { *it })
            .collect();
        let (last, earlier) = faults.split_last().context("a round needs a fault")?;
        for fault in earlier {
            self.inject(*fault)?;
            self.check_invariants_for(round.delay_between_faults)?;
        }
        let side = round
            .node_committing_during_faults
            .map(|it| if is_mirrored { it.other() } else { it });
        let commit = side.map(|it| self.start_commit(it, &[])).transpose()?;
        self.inject(*last)?;
        self.check_invariants_for(FAULT_DURATION)?;
        if let Some(process) = commit {
            log_event(format!("the racing commit said: {}", process.log_tail(1)));
        }
        self.await_services_working_since(
            self.properties.last_fault_or_repair_at + MAX_OUTAGE / 2,
        )?;
        if status::sole_active_status(&self.latest_node_statuses())
            .is_some_and(NodeStatus::is_ha_status_protected)
        {
            self.reopen_connections()?;
            if let Some(active) = status::sole_active_status(&self.latest_node_statuses())
                .filter(|it| it.is_ha_status_protected())
            {
                faults.push(self.kill_active_and_expect_no_loss(active.side, NodeFault::PowerCut)?);
            }
        }
        if round.repairs_in_reverse {
            faults.reverse();
        }
        faults.into_iter().try_for_each(|it| self.repair(it))?;
        let active = self.await_recovery()?;
        if let Some(how) = round.active_node_kill_after_recovery {
            let fault = self.kill_active_and_expect_no_loss(active, how)?;
            self.repair(fault)?;
            self.await_recovery()?;
        }
        Ok(())
    }

    pub(super) fn inject(&mut self, fault: Fault) -> Result<()> {
        self.cluster.inject(fault)?;
        self.properties.record_fault_change(fault);
        self.check_invariants()
    }

    /// Repairs `fault`, and waits until all services that must then work do so.
    pub(super) fn repair(&mut self, fault: Fault) -> Result<()> {
        self.cluster.repair(fault)?;
        self.properties.record_fault_change(fault);
        self.await_working_services()
    }

    /// Requests a switchover of the protected pair, and returns the new active side once every service works there.
    pub(super) fn switch_over(&mut self) -> Result<Side> {
        let active = self.await_ha_status_protected()?;
        log_event(format!("SWITCHOVER from node {}", active.name()));
        let (succeeded, output) = self
            .cluster
            .run_cli(active, &["request", "ha", "switchover"])?;
        ensure!(succeeded, "a protected pair refused a switchover: {output}");
        self.await_active(active.other())?;
        self.await_working_services()?;
        self.await_ha_status_protected()
    }

    /// Restarts `member` with the binary under test, and waits until the pair is protected again.
    pub(super) fn upgrade(&mut self, member: Member) -> Result<()> {
        log_event(format!("UPGRADE {}", member.name()));
        let machine = self
            .cluster
            .machines
            .iter_mut()
            .find(|it| it.member == member);
        machine.context("no such member")?.upgrade()?;
        self.properties.last_fault_or_repair_at = wait::monotonic_now();
        self.await_working_services()?;
        self.await_ha_status_protected().map(drop)
    }

    /// Commits an mDNS relay between the first and the last LAN, and adds a client of it.
    pub(super) fn enable_mdns_relay(&mut self) -> Result<()> {
        let layout = self.cluster.topology.layout;
        let device = format!(
            "config authority router pair node a device-interface {}",
            layout.lan_interface()
        );
        let lans = layout.lans();
        let ends = lans.first().into_iter().chain(lans.last());
        let lines =
            ends.map(|it| format!("{device} network-interface {} mdns-relay office", it.name));
        self.commit(&lines.collect::<Vec<_>>())?;
        let topology = &self.cluster.topology;
        let last = topology.lans.last().context("the layout has no LAN")?;
        self.services.add_mdns_client(topology.first_lan()?, last)
    }

    /// Waits until `side` is the only active node.
    pub(super) fn await_active(&mut self, side: Side) -> Result<()> {
        self.check_invariants_until("the role to move", STEP_TIMEOUT, |run| {
            status::sole_active_status(&run.latest_node_statuses())
                .filter(|it| it.side == side)
                .map(drop)
        })
    }

    /// Waits until the pair is protected and all long-lived connections are open again. Returns the active side.
    pub(super) fn await_recovery(&mut self) -> Result<Side> {
        self.await_ha_status_protected()?;
        self.reopen_connections()?;
        self.await_internet_for_linux()?;
        self.await_ha_status_protected()
    }

    /// Waits until both nodes' Linux reach the Internet. Only the plain sites can run a release, which lacks that.
    fn await_internet_for_linux(&mut self) -> Result<()> {
        let layout = self.cluster.topology.layout;
        if !layout.uses_extended_config_file() && !layout.is_broadband() {
            return Ok(());
        }
        let connect = || connect_once((INTERNET_HOST, WEB_PORT).into()).is_ok();
        self.check_invariants_until("the Internet for the nodes' Linux", STEP_TIMEOUT, |run| {
            let mut nodes = run
                .cluster
                .machines
                .iter()
                .filter(|it| it.member != Member::Witness);
            nodes
                .all(|it| it.instance.host.run(connect).unwrap_or(false))
                .then_some(())
        })
    }

    /// Waits until both nodes report the verdict `protected`, and returns the active side.
    pub(super) fn await_ha_status_protected(&mut self) -> Result<Side> {
        self.check_invariants_until("the verdict protected", STEP_TIMEOUT, |run| {
            let mut statuses = run.latest_node_statuses();
            statuses.retain(NodeStatus::is_ha_status_protected);
            status::sole_active_status(&statuses)
                .filter(|_| statuses.len() == 2)
                .map(|it| it.side)
        })
    }

    /// Waits until the client of every service that must work has succeeded again.
    pub(super) fn await_working_services(&mut self) -> Result<()> {
        self.await_services_working_since(wait::monotonic_now())
    }

    pub(super) fn check_invariants_for(&mut self, span: Duration) -> Result<()> {
        let start = wait::monotonic_now();
        self.check_invariants_until("time to pass", Duration::MAX, |_| {
            (elapsed_since(start) >= span).then_some(())
        })
    }

    pub(super) fn check_invariants_until<T>(
        &mut self,
        what: &str,
        limit: Duration,
        mut found: impl FnMut(&Self) -> Option<T>,
    ) -> Result<T> {
        let start = wait::monotonic_now();
        loop {
            self.check_invariants()?;
            if let Some(found) = found(self) {
                return Ok(found);
            }
            ensure!(
                elapsed_since(start) < limit,
                "still waiting after {limit:?} for {what}"
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until `check` succeeds. A timeout reports its last error.
    pub(super) fn await_success(
        &mut self,
        what: &str,
        mut check: impl FnMut(&Self) -> Result<()>,
    ) -> Result<()> {
        let mut last = Ok(());
        let outcome = self.check_invariants_until(what, STEP_TIMEOUT, |run| {
            last = check(run);
            last.is_ok().then_some(())
        });
        outcome.map_err(|error| match last {
            Ok(()) => error,
            Err(reason) => anyhow!("{error:#} ({what}: {reason:#})"),
        })
    }

    /// The reply of node `side` to `show VIEW`.
    pub(super) fn show(&self, side: Side, view: &str) -> Result<Value> {
        show_json(&self.cluster.node(side)?.api_socket(), view)
    }

    /// The status of each node that has answered since the last fault or repair.
    pub(super) fn latest_node_statuses(&self) -> Vec<NodeStatus> {
        self.status_pollers
            .iter()
            .filter_map(StatusPoller::latest)
            .filter(|it| it.requested_at > self.properties.last_fault_or_repair_at)
            .collect()
    }

    fn check_invariants(&mut self) -> Result<()> {
        self.cluster.refill_disks_and_check_processes()?;
        let statuses = self.latest_node_statuses();
        self.properties.check(
            self.cluster.availability_model(),
            &self.services.all,
            &statuses,
            &self.denied,
        )
    }

    fn await_services_working_since(&mut self, moment: Duration) -> Result<()> {
        self.check_invariants_until("all services to work at once", STEP_TIMEOUT, |run| {
            run.properties
                .required_services_work_since(&run.services.all, moment)
                .then_some(())
        })
    }

    fn reopen_connections(&mut self) -> Result<()> {
        if self
            .properties
            .reopen_interrupted_connections(&self.services.all)
        {
            log_event("RECONNECT the long connections that the faults may have ended");
            self.await_working_services()?;
            self.check_invariants_for(SESSION_SYNC_WAIT)?;
        }
        Ok(())
    }

    /// Kills the `active` node of a protected pair, and checks that no connection or service is lost (property 3 of the
    /// site test). Returns the fault, which is still in effect.
    pub(super) fn kill_active_and_expect_no_loss(
        &mut self,
        active: Side,
        how: NodeFault,
    ) -> Result<Fault> {
        log_event("KILL the active node, which says protected");
        let fault = Fault::Node(active, how);
        self.properties.expects_lossless_failover = true;
        self.inject(fault)?;
        // A new active node resets unknown connections only after 2 s.
        self.await_services_working_since(wait::monotonic_now() + 2 * SESSION_SYNC_WAIT)?;
        self.properties.expects_lossless_failover = false;
        Ok(fault)
    }

    /// Opens flows and commits a configuration that denies them: by a service and, if the layout has firewall rules, by
    /// a rule and an address set. Their later arrival fails the run.
    pub(super) fn commit_policy_denying_open_flows(&mut self) -> Result<()> {
        let number = u8::try_from(self.commit_count).context("too many commits")?;
        let [by_service, by_rule, by_set] =
            [210, 211, 212].map(|it| Ipv4Addr::new(198, 18, it, number));
        let service = format!("config authority service denied-{}", self.commit_count);
        let tenant = self.cluster.topology.first_lan()?.lan.name;
        let mut addresses = vec![by_service];
        let mut lines = vec![
            format!("{service} address {by_service}/32"),
            format!("{service} access-policy {tenant} permission deny"),
        ];
        if self.cluster.topology.layout.has_firewall_rules() {
            addresses.extend([by_rule, by_set]);
            lines.extend([
                format!("config authority firewall rule 20 destination {by_rule}"),
                format!("config authority address-set blocked-v4 address {by_set}"),
            ]);
        }
        let mut flows = Vec::new();
        for address in addresses {
            let flow = self
                .denied
                .open_allowed_flow(&self.cluster.topology, address)?;
            self.check_invariants_until("a flow that is still allowed", MAX_OUTAGE, |_| {
                flow.has_new_datagram().then_some(())
            })?;
            flows.push(flow);
        }
        // Once the reply says that both nodes have applied the commit, no further packet may pass.
        if self
            .commit_and_read_reply(&lines)?
            .matches("has applied it")
            .count()
            < 2
        {
            self.check_invariants_for(SLOW_APPLY_WAIT)?;
        }
        for flow in flows {
            self.denied.expect_flow_denied(flow);
        }
        Ok(())
    }

    /// Commits the configuration `lines` and waits for success. Successive calls alternate between the two nodes.
    pub(super) fn commit(&mut self, lines: &[String]) -> Result<()> {
        self.commit_and_read_reply(lines).map(drop)
    }

    fn commit_and_read_reply(&mut self, lines: &[String]) -> Result<String> {
        let side = if self.commit_count.is_multiple_of(2) {
            Side::A
        } else {
            Side::B
        };
        let mut process = self.start_commit(side, lines)?;
        let status = self.check_invariants_until("the commit", STEP_TIMEOUT, |_| {
            process.try_wait().transpose()
        })??;
        ensure!(
            status.success(),
            "a protected pair refused a commit: {}",
            process.log_tail(10)
        );
        Ok(process.log_tail(200))
    }

    /// Commits the lines of `text`, which are below `config authority`.
    pub(super) fn commit_settings(&mut self, text: &str) -> Result<()> {
        let lines = text.lines().filter(|it| !it.starts_with('#'));
        let lines: Vec<_> = lines.map(|it| format!("config authority {it}")).collect();
        self.commit(&lines)
    }

    /// The DHCP domain name that only the latest commit has.
    pub(super) fn committed_domain(&self) -> String {
        format!("commit{}.test", self.commit_count)
    }

    /// Starts a commit of `lines` and of a new DHCP domain name, which changes dnsmasq's hosts file.
    fn start_commit(&mut self, side: Side, lines: &[String]) -> Result<Process> {
        self.commit_count += 1;
        log_event(format!(
            "COMMIT {} on node {}",
            self.commit_count,
            side.name()
        ));
        let lan = self.cluster.topology.first_lan()?.lan;
        let domain = format!(
            "config authority router pair node a device-interface {} network-interface {} address {} \
             host-service dhcp-server domain-name {}",
            self.cluster.topology.layout.lan_interface(),
            lan.name,
            lan.address(1),
            self.committed_domain()
        );
        let mut words = vec!["shell", &domain];
        words.extend(lines.iter().map(String::as_str).chain(["commit"]));
        self.cluster.spawn_cli(side, &words)
    }
}
