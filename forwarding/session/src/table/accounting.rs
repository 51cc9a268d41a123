//! Keeps running session counts per [`PerServiceSessionStats`], so that queries need no table scan.

use core::time::Duration;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use types::{Direction, Giid, Name, Protocol, SvrRole};

use super::SessionTable;
use super::session::Session;
use super::traffic_scan::Traffic;

/// The session and traffic counts for one combination of service, tenant, protocol and interfaces.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct PerServiceSessionStats {
    /// The sessions' service.
    pub service: Name,
    /// The initiators' tenant; `None` is the global tenant.
    pub tenant: Option<Name>,
    /// The IP protocol.
    pub protocol: Protocol,
    /// The ingress interface of the forward direction.
    pub ingress: Giid,
    /// The egress interface of the forward direction.
    pub egress: Giid,
    /// The number of sessions in the table, including replicated ones.
    pub sessions: u64,
    /// The number of sessions opened on this node since the last `take_per_service_stats`.
    pub opened_since_last_take: u64,
    /// The number of sessions ended by this node since the last `take_per_service_stats`.
    pub ended_since_last_take: u64,
    /// The traffic measured by the last complete pass of [`SessionTable::scan_traffic`] over the table, and that pass's
    /// duration.
    pub last_scan_traffic_and_duration: (Traffic, Duration),
}

/// One session breakdown entry, with the traffic that the current pass over the table has measured so far.
#[derive(Debug)]
pub(super) struct PerServiceStatsEntry {
    pub(super) stats: PerServiceSessionStats,
    scanned: Traffic,
}

#[derive(Debug)]
pub(super) struct Accounting {
    /// The breakdown entries, keyed by the hash of their service, tenant, protocol and interfaces, which saves two
    /// clones per session. The hash has 64 bits and secret seeds.
    accounts: HashMap<u64, PerServiceStatsEntry, ahash::RandomState>,
    /// The number of SVR sessions that this router initiated, by local and remote waypoint address.
    initiated: BTreeMap<(IpAddr, IpAddr), usize>,
    /// The number of IPv6 flow keys. Each session has two keys.
    ipv6_flow_count: usize,
}

impl Accounting {
    pub(super) const fn new(hasher: ahash::RandomState) -> Self {
        Self {
            accounts: HashMap::with_hasher(hasher),
            initiated: BTreeMap::new(),
            ipv6_flow_count: 0,
        }
    }

    /// The breakdown entry in which `session` is counted, created if necessary.
    pub(super) fn stats_entry_for(&mut self, session: &Session) -> &mut PerServiceStatsEntry {
        let (service, tenant) = (session.service(), session.tenant());
        let protocol = session.original_key().protocol;
        let [ingress, egress] =
            [Direction::Forward, Direction::Reverse].map(|it| session.ingress_interface(it));
        let key = (service, tenant, protocol, ingress, egress);
        let hash = self.accounts.hasher().hash_one(key);
        self.accounts
            .entry(hash)
            .or_insert_with(|| PerServiceStatsEntry {
                stats: PerServiceSessionStats {
                    service: service.clone(),
                    tenant: tenant.cloned(),
                    protocol,
                    ingress,
                    egress,
                    sessions: 0,
                    opened_since_last_take: 0,
                    ended_since_last_take: 0,
                    last_scan_traffic_and_duration: Default::default(),
                },
                scanned: Traffic::default(),
            })
    }

    /// Counts `session`, and returns the statistics that include it.
    pub(super) fn add(&mut self, session: &Session) -> &mut PerServiceSessionStats {
        self.ipv6_flow_count += ipv6_flow_count(session);
        if let Some(path) = own_and_peer_ip_if_svr_initiator(session) {
            *self.initiated.entry(path).or_default() += 1;
        }
        let stats = &mut self.stats_entry_for(session).stats;
        stats.sessions += 1;
        stats
    }

    pub(super) fn remove(&mut self, session: &Session) {
        let breakdown = &mut self.stats_entry_for(session).stats;
        breakdown.sessions = breakdown.sessions.saturating_sub(1);
        self.ipv6_flow_count = self
            .ipv6_flow_count
            .saturating_sub(ipv6_flow_count(session));
        let path = own_and_peer_ip_if_svr_initiator(session);
        if let Some(count) = path.and_then(|it| self.initiated.get_mut(&it)) {
            *count = count.saturating_sub(1);
        }
    }

    pub(super) fn add_traffic(&mut self, session: &Session, traffic: Traffic) {
        if traffic != Traffic::default() {
            self.stats_entry_for(session).scanned.add(traffic);
        }
    }

    /// Applies `change` to `session`, and moves its count to another breakdown entry if necessary.
    pub(super) fn change_and_recount_session(
        &mut self,
        session: &mut Session,
        change: impl FnOnce(&mut Session),
    ) {
        self.remove(session);
        change(session);
        self.add(session);
    }

    /// Ends a traffic scan of the table: each entry's accumulated traffic becomes its result for the period `span`.
    pub(super) fn finish_traffic_scan(&mut self, span: Duration) {
        for account in self.accounts.values_mut() {
            account.stats.last_scan_traffic_and_duration =
                (core::mem::take(&mut account.scanned), span);
        }
    }
}

fn ipv6_flow_count(session: &Session) -> usize {
    let keys = [Direction::Forward, Direction::Reverse].map(|it| session.key(it));
    keys.iter().filter(|it| it.src.ip.is_ipv6()).count()
}

fn own_and_peer_ip_if_svr_initiator(session: &Session) -> Option<(IpAddr, IpAddr)> {
    let peered = session.svr_state();
    peered.filter(|it| it.peering.end == SvrRole::Initiator)?;
    let view = session.svr_waypoints(SvrRole::Initiator);
    Some((view.own.ip, view.peer.ip))
}

impl SessionTable {
    /// The number of IPv4 flows and of IPv6 flows. Each session has two flows.
    pub fn flows_per_family(&self) -> [usize; 2] {
        let ipv6 = self.accounting.ipv6_flow_count;
        [(2 * self.len()).saturating_sub(ipv6), ipv6]
    }

    /// The number of SVR sessions that this router has initiated from the waypoint address `own` to `peer`.
    pub fn initiated_svr_session_count(&self, (own, peer): (IpAddr, IpAddr)) -> usize {
        let count = self.accounting.initiated.get(&(own, peer));
        count.copied().unwrap_or(0)
    }

    /// Returns every [`PerServiceSessionStats`] that has sessions or recent activity, in arbitrary order, and resets the
    /// opened and ended counts.
    pub fn take_per_service_stats(&mut self) -> Vec<PerServiceSessionStats> {
        let accounts = &mut self.accounting.accounts;
        let all = accounts.values().map(|it| it.stats.clone()).collect();
        accounts.retain(|_, it| {
            (
                it.stats.opened_since_last_take,
                it.stats.ended_since_last_take,
            ) = (0, 0);
            let traffic = [it.scanned, it.stats.last_scan_traffic_and_duration.0];
            it.stats.sessions > 0 || traffic != [Traffic::default(); 2]
        });
        self.accounting.initiated.retain(|_, count| *count > 0);
        all
    }
}
