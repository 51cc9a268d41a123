//! Classifies first packets by tenant, service and access policy.
//!
//! Compiled once from the configuration, then only read: [`Policy::classify`] allocates nothing.
//!
//! ```text
//!  source, interface ─► tenant ─┐
//!  destination ─► prefixes, most specific first ─► transport ─► service ─► access ─► verdict
//! ```

mod access;
mod input;
mod nat_rules;
mod routes;
mod rule;
mod services;
mod tenants;

use std::net::IpAddr;

use types::{DropReason, FlowKey, Giid, Name, Protocol};

pub use access::Access;
pub use input::{
    AccessRule, DefaultTimeouts, MemberInput, PolicyInput, Route, Scope, ServiceInput,
    SessionTypeInput, TenantInput, Timeouts, Transport, TransportEnforcement,
};
pub use nat_rules::{InterfaceRules, NatPool, NatRules, PoolEntry, StaticMapping, addresses_of};
pub use routes::{Egress, NextHop, PathId, RouteSet, ServiceRoute};
pub use rule::{PolicyMatch, Rule};

use services::{Service, Services};
use tenants::Tenants;

/// Timeouts of protocols without ports: ten minutes as in Linux, but less while a mapping is held without any reply.
const PORTLESS: Timeouts = Timeouts {
    initial_ms: 30_000,
    established_ms: 600_000,
};

/// Where a first packet came in.
#[derive(Clone, Copy, Debug)]
pub struct Ingress<'a> {
    /// The network-interface.
    pub interface: Giid,
    /// The tenant that the interface names; `None` leaves it to the tenants' members.
    pub tenant: Option<&'a Name>,
}

/// The policy result for a first packet.
#[derive(Clone, Copy, Debug)]
pub struct Verdict<'a> {
    /// The service that was asked for.
    pub service: &'a Name,
    /// Who asked; `None` is the global tenant.
    pub tenant: Option<&'a Name>,
    /// The access rule that allows it.
    pub rule: &'a Rule,
    /// Whether the service allows translation; the egress interface says whether it is done.
    pub source_nat: bool,
    /// How the session leaves.
    pub route: &'a Route,
    /// How long it lives without a packet.
    pub timeouts: Timeouts,
    /// What to do when the packet is TCP in mid-flow.
    pub enforcement: TransportEnforcement,
}

/// Everything that decides about first packets, compiled.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    services: Services,
    tenants: Tenants,
    session_types: Vec<SessionTypeInput>,
    defaults: DefaultTimeouts,
    nat: NatRules,
}

impl Policy {
    /// Compiles the configuration.
    pub fn new(input: PolicyInput) -> Self {
        Self {
            services: Services::new(input.services),
            tenants: Tenants::new(&input.tenants),
            session_types: input.session_types,
            defaults: input.default_timeouts,
            nat: NatRules::default(),
        }
    }

    /// Adds the NAT rules of the interfaces.
    #[must_use]
    pub fn with_nat(self, nat: NatRules) -> Self {
        Self { nat, ..self }
    }

    /// The NAT rules of the interfaces.
    pub const fn nat(&self) -> &NatRules {
        &self.nat
    }

    /// The routes of the service that matches the destination of `key`, whatever its access policy.
    pub fn routes_to(&self, key: &FlowKey) -> Option<&RouteSet> {
        match &self
            .services
            .find(key.dst.ip, key.protocol, key.dst.port)?
            .route
        {
            Route::Hops(routes) => Some(routes),
            Route::Learned | Route::Peers(_) => None,
        }
    }

    /// Whether a port forward matches the destination of `key`, whatever its access policy.
    pub fn is_forwarded(&self, key: &FlowKey) -> bool {
        self.services
            .forwarded_width(key.protocol, key.dst)
            .is_some()
    }

    /// Whether source NAT should leave this port to a port forward. A forward of all ports reserves none.
    pub fn is_reserved(&self, protocol: Protocol, public: types::Endpoint) -> bool {
        self.services
            .forwarded_width(protocol, public)
            .is_some_and(|width| width < u16::MAX - 1)
    }

    /// Decides about the first packet of a session, from the key it arrived with.
    ///
    /// The most specific prefix with a service for the packet's transport wins, also when that service
    /// then refuses the tenant: a refusal never falls back to a wider service.
    pub fn classify<'a>(
        &'a self,
        ingress: &Ingress<'a>,
        key: &FlowKey,
    ) -> Result<Verdict<'a>, DropReason> {
        let service = self
            .services
            .find(key.dst.ip, key.protocol, key.dst.port)
            .ok_or(DropReason::NoService)?;
        let tenant = self.tenant(ingress, key.src.ip);
        let rule = service
            .rule(tenant, key.src.ip)
            .filter(|it| it.allows)
            .ok_or(DropReason::AccessDenied)?;
        Ok(self.verdict((service, rule), tenant, key))
    }

    /// What [`Policy::classify`] finds, also for a flow that it refuses.
    pub fn lookup<'a>(&'a self, ingress: &Ingress<'a>, key: &FlowKey) -> PolicyMatch<'a> {
        let service = self.services.find(key.dst.ip, key.protocol, key.dst.port);
        let tenant = self.tenant(ingress, key.src.ip);
        PolicyMatch {
            tenant,
            service: service.map(|it| &it.name),
            rule: service.and_then(|it| it.rule(tenant, key.src.ip)),
        }
    }

    /// The rules of a service in order of precedence, with the default last.
    pub fn rules(&self, service: &Name) -> &[Rule] {
        self.services
            .named(service)
            .map_or(&[], |it| it.rules.as_slice())
    }

    /// The tenant of a sender: the interface's, else the one whose members hold it most specifically.
    pub fn tenant<'a>(&'a self, ingress: &Ingress<'a>, source: IpAddr) -> Option<&'a Name> {
        ingress
            .tenant
            .or_else(|| self.tenants.find(ingress.interface, source))
    }

    /// The limits that services set to the paths of peers.
    pub fn slas(&self) -> impl Iterator<Item = svr::Sla> {
        self.services
            .iter()
            .filter_map(|service| match &service.route {
                Route::Peers(preference) => preference.sla,
                Route::Hops(_) | Route::Learned => None,
            })
    }

    fn verdict<'a>(
        &'a self,
        (service, rule): (&'a Service, &'a Rule),
        tenant: Option<&'a Name>,
        key: &FlowKey,
    ) -> Verdict<'a> {
        Verdict {
            service: &service.name,
            tenant,
            rule,
            source_nat: service.source_nat,
            route: &service.route,
            timeouts: self.timeouts(key.protocol, key.dst.port),
            enforcement: service.enforcement,
        }
    }

    /// The narrowest session-type that covers the transport, else the protocol's own timeouts.
    fn timeouts(&self, protocol: Protocol, port: u16) -> Timeouts {
        let by_type = self
            .session_types
            .iter()
            .flat_map(|kind| {
                kind.transports
                    .iter()
                    .map(move |transport| (transport, kind))
            })
            .filter(|(transport, _)| transport.covers(protocol, port))
            .min_by_key(|(transport, _)| transport.width())
            .map(|(_, kind)| kind.timeouts);
        by_type.unwrap_or(match protocol {
            Protocol::TCP => self.defaults.tcp,
            Protocol::UDP => self.defaults.udp,
            Protocol::ICMP | Protocol::ICMPV6 => self.defaults.icmp,
            Protocol(_) => PORTLESS,
        })
    }
}

#[cfg(test)]
mod tests;
