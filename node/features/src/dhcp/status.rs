//! `show dhcp`: servers, relay agents, clients and leases.

use ::dhcp::{ClientStatus, GrantedLease, Plan};
use ops::{ApiError, CallContext, Handler};
use proto::ops::{DhcpClient, DhcpInterface, DhcpLease, DhcpReply, ShowDhcpRequest};
use types::Giid;

use super::Dhcp;

impl Handler<ShowDhcpRequest> for Dhcp {
    async fn handle(&self, _: ShowDhcpRequest, _: &CallContext) -> Result<DhcpReply, ApiError> {
        let (plan, status) = (self.service.plan(), self.service.status());
        let granted = self.service.granted_leases().await;
        let pools = ::dhcp::pool_usage(&plan, &granted);
        let interface = |giid: &Giid, mode: &str| {
            let counters = status.counters.get(giid).copied().unwrap_or_default();
            DhcpInterface {
                interface: plan.interface_name(*giid),
                mode: mode.to_owned(),
                pool_size: pools.get(giid).map(|it| it.size),
                pool_used: pools.get(giid).map(|it| it.used_addresses),
                received: counters.received,
                sent: counters.sent,
                ignored: counters.ignored_messages,
            }
        };
        let servers = plan.servers.keys().map(|it| interface(it, "server"));
        let relays = plan.relays.keys().map(|it| interface(it, "relay"));
        let clients = plan.clients.keys().map(|it| interface(it, "client"));
        let client =
            |(giid, it): (&Giid, &ClientStatus)| client_row(plan.interface_name(*giid), it);
        Ok(DhcpReply {
            replicated: status.are_leases_synced_with_peer,
            faults: self
                .service
                .faults()
                .into_iter()
                .map(|it| it.message)
                .collect(),
            resolvers: plan.resolvers.iter().map(ToString::to_string).collect(),
            interfaces: servers.chain(relays).chain(clients).collect(),
            clients: status.clients.iter().map(client).collect(),
            leases: granted.into_iter().map(|it| lease_row(&plan, it)).collect(),
            ..DhcpReply::default()
        })
    }
}

fn lease_row(plan: &Plan, lease: GrantedLease) -> DhcpLease {
    let octets = lease.client_id.iter();
    let octets: Vec<_> = octets.map(|it| format!("{it:02x}")).collect();
    let server = plan.servers.get(&lease.interface);
    let is_static = server.is_some_and(|it| it.static_assignments.contains_key(&lease.address));
    let kind = match (lease.is_declined, is_static) {
        (true, _) => "declined",
        (false, true) => "static",
        (false, false) => "dynamic",
    };
    DhcpLease {
        interface: plan.interface_name(lease.interface),
        address: lease.address.to_string(),
        mac: lease.mac.to_string(),
        client_id: octets.join(":"),
        host_name: lease.host_name,
        kind: kind.to_owned(),
        expires_unix_ms: lease.expires_ms,
    }
}

pub(crate) fn client_row(interface: String, status: &ClientStatus) -> DhcpClient {
    let lease = status.lease.as_ref();
    let octets = status.identifier.iter().map(|it| format!("{it:02x}"));
    let routes = lease.into_iter().flat_map(|it| &it.details.routes);
    let routes = routes.map(|(prefix, gateway)| match gateway {
        Some(gateway) => format!("{prefix} via {gateway}"),
        None => format!("{prefix} on link"),
    });
    DhcpClient {
        interface,
        state: status.state.unwrap_or("idle").to_owned(),
        address: lease.map(|it| it.address.to_string()),
        gateway: lease.and_then(|it| Some(it.gateway?.to_string())),
        server: lease.map(|it| it.server.to_string()),
        expires_unix_ms: lease.map(|it| it.expires_ms),
        client_id: octets.collect::<Vec<_>>().join(":"),
        routes: routes.collect(),
        mtu: lease.and_then(|it| it.details.mtu).map(u32::from),
    }
}
