//! Renews and releases the lease of a DHCP client on request.

use std::time::Duration;

use ::dhcp::{ClientCommand, Status};
use ops::{ApiError, CallContext, Handler};
use proto::ops::{DhcpClientReply, ReleaseDhcpLeaseRequest, RenewDhcpLeaseRequest};

use crate::api::Api;
use crate::process::format::refused;
use crate::status::dhcp_client::client_row;

/// How long a call waits for the server's answer. The client keeps asking afterwards.
const DHCP_SERVER_REPLY_TIMEOUT: Duration = Duration::from_secs(5);

impl Handler<RenewDhcpLeaseRequest> for Api {
    async fn handle(
        &self,
        request: RenewDhcpLeaseRequest,
        call: &CallContext,
    ) -> Result<DhcpClientReply, ApiError> {
        self.command_dhcp_client(request.interface, ClientCommand::Renew, call)
            .await
    }
}

impl Handler<ReleaseDhcpLeaseRequest> for Api {
    async fn handle(
        &self,
        request: ReleaseDhcpLeaseRequest,
        call: &CallContext,
    ) -> Result<DhcpClientReply, ApiError> {
        let then_renew = request.renew;
        let command = ClientCommand::Release { then_renew };
        self.command_dhcp_client(request.interface, command, call)
            .await
    }
}

impl Api {
    async fn command_dhcp_client(
        &self,
        name: String,
        command: ClientCommand,
        call: &CallContext,
    ) -> Result<DhcpClientReply, ApiError> {
        let (dhcp, plan) = (&self.view.dhcp, self.view.dhcp.plan());
        let mut interfaces = plan.clients.keys().copied();
        let Some(giid) = interfaces.find(|it| plan.interface_name(*it) == name) else {
            return Err(refused(
                "no network-interface of this name has dhcp v4; see 'tandem show dhcp'",
            ));
        };
        let executed = dhcp.send_dhcp_client_command(giid, command).await;
        let mut client = executed.map_err(ApiError::refused)?;
        let by = call.caller.to_string();
        tracing::info!(by, interface = name, ?command, "DHCP client command");
        let leases_before = client.counters.accepted_leases;
        if command != (ClientCommand::Release { then_renew: false }) {
            let has_lease = |status: &Status| {
                let client = status.clients.get(&giid);
                client.is_some_and(|it| it.counters.accepted_leases > leases_before)
            };
            let mut status = dhcp.watch_status();
            drop(tokio::time::timeout(DHCP_SERVER_REPLY_TIMEOUT, status.wait_for(has_lease)).await);
            if let Some(current) = status.get().clients.get(&giid) {
                client.clone_from(current);
            }
        }
        Ok(DhcpClientReply {
            granted: client.counters.accepted_leases > leases_before,
            client: Some(client_row(name, &client)),
            ..DhcpClientReply::default()
        })
    }
}
