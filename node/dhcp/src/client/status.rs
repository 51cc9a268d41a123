//! What operators see of a DHCP client, and the commands that they can give it.

use alarms::AlarmKind;

use super::Lease;

/// The state of a DHCP client.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ClientStatus {
    /// The client's state as named in RFC 2131, or `released`; `None` on the standby or while the link is down.
    pub state: Option<&'static str>,
    /// The current lease, with its timers in Unix time. The standby's copy may have expired.
    pub lease: Option<Lease>,
    /// The client identifier (option 61).
    pub identifier: Vec<u8>,
    /// The results of this node's exchanges.
    pub counters: ClientCounters,
    pub(crate) offer_rejection_reason: Option<String>,
    pub(crate) is_released: bool,
    pub(crate) is_uplink_without_route: bool,
}

impl ClientStatus {
    /// The alarm that the running client of the interface `name` raises, if its lease is missing or unusable.
    pub fn alarm_kind_and_message(&self, name: &str) -> Option<(AlarmKind, String)> {
        self.state?;
        if self.lease.is_some() {
            let message = format!("the DHCP lease of {name} names no router");
            return self
                .is_uplink_without_route
                .then_some((AlarmKind::DhcpNoRouter, message));
        }
        let reason = if self.is_released {
            "an operator released it; 'tandem request dhcp renew' obtains a new one"
        } else {
            let refusal = self.offer_rejection_reason.as_deref();
            refusal.unwrap_or("no server has granted one")
        };
        let message = format!("{name} has no DHCP lease: {reason}");
        Some((AlarmKind::DhcpNoLease, message))
    }
}

/// The results of a DHCP client's exchanges since it was configured on this node.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ClientCounters {
    /// Leases obtained, extended or confirmed.
    pub accepted_leases: u64,
    /// Requests that a server refused.
    pub naks: u64,
    /// Addresses declined because another host used them.
    pub declines: u64,
    /// Replies to the client's requests that lacked a required option or had an impossible value.
    pub malformed_replies: u64,
}

/// An operator's command for a DHCP client.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ClientCommand {
    /// Verifies and extends the lease now, or requests one.
    Renew,
    /// Returns the lease to its server.
    Release {
        /// Whether the client requests a new lease at once, instead of waiting for [`ClientCommand::Renew`].
        then_renew: bool,
    },
}

/// Why a DHCP client cannot execute a command.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ClientCommandError {
    /// This node is not active on the interface.
    #[error("the DHCP client runs on the active node: run the command there")]
    Standby,
    /// The interface has no carrier.
    #[error("the interface has no link")]
    NoLink,
    /// There is nothing to release.
    #[error("the interface has no DHCP lease")]
    NoLease,
    /// The DHCP actor has ended, or the client was removed meanwhile.
    #[error("the DHCP client has stopped")]
    Stopped,
}
