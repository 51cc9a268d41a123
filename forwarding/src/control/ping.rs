//! Sends the echo requests of ping, service-ping and traceroute.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use types::{Giid, Hop, MacAddr, Name, Protocol};
use wire::Frame;
use wire::build::{self, PingOptions};

use crate::control::context::DataPlaneContext;
use crate::diagnostics::echo::{EchoResponse, PING_ID};
use crate::io::port::Offload;
use crate::model::flow::portless_key;
use crate::model::plan::{AddressKind, Interface};
use crate::model::scope::is_link_local_v6;
use crate::state::env::BatchEnv;
use crate::state::outbox::PipelineStage;
use crate::state::steering::ShardIndex;
use crate::worker::neighbor_actor::NeighborMessage;

const NEIGHBOR_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Why an echo request cannot be sent.
#[derive(Debug, thiserror::Error)]
pub enum PingError {
    /// No route or gateway leads to the destination.
    #[error("no route to {0}; see 'tandem show fib', or name an egress interface and a gateway")]
    NoRoute(IpAddr),
    /// The destination or gateway is not another host.
    #[error("{0} is an address of this router or a broadcast address")]
    NotAHost(IpAddr),
    /// A link-local destination requires an egress interface.
    #[error("{0} is link-local: name the egress interface")]
    NoScope(IpAddr),
    /// The egress interface has no usable address.
    #[error(
        "this node has no usable address of that family on {0}; a standby needs a utility-ip-address"
    )]
    NoSource(Name),
    /// Replies to the chosen source would not reach this node.
    #[error("the source {0} is not an active address of this node")]
    ForeignSource(IpAddr),
    /// The request exceeds the MTU and may not be fragmented.
    #[error("the packet exceeds the MTU of {0} bytes and cannot be fragmented; reduce its size")]
    TooBig(u16),
    /// The table of pending requests is full.
    #[error("too many echo requests are pending; retry later")]
    Busy,
}

/// Where echo requests enter the data plane.
#[derive(Clone, Copy, Debug)]
pub enum EchoInjectionPoint {
    /// The router sends the requests directly to this next hop.
    Router(Hop),
    /// The requests enter the pipeline as if a host had sent them on this interface.
    Host(Giid),
}

/// The addresses and origin of echo requests.
#[derive(Clone, Copy, Debug)]
pub struct EchoPath {
    /// The source address, of the same family as the destination.
    pub source: IpAddr,
    /// The unicast destination address.
    pub destination: IpAddr,
    /// Where the requests enter the data plane.
    pub origin: EchoInjectionPoint,
}

/// The result of one echo request.
#[derive(Clone, Copy, Debug)]
pub enum EchoOutcome {
    /// A response, and its round-trip time.
    Response(EchoResponse, Duration),
    /// No response came in time.
    Timeout,
    /// The next hop did not answer ARP or Neighbor Discovery.
    NeighborUnreachable,
}

/// Sends echo requests.
#[derive(Clone, Copy)]
pub struct PingHandle<'a>(pub(super) &'a DataPlaneContext);

impl PingHandle<'_> {
    /// The ICMP identifier of all echo requests that the router sends for ping and traceroute.
    pub const ICMP_ID: u16 = PING_ID;

    /// Chooses the source address and next hop for the router's own echo requests, unless the caller has specified
    /// them.
    pub fn select_route(
        self,
        destination: IpAddr,
        source: Option<IpAddr>,
        (egress, gateway): (Option<Giid>, Option<IpAddr>),
    ) -> Result<(IpAddr, Hop), PingError> {
        let (env, target) = (self.pipeline_env(), gateway.unwrap_or(destination));
        let topology = &env.topology;
        let usable = |address| {
            let own = topology.own_address(address)?;
            (own.kind == AddressKind::Local
                || env.role_on(topology.interface(own.port)?).is_active())
            .then_some(own)
        };
        let is_no_host = |it: &IpAddr| usable(*it).is_some() || topology.is_broadcast(*it);
        if let Some(address) = [destination, target].into_iter().find(is_no_host) {
            return Err(PingError::NotAHost(address));
        }
        let hop = if is_link_local_v6(target) {
            Hop {
                interface: egress.ok_or(PingError::NoScope(target))?,
                neighbor: target,
            }
        } else {
            let hop = next_hop(&env, target, egress).filter(|it| !it.is_awaiting_route());
            let hop = hop.filter(|hop| gateway.is_none_or(|it| it == hop.neighbor));
            hop.ok_or(PingError::NoRoute(target))?
        };
        if let Some(source) = source {
            usable(source).ok_or(PingError::ForeignSource(source))?;
            return Ok((source, hop));
        }
        let interface = topology.by_giid(hop.interface);
        let interface = interface.ok_or(PingError::NoRoute(target))?;
        let address = topology.router_source(interface, hop.neighbor, destination);
        let is_active = !interface.plan.shared || env.role_on(interface).is_active();
        let source = address.and_then(|it| if is_active { Some(it.ip) } else { it.utility });
        let source = source.ok_or_else(|| PingError::NoSource(interface.plan.name.clone()))?;
        Ok((source, hop))
    }

    /// Sends one ICMP echo request and waits for its result. `timeout` includes the resolution of the next hop. Cancel
    /// safe.
    pub async fn send_echo_and_wait(
        self,
        path: EchoPath,
        options: PingOptions,
        timeout: Duration,
    ) -> Result<EchoOutcome, PingError> {
        let clock = self.0.factory.clock;
        let topology = Arc::clone(&self.0.running_plan.load().topology);
        let deadline = clock.now() + timeout;
        let (EchoInjectionPoint::Router(Hop { interface, .. })
        | EchoInjectionPoint::Host(interface)) = path.origin;
        let interface = topology.by_giid(interface);
        let interface = interface.ok_or(PingError::NoRoute(path.destination))?;
        let (stage, from, to) = match path.origin {
            EchoInjectionPoint::Host(_) => {
                let mac = interface.source_mac_for_forwarding(path.destination);
                (PipelineStage::Arrived, interface.mac, mac)
            }
            EchoInjectionPoint::Router(hop) => {
                let Ok(mac) = tokio::time::timeout(timeout, self.resolve_mac(hop)).await else {
                    return Ok(EchoOutcome::NeighborUnreachable);
                };
                let own = topology.own_address(path.source);
                let kind = own.map_or(AddressKind::Local, |it| it.kind);
                let usual = interface.mac_for(kind, path.source);
                let from = self.pipeline_env().source_mac(interface, usual);
                (PipelineStage::LocalFrame, from, mac)
            }
        };
        let echoes = &self.0.shared.unanswered_pings;
        let pending = echoes.lock().register(path.source, path.destination);
        let (sequence, response) = pending.ok_or(PingError::Busy)?;
        let mut frame = Vec::new();
        let (from, to) = ((from, path.source), (to, path.destination));
        build::echo_request_with_options(&mut frame, from, to, (PING_ID, sequence), options)
            .ok_or(PingError::ForeignSource(path.source))?;
        let sent_at = clock.now();
        self.inject_fragments(interface, stage, &frame)
            .ok_or(PingError::TooBig(interface.plan.mtu))?;
        let Ok(Ok(response)) = tokio::time::timeout(clock.time_until(deadline), response).await
        else {
            return Ok(EchoOutcome::Timeout);
        };
        let round_trip = response.received_at.saturating_since(sent_at);
        Ok(EchoOutcome::Response(response, round_trip))
    }

    /// Injects `frame`, fragmented to the interface's MTU. Returns the number of fragments, or `None` if it cannot be
    /// sent.
    fn inject_fragments(
        self,
        interface: &Interface,
        stage: PipelineStage,
        frame: &[u8],
    ) -> Option<usize> {
        let Ok(Frame::Ip(ip)) = wire::packet::parse(frame) else {
            return None;
        };
        let inject = |piece: &[u8]| {
            let (target, now) = ((interface.plan.giid, stage), self.0.factory.clock.now());
            self.0.inject_frame(target, (piece, Offload::None), now);
        };
        build::fragment_ipv4(&mut Vec::new(), frame, &ip, interface.plan.mtu, inject).ok()
    }

    /// Returns the MAC address of `hop`, and requests it if it is unknown. Never returns for a silent neighbour. Cancel safe.
    pub async fn resolve_mac(self, hop: Hop) -> MacAddr {
        let (interface, ip) = (hop.interface, hop.neighbor);
        let mut is_requested = false;
        loop {
            if let Some(known) = self.0.shared.neighbors.load().get(&hop.into()) {
                return known.mac_and_mark_used();
            }
            if !is_requested {
                let message = NeighborMessage::Event(neighbor::Event::Needed { interface, ip });
                is_requested = self.0.neighbors.try_send(message).is_ok();
            }
            tokio::time::sleep(NEIGHBOR_POLL_INTERVAL).await;
        }
    }

    /// Builds a pipeline environment from the current shared state, as a worker would have it.
    fn pipeline_env(self) -> BatchEnv {
        let (shared, clock) = (&self.0.shared, self.0.factory.clock);
        BatchEnv {
            shard_index: ShardIndex(0),
            shared: Arc::clone(shared),
            topology: Arc::clone(&self.0.running_plan.load().topology),
            neighbors: shared.neighbors.load_full(),
            routing: shared.routing.load_full(),
            svr_peers: shared.svr_peers.load_full(),
            counters: Arc::default(),
            enabled_flow_records: **shared.enabled_flow_records.load(),
            roles: self.0.epoch_gates.forwarding_states(),
            fast_path_generation: None,
            now: clock.now(),
            unix_ms: clock.unix_millis(),
        }
    }
}

/// Looks up the next hop to `target` for a packet that the router sends. With an explicit `egress` that has no route,
/// uses that interface's gateway.
fn next_hop(env: &BatchEnv, target: IpAddr, egress: Option<Giid>) -> Option<Hop> {
    let protocol = if target.is_ipv4() {
        Protocol::ICMP
    } else {
        Protocol::ICMPV6
    };
    // The source address depends on the result, so the target is used as a placeholder.
    let key = portless_key(target, target, protocol);
    let Some(giid) = egress else {
        let hop = env.next_hop_for_local_packet(&key);
        return hop.filter(|it| env.check_router_egress(&key, *it, None).is_ok());
    };
    let hop = env.decider().reply_hop(env.topology.by_giid(giid)?, &key);
    hop.ok().filter(|it| it.interface == giid)
}
