//! Removes and rewrites the references to something that an object has deleted or renumbered.

use std::net::IpAddr;

use config::Entry;
use config::schema::authority::{
    ACCESS_POLICY, ALLOW_OR_DENY, SERVICE, SERVICE_DEFAULT_ACCESS, TENANT, TENANT_MEMBER,
};
use config::schema::firewall::{EGRESS_INTERFACE, INGRESS_INTERFACE, REACHABILITY_ASSERTION, RULE};
use config::schema::interface::{DEVICE_INTERFACE, INTERFACE_TENANT, NETWORK_INTERFACE};
use config::schema::nat::NAT_RULE;
use config::schema::node::NODE;
use config::schema::peer_keys::PEER_TENANT;
use config::schema::router::ROUTER;
use config::schema::routing::{NEXT_HOP_INTERFACE, STATIC_ROUTE};
use config::schema::service_route::{NEXT_HOP, SERVICE_ROUTE, SERVICE_ROUTE_PEER};
use config::schema::tunnel::{ALLOWED_UPLINK, TUNNEL};
use config::schema::{ConditionValueKind as Condition, Item, Kind, Leaf};
use ipnet::IpNet;

use crate::Site;
use crate::policy::denies;
use crate::topology::parse_prefix;

/// Something that the configuration no longer has.
#[derive(Clone, Copy)]
pub(crate) enum Gone<'a> {
    /// A network-interface or a tunnel.
    Interface(&'a str),
    Tenant(&'a str),
    /// A host or an address-set.
    Set(&'a str),
    /// The hosts of these prefixes, whose addresses others may get next.
    Hosts(&'a [IpNet]),
}

const fn takes_addresses(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::Condition(Condition::Addresses)
            | Kind::Member(Condition::Addresses)
            | Kind::PrefixOrSubnet
            | Kind::AddressOrHost
    )
}

impl Gone<'_> {
    /// Whether `value` of `leaf` names it, apart from a leading `!`.
    fn is_named_by(self, leaf: &Leaf, value: &str) -> bool {
        let value = value.strip_prefix('!').unwrap_or(value);
        match (self, leaf.kind) {
            (
                Self::Interface(name),
                Kind::Reference("network-interface") | Kind::Condition(Condition::Interface),
            )
            | (
                Self::Tenant(name),
                Kind::Reference("tenant") | Kind::Condition(Condition::Tenant),
            )
            | (
                Self::Set(name),
                Kind::Condition(Condition::Addresses) | Kind::Member(Condition::Addresses),
            ) => value == name,
            (Self::Interface(name), kind) if takes_addresses(kind) => {
                value
                    .strip_prefix("subnet:")
                    .and_then(|it| it.split(':').next())
                    == Some(name)
            }
            (Self::Tenant(name), Kind::Source) => value.split('@').next() == Some(name),
            (Self::Tenant(name), Kind::DottedName) => {
                leaf.name.starts_with("tenant") && value == name
            }
            (Self::Hosts(prefixes), Kind::Condition(Condition::Addresses)) => {
                let host = parse_prefix(value).filter(|it| it.prefix_len() == it.max_prefix_len());
                host.is_some_and(|host| prefixes.iter().any(|it| it.contains(&host)))
            }
            _ => false,
        }
    }
}

/// `entry` and all blocks below it, the parents first.
fn with_descendants(entry: Entry, all: &mut Vec<Entry>) {
    let branches = entry.items().filter_map(|it| {
        if let Item::Branch(branch) = it {
            Some(branch)
        } else {
            None
        }
    });
    let children: Vec<_> = branches.flat_map(|it| entry.all(it)).collect();
    all.push(entry);
    for child in children {
        with_descendants(child, all);
    }
}

fn leaves_of(entry: &Entry) -> impl Iterator<Item = &'static Leaf> {
    entry.items().filter_map(|it| {
        if let Item::Leaf(leaf) = it {
            Some(leaf)
        } else {
            None
        }
    })
}

/// The name of `entry` in a sentence.
fn label(entry: &Entry) -> String {
    let words: Vec<_> = entry.path().words().collect();
    let skipped = if words.get(1) == Some(&"router") {
        3
    } else {
        1
    };
    words.get(skipped..).unwrap_or_default().join(" ")
}

/// Passes the addresses of `value` through `rewrite`. A leading `!` or tenant stays.
fn rewrite_value(value: &str, rewrite: &impl Fn(IpNet) -> Option<IpNet>) -> Option<String> {
    let (head, text) = value.split_at(value.rfind(['!', '@']).map_or(0, |it| it + 1));
    let parts = text.split('-').map(|part| {
        let Some(old) = parse_prefix(part) else {
            return Some(part.to_owned());
        };
        Some(match rewrite(old)? {
            new if new == old => part.to_owned(),
            new if part.parse::<IpAddr>().is_ok() => new.addr().to_string(),
            new => new.to_string(),
        })
    });
    Some(head.to_owned() + &parts.collect::<Option<Vec<_>>>()?.join("-"))
}

impl Site<'_> {
    /// All blocks, except those of other routers.
    fn entries(&self) -> Vec<Entry> {
        let (mut all, own) = (Vec::new(), self.router());
        with_descendants(self.authority(), &mut all);
        all.retain(|it| {
            it.path()
                .steps()
                .get(1)
                .is_none_or(|step| step.branch.name != ROUTER.name || step.keys == own.keys())
        });
        all
    }

    /// Removes every reference to `gone`. A rule that can no longer match goes too. Fails where that would allow more.
    pub(crate) fn forget(&mut self, gone: Gone<'_>) -> Result<(), String> {
        let mut entries = self.entries();
        // The rules and services also apply to the other routers.
        if let Gone::Interface(name) = gone
            && self
                .interfaces_of_all_routers()
                .iter()
                .any(|it| it.name() == name)
        {
            let router = self.router();
            entries.retain(|it| it.path().is_within(router.path()));
        }
        for entry in entries {
            let mut keys = entry.path().branch().keys.iter().zip(entry.keys());
            if keys.any(|(leaf, key)| gone.is_named_by(leaf, key)) {
                self.forget_entry(&entry)?;
                continue;
            }
            for leaf in leaves_of(&entry) {
                if entry
                    .values_with_secrets(leaf)
                    .any(|it| gone.is_named_by(leaf, it))
                    && self.reread(&entry).exists()
                {
                    self.forget_values(&entry, leaf, gone)?;
                }
            }
        }
        Ok(())
    }

    fn forget_values(
        &mut self,
        entry: &Entry,
        leaf: &'static Leaf,
        gone: Gone<'_>,
    ) -> Result<(), String> {
        let (removed, kept): (Vec<_>, Vec<_>) = entry
            .values(leaf)
            .into_iter()
            .partition(|it| gone.is_named_by(leaf, it));
        let is_plain = |it: &String| !it.starts_with('!');
        let has_conditions = [&RULE, &NAT_RULE, &REACHABILITY_ASSERTION]
            .iter()
            .any(|it| entry.is(it));
        let loses_exception =
            matches!(gone, Gone::Set(_) | Gone::Hosts(_)) && !removed.iter().all(is_plain);
        let is_emptied = removed.iter().any(is_plain) && !kept.iter().any(is_plain);
        if is_emptied && has_conditions {
            self.note(format!("This also deletes {}.", label(entry)));
            self.delete(entry);
        } else if is_emptied || loses_exception {
            return Err(format!(
                "{} still has {} {}: change that first",
                label(entry),
                leaf.name,
                removed.join(", ")
            ));
        } else {
            self.set(entry, leaf, kept);
        }
        Ok(())
    }

    /// Deletes an entry whose key has gone, and a route that has no other way then.
    fn forget_entry(&mut self, entry: &Entry) -> Result<(), String> {
        if !self.reread(entry).exists() {
            return Ok(());
        }
        self.delete(entry);
        let parent = self.parent_of(entry);
        let allows = |it: &Entry| it.says(&ALLOW_OR_DENY, "allow");
        let stays_closed = parent.is(&SERVICE) && parent.says(&SERVICE_DEFAULT_ACCESS, "private");
        if entry.is(&ACCESS_POLICY)
            && allows(entry)
            && !stays_closed
            && !parent.all(&ACCESS_POLICY).iter().any(allows)
        {
            return Err(format!(
                "{} allows only {}: change that first",
                label(&parent),
                entry.name()
            ));
        }
        let has_way = [&NEXT_HOP, &NEXT_HOP_INTERFACE, &SERVICE_ROUTE_PEER]
            .iter()
            .any(|it| !parent.all(it).is_empty());
        if (parent.is(&SERVICE_ROUTE) || parent.is(&STATIC_ROUTE)) && !has_way {
            self.delete(&parent);
        }
        Ok(())
    }

    fn interfaces_of_all_routers(&self) -> Vec<Entry> {
        let authority = self.authority();
        [
            authority.below(&[&ROUTER, &NODE, &DEVICE_INTERFACE, &NETWORK_INTERFACE]),
            authority.below(&[&ROUTER, &TUNNEL]),
        ]
        .concat()
    }

    /// Whether the senders of `tenant` are those of at most `count` interfaces, and no others.
    pub(crate) fn has_only_interfaces(&self, tenant: &str, count: usize) -> bool {
        let (authority, child_prefix) = (self.authority(), format!("{tenant}."));
        let mut users = self.interfaces_of_all_routers();
        users.retain(|it| it.says(&INTERFACE_TENANT, tenant));
        users.sort_by(|one, other| one.name().cmp(other.name()));
        users.dedup_by(|one, other| one.name() == other.name());
        let peers = authority.below(&[&ROUTER, &config::schema::peer_keys::PEER]);
        users.len() <= count
            && authority
                .child(&TENANT, &[tenant])
                .all(&TENANT_MEMBER)
                .is_empty()
            && !authority
                .all(&TENANT)
                .iter()
                .any(|it| it.name().starts_with(&child_prefix))
            && !peers
                .iter()
                .any(|it| it.values_with_secrets(&PEER_TENANT).any(|it| it == tenant))
    }

    /// Adds the tenant of a new network or tunnel. An existing one would give it that tenant's access.
    pub(crate) fn add_tenant(&mut self, name: &str) -> Result<(), String> {
        let tenant = self.authority().child(&TENANT, &[name]);
        if tenant.exists() {
            return Err(format!(
                "Name {name:?}: a tenant has this name already; choose another, or delete the tenant"
            ));
        }
        self.create(&tenant);
        Ok(())
    }

    /// Removes the references to the deleted network-interface or tunnel `entry`, and its tenant unless others have it.
    pub(crate) fn forget_interface(&mut self, entry: &Entry) -> Result<(), String> {
        self.forget(Gone::Interface(entry.name()))?;
        if let Some(tenant) = entry
            .value(&INTERFACE_TENANT)
            .filter(|it| self.has_only_interfaces(it, 0))
        {
            self.delete(&self.authority().child(&TENANT, &[&tenant]));
            self.forget(Gone::Tenant(&tenant))?;
        }
        Ok(())
    }

    /// Replaces the address `old` with `new` in every leaf that `is_meant`.
    pub(crate) fn replace_address(
        &mut self,
        [old, new]: [IpNet; 2],
        is_meant: impl Fn(&Leaf) -> bool,
    ) -> Result<(), String> {
        self.rewrite_addresses(is_meant, |it| Some(if it == old { new } else { it }))
    }

    /// Passes each address, prefix and end of a range in the leaves that `is_meant` through `rewrite`. Fails if that has no
    /// result for one.
    pub(crate) fn rewrite_addresses(
        &mut self,
        is_meant: impl Fn(&Leaf) -> bool,
        rewrite: impl Fn(IpNet) -> Option<IpNet>,
    ) -> Result<(), String> {
        let is_address = |it: &&Leaf| {
            takes_addresses(it.kind)
                || matches!(it.kind, Kind::Prefix | Kind::Address | Kind::Source)
        };
        for entry in self.entries() {
            let rewritten = |name: &str, value: &str| {
                rewrite_value(value, &rewrite).ok_or_else(|| {
                    format!(
                        "{} has {name} {value}, which has no place in the new subnet: change that first",
                        label(&entry)
                    )
                })
            };
            for leaf in leaves_of(&entry).filter(|it| is_address(it) && is_meant(it)) {
                let before = entry.values(leaf);
                let after = before.iter().map(|it| rewritten(leaf.name, it));
                let after = after.collect::<Result<Vec<_>, _>>()?;
                if before != after {
                    self.set(&entry, leaf, after);
                }
            }
            let mut keys = entry.path().branch().keys.iter();
            if let Some(key) = keys.find(|it| matches!(it.kind, Kind::Source) && is_meant(it)) {
                self.rename(&entry, &[&rewritten(key.name, entry.name())?]);
            }
        }
        Ok(())
    }

    /// Adds the uplink `name` wherever all `others` stand for the Internet. No rule admits traffic from it that way.
    pub(crate) fn extend_uplink_lists(&mut self, name: &str, others: &[String]) {
        for entry in self.entries().iter().filter(|_| !others.is_empty()) {
            let may_name = |leaf: &Leaf| {
                !entry.is(&NAT_RULE)
                    && (leaf.name != INGRESS_INTERFACE.name || !entry.is(&RULE) || denies(entry))
            };
            for leaf in [&INGRESS_INTERFACE, &EGRESS_INTERFACE, &ALLOWED_UPLINK] {
                for negation in ["", "!"]
                    .into_iter()
                    .filter(|it| entry.has(leaf) && (!it.is_empty() || may_name(leaf)))
                {
                    let values = self.reread(entry).values(leaf);
                    if others
                        .iter()
                        .all(|it| values.contains(&format!("{negation}{it}")))
                    {
                        self.set(
                            entry,
                            leaf,
                            values.into_iter().chain([format!("{negation}{name}")]),
                        );
                    }
                }
            }
        }
    }
}
