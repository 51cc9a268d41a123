//! Limits connections per source address and in total.
//!
//! The HA network is not always private, and idle connections use descriptors that peers need. Each address gets a few
//! slots, unauthenticated clients share a bounded number, and a client that sends nothing is disconnected.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::Stream;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

/// The connection limit per source address: both traffic classes, doubled while old connections close, plus operator
/// tools.
const MAX_CONNECTIONS_PER_IP: usize = 32;
/// The total limit of unauthenticated connections from addresses that belong to no member.
pub(super) const MAX_ANONYMOUS_CONNECTIONS: usize = 64;
/// The total limit of connections with a member certificate from non-member addresses: members behind NAT, or stolen
/// certificates.
const MAX_MEMBER_CONNS_FROM_OTHER_IPS: usize = 64;
/// The delay after `accept` fails, usually for lack of file descriptors, which an immediate retry would not fix.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The open connections, oldest first.
#[derive(Debug, Default)]
struct OpenConnections {
    next_id: u64,
    by_id: BTreeMap<u64, OpenConnection>,
}

#[derive(Debug)]
struct OpenConnection {
    source_ip: IpAddr,
    /// Whether the client has presented a member certificate.
    is_authenticated: bool,
    /// Notifies the connection's owner when its slot is evicted.
    evicted: Arc<Notify>,
}

/// Accepts connections on the cluster port, within limits per source address and in total.
pub(super) struct ConnectionLimiter {
    /// Returns the current addresses of the members.
    member_addresses: Box<dyn Fn() -> BTreeSet<IpAddr> + Send + Sync>,
    open: Mutex<OpenConnections>,
    refused_count: AtomicU64,
}

impl ConnectionLimiter {
    /// Creates a limiter without connections. The member addresses that the callback returns are exempt from the total
    /// limits.
    pub(super) fn new(members: impl Fn() -> BTreeSet<IpAddr> + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            member_addresses: Box::new(members),
            open: Mutex::default(),
            refused_count: AtomicU64::new(0),
        })
    }

    /// An endless stream of the connections on `listener` that are within the limits.
    pub(super) fn incoming(
        self: Arc<Self>,
        listener: TcpListener,
    ) -> impl Stream<Item = io::Result<AdmittedStream>> + Send {
        futures::stream::unfold((self, listener), |(limiter, listener)| async move {
            let connection = limiter.accept(&listener).await;
            Some((Ok(connection), (limiter, listener)))
        })
    }

    async fn accept(self: &Arc<Self>, listener: &TcpListener) -> AdmittedStream {
        loop {
            match listener.accept().await {
                Ok((stream, from)) => {
                    // Without `TCP_NODELAY`, votes wait for TCP acknowledgements. If setting it fails, the connection
                    // is already dead.
                    let undelayed = stream.set_nodelay(true);
                    if let Some(permit) = self.try_admit(from.ip().to_canonical())
                        && undelayed.is_ok()
                    {
                        return AdmittedStream::new(stream, permit);
                    }
                }
                Err(error) => {
                    self.record_refusal(&format!("cannot accept a connection: {error}"));
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    fn try_admit(self: &Arc<Self>, source_ip: IpAddr) -> Option<ConnectionPermit> {
        let members = (self.member_addresses)();
        let mut open = self.open.lock();
        let connections = open.by_id.values();
        let own = connections.filter(|it| it.source_ip == source_ip).count();
        let is_admitted = own < MAX_CONNECTIONS_PER_IP
            && (members.contains(&source_ip)
                || open.make_room_for_connection(&members, source_ip, false));
        if !is_admitted {
            let all = open.by_id.len();
            drop(open);
            self.record_refusal(&format!("{source_ip} has {own} of {all} open connections"));
            return None;
        }
        let evicted = Arc::new(Notify::new());
        let connection_id = open.next_id;
        open.next_id += 1;
        let connection = OpenConnection {
            source_ip,
            is_authenticated: false,
            evicted: Arc::clone(&evicted),
        };
        open.by_id.insert(connection_id, connection);
        Some(ConnectionPermit {
            limiter: Arc::clone(self),
            connection_id,
            evicted,
        })
    }

    /// Counts a refused connection, and logs it if the count is a power of two, so that a connection flood does not
    /// flood the log.
    fn record_refusal(&self, why: &str) {
        let refused = self.refused_count.fetch_add(1, Ordering::Relaxed) + 1;
        if refused.is_power_of_two() {
            tracing::warn!(
                refused,
                why,
                "refusing connections to the cluster port: the limit per address or for \
                 unauthenticated clients is reached"
            );
        }
    }
}

impl OpenConnections {
    /// Finds a slot for a connection from the non-member address `from`, in the authenticated or the unauthenticated
    /// pool. If the pool is full, evicts the oldest connection of the network with the most slots, or else of the
    /// address with the most slots in the client's own network. So no client can lock out the others. Returns whether a
    /// slot is free.
    fn make_room_for_connection(
        &mut self,
        members: &BTreeSet<IpAddr>,
        from: IpAddr,
        is_authenticated: bool,
    ) -> bool {
        let alike = |connection: &OpenConnection| {
            connection.is_authenticated == is_authenticated
                && !members.contains(&connection.source_ip)
        };
        let pool = self.by_id.iter().filter(|(_, it)| alike(it));
        let slots: Vec<_> = pool.map(|(number, it)| (*number, it.source_ip)).collect();
        let limit = if is_authenticated {
            MAX_MEMBER_CONNS_FROM_OTHER_IPS
        } else {
            MAX_ANONYMOUS_CONNECTIONS
        };
        if slots.len() < limit {
            return true;
        }
        let own = source_network(from);
        let near = slots.iter().filter(|(_, ip)| source_network(*ip) == own);
        let networks = slots.iter().map(|(id, ip)| (*id, source_network(*ip)));
        let victim = connection_to_evict(networks, own)
            .or_else(|| connection_to_evict(near.copied(), from))
            .and_then(|number| self.by_id.remove(&number));
        if let Some(connection) = &victim {
            connection.evicted.notify_one();
        }
        victim.is_some()
    }
}

/// Picks a connection to evict from `slots` (ID, source): the oldest of the source with the most connections, if that
/// source has at least two more than the source `own`.
fn connection_to_evict(slots: impl Iterator<Item = (u64, IpAddr)>, own: IpAddr) -> Option<u64> {
    let mut owners = BTreeMap::<IpAddr, Vec<u64>>::new();
    for (number, owner) in slots {
        owners.entry(owner).or_default().push(number);
    }
    let has = owners.get(&own).map_or(0, Vec::len);
    let largest = owners.into_values().max_by_key(Vec::len)?;
    (largest.len() > has + 1).then(|| largest.first().copied())?
}

/// The key by which sources are grouped: the address for IPv4, and the /64 for IPv6, where one host can use any number
/// of addresses.
fn source_network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

impl fmt::Debug for ConnectionLimiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectionLimiter")
            .field("open", &self.open)
            .field("refused", &self.refused_count)
            .finish_non_exhaustive()
    }
}

/// A connection's slot in the `ConnectionLimiter`, released on drop.
#[derive(Debug)]
pub(super) struct ConnectionPermit {
    limiter: Arc<ConnectionLimiter>,
    connection_id: u64,
    evicted: Arc<Notify>,
}

impl ConnectionPermit {
    /// Moves the connection to the authenticated pool after it has presented a member certificate. Returns `false` if
    /// it was evicted or that pool is full.
    pub(super) fn mark_authenticated(&self) -> bool {
        let members = (self.limiter.member_addresses)();
        let mut open = self.limiter.open.lock();
        let Some(connection) = open.by_id.get(&self.connection_id) else {
            return false;
        };
        let (from, was_authenticated) = (connection.source_ip, connection.is_authenticated);
        let may_stay = was_authenticated
            || members.contains(&from)
            || open.make_room_for_connection(&members, from, true);
        if let Some(connection) = open.by_id.get_mut(&self.connection_id) {
            connection.is_authenticated = may_stay;
        }
        drop(open);
        if !may_stay {
            let why =
                format!("{from} presents a member certificate that too many other connections use");
            self.limiter.record_refusal(&why);
        }
        may_stay
    }

    pub(super) fn wait_until_evicted(&self) -> impl Future<Output = ()> + Send + use<> {
        let evicted = Arc::clone(&self.evicted);
        async move { evicted.notified().await }
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.limiter.open.lock().by_id.remove(&self.connection_id);
    }
}

pub(super) type AdmittedStream = proto::AdmittedConnection<TcpStream, ConnectionPermit>;

#[cfg(test)]
mod tests {
    use super::*;

    fn test_address(last: u8) -> IpAddr {
        [192, 0, 2, last].into()
    }

    #[test]
    fn connections_per_address_are_limited_and_released_on_drop() {
        let limiter = ConnectionLimiter::new(|| [test_address(1)].into());
        let mut slots: Vec<_> = (0..MAX_CONNECTIONS_PER_IP)
            .map(|_| limiter.try_admit(test_address(1)).unwrap())
            .collect();
        assert!(limiter.try_admit(test_address(1)).is_none());
        slots.pop();
        assert!(limiter.try_admit(test_address(1)).is_some());
        drop(slots);
        assert!(limiter.open.lock().by_id.is_empty());
    }

    #[test]
    fn member_address_is_admitted_when_the_unauthenticated_pool_is_full() {
        let limiter = ConnectionLimiter::new(|| [test_address(1)].into());
        let clients: Vec<_> = (2..=255)
            .filter_map(|last| limiter.try_admit(test_address(last)))
            .collect();
        assert_eq!(clients.len(), MAX_ANONYMOUS_CONNECTIONS);
        assert!(limiter.try_admit(test_address(1)).is_some());
    }

    #[tokio::test]
    async fn new_client_evicts_a_connection_of_the_network_that_has_the_most() {
        let limiter = ConnectionLimiter::new(BTreeSet::new);
        let mut clients: Vec<_> = (0..MAX_ANONYMOUS_CONNECTIONS)
            .map(|index| {
                if index < MAX_CONNECTIONS_PER_IP {
                    2
                } else {
                    3 + index % 2
                }
            })
            .map(|last| {
                limiter
                    .try_admit(test_address(u8::try_from(last).unwrap()))
                    .unwrap()
            })
            .collect();
        assert!(
            limiter.try_admit(test_address(2)).is_none(),
            "an address has 32 at most"
        );
        let joining = limiter.try_admit(test_address(9)).unwrap();
        clients.remove(0).wait_until_evicted().await;
        let _again = limiter.try_admit(test_address(3)).unwrap();
        let _and_again = limiter.try_admit(test_address(2));
        assert!(
            limiter
                .open
                .lock()
                .by_id
                .contains_key(&joining.connection_id)
        );
    }

    #[test]
    fn connection_limit_counts_an_ipv6_slash_64_as_one_network() {
        let limiter = ConnectionLimiter::new(BTreeSet::new);
        let [near, far] = ["2001:db8::", "2001:db8:0:1::"].map(str::parse::<Ipv6Addr>);
        let near = near.unwrap().to_bits();
        let clients: Vec<_> = (0..200)
            .filter_map(|host| limiter.try_admit(Ipv6Addr::from_bits(near + host).into()))
            .collect();
        assert_eq!(clients.len(), MAX_ANONYMOUS_CONNECTIONS);
        let _far = limiter.try_admit(far.unwrap().into()).unwrap();
        let near = |host| limiter.try_admit(Ipv6Addr::from_bits(near + host).into());
        assert!(
            near(1).is_none(),
            "each address in that network has only one connection"
        );
        drop(clients);
        let flood: Vec<_> = (0..MAX_ANONYMOUS_CONNECTIONS as u128)
            .map(|at| near(at % 2))
            .collect();
        assert_eq!(
            flood.iter().flatten().count(),
            MAX_ANONYMOUS_CONNECTIONS - 1
        );
        let _last = limiter.try_admit(test_address(1)).unwrap();
        assert!(near(9).is_some(), "another address in the flooding network");
    }

    #[test]
    fn authenticated_clients_at_non_member_addresses_have_their_own_connection_limit() {
        let limiter = ConnectionLimiter::new(|| [test_address(1)].into());
        let thieves: Vec<_> = (0..=255)
            .filter_map(|last| {
                limiter
                    .try_admit([198, 51, 100, last].into())
                    .filter(ConnectionPermit::mark_authenticated)
            })
            .collect();
        assert_eq!(thieves.len(), MAX_MEMBER_CONNS_FROM_OTHER_IPS);
        assert!(
            thieves.iter().all(ConnectionPermit::mark_authenticated),
            "authenticating again needs no second slot"
        );
        assert!(limiter.try_admit(test_address(2)).is_some());
        assert!(
            limiter
                .try_admit(test_address(1))
                .unwrap()
                .mark_authenticated()
        );
        drop(thieves);
        assert!(limiter.open.lock().by_id.is_empty());
    }
}
