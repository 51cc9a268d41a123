//! Reads the firewall rules in the order in which pf evaluates them.
//!
//! The order is automatic, floating, group and interface rules. The first matching `quick` rule decides, or else the
//! last matching one. A forwarded flow passes the rules twice: inbound, where the default is to block, and outbound.

use std::rc::Rc;

use config::schema::firewall::BuiltInAddresses;

use super::Reader;
use crate::report::ImportError;
use crate::site::condition::{Condition, Term};
use crate::site::interface::Interface;
use crate::site::rule::{Action, Combiner, Interfaces, Match, Rule, common_interfaces};
use crate::site::sets::{Member, SetKind};
use crate::site::{Domain, Gateway, UplinkGroup};
use crate::source::Node;

/// The shared address space of RFC 6598, which OPNsense counts as private, and pfSense as a bogon.
const SHARED_SPACE: &str = "100.64.0.0/10";

/// The restrictions that Tandem lacks. The file has them as empty elements if they are not used.
const OPTIONAL_RESTRICTIONS: &str = "tagged|max|max-src-nodes|max-src-conn|max-src-states|max-src-conn-rate|max-src-conn-rates|\
    max-pkt-rate-number|max-pkt-rate-seconds|overload|os|tos|dscp|tcpflags1|tcpflags2|divert-to|shaper1|shaper2|\
    dnpipe|pdnpipe|bridgeto|srcmac|dstmac";

/// The options that do not affect which flows a rule allows.
const OPTIONS: &str = "statetimeout|statepolicy|state-policy|udp-first|udp-multiple|udp-single|adaptivestart|adaptiveend|\
    defaultqueue|ackqueue|set-prio|set-prio-low|vlanprioset|allowopts|disablereplyto|replyto|reply-to|nopfsync|tcpflags_any|pflow|\
    scrub_no_df|scrub_random_id|scrub_max_mss|scrub_min_ttl|scrub_set_tos";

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

    /// The rules for a direction whose default is to allow, without those that only repeat the default.
    fn exceptions(self) -> Vec<Rule> {
        let mut rules = self.first_match_order();
        while rules.pop_if(|it| !it.action.denies()).is_some() {}
        rules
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
        let mut own = Direction::default();
        inbound.quick = self.automatic_rules();
        let mut nodes =
            super::sequence::sort_rules(self.root.blocks("OPNsense Firewall Filter rules rule"));
        nodes.extend(self.root.blocks("filter rule"));
        Combiner::default().count(0, nodes.len())?;
        nodes.sort_by_cached_key(|it| self.section_of(it));
        let has_simple_tags = self.has_simple_tags(&nodes);
        for node in nodes {
            let (is_quick, direction) = (is_quick(node), self.direction_of(node));
            let gateway = node.value("gateway");
            let required_tag = has_simple_tags.then(|| node.value("tagged")).flatten();
            let Some(mut rule) = self.read_rule(node) else {
                continue;
            };
            if !matches!(direction, "in" | "out" | "any") || direction == "out" && gateway.is_some()
            {
                rule.omit_setting("direction or gateway");
            }
            let received = self.interfaces_of(node, "received-on", "received-on-not");
            if direction != "in" {
                // No inbound rule tags the router's own packets.
                if received.is_none() && node.value("tagged").is_none() {
                    own.add(Vec::from_iter(own_rule(&rule)), is_quick);
                }
                rule.tag = required_tag.map(str::to_owned);
                outbound.add(
                    self.outbound_rules(rule.clone(), received.clone()),
                    is_quick,
                );
            }
            if direction != "out" && required_tag.is_none() {
                rule.tag = node.value("tag").map(str::to_owned);
                rule.matching.ingress =
                    common_interfaces(rule.matching.ingress.as_ref(), received.as_ref());
                inbound.add(self.with_gateway(rule, gateway), is_quick);
            }
        }
        inbound.add(std::mem::take(&mut self.forward_rules), true);
        inbound.add(self.automatic_ipsec_rules(), false);
        self.site.own_rules = own.exceptions();
        self.combine(inbound, outbound)
    }

    /// Lets the outbound rules decide the flows that the inbound ones allow.
    fn combine(&mut self, inbound: Direction, outbound: Direction) -> Result<(), ImportError> {
        let mut combiner = Combiner::default();
        let mut outbound = outbound.exceptions();
        outbound.push(Rule::allow_all());
        let (unmatched, inbound): (Vec<_>, Vec<_>) = inbound
            .first_match_order()
            .into_iter()
            .partition(|it| it.matching.is_empty());
        for rule in inbound {
            combiner.count(1, self.site.rules.len())?;
            if rule.action == Action::Allow {
                let next = outbound
                    .iter()
                    .filter(|it| it.tag.is_none() || it.tag == rule.tag);
                self.site.rules.extend(combiner.restrict(&rule, next)?);
            } else {
                self.site.rules.push(rule);
            }
        }
        self.site.rules.extend(unmatched);
        outbound.retain(|it| it.tag.is_none());
        self.site.outbound_rules = outbound;
        Ok(())
    }

    fn direction_of<'a>(&self, node: &'a Node) -> &'a str {
        let is_floating = node.flag("floating");
        match node
            .value("direction")
            .filter(|_| self.is_opnsense || is_floating)
        {
            None if is_floating && !self.is_opnsense => "any",
            given => given.unwrap_or("in"),
        }
    }

    /// Whether a flow can get a tag only from the inbound rule that decides it.
    fn has_simple_tags(&self, rules: &[&Node]) -> bool {
        let decides = |it: &&Node| {
            is_quick(it) && self.direction_of(it) == "in" && it.text("type|action") != "match"
        };
        let others = [
            "nat|ethernet rule tag",
            "nat outbound rule tag",
            "OPNsense Firewall Filter snatrules rule tag",
        ];
        rules
            .iter()
            .all(|it| it.value("tag").is_none() || decides(it))
            && others.iter().all(|it| self.root.value(it).is_none())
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
        if let Some(name) = node.value("sched") {
            rule.schedule = self.schedules.get(name).cloned();
            if rule.schedule.is_none() {
                rule.omit_setting("schedule");
            }
        }
        node.ignore("tag|received-on|received-on-not");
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
    fn outbound_rules(&self, mut rule: Rule, ingress: Interfaces) -> Vec<Rule> {
        let egress = std::mem::replace(&mut rule.matching.ingress, ingress)
            .unwrap_or_else(|| self.site.interface_names(|_| true));
        let has_source = !rule.matching.source.is_any() || !rule.matching.source_port.is_any();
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
        // pfSense exempts the networks of VPNs from the gateway of a rule for any destination.
        let exempts_vpns = !self.is_opnsense
            && rule.matching.destination.is_any()
            && !self.root.flag("system disablenegate");
        let tunnels = self.site.interface_names(|it| {
            let is_policy_based = !it.settings.find_all("ipsec subnet-pair").is_empty();
            exempts_vpns
                && (is_policy_based
                    || it.has_setting("remote-network")
                    || it.has_setting("openvpn-server"))
        });
        let to_tunnels = rule.within(&Match::between(None, Some(tunnels)));
        if !self.route_ingress_by(&rule, &gateways) {
            rule.omit_setting("gateway");
        }
        if !gateways.is_empty() {
            rule.matching.egress = Some(gateways.into_iter().map(|it| it.interface).collect());
        }
        [to_tunnels, Some(rule), local, Some(others)]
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
            && rule.schedule.is_none()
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
        let literals = |list: &'static str| list.split(' ').filter_map(Term::address);
        let ((private, exceptions), bogons) = if self.is_opnsense {
            (("127.0.0.0/8 169.254.0.0/16", ""), "")
        } else {
            (("127.0.0.0/8", SHARED_SPACE), SHARED_SPACE)
        };
        for (flag, name, list, further, exceptions) in [
            (
                "blockpriv",
                "private-networks",
                Member::BuiltIn("private", BuiltInAddresses::Private),
                private,
                exceptions,
            ),
            (
                "blockbogons",
                "bogon-networks",
                Member::BuiltIn("bogons", BuiltInAddresses::Bogons),
                bogons,
                "",
            ),
        ] {
            let ingress = self
                .site
                .interface_names(|it| self.root.flag(&format!("interfaces {} {flag}", it.id)));
            if !ingress.is_empty() {
                let members = [list]
                    .into_iter()
                    .chain(literals(further).map(Member::Literal));
                let set = self
                    .site
                    .sets
                    .term_or_define(SetKind::Address, name, members.collect());
                let source = Condition::any_of(set).except(literals(exceptions));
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

fn is_quick(rule: &Node) -> bool {
    if rule.has("quick") {
        rule.flag("quick")
    } else {
        !rule.flag("floating")
    }
}

/// The part of an outbound rule that applies to the router's own traffic.
fn own_rule(rule: &Rule) -> Option<Rule> {
    let mut rule = rule.clone();
    let matching = &mut rule.matching;
    matching.egress = matching.ingress.take();
    if !matching.source.has_only_exclusions() && matching.source != Condition::router() {
        return None;
    }
    matching.source = matching.source.and(&Condition::router())?;
    (rule.is_enabled && !rule.matching.is_empty()).then_some(rule)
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
