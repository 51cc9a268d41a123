//! Reads firewall groups, and the conditions that firewall and NAT rules share.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::{Reader, entry};
use crate::site::Domain;
use crate::site::condition::Condition;
use crate::site::rule::{Action, Interfaces, Match, Rule, common_interfaces};
use crate::site::sets::{Member, SetDefinition, SetKind};
use crate::source::Node;

const GROUP_KINDS: &str = "address-group|network-group|ipv6-address-group|ipv6-network-group|port-group|domain-group|remote-group";

/// Splits off a leading `!`.
fn split_negation(text: &str) -> (&str, bool) {
    text.strip_prefix('!')
        .map_or((text, false), |it| (it, true))
}

impl Reader<'_> {
    pub(super) fn read_groups(&mut self) {
        for list in self.root.all(&format!("firewall group {GROUP_KINDS}")) {
            let kind = if list.word() == "port-group" {
                SetKind::Port
            } else {
                SetKind::Address
            };
            let key = |name: &str| format!("{} {name}", list.word());
            let member = |it: &Node| match list.word() {
                "domain-group" => Member::HostName(it.word().to_owned()),
                "remote-group" => Member::Url(it.word().to_owned()),
                _ => kind
                    .parse_literal(it.word())
                    .map_or_else(|| Member::Unknown(it.label()), Member::Literal),
            };
            for group in list.all("*") {
                let description = group.text("description").to_owned();
                let mut members: Vec<_> = group
                    .all("address|network|port|url *")
                    .into_iter()
                    .map(member)
                    .collect();
                members.extend(
                    group
                        .list("include")
                        .into_iter()
                        .map(|it| Member::Set(key(it))),
                );
                members.extend(
                    group
                        .take_unread()
                        .into_iter()
                        .map(|it| Member::Unknown(it.label())),
                );
                let set = SetDefinition {
                    origin: Rc::clone(&group.origin),
                    name: group.word().to_owned(),
                    description,
                    members,
                };
                self.site.sets.define(kind, &key(group.word()), set);
            }
        }
        self.root.ignore("firewall group interface-group");
        for list in self.root.all("firewall group mac-group|dynamic-group") {
            self.site
                .notes
                .drop_node(list, "Tandem has no sets of this kind");
        }
    }

    /// The imported interfaces that match a name, which may end with a wildcard.
    pub(super) fn interfaces_called(&self, pattern: &str) -> BTreeSet<String> {
        let matches = |id: &String| {
            pattern
                .strip_suffix(['*', '+'])
                .map_or(id == pattern, |it| id.starts_with(it))
        };
        self.site.interface_names(|it| {
            pattern == "any" || matches(&it.id) || it.groups.iter().any(matches)
        })
    }

    fn interface_group(&self, name: &str) -> Option<BTreeSet<String>> {
        let (mut pending, mut seen, mut members) = (vec![name], BTreeSet::new(), BTreeSet::new());
        while let Some(name) = pending.pop() {
            if seen.insert(name) {
                let group = entry(self.root, "firewall group interface-group", name)?;
                members.extend(
                    group
                        .list("interface")
                        .into_iter()
                        .flat_map(|it| self.interfaces_called(it)),
                );
                pending.extend(group.list("include"));
            }
        }
        Some(members)
    }

    fn interface_condition(&self, node: &Node, keyword: &str, rule: &mut Rule) -> Interfaces {
        let condition = node.get(keyword)?;
        let group = condition.value("group|interface-group");
        let text = group
            .or_else(|| condition.value("name|interface-name"))
            .or_else(|| node.value(keyword));
        let (name, is_negated) = split_negation(text.unwrap_or_default());
        let listed = if group.is_some() {
            self.interface_group(name)
        } else {
            text.map(|_| self.interfaces_called(name))
        };
        if listed.is_none() {
            rule.omit_setting(keyword);
        }
        listed.map(|names| {
            self.site
                .interface_names(|it| names.contains(&it.name) != is_negated)
        })
    }

    /// Reads a rule. The caller reads its own fields, and then omits all others.
    pub(super) fn read_conditions(&mut self, node: &Node, family: Domain) -> Rule {
        let mut rule = Rule::new(
            &node.origin,
            node.text("description"),
            Match {
                family: Some(family),
                ..Match::default()
            },
            Action::Allow,
        );
        rule.is_enabled = !node.has("disable");
        rule.is_logged = node.has("log") && node.text("log") != "disable";
        node.ignore("log-options");
        rule.matching.ingress = self.interface_condition(node, "inbound-interface", &mut rule);
        rule.matching.egress = self.interface_condition(node, "outbound-interface", &mut rule);
        for condition in node.all("ipsec match-ipsec|match-none|match-ipsec-in|match-none-in|match-ipsec-out|match-none-out") {
            let wants_ipsec = condition.word().contains("ipsec");
            let names = self.site.interface_names(|it| (it.has_setting("ipsec") || it.has_setting("ikev2-server")) == wants_ipsec);
            let end = if condition.word().ends_with("-out") { &mut rule.matching.egress } else { &mut rule.matching.ingress };
            *end = common_interfaces(end.as_ref(), Some(&names));
        }
        let (protocol, is_negated) = split_negation(node.value("protocol").unwrap_or("all"));
        // For netfilter, `icmp` does not include ICMPv6.
        let protocol = if family == Domain::Ipv6 && matches!(protocol, "icmp" | "1") {
            Some(Condition::any_of([]))
        } else {
            Condition::protocol(protocol)
        };
        rule.matching.protocol = rule.or_omit(
            protocol.and_then(|it| it.negated_if(is_negated)),
            "protocol",
        );
        if let Some(end) = node.get("source") {
            rule.matching.source = rule.or_omit(self.addresses(end, family), "source");
            rule.matching.source_port = rule.or_omit(self.ports(end), "source port");
        }
        if let Some(end) = node.get("destination") {
            rule.matching.destination = rule.or_omit(self.addresses(end, family), "destination");
            rule.matching.destination_port = rule.or_omit(self.ports(end), "destination port");
        }
        rule
    }

    /// The condition of `group KEYWORD`. `prefix` completes the name of the list that defines the group.
    fn group(
        &mut self,
        end: &Node,
        kind: SetKind,
        (prefix, keyword): (&str, &str),
    ) -> Option<Condition> {
        let Some((name, is_negated)) = end.value(&format!("group {keyword}")).map(split_negation)
        else {
            return Some(Condition::default());
        };
        let key = format!("{prefix}{keyword} {name}");
        if self.site.sets.term(kind, &key).is_none() {
            let members = vec![Member::Unknown(format!("the undefined group {name}"))];
            let set = SetDefinition {
                origin: Rc::clone(&end.origin),
                name: name.to_owned(),
                description: String::new(),
                members,
            };
            self.site.sets.define(kind, &key, set);
        }
        Condition::any_of([self.site.sets.term(kind, &key)?]).negated_if(is_negated)
    }

    fn addresses(&mut self, end: &Node, family: Domain) -> Option<Condition> {
        // A mask makes the address match more, so the address alone would make a denial too narrow.
        let mut condition = literals(end.value("address|prefix"), SetKind::Address)
            .filter(|_| !end.has("address-mask"))?;
        let prefix = if family == Domain::Ipv6 { "ipv6-" } else { "" };
        for list in [
            (prefix, "address-group"),
            (prefix, "network-group"),
            ("", "domain-group"),
            ("", "remote-group"),
        ] {
            condition = condition.and(&self.group(end, SetKind::Address, list)?)?;
        }
        Some(condition)
    }

    fn ports(&mut self, end: &Node) -> Option<Condition> {
        // In 1.3 a leading `!` negates the whole list, and in 1.4 only its first item.
        let text = end.value("port");
        let listed = literals(text, SetKind::Port)
            .filter(|_| !text.is_some_and(|it| it.contains('!') && it.contains(',')))?;
        listed.and(&self.group(end, SetKind::Port, ("", "port-group"))?)
    }
}

fn literals(text: Option<&str>, kind: SetKind) -> Option<Condition> {
    let Some((list, is_negated)) = text.map(split_negation) else {
        return Some(Condition::default());
    };
    Condition::parse_list(list, |it| kind.parse_literal(it))?.negated_if(is_negated)
}
