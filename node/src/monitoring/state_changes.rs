//! Derives events from the differences between consecutive polls.
//!
//! Polling misses changes shorter than a second, so [`crate::records::role_events`] records role and link
//! changes directly.

use std::collections::BTreeMap;

use alarms::{EntryPayload, EventNote, StateChange, Topic};

use crate::records::PEER_PATH_EVENT_PREFIX;
use crate::status::NodeView;
use crate::status::interfaces::answer_interfaces;
use crate::status::peers::answer_peers;
use crate::status::routing::answer_routing;
use crate::status::uplinks::local_uplinks;

/// The state of each monitored object at the last poll, by object name.
#[derive(Debug, Default)]
pub(super) struct StateTracker(BTreeMap<String, String>);

/// The polled state of one monitored object: its event topic, its name and its state. Name and state form the event's
/// message.
type TopicObjectAndState = (Topic, String, String);

impl StateTracker {
    pub(super) fn poll_changes(&mut self, ctx: &NodeView) -> Vec<EntryPayload> {
        let of_pair = poll_link_and_ha_states(ctx).into_iter();
        let of_pair = of_pair.map(|(seen, change)| (seen, Some(change)));
        let others = routing_states(ctx).into_iter().chain(uplink_addresses(ctx));
        let others = others.map(|seen| (seen, None));
        let (before, mut events) = (std::mem::take(&mut self.0), Vec::new());
        for ((topic, object, state), change) in others.chain(of_pair) {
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
fn poll_link_and_ha_states(ctx: &NodeView) -> Vec<(TopicObjectAndState, StateChange)> {
    let mut all = Vec::new();
    for it in answer_interfaces(ctx).interfaces {
        let object = format!("interface {}", it.name);
        let seen = (Topic::System, object, format!("is {}", it.oper));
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
        let seen = (Topic::Ha, format!("node {peer}"), state.to_owned());
        all.push((seen, StateChange::Peer { peer, answers }));
    }
    for status in [ctx.cluster.control.status(), ctx.cluster.state.status()] {
        let group = status.group.to_string();
        let leader = status.leader.map(|id| ctx.identity.name(id));
        let state = format!("is led by {}", leader.as_deref().unwrap_or("nobody"));
        let seen = (Topic::Ha, format!("the {group} group"), state);
        all.push((seen, StateChange::Leader { group, leader }));
    }
    let verdict = ctx.health.get().verdict_report.verdict.to_string();
    let seen = (Topic::Ha, "the verdict".to_owned(), format!("is {verdict}"));
    all.push((seen, StateChange::Verdict { verdict }));
    all
}

/// The addresses and the delegated prefix of each uplink that this node runs.
fn uplink_addresses(ctx: &NodeView) -> impl Iterator<Item = TopicObjectAndState> {
    let uplinks = local_uplinks(ctx).into_iter().map(|(_, uplink)| uplink);
    uplinks.filter(|it| it.active_node.is_some()).map(|uplink| {
        let mut assigned = uplink.addresses;
        assigned.extend(
            uplink
                .delegated_prefix
                .map(|it| format!("delegated prefix {it}")),
        );
        let state = if assigned.is_empty() {
            "has no address".to_owned()
        } else {
            format!("has {}", assigned.join(", "))
        };
        (Topic::System, format!("uplink {}", uplink.name), state)
    })
}

fn routing_states(ctx: &NodeView) -> Vec<TopicObjectAndState> {
    let mut all = Vec::new();
    let routing = answer_routing(ctx);
    for it in routing.protocols {
        all.push((Topic::Routing, it.name, format!("is {}", it.state)));
    }
    for it in routing.bgp_neighbors {
        // Report only up or down: a neighbour that is not established keeps cycling between Idle and Active.
        let state = if super::conditions::is_established(&it) {
            "is established"
        } else {
            "is down"
        };
        let object = format!("BGP neighbour {}", it.address);
        all.push((Topic::Routing, object, state.to_owned()));
    }
    for it in routing.ospf_neighbors {
        let object = format!(
            "OSPFv{} neighbour {} on {}",
            it.version, it.router_id, it.interface
        );
        all.push((Topic::Routing, object, format!("is {}", it.state)));
    }
    for it in crate::status::tunnels::tunnel_states(ctx) {
        // During a takeover, the state is unknown.
        if it.active_node.is_some() {
            all.push((
                Topic::Routing,
                format!("tunnel {}", it.name),
                format!("is {}", it.state),
            ));
        }
    }
    for it in answer_peers(ctx).paths {
        let object = format!(
            "{PEER_PATH_EVENT_PREFIX} {} at {} by {}",
            it.peer, it.destination, it.interface
        );
        all.push((Topic::Routing, object, format!("is {}", it.status)));
    }
    all
}
