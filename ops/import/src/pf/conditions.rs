//! Reads the conditions that firewall and NAT rules share.

use config::schema::firewall::BuiltInAddresses;

use super::{Reader, description, is_enabled};
use crate::site::Domain;
use crate::site::condition::{Condition, Term};
use crate::site::interface::Interface;
use crate::site::rule::{Action, Interfaces, Match, Rule};
use crate::site::sets::{Member, SetKind};
use crate::source::{Node, shorten};

/// The fields of a rule that record its history and position.
const BOOKKEEPING: &str = "id|tracker|created|updated|category|categories|wizard|nosync|sequence|sort_order|prio_group|audit|associated-rule-id";

/// The address of the `source` or `destination` of a rule, in the old or the new format.
pub(super) fn address_text<'a>(node: &'a Node, end: &str) -> &'a str {
    let old = node.value(&format!("{end} address|network"));
    let is_any = node.flag(&format!("{end} any"));
    old.filter(|_| !is_any)
        .or(node.value(&format!("{end}_net")))
        .unwrap_or("any")
}

pub(super) fn is_negated(node: &Node, end: &str) -> bool {
    node.flag(&format!("{end} not")) || node.flag(&format!("{end}_not"))
}

fn is_called(interface: &Interface, name: &str) -> bool {
    interface.id == name || interface.groups.iter().any(|it| it == name)
}

impl Reader<'_> {
    /// Reads a rule, with its interfaces as the ingress. The caller reads its own fields, and then omits all others.
    pub(super) fn read_conditions(&mut self, node: &Node, action: Action) -> Rule {
        let mut rule = Rule::new(
            &node.origin,
            description(node),
            Match::between(self.interfaces_of(node, "interface", "interfacenot"), None),
            action,
        );
        node.ignore(BOOKKEEPING);
        rule.is_enabled = is_enabled(node);
        rule.is_logged = node.flag("log");
        rule.matching.family = match node.text("ipprotocol") {
            "inet46" => None,
            // Versions differ on whether a rule without a family includes IPv6.
            "" if action.denies() => None,
            "" | "inet" => Some(Domain::Ipv4),
            "inet6" => Some(Domain::Ipv6),
            _ => {
                rule.omit_setting("address family");
                None
            }
        };
        rule.matching.protocol = rule.or_omit(
            Condition::protocol(node.value("protocol").unwrap_or("any")),
            "protocol",
        );
        let [source, destination] =
            ["source", "destination"].map(|end| self.addresses(node, end, &rule));
        rule.matching.source = rule.or_omit(source, "source");
        rule.matching.destination = rule.or_omit(destination, "destination");
        let ports = self.ports(
            node.value("source port")
                .or_else(|| node.value("source_port|sourceport")),
        );
        rule.matching.source_port = rule.or_omit(ports, "source port");
        let ports = self.ports(
            node.value("destination port")
                .or_else(|| node.value("destination_port|dstport")),
        );
        rule.matching.destination_port = rule.or_omit(ports, "destination port");
        rule
    }

    pub(super) fn interfaces_of(&self, node: &Node, list: &str, negation: &str) -> Interfaces {
        let (names, is_negated) = (node.list(list), node.flag(negation));
        let is_listed = |interface: &Interface| names.iter().any(|it| is_called(interface, it));
        (!names.is_empty() && !names.contains(&"any"))
            .then(|| self.site.interface_names(|it| is_listed(it) != is_negated))
    }

    /// An alias or a literal.
    pub(super) fn term(&mut self, kind: SetKind, text: &str) -> Option<Term> {
        self.site
            .sets
            .term(kind, text)
            .or_else(|| kind.parse_literal(text))
    }

    /// An alias or a literal in a condition. An undefined alias becomes a set that the user must fill.
    fn term_or_set_to_fill(&mut self, kind: SetKind, text: &str) -> Option<Term> {
        self.term(kind, text).or_else(|| {
            let is_name = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
                && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            let is_interface = [text, text.trim_end_matches("ip")].iter().any(|id| {
                self.root
                    .child("interfaces")
                    .is_some_and(|it| it.child(id).is_some())
            });
            if !is_name || is_interface {
                return None;
            }
            let member = if kind == SetKind::Address && text == "bogons" {
                Member::BuiltIn("bogons", BuiltInAddresses::Bogons)
            } else {
                Member::Unknown(format!("the undefined alias '{}'", shorten(text)))
            };
            self.site.sets.term_or_define(kind, text, vec![member])
        })
    }

    pub(super) fn ports(&mut self, text: Option<&str>) -> Option<Condition> {
        match text {
            None | Some("any") => Some(Condition::default()),
            Some(list) => {
                Condition::parse_list(list, |it| self.term_or_set_to_fill(SetKind::Port, it))
            }
        }
    }

    /// The interface whose address a name such as `wanip` means.
    pub(super) fn interface_of_address(&self, text: &str) -> Option<&Interface> {
        self.site.interface(text.strip_suffix("ip")?)
    }

    fn addresses(&mut self, node: &Node, end: &str, rule: &Rule) -> Option<Condition> {
        let (text, is_negated, family) = (
            address_text(node, end),
            is_negated(node, end),
            rule.matching.family,
        );
        // The products disagree on "not any", and pf expands a negated list to rules that match everything.
        if is_negated && (text == "any" || text.contains(',')) {
            return None;
        }
        let mut items = text
            .split(',')
            .map(|it| self.address_item(it.trim(), family));
        let first = items.next()??;
        items
            .try_fold(first, |all, item| all.or(&item?))?
            .negated_if(is_negated)
    }

    fn address_item(&mut self, text: &str, family: Option<Domain>) -> Option<Condition> {
        let internal = text
            .strip_prefix("__")
            .and_then(|it| it.strip_suffix("_network"));
        let subnets: Vec<_> = self
            .site
            .interfaces
            .iter()
            .filter(|it| is_called(it, internal.unwrap_or(text)))
            .map(|it| it.subnet(family))
            .collect();
        Some(match text {
            "any" => Condition::default(),
            "(self)" => Condition::router(),
            _ if !subnets.is_empty() => Condition::any_of(subnets),
            _ => match self.interface_of_address(text) {
                Some(interface) => self.own_addresses(interface, family),
                None => Condition::any_of([self.term_or_set_to_fill(SetKind::Address, text)?]),
            },
        })
    }

    /// The addresses of `interface`. Only OPNsense counts the virtual ones.
    fn own_addresses(&self, interface: &Interface, family: Option<Domain>) -> Condition {
        let families = Domain::FAMILIES
            .into_iter()
            .filter(|it| family.is_none_or(|only| only == *it));
        if families.clone().any(|it| interface.is_dynamic(it)) {
            let others = self
                .site
                .interfaces
                .iter()
                .filter(|it| it.name != interface.name);
            return Condition::router().except(others.map(|it| it.subnet(family)));
        }
        if self.is_opnsense {
            return Condition::any_of(interface.all_addresses().map(|it| Term::prefix(it.addr())));
        }
        let first = families.filter_map(|family| {
            interface
                .addresses
                .iter()
                .find(|it| Domain::of(it.addr()) == family)
        });
        Condition::any_of(first.map(|it| Term::prefix(it.addr())))
    }
}
