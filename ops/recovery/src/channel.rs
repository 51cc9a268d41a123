//! Subscription channels and their query filters.
//!
//! Each query field is compared with the field of the same name in a message's data. Data without that field
//! matches.

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use types::alarm::Severity;
use types::stat::Metric;

use crate::error::RequestError;
use crate::{Role, history};

/// Maximum size of a subscription query, which every message repeats.
const MAX_SUBSCRIPTION_QUERY_BYTES: usize = 2_048;

/// Maximum number of sessions in the ranking of the busiest forwarded sessions.
pub const MAX_TOP_SESSIONS: u64 = 50;

/// A channel that clients can subscribe to.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Channel {
    /// Active alarms and their changes.
    Alarms,
    /// The cluster's event log.
    Events,
    /// Values of the registered metrics.
    Metrics,
    /// The sessions of the data plane.
    Sessions,
    /// The state of the VRRP virtual routers.
    Vrrp,
    /// The HA status: nodes, overall state, Raft leaders and failovers.
    #[serde(alias = "ha")]
    Cluster,
    /// The routes in the FIB and RIB.
    Routes,
    /// Network interfaces.
    Interfaces,
    /// Configuration commits.
    Config,
    /// The identity of the serving node.
    System,
}

#[derive(Clone, Copy)]
enum QueryFieldType {
    Text,
    Number,
    Flag,
    OneOf(&'static [&'static str]),
    Severity,
    Topics,
    Metrics,
    Labels,
    Interval,
    BackfillSpan,
    TopCount,
    Prefix,
}

const EVENT_TOPICS: &[&str] = &[
    "admin", "alarm", "audit", "config", "ha", "routing", "system", "traffic",
];

impl Channel {
    /// All channels, in declaration order.
    #[rustfmt::skip]
    pub const ALL: [Self; 10] = [
        Self::Alarms, Self::Events, Self::Metrics, Self::Sessions, Self::Vrrp,
        Self::Cluster, Self::Routes, Self::Interfaces, Self::Config, Self::System,
    ];

    /// The channel's name in the WebSocket protocol.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Alarms => "alarms",
            Self::Events => "events",
            Self::Metrics => "metrics",
            Self::Sessions => "sessions",
            Self::Vrrp => "vrrp",
            Self::Cluster => "cluster",
            Self::Routes => "routes",
            Self::Interfaces => "interfaces",
            Self::Config => "config",
            Self::System => "system",
        }
    }

    pub(crate) const fn required_role(self) -> Role {
        match self {
            Self::System => Role::Anonymous,
            Self::Config => Role::Operator,
            Self::Alarms
            | Self::Events
            | Self::Metrics
            | Self::Sessions
            | Self::Vrrp
            | Self::Cluster
            | Self::Routes
            | Self::Interfaces => Role::Viewer,
        }
    }

    /// Whether the channel carries entries of the cluster's event log.
    pub(crate) const fn carries_event_log(self) -> bool {
        !matches!(
            self,
            Self::Metrics | Self::Sessions | Self::Routes | Self::System
        )
    }

    pub(crate) const fn has_snapshot(self) -> bool {
        !matches!(self, Self::Events)
    }

    #[rustfmt::skip]
    const fn query_fields(self) -> &'static [(&'static str, QueryFieldType)] {
        use QueryFieldType::{Flag, Number, OneOf, Text};
        match self {
            Self::Alarms => &[("severity_min", QueryFieldType::Severity), ("category", Text), ("node", Text), ("shelved", Flag)],
            Self::Events => &[("types", QueryFieldType::Topics), ("severity_min", QueryFieldType::Severity), ("node", Text)],
            Self::Metrics => &[("ids", QueryFieldType::Metrics), ("filters", QueryFieldType::Labels), ("interval_s", QueryFieldType::Interval),
                ("mode", OneOf(&["sample", "on_change"])), ("node", Text), ("backfill", QueryFieldType::BackfillSpan)],
            Self::Sessions => &[("summary", Flag), ("stream", Flag), ("service", Text), ("tenant", Text), ("proto", Text),
                ("top", QueryFieldType::TopCount)],
            Self::Vrrp => &[("vrid", Number), ("interface", Text), ("node", Text)],
            Self::Routes => &[("table", OneOf(&["fib", "rib"])), ("family", OneOf(&["ipv4", "ipv6"])), ("protocol", Text), ("prefix", QueryFieldType::Prefix),
                ("vrf", OneOf(&["default"]))],
            Self::Interfaces => &[("name", Text), ("node", Text)],
            Self::Cluster | Self::Config | Self::System => &[],
        }
    }
}

impl QueryFieldType {
    /// Returns a description of the expected type if `value` is invalid for it, and `None` if it is valid.
    fn expected_type_if_invalid(self, value: &Value) -> Option<String> {
        let is_among = |words: &[&str], value: &Value| {
            value.as_str().is_some_and(|word| words.contains(&word))
        };
        let is_list = |of: &dyn Fn(&Value) -> bool| {
            let list = value.as_array();
            list.is_some_and(|all| !all.is_empty() && all.iter().all(of))
        };
        let (number, labels) = (value.as_u64(), value.as_object());
        let expect = |is_valid: bool, wanted: &str| (!is_valid).then(|| wanted.to_owned());
        match self {
            Self::Text => expect(value.is_string(), "a string"),
            Self::Number => expect(value.is_u64(), "a whole number"),
            Self::Flag => expect(value.is_boolean(), "true or false"),
            Self::OneOf(words) => expect(is_among(words, value), &words.join(" or ")),
            Self::Severity => expect(
                parse_severity(value).is_some(),
                "info, minor, major or critical",
            ),
            Self::Topics => expect(
                is_list(&|it| is_among(EVENT_TOPICS, it)),
                &format!("a list of {}", EVENT_TOPICS.join(", ")),
            ),
            Self::Metrics => expect(
                is_list(&|it| it.as_str().and_then(Metric::find).is_some()),
                "a list of paths from /api/v1/catalog",
            ),
            Self::Labels => expect(
                labels.is_some_and(|all| all.values().all(Value::is_string)),
                "an object of strings",
            ),
            Self::Interval => expect(
                matches!(number, Some(5 | 10 | 60 | 300)),
                "5, 10, 60 or 300",
            ),
            Self::BackfillSpan => expect(
                history::parse_backfill_span(value).is_some(),
                "a time such as 90s or 15m, and 1h at most",
            ),
            Self::TopCount => expect(
                matches!(number, Some(1..=MAX_TOP_SESSIONS)),
                &format!("1 to {MAX_TOP_SESSIONS}"),
            ),
            Self::Prefix => expect(
                parse_prefix(value).is_some(),
                "a prefix such as 192.0.2.0/24",
            ),
        }
    }
}

fn parse_prefix(text: &Value) -> Option<IpNet> {
    text.as_str()?.parse().ok().as_ref().map(IpNet::trunc)
}

fn parse_severity(word: &Value) -> Option<Severity> {
    let found = Severity::KEYWORDS.iter().find(|(known, _)| word == known);
    found.map(|(_, severity)| *severity)
}

/// The subject of a subscription: a channel with a validated query.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub(crate) struct Topic {
    pub(crate) channel: Channel,
    pub(crate) query: Map<String, Value>,
}

impl Topic {
    /// Parses and validates one subscription `entry`. `index` is its position in the request's list, for error
    /// messages.
    pub(crate) fn parse_subscription(index: usize, entry: &Value) -> Result<Self, RequestError> {
        let name = entry.get("channel").unwrap_or(&Value::Null);
        let channel = Channel::deserialize(name)
            .map_err(|_| RequestError::BadSubscription(index, "unknown channel".to_owned()))?;
        let wrong = |why: String| RequestError::BadQuery(index, channel, why);
        let query = match entry.get("query") {
            None => Map::new(),
            Some(whole @ Value::Object(query))
                if whole.to_string().len() <= MAX_SUBSCRIPTION_QUERY_BYTES =>
            {
                query.clone()
            }
            Some(_) => {
                let why = format!(
                    "query must be an object of {MAX_SUBSCRIPTION_QUERY_BYTES} bytes at most"
                );
                return Err(wrong(why));
            }
        };
        let fields = channel.query_fields();
        for (name, value) in &query {
            let Some((_, field_type)) = fields.iter().find(|(known, _)| known == name) else {
                let known: Vec<_> = fields.iter().map(|(known, _)| *known).collect();
                let known = known.join(", ");
                let why = format!("unknown field {name}; valid fields: {known}");
                return Err(wrong(why));
            };
            if let Some(wanted) = field_type.expected_type_if_invalid(value) {
                return Err(wrong(format!("{name} must be {wanted}")));
            }
        }
        if channel == Channel::Metrics && !query.contains_key("ids") {
            return Err(wrong("ids is missing".to_owned()));
        }
        Ok(Self { channel, query })
    }

    /// The lowest role that could receive any message of this topic.
    pub(crate) fn min_required_role(&self) -> Role {
        let is_guarded = |it: &Value| matches!(it.as_str(), Some("admin" | "audit" | "config"));
        match self.query.get("types").and_then(Value::as_array) {
            Some(types) if types.iter().all(is_guarded) => Role::Operator,
            Some(_) | None => self.channel.required_role(),
        }
    }

    pub(crate) fn json_len(&self) -> usize {
        json!(self).to_string().len()
    }

    pub(crate) fn metrics_interval_s(&self) -> u64 {
        let requested = self.query.get("interval_s").and_then(Value::as_u64);
        requested.unwrap_or(5).max(1)
    }

    /// Whether a message with `data` matches the query.
    pub(crate) fn matches(&self, data: &Value) -> bool {
        let matches_default = |name: &str, value: Value| {
            self.query.contains_key(name) || data.get(name).is_none_or(|it| *it == value)
        };
        let is_unranked = self.query.contains_key("top") || data.get("rank").is_none();
        let is_usual = matches_default("table", json!("fib"))
            && matches_default("stream", json!(false))
            && is_unranked;
        let mut filters = self.query.iter();
        is_usual && filters.all(|(name, wanted)| field_matches(name, wanted, data))
    }
}

fn field_matches(name: &str, wanted: &Value, data: &Value) -> bool {
    let field = |name| data.get(name).unwrap_or(&Value::Null);
    let listed = wanted.as_array().into_iter().flatten();
    let mut listed = listed.filter_map(Value::as_str);
    match name {
        "severity_min" => parse_severity(field("severity")) >= parse_severity(wanted),
        "node" if wanted == "all" => true,
        "prefix" => data
            .get(name)
            .is_none_or(|it| parse_prefix(it) == parse_prefix(wanted)),
        "shelved" => *wanted == !field("shelved").is_null(),
        "stream" => *wanted == true || data.get("stream").is_none(),
        "summary" => *wanted == true || data.get("total").is_none(),
        "top" => field("rank").as_u64() <= wanted.as_u64(),
        "vrid" | "interface" if field("virtual_routers").is_array() => {
            let mut routers = field("virtual_routers").as_array().into_iter().flatten();
            routers.any(|it| it.get(name) == Some(wanted))
        }
        "types" => listed.any(|word| match field("topic").as_str().unwrap_or_default() {
            "audit" | "config" if word == "admin" => true,
            "routing" if word == "traffic" => true,
            topic => topic == word,
        }),
        "ids" => {
            let id = field("id").as_str().unwrap_or_default();
            listed.any(|path| path == id || id.strip_prefix("/stats/") == Some(path))
        }
        "filters" => {
            let mut labels = wanted.as_object().into_iter().flatten();
            labels.all(|(label, value)| field("labels").get(label) == Some(value))
        }
        _ => data.get(name).is_none_or(|it| it == wanted),
    }
}
