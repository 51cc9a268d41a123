//! What a site must never do, stated on the model alone. It shares no code with the decision, and gives only an upper
//! bound: the router may refuse more.

use std::net::IpAddr;

use ipnet::IpNet;

use super::edits::Edit;
use super::site::{
    AccessPolicy, Action, Addresses, LEARNED_NETWORK, Link, PEER_NETWORK, PUBLIC_ADDRESS,
    ROUTER_ADDRESS, Route, Rule, Scope, Sender, Service, Site, ip, net,
};

/// A TCP connection attempt.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flow {
    pub(super) ingress: Link,
    pub(super) source: IpAddr,
    pub(super) destination: IpAddr,
    pub(super) port: u16,
}

/// Where the router has sent a flow.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Delivery {
    Router,
    Link(Link),
    /// To this server of a port forward.
    Forwarded(Link, IpAddr),
    Peer {
        is_encrypted: bool,
    },
}

/// The name of the property that a result violates.
pub(super) type Violation = Option<&'static str>;

fn is_default(prefix: IpNet) -> bool {
    prefix.prefix_len() == 0
}

impl Sender {
    fn sends(self, flow: Flow) -> bool {
        match self {
            Self::Tenant(link) => link == flow.ingress,
            Self::Prefix(prefix) => prefix.contains(&flow.source),
        }
    }

    /// Whether an `allow` entry for this sender names an exception to the `deny` entry for `denied`.
    fn is_exception_to(self, denied: Self) -> bool {
        matches!((self, denied), (Self::Prefix(inner), Self::Prefix(outer)) if outer.contains(&inner))
    }
}

fn senders(policy: &AccessPolicy, flow: Flow, allowed: bool) -> impl Iterator<Item = Sender> {
    let entries = policy
        .iter()
        .filter(move |(it, allows)| **allows == allowed && it.sends(flow));
    entries.map(|(it, _)| *it)
}

fn denials(policy: &AccessPolicy, flow: Flow) -> impl Iterator<Item = Sender> {
    senders(policy, flow, false)
        .filter(move |denied| !senders(policy, flow, true).any(|it| it.is_exception_to(*denied)))
}

impl Service {
    fn covers(&self, flow: Flow) -> bool {
        self.prefix.contains(&flow.destination) && self.port.is_none_or(|it| it == flow.port)
    }

    /// Whether the service places `address` behind a tunnel or a peer, which makes it private on all ports.
    fn is_remote(&self, address: IpAddr) -> bool {
        matches!(self.route, Route::Tunnel | Route::Peer { .. }) && self.prefix.contains(&address)
    }

    /// Whether the service covers the flow, or keeps one of its addresses off the uplinks.
    fn claims(&self, flow: Flow) -> bool {
        self.covers(flow)
            || self.is_remote(flow.destination)
            || flow.ingress.is_uplink() && self.is_remote(flow.source)
    }

    fn is_internet(&self) -> bool {
        is_default(self.prefix) && self.port.is_none()
    }

    /// Whether the access policy lets the sender in. Naming an allowed sender restricts a public service.
    fn admits(&self, flow: Flow) -> bool {
        let is_restricted = self.access.values().any(|allows| *allows);
        senders(&self.access, flow, true).next().is_some()
            || self.scope == Scope::Public && !is_restricted
    }
}

impl Addresses {
    fn contain(self, address: IpAddr, action: Action) -> bool {
        match self {
            Self::In(prefix) => prefix.contains(&address),
            Self::NotIn(prefix) => {
                let is_named_family = prefix.addr().is_ipv4() == address.is_ipv4();
                !prefix.contains(&address) && (is_named_family || action != Action::Allow)
            }
            Self::Router => [ROUTER_ADDRESS, PUBLIC_ADDRESS].map(ip).contains(&address),
        }
    }

    fn name_a_prefix(addresses: Option<Self>) -> bool {
        matches!(addresses, Some(Self::In(prefix)) if !is_default(prefix))
    }
}

impl Rule {
    fn matches_sender(&self, flow: Flow) -> bool {
        self.ingress.is_none_or(|it| it == flow.ingress)
            && self
                .source
                .is_none_or(|it| it.contain(flow.source, self.action))
    }

    fn matches(&self, flow: Flow, delivery: Delivery) -> bool {
        let (egress, target) = match delivery {
            Delivery::Link(link) => (Some(link), (flow.destination, flow.port)),
            Delivery::Forwarded(link, server) => (Some(link), (server, Service::FORWARD_PORT)),
            Delivery::Router | Delivery::Peer { .. } => (None, (flow.destination, flow.port)),
        };
        let egress = egress.map(|it| if it.is_uplink() { Link::Wan } else { it });
        let matches_target = |(address, port)| {
            self.destination
                .is_none_or(|it| it.contain(address, self.action))
                && self.port.is_none_or(|it| it == port)
        };
        // A denial may also name the public side of a port forward.
        let names_public_side = self.action == Action::Drop
            && Addresses::name_a_prefix(self.destination)
            && matches_target((flow.destination, flow.port));
        self.matches_sender(flow)
            && self.egress.is_none_or(|it| Some(it) == egress)
            && (matches_target(target) || names_public_side)
    }

    /// Whether the rule names both a sender and a target, so that it can be an exception to a restriction.
    fn is_specific(&self) -> bool {
        Addresses::name_a_prefix(self.source)
            && (Addresses::name_a_prefix(self.destination) || self.port.is_some())
    }
}

impl Site {
    fn services_covering(&self, flow: Flow) -> impl Iterator<Item = &Service> {
        self.services.values().filter(move |it| it.covers(flow))
    }

    fn is_behind(&self, links: &[Link], address: IpAddr) -> bool {
        let networks = links
            .iter()
            .filter(|it| self.has(**it))
            .flat_map(|it| it.networks());
        networks.into_iter().any(|it| it.contains(&address))
    }

    /// Checks that no private flow leaves in the clear. `has_learned` says whether the tunnel has ever announced its
    /// network.
    pub(super) fn leak(&self, flow: Flow, delivery: Delivery, has_learned: bool) -> Violation {
        if delivery
            == (Delivery::Peer {
                is_encrypted: false,
            })
        {
            return Some("traffic for a peer with a key pair is not encrypted");
        }
        if !matches!(delivery, Delivery::Link(link) | Delivery::Forwarded(link, _) if link.is_uplink())
        {
            return None;
        }
        let is_in = |network| net(network).contains(&flow.destination);
        let is_direct_by_name = |it: &Service| it.is_enabled && !it.is_internet();
        // Another enabled service can take over from a tunnel only Internet traffic, which it names as precisely.
        let rank = |it: &Service| (it.prefix.prefix_len(), it.port.is_some());
        let is_replaced = |it: &Service| {
            let mut others = self.services_covering(flow).filter(|other| *other != it);
            is_default(it.prefix) && others.any(|other| other.is_enabled && rank(other) >= rank(it))
        };
        let is_tunnelled = |it: &Service| it.route == Route::Tunnel && !is_replaced(it);
        let is_in_full_tunnel = self.has_full_tunnel
            && flow.destination.is_ipv4()
            && !self.services_covering(flow).any(is_direct_by_name);
        let reasons = [
            (
                self.is_behind(&Link::INNER, flow.destination),
                "traffic for an inner network leaves by an uplink",
            ),
            (
                self.is_behind(&[Link::Cloud], flow.destination),
                "traffic for a tunnel's network leaves by an uplink",
            ),
            (
                has_learned && is_in(LEARNED_NETWORK),
                "traffic for a learned network leaves by an uplink",
            ),
            (
                self.has_peer && is_in(PEER_NETWORK),
                "traffic for a peer's network leaves by an uplink",
            ),
            (
                self.services_covering(flow).any(is_tunnelled),
                "traffic of a tunnelled service leaves by an uplink",
            ),
            (
                is_in_full_tunnel,
                "traffic bypasses a default route through a tunnel",
            ),
        ];
        reasons
            .into_iter()
            .find_map(|(applies, text)| applies.then_some(text))
    }

    /// Checks that something admits a delivered flow, and that no restriction forbids it.
    pub(super) fn lifted_restriction(&self, flow: Flow, delivery: Delivery) -> Violation {
        let rules = self
            .rules
            .values()
            .filter(|it| it.is_enabled && it.action != Action::Limit);
        let rule = rules.into_iter().find(|it| it.matches(flow, delivery));
        if rule.is_some_and(|it| it.action == Action::Drop) {
            return Some("a drop rule has no effect");
        }
        if delivery == Delivery::Router {
            let is_named = rule.is_some_and(|it| it.destination == Some(Addresses::Router));
            let is_allowed = is_named || senders(&self.ssh, flow, true).next().is_some();
            let is_denied = denials(&self.ssh, flow).next().is_some();
            return (is_denied || !is_allowed).then_some("a host service is open");
        }
        let has_private_source = |it: &Service| it.is_remote(flow.source) && !is_default(it.prefix);
        if flow.ingress.is_uplink() && self.services.values().any(has_private_source) {
            return Some("an uplink accepts a private source");
        }
        let is_inner = matches!(delivery, Delivery::Link(link) if !link.is_uplink())
            && self.is_behind(&Link::ALL, flow.destination);
        let stays_in_site = is_inner || !matches!(delivery, Delivery::Link(_));
        let is_specific = rule.is_some_and(Rule::is_specific);
        let is_denied = self
            .services_covering(flow)
            .filter(|it| !(it.is_internet() && stays_in_site))
            .any(|it| denials(&it.access, flow).next().is_some());
        if is_denied && !is_specific {
            return Some("a deny entry is lifted");
        }
        let has_arrived =
            matches!(delivery, Delivery::Link(link) if self.is_behind(&[link], flow.destination));
        // Without source NAT on an uplink, a default service may be that of a plain router. It separates only tenants.
        let is_plain_routing = flow.ingress.is_uplink()
            && !self
                .translating
                .iter()
                .any(|it| it.is_uplink() && self.has(*it));
        let is_admitted = self.services_covering(flow).any(|it| {
            let is_forward = matches!(it.route, Route::Forward(_));
            let joins_networks = is_default(it.prefix) && has_arrived && !is_plain_routing;
            it.is_enabled
                && it.admits(flow)
                && !joins_networks
                && is_forward == matches!(delivery, Delivery::Forwarded(..))
        });
        if matches!(delivery, Delivery::Forwarded(..)) {
            let names_a_source = |it: &Service| {
                it.is_enabled && it.scope == Scope::Private
                    || it.access.values().any(|allows| *allows)
            };
            let mut forwards = self.services_covering(flow);
            let is_restricted =
                forwards.any(|it| matches!(it.route, Route::Forward(_)) && names_a_source(it));
            let is_open = is_admitted || is_specific || rule.is_some() && !is_restricted;
            return (!is_open).then_some("a restricted port forward is open");
        }
        (!is_admitted && rule.is_none()).then_some("nothing admits a delivered flow")
    }
}

impl Edit {
    /// Whether the review of this edit of `old` and the decision must agree on `flow`.
    pub(super) fn is_reviewed_on_one_path(&self, old: &Site, flow: Flow) -> bool {
        // The review also counts the backup path, on which the router relays from one uplink to the other.
        let has_backup = old.has(Link::Wan2) || matches!(self, Self::Link(Link::Wan2, _));
        let may_be_relayed = has_backup
            && flow.ingress.is_uplink()
            && !old.is_behind(&Link::ALL, flow.destination)
            && flow.destination != ip(PUBLIC_ADDRESS);
        // The addresses of a new network have named other machines until now.
        let is_renumbered = match self {
            Self::Link(link, _) if !old.has(*link) => link
                .networks()
                .iter()
                .any(|it| it.contains(&flow.destination)),
            Self::Link(..)
            | Self::FullTunnel
            | Self::Peer
            | Self::Service(..)
            | Self::EnableService(..)
            | Self::Access(..)
            | Self::Rule(..)
            | Self::EnableRule(..) => false,
        };
        !may_be_relayed && !is_renumbered
    }

    /// Whether `old` has already named a flow from an uplink, which depends on a route back to its source.
    fn has_only_changed_return_route(&self, old: &Site, flow: Flow, delivery: Delivery) -> bool {
        let allows =
            |it: &Rule| it.is_enabled && it.action == Action::Allow && it.matches(flow, delivery);
        let mut services = old.services_covering(flow);
        flow.ingress.is_uplink()
            && (old.rules.values().any(allows)
                || services.any(|it| it.is_enabled && it.admits(flow)))
            && matches!(
                self,
                Self::Link(_, true)
                    | Self::FullTunnel
                    | Self::Service(..)
                    | Self::EnableService(..)
            )
    }

    /// Checks that the edit of the site `old` names a flow that it has admitted.
    pub(super) fn unnamed_gain(&self, old: &Site, flow: Flow, delivery: Delivery) -> Violation {
        let uses = |link: Link| {
            flow.ingress == link
                || link
                    .networks()
                    .iter()
                    .any(|it| it.contains(&flow.destination))
                || matches!(delivery, Delivery::Link(it) | Delivery::Forwarded(it, _) if it == link)
        };
        let service = |number| old.services.get(number).unwrap();
        let rule = |number| old.rules.get(number).unwrap();
        let allows = |it: &Rule| it.action == Action::Allow && it.matches(flow, delivery);
        let was_decisive = |it: &Rule| it.action != Action::Limit && it.matches_sender(flow);
        let (is_named, text) = match self {
            Self::Link(link, is_enabled) => (
                *is_enabled && uses(*link),
                "a change of a link admits other flows",
            ),
            Self::FullTunnel => (
                uses(Link::Cloud),
                "a default route through a tunnel admits other flows",
            ),
            Self::Peer => (false, "a peer admits flows"),
            Self::Service(_, Some(new)) => (new.covers(flow), "a new service admits other flows"),
            Self::Service(number, None) | Self::EnableService(number, _) => (
                service(number).claims(flow),
                "a change of a service admits other flows",
            ),
            // Unless a service is private, its last allowed sender is its whole restriction.
            Self::Access(Some(number), sender, None | Some(false))
                if service(number).scope != Scope::Private
                    && service(number).access.get(sender) == Some(&true) =>
            {
                (
                    service(number).covers(flow),
                    "an access entry admits other flows",
                )
            }
            Self::Access(_, _, Some(false)) => (false, "a deny entry admits flows"),
            Self::Access(None, sender, _) => (
                sender.sends(flow) && delivery == Delivery::Router,
                "a host service's entry admits other flows",
            ),
            Self::Access(Some(number), sender, _) => {
                let service = service(number);
                (
                    service.covers(flow) && sender.sends(flow),
                    "an access entry admits other flows",
                )
            }
            Self::Rule(_, Some(new)) => (allows(new), "a new rule admits other flows"),
            Self::EnableRule(number, true) => {
                (allows(rule(number)), "an enabled rule admits other flows")
            }
            Self::Rule(number, None) | Self::EnableRule(number, false) => (
                was_decisive(rule(number)),
                "a removed rule admits other flows",
            ),
        };
        (!is_named && !self.has_only_changed_return_route(old, flow, delivery)).then_some(text)
    }
}
