//! Chooses the uplink of a tunnel's encrypted packets, and decides which remote ends may use it.
//!
//! Routes into tunnels are ignored throughout, so an encrypted packet never enters a tunnel.

use std::net::IpAddr;

use ipnet::IpNet;
use session::table::Hops;
use types::{DropReason, Endpoint, FlowKey, Giid, Hop, Protocol};

use super::ForwardingDecider;
use super::revalidation::RevalidationResult;
use crate::model::flow::{portless_key, reply_key};
use crate::model::martian::check_addresses;
use crate::model::plan::Interface;
use crate::model::tunnel::{Tunnel, TunnelPlan, TunnelTransport};
use crate::state::tunnel_arrivals::LocalEnd;
use crate::stats::sessions::Ending;

/// The next hop and source address of encrypted packets.
#[derive(Clone, Copy)]
pub(crate) struct TunnelPath {
    pub(crate) hop: Hop,
    pub(crate) source: IpAddr,
}

impl TunnelPath {
    pub(crate) const fn local_end(self) -> LocalEnd {
        LocalEnd {
            interface: self.hop.interface,
            address: self.source,
        }
    }

    /// The key with which the replies to the VPN program's flow `outbound` arrive on this path.
    pub(crate) const fn inbound_key(self, outbound: &FlowKey) -> FlowKey {
        reply_key(outbound, Endpoint::new(self.source, outbound.src.port))
    }
}

/// The key for route lookups and load sharing. It is the same for all flows to `remote`, which so take one uplink.
const fn routing_key(remote: IpAddr) -> FlowKey {
    portless_key(remote, remote, Protocol::UDP)
}

impl<'a> ForwardingDecider<'a> {
    /// The best working path of `tunnel` to `remote`, or the best one if none works.
    pub(crate) fn preferred_tunnel_path(
        self,
        tunnel: &TunnelPlan,
        remote: IpAddr,
    ) -> Option<TunnelPath> {
        self.preferred_tunnel_path_from(tunnel, tunnel.local_address(), remote)
    }

    /// Like [`Self::preferred_tunnel_path`]. A given `source` address is used on its own interface if that has a route,
    /// because other providers would drop it.
    fn preferred_tunnel_path_from(
        self,
        tunnel: &TunnelPlan,
        source: Option<IpAddr>,
        remote: IpAddr,
    ) -> Option<TunnelPath> {
        let via = |giid| self.tunnel_path_via(tunnel, (giid, source), remote);
        let home = source.and_then(|it| self.topology.interface_with_address(it));
        home.and_then(|it| via(it.plan.giid)).or_else(|| {
            let paths = self
                .uplinks_by_preference(tunnel, remote)
                .into_iter()
                .filter_map(via);
            paths.min_by_key(|it| !self.is_tunnel_path_working(*it, remote))
        })
    }

    fn uplinks_by_preference(self, tunnel: &TunnelPlan, remote: IpAddr) -> Vec<Giid> {
        let (key, route) = (
            routing_key(remote),
            self.route_outside_tunnels(remote).map(|it| it.1),
        );
        let interfaces_of =
            |path: &'a fib::Path| path.target().hops().iter().map(|it| it.interface);
        if let Some(uplinks) = &tunnel.uplinks {
            let connected = route.filter(|it| it.origin() == fib::Origin::Connected);
            let connected = connected.into_iter().flat_map(interfaces_of);
            return connected.chain(uplinks.iter().copied()).collect();
        }
        let chosen = [
            self.service_hop_outside_tunnels(remote),
            self.next_hop_from_fib(&key),
        ];
        let chosen = chosen.into_iter().flatten().map(|it| it.interface);
        let others = self.topology.interfaces.iter().map(|it| it.plan.giid);
        chosen
            .chain(route.into_iter().flat_map(interfaces_of))
            .chain(others)
            .collect()
    }

    fn tunnel_path_via(
        self,
        tunnel: &TunnelPlan,
        (giid, source): (Giid, Option<IpAddr>),
        remote: IpAddr,
    ) -> Option<TunnelPath> {
        let egress = self
            .topology
            .by_giid(giid)
            .filter(|it| tunnel.may_use(&it.plan))?;
        let hop = self.hop_outside_tunnels(giid, remote)?;
        let source = source.or_else(|| Some(egress.source_via(hop.neighbor, remote)?.ip))?;
        (source.is_ipv4() == remote.is_ipv4() && self.topology.is_tunnel_address(tunnel, source))
            .then_some(TunnelPath { hop, source })
    }

    fn is_tunnel_path_working(self, path: TunnelPath, remote: IpAddr) -> bool {
        self.is_hop_live_and_passing_probes(path.hop, &routing_key(remote))
    }

    /// The next hop to `remote` on `interface`: by a route, or else by its gateway if `remote` is not internal.
    pub(super) fn hop_outside_tunnels(self, interface: Giid, remote: IpAddr) -> Option<Hop> {
        let (key, is_wanted) = (routing_key(remote), |it| it == interface);
        let by_service = self
            .service_hop_outside_tunnels(remote)
            .filter(|it| is_wanted(it.interface));
        if let Some(hop) = by_service.or_else(|| self.route(remote, &key, is_wanted)) {
            return Some(hop);
        }
        if let Some((prefix, path)) = self.route_outside_tunnels(remote) {
            let hop = path.select_hop_on_allowed_interface(remote, &key, is_wanted);
            let mut hops = path.target().hops().iter();
            if hop.is_some()
                || prefix.prefix_len() > 0 && !hops.any(|it| self.is_uplink(it.interface))
            {
                return hop;
            }
        }
        let mut gateways = self.policy().nat().interface(interface)?.gateways.iter();
        let neighbor = *gateways.find(|it| it.is_ipv4() == remote.is_ipv4())?;
        Some(Hop {
            interface,
            neighbor,
        })
    }

    /// The best next hop of the service-routes for `remote`, unless it has a route that is more specific than the default.
    fn service_hop_outside_tunnels(self, remote: IpAddr) -> Option<Hop> {
        let (key, route) = (routing_key(remote), self.route_outside_tunnels(remote));
        let is_unrouted = route.is_none_or(|(prefix, _)| prefix.prefix_len() == 0);
        let routes = self.routes_for_router_flow(&key).filter(|_| is_unrouted)?;
        let resolve = |route| {
            self.resolve_service_route(route, &key)
                .filter(|it| !self.is_tunnel(it.hop.interface))
        };
        Some(routes.choose_egress((None, &key), resolve, |_| false)?.hop)
    }

    /// The most specific route to `remote`, apart from those that lead only into tunnels.
    fn route_outside_tunnels(self, remote: IpAddr) -> Option<(IpNet, &'a fib::Path)> {
        let is_outside = |path: &&fib::Path| {
            let hops = path.target().hops();
            hops.is_empty() || !hops.iter().all(|it| self.is_tunnel(it.interface))
        };
        let tables @ [configured, dynamic] = [&*self.topology.plan.fib, &self.routing.fib];
        let longest = configured
            .lookup_in_union(dynamic, remote)
            .map(|it| it.prefix);
        core::iter::successors(longest, IpNet::supernet).find_map(|prefix| {
            let paths = tables.into_iter().filter_map(|it| Some(&**it.get(prefix)?));
            Some((
                prefix,
                paths.filter(is_outside).min_by_key(|it| it.distance())?,
            ))
        })
    }

    /// The path of the VPN program's flow `key`. `used` is where the remote end has reached the tunnel, and is kept
    /// while its next hop is live, unless the remote end is a configured WireGuard endpoint.
    pub(crate) fn path_for_tunnel_flow(
        self,
        tunnel: Tunnel<'a>,
        key: &FlowKey,
        used: Option<LocalEnd>,
    ) -> Result<TunnelPath, DropReason> {
        let (plan, remote) = (tunnel.plan, key.dst.ip);
        let (source, used) = match &plan.transport {
            TunnelTransport::Translated { endpoints, .. } => {
                (None, used.filter(|_| !endpoints.contains(&key.dst)))
            }
            TunnelTransport::Ipsec { .. } => (Some(key.src.ip), used),
        };
        let kept = used
            .and_then(|it| self.tunnel_path_via(plan, (it.interface, Some(it.address)), remote));
        let paths = kept
            .into_iter()
            .chain(self.preferred_tunnel_path_from(plan, source, remote));
        let path = paths.min_by_key(|it| !self.routing.next_hops.is_live(it.hop));
        let path = path.ok_or(DropReason::NoRoute)?;
        self.check_replies_reach_tunnel(tunnel, key, path)
            .map(|()| path)
    }

    /// The path on which an IPsec tunnel tells its peer to delete the SAs of an address that it may no longer use, as when
    /// it is disabled. Its ports are closed there, so the flow gets no session.
    pub(crate) fn path_for_ike_delete(
        self,
        tunnel: &TunnelPlan,
        key: &FlowKey,
    ) -> Option<TunnelPath> {
        let is_allowed = !self.topology.is_tunnel_address(tunnel, key.src.ip)
            && matches!(tunnel.transport, TunnelTransport::Ipsec { .. })
            && key.protocol == Protocol::UDP
            && tunnel.has_port(key.protocol, key.src.port)
            && tunnel
                .remote_addresses()
                .is_none_or(|it| it.contains(&key.dst.ip));
        let unrestricted = is_allowed.then_some(TunnelPlan {
            inner: tunnel.inner,
            uplinks: None,
            transport: TunnelTransport::Ipsec {
                local_address: None,
                remote_addresses: None,
            },
        })?;
        self.preferred_tunnel_path_from(&unrestricted, Some(key.src.ip), key.dst.ip)
    }

    /// Checks that `tunnel` would receive the replies to `key`. The firewall rules apply even if the router sends first,
    /// because a VPN program also contacts the clients that it has last heard from.
    fn check_replies_reach_tunnel(
        self,
        tunnel: Tunnel<'a>,
        key: &FlowKey,
        path: TunnelPath,
    ) -> Result<(), DropReason> {
        let (inbound, egress) = (
            path.inbound_key(key),
            self.topology.by_giid(path.hop.interface),
        );
        let egress = egress.ok_or(DropReason::NoRoute)?;
        let receiver = self.topology.tunnel_receiving(egress, &inbound);
        if receiver.is_none_or(|it| it.link.port != tunnel.link.port)
            || tunnel.plan.outbound_key(&inbound) != *key
        {
            return Err(DropReason::NoService);
        }
        self.check_remote_end(egress, &inbound)
            .map_err(|_| DropReason::MartianDestination)?;
        let default = self.default_tunnel_access(tunnel.plan, egress, path.source);
        self.authorize_flow_to_router(egress, &inbound, default)?;
        Ok(())
    }

    /// Checks that the source of the flow `key` is a host that can be behind `ingress`.
    pub(crate) fn check_remote_end(
        self,
        ingress: &Interface,
        key: &FlowKey,
    ) -> Result<(), DropReason> {
        let remote = key.src.ip;
        check_addresses(remote, key.dst.ip)?;
        if self.topology.is_router_address(remote) || self.topology.is_broadcast(remote) {
            return Err(DropReason::MartianSource);
        }
        let back = self.hop_outside_tunnels(ingress.plan.giid, remote);
        back.map_or_else(|| self.relaxed_rpf_hop(ingress, key), Ok)
            .map(drop)
    }

    /// Whether `tunnel` accepts packets for the router's `address` on `ingress` if no firewall rule matches.
    pub fn default_tunnel_access(
        self,
        tunnel: &TunnelPlan,
        ingress: &Interface,
        address: IpAddr,
    ) -> Result<(), DropReason> {
        let own = self
            .topology
            .own_address(address)
            .filter(|_| tunnel.local_address().is_none());
        own.map_or(Ok(()), |it| self.check_default_local_access(ingress, it))
    }

    /// Revalidates the session of a tunnel, given its two keys. It ends if it needs another uplink or address, and the
    /// VPN program's next packet opens a new one.
    pub(super) fn revalidate_tunnel_session(
        self,
        tunnel: Tunnel<'a>,
        (key, inbound): (&FlowKey, &FlowKey),
        hops: Hops,
    ) -> RevalidationResult {
        let current = TunnelPath {
            hop: hops.forward,
            source: inbound.dst.ip,
        }
        .local_end();
        let is_working = |path| self.is_tunnel_path_working(path, key.dst.ip);
        let path = self
            .path_for_tunnel_flow(tunnel, key, Some(current))
            .map(|kept| {
                let best = self.path_for_tunnel_flow(tunnel, key, None).ok();
                best.filter(|it| !is_working(kept) && is_working(*it))
                    .unwrap_or(kept)
            });
        match path {
            Ok(path) if path.local_end() == current => RevalidationResult::reroute_if_changed(
                hops,
                Hops {
                    forward: path.hop,
                    ..hops
                },
            ),
            Ok(_) | Err(DropReason::NoRoute) => RevalidationResult::Aborted(Ending::PathDown),
            Err(_) => RevalidationResult::Ended,
        }
    }
}
