//! Reads source and destination NAT.

use std::net::IpAddr;
use std::rc::Rc;

use ipnet::IpNet;

use super::{Reader, numbered};
use crate::site::{Domain, NatMapping, NatRule, PortForward, parse_prefix};
use crate::source::Node;
use crate::statement::{Statement, placeholder};

impl Reader<'_> {
    pub(super) fn read_nat(&mut self) {
        for node in self.enabled(numbered(self.root, "nat static rule")) {
            let mapping = plain_translation(node, "inbound-interface", "destination");
            if mapping
                .and_then(|(id, public, local)| self.add_mapping(node, id, local, public))
                .is_none()
            {
                self.site.notes.drop_restrictions(
                    [node],
                    "this rule is left out, because it does not map one prefix on one interface",
                );
            }
        }

        for (section, family) in [("nat", Domain::Ipv4), ("nat66", Domain::Ipv6)] {
            let [mut inbound, mut outbound] = ["destination", "source"]
                .map(|it| self.enabled(numbered(self.root, &format!("{section} {it} rule"))));
            outbound.retain(|it| self.read_prefix_mapping(it, &mut inbound).is_none());
            for node in inbound {
                if self.read_forward(node, family).is_none() {
                    self.site.notes.drop_restrictions([node], "this rule is left out, because it is an exception, has no single target or shifts a port range");
                }
            }
            for node in outbound {
                self.read_source_rule(node, family);
            }
        }
    }

    /// Reads a source rule that translates a prefix as 1:1 NAT, if one of `inbound` reverses it, and removes that one.
    fn read_prefix_mapping(&mut self, node: &Node, inbound: &mut Vec<&Node>) -> Option<()> {
        let (id, local, public) = plain_translation(node, "outbound-interface", "source")?;
        let reverse = inbound.iter().position(|it| {
            plain_translation(it, "inbound-interface", "destination") == Some((id, public, local))
        })?;
        // A single address stays a port forward and a source rule.
        (local.prefix_len() < local.max_prefix_len())
            .then(|| self.add_mapping(node, id, local, public))??;
        inbound.remove(reverse).mark_read();
        Some(())
    }

    fn add_mapping(&mut self, node: &Node, id: &str, local: IpNet, public: IpNet) -> Option<()> {
        let egress = self
            .site
            .interface(id)
            .filter(|_| local.prefix_len() == public.prefix_len())?
            .name
            .clone();
        node.mark_read();
        self.site.mappings.push(NatMapping {
            origin: Rc::clone(&node.origin),
            local,
            public,
            egress,
        });
        Some(())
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
        // IPsec without a VTI takes only the flows whose translated source is one of its local networks.
        let address = node.text("translation address").parse::<IpAddr>().ok();
        for tunnel in self
            .site
            .interfaces
            .iter()
            .filter(|it| it.device.is_none() && !it.groups.is_empty() && !node.has("exclude"))
        {
            let mut networks = tunnel
                .settings
                .first_args_at_path("ipsec subnet-pair local-network")
                .filter_map(parse_prefix);
            if !address.is_some_and(|ip| networks.any(|it| it.contains(&ip))) {
                rule.matching
                    .egress
                    .get_or_insert_with(|| self.site.interface_names(|_| true))
                    .remove(&tunnel.name);
            }
        }
        rule.omit_unread(node);
        self.site.nat_rules.push(NatRule { rule, translation });
    }
}

/// The interface, the prefix at `end` and its translation, if the rule has nothing else. It marks nothing as read.
fn plain_translation<'a>(
    rule: &'a Node,
    interface: &str,
    end: &str,
) -> Option<(&'a str, IpNet, IpNet)> {
    let value = |keyword: &str| {
        let mut node = rule.children.iter().find(|it| it.word() == keyword)?;
        while let [only] = node.children.as_slice() {
            node = only;
        }
        node.children.is_empty().then(|| node.word())
    };
    let conditions = rule
        .children
        .iter()
        .filter(|it| !["description", "log"].contains(&it.word()));
    (conditions.count() == 3).then_some((
        value(interface)?,
        parse_prefix(value(end)?)?,
        parse_prefix(value("translation")?)?,
    ))
}
