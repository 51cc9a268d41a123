//! Reads each channel's state as rows.
//!
//! The rows come from the same RPCs as CLI and REST replies, so all views agree. Each channel is read once
//! for all subscribers.

mod forwarding;
mod metrics;

use std::time::Duration;

use futures::future::join_all;
use recovery::{Channel, PeerLiveness, Row, RowEventTypes};
use serde_json::{Map, Value, json};
use types::access::Caller;

use crate::web::context::Context;
use crate::web::rest::routes;

/// The timeout of a call, and how many times it is extended while the node is reachable, so that a slow node keeps its
/// rows.
const TIMEOUT: (Duration, u32) = (Duration::from_millis(250), 20);

/// Event types for a row whose every change is sent. `latest_only` is the conflated variant.
const fn every_change(name: &'static str) -> RowEventTypes {
    RowEventTypes {
        added: name,
        changed: name,
        removed: name,
        is_conflated: false,
    }
}

const fn latest_only(name: &'static str) -> RowEventTypes {
    RowEventTypes {
        is_conflated: true,
        ..every_change(name)
    }
}

/// Reads channel state. A node that does not reply contributes no rows; a channel that has only local data then keeps
/// its previous state.
pub(super) struct SnapshotSource<'a>(pub(super) &'a Context);

impl SnapshotSource<'_> {
    pub(super) async fn rows(&self, channel: Channel) -> Option<Vec<Row>> {
        match channel {
            Channel::Alarms => self.alarms().await,
            Channel::Cluster => self.cluster().await,
            Channel::Config => self.config().await,
            Channel::Events => None,
            Channel::Interfaces => Some(self.interfaces().await),
            Channel::Metrics => Some(self.metrics().await),
            Channel::Routes => self.routes().await,
            Channel::Sessions => self.sessions().await,
            Channel::System => self.system().await,
            Channel::Vrrp => Some(self.vrrp().await),
        }
    }

    async fn call_node(&self, node: Option<String>, call: &str, fields: &Value) -> Option<Value> {
        let is_elsewhere = node.is_some() && node == self.0.settings().peer;
        let caller = Caller::administrator("the API's channels".to_owned());
        let empty = Map::new();
        let fields = fields.as_object().unwrap_or(&empty);
        let mut pending = std::pin::pin!(routes::call(&self.0.slot, (caller, node), call, fields));
        for _ in 0..TIMEOUT.1 {
            if let Ok(answer) = tokio::time::timeout(TIMEOUT.0, &mut pending).await {
                return answer.ok();
            }
            if is_elsewhere && self.0.port.peer() != PeerLiveness::Reachable {
                break;
            }
        }
        None
    }

    /// Makes the call on both nodes, and returns each node's name and reply.
    async fn call_both_nodes(&self, call: &str, fields: &Value) -> Vec<(String, Option<Value>)> {
        let settings = self.0.settings();
        let nodes = [&settings.hub.node].into_iter().chain(&settings.peer);
        join_all(nodes.map(async |node| {
            let reply = self.call_node(Some(node.clone()), call, fields).await;
            (node.clone(), reply)
        }))
        .await
    }

    async fn alarms(&self) -> Option<Vec<Row>> {
        let mut rows = Vec::new();
        for shelved in [false, true] {
            let reply = self
                .call_node(None, "ShowAlarms", &json!({ "shelved": shelved }))
                .await?;
            let names = every_change("alarm.updated");
            let row = |it: &Value| Row {
                key: string_field(it, "id"),
                names,
                data: with_field(it.clone(), "node", string_field(it, "source")),
            };
            rows.extend(list(&reply, "alarms").map(row));
        }
        Some(rows)
    }

    async fn cluster(&self) -> Option<Vec<Row>> {
        const UPDATED: RowEventTypes = every_change("cluster.updated");
        let mut rows = Vec::new();
        for (node, reply) in self.call_both_nodes("ShowHa", &Value::Null).await {
            let mut add = |kind: &str, names, data| {
                let (key, data) = (format!("{kind}/{node}"), with_field(data, "node", &*node));
                rows.push(Row { key, names, data });
            };
            let Some(ha) = reply else {
                add("node", UPDATED, json!({ "answers": false }));
                continue;
            };
            let state = pick(
                &ha,
                &[
                    "role",
                    "epoch",
                    "ready",
                    "reasons",
                    "config_revision",
                    "groups",
                ],
            );
            add("node", UPDATED, with_field(state, "answers", true));
            add("verdict", UPDATED, pick(&ha, &["verdict", "checks"]));
            add("leader", UPDATED, pick(&ha, &["leaders"]));
            let replication = pick(&ha, &["sessions", "session_lag_ms", "links"]);
            add(
                "replication",
                latest_only("cluster.replication"),
                replication,
            );
        }
        let history = self.call_node(None, "ShowHaHistory", &Value::Null).await?;
        let names = RowEventTypes {
            added: "failover.phase",
            changed: "failover.phase",
            ..RowEventTypes::default()
        };
        let takeovers = list(&history, "changes").filter(|it| string_field(it, "change") == "took");
        for it in takeovers.take(10) {
            let [group, epoch] = ["group", "epoch"].map(|name| string_field(it, name));
            let (key, data) = (format!("failover/{group}/{epoch}"), it.clone());
            rows.push(Row { key, names, data });
        }
        Some(rows)
    }

    async fn config(&self) -> Option<Vec<Row>> {
        let names = every_change("config.running");
        let row = |(key, reply): (String, Option<Value>)| {
            let data = pick(&reply?, &["node", "config_revision"]);
            Some(Row { key, names, data })
        };
        let replies = self.call_both_nodes("ShowHa", &Value::Null).await;
        let rows: Vec<_> = replies.into_iter().filter_map(row).collect();
        (!rows.is_empty()).then_some(rows)
    }

    async fn system(&self) -> Option<Vec<Row>> {
        let version = self.call_node(None, "ShowVersion", &Value::Null).await?;
        Some(vec![Row {
            key: "node".to_owned(),
            names: every_change("system.notice"),
            data: pick(&version, &["node", "router", "version"]),
        }])
    }
}

fn list<'a>(object: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    let items = object.get(name).and_then(Value::as_array);
    items.into_iter().flatten()
}

fn string_field(object: &Value, name: &str) -> String {
    let text = object.get(name).and_then(Value::as_str);
    text.unwrap_or_default().to_owned()
}

fn pick(object: &Value, names: &[&str]) -> Value {
    names
        .iter()
        .map(|name| (*name, object.get(name).cloned().unwrap_or_default()))
        .collect()
}

fn with_field(mut object: Value, name: &str, value: impl Into<Value>) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.insert(name.to_owned(), value.into());
    }
    object
}
