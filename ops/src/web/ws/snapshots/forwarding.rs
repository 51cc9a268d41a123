//! Snapshots of the interface, VRRP, route and session channels.

use recovery::{MAX_TOP_SESSIONS, Row, RowEventTypes};
use serde_json::{Value, json};

use super::{
    SnapshotSource, array_field, event_types_for_every_change, event_types_for_latest_only,
    new_row, select_fields, string_field, with_field,
};

/// Maximum number of routes listed on the `routes` channel. With more, only the count is sent.
const MAX_LISTED_ROUTES: u64 = 2_000;
const MAX_LISTED_SESSIONS: u64 = 500;

impl SnapshotSource<'_> {
    pub(super) async fn interface_rows(&self) -> Vec<Row> {
        let state = "name device admin oper redundancy mac addresses";
        let rates = "name rx_packets rx_bytes tx_packets tx_bytes drops";
        let views = [
            (event_types_for_every_change("interface.updated"), state),
            (event_types_for_latest_only("interface.rates"), rates),
        ];
        let list = ("ShowInterfaces", "interfaces");
        self.fetch_rows_from_both_nodes(list, &["name"], views)
            .await
    }

    pub(super) async fn vrrp_rows(&self) -> Vec<Row> {
        let state =
            "interface vrid family state priority_effective active_router transitions addresses";
        let timers =
            "interface vrid family interval_ms down_interval_us adverts_sent adverts_received";
        let views = [
            (event_types_for_every_change("vrrp.updated"), state),
            (event_types_for_latest_only("vrrp.timers"), timers),
        ];
        let (list, keys) = (("ShowVrrp", "virtual_routers"), ["interface", "family"]);
        self.fetch_rows_from_both_nodes(list, &keys, views).await
    }

    pub(super) async fn route_rows(&self) -> Option<Vec<Row>> {
        let event_types = RowEventTypes {
            added: "route.added",
            changed: "route.changed",
            removed: "route.withdrawn",
            sends_only_latest_change: true,
        };
        let mut rows = Vec::new();
        for (table, call) in [("fib", "ShowFib"), ("rib", "ShowRib")] {
            let (total, routes) = self.route_count_and_list(call).await?;
            let data =
                json!({ "table": table, "total": total, "is_listed": total <= MAX_LISTED_ROUTES });
            let summary = event_types_for_latest_only("routes.summary");
            rows.push(new_row(table.to_owned(), summary, data));
            for route in routes {
                let [prefix, origin, via] =
                    ["prefix", "origin", "via"].map(|name| string_field(&route, name));
                let family = if prefix.contains(':') { "ipv6" } else { "ipv4" };
                let interface = string_field(&route, "interface");
                let key = format!("{table} {prefix} {origin} {via} {interface}");
                let data = with_field(with_field(route, "table", table), "family", family);
                let data = with_field(data, "protocol", origin);
                rows.push(new_row(key, event_types, data));
            }
        }
        Some(rows)
    }

    pub(super) async fn session_rows(&self) -> Option<Vec<Row>> {
        // Take the count from the HA status, because listing sessions makes the processors scan their tables.
        let ha = self.call_node(None, "ShowHa", &Value::Null).await?;
        let total = ha.get("sessions")?.as_u64()?;
        let (is_listed, mut rows) = (total <= MAX_LISTED_SESSIONS, Vec::new());
        if is_listed {
            let request = json!({ "limit": MAX_LISTED_SESSIONS });
            let reply = self.call_node(None, "ShowSessions", &request).await?;
            rows.extend(array_field(&reply, "sessions").map(session_row));
        }
        rows.push(Row {
            key: "summary".to_owned(),
            event_types: event_types_for_latest_only("sessions.summary"),
            data: json!({ "total": total, "is_listed": is_listed }),
        });
        Some(rows)
    }

    /// Ranks the busiest sessions of both nodes. Each node measures only the traffic that it forwards.
    pub(in crate::web) async fn top_session_rows(&self) -> Vec<Row> {
        let request = json!({ "limit": MAX_TOP_SESSIONS, "top_bandwidth": true });
        let replies = self.call_both_nodes("ShowSessions", &request).await;
        let mut all = Vec::new();
        for (node, reply) in &replies {
            let sessions = reply.iter().flat_map(|it| array_field(it, "sessions"));
            all.extend(sessions.map(|it| (node, it)));
        }
        let rate = |it: &Value| it.get("bits_per_second").and_then(Value::as_u64);
        all.sort_by_key(|(_, it)| std::cmp::Reverse(rate(it)));
        let row = |(rank, (node, it)): (u64, (&String, &Value))| {
            let data = with_field(session_summary(it), "rank", rank);
            let data = with_field(data, "node", node.as_str());
            Row {
                key: format!("top/{rank:02}"),
                event_types: event_types_for_latest_only("sessions.top"),
                data: with_field(data, "bits_per_second", rate(it)),
            }
        };
        (1..=MAX_TOP_SESSIONS).zip(all).map(row).collect()
    }

    /// Calls the gRPC method `call` on both nodes and builds two rows, one for each of `views`, for every item in the
    /// replies' list `name`.
    async fn fetch_rows_from_both_nodes(
        &self,
        (call, name): (&str, &str),
        keys: &[&str],
        views: [(RowEventTypes, &str); 2],
    ) -> Vec<Row> {
        let mut rows = Vec::new();
        for (node, reply) in self.call_both_nodes(call, &Value::Null).await {
            for item in reply.iter().flat_map(|reply| array_field(reply, name)) {
                let key: Vec<_> = keys.iter().map(|key| string_field(item, key)).collect();
                let key = key.join("/");
                rows.extend(views.map(|(event_types, fields)| Row {
                    key: format!("{}/{node}/{key}", event_types.changed),
                    event_types,
                    data: with_field(select_fields(item, fields), "node", &*node),
                }));
            }
        }
        rows
    }

    /// Calls the gRPC method `call` and returns the number of routes, with the routes unless there are too many.
    async fn route_count_and_list(&self, call: &str) -> Option<(u64, Vec<Value>)> {
        let first = self.call_node(None, call, &json!({ "limit": 1 })).await?;
        let total = first.get("total")?.as_u64()?;
        if total > MAX_LISTED_ROUTES {
            return Some((total, Vec::new()));
        }
        let request = json!({ "limit": MAX_LISTED_ROUTES });
        let reply = self.call_node(None, call, &request).await?;
        Some((total, array_field(&reply, "routes").cloned().collect()))
    }
}

fn session_row(it: &Value) -> Row {
    let event_types = RowEventTypes {
        added: "session.created",
        changed: "session.moved",
        removed: "session.closed",
        sends_only_latest_change: true,
    };
    let data = with_field(session_summary(it), "stream", true);
    new_row(string_field(it, "id"), event_types, data)
}

/// The identifying fields of a session.
fn session_summary(it: &Value) -> Value {
    let flow = it.get("forward").unwrap_or(&Value::Null);
    let flow = select_fields(
        flow,
        "interface src_ip src_port dst_ip dst_port nat_ip nat_port",
    );
    let named = select_fields(it, "id service tenant owner");
    let named = with_field(named, "proto", string_field(it, "protocol"));
    with_field(named, "forward", flow)
}
