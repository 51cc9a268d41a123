//! Decides whether an uplink works, and names the first cause if it does not.

use forwarding::InterfaceRole;
use types::Hop;

use super::UplinkView;
use crate::routing::default_paths::IpFamily;
use crate::routing::service_paths::PathFault;

#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum UplinkState {
    Up,
    /// One of its two address families works.
    Partial,
    Down,
}

impl UplinkState {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Partial => "partial",
            Self::Down => "down",
        }
    }
}

impl UplinkView<'_> {
    pub(super) fn state_and_fault(&self) -> (UplinkState, Option<String>) {
        if let Some(fault) = self.link_fault() {
            return (UplinkState::Down, Some(fault));
        }
        let families = IpFamily::BOTH
            .into_iter()
            .filter(|it| self.is_configured_for(*it));
        let faults: Vec<_> = families
            .map(|it| self.client_fault(it).or_else(|| self.path_fault(it)))
            .collect();
        let state = match faults.iter().flatten().count() {
            0 => UplinkState::Up,
            count if count < faults.len() => UplinkState::Partial,
            _ => UplinkState::Down,
        };
        (state, faults.into_iter().flatten().next())
    }

    pub(super) fn is_configured_for(&self, family: IpFamily) -> bool {
        let has_client = match family {
            IpFamily::V4 => self.interface.leases_ipv4(),
            IpFamily::V6 => self.interface.ipv6_client.is_some(),
        };
        has_client || self.has_address(family)
    }

    fn has_address(&self, family: IpFamily) -> bool {
        let mut addresses = self.interface.addresses.iter();
        addresses.any(|it| family.includes(it.interface.ip))
    }

    fn link_fault(&self) -> Option<String> {
        let Some(status) = self.link else {
            return Some("its device is missing or disabled".to_owned());
        };
        let is_down = !status.link.oper_up && status.role != InterfaceRole::ViaPeer;
        is_down.then(|| format!("device {} has no link", status.device))
    }

    fn client_fault(&self, family: IpFamily) -> Option<String> {
        match family {
            IpFamily::V4 if self.interface.pppoe.is_some() => {
                self.clients?.pppoe_fault(self.interface)
            }
            IpFamily::V4 => {
                let dhcp = self.feature.dhcp.status();
                let client = dhcp.clients.get(&self.interface.giid)?;
                Some(
                    client
                        .alarm_kind_and_message(self.interface.name.as_str())?
                        .1,
                )
            }
            IpFamily::V6 => self.clients?.ipv6_fault(),
        }
    }

    fn path_fault(&self, family: IpFamily) -> Option<String> {
        let (name, routing) = (family.name(), self.feature.routing.get());
        if !self.has_address(family) {
            return Some(format!("the uplink has no {name} address"));
        }
        let hop = Hop {
            interface: self.interface.giid,
            neighbor: self.gateway(family)?,
        };
        if routing.routing.next_hops.dead_gateways.contains(&hop) {
            return Some(format!("the gateway {} does not answer", hop.neighbor));
        }
        if routing.routing.next_hops.unanswered_uplinks.contains(&hop) {
            return Some(format!(
                "{name} sessions get no answer from beyond the gateway"
            ));
        }
        self.paths.iter().find(|it| it.hop == hop && !it.is_up)?;
        let mut statuses = routing
            .service_paths
            .iter()
            .filter(|it| it.hop == Some(hop));
        Some(match statuses.find_map(|it| it.fault)? {
            PathFault::ProbeFailed => format!("the {name} probe addresses do not answer"),
            PathFault::HoldDown => {
                format!("the {name} probe addresses answer again, but the hold-down has not ended")
            }
            PathFault::NoRoute
            | PathFault::NoAddress
            | PathFault::LinkDown
            | PathFault::GatewayDown
            | PathFault::Unanswered
            | PathFault::ServerDown => {
                format!("its {name} route is down; see 'tandem show service-path'")
            }
        })
    }
}
