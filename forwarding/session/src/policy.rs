//! Classifies first packets by tenant and service, and decides them by firewall rules and access policy.
//!
//! A policy is compiled once from the configuration. [`Policy::classify_flow`] and [`Policy::authorize`] allocate nothing.
//!
//! ```text
//!  source, interface ─► tenant ─┐
//!  destination, transport ─► service ─► (route) ─► firewall rules ─► denials ─► access policy ─► verdict
//! ```

mod access;
mod denials;
mod dynamic;
mod firewall;
mod flow_match;
mod input;
mod nat_rules;
mod ordered_nat;
mod peer_routes;
mod ranges;
mod rate_limit;
mod routes;
mod rule;
mod rule_index;
mod services;
mod tenants;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use ipnet::IpNet;
use types::{DropReason, Endpoint, FlowKey, Giid, Name, Protocol};

pub use access::ServiceAccessList;
pub use denials::Denial;
pub use dynamic::{DynamicAddresses, FlowFacts, HostMacs, WhileListIsMissing};
pub use firewall::{Action, Firewall, FirewallRule, MatchedRules, NamedDestinations};
pub use flow_match::{FieldCondition, Flow, FlowMatch, interface_key};
pub use input::{
    AccessRule, DefaultAccess, DefaultTimeouts, MidFlowTcpHandling, PolicyInput, ServiceInput,
    ServiceRouting, SessionTypeTimeoutsInput, TenantInput, TenantPrefixInput, Timeouts, Transport,
};
pub use nat_rules::{InterfaceNatRules, NatPool, NatRules, PoolEntry, StaticMapping, addresses_of};
pub use ordered_nat::{
    DestinationNatAction, NatRule, NatRuleList, PortMode, RedirectAction, SourceNatAction,
    SourceNatAddress,
};
pub use peer_routes::{PeerAndLocalOrder, PeerRoutes};
pub use ranges::{
    IPV4_MAPPED_ADDRESS_RANGE, Range, RangeSet, address_from_key, address_key, address_ranges,
    match_values_of_protocol, prefix_ranges, transport_key,
};
pub use rate_limit::RateLimit;
pub use routes::{Egress, NextHop, ServiceRoute, ServiceRoutePathId, ServiceRouteSet};
pub use rule::RuleLabel;

use denials::DenyingServices;
use services::Services;
pub use services::{Service, ServiceMatch};
use tenants::Tenants;

/// The idle timeouts of protocols without ports: ten minutes as in Linux, but shorter until a reply has been seen.
const PORTLESS_PROTOCOL_TIMEOUTS: Timeouts = Timeouts {
    until_established_ms: 30_000,
    established_ms: 600_000,
};

/// The service name of sessions that a firewall rule allows but that use no configured service. It cannot collide with
/// a configured name, which has no brackets.
static FIREWALL_PSEUDO_SERVICE_NAME: LazyLock<Name> = LazyLock::new(|| "<firewall>".into());
/// The service name of sessions that a NAT rule redirects to the router.
static REDIRECT_PSEUDO_SERVICE_NAME: LazyLock<Name> = LazyLock::new(|| "<redirect>".into());

/// Whether `service` is the service name of sessions that a NAT rule redirects to the router.
pub fn is_redirect_service(service: &Name) -> bool {
    *service == *REDIRECT_PSEUDO_SERVICE_NAME
}

/// The tenant and the service of a flow.
#[derive(Clone, Copy, Debug)]
pub struct Classification<'a> {
    /// The sender's tenant (its named group in access policies); `None` is the global tenant.
    pub tenant: Option<&'a Name>,
    /// The most specific service for the flow's destination and transport. If it denies the flow, no other is tried.
    pub service: Option<ServiceMatch<'a>>,
}

/// Why policy refuses a flow.
#[derive(Clone, Copy, Debug)]
pub struct Refusal<'a> {
    /// The reason under which the drop is counted.
    pub reason: DropReason,
    /// The firewall rule that matched, if any.
    pub rule: Option<&'a FirewallRule>,
    /// The service and the entry whose denial holds against the selected service or an `allow` rule.
    pub denial: Option<(&'a Service, &'a RuleLabel)>,
}

impl<'a> Refusal<'a> {
    /// Fails if `rule` drops or rejects its flows.
    pub fn check(rule: Option<&'a FirewallRule>) -> Result<(), Self> {
        let reason = rule.and_then(|it| it.action.drop_reason());
        reason.map_or(Ok(()), |it| Err(Self { rule, ..it.into() }))
    }
}

impl From<DropReason> for Refusal<'_> {
    fn from(reason: DropReason) -> Self {
        Self {
            reason,
            rule: None,
            denial: None,
        }
    }
}

impl From<Refusal<'_>> for DropReason {
    fn from(refusal: Refusal<'_>) -> Self {
        refusal.reason
    }
}

/// The ingress interface of a first packet, as input to policy.
#[derive(Clone, Copy, Debug)]
pub struct PolicyIngress<'a> {
    /// The interface's ID.
    pub interface: Giid,
    /// The interface's configured tenant; with `None`, the source address determines the tenant.
    pub tenant: Option<&'a Name>,
}

/// The policy result for a flow that is allowed: its service, rule, route and timeouts.
#[derive(Clone, Copy, Debug)]
pub struct AllowVerdict<'a> {
    /// The matching service.
    pub service: &'a Name,
    /// The sender's tenant; `None` is the global tenant.
    pub tenant: Option<&'a Name>,
    /// The firewall rule or access rule that allows the flow.
    pub allowing_rule: &'a RuleLabel,
    /// The firewall rule that allows the flow; `None` if an access rule does.
    pub firewall_rule: Option<&'a FirewallRule>,
    /// The firewall rule that limits the rate of such flows.
    pub limiting_rule: Option<&'a FirewallRule>,
    /// Whether the service allows source NAT. The egress interface determines whether it is applied.
    pub allows_source_nat: bool,
    /// How the session is routed.
    pub service_routing: &'a ServiceRouting,
    /// The session's idle timeouts.
    pub timeouts: Timeouts,
    /// How a mid-flow TCP packet without a session is handled.
    pub mid_flow_tcp_handling: MidFlowTcpHandling,
}

/// The compiled services, tenants, timeouts, NAT rules and firewall rules by which first packets are evaluated.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    services: Arc<Services>,
    denying_services: DenyingServices,
    tenants: Tenants,
    session_types: Vec<SessionTypeTimeoutsInput>,
    defaults: DefaultTimeouts,
    nat: NatRules,
    source_nat_rules: NatRuleList<SourceNatAction>,
    redirect_rules: NatRuleList<RedirectAction>,
    destination_nat_rules: NatRuleList<DestinationNatAction>,
    firewall: Arc<Firewall>,
    stale_addresses: RangeSet,
    names_hosts: bool,
}

impl Policy {
    /// Compiles the configured services, tenants and timeouts into a policy without NAT or firewall rules.
    pub fn new(input: PolicyInput) -> Self {
        let mut denying_services = DenyingServices::default();
        denying_services.add(&input.services, true);
        Self {
            denying_services,
            services: Arc::new(Services::new(input.services)),
            tenants: Tenants::new(&input.tenants),
            session_types: input.session_types,
            defaults: input.default_timeouts,
            nat: NatRules::default(),
            source_nat_rules: NatRuleList::default(),
            redirect_rules: NatRuleList::default(),
            destination_nat_rules: NatRuleList::default(),
            firewall: Arc::default(),
            stale_addresses: RangeSet::default(),
            names_hosts: false,
        }
    }

    /// Sets whether a firewall or NAT rule names a host, so that flows need their MAC addresses.
    #[must_use]
    pub fn with_named_hosts(self, names_hosts: bool) -> Self {
        Self {
            names_hosts,
            ..self
        }
    }

    /// Whether a firewall or NAT rule names a host.
    pub const fn names_hosts(&self) -> bool {
        self.names_hosts
    }

    /// Adds the disabled services. They route and allow nothing, but their denials hold.
    #[must_use]
    pub fn with_disabled_services(mut self, services: &[ServiceInput]) -> Self {
        self.denying_services.add(services, false);
        self
    }

    /// Adds the NAT rules of the interfaces.
    #[must_use]
    pub fn with_nat(self, nat: NatRules) -> Self {
        Self { nat, ..self }
    }

    /// Adds the peers of the services that choose them by destination, or that also have local routes.
    #[must_use]
    pub fn with_peer_routes(mut self, by_service: BTreeMap<Name, PeerRoutes>) -> Self {
        Arc::make_mut(&mut self.services).set_peer_routes(by_service);
        self
    }

    /// Adds the ordered NAT rules, each list in order of evaluation.
    #[must_use]
    pub fn with_source_nat_and_redirects(
        self,
        source_rules: Vec<NatRule<SourceNatAction>>,
        redirects: Vec<NatRule<RedirectAction>>,
    ) -> Self {
        Self {
            source_nat_rules: NatRuleList::new(source_rules),
            redirect_rules: NatRuleList::new(redirects),
            ..self
        }
    }

    /// The `no-nat` and `source-nat` rules.
    pub const fn source_nat_rules(&self) -> &NatRuleList<SourceNatAction> {
        &self.source_nat_rules
    }

    /// The `redirect` rules.
    pub const fn redirect_rules(&self) -> &NatRuleList<RedirectAction> {
        &self.redirect_rules
    }

    /// Adds the `destination-nat` rules, in order of evaluation.
    #[must_use]
    pub fn with_destination_nat(self, rules: Vec<NatRule<DestinationNatAction>>) -> Self {
        Self {
            destination_nat_rules: NatRuleList::new(rules),
            ..self
        }
    }

    /// The `destination-nat` rules.
    pub const fn destination_nat_rules(&self) -> &NatRuleList<DestinationNatAction> {
        &self.destination_nat_rules
    }

    /// Adds the ordered firewall rules.
    #[must_use]
    pub fn with_firewall(self, firewall: Firewall) -> Self {
        Self {
            firewall: Arc::new(firewall),
            ..self
        }
    }

    /// Takes the firewall rules and the ordered NAT rules from `other`.
    #[must_use]
    pub fn with_rules_of(self, other: &Self) -> Self {
        Self {
            source_nat_rules: other.source_nat_rules.clone(),
            redirect_rules: other.redirect_rules.clone(),
            destination_nat_rules: other.destination_nat_rules.clone(),
            firewall: Arc::clone(&other.firewall),
            names_hosts: other.names_hosts,
            ..self
        }
    }

    /// Adds the addresses that a provider has stopped delegating to this router.
    #[must_use]
    pub fn with_stale_addresses(self, stale_addresses: RangeSet) -> Self {
        Self {
            stale_addresses,
            ..self
        }
    }

    /// Whether `address` is in a prefix that a provider has stopped delegating.
    pub fn is_stale_address(&self, address: IpAddr) -> bool {
        self.stale_addresses.contains(address_key(address))
    }

    /// The ordered firewall rules.
    pub fn firewall(&self) -> &Firewall {
        &self.firewall
    }

    /// The NAT rules of the interfaces.
    pub const fn nat(&self) -> &NatRules {
        &self.nat
    }

    /// The routes of the service that matches the destination of `key`, whatever its access policy.
    pub fn service_routes_for(&self, key: &FlowKey) -> Option<&ServiceRouteSet> {
        let found = self.services.find(key.dst.ip, key.protocol, key.dst.port)?;
        match &found.service.route {
            ServiceRouting::ServiceRoutes(routes) => Some(routes),
            ServiceRouting::Fib | ServiceRouting::SvrPeers(_) => None,
        }
    }

    /// Whether a port forward matches the destination of `key`, whatever its access policy.
    pub fn matches_port_forward(&self, key: &FlowKey) -> bool {
        let width = self
            .services
            .port_forward_range_width(key.protocol, key.dst);
        width.is_some()
    }

    /// Whether the port of `public` belongs to a port forward, so that source NAT must not allocate it. A forward of
    /// all ports reserves none.
    pub fn is_reserved_by_port_forward(&self, protocol: Protocol, public: Endpoint) -> bool {
        let width = self.services.port_forward_range_width(protocol, public);
        width.is_some_and(|width| width < u16::MAX - 1)
    }

    /// The port on the address `public` that a port forward maps to `target`. Source NAT uses this port for flows from
    /// `target`. If there are several, the target's own port number is preferred, and then the lowest.
    pub fn public_port_forwarded_to(
        &self,
        protocol: Protocol,
        target: Endpoint,
        public: IpAddr,
    ) -> Option<u16> {
        self.services
            .public_port_forwarded_to(protocol, target, public)
    }

    /// The verdict for `flow`, which `rule` has redirected to the router. Only a firewall rule refuses it here; the
    /// router's service decides the rest for each packet.
    pub fn authorize_redirect<'a>(
        &'a self,
        rule: &'a NatRule<RedirectAction>,
        flow: &Flow<'a>,
    ) -> Result<AllowVerdict<'a>, Refusal<'a>> {
        Refusal::check(self.firewall.evaluate(flow, flow.key.dst, None).deciding)?;
        Ok(AllowVerdict {
            service: &REDIRECT_PSEUDO_SERVICE_NAME,
            tenant: flow.tenant,
            allowing_rule: &rule.label,
            firewall_rule: None,
            limiting_rule: None,
            allows_source_nat: false,
            service_routing: &ServiceRouting::Fib,
            timeouts: self.timeouts(flow.key.protocol, flow.key.dst.port),
            mid_flow_tcp_handling: MidFlowTcpHandling::default(),
        })
    }

    /// Finds the tenant and the service of a first packet.
    pub fn classify_flow<'a>(
        &'a self,
        ingress: &PolicyIngress<'a>,
        key: &FlowKey,
    ) -> Classification<'a> {
        Classification {
            tenant: self.tenant(ingress, key.src.ip),
            service: self.services.find(key.dst.ip, key.protocol, key.dst.port),
        }
    }

    /// Allows or refuses `flow` by the first matching firewall rule, or else by the access policy of its service. The
    /// denials of all services that cover the flow hold in both cases.
    ///
    /// `arrival` is the destination before translation. `bypass` is the reason, if any, why the service cannot route
    /// the flow. Only a firewall rule can then allow the flow, which is routed by the FIB.
    pub fn authorize<'a>(
        &'a self,
        Classification { tenant, service }: Classification<'a>,
        (flow, arrival): (&Flow<'_>, Endpoint),
        bypass: Option<DropReason>,
        is_for_internet: impl Fn() -> bool,
    ) -> Result<AllowVerdict<'a>, Refusal<'a>> {
        let delivering = service.filter(|_| bypass.is_none());
        let rules = self
            .firewall
            .evaluate(flow, arrival, delivering.map(|it| &it.service.name));
        let (firewall_rule, key) = (rules.deciding, &flow.key);
        Refusal::check(firewall_rule)?;
        if firewall_rule.is_some() || self.has_denials() {
            let refusal = self.find_denial(service, (key, arrival), |denial| {
                let holds = denial.applies_to(tenant, key.src.ip)
                    && firewall_rule.is_none_or(|it| !denial.yields_to(it, key))
                    && (!denial.is_for_internet() || is_for_internet());
                holds.then(|| Refusal {
                    denial: denial.label().map(|it| (denial.service, it)),
                    ..DropReason::AccessDenied.into()
                })
            });
            refusal.map_or(Ok(()), Err)?;
        }
        let routing = delivering.map(|it| it.route);
        let service = service.map(|it| it.service);
        let allowing_rule = if let Some(allowing_rule) = firewall_rule {
            &allowing_rule.label
        } else {
            let allowing_rule = service
                .ok_or(DropReason::NoService)?
                .matching_rule(tenant, flow.key.src.ip)
                .filter(|it| it.allows)
                .ok_or(DropReason::AccessDenied)?;
            bypass.map_or(Ok(allowing_rule), Err)?
        };
        let service = service.filter(|_| bypass.is_none());
        Ok(AllowVerdict {
            service: service.map_or_else(|| &*FIREWALL_PSEUDO_SERVICE_NAME, |it| &it.name),
            tenant,
            allowing_rule,
            firewall_rule,
            limiting_rule: rules.limiting,
            allows_source_nat: service.is_none_or(|it| it.allows_source_nat),
            service_routing: routing.unwrap_or(&ServiceRouting::Fib),
            timeouts: self.timeouts(flow.key.protocol, arrival.port),
            mid_flow_tcp_handling: service.map_or_default(|it| it.mid_flow_tcp_handling),
        })
    }

    /// Whether any service has a `deny` entry, or is disabled.
    pub const fn has_denials(&self) -> bool {
        !self.denying_services.is_empty()
    }

    /// Calls `visit` with each denial that covers the translated flow `key`, whatever its sender, until it returns a
    /// value. The flow of a port forward is covered at `arrival`, its public address and port.
    pub fn find_denial<'a, T>(
        &'a self,
        selected: Option<ServiceMatch<'a>>,
        (key, arrival): (&FlowKey, Endpoint),
        visit: impl FnMut(Denial<'a>) -> Option<T>,
    ) -> Option<T> {
        let is_forwarded = selected.is_some_and(|it| it.service.is_port_forward());
        let dst = if is_forwarded {
            let mapped = self.nat.to_inside_address(arrival.ip);
            mapped.map_or(arrival, |(_, inside)| Endpoint::new(inside, arrival.port))
        } else {
            key.dst
        };
        let key = FlowKey { dst, ..*key };
        self.denying_services.find_map(selected, &key, visit)
    }

    /// Whether one of the disabled services `names` would route the flow `key` in place of `selected`.
    pub fn has_disabled_match(
        &self,
        selected: Option<ServiceMatch<'_>>,
        key: &FlowKey,
        names: &BTreeSet<Name>,
    ) -> bool {
        let services = &self.denying_services;
        !names.is_empty() && services.has_disabled_match(selected, key, |it| names.contains(it))
    }

    /// The transports of the services that cover `destination`, and are disabled or deny some sender.
    pub fn denied_transports(&self, destination: IpAddr) -> Vec<&Transport> {
        self.denying_services.transports(destination)
    }

    /// All services, sorted by name.
    pub fn services(&self) -> impl Iterator<Item = &Service> {
        self.services.iter()
    }

    /// Looks up a service by name.
    pub fn service(&self, name: &Name) -> Option<&Service> {
        self.services.by_name(name)
    }

    /// The services that cover `destination`, in order of precedence.
    pub fn services_covering(&self, destination: IpAddr) -> Vec<ServiceMatch<'_>> {
        self.services.covering(destination)
    }

    /// The destination prefixes of services, in groups. Prefixes that are in the same groups have the same length, the
    /// same services and the same denials.
    pub fn service_prefix_groups(&self) -> impl Iterator<Item = Vec<IpNet>> {
        let denying = self.denying_services.prefix_groups();
        self.services.prefix_groups().chain(denying)
    }

    /// The prefixes of denials that an `allow` rule names. The rule may pass them, and not the others of their group.
    pub fn named_denial_prefixes(&self) -> impl Iterator<Item = IpNet> {
        let rules = self.firewall().rules().iter();
        let allowing = rules.filter(|it| it.action == Action::Allow);
        allowing.flat_map(|it| self.denying_services.prefixes_named_by(it))
    }

    /// The source prefixes that assign tenants.
    pub fn tenant_member_prefixes(&self) -> impl Iterator<Item = IpNet> {
        self.tenants.prefixes()
    }

    /// The rules of a service in order of precedence, with the default last.
    pub fn access_rules(&self, service: &Name) -> &[RuleLabel] {
        self.service(service).map_or(&[], |it| it.rules.as_slice())
    }

    /// The tenant of a sender: the interface's, or else the one with the longest member prefix that contains `source`.
    pub fn tenant<'a>(&'a self, ingress: &PolicyIngress<'a>, source: IpAddr) -> Option<&'a Name> {
        let by_source = || self.tenants.find(ingress.interface, source);
        ingress.tenant.or_else(by_source)
    }

    /// The limits on latency, jitter and loss that services require of paths to SVR peers.
    pub fn svr_path_slas(&self) -> impl Iterator<Item = svr::Sla> {
        self.services().filter_map(|service| match &service.route {
            ServiceRouting::SvrPeers(preference) => preference.sla,
            ServiceRouting::ServiceRoutes(_) | ServiceRouting::Fib => {
                service.peer_routes.as_ref()?.sla
            }
        })
    }

    /// The idle timeouts of the narrowest session-type that covers the transport, or else the protocol's defaults.
    pub fn timeouts(&self, protocol: Protocol, port: u16) -> Timeouts {
        let by_type = self
            .session_types
            .iter()
            .flat_map(|kind| kind.transports.iter().map(move |it| (it, kind)))
            .filter(|(transport, _)| transport.covers(protocol, port))
            .min_by_key(|(transport, _)| transport.port_range_width())
            .map(|(_, kind)| kind.timeouts);
        by_type.unwrap_or(match protocol {
            Protocol::TCP => self.defaults.tcp,
            Protocol::UDP => self.defaults.udp,
            Protocol::ICMP | Protocol::ICMPV6 => self.defaults.icmp,
            Protocol(_) => PORTLESS_PROTOCOL_TIMEOUTS,
        })
    }
}

#[cfg(test)]
mod tests;
