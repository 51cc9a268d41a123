//! Evaluates this node's alarm conditions, named as in the alarm catalog.

use std::time::Duration;

use alarms::{AlarmDefinition, AlarmKey, AlarmKind, AlarmScope, FaultCondition, ThresholdLevel};
use context::format::millis;
use ha::placement::ActiveRoleAction;
use ha::verdict::Check;
use proto::ops::ClusterMember;
use raft_state::ConfirmationState;

use crate::configuration::confirm::alarm_message;
use crate::status::NodeView;
use crate::status::host_limits::most_refused_host_by_resource;
use crate::status::interfaces::answer_interfaces;
use crate::status::members::answer_members;
use crate::status::tables::table_usage;

/// The memory usage, in percent, at which the memory alarm is raised and at which it is cleared.
const MEMORY_THRESHOLDS: (u8, u8) = (90, 80);
const CPU_THRESHOLDS: (u8, u8) = (85, 70);
const TABLE_USAGE_RAISE_CLEAR_PERCENT: (u8, u8) = (90, 80);

/// An alarm is raised when a certificate expires within this time. Automatic renewal normally happens months earlier.
const CERT_EXPIRY_WARNING: Duration = Duration::from_hours(14 * 24);

/// How long the alarm for a brief dual-active incident stays raised, so that operators can notice it.
const DUAL_ACTIVE_ALARM_DURATION: Duration = Duration::from_mins(10);

pub(super) fn current_alarm_conditions(ctx: &NodeView) -> Vec<FaultCondition> {
    let mut found = ConditionList {
        ctx,
        conditions: Vec::new(),
    };
    found.check_verdict();
    found.check_roles();
    found.check_load();
    found.check_table_usage();
    found.check_per_host_quotas();
    found.check_members();
    found.check_interfaces();
    found.check_services();

    found.check_api_sessions();
    if ctx.monitoring.store_stats.get().is_dropping_values {
        let message = "metric samples are being dropped".to_owned();
        found.add(AlarmKind::MetricsDropped, "", message);
    }
    let committed = ctx.cluster.control.state();
    if let Some(ConfirmationState::Pending { until_unix_ms }) = committed.confirmation_state() {
        let revision = committed.revision().0.to_string();
        let until = cli::format_date(until_unix_ms);
        let message = alarm_message(&ctx.running_config.get(), &revision, &until);
        found.add(AlarmKind::UnconfirmedCommit, &revision, message);
    }
    found.conditions
}

/// Finds version mismatches and expiring certificates among `members` at `unix_ms`, as (alarm kind, subject, message).
fn member_alarm_conditions(
    members: &[ClusterMember],
    unix_ms: u64,
) -> Vec<(AlarmKind, &str, String)> {
    let mut found = Vec::new();
    let nodes = members.iter().filter(|it| it.kind == "node");
    let nodes = nodes.filter(|it| it.standing == "member");
    let versions =
        nodes.filter_map(|it| Some((&it.name, it.software.as_ref().filter(|it| !it.is_empty())?)));
    if let [(one, its), (other, theirs)] = versions.collect::<Vec<_>>()[..]
        && its != theirs
    {
        let message = format!("node {one} runs version {its}, node {other} {theirs}");
        found.push((AlarmKind::Version, "", message));
    }
    for member in members {
        let expiry = member.valid_until_unix_ms;
        if let Some(until) = expiry.filter(|it| *it < unix_ms + millis(CERT_EXPIRY_WARNING)) {
            let (name, until) = (&member.name, cli::format_date(until));
            let message = format!("the certificate of {name} is valid until {until}");
            found.push((AlarmKind::Certificate, name, message));
        }
    }
    found
}

struct ConditionList<'a> {
    ctx: &'a NodeView,
    conditions: Vec<FaultCondition>,
}

impl ConditionList<'_> {
    fn add(&mut self, kind: AlarmKind, subject: &str, message: String) -> &mut FaultCondition {
        self.add_named(kind.as_str(), subject, message)
    }

    /// Adds a condition whose kind is text, because it comes from a report that the nodes exchange.
    fn add_named(&mut self, kind: &str, subject: &str, message: String) -> &mut FaultCondition {
        let is_of_node = AlarmDefinition::for_kind(kind).scope == AlarmScope::Node;
        let key = AlarmKey {
            kind: kind.to_owned(),
            node: is_of_node.then(|| self.ctx.identity.node.clone()),
            subject: subject.to_owned(),
        };
        self.conditions.push_mut(FaultCondition {
            key,
            message,
            next_step: None,
            threshold_level: ThresholdLevel::High,
        })
    }

    fn check_api_sessions(&mut self) {
        let ctx = self.ctx;
        let alone = ctx.web.websocket_stats().unreplicated_sessions;
        let valid = ctx.valid_config();
        let router = valid.router(&ctx.identity.router);
        let is_wanted = router.is_some_and(|it| {
            it.api.websocket_replication != config::valid::WebSocketReplication::Off
        });
        if alone > 0 && is_wanted && ctx.identity.peer().is_some() {
            let message = "recoverable WebSocket sessions are on this node only".to_owned();
            self.add(AlarmKind::ApiSessionsUnreplicated, "", message);
        }
    }

    /// Adds a condition for each failed check of the HA verdict. Both nodes evaluate the whole pair, so the alarm key
    /// names no node.
    fn check_verdict(&mut self) {
        let mut failed = self.ctx.health.get().verdict_report.failed.clone();
        failed.retain(|it| it.alarm.is_none());
        // No node is active while a starting node listens for other routers.
        let (now, roles) = (self.ctx.clock.now(), &self.ctx.roles);
        if !roles.is_active() && roles.statuses().iter().any(|it| now < it.ready_at) {
            failed.retain(|it| it.check != Check::Roles);
        }
        // A missing peer is not an alarm on a single-node router.
        let is_alone = self.ctx.identity.peer().is_none();
        failed
            .retain(|it| it.check != Check::Maintenance && !(is_alone && it.check == Check::Peer));
        for failed in failed {
            let kind = failed.check.as_str();
            match self.conditions.iter_mut().find(|it| it.key.kind == kind) {
                Some(first) => first.message.extend(["; ", &failed.found]),
                None => {
                    self.add_named(kind, "", failed.found).next_step = Some(failed.next_step);
                }
            }
        }
    }

    fn check_roles(&mut self) {
        let ctx = self.ctx;
        for (status, placement) in ctx.roles.statuses().iter().zip(&ctx.role_placements) {
            let (group, node) = (status.group.as_str(), &ctx.identity.node);
            if let Some(report) = status.last_dual_active
                && ctx.clock.now() - report.ended_at < DUAL_ACTIVE_ALARM_DURATION
            {
                let at = cli::format_date(ctx.unix_ms(report.ended_at));
                let message = format!("{report}; node {node} released {group} {at}");
                // Each incident has its own alarm, so that one alarm ID never has different messages on the two nodes.
                let time = format!("{group} on {node} at {}", report.ended_at);
                self.add(AlarmKind::DualActive, &time, message);
            }
            // Skip this if the peer is down, which has its own alarm.
            let is_there = status.peer.is_some() || ctx.identity.peer().is_none();
            let routers = status.neighbors.iter().filter(|it| it.is_other_router);
            for other in routers.filter(|_| is_there) {
                if other.bfd.is_none_or(|it| it.state != types::bfd::State::Up) {
                    let message =
                        format!("BFD with {} on {} is not up", other.address, other.device);
                    self.add(AlarmKind::OtherRouterBfd, &other.device, message);
                }
            }
            let outlook = placement.get().next_action;
            if matches!(outlook, ActiveRoleAction::RateLimited(_)) {
                let message = format!("{group} has moved too often, and stays on node {node}");
                self.add(AlarmKind::RoleHeld, group, message);
            }
            if matches!(
                outlook,
                ActiveRoleAction::AwaitReadiness
                    | ActiveRoleAction::AwaitHoldTime(_)
                    | ActiveRoleAction::AwaitOperator
                    | ActiveRoleAction::AwaitWindow
            ) {
                let message = format!("{group} is on node {node}: {outlook}");
                self.add(AlarmKind::RevertPending, group, message);
            }
        }
    }

    fn check_load(&mut self) {
        let stats = self.ctx.thread_stats.get();
        let queues = stats.threads.values().filter_map(|it| it.queue_stats);
        let waiting = queues.map(|it| it.mean_delay_us).fold(0.0, f64::max);
        let (load, host) = (stats.load, stats.host);
        if load.average_load_alarm.raised_duration().is_some() {
            let message = format!(
                "session processing threshold exceeded: {:.0} % on average, busiest {:.0} %, queue delay {waiting:.0} us",
                load.average_percent, load.busiest
            );
            self.add(AlarmKind::SessionProcessing, "", message);
        }
        if load.busiest_thread_alarm.raised_duration().is_some() {
            let message = format!("one session processor is {:.0} % busy", load.busiest);
            self.add(AlarmKind::SessionProcessingThread, "", message);
        }
        for (kind, what, percent, (trigger, clear)) in [
            (
                AlarmKind::Memory,
                "memory",
                host.memory_percent,
                MEMORY_THRESHOLDS,
            ),
            (
                AlarmKind::HostCpu,
                "cores",
                host.cpu_percent,
                CPU_THRESHOLDS,
            ),
        ] {
            let Some(percent) = percent else { continue };
            let reading = ThresholdLevel::from_percent(percent, trigger, clear);
            if reading != ThresholdLevel::Low {
                let message = format!("{percent:.0} % of the machine's {what} in use");
                self.add(kind, "", message).threshold_level = reading;
            }
        }
    }

    /// Adds a condition for each nearly full table. The tables are equal on both nodes, so the alarm is router-wide.
    fn check_table_usage(&mut self) {
        for table in table_usage(self.ctx) {
            let percent = table.used_percent();
            let reading = ThresholdLevel::from_percent(
                percent,
                TABLE_USAGE_RAISE_CLEAR_PERCENT.0,
                TABLE_USAGE_RAISE_CLEAR_PERCENT.1,
            );
            if reading != ThresholdLevel::Low {
                let (name, used, limit) = (&table.name, table.used, table.limit);
                let message = format!("table {name} is {percent:.0} % full: {used} of {limit}");
                self.add(AlarmKind::TableFull, name, message)
                    .threshold_level = reading;
            }
        }
    }

    fn check_per_host_quotas(&mut self) {
        for (resource, host) in most_refused_host_by_resource(self.ctx) {
            let resource = resource.as_str();
            let message = format!("host {host} has reached its limit of {resource}");
            self.add(
                AlarmKind::HostLimit,
                &format!("{resource} of {host}"),
                message,
            );
        }
    }

    fn check_members(&mut self) {
        let members = answer_members(self.ctx).members;
        for (kind, subject, message) in
            member_alarm_conditions(&members, self.ctx.clock.unix_millis())
        {
            self.add(kind, subject, message);
        }
    }

    fn check_services(&mut self) {
        for fault in &self.ctx.service_fault_report.get().faults {
            self.add_named(&fault.kind, &fault.subject, fault.message.clone());
        }
        for alarm in self.ctx.features.iter().flat_map(context::Feature::alarms) {
            self.add(alarm.kind, &alarm.subject, alarm.message);
        }
    }

    fn check_interfaces(&mut self) {
        let interfaces = answer_interfaces(self.ctx).interfaces.into_iter();
        // A tunnel has its own alarms, and gets its device only after the commit.
        for it in interfaces.filter(|it| {
            !it.device
                .starts_with(config::valid::Tunnel::INNER_DEVICE_PREFIX)
        }) {
            if it.admin != "up" {
                let message = format!("interface {} is administratively down", it.name);
                self.add(AlarmKind::InterfaceDisabled, &it.name, message);
            } else if it.oper != "up" {
                let message = format!("interface {} is operationally down", it.name);
                self.add(AlarmKind::InterfaceDown, &it.name, message);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_version_mismatch_and_expiring_member_certificate_raise_alarms() {
        const MILLIS_PER_DAY: u64 = 86_400_000;
        let member = |name: &str, kind: &str, software: &str, days: u64| ClusterMember {
            name: name.to_owned(),
            kind: kind.to_owned(),
            standing: "member".to_owned(),
            software: Some(software.to_owned()),
            valid_until_unix_ms: Some(days * MILLIS_PER_DAY),
            ..ClusterMember::default()
        };
        let found = |b: &str, days| {
            let members = [
                member("a", "node", "1", 99),
                member("b", "node", b, 99),
                member("w", "witness", "0", days),
            ];
            let found = member_alarm_conditions(&members, MILLIS_PER_DAY).into_iter();
            found
                .map(|(kind, subject, _)| format!("{} {subject}", kind.as_str()))
                .collect::<Vec<_>>()
        };
        assert!(found("1", 16).is_empty());
        assert_eq!(found("2", 14), ["version ", "certificate w"]);
    }
}
