//! Classifies first packets by tenant and service, and decides them by firewall rules and access policy.
//!
//! A policy is compiled once from the configuration. [`Policy::classify_flow`] and [`Policy::authorize`] allocate nothing.
//!
//! ```text
//!  source, interface ─► tenant ─┐
//!  destination, transport ─► service ─► (route) ─► firewall rules ─► access policy ─► verdict
//! ```

mod access;
mod firewall;
mod flow_match;
mod input;
mod nat_rules;
mod ordered_nat;
mod ranges;
mod rate_limit;
mod routes;
mod rule;
mod rule_index;
mod services;
mod tenants;

use std::net::IpAddr;
use std::sync::LazyLock;

use ipnet::IpNet;
use types::{DropReason, FlowKey, Giid, Name, Protocol};

pub use access::Access;
pub use firewall::{Action, Firewall, FirewallRule};
pub use flow_match::{Condition, Flow, FlowMatch, interface_key};
pub use input::{
    AccessRule, DefaultTimeouts, MemberInput, PolicyInput, Route, Scope, ServiceInput,
    SessionTypeInput, TenantInput, Timeouts, Transport, TransportEnforcement,
};
pub use nat_rules::{InterfaceRules, NatPool, NatRules, PoolEntry, StaticMapping, addresses_of};
pub use ordered_nat::{
    NatRule, NatRuleList, PortMode, RedirectAction, SourceAction, SourceAddress,
};
pub use ranges::{
    IPV4_KEY_RANGE, Range, RangeSet, address_from_key, address_key, address_ranges, prefix_ranges,
    protocol_key_range, transport_key,
};
pub use rate_limit::RateLimit;
pub use routes::{Egress, NextHop, PathId, RouteSet, ServiceRoute};
pub use rule::RuleLabel;

use services::Services;
pub use services::{Service, ServiceMatch};
use tenants::Tenants;

/// The idle timeouts of protocols without ports: ten minutes as in Linux, but shorter until a reply has been seen.
const PORTLESS_TIMEOUTS: Timeouts = Timeouts {
    initial_ms: 30_000,
    established_ms: 600_000,
};

/// The service name of sessions that a firewall rule allows but that use no configured service. It cannot collide with
/// a configured name, which has no brackets.
static FIREWALL_SERVICE: LazyLock<Name> = LazyLock::new(|| "<firewall>".into());
/// The service name of sessions that a NAT rule redirects to the router.
static REDIRECT_SERVICE: LazyLock<Name> = LazyLock::new(|| "<redirect>".into());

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
}

impl From<DropReason> for Refusal<'_> {
    fn from(reason: DropReason) -> Self {
        Self { reason, rule: None }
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
pub struct Verdict<'a> {
    /// The matching service.
    pub service: &'a Name,
    /// The sender's tenant; `None` is the global tenant.
    pub tenant: Option<&'a Name>,
    /// The firewall rule or access rule that allows the flow.
    pub rule: &'a RuleLabel,
    /// The firewall rule that allows the flow; `None` if an access rule does.
    pub firewall_rule: Option<&'a FirewallRule>,
    /// Whether the service allows source NAT. The egress interface determines whether it is applied.
    pub source_nat: bool,
    /// How the session is routed.
    pub route: &'a Route,
    /// The session's idle timeouts.
    pub timeouts: Timeouts,
    /// How a mid-flow TCP packet without a session is handled.
    pub enforcement: TransportEnforcement,
}

/// The compiled services, tenants, timeouts, NAT rules and firewall rules by which first packets are evaluated.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    services: Services,
    tenants: Tenants,
    session_types: Vec<SessionTypeInput>,
    defaults: DefaultTimeouts,
    nat: NatRules,
    source_rules: NatRuleList<SourceAction>,
    redirects: NatRuleList<RedirectAction>,
    firewall: Firewall,
}

impl Policy {
    /// Compiles the configured services, tenants and timeouts into a policy without NAT or firewall rules.
    pub fn new(input: PolicyInput) -> Self {
        Self {
            services: Services::new(input.services),
            tenants: Tenants::new(&input.tenants),
            session_types: input.session_types,
            defaults: input.default_timeouts,
            nat: NatRules::default(),
            source_rules: NatRuleList::default(),
            redirects: NatRuleList::default(),
            firewall: Firewall::default(),
        }
    }

    /// Adds the NAT rules of the interfaces.
    #[must_use]
    pub fn with_nat(self, nat: NatRules) -> Self {
        Self { nat, ..self }
    }

    /// Adds the ordered NAT rules, each list in order of evaluation.
    #[must_use]
    pub fn with_ordered_nat(
        self,
        source_rules: Vec<NatRule<SourceAction>>,
        redirects: Vec<NatRule<RedirectAction>>,
    ) -> Self {
        Self {
            source_rules: NatRuleList::new(source_rules),
            redirects: NatRuleList::new(redirects),
            ..self
        }
    }

    /// The `no-nat` and `source-nat` rules.
    pub const fn source_rules(&self) -> &NatRuleList<SourceAction> {
        &self.source_rules
    }

    /// The `redirect` rules.
    pub const fn redirects(&self) -> &NatRuleList<RedirectAction> {
        &self.redirects
    }

    /// Adds the ordered firewall rules.
    #[must_use]
    pub fn with_firewall(self, firewall: Firewall) -> Self {
        Self { firewall, ..self }
    }

    /// The ordered firewall rules.
    pub const fn firewall(&self) -> &Firewall {
        &self.firewall
    }

    /// The NAT rules of the interfaces.
    pub const fn nat(&self) -> &NatRules {
        &self.nat
    }

    /// The routes of the service that matches the destination of `key`, whatever its access policy.
    pub fn service_routes_for(&self, key: &FlowKey) -> Option<&RouteSet> {
        let found = self.services.find(key.dst.ip, key.protocol, key.dst.port)?;
        match &found.service.route {
            Route::ServiceRoutes(routes) => Some(routes),
            Route::Fib | Route::SvrPeers(_) => None,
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
    pub fn is_port_reserved(&self, protocol: Protocol, public: types::Endpoint) -> bool {
        let width = self.services.port_forward_range_width(protocol, public);
        width.is_some_and(|width| width < u16::MAX - 1)
    }

    /// The port of the address `public` that is forwarded to `target`, and from which `target` therefore sends. Of
    /// several, the target's own port comes first, and then the lowest.
    pub fn forwarded_port(
        &self,
        protocol: Protocol,
        target: types::Endpoint,
        public: IpAddr,
    ) -> Option<u16> {
        self.services.forwarded_port(protocol, target, public)
    }

    /// The verdict for `flow`, which `rule` has redirected to the router. Only a firewall rule refuses it here; the
    /// router's service decides the rest for each packet.
    pub fn authorize_redirect<'a>(
        &'a self,
        rule: &'a NatRule<RedirectAction>,
        flow: &Flow<'a>,
    ) -> Result<Verdict<'a>, Refusal<'a>> {
        let firewall_rule = self.firewall.first_match(flow);
        if let Some(reason) = firewall_rule.and_then(|it| it.action.drop_reason()) {
            let rule = firewall_rule;
            return Err(Refusal { reason, rule });
        }
        Ok(Verdict {
            service: &REDIRECT_SERVICE,
            tenant: flow.tenant,
            rule: &rule.label,
            firewall_rule: None,
            source_nat: false,
            route: &Route::Fib,
            timeouts: self.timeouts(flow.key.protocol, flow.key.dst.port),
            enforcement: TransportEnforcement::default(),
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

    /// Decides `flow` by the first matching firewall rule, or else by the access policy of its service.
    ///
    /// With a `bypass` reason, the service does not deliver the flow: only a rule can allow it, and it then follows the FIB.
    /// `port` is the destination port before translation.
    pub fn authorize<'a>(
        &'a self,
        Classification { tenant, service }: Classification<'a>,
        (flow, port): (&Flow<'_>, u16),
        bypass: Option<DropReason>,
    ) -> Result<Verdict<'a>, Refusal<'a>> {
        let service = service.map(|it| it.service);
        let firewall_rule = self.firewall.first_match(flow);
        let rule = if let Some(rule) = firewall_rule {
            if let Some(reason) = rule.action.drop_reason() {
                let rule = firewall_rule;
                return Err(Refusal { reason, rule });
            }
            &rule.label
        } else {
            let rule = service
                .ok_or(DropReason::NoService)?
                .matching_rule(tenant, flow.key.src.ip)
                .filter(|it| it.allows)
                .ok_or(DropReason::AccessDenied)?;
            bypass.map_or(Ok(rule), Err)?
        };
        let service = service.filter(|_| bypass.is_none());
        Ok(Verdict {
            service: service.map_or_else(|| &*FIREWALL_SERVICE, |it| &it.name),
            tenant,
            rule,
            firewall_rule,
            source_nat: service.is_none_or(|it| it.source_nat),
            route: service.map_or(&Route::Fib, |it| &it.route),
            timeouts: self.timeouts(flow.key.protocol, port),
            enforcement: service.map(|it| it.enforcement).unwrap_or_default(),
        })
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

    /// The destination prefixes of all services.
    pub fn service_prefixes(&self) -> impl Iterator<Item = IpNet> {
        self.services.prefixes()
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
            Route::SvrPeers(preference) => preference.sla,
            Route::ServiceRoutes(_) | Route::Fib => None,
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
            Protocol(_) => PORTLESS_TIMEOUTS,
        })
    }
}

#[cfg(test)]
mod tests;
