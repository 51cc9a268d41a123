//! The model of a firewall that the OPNsense, pfSense and VyOS readers fill, and that [`mod@write`] renders.
//!
//! Settings that need no further processing are held as statements in Tandem's grammar.

pub(crate) mod condition;
pub(crate) mod dhcp;
pub(crate) mod interface;
pub(crate) mod names;
pub(crate) mod rule;
pub(crate) mod sets;
mod span;
mod write;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::rc::Rc;

use ipnet::IpNet;

use crate::report::{ImportError, ImportNotes};
use crate::source::Origin;
use crate::statement::{Statement, placeholder};
use condition::{Condition, Term};
use dhcp::DhcpServer;
use interface::Interface;
use rule::{Match, Rule};
pub(crate) use span::Domain;

const MAX_INTERFACES: usize = 1024;

#[derive(Default)]
pub(crate) struct Site {
    pub(crate) interfaces: Vec<Interface>,
    interface_names: names::UniqueNames,
    /// Whether the source's device names are valid on Linux.
    pub(crate) has_linux_devices: bool,
    pub(crate) sets: sets::Sets,
    /// The firewall rules in first-match order. A flow that matches none is dropped.
    pub(crate) rules: Vec<Rule>,
    /// pf's outbound rules. `rules` includes them, and they also apply to the forwards that bypass `rules`.
    pub(crate) outbound_rules: Vec<Rule>,
    /// The rules with the source `router`, in first-match order. A flow of the router that matches none is allowed.
    pub(crate) own_rules: Vec<Rule>,
    pub(crate) schedules: Vec<Statement>,
    pub(crate) nat_rules: Vec<NatRule>,
    pub(crate) forwards: Vec<PortForward>,
    pub(crate) mappings: Vec<NatMapping>,
    pub(crate) routes: Vec<Route>,
    pub(crate) uplink_groups: Vec<UplinkGroup>,
    pub(crate) dhcp_servers: Vec<DhcpServer>,
    /// Further settings of the router, such as DNS and BGP.
    pub(crate) router: Statement,
    pub(crate) notes: ImportNotes,
}

/// A source NAT rule or a redirect to the router.
pub(crate) struct NatRule {
    pub(crate) rule: Rule,
    /// The `action` leaf and its options.
    pub(crate) translation: Statement,
}

/// A destination NAT rule. Its conditions describe the flow before the translation.
pub(crate) struct PortForward {
    pub(crate) rule: Rule,
    /// The interface whose address is forwarded, in place of the rule's destination.
    pub(crate) public_interface: Option<String>,
    pub(crate) target: IpAddr,
    pub(crate) target_port: Option<u16>,
    /// Whether the forward also applies to flows from the other interfaces.
    pub(crate) is_reflected: bool,
    /// Whether forwarded flows are allowed without a firewall rule.
    pub(crate) bypasses_rules: bool,
}

impl PortForward {
    /// The flows of the forward's service as firewall rules see them, from any source.
    pub(crate) fn translated_flows(&self) -> Match {
        let own = self.rule.matching.clone();
        let port = self.target_port.and_then(|it| Term::port(&it.to_string()));
        Match {
            ingress: own.ingress.filter(|_| !self.is_reflected),
            destination: Condition::any_of([Term::prefix(self.target)]),
            protocol: own.protocol,
            destination_port: port.map_or(own.destination_port, |it| Condition::any_of([it])),
            ..Match::default()
        }
    }

    /// The firewall rule that allows the forward's flows.
    pub(crate) fn allowing_rule(&self) -> Rule {
        let mut rule = self.rule.clone();
        let flows = self.translated_flows();
        rule.matching.destination_port = flows.destination_port;
        rule.matching.destination = if self.target.is_loopback() {
            Condition::router()
        } else {
            flows.destination
        };
        rule
    }
}

/// A 1:1 NAT mapping.
pub(crate) struct NatMapping {
    pub(crate) origin: Rc<Origin>,
    pub(crate) local: IpNet,
    pub(crate) public: IpNet,
    pub(crate) egress: String,
}

/// A static route. With neither gateway nor interface it is a blackhole.
pub(crate) struct Route {
    pub(crate) origin: Rc<Origin>,
    pub(crate) destination: IpNet,
    pub(crate) gateway: Option<IpAddr>,
    pub(crate) interface: Option<String>,
    pub(crate) distance: u8,
}

impl Route {
    pub(crate) fn blackhole(origin: &Rc<Origin>, destination: IpNet) -> Self {
        Self {
            origin: Rc::clone(origin),
            destination: destination.trunc(),
            gateway: None,
            interface: None,
            distance: 1,
        }
    }
}

/// The gateways that share or back up Internet traffic.
pub(crate) struct UplinkGroup {
    pub(crate) family: Domain,
    /// The interface whose traffic uses the group; `None` for the default group.
    pub(crate) ingress: Option<String>,
    pub(crate) gateways: Vec<Gateway>,
}

#[derive(Clone, Eq, PartialEq)]
pub(crate) struct Gateway {
    pub(crate) interface: String,
    pub(crate) family: Domain,
    /// `None` if the provider names the gateway.
    pub(crate) address: Option<IpAddr>,
    pub(crate) probe_addresses: Vec<IpAddr>,
    /// The lowest value is preferred.
    pub(crate) priority: u16,
    pub(crate) weight: u16,
}

impl Gateway {
    pub(crate) fn new(interface: &str, family: Domain) -> Self {
        Self {
            interface: interface.to_owned(),
            family,
            address: None,
            probe_addresses: Vec::new(),
            priority: 1,
            weight: 1,
        }
    }
}

impl Site {
    /// Adds `interface`, and makes its name valid and unique.
    pub(crate) fn add_interface(&mut self, mut interface: Interface) -> Result<(), ImportError> {
        if self.interfaces.len() >= MAX_INTERFACES {
            return Err(ImportError::TooLarge("1,024 interfaces"));
        }
        interface.name = self.interface_names.allocate(&interface.name);
        self.interfaces.push(interface);
        Ok(())
    }

    /// The interface that the source calls `id`.
    pub(crate) fn interface(&self, id: &str) -> Option<&Interface> {
        self.interfaces.iter().find(|it| it.id == id)
    }

    pub(crate) fn interface_mut(&mut self, id: &str) -> Option<&mut Interface> {
        self.interfaces.iter_mut().find(|it| it.id == id)
    }

    pub(crate) fn interface_names(&self, select: impl Fn(&Interface) -> bool) -> BTreeSet<String> {
        self.interfaces
            .iter()
            .filter(|it| select(it))
            .map(|it| it.name.clone())
            .collect()
    }

    /// Removes the interfaces without any address, which route nothing.
    pub(crate) fn remove_unaddressed_interfaces(&mut self) {
        let is_unused = |it: &mut Interface| {
            it.device.is_some() && !it.has_family(Domain::Ipv4) && !it.has_family(Domain::Ipv6)
        };
        for interface in self.interfaces.extract_if(.., is_unused) {
            self.notes.dropped(
                &interface.origin,
                "it has no address of its own, so it needs no network-interface",
            );
        }
    }

    pub(crate) fn dns(&mut self) -> &mut Statement {
        self.router.get_or_add_block("dns", &[])
    }

    /// Asks for an upstream resolver if the source resolved names itself, which Tandem's forwarder does not.
    pub(crate) fn request_resolver(&mut self) {
        let is_needed = self
            .interfaces
            .iter()
            .any(|it| it.has_setting("dns-forwarder"))
            && !self.interfaces.iter().any(|it| it.is_client(Domain::Ipv4));
        let own: BTreeSet<_> = self
            .interfaces
            .iter()
            .flat_map(Interface::all_addresses)
            .map(|it| it.addr())
            .collect();
        let dns = self.dns();
        dns.take_if("server", |it| {
            it.first_arg()
                .parse()
                .is_ok_and(|ip: IpAddr| ip.is_loopback() || own.contains(&ip))
        });
        if is_needed && dns.child("tls-server").is_none() {
            dns.set_default("server", &placeholder("an upstream DNS resolver"));
        }
    }

    pub(crate) fn routing(&mut self) -> &mut Statement {
        self.router
            .get_or_add_block("routing", &["default-instance"])
    }

    /// Translates the flows that `matching` selects to the address of their egress interface.
    pub(crate) fn add_masquerade(
        &mut self,
        origin: &Rc<Origin>,
        description: &str,
        matching: Match,
    ) -> &mut Statement {
        let rule = Rule::new(origin, description, matching, rule::Action::Allow);
        let mut translation = Statement::default();
        translation.set("action", "source-nat");
        &mut self
            .nat_rules
            .push_mut(NatRule { rule, translation })
            .translation
    }
}

/// Parses a prefix, or an address as a host prefix.
pub(crate) fn parse_prefix(text: &str) -> Option<IpNet> {
    let host = || text.parse::<IpAddr>().ok().map(IpNet::from);
    text.parse().ok().or_else(host)
}
