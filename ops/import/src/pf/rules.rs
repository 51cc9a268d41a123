//! Reads the firewall rules in the order in which pf evaluates them.
//!
//! The order is automatic, floating, group and interface rules. The first matching `quick` rule decides, or else the
//! last matching one. A forwarded flow passes the rules twice: inbound, where the default is to block, and outbound.

use std::rc::Rc;

use super::Reader;
use crate::report::ImportError;
use crate::site::condition::{Condition, Term};
use crate::site::interface::Interface;
use crate::site::rule::{Action, Combiner, Match, Rule};
use crate::site::sets::{Member, SetDefinition, SetKind};
use crate::site::{Domain, Gateway, UplinkGroup};
use crate::source::Node;

const PRIVATE_NETWORKS: &str = "10.0.0.0/8 127.0.0.0/8 172.16.0.0/12 192.168.0.0/16 fc00::/7";
const FURTHER_PRIVATE_NETWORKS_OF_OPNSENSE: &str = "100.64.0.0/10 169.254.0.0/16";

/// The restrictions that Tandem lacks. The file has them as empty elements if they are not used.
const OPTIONAL_RESTRICTIONS: &str = "tagged|max|max-src-nodes|max-src-conn|max-src-states|max-src-conn-rate|max-src-conn-rates|\
    max-pkt-rate-number|max-pkt-rate-seconds|overload|os|sched|tos|dscp|tcpflags1|tcpflags2|divert-to|shaper1|shaper2|\
    dnpipe|pdnpipe|bridgeto|srcmac|dstmac";

/// The options that do not affect which flows a rule allows.
const OPTIONS: &str = "tag|statetimeout|statepolicy|state-policy|udp-first|udp-multiple|udp-single|adaptivestart|adaptiveend|\
    defaultqueue|ackqueue|set-prio|set-prio-low|vlanprioset|allowopts|disablereplyto|replyto|reply-to|nopfsync|tcpflags_any|pflow";

/// The rules of one direction.
#[derive(Default)]
struct Direction {
    quick: Vec<Rule>,
    last_match: Vec<Vec<Rule>>,
}

impl Direction {
    fn add(&mut self, rules: Vec<Rule>, is_quick: bool) {
        if is_quick {
            self.quick.extend(rules);
        } else {
            self.last_match.push(rules);
        }
    }

    fn first_match_order(mut self) -> Vec<Rule> {
        self.quick
            .extend(self.last_match.into_iter().rev().flatten());
        self.quick
    }
}

impl Reader<'_> {
    pub(super) fn read_rules(&mut self) -> Result<(), ImportError> {
        let (mut inbound, mut outbound) = (Direction::default(), Direction::default());
        inbound.quick = self.automatic_rules();
        let mut nodes =
            super::sequence::sort_rules(self.root.blocks("OPNsense Firewall Filter rules rule"));
        nodes.extend(self.root.blocks("filter rule"));
        let mut combiner = Combiner::default();
        combiner.count(0, nodes.len())?;
        nodes.sort_by_cached_key(|it| self.section_of(it));
        for node in nodes {
            let is_floating = node.flag("floating");
            let is_quick = if node.has("quick") {
                node.flag("quick")
            } else {
                !is_floating
            };
            let direction = match node
                .value("direction")
                .filter(|_| self.is_opnsense || is_floating)
            {
                None if is_floating && !self.is_opnsense => "any",
                given => given.unwrap_or("in"),
            };
            let gateway = node.value("gateway");
            let Some(mut rule) = self.read_rule(node) else {
                continue;
            };
            if !matches!(direction, "in" | "out" | "any") || direction == "out" && gateway.is_some()
            {
                rule.omit_setting("direction or gateway");
            }
            if direction != "in" {
                outbound.add(self.outbound_rules(rule.clone()), is_quick);
            }
            if direction != "out" {
                inbound.add(self.with_gateway(rule, gateway), is_quick);
            }
        }
        inbound.add(self.automatic_ipsec_rules(), false);
        let mut outbound = outbound.first_match_order();
        while outbound
            .pop_if(|it| !it.action.denies() && it.omissions.is_empty())
            .is_some()
        {}
        outbound.push(Rule::allow_all());
        let (unmatched, inbound) = inbound
            .first_match_order()
            .into_iter()
            .partition(|it| it.matching.is_empty());
        self.site.rules = combiner.continue_with(inbound, Action::Allow, &outbound)?;
        self.site.rules.extend(unmatched);
        self.site.outbound_rules = outbound;
        Ok(())
    }

    /// Sorts floating rules before group rules, and those before interface rules.
    fn section_of(&self, node: &Node) -> (u8, u32) {
        let names = node.list("interface");
        let is_floating = node.flag("floating") || node.has("action") && node.flag("interfacenot");
        match names.as_slice() {
            [name] if !is_floating && self.site.interface(name).is_some() => (2, 0),
            [name] if !is_floating => {
                let group = self
                    .root
                    .blocks("ifgroups ifgroupentry")
                    .into_iter()
                    .find(|it| it.text("ifname") == *name);
                // The built-in groups of OPNsense have sequence 10.
                (
                    1,
                    group.map_or(10 * u32::from(self.is_opnsense), |it| {
                        it.parse("sequence").unwrap_or(0)
                    }),
                )
            }
            _ => (0, 0),
        }
    }

    fn read_rule(&mut self, node: &Node) -> Option<Rule> {
        let action = match node.text("type|action") {
            // The rule of a port forward has no type.
            "pass" | "" => Some(Action::Allow),
            "block" => Some(Action::Drop),
            "reject" => Some(Action::Reject),
            "match" => {
                self.site.notes.drop_node(node, "a match rule allows and denies nothing; for queues, use 'shaping' and a rule's 'priority'");
                return None;
            }
            _ => None,
        };
        let mut rule = self.read_conditions(node, action.unwrap_or(Action::Drop));
        if action.is_none() {
            rule.omit_setting("action");
        }
        if !matches!(
            node.text("statetype").trim_end_matches(" state"),
            "" | "keep" | "sloppy" | "modulate"
        ) && !rule.action.denies()
        {
            rule.omit_setting("state type");
        }
        let names = node.list("interface");
        let is_filtered_on_enc0 = |id: &&str| {
            self.site
                .interface(id)
                .is_some_and(|it| it.groups.iter().any(|it| it == "enc0"))
        };
        if names.iter().any(is_filtered_on_enc0)
            || names.is_empty() && !node.has("action") && !node.flag("floating")
        {
            rule.omit_setting("interface, on which pf may not apply the rule,");
        }
        require_both_addresses(node, &mut rule);
        // Unlike the other restrictions, a priority of 0 is a condition.
        if node.value("prio|vlanprio").is_some() {
            rule.omit_setting("VLAN priority");
        }
        read_icmp_types(node, &mut rule);
        node.ignore_unset(OPTIONAL_RESTRICTIONS);
        for option in node
            .all(OPTIONS)
            .into_iter()
            .filter(|it| !matches!(it.all("*").first().map_or("", |it| it.word()), "" | "0"))
        {
            self.site
                .notes
                .drop_node(option, "the rule is imported without this option");
        }
        rule.omit_unread(node);
        Some(rule)
    }

    /// Turns the interfaces of `rule` into egress interfaces.
    fn outbound_rules(&mut self, mut rule: Rule) -> Vec<Rule> {
        let egress = rule
            .matching
            .ingress
            .take()
            .unwrap_or_else(|| self.site.interface_names(|_| true));
        let has_source = !rule.matching.source.is_any() || !rule.matching.source_port.is_any();
        if rule.action.denies()
            && rule.is_enabled
            && (!has_source || rule.matching.source == Condition::router())
        {
            self.site.notes.require_decision(
                &rule.origin,
                "this rule no longer applies to the router's own traffic",
            );
        }
        let named = self
            .root
            .list("nat outbound rule interface")
            .into_iter()
            .chain(
                self.root
                    .list("OPNsense Firewall Filter snatrules rule interface"),
            );
        let named: Vec<_> = named.collect();
        let translating = self.site.interface_names(|it| {
            has_source && (it.is_uplink() || named.contains(&it.id.as_str()))
        });
        let mut translated = rule.clone();
        translated.matching.egress = Some(&egress & &translating);
        translated.matching.source = Condition::default();
        translated.matching.source_port = Condition::default();
        translated.omit_setting("source, which pf checks after NAT,");
        rule.matching.egress = Some(&egress - &translating);
        [rule, translated]
            .into_iter()
            .filter(|it| !it.matching.is_empty())
            .collect()
    }

    /// A rule with a gateway allows only the flows that leave by the gateway's interface, and those to the router.
    fn with_gateway(&mut self, mut rule: Rule, gateway: Option<&str>) -> Vec<Rule> {
        let Some(name) = gateway.filter(|_| rule.action == Action::Allow) else {
            return vec![rule];
        };
        let gateways = self.gateways.get(name).cloned().unwrap_or_default();
        let others = Rule {
            action: Action::Drop,
            description: "flows that would not use the rule's gateway".to_owned(),
            ..rule.clone()
        };
        let local = rule
            .within(&Match::to_router())
            .filter(|_| rule.matching.destination.has_only_exclusions());
        if !self.route_ingress_by(&rule, &gateways) {
            rule.omit_setting("gateway");
        }
        if !gateways.is_empty() {
            rule.matching.egress = Some(gateways.into_iter().map(|it| it.interface).collect());
        }
        [Some(rule), local, Some(others)]
            .into_iter()
            .flatten()
            .collect()
    }

    /// Routes the Internet traffic of the rule's interfaces by `gateways`. False if the rule selects only a part of it.
    fn route_ingress_by(&mut self, rule: &Rule, gateways: &[Gateway]) -> bool {
        let (matching, site) = (&rule.matching, &mut self.site);
        let Some((family, names)) = gateways
            .first()
            .map(|it| it.family)
            .zip(matching.ingress.as_ref())
        else {
            return false;
        };
        let group_of = |name: Option<&String>| {
            site.uplink_groups
                .iter()
                .find(|it| it.family == family && it.ingress.as_ref() == name)
        };
        if names.iter().all(|name| {
            group_of(Some(name))
                .or(group_of(None))
                .is_some_and(|it| it.gateways == gateways)
        }) {
            return true;
        }
        let is_whole = |it: &Interface| {
            matching
                .source
                .covers(&Condition::any_of([it.subnet(matching.family)]))
                && group_of(Some(&it.name)).is_none()
        };
        let is_general = rule.is_enabled
            && rule.omissions.is_empty()
            && matching.protocol.is_any()
            && matching.destination.has_only_exclusions();
        if !is_general
            || !site
                .interfaces
                .iter()
                .filter(|it| names.contains(&it.name))
                .all(is_whole)
        {
            return false;
        }
        site.uplink_groups
            .extend(names.iter().map(|it| UplinkGroup {
                family,
                ingress: Some(it.clone()),
                gateways: gateways.to_vec(),
            }));
        site.notes.changed(
            &rule.origin,
            "its gateway now carries all Internet traffic of the interface",
        );
        true
    }

    fn automatic_rules(&mut self) -> Vec<Rule> {
        let mut rules = Vec::new();
        let switch = self.root.value("OPNsense Interfaces settings disableipv6");
        let blocks_ipv6 = switch.map_or(!self.root.flag("system ipv6allow"), |it| it != "0");
        if let Some(system) = self.root.get("system").filter(|_| blocks_ipv6) {
            rules.push(Rule::new(
                &system.origin,
                "IPv6 is not allowed",
                Match {
                    family: Some(Domain::Ipv6),
                    ..Match::default()
                },
                Action::Drop,
            ));
        }
        let further = if self.is_opnsense {
            FURTHER_PRIVATE_NETWORKS_OF_OPNSENSE
        } else {
            ""
        };
        let private = PRIVATE_NETWORKS
            .split(' ')
            .chain(further.split(' '))
            .filter_map(Term::address)
            .map(Member::Literal)
            .collect();
        let bogons = vec![Member::Unknown(
            "the downloaded bogon list, such as 240.0.0.0/4, or set a 'url' instead".to_owned(),
        )];
        for (flag, name, members) in [
            ("blockpriv", "private-networks", private),
            ("blockbogons", "bogons", bogons),
        ] {
            let ingress = self
                .site
                .interface_names(|it| self.root.flag(&format!("interfaces {} {flag}", it.id)));
            if !ingress.is_empty() {
                let set = SetDefinition {
                    origin: Rc::default(),
                    name: name.to_owned(),
                    description: String::new(),
                    members,
                };
                self.site.sets.define(SetKind::Address, name, set);
                let source = Condition::any_of(self.site.sets.term(SetKind::Address, name));
                rules.push(Rule::new(
                    &Rc::default(),
                    &format!("block {name}"),
                    Match {
                        source,
                        ..Match::between(Some(ingress), None)
                    },
                    Action::Drop,
                ));
            }
        }
        rules
    }
}

/// Only echo requests open ICMP sessions, so a rule for other types matches nothing.
fn read_icmp_types(node: &Node, rule: &mut Rule) {
    let types = node.list("icmptype|icmp6type|icmp6-type");
    let is_icmp = Condition::protocol("icmp").is_some_and(|it| it.covers(&rule.matching.protocol));
    if is_icmp
        && !types.is_empty()
        && !types
            .iter()
            .any(|it| matches!(*it, "any" | "echoreq" | "128"))
    {
        rule.matching.protocol = Condition::any_of([]);
    }
}

/// In the old format, an end with neither `any` nor an address is an error, and does not mean any.
fn require_both_addresses(node: &Node, rule: &mut Rule) {
    for end in ["source", "destination"] {
        let has_address = node.value(&format!("{end} address|network")).is_some();
        if !node.has("action") && has_address == node.flag(&format!("{end} any")) {
            rule.omit_setting(&format!("missing or ambiguous {end}"));
        }
    }
}
