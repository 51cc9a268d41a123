//! Gives the actor of one tunnel its desired state, and reads its status.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use config::valid::{Tunnel, TunnelHost, TunnelProtocol};
use context::NodeContext;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use plan::tunnel_hosts::addresses_of;
use runtime::{ActorHealthRegistry, Shutdown, watch};
use tunnel::ipsec::IpsecActor;
use tunnel::openvpn::OpenVpnActor;
use tunnel::wireguard::WireGuardActor;
use tunnel::{Desired, TunnelContext, TunnelStatus};
use types::{Epoch, Instant};

use super::records::Record;
use super::{Readiness, Tunnels};

/// How long the active node may take to start a tunnel before that is a fault, which can cause a switchover.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// The node's side of one tunnel's actor. Dropping it ends the actor.
pub(super) struct Instance {
    desired: watch::Sender<Desired>,
    pub(super) status: watch::Receiver<TunnelStatus>,
    pub(super) record: Record,
    health: ActorHealthRegistry,
    /// The epoch of the current activation.
    active_epoch: Option<Epoch>,
    activations: u64,
    last_ready_at: Instant,
}

impl Instance {
    /// Returns the instance and the loop of its actor.
    pub(super) fn new(
        tunnel: &Tunnel,
        tunnels: &Tunnels,
        shutdown: Shutdown,
    ) -> (Self, BoxFuture<'static, ()>) {
        let clock = tunnels.node.clock;
        let (desired, desired_receiver) = watch::channel(Desired {
            tunnel: tunnel.clone(),
            activation: None,
            local_addresses: Vec::new(),
            resolved_hosts: BTreeMap::new(),
            last_endpoints: BTreeMap::new(),
            last_addresses: BTreeMap::new(),
        });
        let (status_sender, status) = watch::channel(TunnelStatus::default());
        let context = TunnelContext {
            clock,
            network: Arc::clone(&tunnels.network),
            desired: desired_receiver,
            status: status_sender,
        };
        let health = ActorHealthRegistry::default();
        let task = match tunnel.protocol {
            TunnelProtocol::WireGuard(_) => health
                .run("wireguard", clock, WireGuardActor::new(context), shutdown)
                .boxed(),
            TunnelProtocol::OpenVpnServer(_) | TunnelProtocol::OpenVpnClient(_) => health
                .run("openvpn", clock, OpenVpnActor::new(context), shutdown)
                .boxed(),
            TunnelProtocol::Ipsec(_) | TunnelProtocol::Ikev2Server(_) => health
                .run("ipsec", clock, IpsecActor::new(context), shutdown)
                .boxed(),
        };
        let mut record = Record::default();
        record.configure(tunnel);
        let instance = Self {
            desired,
            status,
            record,
            health,
            active_epoch: None,
            activations: 0,
            last_ready_at: clock.now(),
        };
        (instance, task)
    }

    /// Whether the actor can change to the settings of `tunnel`.
    pub(super) fn can_run(&self, tunnel: &Tunnel) -> bool {
        let current = &self.desired.get().tunnel;
        current.giid == tunnel.giid
            && current.name == tunnel.name
            && current.protocol_name() == tunnel.protocol_name()
    }

    /// Updates the record and the desired state. `peer_record` is that of the other node.
    pub(super) fn update(
        &mut self,
        tunnels: &Tunnels,
        tunnel: &Tunnel,
        peer_record: Option<&Record>,
        now: Instant,
    ) -> Readiness {
        let (ctx, mut tunnel) = (&tunnels.node, tunnel.clone());
        tunnel.disable_expired(ctx.clock.unix_millis());
        let tunnel = &tunnel;
        let group = ctx
            .data_plane
            .punt()
            .topology()
            .by_giid(tunnel.giid)
            .map(|it| it.plan.group);
        let epoch = group.and_then(|it| ctx.roles.gates().for_group(it).active_epoch());
        // A handshake that starts before the data plane has both links is lost.
        let has_links = ctx.data_plane.are_tunnel_ports_open(tunnel.giid);
        let activation = self.activate(epoch.filter(|_| has_links && tunnel.is_enabled));
        let is_status_new = self.status.has_changed().unwrap_or(false);
        let status = self.status.get_and_mark_seen();
        self.record.merge(epoch.is_some(), peer_record);
        if epoch.is_some()
            && (activation.is_none() || status.activation != activation || status.peers.is_empty())
        {
            self.record.clear_statuses();
        } else if epoch.is_some() && is_status_new {
            self.record.record_statuses(&status.peers, tunnel);
        }
        let (name, shared) = (tunnel.name.as_str(), &tunnels.addresses);
        let last_addresses = || shared.get().value.get(name).cloned().unwrap_or_default();
        if let Some(addresses) = status.addresses.as_ref().filter(|it| {
            activation.is_some() && status.activation == activation && **it != last_addresses()
        }) {
            shared.update(|all| drop(all.insert(name.to_owned(), addresses.clone())));
        }
        // The status belongs to the previous settings, so it is recorded first.
        if self.desired.get().tunnel != *tunnel {
            self.record.configure(tunnel);
        }
        self.desired.send_if_changed(Desired {
            last_addresses: last_addresses(),
            ..desired_state(ctx, tunnel, activation, &self.record)
        });

        let is_ready = status.is_ready && has_links;
        if is_ready {
            self.last_ready_at = now;
        }
        let fault = if let Some(fault) = &status.fault {
            Some(fault.to_string())
        } else if self
            .health
            .health(now)
            .iter()
            .any(|it| it.stalled_for.is_some())
        {
            Some("its task is stalled".to_owned())
        } else {
            let may_be_starting = epoch.is_some() && now < self.last_ready_at + START_TIMEOUT;
            (!is_ready && !may_be_starting).then(|| super::NOT_STARTED.to_owned())
        };
        Readiness {
            implementation: status.implementation,
            fault: fault.filter(|_| tunnel.is_enabled),
            radius_error: status.radius_error.clone().filter(|_| activation.is_some()),
        }
    }

    /// Starts a new activation for each new epoch, because the other node may have made handshakes in between.
    fn activate(&mut self, epoch: Option<Epoch>) -> Option<u64> {
        self.activations += u64::from(std::mem::replace(&mut self.active_epoch, epoch) != epoch);
        epoch.map(|_| self.activations)
    }
}

fn desired_state(
    ctx: &NodeContext,
    tunnel: &Tunnel,
    activation: Option<u64>,
    record: &Record,
) -> Desired {
    let (running, last_endpoints) = (ctx.running_config.get(), record.last_endpoints());
    let (mut resolved_hosts, mut remotes) = (BTreeMap::new(), Vec::new());
    for host in tunnel.remote_hosts() {
        let addresses = addresses_of(host, &running.fetched_addresses);
        remotes.extend(&addresses);
        if let TunnelHost::Name(name) = host {
            resolved_hosts.insert(name.clone(), addresses);
        }
    }
    remotes.extend(last_endpoints.values().map(SocketAddr::ip));
    let source_for = |internet: IpAddr| {
        let remote = remotes
            .iter()
            .copied()
            .find(|it| it.is_ipv4() == internet.is_ipv4());
        let source = |destination| {
            ctx.data_plane
                .tunnel_source_address(tunnel.giid, destination)
        };
        match tunnel.ipsec() {
            Some(_) => source(remote.unwrap_or(internet)),
            None => source(internet).or_else(|| source(remote?)),
        }
    };
    let families = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    Desired {
        tunnel: tunnel.clone(),
        activation,
        local_addresses: families.into_iter().filter_map(source_for).collect(),
        resolved_hosts,
        last_endpoints,
        last_addresses: BTreeMap::new(),
    }
}
