//! Reads source and destination NAT.

use std::net::IpAddr;

use super::{Reader, numbered};
use crate::site::{Domain, NatRule, PortForward};
use crate::source::Node;
use crate::statement::{Statement, placeholder};

impl Reader<'_> {
    pub(super) fn read_nat(&mut self) {
        for (section, family) in [("nat", Domain::Ipv4), ("nat66", Domain::Ipv6)] {
            for node in self.enabled(numbered(self.root, &format!("{section} destination rule"))) {
                if self.read_forward(node, family).is_none() {
                    self.site.notes.drop_restrictions([node], "this rule is left out, because it is an exception, has no single target or shifts a port range");
                }
            }
            for node in self.enabled(numbered(self.root, &format!("{section} source rule"))) {
                self.read_source_rule(node, family);
            }
        }
    }

    fn read_forward(&mut self, node: &Node, family: Domain) -> Option<()> {
        let redirect = node.get("translation redirect");
        let target = redirect
            .map(|_| IpAddr::from([127, 0, 0, 1]))
            .or(node.parse("translation address"))
            .filter(|_| !node.has("exclude"))?;
        let mut rule = self.read_conditions(node, family);
        let port = redirect.or(node.get("translation"))?.value("port");
        let target_port = port
            .filter(|it| *it != node.text("destination port"))
            .map(str::parse)
            .transpose()
            .ok()?;
        if rule.matching.egress.take().is_some() {
            rule.omit_setting("outbound-interface");
        }
        rule.omit_unread(node);
        self.site.forwards.push(PortForward {
            rule,
            public_interface: None,
            target,
            target_port,
            is_reflected: false,
            bypasses_rules: false,
        });
        Some(())
    }

    fn read_source_rule(&mut self, node: &Node, family: Domain) {
        let mut rule = self.read_conditions(node, family);
        let mut translation = Statement::default();
        if node.has("exclude") {
            translation.set("action", "no-nat");
            node.ignore("translation");
        } else {
            translation.set("action", "source-nat");
            match node.text("translation address") {
                "masquerade" => {}
                address if address.parse::<IpAddr>().is_ok() => translation.set("to-address", address),
                _ => translation.set("to-address", &placeholder("one address to translate to; for a prefix, use a nat-pool or bidirectional-nat")),
            }
            if node
                .text("translation options port-mapping")
                .contains("random")
            {
                translation.set("port-mode", "random");
            }
        }
        rule.omit_unread(node);
        self.site.nat_rules.push(NatRule { rule, translation });
    }
}
