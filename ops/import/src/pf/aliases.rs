//! Reads aliases.

use std::collections::BTreeSet;
use std::rc::Rc;

use ipnet::IpNet;

use super::{Reader, description, is_enabled};
use crate::site::parse_prefix;
use crate::site::sets::{Member, SetDefinition, SetKind};
use crate::source::{Node, shorten};

impl Reader<'_> {
    pub(super) fn read_aliases(&mut self) {
        let aliases = ["aliases alias", "OPNsense Firewall Alias aliases alias"]
            .map(|it| self.root.blocks(it))
            .concat();
        let names: BTreeSet<_> = aliases.iter().map(|it| it.text("name")).collect();
        for node in &aliases {
            let kind = if node.text("type").contains("port") {
                SetKind::Port
            } else {
                SetKind::Address
            };
            let mut members = self.members_of(node, kind, &names);
            if !is_enabled(node) {
                members.clear();
            }
            node.ignore("detail|categories|counters");
            let name = node.text("name");
            let set = SetDefinition {
                origin: Rc::clone(&node.origin),
                name: name.to_owned(),
                description: description(node).to_owned(),
                members,
            };
            self.site.sets.define(kind, name, set);
        }
    }

    /// The prefixes of a literal, or of an alias that has only literals. This works before the aliases are read.
    pub(super) fn fixed_prefixes(&self, text: &str) -> Option<Vec<IpNet>> {
        if let Some(prefix) = parse_prefix(text) {
            return Some(vec![prefix]);
        }
        let aliases = self.root.blocks("aliases alias");
        let alias = aliases.iter().find(|it| it.text("name") == text)?;
        alias
            .list("address")
            .into_iter()
            .map(parse_prefix)
            .collect()
    }

    fn members_of(&self, node: &Node, kind: SetKind, names: &BTreeSet<&str>) -> Vec<Member> {
        let items = node.list("address|content");
        let urls: BTreeSet<_> = items
            .iter()
            .copied()
            .chain(node.value("url"))
            .filter(|it| it.contains("://"))
            .collect();
        match node.text("type") {
            "url" | "urltable" if urls.len() == 1 => urls
                .into_iter()
                .map(|it| Member::Url(it.to_owned()))
                .collect(),
            "host" | "network" | "networkgroup" | "port" => items
                .iter()
                .map(|it| self.member(it, kind, names))
                .collect(),
            other => vec![Member::Unknown(format!(
                "this alias of type '{}'",
                shorten(other)
            ))],
        }
    }

    fn member(&self, item: &str, kind: SetKind, names: &BTreeSet<&str>) -> Member {
        let interface = item
            .strip_prefix("__")
            .and_then(|it| self.site.interface(it.strip_suffix("_network")?));
        let is_host_name = item.contains('.')
            && item.ends_with(|c: char| c.is_ascii_alphabetic())
            && !item.contains(['!', '/', ':']);
        if names.contains(item) {
            Member::Set(item.to_owned())
        } else if let Some(term) = kind
            .parse_literal(item)
            .or(interface.map(|it| it.subnet(None)))
        {
            Member::Literal(term)
        } else if is_host_name && kind == SetKind::Address {
            Member::HostName(item.to_owned())
        } else {
            Member::Unknown(format!("'{}'", shorten(item)))
        }
    }
}
