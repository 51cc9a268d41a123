//! Evaluates this node's alarm conditions, named as in the alarm catalog.

use std::sync::Arc;
use std::time::Duration;

use alarms::{Condition, Key, Reading};
use ha::placement::NextAction;
use ha::verdict::Check;
use proto::ops::{BgpNeighbor, ClusterMember};
use raft_state::Trial;

use crate::process::format::millis;
use crate::status::NodeView;
use crate::status::interfaces::answer_interfaces;
use crate::status::members::answer_members;
use crate::status::routing::answer_routing;
use crate::status::tables::table_usage;

/// Where the machine's alarms are raised and cleared, in percent.
const MEMORY: (u8, u8) = (90, 80);
const CPU: (u8, u8) = (85, 70);
const TABLES: (u8, u8) = (90, 80);

/// Certificates are renewed months before they run out.
const EXPIRY_WARNING: Duration = Duration::from_hours(14 * 24);

/// For how long what was over in a moment stays an alarm, so that somebody sees it.
const LATCHED: Duration = Duration::from_mins(10);

pub(super) fn all(ctx: &NodeView) -> Vec<Condition> {
    let mut found = ConditionList {
        ctx,
        all: Vec::new(),
    };
    found.checks();
    found.roles();
    found.load();
    found.tables();
    found.members();
    found.interfaces();
    found.services();
    found.routing();
    found.api_sessions();
    if ctx.records.kept.borrow().is_dropping {
        found.of_node(
            "metrics-dropped",
            "",
            "metric samples are being dropped".to_owned(),
        );
    }
    let agreed = ctx.cluster.control.state();
    if let Some(Trial::Open { until_unix_ms }) = agreed.trial() {
        let (revision, until) = (
            agreed.revision().0.to_string(),
            cli::date_line(until_unix_ms),
        );
        found.of_router(
            "unconfirmed-commit",
            &revision,
            super::confirm::alarm_message(&ctx.running.borrow(), &revision, &until),
        );
    }
    found.all
}

pub(super) fn is_established(neighbor: &BgpNeighbor) -> bool {
    neighbor.state.eq_ignore_ascii_case("established")
}

/// Kind, subject and message of what is wrong with `members` at `unix_ms`.
fn of_members(members: &[ClusterMember], unix_ms: u64) -> Vec<(&'static str, &str, String)> {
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
    fn of_router(&mut self, kind: &str, subject: &str, message: String) -> &mut Condition {
        let key = Key {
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

    fn api_sessions(&mut self) {
        let ctx = self.ctx;
        let alone = ctx.web.census().unreplicated;
        let valid = ctx.valid();
        let is_wanted = valid
            .router(&ctx.site.router)
            .is_some_and(|it| it.api.replication != config::valid::Replication::Off);
        if alone > 0 && is_wanted && ctx.site.peer().is_some() {
            self.of_node(
                "api-sessions-unreplicated",
                "",
                "recoverable WebSocket sessions are on this node only".to_owned(),
            );
        }
    }

    fn of_node(&mut self, kind: &str, subject: &str, message: String) -> &mut Condition {
        let node = self.ctx.site.node.clone();
        let condition = self.of_router(kind, subject, message);
        condition.key.node = Some(node);
        condition
    }

    /// Both nodes judge the whole pair, so what both find has one key.
    fn checks(&mut self) {
        let mut failed = self.ctx.verdict.borrow().judgement.failed.clone();
        failed.retain(|it| it.alarm.is_none());
        // No node is active while a starting node listens for other routers.
        let now = self.ctx.clock.now();
        if !self.ctx.roles.is_active()
            && self.ctx.roles.statuses().iter().any(|it| now < it.ready_at)
        {
            failed.retain(|it| it.check != Check::Roles);
        }
        // Who has built a router of one node knows that.
        let is_alone = self.ctx.site.peer().is_none();
        for failed in failed
            .into_iter()
            .filter(|it| it.check != Check::Maintenance && !(is_alone && it.check == Check::Peer))
        {
            let kind = failed.check.as_str();
            match self.all.iter_mut().find(|it| it.key.kind == kind) {
                Some(first) => first.message.extend(["; ", &failed.found]),
                None => self.of_router(kind, "", failed.found).next_step = Some(failed.next_step),
            }
        }
    }

    fn roles(&mut self) {
        let ctx = self.ctx;
        for (status, placement) in ctx.roles.statuses().iter().zip(&ctx.placements) {
            let (group, node) = (status.group.as_str(), &ctx.site.node);
            let report = status.last_dual_active;
            if let Some(report) = report.filter(|it| ctx.clock.now() - it.ended_at < LATCHED) {
                let at = cli::date_line(ctx.clock.unix_nanos(report.ended_at) / 1_000_000);
                let message = format!("{report}; node {node} released {group} {at}");
                // Each time has an alarm of its own, so that no id is one text here and another there.
                let time = format!("{group} on {node} at {}", report.ended_at);
                self.of_router("dual-active", &time, message);
            }
            // Of a dead node there is another alarm.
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
                    self.of_node("other-router-bfd", &other.device, message);
                }
            }
            let outlook = placement.borrow().outlook;
            if matches!(outlook, NextAction::IsHeld(_)) {
                let message = format!("{group} has moved too often, and stays on node {node}");
                self.of_router("role-held", group, message);
            }
            if matches!(
                outlook,
                NextAction::AwaitsReadiness
                    | NextAction::Holds(_)
                    | NextAction::AwaitsOrder
                    | NextAction::AwaitsWindow
            ) {
                self.of_router(
                    "revert-pending",
                    group,
                    format!("{group} is on node {node}: {outlook}"),
                );
            }
        }
    }

    fn load(&mut self) {
        let (load, host, waiting) = {
            let census = self.ctx.census.borrow();
            let delays = census
                .threads
                .values()
                .filter_map(|it| Some(it.tasks?.delay_us));
            (census.load, census.host, delays.fold(0.0, f64::max))
        };
        if load.of_average.raised_for().is_some() {
            let message = format!(
                "session processing threshold exceeded: {:.0} % on average, busiest {:.0} %, queue delay {waiting:.0} us",
                load.average, load.busiest
            );
            self.of_node("session-processing", "", message);
        }
        if load.of_busiest.raised_for().is_some() {
            self.of_node(
                "session-processing-thread",
                "",
                format!("one session processor is {:.0} % busy", load.busiest),
            );
        }
        for (kind, what, percent, (trigger, clear)) in [
            ("memory", "memory", host.memory, MEMORY),
            ("host-cpu", "cores", host.cpu, CPU),
        ] {
            let read = percent.map(|percent| (percent, Reading::of(percent, trigger, clear)));
            if let Some((percent, reading)) = read.filter(|(_, reading)| *reading != Reading::Low) {
                self.of_node(
                    kind,
                    "",
                    format!("{percent:.0} % of the machine's {what} in use"),
                )
                .reading = reading;
            }
        }
    }

    /// Both nodes have the same in them.
    fn tables(&mut self) {
        for table in table_usage(self.ctx) {
            let reading = Reading::of(table.percent(), TABLES.0, TABLES.1);
            if reading != Reading::Low {
                let (name, used, limit) = (&table.name, table.used, table.limit);
                let message = format!(
                    "table {name} is {:.0} % full: {used} of {limit}",
                    table.percent()
                );
                self.of_router("table-full", name, message).reading = reading;
            }
        }
    }

    fn members(&mut self) {
        let members = answer_members(self.ctx).members;
        for (kind, subject, message) in of_members(&members, self.ctx.clock.unix_millis()) {
            self.of_router(kind, subject, message);
        }
    }

    fn services(&mut self) {
        let report = Arc::clone(&self.ctx.services.borrow());
        for fault in &report.faults {
            let is_of_router = super::services::OF_ROUTER.contains(&fault.kind.as_str());
            let add = if is_of_router {
                Self::of_router
            } else {
                Self::of_node
            };
            add(self, &fault.kind, &fault.subject, fault.message.clone());
        }
    }

    fn interfaces(&mut self) {
        for it in answer_interfaces(self.ctx).interfaces {
            if it.admin != "up" {
                self.of_node(
                    "interface-disabled",
                    &it.name,
                    format!("interface {} is administratively down", it.name),
                );
            } else if it.oper != "up" {
                self.of_node(
                    "interface-down",
                    &it.name,
                    format!("interface {} is operationally down", it.name),
                );
            }
        }
    }

    fn routing(&mut self) {
        let routing = answer_routing(self.ctx);
        for it in routing
            .bgp_neighbors
            .iter()
            .filter(|it| !is_established(it))
        {
            self.of_router(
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
            self.of_node(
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
    fn versions_of_nodes_are_compared_and_certificates_of_all_members_are_watched() {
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
            let found = of_members(&members, DAY).into_iter();
            found
                .map(|(kind, subject, _)| format!("{kind} {subject}"))
                .collect::<Vec<_>>()
        };
        assert!(found("1", 16).is_empty());
        assert_eq!(found("2", 14), ["version ", "certificate w"]);
    }
}
