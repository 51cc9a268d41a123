//! Adds up the results of the traffic scan for each host of the inner networks.

use core::time::Duration;
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use types::{Direction, Giid};

use super::{Session, SessionTable, Traffic};
use crate::policy::{RangeSet, address_key};

/// The most hosts in one sample.
const MAX_CLIENTS: usize = 16_384;
/// The second half of a sample is reserved for sessions with this much new traffic, so that a flood from forged
/// addresses does not hide the busy hosts.
const MIN_BYTES_OF_BUSY_SESSION: u64 = 1_000;

/// A host's interface and its address before source NAT.
pub type ClientKey = (Giid, IpAddr);

/// The hosts whose traffic is counted.
#[derive(Debug, Default)]
pub struct ClientScope {
    /// The interfaces of the inner networks.
    pub interfaces: BTreeSet<Giid>,
    /// The addresses that hosts of those networks can have.
    pub addresses: RangeSet,
}

impl ClientScope {
    /// Whether the host is counted.
    pub fn contains(&self, (interface, address): ClientKey) -> bool {
        self.interfaces.contains(&interface) && self.addresses.contains(address_key(address))
    }
}

/// The sessions and traffic of one host.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ClientCounts {
    /// The sessions that the last scan found.
    pub sessions: u64,
    /// IP bytes to the host.
    pub download_bytes: u64,
    /// IP bytes from the host.
    pub upload_bytes: u64,
}

/// The traffic of each host during one or more complete scans of a table.
#[derive(Debug, Default)]
pub struct ClientSample {
    /// The hosts with a session or with traffic.
    pub clients: HashMap<ClientKey, ClientCounts, ahash::RandomState>,
    /// The time that the sample covers.
    pub duration: Duration,
    /// Whether hosts were left out because the sample was full.
    pub is_incomplete: bool,
}

impl ClientSample {
    fn add(&mut self, key: ClientKey, more: ClientCounts) {
        let is_busy = more.download_bytes + more.upload_bytes >= MIN_BYTES_OF_BUSY_SESSION;
        let limit = if is_busy {
            MAX_CLIENTS
        } else {
            MAX_CLIENTS / 2
        };
        if let Some(counts) = self.clients.get_mut(&key) {
            counts.sessions += more.sessions;
            counts.download_bytes += more.download_bytes;
            counts.upload_bytes += more.upload_bytes;
        } else if self.clients.len() < limit {
            self.clients.insert(key, more);
        } else {
            self.is_incomplete = true;
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct ClientAccounting {
    scope: Arc<ClientScope>,
    in_progress: ClientSample,
    finished: Option<ClientSample>,
}

impl ClientAccounting {
    /// Counts a session that the scan has visited, and its new `traffic`.
    pub(super) fn add_open_session(&mut self, session: &Session, traffic: Traffic) {
        self.add(session, traffic, 1);
    }

    /// Counts the `traffic` between a session's last scan and its end.
    pub(super) fn add_ended_session(&mut self, session: &Session, traffic: Traffic) {
        if traffic != Traffic::default() {
            self.add(session, traffic, 0);
        }
    }

    fn add(&mut self, session: &Session, traffic: Traffic, sessions: u64) {
        let forward = (Direction::Forward, traffic.forward_bytes);
        let reverse = (Direction::Reverse, traffic.reverse_bytes);
        for ((from_host, upload_bytes), (to_host, download_bytes)) in
            [(forward, reverse), (reverse, forward)]
        {
            let key = (
                session.ingress_interface(from_host),
                session.key(from_host).src.ip,
            );
            if !session.goes_to_peer(to_host) && self.scope.contains(key) {
                self.in_progress.add(
                    key,
                    ClientCounts {
                        sessions,
                        download_bytes,
                        upload_bytes,
                    },
                );
            }
        }
    }

    /// Ends a scan that covered `duration`. The traffic of an earlier scan that was not collected is carried over.
    pub(super) fn finish_scan(&mut self, duration: Duration) {
        let mut sample = core::mem::take(&mut self.in_progress);
        sample.duration = duration;
        if let Some(earlier) = self.finished.take() {
            sample.duration += earlier.duration;
            sample.is_incomplete |= earlier.is_incomplete;
            for (key, counts) in earlier.clients {
                sample.add(
                    key,
                    ClientCounts {
                        sessions: 0,
                        ..counts
                    },
                );
            }
        }
        self.finished = Some(sample);
    }
}

impl SessionTable {
    /// Sets the hosts whose traffic the table counts.
    pub fn set_client_scope(&mut self, scope: Arc<ClientScope>) {
        self.clients.scope = scope;
    }

    /// Takes the traffic per host of the scans that have ended since the last call, if any.
    pub const fn take_client_sample(&mut self) -> Option<ClientSample> {
        self.clients.finished.take()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn forged_addresses_leave_room_for_a_busy_host() {
        let key = |number: u32| (Giid(1), Ipv4Addr::from_bits(0xc612_0000 + number).into());
        let upload = |upload_bytes| ClientCounts {
            sessions: 1,
            download_bytes: 0,
            upload_bytes,
        };
        let mut sample = ClientSample::default();
        (1..50_000).for_each(|it| sample.add(key(it), upload(60)));
        sample.add(key(0), upload(5_000));
        assert_eq!(sample.clients[&key(0)], upload(5_000));
        (1..50_000).for_each(|it| sample.add(key(it), upload(5_000)));
        assert_eq!(
            (sample.clients.len(), sample.is_incomplete),
            (MAX_CLIENTS, true)
        );
    }
}
