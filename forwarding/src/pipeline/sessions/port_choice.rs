//! Decides which source port a translated session asks for, and which ports it must leave to others.

use std::net::IpAddr;

use nat::SourcePort;
use session::policy::{PortMode, transport_key};
use types::{DropReason, Endpoint, FlowKey, Protocol};

use crate::model::flow::{DNS_PORT, reply_key};
use crate::state::env::BatchEnv;

/// The ports of DHCP, BGP and BFD, whose packets reach the router before any session is looked up.
const CONTROL_PROTOCOL_PORTS: [(Protocol, u16); 5] = [
    (Protocol::UDP, 67),
    (Protocol::UDP, 68),
    (Protocol::TCP, 179),
    (Protocol::UDP, 3_784),
    (Protocol::UDP, 4_784),
];

/// The choice of a port on one NAT address, for a new session.
#[derive(Clone, Copy)]
pub(in crate::pipeline) struct SourcePortChoice<'a> {
    env: &'a BatchEnv,
    /// The session's key, after destination NAT.
    key: &'a FlowKey,
    external: IpAddr,
    mode: PortMode,
}

impl<'a> SourcePortChoice<'a> {
    pub(in crate::pipeline) fn new(
        env: &'a BatchEnv,
        key: &'a FlowKey,
        external: IpAddr,
        mode: PortMode,
    ) -> Self {
        // If a server reaches itself through its forward, its own port could give both directions the same key.
        let is_loop = key.src == key.dst;
        Self {
            env,
            key,
            external,
            mode: if is_loop { PortMode::Random } else { mode },
        }
    }

    pub(super) const fn source_port_policy(self) -> SourcePort {
        match self.mode {
            PortMode::Keep | PortMode::Static => SourcePort::Keep,
            PortMode::Random => SourcePort::Replace,
        }
    }

    pub(super) fn port_forwarded_to_source(self) -> Option<u16> {
        let (policy, FlowKey { src, protocol, .. }) = (&self.env.topology.plan.policy, *self.key);
        let port = policy.public_port_forwarded_to(protocol, src, self.external)?;
        (self.mode != PortMode::Random
            && !CONTROL_PROTOCOL_PORTS.contains(&(protocol, port))
            && !self.is_tunnel_port(port))
        .then_some(port)
    }

    /// The endpoint that the session takes even if other hosts use it for other destinations: its forwarded port, or a
    /// static one.
    pub(super) fn forwarded_or_static_endpoint(self) -> Option<Endpoint> {
        let own = self.key.src.port;
        let is_static = || self.mode == PortMode::Static && !self.is_reserved_port(own);
        let port = self
            .port_forwarded_to_source()
            .or_else(|| is_static().then_some(own))?;
        self.is_unused_port(port)
            .then(|| self.public_endpoint(port))
    }

    /// Whether `port` belongs to a port forward or to the router.
    pub(super) fn is_reserved_port(self, port: u16) -> bool {
        let policy = &self.env.topology.plan.policy;
        policy.is_reserved_by_port_forward(self.key.protocol, self.public_endpoint(port))
            || self.is_local_service_port(port)
    }

    /// Whether a service of the router can listen on `port` of the NAT address.
    pub(super) fn is_local_service_port(self, port: u16) -> bool {
        let (topology, protocol) = (&self.env.topology, self.key.protocol);
        let own = topology.own_address(self.external);
        let Some(home) = own.and_then(|it| topology.interface(it.port)) else {
            return false;
        };
        let rules = topology.plan.policy.nat().interface(home.plan.giid);
        CONTROL_PROTOCOL_PORTS.contains(&(protocol, port))
            || port == DNS_PORT
            || self.is_tunnel_port(port)
            || rules.is_some_and(|it| {
                it.host_service_ports
                    .contains(transport_key(protocol, port))
            })
    }

    fn is_tunnel_port(self, port: u16) -> bool {
        let reply = reply_key(self.key, self.public_endpoint(port));
        self.env.topology.is_reserved_for_tunnel(&reply)
    }

    /// Whether `port` is free for this session: the flow key that its replies would have is not a tunnel's, and not yet
    /// in the alias table of translated sessions.
    pub(super) fn is_unused_port(self, port: u16) -> bool {
        let aliases = &self.env.shared.steering.flow_key_aliases;
        aliases
            .get(&reply_key(self.key, self.public_endpoint(port)))
            .is_none()
            && !self.is_tunnel_port(port)
    }

    /// Checks that the session would get a port without an eviction. The address must have port blocks.
    pub(in crate::pipeline) fn check_port_available(self) -> Result<(), DropReason> {
        let (key, now, own) = (self.key, self.env.now, self.key.src.port);
        if key.protocol.is_portless() && self.is_tunnel_port(own) {
            return Err(DropReason::NatConflict);
        }
        let wants_own = self.source_port_policy() == SourcePort::Keep
            && !self.is_reserved_port(own)
            && self.is_unused_port(own);
        let mut nat = self.env.shared.nat.lock();
        if self
            .forwarded_or_static_endpoint()
            .is_some_and(|it| nat.can_map_flow_to_shared_port(key, it))
            || wants_own && nat.can_preserve_source_port(key, self.external, now)
        {
            return Ok(());
        }
        nat.check_port_available(key, self.external, now)
    }

    const fn public_endpoint(self, port: u16) -> Endpoint {
        Endpoint::new(self.external, port)
    }
}
