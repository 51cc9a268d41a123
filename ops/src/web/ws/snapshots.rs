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

use crate::rpc::reflect;
use crate::web::context::ServerContext;

/// How long to wait for an API call's reply, and the maximum number of such waits. Waiting continues while the called
/// node is reachable, so that a slow node's rows do not disappear from the channel.
const CALL_TIMEOUT_AND_ATTEMPTS: (Duration, u32) = (Duration::from_millis(250), 20);

/// Uses the event type `name` for added, changed and removed rows. Every change is sent, even to a lagging client.
const fn event_types_for_every_change(name: &'static str) -> RowEventTypes {
    RowEventTypes {
        added: name,
        changed: name,
        removed: name,
        sends_only_latest_change: false,
    }
}

const fn event_types_for_latest_only(name: &'static str) -> RowEventTypes {
    RowEventTypes {
        sends_only_latest_change: true,
        ..event_types_for_every_change(name)
    }
}

const fn new_row(key: String, event_types: RowEventTypes, data: Value) -> Row {
    Row {
        key,
        event_types,
        data,
    }
}

/// Reads the current rows of the WebSocket channels through API calls. A node that does not reply contributes no rows.
/// If the local node does not reply, a channel that has only local data keeps its previous rows.
pub(super) struct SnapshotSource<'a>(pub(super) &'a ServerContext);

impl SnapshotSource<'_> {
    pub(super) async fn channel_rows(&self, channel: Channel) -> Option<Vec<Row>> {
        match channel {
            Channel::Alarms => self.alarm_rows().await,
            Channel::Cluster => self.cluster_rows().await,
            Channel::Config => self.config_rows().await,
            Channel::Events => None,
            Channel::Interfaces => Some(self.interface_rows().await),
            Channel::Metrics => Some(self.metric_rows().await),
            Channel::Routes => self.route_rows().await,
            Channel::Sessions => self.session_rows().await,
            Channel::System => self.system_rows().await,
            Channel::Vrrp => Some(self.vrrp_rows().await),
        }
    }

    async fn call_node(&self, node: Option<String>, call: &str, fields: &Value) -> Option<Value> {
        let is_elsewhere = node.is_some() && node == self.0.settings().peer_name;
        let caller = Caller::administrator("the API's channels".to_owned());
        let empty = Map::new();
        let fields = fields.as_object().unwrap_or(&empty);
        let pending = reflect::call_by_name(&self.0.backend_slot, (caller, node), call, fields);
        let mut pending = std::pin::pin!(pending);
        for _ in 0..CALL_TIMEOUT_AND_ATTEMPTS.1 {
            if let Ok(answer) =
                tokio::time::timeout(CALL_TIMEOUT_AND_ATTEMPTS.0, &mut pending).await
            {
                return answer.ok();
            }
            if is_elsewhere && self.0.node_services.peer_liveness() != PeerLiveness::Reachable {
                break;
            }
        }
        None
    }

    /// Calls the gRPC method `call` on both nodes, and returns each node's name and reply.
    async fn call_both_nodes(&self, call: &str, fields: &Value) -> Vec<(String, Option<Value>)> {
        let settings = self.0.settings();
        let nodes = [&settings.hub.node].into_iter().chain(&settings.peer_name);
        join_all(nodes.map(async |node| {
            let reply = self.call_node(Some(node.clone()), call, fields).await;
            (node.clone(), reply)
        }))
        .await
    }

    async fn alarm_rows(&self) -> Option<Vec<Row>> {
        let mut rows = Vec::new();
        for shelved in [false, true] {
            let request = json!({ "shelved": shelved });
            let reply = self.call_node(None, "ShowAlarms", &request).await?;
            let event_types = event_types_for_every_change("alarm.updated");
            let row = |it: &Value| Row {
                key: string_field(it, "id"),
                event_types,
                data: with_field(it.clone(), "node", string_field(it, "source")),
            };
            rows.extend(array_field(&reply, "alarms").map(row));
        }
        Some(rows)
    }

    async fn cluster_rows(&self) -> Option<Vec<Row>> {
        const UPDATED: RowEventTypes = event_types_for_every_change("cluster.updated");
        let mut rows = Vec::new();
        for (node, reply) in self.call_both_nodes("ShowHa", &Value::Null).await {
            let mut add = |kind: &str, event_types, data| {
                let (key, data) = (format!("{kind}/{node}"), with_field(data, "node", &*node));
                rows.push(new_row(key, event_types, data));
            };
            let Some(ha) = reply else {
                add("node", UPDATED, json!({ "answers": false }));
                continue;
            };
            let state = select_fields(&ha, "role epoch ready reasons config_revision groups");
            add("node", UPDATED, with_field(state, "answers", true));
            add("verdict", UPDATED, select_fields(&ha, "verdict checks"));
            add("leader", UPDATED, select_fields(&ha, "leaders"));
            let data = select_fields(&ha, "sessions session_lag_ms links");
            add(
                "replication",
                event_types_for_latest_only("cluster.replication"),
                data,
            );
        }
        let history = self.call_node(None, "ShowHaHistory", &Value::Null).await?;
        let event_types = RowEventTypes {
            added: "failover.phase",
            changed: "failover.phase",
            ..RowEventTypes::default()
        };
        let takeovers =
            array_field(&history, "changes").filter(|it| string_field(it, "change") == "took");
        for it in takeovers.take(10) {
            let [group, epoch] = ["group", "epoch"].map(|name| string_field(it, name));
            let (key, data) = (format!("failover/{group}/{epoch}"), it.clone());
            rows.push(new_row(key, event_types, data));
        }
        Some(rows)
    }

    async fn config_rows(&self) -> Option<Vec<Row>> {
        let event_types = event_types_for_every_change("config.running");
        let row = |(key, reply): (String, Option<Value>)| {
            let data = select_fields(&reply?, "node config_revision");
            Some(new_row(key, event_types, data))
        };
        let replies = self.call_both_nodes("ShowHa", &Value::Null).await;
        let rows: Vec<_> = replies.into_iter().filter_map(row).collect();
        (!rows.is_empty()).then_some(rows)
    }

    async fn system_rows(&self) -> Option<Vec<Row>> {
        let version = self.call_node(None, "ShowVersion", &Value::Null).await?;
        Some(vec![Row {
            key: "node".to_owned(),
            event_types: event_types_for_every_change("system.notice"),
            data: select_fields(&version, "node router version"),
        }])
    }
}

fn array_field<'a>(object: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    let items = object.get(name).and_then(Value::as_array);
    items.into_iter().flatten()
}

fn string_field(object: &Value, name: &str) -> String {
    let text = object.get(name).and_then(Value::as_str);
    text.unwrap_or_default().to_owned()
}

/// Copies the fields of `object` whose `names` are given, separated by spaces. A missing field becomes `null`.
fn select_fields(object: &Value, names: &str) -> Value {
    let value = |name: &str| object.get(name).cloned().unwrap_or_default();
    names.split(' ').map(|name| (name, value(name))).collect()
}

fn with_field(mut object: Value, name: &str, value: impl Into<Value>) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.insert(name.to_owned(), value.into());
    }
    object
}
