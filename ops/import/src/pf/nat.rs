//! Reads port forwards, 1:1 NAT, prefix translation and outbound NAT.

use std::net::IpAddr;
use std::rc::Rc;

use ipnet::IpNet;

use super::Reader;
use super::conditions::{address_text, is_negated};
use crate::site::condition::{Condition, Term};
use crate::site::rule::{Action, Match};
use crate::site::sets::SetKind;
use crate::site::{Domain, NatMapping, NatRule, PortForward, parse_prefix};
use crate::source::Node;
use crate::statement::{Statement, placeholder};

impl Reader<'_> {
    pub(super) fn read_nat(&mut self) {
        for node in self.enabled_rules("nat rule") {
            if self.read_forward(node).is_none() {
                self.site.notes.drop_restrictions([node], "this entry is left out, because it is an exception, has no single target or shifts a port range");
            }
        }
        for path in [
            "nat onetoone|npt",
            "OPNsense Firewall Filter onetoone rule",
            "OPNsense Firewall Filter npt rule",
        ] {
            for node in self.enabled_rules(path) {
                if self.read_mapping(node).is_none() {
                    self.site.notes.drop_restrictions(
                        [node],
                        "this mapping is left out, because it has conditions or no fixed prefixes",
                    );
                }
            }
        }
        let mode = self
            .root
            .value("nat outbound mode")
            .or(self
                .root
                .value("OPNsense Firewall Filter general snat_mode"))
            .unwrap_or("automatic");
        let mut manual = self.enabled_rules("OPNsense Firewall Filter snatrules rule");
        manual.extend(self.enabled_entries("nat outbound rule"));
        for node in manual {
            if matches!(mode, "automatic" | "disabled") {
                self.site
                    .notes
                    .drop_node(node, "the outbound NAT mode does not use it");
            } else {
                self.read_outbound_rule(node);
            }
        }
        if matches!(mode, "automatic" | "hybrid") {
            self.add_automatic_outbound_rules();
        }
    }

    fn single_address(&mut self, text: &str) -> Option<IpAddr> {
        Condition::any_of(self.term(SetKind::Address, text))
            .single_literal()?
            .parse()
            .ok()
    }

    fn read_forward(&mut self, node: &Node) -> Option<()> {
        let target = self
            .single_address(node.text("target"))
            .filter(|_| !node.flag("nordr"))?;
        let mut rule = self.read_conditions(node, Action::Allow);
        let (public, local) = (
            &rule.matching.destination_port,
            self.ports(node.value("local-port"))?,
        );
        let target_port = if local.is_any() || local == *public {
            None
        } else {
            // The target port of a range is the start of a range of the same size.
            let port = local.single_literal()?;
            match public
                .single_literal()
                .as_ref()
                .and_then(|it| it.split_once('-'))
            {
                Some((first, _)) if first == port => None,
                Some(_) => return None,
                None => Some(port.parse().ok()?),
            }
        };
        let interface = self.interface_of_address(address_text(node, "destination"));
        let interface = interface
            .filter(|it| it.is_dynamic(Domain::of(target)) && !is_negated(node, "destination"));
        let default = self
            .root
            .value("OPNsense Firewall Filter settings nat reflection_dnat");
        let is_reflected = match node.text("natreflection") {
            "" | "default" => default.map_or_else(
                || self.root.has("system") && !self.root.flag("system disablenatreflection"),
                |it| it != "0",
            ),
            mode => mode != "disable",
        };
        let bypasses_rules = node.list("associated-rule-id|pass").contains(&"pass");
        node.ignore("poolopts|tag");
        node.ignore_unset("tagged");
        rule.omit_unread(node);
        let public_interface = interface.map(|it| it.name.clone());
        let forward = PortForward {
            rule,
            public_interface,
            target,
            target_port,
            is_reflected,
            bypasses_rules,
        };
        if node.text("pass") == "rule" {
            self.forward_rules.push(forward.allowing_rule());
        }
        self.site.forwards.push(forward);
        Some(())
    }

    fn read_mapping(&mut self, node: &Node) -> Option<()> {
        let mut rule = self.read_conditions(node, Action::Allow);
        let local = parse_prefix(&rule.matching.source.single_literal()?)?;
        let public = match node.value("external") {
            Some(address) => {
                parse_prefix(address).filter(|_| rule.matching.destination.is_any())?
            }
            None => parse_prefix(&rule.matching.destination.single_literal()?)?,
        };
        let is_binat = matches!(node.text("type"), "" | "binat");
        node.ignore("natreflection");
        node.ignore_unset("trackif");
        rule.omit_unread(node);
        let is_plain = is_binat && rule.omissions.is_empty() && rule.matching.protocol.is_any();
        let egress = rule
            .matching
            .ingress
            .filter(|it| is_plain && it.len() == 1)?
            .pop_first()?;
        let public = IpNet::new(public.addr(), local.prefix_len()).ok()?.trunc();
        self.site.mappings.push(NatMapping {
            origin: rule.origin,
            local,
            public,
            egress,
        });
        Some(())
    }

    fn read_outbound_rule(&mut self, node: &Node) {
        let mut rule = self.read_conditions(node, Action::Allow);
        let matching = &mut rule.matching;
        matching.egress = matching.ingress.take();
        if matching.protocol.is_any()
            && !(matching.source_port.is_any() && matching.destination_port.is_any())
        {
            matching.protocol = Condition::protocol("tcp/udp").unwrap_or_default();
        }
        let mut translation = Statement::default();
        if node.flag("nonat") {
            translation.set("action", "no-nat");
        } else {
            translation.set("action", "source-nat");
            let target = node
                .value("target")
                .filter(|it| *it != "other-subnet")
                .or(node.value("targetip"));
            if let Some(target) =
                target.filter(|it| it.strip_suffix("ip") != node.value("interface"))
            {
                let is_host = matches!(
                    node.text("targetip_subnet|target_subnet"),
                    "" | "0" | "32" | "128"
                );
                let address = self.single_address(target).filter(|_| is_host);
                translation.set(
                    "to-address",
                    &address.map_or_else(
                        || placeholder("one address to translate to"),
                        |it| it.to_string(),
                    ),
                );
            }
            if node.flag("staticnatport") {
                translation.set("port-mode", "static");
            }
        }
        node.ignore("target|targetip|targetip_subnet|target_subnet|staticnatport|poolopts|poolopts_sourcehashkey|source_hash_key|tag|endpoint-independent|eimnat");
        node.ignore_unset("tagged|natport|target_port");
        rule.omit_unread(node);
        self.site.nat_rules.push(NatRule { rule, translation });
    }

    /// Translates IPv4 on the interfaces with a gateway. That includes the networks that are added later.
    fn add_automatic_outbound_rules(&mut self) {
        let site = &mut self.site;
        let uplinks = site.interface_names(|it| {
            it.is_client(Domain::Ipv4) || it.gateways.iter().any(IpAddr::is_ipv4)
        });
        let all = Match {
            family: Some(Domain::Ipv4),
            ..Match::between(None, Some(uplinks))
        };
        if !all.is_empty() {
            let isakmp = Match {
                destination_port: Condition::any_of(Term::port("500")),
                ..all.clone()
            };
            site.add_masquerade(&Rc::default(), "automatic outbound NAT for IKE", isakmp)
                .set("port-mode", "static");
            site.add_masquerade(&Rc::default(), "automatic outbound NAT", all);
        }
    }
}
