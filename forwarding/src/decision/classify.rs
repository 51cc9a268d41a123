//! Decides what receives a flow that has no session. The pipeline, `trace` and the review all follow this order.

use session::policy::{Classification, Egress};
use types::{FlowKey, Protocol};

use super::{ForwardingDecider, ServiceAndEgress, ingress_of};
use crate::model::plan::{Interface, OwnAddress};
use crate::model::tunnel::Tunnel;
use crate::state::env::BatchEnv;

/// Something that can claim a flow.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FlowMatcher {
    /// The ports of a tunnel.
    Tunnel,
    /// The `redirect` rules, then the `destination-nat` rules.
    NatRules,
    /// The destination address and port: see [`ForwardingDecider::classify_destination`].
    Destination,
}

/// What receives a flow.
#[derive(Clone, Copy)]
pub enum FlowClass<'a> {
    /// The VPN program of this tunnel.
    Tunnel(Tunnel<'a>),
    /// The router, on this address.
    Router(OwnAddress),
    /// A host behind this router address.
    PortForward(OwnAddress),
    /// Whatever the NAT rules, services and routes choose.
    Transit,
}

impl FlowMatcher {
    /// The order of precedence: the first that claims a flow gets it.
    pub const ORDER: [Self; 3] = [Self::Tunnel, Self::NatRules, Self::Destination];

    /// The matchers for a flow that the tunnels have declined, or may not take.
    pub(crate) const fn after_tunnels() -> &'static [Self] {
        let [_tunnel, rest @ ..] = &Self::ORDER;
        rest
    }
}

impl BatchEnv {
    /// Classifies the flow `key`, which arrives on `interface`, by the first of `matchers` that claims it.
    #[inline]
    pub(crate) fn classify_flow(
        &self,
        interface: &Interface,
        key: &FlowKey,
        matchers: &[FlowMatcher],
    ) -> FlowClass<'_> {
        let (decider, own) = (self.decider(), self.topology.own_address(key.dst.ip));
        let claim = |matcher: &FlowMatcher| match matcher {
            FlowMatcher::Tunnel => self
                .topology
                .tunnel_receiving(interface, key)
                .map(FlowClass::Tunnel),
            // A flow to any other address is transit either way, and its decision applies the rules.
            FlowMatcher::NatRules => own
                .filter(|_| {
                    decider
                        .find_destination_nat(&ingress_of(interface), key)
                        .is_some()
                })
                .map(FlowClass::PortForward),
            FlowMatcher::Destination => own.map(|own| {
                let is_forwarded = self.is_hairpin_target(interface, key)
                    || matches!(decider.classify_destination(key), FlowClass::PortForward(_))
                        && decider.is_port_forwarded(interface, key);
                if is_forwarded {
                    FlowClass::PortForward(own)
                } else {
                    FlowClass::Router(own)
                }
            }),
        };
        matchers
            .iter()
            .find_map(claim)
            .unwrap_or(FlowClass::Transit)
    }

    /// Whether an inside host addresses the NAT mapping of another inside host, which requires hairpinning (RFC 4787
    /// REQ-9).
    fn is_hairpin_target(&self, interface: &Interface, key: &FlowKey) -> bool {
        !self.topology.has_source_nat(interface)
            && matches!(key.protocol, Protocol::TCP | Protocol::UDP)
            && self.shared.steering.is_destination_nat_mapped(key)
            && !self.topology.is_reserved_for_tunnel(key)
    }
}

impl<'a> ForwardingDecider<'a> {
    /// Classifies the flow `key` by its destination alone. A port forward may still leave some senders to the router:
    /// see [`Self::can_forward_untranslated`].
    pub fn classify_destination(self, key: &FlowKey) -> FlowClass<'a> {
        match self.topology.own_address(key.dst.ip) {
            Some(own) if self.policy().matches_port_forward(key) => FlowClass::PortForward(own),
            Some(own) => FlowClass::Router(own),
            None => FlowClass::Transit,
        }
    }

    /// Whether the flow `key`, which is addressed to a forwarded port of the router, is handled by the port forward
    /// instead of the router's own services.
    ///
    /// The router gets only the flows that the service allows and would forward unchanged. A flow that the service
    /// drops, also for lack of a route, never reaches the router.
    fn is_port_forwarded(self, interface: &'a Interface, key: &FlowKey) -> bool {
        let policy = self.policy();
        let selection = policy.classify_flow(&ingress_of(interface), key);
        if !self.can_forward_untranslated(interface, selection, key) {
            return true;
        }
        let (tenant, routes) = (selection.tenant, policy.service_routes_for(key));
        let mut routes = routes.into_iter().flat_map(|it| it.for_tenant(tenant));
        let has_target = routes.any(|it| it.target.is_some());
        let Ok(decision) = self.decide(interface, key) else {
            let service = selection.service.map(|it| it.service);
            let rule = service.and_then(|it| it.matching_rule(tenant, key.src.ip));
            return has_target || rule.is_none_or(|it| !it.allows);
        };
        let path = decision.path;
        path.map_or(has_target, |it| it.destination != key.dst)
    }

    /// Whether a service-route of the sender leaves the destination of the flow `key`, a router address, unchanged, and
    /// passes the checks against spoofing and relaying.
    pub fn can_forward_untranslated(
        self,
        interface: &Interface,
        classification: Classification<'a>,
        key: &FlowKey,
    ) -> bool {
        let (topology, routes) = (self.topology, self.policy().service_routes_for(key));
        let mut routes = routes
            .into_iter()
            .flat_map(|it| it.for_tenant(classification.tenant));
        if routes.all(|it| it.target.is_some()) {
            return false;
        }
        let own = topology.own_address(key.dst.ip);
        let is_nat_address = own.is_some_and(|it| it.is_nat_address);
        let is_usable = |egress: Egress<'a>| {
            let delivery = ServiceAndEgress {
                classification,
                egress: Some(egress),
                no_service_reason: None,
                drop_reason: None,
            };
            // A packet for a NAT address does not leave by an interface with source NAT.
            let exit = topology.by_giid(egress.hop.interface);
            let is_hairpinned =
                is_nat_address && exit.is_some_and(|it| topology.has_source_nat(it));
            let path = self.session_path_with_nat_source(interface, key, &delivery, None);
            egress.destination == key.dst && !is_hairpinned && path.is_ok()
        };
        let all = self.all_possible_egresses(classification, key);
        all.into_iter().any(is_usable)
    }
}
