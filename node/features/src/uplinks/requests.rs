//! Reconnects an uplink on request.

use ::dhcp::ClientCommand;
use config::valid::DhcpRole;
use context::format::refused;
use ops::{ApiError, CallContext, Handler};
use plan::network_interfaces;
use proto::ops::{ReconnectUplinkReply, ReconnectUplinkRequest};

use super::Uplinks;

impl Handler<ReconnectUplinkRequest> for Uplinks {
    async fn handle(
        &self,
        request: ReconnectUplinkRequest,
        call: &CallContext,
    ) -> Result<ReconnectUplinkReply, ApiError> {
        let valid = self.node.valid_config();
        let node = self.node.identity.find_router_and_node(&valid).ok();
        let named = node.and_then(|(_, node)| {
            network_interfaces(node).find(|it| it.name.as_str() == request.interface)
        });
        let Some(uplink) = named.filter(|it| it.is_leased_uplink()) else {
            return Err(refused(
                "no network-interface of this name has pppoe, ipv6-client or dhcp v4; see 'tandem show uplinks'",
            ));
        };
        if !self.node.data_plane.punt().is_active(uplink.giid) {
            return Err(refused(
                "this node does not run the uplink; name the active node with --node",
            ));
        }
        let mut clients = Vec::new();
        if uplink.dhcp == DhcpRole::Client {
            let renewal = self
                .dhcp
                .send_dhcp_client_command(uplink.giid, ClientCommand::Renew);
            renewal.await.map_err(ApiError::refused)?;
            clients.push("dhcp".to_owned());
        }
        if self.reconnect(uplink.giid).await {
            clients.extend(uplink.pppoe.as_ref().map(|_| "pppoe".to_owned()));
            clients.extend(uplink.ipv6_client.as_ref().map(|_| "ipv6".to_owned()));
        }
        if clients.is_empty() {
            return Err(refused(
                "the uplink's client is not running; see 'tandem show uplinks'",
            ));
        }
        let (by, interface) = (call.caller.to_string(), request.interface);
        tracing::info!(by, interface, "reconnecting an uplink");
        Ok(ReconnectUplinkReply {
            interface,
            clients,
            ..ReconnectUplinkReply::default()
        })
    }
}
