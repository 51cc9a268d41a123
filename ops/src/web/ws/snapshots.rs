//! Reads each channel's state as rows.
//!
//! The rows come from the same RPCs as CLI and REST replies, so all views agree. Each channel is read once
//! for all subscribers.

mod forwarding;
mod metrics;

use std::time::Duration;

use futures::future::join_all;
use recovery::{Channel, Names, Peer, Row};
use serde_json::{Map, Value, json};
use types::access::Caller;

use crate::web::context::Context;
use crate::web::rest::routes;

/// For an answer, and how often that much for a node that is still heard: one that is only late must not lose its rows.
const TIMEOUT: (Duration, u32) = (Duration::from_millis(250), 20);

/// Every change is told, or the last one is enough.
const fn each(name: &'static str) -> Names {
    Names {
        added: name,
        changed: name,
        removed: name,
        is_conflated: false,
    }
}

const fn latest(name: &'static str) -> Names {
    Names {
        is_conflated: true,
        ..each(name)
    }
}

/// Reads channel state. A node that does not answer has no rows; a channel of the local node alone then keeps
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

    async fn ask(&self, node: Option<String>, call: &str, fields: &Value) -> Option<Value> {
        let is_elsewhere = node.is_some() && node == self.0.settings().peer;
        let (caller, empty) = (
            Caller::administrator("the API's channels".to_owned()),
            Map::new(),
        );
        let asked = routes::call(
            &self.0.place,
            (caller, node),
            call,
            fields.as_object().unwrap_or(&empty),
        );
        let mut asked = std::pin::pin!(asked);
        for _ in 0..TIMEOUT.1 {
            if let Ok(answer) = tokio::time::timeout(TIMEOUT.0, &mut asked).await {
                return answer.ok();
            }
            if is_elsewhere && self.0.port.peer() != Peer::Heard {
                break;
            }
        }
        None
    }

    /// Each node's name, and its answer.
    async fn both(&self, call: &str, fields: &Value) -> Vec<(String, Option<Value>)> {
        let settings = self.0.settings();
        let nodes = [&settings.site.node].into_iter().chain(&settings.peer);
        join_all(nodes.map(async |node| {
            (
                node.clone(),
                self.ask(Some(node.clone()), call, fields).await,
            )
        }))
        .await
    }

    async fn alarms(&self) -> Option<Vec<Row>> {
        let mut rows = Vec::new();
        for shelved in [false, true] {
            let reply = self
                .ask(None, "ShowAlarms", &json!({ "shelved": shelved }))
                .await?;
            let names = each("alarm.updated");
            let row = |it: &Value| Row {
                key: word(it, "id"),
                names,
                data: with(it.clone(), "node", word(it, "source")),
            };
            rows.extend(list(&reply, "alarms").map(row));
        }
        Some(rows)
    }

    async fn cluster(&self) -> Option<Vec<Row>> {
        const UPDATED: Names = each("cluster.updated");
        let mut rows = Vec::new();
        for (node, reply) in self.both("ShowHa", &Value::Null).await {
            let mut add = |kind: &str, names, data| {
                rows.push(Row {
                    key: format!("{kind}/{node}"),
                    names,
                    data: with(data, "node", &*node),
                });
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
            add("node", UPDATED, with(state, "answers", true));
            add("verdict", UPDATED, pick(&ha, &["verdict", "checks"]));
            add("leader", UPDATED, pick(&ha, &["leaders"]));
            add(
                "replication",
                latest("cluster.replication"),
                pick(&ha, &["sessions", "session_lag_ms", "links"]),
            );
        }
        let history = self.ask(None, "ShowHaHistory", &Value::Null).await?;
        let names = Names {
            added: "failover.phase",
            changed: "failover.phase",
            ..Names::default()
        };
        let film = |it: &Value| Row {
            key: format!("failover/{}/{}", word(it, "group"), word(it, "epoch")),
            names,
            data: it.clone(),
        };
        rows.extend(
            list(&history, "changes")
                .filter(|it| word(it, "change") == "took")
                .take(10)
                .map(film),
        );
        Some(rows)
    }

    async fn config(&self) -> Option<Vec<Row>> {
        let row = |(node, reply): (String, Option<Value>)| {
            let data = pick(&reply?, &["node", "config_revision"]);
            Some(Row {
                key: node,
                names: each("config.running"),
                data,
            })
        };
        Some(
            self.both("ShowHa", &Value::Null)
                .await
                .into_iter()
                .filter_map(row)
                .collect::<Vec<_>>(),
        )
        .filter(|rows| !rows.is_empty())
    }

    async fn system(&self) -> Option<Vec<Row>> {
        let data = pick(
            &self.ask(None, "ShowVersion", &Value::Null).await?,
            &["node", "router", "version"],
        );
        Some(vec![Row {
            key: "node".to_owned(),
            names: each("system.notice"),
            data,
        }])
    }
}

fn list<'a>(object: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    object
        .get(name)
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
}

fn word(object: &Value, name: &str) -> String {
    object
        .get(name)
        .and_then(Value::as_str)
        .unwrap_or_default()
        .to_owned()
}

fn pick(object: &Value, names: &[&str]) -> Value {
    names
        .iter()
        .map(|name| (*name, object.get(name).cloned().unwrap_or_default()))
        .collect()
}

fn with(mut object: Value, name: &str, value: impl Into<Value>) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.insert(name.to_owned(), value.into());
    }
    object
}
