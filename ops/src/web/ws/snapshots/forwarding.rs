//! Snapshots of the interface, VRRP, route and session channels.

use recovery::{Names, Row, TOP};
use serde_json::{Value, json};

use super::{SnapshotSource, each, latest, list, pick, with, word};

/// With more routes or sessions than this, their channel has only the number.
const ROUTES: u64 = 2_000;
const SESSIONS: u64 = 500;

impl SnapshotSource<'_> {
    pub(super) async fn interfaces(&self) -> Vec<Row> {
        let state = (
            each("interface.updated"),
            &[
                "name",
                "device",
                "admin",
                "oper",
                "redundancy",
                "mac",
                "addresses",
            ][..],
        );
        let rates = (
            latest("interface.rates"),
            &[
                "name",
                "rx_packets",
                "rx_bytes",
                "tx_packets",
                "tx_bytes",
                "drops",
            ][..],
        );
        self.tables(("ShowInterfaces", "interfaces"), &["name"], [state, rates])
            .await
    }

    pub(super) async fn vrrp(&self) -> Vec<Row> {
        let state = &[
            "interface",
            "vrid",
            "family",
            "state",
            "priority_effective",
            "active_router",
            "transitions",
            "addresses",
        ][..];
        let timers = &[
            "interface",
            "vrid",
            "family",
            "interval_ms",
            "down_interval_us",
            "adverts_sent",
            "adverts_received",
        ][..];
        let views = [
            (each("vrrp.updated"), state),
            (latest("vrrp.timers"), timers),
        ];
        self.tables(
            ("ShowVrrp", "virtual_routers"),
            &["interface", "family"],
            views,
        )
        .await
    }

    pub(super) async fn routes(&self) -> Option<Vec<Row>> {
        let names = Names {
            added: "route.added",
            changed: "route.changed",
            removed: "route.withdrawn",
            is_conflated: true,
        };
        let mut rows = Vec::new();
        for (table, call) in [("fib", "ShowFib"), ("rib", "ShowRib")] {
            let (total, routes) = self.few(call, "routes", ROUTES).await?;
            let data = json!({ "table": table, "total": total, "is_listed": total <= ROUTES });
            rows.push(Row {
                key: table.to_owned(),
                names: latest("routes.summary"),
                data,
            });
            for route in routes {
                let [prefix, origin, via] =
                    ["prefix", "origin", "via"].map(|name| word(&route, name));
                let family = if prefix.contains(':') { "ipv6" } else { "ipv4" };
                let key = format!(
                    "{table} {prefix} {origin} {via} {}",
                    word(&route, "interface")
                );
                rows.push(Row {
                    key,
                    names,
                    data: with(
                        with(with(route, "table", table), "family", family),
                        "protocol",
                        origin,
                    ),
                });
            }
        }
        Some(rows)
    }

    pub(super) async fn sessions(&self) -> Option<Vec<Row>> {
        // Who asks for sessions makes the processors walk their tables; the verdict has the number.
        let total = self
            .ask(None, "ShowHa", &Value::Null)
            .await?
            .get("sessions")?
            .as_u64()?;
        let listed = if total <= SESSIONS {
            Some(
                self.ask(None, "ShowSessions", &json!({ "limit": SESSIONS }))
                    .await?,
            )
        } else {
            None
        };
        let summary = Row {
            key: "summary".to_owned(),
            names: latest("sessions.summary"),
            data: json!({ "total": total, "is_listed": listed.is_some() }),
        };
        Some(
            listed
                .iter()
                .flat_map(|reply| list(reply, "sessions"))
                .map(session)
                .chain([summary])
                .collect(),
        )
    }

    /// The busiest sessions of both nodes: each knows what it has forwarded itself.
    pub(in crate::web) async fn top(&self) -> Vec<Row> {
        let replies = self
            .both(
                "ShowSessions",
                &json!({ "limit": TOP, "top_bandwidth": true }),
            )
            .await;
        let mut all = Vec::new();
        for (node, reply) in &replies {
            all.extend(
                reply
                    .iter()
                    .flat_map(|reply| list(reply, "sessions"))
                    .map(|it| (node, it)),
            );
        }
        let rate = |it: &Value| it.get("bits_per_second").and_then(Value::as_u64);
        all.sort_by_key(|(_, it)| std::cmp::Reverse(rate(it)));
        let row = |(rank, (node, it)): (u64, (&String, &Value))| Row {
            key: format!("top/{rank:02}"),
            names: latest("sessions.top"),
            data: with(
                with(with(brief(it), "rank", rank), "node", &**node),
                "bits_per_second",
                rate(it),
            ),
        };
        (1..=TOP).zip(all).map(row).collect()
    }

    /// Two rows for each item of both nodes' lists.
    async fn tables(
        &self,
        (call, name): (&str, &str),
        keys: &[&str],
        views: [(Names, &[&str]); 2],
    ) -> Vec<Row> {
        let mut rows = Vec::new();
        for (node, reply) in self.both(call, &Value::Null).await {
            for item in reply.iter().flat_map(|reply| list(reply, name)) {
                let key = keys
                    .iter()
                    .map(|key| word(item, key))
                    .collect::<Vec<_>>()
                    .join("/");
                rows.extend(views.map(|(names, fields)| Row {
                    key: format!("{}/{node}/{key}", names.changed),
                    names,
                    data: with(pick(item, fields), "node", &*node),
                }));
            }
        }
        rows
    }

    /// How many there are, and all of them if that is no more than `most`.
    async fn few(&self, call: &str, name: &str, most: u64) -> Option<(u64, Vec<Value>)> {
        let total = self
            .ask(None, call, &json!({ "limit": 1 }))
            .await?
            .get("total")?
            .as_u64()?;
        if total > most {
            return Some((total, Vec::new()));
        }
        Some((
            total,
            list(
                &self.ask(None, call, &json!({ "limit": most })).await?,
                name,
            )
            .cloned()
            .collect(),
        ))
    }
}

fn session(it: &Value) -> Row {
    let names = Names {
        added: "session.created",
        changed: "session.moved",
        removed: "session.closed",
        is_conflated: true,
    };
    Row {
        key: word(it, "id"),
        names,
        data: with(brief(it), "stream", true),
    }
}

/// What tells a session from others.
fn brief(it: &Value) -> Value {
    let flow = pick(
        it.get("forward").unwrap_or(&Value::Null),
        &[
            "interface",
            "src_ip",
            "src_port",
            "dst_ip",
            "dst_port",
            "nat_ip",
            "nat_port",
        ],
    );
    let named = pick(it, &["id", "service", "tenant", "owner"]);
    with(with(named, "proto", word(it, "protocol")), "forward", flow)
}
