//! The steps of a run. Every step checks the properties while it waits.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::wait;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::Side;

use super::denied::Denied;
use super::faults::{Fault, NodeFault};
use super::layout::Site;
use super::properties::{LIMIT, Properties};
use super::rig::Rig;
use super::schedule::{ACTIVE, Round};
use super::services::Services;
use super::status::{self, Status, Watch};
use super::timeline::{note, since};

const TICK: Duration = Duration::from_millis(200);
/// How long the faults of a round last: enough for a violation of [`LIMIT`] to show.
const HOLD: Duration = LIMIT.saturating_add(Duration::from_secs(2));
/// Limits the waits that no property limits, such as for `protected` after a repair.
const TIMEOUT: Duration = Duration::from_secs(90);
/// Covers asynchronous work: the replication of a new session, and the revalidation of sessions after a commit.
const SETTLE: Duration = Duration::from_secs(1);

pub(super) struct Run<'a> {
    pub(super) rig: &'a mut Rig,
    pub(super) services: Services,
    watches: Vec<Watch>,
    denied: Denied,
    properties: Properties,
    commits: u8,
}

impl<'a> Run<'a> {
    /// Builds `site`, and runs `script` once the pair is protected and every service works.
    pub(super) fn perform(
        sandbox: &Sandbox,
        site: Site,
        script: impl FnOnce(&mut Run<'_>) -> Result<()>,
    ) -> Result<()> {
        note(format!("{site:?}"));
        let mut rig = Rig::start(site, sandbox.directory())?;
        let outcome = Run::start(&mut rig).and_then(|mut run| script(&mut run));
        if let Err(error) = &outcome {
            note(format!("FAILED with {:?}: {error:#}", rig.faults));
            rig.report()?;
        }
        outcome
    }

    fn start(rig: &'a mut Rig) -> Result<Self> {
        let mut watches = Vec::new();
        for side in Side::BOTH {
            watches.push(Watch::start(side, rig.node(side)?.socket()));
        }
        wait::until_true("an active node", || {
            Ok(watches
                .iter()
                .filter_map(Watch::latest)
                .any(|it| it.is_active()))
        })?;
        let services = Services::start(&rig.topology)?;
        let mut run = Self {
            rig,
            services,
            watches,
            denied: Denied::default(),
            properties: Properties::default(),
            commits: 0,
        };
        run.await_services()?;
        run.denied.start(&run.rig.topology)?;
        run.hold(SETTLE)?;
        run.await_protected()?;
        if run.rig.topology.layout.has_rules() {
            run.denied.start_against_list(&run.rig.topology)?;
        }
        Ok(run)
    }

    pub(super) fn round(&mut self, round: &Round) -> Result<()> {
        self.commit_denial()?;
        let is_mirrored = self.await_protected()? != ACTIVE;
        let mut faults: Vec<_> = round
            .faults
            .iter()
            .map(|it| if is_mirrored { it.mirrored() } else { *it })
            .collect();
        let (last, earlier) = faults.split_last().context("a round needs a fault")?;
        for fault in earlier {
            self.inject(*fault)?;
            self.hold(round.gap)?;
        }
        let side = round
            .racing_commit
            .map(|it| if is_mirrored { it.other() } else { it });
        let commit = side.map(|it| self.start_commit(it, &[])).transpose()?;
        self.inject(*last)?;
        self.hold(HOLD)?;
        if let Some(process) = commit {
            note(format!("the racing commit said: {}", process.log_tail(1)));
        }
        self.await_services_since(self.properties.changed + LIMIT / 2)?;
        if status::active(&self.statuses()).is_some_and(Status::is_protected) {
            self.reconnect()?;
            if let Some(active) = status::active(&self.statuses()).filter(|it| it.is_protected()) {
                faults.push(self.kill_protected(active.side, NodeFault::PowerCut)?);
            }
        }
        if round.repairs_in_reverse {
            faults.reverse();
        }
        faults.into_iter().try_for_each(|it| self.repair(it))?;
        let active = self.recover()?;
        if let Some(how) = round.kill {
            let fault = self.kill_protected(active, how)?;
            self.repair(fault)?;
            self.recover()?;
        }
        Ok(())
    }

    pub(super) fn inject(&mut self, fault: Fault) -> Result<()> {
        self.rig.inject(fault)?;
        self.properties.note_change(fault);
        self.check()
    }

    /// Repairs `fault`, and waits for the services that are then due.
    pub(super) fn repair(&mut self, fault: Fault) -> Result<()> {
        self.rig.repair(fault)?;
        self.properties.note_change(fault);
        self.await_services()
    }

    /// Waits until the pair is protected and has all its long connections. Returns the active node.
    pub(super) fn recover(&mut self) -> Result<Side> {
        self.await_protected()?;
        self.reconnect()?;
        self.await_protected()
    }

    /// Waits until both nodes say `protected`, and returns the active one.
    pub(super) fn await_protected(&mut self) -> Result<Side> {
        self.until("the verdict protected", TIMEOUT, |run| {
            let mut statuses = run.statuses();
            statuses.retain(Status::is_protected);
            status::active(&statuses)
                .filter(|_| statuses.len() == 2)
                .map(|it| it.side)
        })
    }

    /// Waits until the client of every service that is due has succeeded again.
    pub(super) fn await_services(&mut self) -> Result<()> {
        self.await_services_since(wait::now())
    }

    pub(super) fn hold(&mut self, span: Duration) -> Result<()> {
        let start = wait::now();
        self.until("time to pass", Duration::MAX, |_| {
            (since(start) >= span).then_some(())
        })
    }

    pub(super) fn until<T>(
        &mut self,
        what: &str,
        limit: Duration,
        mut found: impl FnMut(&Self) -> Option<T>,
    ) -> Result<T> {
        let start = wait::now();
        loop {
            self.check()?;
            if let Some(found) = found(self) {
                return Ok(found);
            }
            ensure!(
                since(start) < limit,
                "still waiting after {limit:?} for {what}"
            );
            std::thread::sleep(TICK);
        }
    }

    /// The status of each node that has answered since the last fault or repair.
    pub(super) fn statuses(&self) -> Vec<Status> {
        self.watches
            .iter()
            .filter_map(Watch::latest)
            .filter(|it| it.asked > self.properties.changed)
            .collect()
    }

    fn check(&mut self) -> Result<()> {
        self.rig.poll()?;
        let statuses = self.statuses();
        self.properties.check(
            self.rig.model(),
            &self.services.all,
            &statuses,
            &self.denied,
        )
    }

    fn await_services_since(&mut self, moment: Duration) -> Result<()> {
        self.until("all services to work at once", TIMEOUT, |run| {
            run.properties
                .work_since(&run.services.all, moment)
                .then_some(())
        })
    }

    fn reconnect(&mut self) -> Result<()> {
        if self.properties.reconnect(&self.services.all) {
            note("RECONNECT the long connections that the faults may have ended");
            self.await_services()?;
            self.hold(SETTLE)?;
        }
        Ok(())
    }

    /// Tests property 3. Returns the fault, which is still in effect.
    fn kill_protected(&mut self, active: Side, how: NodeFault) -> Result<Fault> {
        note("KILL the active node, which says protected");
        let fault = Fault::Node(active, how);
        self.properties.was_protected = true;
        self.inject(fault)?;
        // A new active node resets unknown connections only after 2 s.
        self.await_services_since(wait::now() + 2 * SETTLE)?;
        self.properties.was_protected = false;
        Ok(fault)
    }

    /// Commits the denial of running flows by a service, and by a changed rule and set if the layout has them.
    /// Property 4 covers those flows from then on.
    pub(super) fn commit_denial(&mut self) -> Result<()> {
        let [by_service, by_rule, by_set] =
            [210, 211, 212].map(|it| Ipv4Addr::new(198, 18, it, self.commits));
        let service = format!("config authority service denied-{}", self.commits);
        let tenant = self.rig.topology.first_lan()?.lan.name;
        let mut addresses = vec![by_service];
        let mut lines = vec![
            format!("{service} address {by_service}/32"),
            format!("{service} access-policy {tenant} permission deny"),
        ];
        if self.rig.topology.layout.has_rules() {
            addresses.extend([by_rule, by_set]);
            lines.extend([
                format!("config authority firewall rule 20 destination {by_rule}"),
                format!("config authority address-set blocked-v4 address {by_set}"),
            ]);
        }
        let mut flows = Vec::new();
        for address in addresses {
            let flow = self.denied.open_flow(&self.rig.topology, address)?;
            self.until("a flow that is still allowed", LIMIT, |_| {
                flow.has_arrived().then_some(())
            })?;
            flows.push(flow);
        }
        let side = if self.commits.is_multiple_of(2) {
            Side::A
        } else {
            Side::B
        };
        let mut process = self.start_commit(side, &lines)?;
        let status = self.until("the commit", TIMEOUT, |_| process.try_wait().transpose())??;
        ensure!(
            status.success(),
            "a protected pair refused a commit: {}",
            process.log_tail(10)
        );
        self.hold(SETTLE)?;
        for flow in flows {
            self.denied.forbid(flow);
        }
        Ok(())
    }

    /// Starts a commit of `lines` and of a new DHCP domain name, which changes dnsmasq's hosts file.
    fn start_commit(&mut self, side: Side, lines: &[String]) -> Result<Process> {
        self.commits = self
            .commits
            .checked_add(1)
            .context("a run is limited to 255 commits")?;
        note(format!("COMMIT {} on node {}", self.commits, side.name()));
        let lan = self.rig.topology.first_lan()?.lan;
        let domain = format!(
            "config authority router pair node a device-interface {} network-interface {} address {} \
             host-service dhcp-server domain-name commit{}.test",
            self.rig.topology.layout.lan_interface(),
            lan.name,
            lan.address(1),
            self.commits
        );
        let mut words = vec!["shell", &domain];
        words.extend(lines.iter().map(String::as_str).chain(["commit"]));
        self.rig.spawn(side, &words)
    }
}
