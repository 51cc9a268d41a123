//! The configuration schema: branches, leaves, value types and defaults.
//!
//! Parser, validation, help and manual all read these tables, so they stay consistent. The schema has only leaves that
//! are implemented. Each module declares its part with the macros of `declare.rs`, which also generate the structs of
//! [`valid`](crate::valid).
//!
//! ```text
//! branch  config > authority > router <name> > node <name> > …      a container, or a list with keys
//! leaf    … > vrrp > vrid                                            one value, or several
//! ```

#![allow(
    clippy::doc_markdown,
    rustdoc::bare_urls,
    rustdoc::invalid_html_tags,
    reason = "the doc comments of settings are help text for operators"
)]

use core::fmt;

use types::ClusterVersion;

#[macro_use]
mod declare;

pub mod access;
pub mod alarm;
pub mod api;
pub mod authority;
pub mod backup;
pub mod bgp;
pub mod broadcast_relay;
pub mod certificate;
pub mod delegation;
pub mod dhcp;
pub mod dhcp_client;
pub mod directory;
pub mod dns;
pub mod dynamic_dns;
pub mod firewall;
pub mod host;
pub mod host_service;
pub mod interface;
pub mod kind;
pub mod metrics;
pub mod multicast;
pub mod nat;
pub mod node;
pub mod notifications;
pub mod openvpn;
pub mod ospf;
pub mod peer;
pub mod peer_keys;
pub mod policy;
pub mod port_forward;
pub mod redundancy;
pub mod remote_access;
pub mod router;
pub mod router_advertisement;
pub mod routing;
pub mod schedule;
pub mod service_route;
pub mod session_records;
pub mod shaping;
pub mod snmp;
pub mod telemetry;
pub mod time;
pub mod tunnel;
pub mod uplink;

use authority::AUTHORITY;
pub use kind::term::ConditionValueKind;
pub use kind::{InvalidValue, Kind};

/// A child of a schema branch.
#[derive(Clone, Copy, Debug)]
pub enum Item {
    /// A container or a list.
    Branch(&'static Branch),
    /// A leaf, which holds one value or a list of values.
    Leaf(&'static Leaf),
}

impl Item {
    /// The item's keyword in the configuration.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Branch(branch) => branch.name,
            Self::Leaf(leaf) => leaf.name,
        }
    }

    /// The item's one-line help text.
    pub const fn help(&self) -> &'static str {
        match self {
            Self::Branch(branch) => branch.help,
            Self::Leaf(leaf) => leaf.help,
        }
    }
}

/// An inner node of the schema: a container (no keys), or a list whose entries are identified by keys.
#[derive(Debug)]
pub struct Branch {
    /// The branch's keyword in the configuration.
    pub name: &'static str,
    /// The leaves that identify a list entry; empty for a container.
    pub keys: &'static [&'static Leaf],
    /// The child items, in display order.
    pub items: &'static [Item],
    /// The cluster version that introduced this branch; `None` if every supported version has it.
    pub min_cluster_version: Option<ClusterVersion>,
    /// One-line help text.
    pub help: &'static str,
}

impl Branch {
    const fn as_item(&'static self) -> Item {
        Item::Branch(self)
    }

    /// Whether this branch is one of `branches`, which are compared by identity.
    pub(crate) fn is_one_of(&self, branches: &[&Self]) -> bool {
        branches.iter().any(|it| core::ptr::eq(*it, self))
    }

    /// Finds the child item called `name`, ignoring case. Keys are not searched.
    pub fn item(&self, name: &str) -> Option<Item> {
        let mut items = self.items.iter().copied();
        items.find(|item| item.name().eq_ignore_ascii_case(name))
    }

    /// The child items that are leaves. Keys are not included.
    pub(crate) fn leaves(&self) -> impl Iterator<Item = &'static Leaf> {
        self.items.iter().filter_map(|item| match *item {
            Item::Leaf(leaf) => Some(leaf),
            Item::Branch(_) => None,
        })
    }

    /// All keywords that are valid in this branch: keys first, then items.
    pub fn keywords(&self) -> impl Iterator<Item = &'static str> + '_ {
        let keys = self.keys.iter().map(|key| key.name);
        keys.chain(self.items.iter().map(Item::name))
    }
}

/// The schema of one configuration value, or of a list of values.
#[derive(Debug)]
pub struct Leaf {
    /// The leaf's keyword in the configuration.
    pub name: &'static str,
    /// The value type, which determines the accepted values.
    pub kind: Kind,
    /// Whether the leaf is required, optional, has a default or takes several values.
    pub cardinality: Presence,
    /// Unit of a number, such as `ms`; empty when it has none.
    pub unit: &'static str,
    /// What changing this leaf can disrupt on a running node.
    pub change_impact: ChangeImpact,
    /// The cluster version that introduced this leaf; `None` if every supported version has it.
    pub min_cluster_version: Option<ClusterVersion>,
    /// One-line help text.
    pub help: &'static str,
}

impl Leaf {
    const fn as_item(&'static self) -> Item {
        Item::Leaf(self)
    }

    const fn help(mut self, help: &'static str) -> Self {
        self.help = help;
        self
    }

    const fn required(mut self) -> Self {
        self.cardinality = Presence::Required;
        self
    }

    const fn default(mut self, value: &'static str) -> Self {
        self.cardinality = Presence::Default(value);
        self
    }

    const fn at_least_one(mut self) -> Self {
        self.cardinality = Presence::AtLeastOne;
        self
    }

    const fn repeatable(mut self) -> Self {
        self.cardinality = Presence::Any;
        self
    }

    const fn since(mut self, version: ClusterVersion) -> Self {
        self.min_cluster_version = Some(version);
        self
    }

    const fn unit(mut self, unit: &'static str) -> Self {
        self.unit = unit;
        self
    }

    const fn disturbs(mut self, impact: ChangeImpact) -> Self {
        self.change_impact = impact;
        self
    }

    /// The leaf's default value, if it has one.
    pub const fn default_value(&self) -> Option<&'static str> {
        match self.cardinality {
            Presence::Default(value) => Some(value),
            Presence::Required | Presence::Optional | Presence::AtLeastOne | Presence::Any => None,
        }
    }

    /// Whether the leaf takes several values, one per line.
    pub const fn is_list(&self) -> bool {
        match self.cardinality {
            Presence::AtLeastOne | Presence::Any => true,
            Presence::Required | Presence::Optional | Presence::Default(_) => false,
        }
    }

    /// Whether a change takes effect only when the process starts again.
    pub const fn needs_restart(&self) -> bool {
        matches!(self.change_impact, ChangeImpact::Restart)
    }
}

/// How many values a leaf takes, and what applies if it is omitted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Presence {
    /// The leaf must be set.
    Required,
    /// The leaf may be omitted and has no default.
    Optional,
    /// The leaf has this value if it is omitted.
    Default(&'static str),
    /// The leaf takes one or more values.
    AtLeastOne,
    /// The leaf takes zero or more values.
    Any,
}

/// What changing a leaf can disrupt on a running node.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum ChangeImpact {
    /// The change disrupts nothing.
    None,
    /// The change can affect the sessions that the leaf applies to.
    Flow,
    /// The change can disrupt all traffic of one interface.
    Interface,
    /// The change can cause a failover.
    Failover,
    /// The change needs a restart of the node's process.
    Restart,
}

impl fmt::Display for ChangeImpact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::None => "none",
            Self::Flow => "flow",
            Self::Interface => "interface",
            Self::Failover => "failover",
            Self::Restart => "restart",
        })
    }
}

/// A comment on a list entry. Unlike a `#` comment, it is a setting, which forms and JSON have too.
pub static DESCRIPTION: Leaf =
    declare::leaf("description", Kind::Text).help("A comment that 'show config' prints.");

branches! {
    /// The configuration that all members share.
    CONFIG = container("config") {
        AUTHORITY;
    }
}

/// Idle timeouts of a protocol, for traffic that no session-type matches.
#[derive(Debug)]
pub struct DefaultIdleTimeouts {
    /// The protocol name, such as `tcp`.
    pub protocol: &'static str,
    /// Idle timeout of an established session, in milliseconds.
    pub established_timeout_ms: u64,
    /// Idle timeout until the session is established, in milliseconds.
    pub unestablished_timeout_ms: u64,
}

/// Idle timeouts of TCP sessions that match no session-type. Hosts send their first keepalive after two hours (RFC 5382
/// REQ-5).
pub static TCP_TIMEOUTS: DefaultIdleTimeouts = DefaultIdleTimeouts {
    protocol: "tcp",
    established_timeout_ms: 7_440_000,
    unestablished_timeout_ms: 10_000,
};

/// Idle timeouts of UDP sessions that match no session-type. Flows without a reply get the same timeout, because RFC
/// 4787 REQ-5 requires at least two minutes.
pub static UDP_TIMEOUTS: DefaultIdleTimeouts = DefaultIdleTimeouts {
    protocol: "udp",
    established_timeout_ms: 180_000,
    unestablished_timeout_ms: 180_000,
};

/// Idle timeouts of ICMP and ICMPv6 sessions that match no session-type.
pub static ICMP_TIMEOUTS: DefaultIdleTimeouts = DefaultIdleTimeouts {
    protocol: "icmp",
    established_timeout_ms: 10_000,
    unestablished_timeout_ms: 10_000,
};

/// A schema item with its path and depth, as yielded by `walk`.
#[derive(Clone, Debug)]
pub struct SchemaEntry {
    /// The keywords from the root, without `config`; keys are in angle brackets.
    pub path: String,
    /// The branch or leaf at this path.
    pub item: Item,
    /// Whether the item is a key of its parent list.
    pub is_key: bool,
    /// Nesting depth; `authority` is at depth 1.
    pub depth: usize,
}

/// Iterates over all schema items, parents before their children.
pub fn walk() -> impl Iterator<Item = SchemaEntry> {
    let mut pending = vec![SchemaEntry {
        path: String::new(),
        item: Item::Branch(&CONFIG),
        is_key: false,
        depth: 0,
    }];
    core::iter::from_fn(move || {
        let place = pending.pop()?;
        if let Item::Branch(branch) = place.item {
            // Pushed backwards, so that they come out in the order of the tables.
            pending.extend(child_entries(&place, branch).into_iter().rev());
        }
        Some(place)
    })
    .skip(1) // `config` itself has neither a path nor anything to say
}

fn child_entries(parent: &SchemaEntry, branch: &'static Branch) -> Vec<SchemaEntry> {
    let place = |item: Item, is_key: bool| {
        let mut path = parent.path.clone();
        if !path.is_empty() {
            path.push(' ');
        }
        path.push_str(item.name());
        if let Item::Branch(list) = item {
            for key in list.keys {
                path.extend([" <", key.name, ">"]);
            }
        }
        SchemaEntry {
            path,
            item,
            is_key,
            depth: parent.depth + 1,
        }
    };
    let keys = branch.keys.iter().map(|key| place(Item::Leaf(key), true));
    let items = branch.items.iter().map(|item| place(*item, false));
    keys.chain(items).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_is_valid_for_its_leaf() {
        for place in walk() {
            if let Item::Leaf(leaf) = place.item
                && let Some(value) = leaf.default_value()
            {
                assert!(leaf.kind.check(value).is_ok(), "{}", place.path);
            }
        }
    }

    #[test]
    fn every_item_has_a_help_sentence_and_a_unique_name() {
        for place in walk() {
            let help = place.item.help();
            assert!(help.ends_with('.') && help.len() > 10, "{}", place.path);
            if let Item::Branch(branch) = place.item {
                let mut words: Vec<_> = branch.keywords().collect();
                words.sort_unstable();
                words.dedup();
                assert_eq!(words.len(), branch.keywords().count(), "{}", place.path);
            }
        }
    }

    #[test]
    fn schema_walk_reaches_the_deepest_leaf() {
        let paths: Vec<_> = walk().map(|place| place.path).collect();
        let deepest = "authority router <name> node <name> device-interface <name> \
                       network-interface <name> address <ip-address> utility-ip-address";
        assert!(paths.iter().any(|path| path == deepest), "{paths:#?}");
    }
}
