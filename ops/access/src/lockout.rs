//! Counts wrong passwords by user and source, so that one host cannot lock a user out everywhere.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

use config::valid::{Access, Secret, User};
use types::{Instant, Name};

/// The most pairs of user and source that are counted. A new pair then replaces the one that failed longest ago.
const MAX_ENTRIES: usize = 4_096;

/// Where a password comes from.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Source {
    /// The local account with this user ID, at the API socket.
    Account(u32),
    /// An HTTPS client.
    Address(IpAddr),
}

impl Source {
    /// An IPv6 host can use any address of its /64 network, so these count as one source.
    fn counted_as(self) -> Self {
        match self {
            Self::Account(_) => self,
            Self::Address(address) => Self::Address(match address.to_canonical() {
                IpAddr::V4(ip) => ip.into(),
                IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
            }),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Account(uid) => write!(f, "uid {uid}"),
            Self::Address(address) => write!(f, "{address}"),
        }
    }
}

/// Consecutive wrong passwords of one user from one source.
#[derive(Debug)]
struct Failures {
    count: u16,
    last: Instant,
    /// The password that they were checked against. They do not count against a new one.
    hash: Option<Secret>,
}

/// The recent failures on one node.
#[derive(Debug, Default)]
pub(crate) struct Lockouts(BTreeMap<(Name, Source), Failures>);

impl Lockouts {
    /// How much longer `user` is locked out at `source`, if at all.
    pub(crate) fn remaining(
        &self,
        access: &Access,
        user: &User,
        source: Source,
        now: Instant,
    ) -> Option<Duration> {
        let (count, left) = self.current(access, user, source, now)?;
        (count >= access.password_policy.max_failures).then_some(left)
    }

    /// Counts a wrong password.
    pub(crate) fn fail(&mut self, access: &Access, user: &User, source: Source, now: Instant) {
        let earlier = self.current(access, user, source, now);
        let key = key(user, source);
        if self.0.len() >= MAX_ENTRIES
            && !self.0.contains_key(&key)
            && let Some((oldest, _)) = self.0.iter().min_by_key(|(_, it)| it.last)
        {
            let oldest = oldest.clone();
            self.0.remove(&oldest);
        }
        let failures = Failures {
            count: earlier.map_or(1, |(count, _)| count.saturating_add(1)),
            last: now,
            hash: user.password_hash.clone(),
        };
        self.0.insert(key, failures);
    }

    /// Resets the count after a correct password.
    pub(crate) fn succeed(&mut self, user: &User, source: Source) {
        self.0.remove(&key(user, source));
    }

    /// The failures that still count, and the time until they expire.
    fn current(
        &self,
        access: &Access,
        user: &User,
        source: Source,
        now: Instant,
    ) -> Option<(u16, Duration)> {
        let failures = self.0.get(&key(user, source))?;
        let age = now.saturating_since(failures.last);
        let left = access.password_policy.unlock_time.saturating_sub(age);
        (!left.is_zero() && failures.hash == user.password_hash).then_some((failures.count, left))
    }
}

fn key(user: &User, source: Source) -> (Name, Source) {
    (user.name.clone(), source.counted_as())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authenticator::tests::team;

    fn address(text: &str) -> Source {
        Source::Address(text.parse().unwrap())
    }

    #[test]
    fn a_lockout_holds_for_one_source_until_the_password_changes() {
        let (team, now) = (team(), Instant::START);
        let ann = &team.users[0];
        let mut renewed = ann.clone();
        renewed.password_hash = Some(Secret("another hash".to_owned()));
        for (guesser, same, other) in [
            (
                address("192.0.2.10"),
                address("::ffff:192.0.2.10"),
                address("192.0.2.11"),
            ),
            (
                address("2001:db8:1::1"),
                address("2001:db8:1::2"),
                address("2001:db8:2::1"),
            ),
            (Source::Account(7), Source::Account(7), Source::Account(8)),
        ] {
            let mut lockouts = Lockouts::default();
            lockouts.fail(&team, ann, guesser, now);
            lockouts.fail(&team, ann, guesser, now);
            lockouts.succeed(ann, other);
            assert!(lockouts.remaining(&team, ann, same, now).is_some());
            assert_eq!(lockouts.remaining(&team, ann, other, now), None);
            assert_eq!(lockouts.remaining(&team, &renewed, guesser, now), None);
            lockouts.fail(&team, &renewed, guesser, now);
            assert_eq!(lockouts.remaining(&team, &renewed, guesser, now), None);
        }
    }

    #[test]
    fn many_sources_take_bounded_memory_and_replace_the_oldest() {
        let (team, mut lockouts) = (team(), Lockouts::default());
        let ann = &team.users[0];
        let time = |uid: u32| Instant::START + Duration::from_millis(uid.into());
        for uid in (0..4_200).flat_map(|uid| [uid, uid]) {
            lockouts.fail(&team, ann, Source::Account(uid), time(uid));
        }
        assert_eq!(lockouts.0.len(), MAX_ENTRIES);
        let is_locked = |uid| {
            let left = lockouts.remaining(&team, ann, Source::Account(uid), time(4_200));
            left.is_some()
        };
        assert_eq!([0, 200, 4_199].map(is_locked), [false, true, true]);
    }
}
