//! Divides a queue or a packet rate among senders.
//!
//! A sender is limited at three levels: its IP address, its MAC address and its interface. Each level gets more than
//! the one before. A host therefore leaves room for others behind the same router, a host with many IP addresses for
//! others on its link, and a host that forges MAC addresses for other interfaces.

use std::collections::hash_map::Entry;
use std::net::IpAddr;

use ahash::HashMap;

use crate::{Giid, Host, HostLimiter, Instant, MacAddr, Rate};

/// The origin of a packet.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Sender {
    /// The ingress interface.
    pub interface: Giid,
    /// The source MAC address.
    pub mac: MacAddr,
    /// The source IP address.
    pub ip: IpAddr,
}

/// A set of senders with a common limit.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Level {
    Address(Sender),
    Mac(Giid, MacAddr),
    Interface(Giid),
}

impl Sender {
    const fn levels(self) -> [Level; 3] {
        [
            Level::Address(self),
            Level::Mac(self.interface, self.mac),
            Level::Interface(self.interface),
        ]
    }

    /// The name under which the sender is reported when it exceeds the limit of `level`.
    const fn host_at(self, level: Level) -> Host {
        match level {
            Level::Address(_) if !self.ip.is_unspecified() => Host::Ip(self.ip),
            Level::Address(_) | Level::Mac(..) | Level::Interface(_) => Host::Mac(self.mac),
        }
    }
}

/// Accounts for the places that senders hold in a bounded queue or table.
///
/// Each limit is proportional to the free space, so it shrinks as more senders compete, and space remains for a new
/// one. Alone, an IP address gets a third of the capacity, a MAC address half, and an interface three quarters.
#[derive(Debug)]
pub struct FairShares {
    capacity: usize,
    used: usize,
    held: HashMap<Level, usize>,
}

impl FairShares {
    /// Creates the accounts of an empty queue with `capacity` places.
    pub fn new(capacity: usize) -> Self {
        Self {
            capacity,
            used: 0,
            held: HashMap::default(),
        }
    }

    /// Changes the number of places. Those that are held stay so.
    pub const fn set_capacity(&mut self, capacity: usize) {
        self.capacity = capacity;
    }

    /// The number of places that are held.
    pub const fn used(&self) -> usize {
        self.used
    }

    /// Checks whether `sender` may take another place. The error names the host that holds too many.
    pub fn check(&self, sender: Sender) -> Result<(), Host> {
        let free = self.capacity.saturating_sub(self.used);
        let limits = [free.div_ceil(2), free, free * 3];
        for (level, limit) in sender.levels().into_iter().zip(limits) {
            if self.held.get(&level).copied().unwrap_or(0) >= limit {
                return Err(sender.host_at(level));
            }
        }
        Ok(())
    }

    /// Takes a place for `sender`, if [`Self::check`] allows it.
    pub fn acquire(&mut self, sender: Sender) -> Result<(), Host> {
        self.check(sender)?;
        self.used += 1;
        for level in sender.levels() {
            *self.held.entry(level).or_default() += 1;
        }
        Ok(())
    }

    /// Returns a place that `sender` has acquired.
    pub fn release(&mut self, sender: Sender) {
        self.used = self.used.saturating_sub(1);
        for level in sender.levels() {
            if let Entry::Occupied(mut held) = self.held.entry(level) {
                *held.get_mut() -= 1;
                if *held.get() == 0 {
                    held.remove();
                }
            }
        }
    }
}

/// Limits the packet rate of senders. A MAC address gets 1.5 times the limit of an IP address, and an interface twice
/// that limit. A packet that exceeds one level takes no token from the next.
#[derive(Clone, Debug, Default)]
pub struct SenderLimiter(HashMap<Giid, [HostLimiter<Level>; 3]>);

impl SenderLimiter {
    /// Counts one packet against the limit of an IP address, given as packets per second and burst size. The error
    /// names the host that exceeds it.
    pub fn take(
        &mut self,
        sender: Sender,
        (per_second, burst): (u32, u32),
        now: Instant,
    ) -> Result<(), Host> {
        let limiters = self.0.entry(sender.interface).or_default();
        let rates @ [_, mac_rate, _] = [2, 3, 4].map(|halves| {
            let scaled = |value: u32| value.saturating_mul(halves) / 2;
            Rate::per_second(scaled(per_second), scaled(burst))
        });
        // Checked first, so that a host that cycles through addresses cannot fill the table of their buckets.
        let [_, by_mac, _] = &*limiters;
        if by_mac.is_exhausted(Level::Mac(sender.interface, sender.mac), mac_rate, now) {
            return Err(Host::Mac(sender.mac));
        }
        for ((limiter, level), rate) in limiters.iter_mut().zip(sender.levels()).zip(rates) {
            if !limiter.take(level, rate, now) {
                return Err(sender.host_at(level));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sender(interface: u16, mac: u8, ip: u8) -> Sender {
        Sender {
            interface: Giid(interface),
            mac: MacAddr([2, 0, 0, 0, 0, mac]),
            ip: [192, 0, 2, ip].into(),
        }
    }

    /// Floods from one address, then from many addresses, then from many MAC addresses. Returns how many requests of
    /// each flood `admit` accepted, and checks that the next wider set of senders is still served.
    fn flood(mut admit: impl FnMut(Sender) -> Result<(), Host>) -> [usize; 3] {
        let greedy = sender(1, 1, 1);
        let one = (0..200).filter(|_| admit(greedy).is_ok()).count();
        assert_eq!(admit(greedy), Err(Host::Ip(greedy.ip)));
        let addresses = (2..200).filter(|ip| admit(sender(1, 1, *ip)).is_ok());
        let addresses = addresses.count();
        assert_eq!(admit(sender(1, 1, 201)), Err(Host::Mac(greedy.mac)));
        let macs = (2..200).filter(|mac| admit(sender(1, *mac, 1)).is_ok());
        let macs = macs.count();
        assert_eq!(admit(sender(2, 1, 1)), Ok(()));
        [one, addresses, macs]
    }

    #[test]
    fn each_level_of_a_queue_leaves_places_for_the_next() {
        let mut shares = FairShares::new(120);
        assert_eq!(flood(|it| shares.acquire(it)), [40, 20, 30]);
    }

    #[test]
    fn each_level_of_a_rate_leaves_tokens_for_the_next() {
        let mut limiter = SenderLimiter::default();
        let admitted = flood(|it| limiter.take(it, (10, 40), Instant::START));
        assert_eq!(admitted, [40, 20, 20]);
    }

    #[test]
    fn a_host_that_cycles_through_addresses_does_not_affect_a_new_host() {
        let (mut limiter, greedy, now) =
            (SenderLimiter::default(), sender(1, 1, 1), Instant::START);
        for number in 0..10_000_u16 {
            let ip = [0x2001, 0xdb8, 0, 0, 0, 0, 0, number].into();
            let _limited = limiter.take(Sender { ip, ..greedy }, (10, 40), now);
        }
        assert_eq!(limiter.take(sender(1, 2, 2), (10, 40), now), Ok(()));
    }

    proptest! {
        #[test]
        fn places_never_exceed_the_capacity_and_are_all_returned(
            senders in prop::collection::vec((0_u16..8, 0_u8..3, 0_u8..3), 0..200),
        ) {
            let mut shares = FairShares::new(16);
            let mut held: Vec<_> = senders.iter().map(|it| sender(it.0, it.1, it.2)).collect();
            held.retain(|it| shares.acquire(*it).is_ok());
            prop_assert!(held.len() <= 16 && held.len() == shares.used());
            for sender in held {
                shares.release(sender);
            }
            prop_assert!(shares.used() == 0 && shares.held.is_empty());
        }
    }
}
