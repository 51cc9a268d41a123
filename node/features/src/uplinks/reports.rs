//! The status of a PPPoE or IPv6 uplink, and the faults that follow from it.

use config::valid::NetworkInterface;
use serde::{Deserialize, Serialize};

/// The state of one client, as the active node describes it.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct ClientReport {
    pub state: String,
    /// Whether the client has a session, or everything that it asked for.
    pub is_up: bool,
    /// Whether the provider has answered for the session or lease. One that was only restored may be outdated.
    pub(crate) is_confirmed: bool,
    pub(crate) last_error: Option<String>,
}

impl ClientReport {
    fn reason(&self) -> &str {
        self.last_error.as_deref().unwrap_or(&self.state)
    }
}

/// The reports of an uplink's clients; `None` if no node is known to have run that client.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct ClientReports {
    pub pppoe: Option<ClientReport>,
    pub ipv6: Option<ClientReport>,
}

impl ClientReports {
    pub(super) fn is_confirmed(&self) -> bool {
        // IPv6 over PPPoE is confirmed only with the session.
        self.pppoe
            .as_ref()
            .or(self.ipv6.as_ref())
            .is_some_and(|it| it.is_confirmed)
    }
}

/// The status of one uplink. Its addresses are in the running configuration.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct UplinkStatus {
    /// Whether this node runs the clients.
    pub is_active: bool,
    pub reports: ClientReports,
    pub pppoe_session: Option<pppoe::Checkpoint>,
    pub(crate) duid: Option<Vec<u8>>,
}

impl UplinkStatus {
    /// Why `interface`, from the running configuration, lacks IPv4 over PPPoE.
    pub(crate) fn pppoe_fault(&self, interface: &NetworkInterface) -> Option<String> {
        let report = self.reports.pppoe.as_ref()?;
        if !report.is_up
            || self
                .pppoe_session
                .as_ref()
                .is_none_or(|it| it.ipv4.is_none())
        {
            return Some(report.reason().to_owned());
        }
        let assigned = interface
            .pppoe_session
            .as_ref()?
            .ipv4
            .as_ref()?
            .address
            .addr();
        let is_unused = interface
            .addresses
            .iter()
            .all(|it| it.interface.ip != assigned);
        is_unused.then(|| {
            format!("the provider assigned {assigned}, which belongs to another interface or to one of its hosts")
        })
    }

    /// Why the uplink lacks its IPv6 router, address or prefix.
    pub(crate) fn ipv6_fault(&self) -> Option<String> {
        let report = self.reports.ipv6.as_ref().filter(|it| !it.is_up)?;
        Some(report.reason().to_owned())
    }
}
