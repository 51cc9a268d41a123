//! The DHCP client's lease, and the checks on a server's offer.

use std::net::Ipv4Addr;

use config::valid::{LeasedAddress, LeasedRoutes};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use types::MacAddr;
use wire::dhcp::{ClasslessRoute, Message, option};

use crate::datagram::IncomingMessage;

const MAX_RESOLVERS: usize = 4;
/// The maximum number of classless routes in a lease, besides the default route.
const MAX_ROUTES: usize = 64;
const MIN_LEASE_SECONDS: u32 = 10;

/// A lease obtained from a server.
#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub struct Lease {
    /// The address and its prefix length.
    pub address: Ipv4Net,
    /// The default router, which may be outside the subnet.
    pub gateway: Option<Ipv4Addr>,
    /// DNS resolvers.
    pub resolvers: Vec<Ipv4Addr>,
    /// The server identifier.
    pub server: Ipv4Addr,
    /// The MAC address of the server or relay agent that sent the lease; renewals are sent to it.
    pub(super) next_hop: MacAddr,
    pub(super) renews_ms: u64,
    pub(super) rebinds_ms: u64,
    /// The end of the lease: monotonic time in the client, and Unix time when stored or shown.
    pub expires_ms: u64,
    /// The fields that the lease format of earlier Tandem releases lacks. They are stored and replicated in an
    /// extension that those releases skip.
    #[serde(skip)]
    pub details: LeaseDetails,
}

/// The fields of a [`Lease`] that earlier Tandem releases neither read nor write. The default value sorts first, so
/// when two copies of a lease are merged, the one with details wins.
#[derive(Clone, Debug, Default, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub struct LeaseDetails {
    /// The classless static routes, without a default route through a gateway.
    pub routes: LeasedRoutes,
    /// The interface MTU that the server named.
    pub mtu: Option<u16>,
    /// Whether the client's default identifier derives from the cluster's name.
    pub(crate) has_cluster_id: bool,
    /// Whether an operator has released the lease, so that neither node requests another.
    pub(crate) is_released: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub(crate) enum OfferError {
    #[error("the offer has no valid {0}")]
    MissingOption(&'static str),
    #[error("{0} is not a usable host address")]
    InvalidAddress(Ipv4Net),
    #[error("gateway {0} is not a neighbour of {1}")]
    InvalidGateway(Ipv4Addr, Ipv4Net),
    #[error("{0} overlaps {1} of another interface")]
    SubnetOverlap(Ipv4Net, Ipv4Net),
    #[error("gateway {0} is in {1} of another interface")]
    GatewayOverlap(Ipv4Addr, Ipv4Net),
    #[error("the host {1} already uses the offered address {0}")]
    AddressInUse(Ipv4Addr, MacAddr),
}

impl OfferError {
    /// Whether no client could use the reply, whatever its configuration.
    pub(super) const fn is_malformed(self) -> bool {
        match self {
            Self::MissingOption(_) | Self::InvalidAddress(_) | Self::InvalidGateway(..) => true,
            Self::SubnetOverlap(..) | Self::GatewayOverlap(..) | Self::AddressInUse(..) => false,
        }
    }
}

impl Lease {
    /// Reads an offer or acknowledgement for a request that was sent at `sent_ms`. If it extends the lease `held`, it
    /// may omit the subnet mask.
    pub(super) fn from_reply(
        incoming: &IncomingMessage,
        held: Option<&Self>,
        uses_routes: bool,
        sent_ms: u64,
    ) -> Result<Self, OfferError> {
        let reply = &incoming.message;
        let address = leased_address(reply, held)?;
        let mut routes = LeasedRoutes::new();
        if uses_routes {
            routes = classless_routes(reply, address);
        }
        // RFC 3442 ignores the router option beside classless routes, but some providers name their router only there.
        let default = match routes.remove(&Ipv4Net::default()) {
            Some(gateway) => Some(gateway),
            None => default_router(reply, address)?.map(|it| next_hop(it, address)),
        };
        if default == Some(None) {
            routes.insert(Ipv4Net::default(), None);
        }
        let seconds = reply
            .option_u32(option::LEASE_TIME)
            .filter(|it| *it >= MIN_LEASE_SECONDS)
            .ok_or(OfferError::MissingOption("lease time"))?;
        let timer = |code, limit| reply.option_u32(code).filter(|it| (1..limit).contains(it));
        let rebinds = timer(option::REBINDING_TIME, seconds).unwrap_or(seconds - seconds / 8);
        let renews = timer(option::RENEWAL_TIME, rebinds).unwrap_or(rebinds.min(seconds / 2));
        let after = |seconds| sent_ms + u64::from(seconds) * 1_000;
        let mtu = reply.get(option::INTERFACE_MTU);
        Ok(Self {
            address,
            gateway: default.flatten(),
            resolvers: reply
                .option_addresses(option::DOMAIN_SERVER)
                .filter(|it| is_unicast(*it))
                .take(MAX_RESOLVERS)
                .collect(),
            server: reply
                .option_address(option::SERVER_ID)
                .ok_or(OfferError::MissingOption("server identifier"))?,
            next_hop: incoming.src_mac,
            renews_ms: after(renews),
            rebinds_ms: after(rebinds),
            expires_ms: after(seconds),
            details: LeaseDetails {
                routes,
                mtu: mtu.and_then(|it| it.try_into().ok().map(u16::from_be_bytes)),
                ..LeaseDetails::default()
            },
        })
    }

    /// Converts the lease to another clock: shifts all its timers so that it ends at `expires_ms`.
    pub(crate) fn shifted_to_end_at(&self, expires_ms: u64) -> Self {
        let expires_ms = if self.is_withdrawn() {
            0
        } else {
            expires_ms.max(1)
        };
        let shift = |at_ms| expires_ms.saturating_sub(self.expires_ms.saturating_sub(at_ms));
        Self {
            renews_ms: shift(self.renews_ms),
            rebinds_ms: shift(self.rebinds_ms),
            expires_ms,
            ..self.clone()
        }
    }

    /// Marks the lease as withdrawn, so that neither node uses its address. Its DNS resolvers stay in use.
    pub(crate) fn into_withdrawn(self) -> Self {
        Self {
            renews_ms: 0,
            rebinds_ms: 0,
            expires_ms: 0,
            ..self
        }
    }

    /// Withdraws the lease at an operator's request. If `stays_released` is set, the client does not request a new one.
    pub(crate) fn into_withdrawn_by_operator(mut self, stays_released: bool) -> Self {
        self.details.is_released = stays_released;
        self.into_withdrawn()
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        self.expires_ms == 0
    }

    pub(crate) fn is_released(&self) -> bool {
        self.details.is_released
    }

    /// The gateway whose state shows whether the lease still works: the default router, or else that of a route.
    pub(crate) fn gateway_to_monitor(&self) -> Option<Ipv4Addr> {
        let mut others = self.details.routes.values().flatten();
        self.gateway.or_else(|| others.next().copied())
    }

    /// Refuses a lease that overlaps one of `subnets`, or has its default router there.
    pub(crate) fn check_no_subnet_overlap(&self, subnets: &[Ipv4Net]) -> Result<(), OfferError> {
        let own = self.address;
        for other in subnets {
            if other.contains(&own) || own.contains(other) {
                return Err(OfferError::SubnetOverlap(own, other.trunc()));
            }
            if let Some(gateway) = self.gateway.filter(|it| other.contains(it)) {
                return Err(OfferError::GatewayOverlap(gateway, other.trunc()));
            }
        }
        Ok(())
    }

    /// What the lease adds to the running configuration. The lease's timers are not part of it.
    pub(crate) fn to_leased_address(&self) -> LeasedAddress {
        LeasedAddress {
            address: self.address,
            gateway: self.gateway,
            resolvers: self.resolvers.clone(),
            routes: self.details.routes.clone(),
            mtu: self.details.mtu,
            server: Some(self.server),
        }
    }
}

/// The address in `reply`. Without a subnet mask, it has the prefix length of the same address in `held`, or else 32.
fn leased_address(reply: &Message, held: Option<&Lease>) -> Result<Ipv4Net, OfferError> {
    let address = if reply.get(option::SUBNET_MASK).is_some() {
        let mask = reply.option_address(option::SUBNET_MASK);
        mask.and_then(|mask| Ipv4Net::with_netmask(reply.yiaddr, mask).ok())
            .filter(|it| it.prefix_len() >= 8)
            .ok_or(OfferError::MissingOption("subnet mask"))?
    } else {
        let known = held.map(|it| it.address);
        let known = known.filter(|it| it.addr() == reply.yiaddr);
        known.unwrap_or_else(|| reply.yiaddr.into())
    };
    let is_host = is_unicast(reply.yiaddr) && !is_network_or_broadcast(reply.yiaddr, address);
    is_host
        .then_some(address)
        .ok_or(OfferError::InvalidAddress(address))
}

/// The first usable address in the router option. Fails if the option lists only unusable ones.
fn default_router(reply: &Message, address: Ipv4Net) -> Result<Option<Ipv4Addr>, OfferError> {
    let routers = || {
        let all = reply.option_addresses(option::ROUTER);
        all.filter(|it| !it.is_unspecified())
    };
    let usable = routers().find(|it| is_valid_router_address(*it, address));
    match (usable, routers().next()) {
        (None, Some(unusable)) => Err(OfferError::InvalidGateway(unusable, address)),
        (_, _) => Ok(usable),
    }
}

/// The usable routes of option 121; none if it is malformed. The first route for a destination wins.
fn classless_routes(reply: &Message, address: Ipv4Net) -> LeasedRoutes {
    let listed = reply.get(option::CLASSLESS_ROUTES);
    let mut routes = LeasedRoutes::new();
    for route in listed
        .and_then(ClasslessRoute::parse_all)
        .unwrap_or_default()
    {
        if let Ok(prefix) = Ipv4Net::new(route.network, route.prefix_len)
            && (route.router.is_unspecified() || is_valid_router_address(route.router, address))
            && !route.network.is_loopback()
            && !route.network.is_multicast()
            && (routes.len() < MAX_ROUTES || route.prefix_len == 0)
        {
            routes
                .entry(prefix)
                .or_insert(next_hop(route.router, address));
        }
    }
    routes
}

/// The gateway of a route through `router`. The unspecified address and the client's own mean that it has none.
fn next_hop(router: Ipv4Addr, address: Ipv4Net) -> Option<Ipv4Addr> {
    (!router.is_unspecified() && router != address.addr()).then_some(router)
}

fn is_valid_router_address(ip: Ipv4Addr, address: Ipv4Net) -> bool {
    (is_unicast(ip) || ip.is_link_local()) && !is_network_or_broadcast(ip, address)
}

fn is_network_or_broadcast(ip: Ipv4Addr, subnet: Ipv4Net) -> bool {
    subnet.prefix_len() < 31 && [subnet.network(), subnet.broadcast()].contains(&ip)
}

fn is_unicast(ip: Ipv4Addr) -> bool {
    matches!(ip.octets(), [1..224, ..]) && !ip.is_loopback() && !ip.is_link_local()
}
