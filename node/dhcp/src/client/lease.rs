//! The DHCP client's lease, and the checks on a server's offer.

use std::net::Ipv4Addr;

use config::valid::LeasedAddress;
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use types::MacAddr;
use wire::dhcp::{Message, option};

const MAX_RESOLVERS: usize = 4;
const MIN_LEASE_SECONDS: u32 = 10;

/// A lease obtained from a server.
#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub struct Lease {
    /// The address and its prefix length.
    pub address: Ipv4Net,
    /// The default router.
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
}

impl Lease {
    /// Reads an offer or acknowledgement for a request that was sent at `sent_ms`.
    pub(super) fn from_reply(
        reply: &Message,
        next_hop: MacAddr,
        sent_ms: u64,
    ) -> Result<Self, OfferError> {
        let mask = reply.option_address(option::SUBNET_MASK);
        let address = mask
            .and_then(|mask| Ipv4Net::with_netmask(reply.yiaddr, mask).ok())
            .filter(|it| it.prefix_len() >= 8)
            .ok_or(OfferError::MissingOption("subnet mask"))?;
        let is_host = |ip: Ipv4Addr| {
            let is_edge =
                address.prefix_len() < 31 && [address.network(), address.broadcast()].contains(&ip);
            is_unicast(ip) && address.contains(&ip) && !is_edge
        };
        if !is_host(address.addr()) {
            return Err(OfferError::InvalidAddress(address));
        }
        let router = reply.option_address(option::ROUTER);
        let gateway = router.filter(|it| !it.is_unspecified());
        if let Some(gateway) = gateway.filter(|it| !is_host(*it) || *it == address.addr()) {
            return Err(OfferError::InvalidGateway(gateway, address));
        }
        let seconds = reply
            .option_u32(option::LEASE_TIME)
            .filter(|it| *it >= MIN_LEASE_SECONDS)
            .ok_or(OfferError::MissingOption("lease time"))?;
        let timer = |code, limit| reply.option_u32(code).filter(|it| (1..limit).contains(it));
        let rebinds = timer(option::REBINDING_TIME, seconds).unwrap_or(seconds - seconds / 8);
        let renews = timer(option::RENEWAL_TIME, rebinds).unwrap_or(rebinds.min(seconds / 2));
        let after = |seconds| sent_ms + u64::from(seconds) * 1_000;
        Ok(Self {
            address,
            gateway,
            resolvers: reply
                .option_addresses(option::DOMAIN_SERVER)
                .filter(|it| is_unicast(*it))
                .take(MAX_RESOLVERS)
                .collect(),
            server: reply
                .option_address(option::SERVER_ID)
                .ok_or(OfferError::MissingOption("server identifier"))?,
            next_hop,
            renews_ms: after(renews),
            rebinds_ms: after(rebinds),
            expires_ms: after(seconds),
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
    pub(crate) fn withdrawn(self) -> Self {
        Self {
            renews_ms: 0,
            rebinds_ms: 0,
            expires_ms: 0,
            ..self
        }
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        self.expires_ms == 0
    }

    /// Refuses a lease that overlaps one of `subnets`.
    pub(crate) fn check_overlap(&self, subnets: &[Ipv4Net]) -> Result<(), OfferError> {
        let own = self.address;
        let mut others = subnets.iter();
        let overlap = others.find(|it| it.contains(&own) || own.contains(*it));
        overlap.map_or(Ok(()), |it| Err(OfferError::SubnetOverlap(own, it.trunc())))
    }

    /// The lease's address, gateway and resolvers, for the running configuration. A renewal does not change them.
    pub(crate) fn to_leased_address(&self) -> LeasedAddress {
        LeasedAddress {
            address: self.address,
            gateway: self.gateway,
            resolvers: self.resolvers.clone(),
        }
    }
}

fn is_unicast(ip: Ipv4Addr) -> bool {
    matches!(ip.octets(), [1..224, ..]) && !ip.is_loopback() && !ip.is_link_local()
}
