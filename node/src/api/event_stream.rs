//! Converts journal events to WebSocket entries. Each goes to the `events` channel and to the channel of its
//! subject.

use alarms::{Event, GroupInfo, JournalView, StateChange, Topic};
use recovery::{Channel, Cursor, Entry, Position, Role};
use serde_json::{Value, json};

use crate::records::events_after;
use crate::status::NodeView;
use crate::status::alarms::{alarm_id, event_row, shelving_rules};

/// Converts the events of `journal` after `cursor` to WebSocket stream entries, and advances the cursor.
pub(super) fn events_to_stream_entries(
    ctx: &NodeView,
    journal: &JournalView,
    cursor: &mut Cursor,
) -> Vec<Entry> {
    let valid = ctx.valid_config();
    let shelves = shelving_rules(ctx, &valid);
    let entry = |(event, position): (&Event, Position)| {
        let mut data =
            serde_json::to_value(event_row(ctx, event, shelves.as_ref())).unwrap_or_default();
        if let Some(data) = data.as_object_mut() {
            if let Some((raised_by, number)) = &event.alarm_node_and_number {
                data.insert("id".to_owned(), alarm_id(ctx, raised_by, *number).into());
            }
            if let Some(Value::Object(more)) = event.state_change.as_deref().map(state_change_json)
            {
                data.extend(more);
            }
        }
        let own = channels_for_event(event).iter();
        let own = own.map(|(channel, kind)| (*channel, (*kind).to_owned()));
        let everywhere = (Channel::Events, format!("event.{}", event.topic.as_str()));
        let is_guarded = matches!(event.topic, Topic::Audit | Topic::Config);
        Entry {
            position,
            event_types: own.chain([everywhere]).collect(),
            min_role: if is_guarded {
                Role::Operator
            } else {
                Role::Viewer
            },
            data,
        }
    };
    let news = events_after(journal, cursor);
    news.into_iter().map(entry).collect()
}

/// The WebSocket channels other than `events` that carry `event`, each with the message type used there.
fn channels_for_event(event: &Event) -> &'static [(Channel, &'static str)] {
    match (event.state_change.as_deref(), &event.alarm) {
        (Some(StateChange::Role { from, to, .. }), _) if to == "active" && from != to => &[
            (Channel::Vrrp, "vrrp.transition"),
            (Channel::Cluster, "failover.done"),
        ],
        (Some(StateChange::Role { .. }), _) => &[(Channel::Vrrp, "vrrp.transition")],
        (Some(StateChange::Conflict { .. }), _) => &[(Channel::Vrrp, "vrrp.conflict")],
        (Some(StateChange::Link { .. }), _) => &[(Channel::Interfaces, "interface.state")],
        (Some(StateChange::Verdict { .. }), _) => &[(Channel::Cluster, "cluster.verdict")],
        (Some(StateChange::Leader { .. }), _) => &[(Channel::Cluster, "cluster.leader")],
        (Some(StateChange::Peer { .. }), _) => &[(Channel::Cluster, "cluster.node")],
        (None, Some(("add", _))) => &[(Channel::Alarms, "alarm.raised")],
        (None, Some(("clear", _))) => &[(Channel::Alarms, "alarm.cleared")],
        (None, Some(_)) => &[(Channel::Alarms, "alarm.acked")],
        (None, None) if event.topic == Topic::Config => &[(Channel::Config, "config.committed")],
        (None, None) => &[],
    }
}

#[rustfmt::skip]
fn state_change_json(change: &StateChange) -> Value {
    match change {
        StateChange::Role { group: GroupInfo { name, virtual_routers }, from, to, epoch, cause } =>
            json!({ "group": name, "virtual_routers": virtual_routers, "from": from, "to": to, "epoch": epoch, "cause": cause }),
        StateChange::Conflict { group: GroupInfo { name, virtual_routers }, is_over } =>
            json!({ "group": name, "virtual_routers": virtual_routers, "is_over": is_over }),
        StateChange::Link { name, oper, down_for_ms } => json!({ "name": name, "oper": oper, "down_for_ms": down_for_ms }),
        StateChange::Verdict { verdict } => json!({ "verdict": verdict }),
        StateChange::Leader { group, leader } => json!({ "group": group, "leader": leader }),
        StateChange::Peer { peer, answers } => json!({ "peer": peer, "answers": answers }),
    }
}
