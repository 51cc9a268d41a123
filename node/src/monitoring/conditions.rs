//! Evaluates this node's alarm conditions, named as in the alarm catalog.

use std::time::Duration;

use alarms::{AlarmKey, Condition, Reading};
use ha::placement::NextAction;
use ha::verdict::Check;
use proto::ops::{BgpNeighbor, ClusterMember};
use raft_state::ConfirmationState;

use crate::process::format::millis;
use crate::status::NodeView;
use crate::status::interfaces::answer_interfaces;
use crate::status::members::answer_members;
use crate::status::routing::answer_routing;
use crate::status::tables::table_usage;

/// Usage thresholds in percent at which an alarm is (raised, cleared).
const MEMORY_THRESHOLDS: (u8, u8) = (90, 80);
const CPU_THRESHOLDS: (u8, u8) = (85, 70);
const TABLE_THRESHOLDS: (u8, u8) = (90, 80);

/// An alarm is raised when a certificate expires within this time. Automatic renewal normally happens months earlier.
const EXPIRY_WARNING: Duration = Duration::from_hours(14 * 24);

/// How long the alarm for a brief dual-active incident stays raised, so that operators can notice it.
const DUAL_ACTIVE_ALARM_HOLD: Duration = Duration::from_mins(10);

pub(super) fn current_conditions(ctx: &NodeView) -> Vec<Condition> {
    let mut found = ConditionList {
        ctx,
        all: Vec::new(),
    };
    found.check_verdict();
    found.check_roles();
    found.check_load();
    found.check_tables();
    found.check_members();
    found.check_interfaces();
    found.check_services();
    found.check_routing();
    found.check_api_sessions();
    if ctx.records.store_stats.get().is_dropping {
        found.add_node_condition(
            "metrics-dropped",
            "",
            "metric samples are being dropped".to_owned(),
        );
    }
    let committed = ctx.cluster.control.state();
    if let Some(ConfirmationState::Pending { until_unix_ms }) = committed.confirmation_state() {
        let (revision, until) = (
            committed.revision().0.to_string(),
            cli::date_line(until_unix_ms),
        );
        found.add_router_condition(
            "unconfirmed-commit",
            &revision,
            crate::configuration::confirm::alarm_message(&ctx.running.get(), &revision, &until),
        );
    }
    found.all
}

pub(super) fn is_established(neighbor: &BgpNeighbor) -> bool {
    neighbor.state.eq_ignore_ascii_case("established")
}

/// Finds version mismatches and expiring certificates among `members` at `unix_ms`, as (alarm kind, subject, message).
fn member_conditions(members: &[ClusterMember], unix_ms: u64) -> Vec<(&'static str, &str, String)> {
    let mut found = Vec::new();
    let nodes = members
        .iter()
        .filter(|it| it.kind == "node" && it.standing == "member");
    let versions =
        nodes.filter_map(|it| Some((&it.name, it.software.as_ref().filter(|it| !it.is_empty())?)));
    if let [(one, its), (other, theirs)] = versions.collect::<Vec<_>>()[..]
        && its != theirs
    {
        found.push((
            "version",
            "",
            format!("node {one} runs version {its}, node {other} {theirs}"),
        ));
    }
    for member in members {
        if let Some(until) = member
            .valid_until_unix_ms
            .filter(|it| *it < unix_ms + millis(EXPIRY_WARNING))
        {
            let message = format!(
                "the certificate of {} is valid until {}",
                member.name,
                cli::date_line(until)
            );
            found.push(("certificate", &member.name, message));
        }
    }
    found
}

struct ConditionList<'a> {
    ctx: &'a NodeView,
    all: Vec<Condition>,
}

impl ConditionList<'_> {
    fn add_router_condition(
        &mut self,
        kind: &str,
        subject: &str,
        message: String,
    ) -> &mut Condition {
        let key = AlarmKey {
            kind: kind.to_owned(),
            node: None,
            subject: subject.to_owned(),
        };
        self.all.push_mut(Condition {
            key,
            message,
            next_step: None,
            reading: Reading::High,
        })
    }

    fn check_api_sessions(&mut self) {
        let ctx = self.ctx;
        let alone = ctx.web.hub_stats().unreplicated;
        let valid = ctx.valid();
        let is_wanted = valid
            .router(&ctx.site.router)
            .is_some_and(|it| it.api.replication != config::valid::Replication::Off);
        if alone > 0 && is_wanted && ctx.site.peer().is_some() {
            self.add_node_condition(
                "api-sessions-unreplicated",
                "",
                "recoverable WebSocket sessions are on this node only".to_owned(),
            );
        }
    }

    fn add_node_condition(&mut self, kind: &str, subject: &str, message: String) -> &mut Condition {
        let node = self.ctx.site.node.clone();
        let condition = self.add_router_condition(kind, subject, message);
        condition.key.node = Some(node);
        condition
    }

    /// Adds a condition for each failed check of the HA verdict. Both nodes evaluate the whole pair, so the alarm key
    /// names no node.
    fn check_verdict(&mut self) {
        let mut failed = self.ctx.verdict.get().judgement.failed.clone();
        failed.retain(|it| it.alarm.is_none());
        // No node is active while a starting node listens for other routers.
        let now = self.ctx.clock.now();
        if !self.ctx.roles.is_active()
            && self.ctx.roles.statuses().iter().any(|it| now < it.ready_at)
        {
            failed.retain(|it| it.check != Check::Roles);
        }
        // A missing peer is not an alarm on a single-node router.
        let is_alone = self.ctx.site.peer().is_none();
        for failed in failed
            .into_iter()
            .filter(|it| it.check != Check::Maintenance && !(is_alone && it.check == Check::Peer))
        {
            let kind = failed.check.as_str();
            match self.all.iter_mut().find(|it| it.key.kind == kind) {
                Some(first) => first.message.extend(["; ", &failed.found]),
                None => {
                    self.add_router_condition(kind, "", failed.found).next_step =
                        Some(failed.next_step);
                }
            }
        }
    }

    fn check_roles(&mut self) {
        let ctx = self.ctx;
        for (status, placement) in ctx.roles.statuses().iter().zip(&ctx.placements) {
            let (group, node) = (status.group.as_str(), &ctx.site.node);
            let report = status.last_dual_active;
            if let Some(report) =
                report.filter(|it| ctx.clock.now() - it.ended_at < DUAL_ACTIVE_ALARM_HOLD)
            {
                let at = cli::date_line(ctx.clock.unix_nanos(report.ended_at) / 1_000_000);
                let message = format!("{report}; node {node} released {group} {at}");
                // Each incident has its own alarm, so that one alarm ID never has different messages on the two nodes.
                let time = format!("{group} on {node} at {}", report.ended_at);
                self.add_router_condition("dual-active", &time, message);
            }
            // Skip this if the peer is down, which has its own alarm.
            let is_there = status.peer.is_some() || ctx.site.peer().is_none();
            for other in status
                .neighbors
                .iter()
                .filter(|it| it.is_other_router && is_there)
            {
                if other
                    .bfd
                    .is_none_or(|bfd| bfd.state != types::bfd::State::Up)
                {
                    let message =
                        format!("BFD with {} on {} is not up", other.address, other.device);
                    self.add_node_condition("other-router-bfd", &other.device, message);
                }
            }
            let outlook = placement.get().next_action;
            if matches!(outlook, NextAction::RateLimited(_)) {
                let message = format!("{group} has moved too often, and stays on node {node}");
                self.add_router_condition("role-held", group, message);
            }
            if matches!(
                outlook,
                NextAction::AwaitReadiness
                    | NextAction::AwaitHoldTime(_)
                    | NextAction::AwaitOperator
                    | NextAction::AwaitWindow
            ) {
                self.add_router_condition(
                    "revert-pending",
                    group,
                    format!("{group} is on node {node}: {outlook}"),
                );
            }
        }
    }

    fn check_load(&mut self) {
        let (load, host, waiting) = {
            let stats = self.ctx.thread_stats.get();
            let delays = stats
                .threads
                .values()
                .filter_map(|it| Some(it.tasks?.delay_us));
            (stats.load, stats.host, delays.fold(0.0, f64::max))
        };
        if load.average_alarm.raised_for().is_some() {
            let message = format!(
                "session processing threshold exceeded: {:.0} % on average, busiest {:.0} %, queue delay {waiting:.0} us",
                load.average, load.busiest
            );
            self.add_node_condition("session-processing", "", message);
        }
        if load.busiest_alarm.raised_for().is_some() {
            self.add_node_condition(
                "session-processing-thread",
                "",
                format!("one session processor is {:.0} % busy", load.busiest),
            );
        }
        for (kind, what, percent, (trigger, clear)) in [
            ("memory", "memory", host.memory, MEMORY_THRESHOLDS),
            ("host-cpu", "cores", host.cpu, CPU_THRESHOLDS),
        ] {
            let read = percent.map(|percent| (percent, Reading::of(percent, trigger, clear)));
            if let Some((percent, reading)) = read.filter(|(_, reading)| *reading != Reading::Low) {
                self.add_node_condition(
                    kind,
                    "",
                    format!("{percent:.0} % of the machine's {what} in use"),
                )
                .reading = reading;
            }
        }
    }

    /// Adds a condition for each nearly full table. The tables are equal on both nodes, so the alarm is router-wide.
    fn check_tables(&mut self) {
        for table in table_usage(self.ctx) {
            let reading = Reading::of(table.percent(), TABLE_THRESHOLDS.0, TABLE_THRESHOLDS.1);
            if reading != Reading::Low {
                let (name, used, limit) = (&table.name, table.used, table.limit);
                let message = format!(
                    "table {name} is {:.0} % full: {used} of {limit}",
                    table.percent()
                );
                self.add_router_condition("table-full", name, message)
                    .reading = reading;
            }
        }
    }

    fn check_members(&mut self) {
        let members = answer_members(self.ctx).members;
        for (kind, subject, message) in member_conditions(&members, self.ctx.clock.unix_millis()) {
            self.add_router_condition(kind, subject, message);
        }
    }

    fn check_services(&mut self) {
        let report = self.ctx.services.get();
        for fault in &report.faults {
            let is_of_router = super::services::OF_ROUTER.contains(&fault.kind.as_str());
            let add = if is_of_router {
                Self::add_router_condition
            } else {
                Self::add_node_condition
            };
            add(self, &fault.kind, &fault.subject, fault.message.clone());
        }
    }

    fn check_interfaces(&mut self) {
        for it in answer_interfaces(self.ctx).interfaces {
            if it.admin != "up" {
                self.add_node_condition(
                    "interface-disabled",
                    &it.name,
                    format!("interface {} is administratively down", it.name),
                );
            } else if it.oper != "up" {
                self.add_node_condition(
                    "interface-down",
                    &it.name,
                    format!("interface {} is operationally down", it.name),
                );
            }
        }
    }

    fn check_routing(&mut self) {
        let routing = answer_routing(self.ctx);
        for it in routing
            .bgp_neighbors
            .iter()
            .filter(|it| !is_established(it))
        {
            self.add_router_condition(
                "bgp-neighbor-down",
                &it.address,
                format!("BGP neighbour {} is not established", it.address),
            );
        }
        for it in routing
            .daemons
            .iter()
            .filter(|it| it.process_id.is_none() && it.failures > 0)
        {
            self.add_node_condition(
                "process-exited",
                &it.name,
                format!("{} has exited unexpectedly", it.name),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_version_mismatch_and_expiring_member_certificate_raise_alarms() {
        const DAY: u64 = 86_400_000;
        let member = |name: &str, kind: &str, software: &str, days: u64| ClusterMember {
            name: name.to_owned(),
            kind: kind.to_owned(),
            standing: "member".to_owned(),
            software: Some(software.to_owned()),
            valid_until_unix_ms: Some(days * DAY),
            ..ClusterMember::default()
        };
        let found = |b: &str, days| {
            let members = [
                member("a", "node", "1", 99),
                member("b", "node", b, 99),
                member("w", "witness", "0", days),
            ];
            let found = member_conditions(&members, DAY).into_iter();
            found
                .map(|(kind, subject, _)| format!("{kind} {subject}"))
                .collect::<Vec<_>>()
        };
        assert!(found("1", 16).is_empty());
        assert_eq!(found("2", 14), ["version ", "certificate w"]);
    }
}
