//! Records role and link changes as the heartbeat thread reports them, because polling would miss short ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use alarms::{EntryPayload, EventNote, GroupInfo, StateChange, Topic, VirtualRouter};
use context::format;
use context::roles::switchover::GroupRole;
use types::alarm::Severity;
use types::{Epoch, Instant};
use vrrp::StateName;

use super::{MonitoringStores, RateLimitClass};

/// Link losses shorter than this are recorded as flaps. The once-per-second poll detects longer ones.
const MAX_LINK_FLAP_DURATION: Duration = Duration::from_secs(2);

pub(crate) struct RoleEventLog {
    records: MonitoringStores,
    role: GroupRole,
    data_plane: forwarding::Handle,
    down_since: BTreeMap<String, Instant>,
}

impl RoleEventLog {
    pub(crate) const fn new(
        records: MonitoringStores,
        role: GroupRole,
        data_plane: forwarding::Handle,
    ) -> Self {
        Self {
            records,
            role,
            data_plane,
            down_since: BTreeMap::new(),
        }
    }

    pub(crate) fn record_transition(
        &self,
        (from, to): (StateName, StateName),
        epoch: Epoch,
        cause: &str,
    ) {
        let name = &self.role.name;
        let message = format!("redundancy-group {name} is {to} here, epoch {epoch}: {cause}");
        let change = StateChange::Role {
            group: self.redundancy_group_info(),
            from: from.to_string(),
            to: to.to_string(),
            epoch: epoch.to_string(),
            cause: cause.to_owned(),
        };
        let category = (Topic::Ha, Severity::Info);
        self.write_rate_limited(RateLimitClass::RoleChange, category, &message, change);
    }

    pub(crate) fn record_dual_active(&self, is_over: bool) {
        let (severity, state) = if is_over {
            (Severity::Info, "no more")
        } else {
            (Severity::Major, "too")
        };
        let name = &self.role.name;
        let message = format!("redundancy-group {name} is active on the other node {state}");
        let group = self.redundancy_group_info();
        let change = StateChange::Conflict { group, is_over };
        let category = (Topic::Ha, severity);
        self.write_rate_limited(RateLimitClass::RoleChange, category, &message, change);
    }

    pub(crate) fn record_link_change(&mut self, device: String, is_up: bool) {
        let now = self.role.clock.now();
        if !is_up {
            self.down_since.insert(device, now);
            return;
        }
        let lasted = self.down_since.remove(&device).map(|since| now - since);
        let status = self.role.vrrp_handle.status();
        let member = status.members.iter().find(|it| it.device == device);
        let flap = lasted.filter(|it| *it < MAX_LINK_FLAP_DURATION);
        if let (Some(ms), Some(member)) = (flap.map(format::millis), member) {
            let change = StateChange::Link {
                name: format::interface_display_name(&self.data_plane, member.giid),
                oper: "up".to_owned(),
                down_for_ms: Some(ms),
            };
            let message = format!("device {device} has lost its link for {ms} ms");
            let category = (Topic::System, Severity::Minor);
            self.write_rate_limited(RateLimitClass::LinkFlap, category, &message, change);
        }
    }

    fn redundancy_group_info(&self) -> GroupInfo {
        let status = self.role.vrrp_handle.status();
        let routers = status.members.iter().map(|member| VirtualRouter {
            interface: format::interface_display_name(&self.data_plane, member.giid),
            vrid: member.vrid.get(),
        });
        GroupInfo {
            name: self.role.name.to_string(),
            virtual_routers: routers.collect::<BTreeSet<_>>().into_iter().collect(),
        }
    }

    fn write_rate_limited(
        &self,
        kind: RateLimitClass,
        (topic, severity): (Topic, Severity),
        message: &str,
        change: StateChange,
    ) {
        let message = match self.records.check_rate_limit(kind, self.role.clock.now()) {
            Some(0) => message.to_owned(),
            Some(skipped) => format!("{message}; {skipped} earlier events were not recorded"),
            None => return,
        };
        let note = EventNote {
            severity,
            ..EventNote::new(topic, &message)
        };
        self.records
            .enqueue_journal_entry(EntryPayload::Changed(note, change));
    }
}
