//! Derives events from the differences between consecutive polls.
//!
//! Polling misses changes shorter than a second, so [`crate::records::role_events`] records role and link
//! changes directly.

use std::collections::BTreeMap;

use alarms::{EntryPayload, EventNote, StateChange, Topic};
use context::ObjectState;

use crate::status::NodeView;
use crate::status::interfaces::answer_interfaces;

/// The state of each monitored object at the last poll, by object name.
#[derive(Debug, Default)]
pub(super) struct StateTracker(BTreeMap<String, String>);

impl StateTracker {
    pub(super) fn poll_changes(&mut self, ctx: &NodeView) -> Vec<EntryPayload> {
        let of_pair = poll_link_and_ha_states(ctx).into_iter();
        let of_pair = of_pair.map(|(seen, change)| (seen, Some(change)));
        let others = ctx.features.iter().flat_map(context::Feature::states);
        let others = others.map(|seen| (seen, None));
        let (before, mut events) = (std::mem::take(&mut self.0), Vec::new());
        for (
            ObjectState {
                topic,
                object,
                state,
            },
            change,
        ) in others.chain(of_pair)
        {
            if before.get(&object) != Some(&state) {
                let note = EventNote::new(topic, &format!("{object} {state}"));
                events.push(match change {
                    Some(change) => EntryPayload::Changed(note, change),
                    None => EntryPayload::Noted(note),
                });
            }
            self.0.insert(object, state);
        }
        events
    }
}

/// Polls the states whose changes also have a WebSocket channel: links, the peer, the Raft leaders and the HA verdict.
fn poll_link_and_ha_states(ctx: &NodeView) -> Vec<(ObjectState, StateChange)> {
    let mut all = Vec::new();
    for it in answer_interfaces(ctx).interfaces {
        let object = format!("interface {}", it.name);
        let seen = ObjectState::new(Topic::System, object, format!("is {}", it.oper));
        let change = StateChange::Link {
            name: it.name,
            oper: it.oper,
            down_for_ms: None,
        };
        all.push((seen, change));
    }
    if let Some(peer) = ctx.identity.peer().map(|it| it.name.to_string()) {
        let answers = ctx.is_member_reachable(&peer);
        let state = if answers {
            "answers"
        } else {
            "does not answer"
        };
        let seen = ObjectState::new(Topic::Ha, format!("node {peer}"), state.to_owned());
        all.push((seen, StateChange::Peer { peer, answers }));
    }
    for status in [ctx.cluster.control.status(), ctx.cluster.state.status()] {
        let group = status.group.to_string();
        let leader = status.leader.map(|id| ctx.identity.name(id));
        let state = format!("is led by {}", leader.as_deref().unwrap_or("nobody"));
        let seen = ObjectState::new(Topic::Ha, format!("the {group} group"), state);
        all.push((seen, StateChange::Leader { group, leader }));
    }
    let verdict = ctx.health.get().verdict_report.verdict.to_string();
    let seen = ObjectState::new(Topic::Ha, "the verdict".to_owned(), format!("is {verdict}"));
    all.push((seen, StateChange::Verdict { verdict }));
    all
}
