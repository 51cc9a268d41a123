//! Reads what the notifications are about, and decides which node sends them.

use alarms::{AlarmDefinition, AlarmKey, AlarmKind, AlarmShelves, Observation, ObservedAlarm};
use context::NodeContext;
use context::format::describe_transition_cause;
use types::PeerState;
use types::alarm::Severity;
use vrrp::{GroupState, GroupStatus};

/// The active node sends. If a fault keeps both nodes from that role, a management network may still carry the message.
pub(super) fn is_sender(node: &NodeContext) -> bool {
    let has_fault = |it: &GroupStatus| {
        let is_first = it
            .peer
            .is_none_or(|peer| peer.state == PeerState::Fault && it.node < peer.node);
        matches!(it.state, GroupState::Fault { .. }) && is_first
    };
    node.roles.is_active_for_first_group()
        || node.identity.peer().is_none()
        || node
            .roles
            .first_group_status()
            .is_some_and(|it| has_fault(&it))
}

pub(super) fn observe(
    node: &NodeContext,
    alarms: &[ObservedAlarm],
    minimum: Severity,
) -> Observation {
    let mut alarms = alarms.to_vec();
    let peer = node.identity.peer().map(|it| it.name.to_string());
    // The alarm for a lost node is raised too late for the message about its failover.
    if let Some(peer) = peer
        .as_ref()
        .filter(|it| !node.roles.is_peer_reachable() && !node.is_member_reachable(it))
    {
        let key = AlarmKey {
            kind: AlarmKind::Peer.as_str().to_owned(),
            node: None,
            subject: String::new(),
        };
        alarms.retain(|it| it.key != key);
        alarms.push(ObservedAlarm {
            key,
            message: format!("node {peer} does not answer"),
            is_reportable: true,
        });
    }
    let valid = node.valid_config();
    let router = valid.router(&node.identity.router);
    let shelves =
        router.map(|it| AlarmShelves::new(&valid.authority().alarm_suppression_rules, it));
    for alarm in &mut alarms {
        alarm.is_reportable &= AlarmDefinition::for_kind(&alarm.key.kind).severity >= minimum
            && shelves
                .as_ref()
                .is_none_or(|it| it.shelving_reason(&alarm.key, &alarm.message).is_none());
    }
    let statuses = node.roles.statuses();
    let active = statuses
        .iter()
        .filter_map(|it| Some((it.group.to_string(), active_router(node, it)?)));
    Observation {
        alarms,
        active: active.collect(),
        peer,
    }
}

/// The name of the group's active router, and the sentence that reports its takeover.
fn active_router(node: &NodeContext, status: &GroupStatus) -> Option<(String, String)> {
    let name = match (&status.state, status.peer) {
        (GroupState::Active { .. }, _) => format!("node {}", node.identity.node),
        (_, Some(peer)) if peer.state == PeerState::Active => {
            format!("node {}", node.identity.name(peer.node))
        }
        (GroupState::Backup, None) if node.identity.peer().is_none() => "another router".to_owned(),
        _ => return None,
    };
    let cause = status.last_transition.as_ref().map_or_default(|it| {
        format!(
            ": {}",
            describe_transition_cause(it.cause, &node.identity, (status, &node.data_plane))
        )
    });
    let group = if node.roles.groups_if_several().is_empty() {
        String::new()
    } else {
        format!(" for {}", status.group)
    };
    let sentence = format!("{name} is now active{group}{cause}");
    Some((name, sentence))
}
