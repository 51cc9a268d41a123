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
pub struct PacketSender {
    /// The ingress interface.
    pub interface: Giid,
    /// The source MAC address.
    pub mac: MacAddr,
    /// The source IP address.
    pub ip: IpAddr,
}

/// The senders that share one limit: one IP address, all senders with one MAC address, or all on one interface.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum LimitScope {
    Address(PacketSender),
    Mac(Giid, MacAddr),
    Interface(Giid),
}

impl PacketSender {
    const fn limit_scopes(self) -> [LimitScope; 3] {
        [
            LimitScope::Address(self),
            LimitScope::Mac(self.interface, self.mac),
            LimitScope::Interface(self.interface),
        ]
    }

    /// The IP or MAC address by which the sender is reported when it exceeds the limit of `level`.
    const fn host_to_report_as_limited(self, level: LimitScope) -> Host {
        match level {
            LimitScope::Address(_) if !self.ip.is_unspecified() => Host::Ip(self.ip),
            LimitScope::Address(_) | LimitScope::Mac(..) | LimitScope::Interface(_) => {
                Host::Mac(self.mac)
            }
        }
    }
}

/// Divides the slots of a bounded queue or table fairly among senders, by counting the slots that each one holds.
///
/// Each limit is proportional to the free space, so it shrinks as more senders compete, and space remains for a new
/// sender. Without competition, an IP address gets a third of the capacity, a MAC address half, and an interface three
/// quarters.
#[derive(Debug)]
pub struct SenderSlotQuotas {
    capacity: usize,
    used_slots: usize,
    held: HashMap<LimitScope, usize>,
}

impl SenderSlotQuotas {
    /// Creates the slot counters for an empty queue with `capacity` slots.
    pub fn new(capacity: usize) -> Self {
        Self {
            capacity,
            used_slots: 0,
            held: HashMap::default(),
        }
    }

    /// Changes the total number of slots. Senders keep the slots that they already hold.
    pub const fn set_capacity(&mut self, capacity: usize) {
        self.capacity = capacity;
    }

    /// The number of slots that all senders together hold.
    pub const fn used_slots(&self) -> usize {
        self.used_slots
    }

    /// Checks whether `sender` may take another slot. The error names the host that holds too many.
    pub fn check_quota(&self, sender: PacketSender) -> Result<(), Host> {
        let free = self.capacity.saturating_sub(self.used_slots);
        let limits = [free.div_ceil(2), free, free * 3];
        for (level, limit) in sender.limit_scopes().into_iter().zip(limits) {
            if self.held.get(&level).copied().unwrap_or(0) >= limit {
                return Err(sender.host_to_report_as_limited(level));
            }
        }
        Ok(())
    }

    /// Takes a slot for `sender`, if [`Self::check_quota`] allows it.
    pub fn acquire(&mut self, sender: PacketSender) -> Result<(), Host> {
        self.check_quota(sender)?;
        self.used_slots += 1;
        for level in sender.limit_scopes() {
            *self.held.entry(level).or_default() += 1;
        }
        Ok(())
    }

    /// Frees one slot that `sender` has acquired.
    pub fn release(&mut self, sender: PacketSender) {
        self.used_slots = self.used_slots.saturating_sub(1);
        for level in sender.limit_scopes() {
            if let Entry::Occupied(mut held) = self.held.entry(level) {
                *held.get_mut() -= 1;
                if *held.get() == 0 {
                    held.remove();
                }
            }
        }
    }
}

/// Limits the packet rate per IP address, per MAC address and per interface, in that order. A MAC address gets 1.5
/// times the limit of an IP address, and an interface twice the limit of an IP address. A packet that exceeds one
/// limit does not count against the later ones.
#[derive(Clone, Debug, Default)]
pub struct SenderLimiter(HashMap<Giid, [HostLimiter<LimitScope>; 3]>);

impl SenderLimiter {
    /// Counts one packet against the limit of an IP address, given as packets per second and burst size. The error
    /// names the host that exceeds it.
    pub fn take(
        &mut self,
        sender: PacketSender,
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
        if by_mac.is_exhausted(LimitScope::Mac(sender.interface, sender.mac), mac_rate, now) {
            return Err(Host::Mac(sender.mac));
        }
        for ((limiter, level), rate) in limiters.iter_mut().zip(sender.limit_scopes()).zip(rates) {
            if !limiter.take(level, rate, now) {
                return Err(sender.host_to_report_as_limited(level));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sender(interface: u16, mac: u8, ip: u8) -> PacketSender {
        PacketSender {
            interface: Giid(interface),
            mac: MacAddr([2, 0, 0, 0, 0, mac]),
            ip: [192, 0, 2, ip].into(),
        }
    }

    /// Floods from one address, then from many addresses, then from many MAC addresses. Returns how many requests of
    /// each flood `admit` accepted, and checks that the next wider set of senders is still served.
    fn admitted_counts_under_floods(
        mut admit: impl FnMut(PacketSender) -> Result<(), Host>,
    ) -> [usize; 3] {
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
    fn flooding_ip_mac_or_interface_leaves_queue_slots_for_other_senders() {
        let mut shares = SenderSlotQuotas::new(120);
        assert_eq!(
            admitted_counts_under_floods(|it| shares.acquire(it)),
            [40, 20, 30]
        );
    }

    #[test]
    fn flooding_ip_mac_or_interface_leaves_rate_tokens_for_other_senders() {
        let mut limiter = SenderLimiter::default();
        let admitted =
            admitted_counts_under_floods(|it| limiter.take(it, (10, 40), Instant::START));
        assert_eq!(admitted, [40, 20, 20]);
    }

    #[test]
    fn a_host_that_cycles_through_addresses_does_not_affect_a_new_host() {
        let (mut limiter, greedy, now) =
            (SenderLimiter::default(), sender(1, 1, 1), Instant::START);
        for number in 0..10_000_u16 {
            let ip = [0x2001, 0xdb8, 0, 0, 0, 0, 0, number].into();
            let _limited = limiter.take(PacketSender { ip, ..greedy }, (10, 40), now);
        }
        assert_eq!(limiter.take(sender(1, 2, 2), (10, 40), now), Ok(()));
    }

    proptest! {
        #[test]
        fn acquired_slots_never_exceed_the_capacity_and_are_all_released(
            senders in prop::collection::vec((0_u16..8, 0_u8..3, 0_u8..3), 0..200),
        ) {
            let mut shares = SenderSlotQuotas::new(16);
            let mut held: Vec<_> = senders.iter().map(|it| sender(it.0, it.1, it.2)).collect();
            held.retain(|it| shares.acquire(*it).is_ok());
            prop_assert!(held.len() <= 16 && held.len() == shares.used_slots());
            for sender in held {
                shares.release(sender);
            }
            prop_assert!(shares.used_slots() == 0 && shares.held.is_empty());
        }
    }
}
