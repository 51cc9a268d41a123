//! Limits connections per source address and in total.
//!
//! The HA network is not always private, and idle connections use descriptors that peers need. Each
//! address gets a few slots, unauthenticated clients share a bounded number, and a client that
//! sends nothing is disconnected.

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

/// Connections of one address: two lanes, twice that while old ones die, and an operator's tools.
const PER_ADDRESS: usize = 32;
/// Connections of all addresses that are no member's.
pub(super) const MAX_UNAUTHENTICATED: usize = 64;
/// The same of those that have shown a member's certificate: members behind a translator of addresses, or thieves.
const KNOWN: usize = 64;
/// After the kernel could give no connection: there are no descriptors, and asking at once finds none.
const REST: Duration = Duration::from_millis(100);

/// The open connections, oldest first.
#[derive(Debug, Default)]
struct OpenConnections {
    /// Of whoever comes next.
    number: u64,
    seats: BTreeMap<u64, OpenConnection>,
}

#[derive(Debug)]
struct OpenConnection {
    from: IpAddr,
    /// It has shown a member's certificate.
    is_known: bool,
    /// Tells whoever has it that it is gone.
    taken: Arc<Notify>,
}

/// Accepts connections within the limits.
pub(super) struct ConnectionLimiter {
    /// The addresses of the members, who change.
    members: Box<dyn Fn() -> BTreeSet<IpAddr> + Send + Sync>,
    inside: Mutex<OpenConnections>,
    refused: AtomicU64,
}

impl ConnectionLimiter {
    /// Nobody is inside yet; `members` never have to queue behind strangers.
    pub(super) fn new(members: impl Fn() -> BTreeSet<IpAddr> + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            members: Box::new(members),
            inside: Mutex::default(),
            refused: AtomicU64::new(0),
        })
    }

    /// Connections that come to `listener`, for ever.
    pub(super) fn watch(
        self: Arc<Self>,
        listener: TcpListener,
    ) -> impl Stream<Item = io::Result<Admitted>> + Send {
        futures::stream::unfold((self, listener), |(door, listener)| async move {
            let guest = door.next(&listener).await;
            Some((Ok(guest), (door, listener)))
        })
    }

    async fn next(self: &Arc<Self>, listener: &TcpListener) -> Admitted {
        loop {
            match listener.accept().await {
                Ok((stream, from)) => {
                    // Without it votes wait for acknowledgements; a connection that cannot is dead.
                    let undelayed = stream.set_nodelay(true);
                    if let Some(place) = self.place(from.ip().to_canonical())
                        && undelayed.is_ok()
                    {
                        return Admitted::new(stream, place);
                    }
                }
                Err(error) => {
                    self.note_refusal(&format!("cannot accept a connection: {error}"));
                    tokio::time::sleep(REST).await;
                }
            }
        }
    }

    fn place(self: &Arc<Self>, from: IpAddr) -> Option<Permit> {
        let members = (self.members)();
        let mut inside = self.inside.lock();
        let own = inside.seats.values().filter(|seat| seat.from == from);
        let own = own.count();
        let is_welcome = own < PER_ADDRESS
            && (members.contains(&from) || inside.make_room(&members, from, false));
        if !is_welcome {
            let all = inside.seats.len();
            drop(inside);
            self.note_refusal(&format!("{from} has {own} of {all} open connections"));
            return None;
        }
        let taken = Arc::new(Notify::new());
        let number = inside.number;
        inside.number += 1;
        let seat = OpenConnection {
            from,
            is_known: false,
            taken: Arc::clone(&taken),
        };
        inside.seats.insert(number, seat);
        Some(Permit {
            door: Arc::clone(self),
            number,
            taken,
        })
    }

    /// Says so the first time and then at every power of two: a flood must not become a flood of lines.
    fn note_refusal(&self, why: &str) {
        let refused = self.refused.fetch_add(1, Ordering::Relaxed) + 1;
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
    /// Whether there is room for one more that is no member by its address, and `is_known` or not. Perhaps another one has to
    /// go: the first that came of the network that has most places, or of the address that has most in the newcomer's own. So
    /// nobody keeps the others out, however often they come again.
    fn make_room(&mut self, members: &BTreeSet<IpAddr>, from: IpAddr, is_known: bool) -> bool {
        let alike =
            |seat: &OpenConnection| seat.is_known == is_known && !members.contains(&seat.from);
        let alike = self.seats.iter().filter(|(_, seat)| alike(seat));
        let places: Vec<_> = alike.map(|(number, seat)| (*number, seat.from)).collect();
        if places.len() < if is_known { KNOWN } else { MAX_UNAUTHENTICATED } {
            return true;
        }
        let own = network(from);
        let near = places
            .iter()
            .filter(|(_, address)| network(*address) == own);
        let networks = places
            .iter()
            .map(|(number, address)| (*number, network(*address)));
        let gives = first_of_largest(networks, own)
            .or_else(|| first_of_largest(near.copied(), from))
            .and_then(|number| self.seats.remove(&number));
        if let Some(seat) = &gives {
            seat.taken.notify_one();
        }
        gives.is_some()
    }
}

/// The first place of whoever has most of `places`, if `own` has fewer, and would with one more.
fn first_of_largest(places: impl Iterator<Item = (u64, IpAddr)>, own: IpAddr) -> Option<u64> {
    let mut owners = BTreeMap::<IpAddr, Vec<u64>>::new();
    for (number, owner) in places {
        owners.entry(owner).or_default().push(number);
    }
    let has = owners.get(&own).map_or(0, Vec::len);
    let largest = owners.into_values().max_by_key(Vec::len)?;
    (largest.len() > has + 1).then(|| largest.first().copied())?
}

/// Addresses that one machine can have as many of as it likes count as one: a whole /64 of IPv6.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

impl fmt::Debug for ConnectionLimiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Door")
            .field("inside", &self.inside)
            .field("refused", &self.refused)
            .finish_non_exhaustive()
    }
}

/// One connection's slot, released on drop.
#[derive(Debug)]
pub(super) struct Permit {
    door: Arc<ConnectionLimiter>,
    number: u64,
    taken: Arc<Notify>,
}

impl Permit {
    /// Whoever is here is a member, wherever it comes from: it stands in no stranger's way. Returns whether it may stay.
    pub(super) fn vouch(&self) -> bool {
        let members = (self.door.members)();
        let mut inside = self.door.inside.lock();
        let Some((from, was_known)) = inside
            .seats
            .get(&self.number)
            .map(|seat| (seat.from, seat.is_known))
        else {
            return false;
        };
        let may_stay =
            was_known || members.contains(&from) || inside.make_room(&members, from, true);
        if let Some(seat) = inside.seats.get_mut(&self.number) {
            seat.is_known = may_stay;
        }
        drop(inside);
        if !may_stay {
            let why =
                format!("{from} presents a member certificate that too many other connections use");
            self.door.note_refusal(&why);
        }
        may_stay
    }

    /// Ready when somebody else needs the place more.
    pub(super) fn is_taken(&self) -> impl Future<Output = ()> + Send + use<> {
        let taken = Arc::clone(&self.taken);
        async move { taken.notified().await }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.door.inside.lock().seats.remove(&self.number);
    }
}

/// An accepted connection.
pub(super) type Admitted = proto::AdmittedConnection<TcpStream, Permit>;

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> IpAddr {
        [192, 0, 2, last].into()
    }

    #[test]
    fn an_address_gets_its_places_and_no_more_and_has_them_back() {
        let door = ConnectionLimiter::new(|| [address(1)].into());
        let mut places: Vec<_> = (0..PER_ADDRESS)
            .map(|_| door.place(address(1)).unwrap())
            .collect();
        assert!(door.place(address(1)).is_none());
        places.pop();
        assert!(door.place(address(1)).is_some());
        drop(places);
        assert!(door.inside.lock().seats.is_empty());
    }

    #[test]
    fn strangers_never_take_a_members_place() {
        let door = ConnectionLimiter::new(|| [address(1)].into());
        let strangers: Vec<_> = (2..=255)
            .filter_map(|last| door.place(address(last)))
            .collect();
        assert_eq!(strangers.len(), MAX_UNAUTHENTICATED);
        assert!(door.place(address(1)).is_some());
    }

    #[tokio::test]
    async fn a_network_that_has_many_places_gives_one_to_a_newcomer() {
        let door = ConnectionLimiter::new(BTreeSet::new);
        let mut strangers: Vec<_> = (0..MAX_UNAUTHENTICATED)
            .map(|index| {
                if index < PER_ADDRESS {
                    2
                } else {
                    3 + index % 2
                }
            })
            .map(|last| door.place(address(u8::try_from(last).unwrap())).unwrap())
            .collect();
        assert!(
            door.place(address(2)).is_none(),
            "an address has 32 at most"
        );
        let newcomer = door.place(address(9)).unwrap();
        strangers.remove(0).is_taken().await;
        let _again = door.place(address(3)).unwrap();
        let _and_again = door.place(address(2));
        assert!(door.inside.lock().seats.contains_key(&newcomer.number));
    }

    #[test]
    fn a_whole_network_of_ipv6_counts_as_one() {
        let door = ConnectionLimiter::new(BTreeSet::new);
        let [near, far] = ["2001:db8::", "2001:db8:0:1::"].map(str::parse::<Ipv6Addr>);
        let near = near.unwrap().to_bits();
        let strangers: Vec<_> = (0..200)
            .filter_map(|host| door.place(Ipv6Addr::from_bits(near + host).into()))
            .collect();
        assert_eq!(strangers.len(), MAX_UNAUTHENTICATED);
        let _far = door.place(far.unwrap().into()).unwrap();
        let near = |host| door.place(Ipv6Addr::from_bits(near + host).into());
        assert!(near(1).is_none(), "all have one there");
        drop(strangers);
        let crowd: Vec<_> = (0..MAX_UNAUTHENTICATED as u128)
            .map(|at| near(at % 2))
            .collect();
        assert_eq!(crowd.iter().flatten().count(), MAX_UNAUTHENTICATED - 1);
        let _last = door.place(address(1)).unwrap();
        assert!(near(9).is_some(), "on the same link as the crowd");
    }

    #[test]
    fn members_from_elsewhere_take_no_strangers_places_and_not_all_others() {
        let door = ConnectionLimiter::new(|| [address(1)].into());
        let thieves: Vec<_> = (0..=255)
            .filter_map(|last| {
                door.place([198, 51, 100, last].into())
                    .filter(Permit::vouch)
            })
            .collect();
        assert_eq!(thieves.len(), KNOWN);
        assert!(thieves.iter().all(Permit::vouch), "twice is no more");
        assert!(door.place(address(2)).is_some());
        assert!(door.place(address(1)).unwrap().vouch());
        drop(thieves);
        assert!(door.inside.lock().seats.is_empty());
    }
}
