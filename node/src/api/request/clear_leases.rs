//! Clears leases of the DHCP server on request.

use std::net::Ipv4Addr;
use std::str::FromStr as _;

use ::dhcp::LeaseSelector;
use ops::{ApiError, CallContext, Handler};
use proto::ops::{ClearDhcpLeasesReply, ClearDhcpLeasesRequest};
use types::MacAddr;

use crate::api::Api;

impl Handler<ClearDhcpLeasesRequest> for Api {
    async fn handle(
        &self,
        request: ClearDhcpLeasesRequest,
        call: &CallContext,
    ) -> Result<ClearDhcpLeasesReply, ApiError> {
        let (selector, plan) = (parse_selector(&request.lease)?, self.view.dhcp.plan());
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
        let cleared = self.view.dhcp.clear_leases(selector, interface).await;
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
