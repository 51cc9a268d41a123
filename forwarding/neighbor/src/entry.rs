//! One neighbour and its state (RFC 4861 §7.3.2). There is no DELAY state, because no upper layer confirms reachability
//! and waiting would only postpone the probe.

use std::net::IpAddr;

use types::{Giid, Instant, MacAddr};

/// A neighbour's interface and IP address.
pub(crate) type Key = (Giid, IpAddr);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Entry {
    pub(crate) state: State,
    /// Whether the router sends packets to this neighbour. Entries learned only from requests are evicted first.
    pub(crate) has_outgoing_traffic: bool,
    /// When the entry was last learned or confirmed.
    pub(crate) updated_at: Instant,
    pub(crate) deadline: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum State {
    /// Address resolution is in progress; `attempts` multicast solicitations have been sent.
    Incomplete { attempts: u8 },
    /// Reachability was confirmed recently.
    Reachable(MacAddr),
    /// The MAC address is usable, but not confirmed.
    Stale(MacAddr),
    /// The MAC address is in use and being confirmed; `attempts` solicitations have been sent.
    Probe { mac: MacAddr, attempts: u8 },
}

impl Entry {
    pub(crate) const fn new(state: State, has_outgoing_traffic: bool, now: Instant) -> Self {
        Self {
            state,
            has_outgoing_traffic,
            updated_at: now,
            deadline: None,
        }
    }
}

impl State {
    pub(crate) const fn mac(self) -> Option<MacAddr> {
        match self {
            Self::Incomplete { .. } => None,
            Self::Reachable(mac) | Self::Stale(mac) | Self::Probe { mac, .. } => Some(mac),
        }
    }
}
