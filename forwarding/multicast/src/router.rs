//! Combines the queriers, the proxy and the PIM routes of one node.
//!
//! Both nodes process the reports that they receive. The active node of an interface also queries, and its snapshots replace
//! the standby's memberships.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use types::{DropReason, Giid, Instant};
use wire::membership::{GroupRecord, Message, MessageBuilder, RecordKind};

use crate::channel::{Channel, is_routable_group};
use crate::pim::{PimState, RetainedPimState};
use crate::plan::{Family, Link, LinkPlan, Plan};
use crate::querier::{Membership, Querier};
use crate::reporter::MembershipReporter;
use crate::table::Table;

/// The maximum number of group memberships of one host. It is below the limit per link, which is below the total limit,
/// so that no host or interface can take all memberships.
const MAX_MEMBERSHIPS_PER_HOST: usize = 1024;
const MAX_MEMBERSHIPS_PER_LINK: usize = 1536;
const MAX_TOTAL_MEMBERSHIPS: usize = 4096;

/// An action that the caller of the multicast [`Router::poll`] must perform.
#[derive(Debug)]
pub enum Output {
    /// Send a frame on an interface.
    Send(Giid, Vec<u8>),
    /// Pass a frame to pimd, as if it had arrived on an interface.
    ToPimd(Giid, Vec<u8>),
    /// Install this multicast forwarding table, and send the other node a snapshot.
    InstallTable(Arc<Table>),
}

/// The memberships and PIM state that the active node replicates to its peer. A wire format of cluster version 16.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Snapshot {
    /// Each membership with its last reporter and remaining time.
    members: BTreeMap<Link, Vec<(Channel, IpAddr, Duration)>>,
    pim: Option<PimState>,
}

/// The multicast state of a node.
#[derive(Clone, Debug, Default)]
pub struct Router {
    plan: Arc<Plan>,
    queriers: BTreeMap<Link, Querier>,
    /// The settings and reporter of each upstream interface. A former one stays until it has left its groups.
    upstreams: BTreeMap<Link, (LinkPlan, MembershipReporter)>,
    /// The reporters that send the permitted memberships to pimd. pimd gets memberships only from them, so it sees no
    /// denied join and needs no reports from hosts after a restart.
    pimd_reporters: BTreeMap<Link, MembershipReporter>,
    active_links: BTreeSet<Link>,
    runs_pim: bool,
    pimd_pid: Option<u32>,
    pim: RetainedPimState,
    table: Arc<Table>,
    is_changed: bool,
}

impl Router {
    /// Applies a new multicast configuration. A membership whose last reporter is now denied ends, unless a permitted
    /// host reports.
    pub fn configure(&mut self, plan: Arc<Plan>, now: Instant) {
        self.active_links
            .retain(|link| plan.links.get(link) == self.plan.links.get(link));
        self.queriers
            .retain(|link, _| plan.links.get(link).is_some_and(|it| !it.is_proxy_upstream));
        for (link, settings) in &plan.links {
            if settings.is_proxy_upstream {
                let known = self.upstreams.remove(link);
                let reporter = known.map_or_default(|(_, it)| it);
                self.upstreams.insert(*link, (settings.clone(), reporter));
                continue;
            }
            for (channel, member) in &mut self.queriers.entry(*link).or_default().memberships {
                let access = plan.check_receiver(link.0, member.last_reporter, channel.group);
                if access.is_err() {
                    member.start_leave_queries(now);
                }
            }
        }
        if plan.pim.is_none() {
            self.pim = RetainedPimState::default();
        }
        (self.plan, self.is_changed) = (plan, true);
    }

    /// Sets the interfaces that this node is active on, and whether it is the one to run pimd.
    pub fn set_roles(&mut self, is_active: impl Fn(Giid) -> bool, runs_pim: bool, now: Instant) {
        for (link, settings) in &self.plan.links {
            if !is_active(link.0) {
                self.active_links.remove(link);
            } else if self.active_links.insert(*link) {
                let (querier, upstream) = (self.queriers.entry(*link), self.upstreams.entry(*link));
                querier.and_modify(|it| it.start(settings, now));
                upstream.and_modify(|(_, it)| it.schedule_refresh(now));
            }
        }
        if runs_pim && !self.runs_pim {
            self.mark_pim_stale(now);
        }
        self.runs_pim = runs_pim;
    }

    /// Handles an IGMP or MLD message from `host`. An error concerns one record of a report; the others still apply.
    pub fn receive(
        &mut self,
        interface: Giid,
        host: IpAddr,
        message: &Message,
        now: Instant,
    ) -> Result<(), DropReason> {
        let (plan, link) = (Arc::clone(&self.plan), (interface, Family::of(host)));
        let settings = plan.links.get(&link).ok_or(DropReason::Multicast)?;
        let is_on_link = settings.subnets.iter().any(|it| it.contains(&host));
        if !(settings.is_proxy_upstream || host.is_unspecified() || is_on_link) {
            return Err(DropReason::MartianSource);
        }
        let mut result = Ok(());
        match message {
            Message::Query(query) => {
                let (querier, upstream) = (self.queriers.entry(link), self.upstreams.entry(link));
                querier.and_modify(|it| it.on_query(settings, host, query, now));
                upstream
                    .and_modify(|(_, it)| it.on_query(query.group, query.interval.is_none(), now));
            }
            Message::Report(records) => {
                let members = self
                    .queriers
                    .get(&link)
                    .into_iter()
                    .flat_map(|it| it.memberships.values());
                let held = members.filter(|it| it.last_reporter == host).count();
                let mut host_room = MAX_MEMBERSHIPS_PER_HOST.saturating_sub(held);
                for record in records.iter().filter(|it| is_routable_group(it.group)) {
                    result = result.and(self.apply_record(link, host, record, &mut host_room, now));
                }
            }
        }
        result
    }

    fn apply_record(
        &mut self,
        link: Link,
        host: IpAddr,
        record: &GroupRecord,
        host_room: &mut usize,
        now: Instant,
    ) -> Result<(), DropReason> {
        let room = MAX_TOTAL_MEMBERSHIPS
            .saturating_sub(self.queriers.values().map(|it| it.memberships.len()).sum());
        let Some((querier, settings)) =
            self.queriers.get_mut(&link).zip(self.plan.links.get(&link))
        else {
            return Ok(());
        };
        self.plan.check_receiver(link.0, host, record.group)?;
        let is_any_source = matches!(record.kind, RecordKind::IsExclude | RecordKind::ToExclude);
        if is_any_source && self.plan.is_source_specific(record.group) {
            return Err(DropReason::Multicast);
        }
        let mut sources = record.sources.iter();
        if sources.any(|it| it.is_unspecified() || it.is_multicast()) {
            return Err(DropReason::Malformed);
        }
        let before = querier.memberships.len();
        let limit = MAX_MEMBERSHIPS_PER_LINK.min(before + room.min(*host_room));
        let result = querier.on_report_record(settings, host, record, limit, now);
        self.is_changed |= querier.memberships.len() != before;
        *host_room -= querier.memberships.len() - before;
        result
    }

    /// Updates the PIM routes from a poll of pimd: its process ID and state, or `None` if it did not reply.
    pub fn on_pimd_poll_result(&mut self, observed: Option<(u32, PimState)>, now: Instant) {
        if !self.runs_pim || self.plan.pim.is_none() {
            return;
        }
        let (process, state) = observed.unzip();
        if self.pimd_pid.is_some() && self.pimd_pid != process {
            self.mark_pim_stale(now);
        }
        let Some(state) = state else { return };
        if self.pimd_pid != process || state.neighbors != self.pim.from_running_pimd.neighbors {
            // New reporters repeat every join.
            self.pimd_reporters.clear();
            self.is_changed = true;
        }
        self.is_changed |= state != self.pim.from_running_pimd;
        self.pimd_pid = process;
        self.pim.update(state);
    }

    fn mark_pim_stale(&mut self, now: Instant) {
        self.pimd_pid = None;
        if let Some(plan) = &self.plan.pim {
            self.pim.mark_stale(plan.stale_route_hold_time, now);
        }
    }

    /// The memberships and PIM state for which this node is active, for replication to its peer.
    pub fn snapshot(&self, now: Instant) -> Snapshot {
        let mut members = BTreeMap::new();
        for (link, querier) in self.queriers.iter().filter(|it| self.is_active(*it.0)) {
            let all = querier.memberships.iter();
            let entries = all.map(|(channel, it)| {
                (*channel, it.last_reporter, it.expires.saturating_since(now))
            });
            members.insert(*link, entries.collect());
        }
        Snapshot {
            members,
            pim: (self.runs_pim && self.plan.pim.is_some())
                .then(|| self.pim.current_and_stale_merged()),
        }
    }

    /// Installs the peer's snapshot of memberships and PIM state, except for the parts for which this node is active.
    pub fn install_snapshot(&mut self, snapshot: Snapshot, now: Instant) {
        for (link, members) in snapshot.members {
            if let Some(querier) = self.queriers.get_mut(&link)
                && !self.active_links.contains(&link)
            {
                let channels = members.iter().map(|(channel, ..)| channel);
                self.is_changed |= !querier.memberships.keys().eq(channels);
                let restore = |(channel, host, left)| (channel, Membership::new(host, now + left));
                querier.memberships = members.into_iter().map(restore).collect();
            }
        }
        if let Some(from_running_pimd) = snapshot.pim
            && !self.runs_pim
            && self.plan.pim.is_some()
        {
            self.is_changed |= from_running_pimd != self.pim.current_and_stale_merged();
            self.pim = RetainedPimState {
                from_running_pimd,
                ..RetainedPimState::default()
            };
        }
    }

    /// When [`Router::poll`] next has work, if no input arrives after its last call.
    pub fn next_deadline(&self) -> Option<Instant> {
        let queriers = self.queriers.iter();
        let queriers = queriers.map(|(link, it)| it.next_deadline(self.is_active(*link)));
        let can_report = |link: &Link| {
            self.is_active(*link)
                && self
                    .plan
                    .links
                    .get(link)
                    .and_then(report_source_for_pimd)
                    .is_some()
        };
        let to_pimd = self.pimd_reporters.iter().filter(|it| can_report(it.0));
        let upstreams = self.upstreams.values().map(|(_, it)| it);
        let reporters = upstreams.chain(to_pimd.map(|(_, it)| it));
        let timers = queriers.chain(reporters.map(MembershipReporter::next_deadline));
        timers.flatten().chain(self.pim.stale_until).min()
    }

    /// Runs the multicast timers, rebuilds the table after changes, and returns the actions to perform. Each call
    /// returns a bounded number of frames; the rest stay due.
    pub fn poll(&mut self, now: Instant) -> Vec<Output> {
        let mut outputs = Vec::new();
        self.is_changed |= self.pim.drop_stale_if_due(now);
        for querier in self.queriers.values_mut() {
            self.is_changed |= querier.expire_members_and_querier(now);
        }
        if core::mem::take(&mut self.is_changed) {
            self.update_reported_memberships(now);
            let pim = self.pim.current_and_stale_merged();
            self.table = Arc::new(self.table.rebuilt_keeping_counters(
                &self.plan,
                &self.queriers,
                &pim,
            ));
            outputs.push(Output::InstallTable(Arc::clone(&self.table)));
        }
        let links = self.plan.links.iter();
        for (link, settings) in links.filter(|(link, _)| self.active_links.contains(*link)) {
            if let Some(querier) = self.queriers.get_mut(link) {
                let frames = querier.take_due_queries(settings, now);
                outputs.extend(frames.into_iter().map(|it| Output::Send(link.0, it)));
            }
            if let Some(reporter) = self.pimd_reporters.get_mut(link)
                && let Some(sender) = report_source_for_pimd(settings)
            {
                let frames = reporter.take_due_reports(sender, false, now);
                outputs.extend(frames.into_iter().map(|it| Output::ToPimd(link.0, it)));
            }
        }
        // The standby reports too, so that a snooping switch already delivers the streams to it at a takeover.
        self.upstreams.retain(|link, (settings, reporter)| {
            let sender = if self.active_links.contains(link) {
                settings.active_node_message_builder
            } else {
                settings.standby_node_message_builder
            };
            let frames = reporter.take_due_reports(sender, settings.uses_igmpv2_or_mldv1, now);
            outputs.extend(frames.into_iter().map(|it| Output::Send(link.0, it)));
            !reporter.has_nothing_to_report()
                || self.plan.proxy_upstream_interface(link.1) == Some(link.0)
        });
        outputs
    }

    fn update_reported_memberships(&mut self, now: Instant) {
        let plan = &self.plan;
        for (&(interface, family), (_, reporter)) in &mut self.upstreams {
            let is_current = plan.proxy_upstream_interface(family) == Some(interface);
            let queriers = self.queriers.iter();
            let queriers = queriers.filter(|(link, _)| is_current && link.1 == family);
            let wanted = queriers.flat_map(|(_, it)| it.memberships.keys().copied());
            reporter.update(&wanted.collect(), now);
        }
        let mut before = core::mem::take(&mut self.pimd_reporters);
        let queriers = self.queriers.iter();
        for (link, querier) in queriers.filter(|(link, _)| self.runs_pim && plan.uses_pim(link.1)) {
            // pimd accepts sources only in SSM ranges. The table filters by source in the others.
            let widened = |it: &Channel| {
                if plan.is_source_specific(it.group) {
                    *it
                } else {
                    Channel::any_source(it.group)
                }
            };
            let mut reporter = before.remove(link).unwrap_or_default();
            reporter.update(&querier.memberships.keys().map(widened).collect(), now);
            self.pimd_reporters.insert(*link, reporter);
        }
    }

    /// The running multicast configuration.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// The current multicast forwarding table.
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// The IGMP or MLD querier of each downstream interface.
    pub const fn queriers(&self) -> &BTreeMap<Link, Querier> {
        &self.queriers
    }

    /// Whether this node is active on `link`.
    pub fn is_active(&self, link: Link) -> bool {
        self.active_links.contains(&link)
    }

    /// The state of PIM on this node in one word, as `show pim` prints it.
    pub fn pim_status(&self) -> &'static str {
        let is_enabled = self.plan.pim.is_some();
        let process = self.pimd_pid;
        match (is_enabled, self.runs_pim, process, self.pim.stale_until) {
            (false, ..) => "disabled",
            (true, false, ..) => "standby",
            (true, true, None, _) => "down",
            (true, true, Some(_), Some(_)) => "converging",
            (true, true, Some(_), None) => "converged",
        }
    }

    /// The state of the running pimd, and the stale state retained from before its restart.
    pub const fn fresh_and_stale_pim_state(&self) -> (&PimState, &PimState) {
        (&self.pim.from_running_pimd, &self.pim.from_before_restart)
    }
}

/// Picks a source address for membership reports to pimd, which accepts them only from other on-link hosts.
fn report_source_for_pimd(settings: &LinkPlan) -> Option<MessageBuilder> {
    let is_own = |ip: &IpAddr| settings.subnets.iter().any(|it| it.addr() == *ip);
    let ip = settings.subnets.first()?.hosts().find(|it| !is_own(it))?;
    Some(MessageBuilder {
        ip,
        ..settings.active_node_message_builder
    })
}
