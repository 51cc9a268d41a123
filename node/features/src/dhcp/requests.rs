//! Renews and releases the lease of a DHCP client, and clears leases of the server, on request.

use std::net::Ipv4Addr;
use std::str::FromStr as _;
use std::time::Duration;

use ::dhcp::{ClientCommand, LeaseSelector, Status};
use context::format::refused;
use ops::{ApiError, CallContext, Handler};
use proto::ops::{
    ClearDhcpLeasesReply, ClearDhcpLeasesRequest, DhcpClientReply, ReleaseDhcpLeaseRequest,
    RenewDhcpLeaseRequest,
};
use types::MacAddr;

use super::Dhcp;
use super::status::client_row;

/// How long a call waits for the server's answer. The client keeps asking afterwards.
const DHCP_SERVER_REPLY_TIMEOUT: Duration = Duration::from_secs(5);

impl Handler<RenewDhcpLeaseRequest> for Dhcp {
    async fn handle(
        &self,
        request: RenewDhcpLeaseRequest,
        call: &CallContext,
    ) -> Result<DhcpClientReply, ApiError> {
        self.command_dhcp_client(request.interface, ClientCommand::Renew, call)
            .await
    }
}

impl Handler<ReleaseDhcpLeaseRequest> for Dhcp {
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

impl Dhcp {
    async fn command_dhcp_client(
        &self,
        name: String,
        command: ClientCommand,
        call: &CallContext,
    ) -> Result<DhcpClientReply, ApiError> {
        let (dhcp, plan) = (&self.service, self.service.plan());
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

impl Handler<ClearDhcpLeasesRequest> for Dhcp {
    async fn handle(
        &self,
        request: ClearDhcpLeasesRequest,
        call: &CallContext,
    ) -> Result<ClearDhcpLeasesReply, ApiError> {
        let (selector, plan) = (parse_selector(&request.lease)?, self.service.plan());
        let find_server = |name: String| {
            let mut servers = plan.servers.keys().copied();
            servers
                .find(|it| plan.interface_name(*it) == name)
                .ok_or_else(|| {
                    ApiError::refused(
                        "that network-interface has no DHCP server; see 'tandem show dhcp'",
                    )
                })
        };
        let interface = request.interface.map(find_server).transpose()?;
        let cleared = self.service.clear_leases(selector, interface).await;
        let cleared = cleared.ok_or_else(|| ApiError::refused("the node is stopping"))?;
        if cleared.count == 0 {
            return Err(ApiError::refused(
                "no lease matches; see 'tandem show dhcp'",
            ));
        }
        let by = call.caller.to_string();
        tracing::info!(
            by,
            ?selector,
            count = cleared.count,
            "cleared DHCP leases on request"
        );
        Ok(ClearDhcpLeasesReply {
            cleared: cleared.count,
            replicated: cleared.is_replicated,
            ..ClearDhcpLeasesReply::default()
        })
    }
}

fn parse_selector(text: &str) -> Result<LeaseSelector, ApiError> {
    if text.eq_ignore_ascii_case("all") {
        Ok(LeaseSelector::All)
    } else if let Ok(address) = text.parse::<Ipv4Addr>() {
        Ok(LeaseSelector::Address(address))
    } else if let Ok(mac) = MacAddr::from_str(text) {
        Ok(LeaseSelector::Mac(mac))
    } else {
        Err(ApiError::invalid(
            "lease must be an IPv4 address, a MAC address or 'all'",
        ))
    }
}
