//! Counts wrong passwords by user and source, so that one host cannot lock a user out everywhere.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

use config::valid::{Access, Secret, User};
use types::{Instant, Name};

/// The maximum number of (user, source) pairs whose wrong passwords are counted. A new pair then replaces the one that
/// failed longest ago.
const MAX_TRACKED_USER_SOURCE_PAIRS: usize = 4_096;

/// The origin of a login attempt, by which wrong passwords are counted.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum LoginSource {
    /// The local Unix account with this user ID, connected to the API socket.
    Account(u32),
    /// An HTTPS client with this IP address.
    Address(IpAddr),
}

impl LoginSource {
    /// The source under which failures are counted. IPv6 addresses are reduced to their /64 prefix, because a host can
    /// use any address in it.
    fn truncate_ipv6_to_slash_64(self) -> Self {
        match self {
            Self::Account(_) => self,
            Self::Address(address) => Self::Address(match address.to_canonical() {
                IpAddr::V4(ip) => ip.into(),
                IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
            }),
        }
    }
}

impl fmt::Display for LoginSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Account(uid) => write!(f, "uid {uid}"),
            Self::Address(address) => write!(f, "{address}"),
        }
    }
}

/// Consecutive wrong passwords of one user from one source.
#[derive(Debug)]
struct LoginFailures {
    count: u16,
    last_at: Instant,
    /// The user's password hash at the time of the failures, which no longer count once the password changes.
    password_hash: Option<Secret>,
}

/// The user whose secret is guessed.
#[derive(Clone)]
pub(crate) struct Guessed {
    name: Name,
    password_hash: Option<Secret>,
}

impl Guessed {
    pub(crate) fn in_directory(name: &str) -> Self {
        Self {
            name: name.to_lowercase().into(),
            password_hash: None,
        }
    }

    fn key(&self, source: LoginSource) -> (Name, LoginSource) {
        (self.name.clone(), source.truncate_ipv6_to_slash_64())
    }
}

impl From<&User> for Guessed {
    fn from(user: &User) -> Self {
        Self {
            name: user.name.clone(),
            password_hash: user.password_hash.clone(),
        }
    }
}

/// The recent wrong passwords on this node, by user and source.
#[derive(Debug, Default)]
pub(crate) struct Lockouts(BTreeMap<(Name, LoginSource), LoginFailures>);

impl Lockouts {
    /// How much longer `user` is locked out at `source`, if at all.
    pub(crate) fn remaining_lockout(
        &self,
        access: &Access,
        user: impl Into<Guessed>,
        source: LoginSource,
        now: Instant,
    ) -> Option<Duration> {
        let (count, left) = self.failure_count_and_expiry(access, &user.into(), source, now)?;
        (count >= access.password_policy.max_failed_logins).then_some(left)
    }

    pub(crate) fn record_failure(
        &mut self,
        access: &Access,
        user: impl Into<Guessed>,
        source: LoginSource,
        now: Instant,
    ) {
        let user = user.into();
        let earlier = self.failure_count_and_expiry(access, &user, source, now);
        let key = user.key(source);
        if self.0.len() >= MAX_TRACKED_USER_SOURCE_PAIRS
            && !self.0.contains_key(&key)
            && let Some((oldest, _)) = self.0.iter().min_by_key(|(_, it)| it.last_at)
        {
            let oldest = oldest.clone();
            self.0.remove(&oldest);
        }
        let failures = LoginFailures {
            count: earlier.map_or(1, |(count, _)| count.saturating_add(1)),
            last_at: now,
            password_hash: user.password_hash,
        };
        self.0.insert(key, failures);
    }

    pub(crate) fn clear_failures(&mut self, user: impl Into<Guessed>, source: LoginSource) {
        self.0.remove(&user.into().key(source));
    }

    pub(crate) fn excuse_one_failure(&mut self, user: impl Into<Guessed>, source: LoginSource) {
        self.0
            .entry(user.into().key(source))
            .and_modify(|it| it.count = it.count.saturating_sub(1));
    }

    /// The number of unexpired password failures of `user` from `source`, and the time until they expire.
    fn failure_count_and_expiry(
        &self,
        access: &Access,
        user: &Guessed,
        source: LoginSource,
        now: Instant,
    ) -> Option<(u16, Duration)> {
        let failures = self.0.get(&user.key(source))?;
        let age = now.saturating_since(failures.last_at);
        let left = access.password_policy.lockout_duration.saturating_sub(age);
        (!left.is_zero() && failures.password_hash == user.password_hash)
            .then_some((failures.count, left))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authenticator::tests::sample_access;

    fn ip_source(text: &str) -> LoginSource {
        LoginSource::Address(text.parse().unwrap())
    }

    #[test]
    fn a_lockout_holds_for_one_source_until_the_password_changes() {
        let (team, now) = (sample_access(), Instant::START);
        let ann = &team.users[0];
        let mut renewed = ann.clone();
        renewed.password_hash = Some(Secret("another hash".to_owned()));
        for (guesser, same, other) in [
            (
                ip_source("192.0.2.10"),
                ip_source("::ffff:192.0.2.10"),
                ip_source("192.0.2.11"),
            ),
            (
                ip_source("2001:db8:1::1"),
                ip_source("2001:db8:1::2"),
                ip_source("2001:db8:2::1"),
            ),
            (
                LoginSource::Account(7),
                LoginSource::Account(7),
                LoginSource::Account(8),
            ),
        ] {
            let mut lockouts = Lockouts::default();
            lockouts.record_failure(&team, ann, guesser, now);
            lockouts.record_failure(&team, ann, guesser, now);
            lockouts.clear_failures(ann, other);
            assert!(lockouts.remaining_lockout(&team, ann, same, now).is_some());
            assert_eq!(lockouts.remaining_lockout(&team, ann, other, now), None);
            assert_eq!(
                lockouts.remaining_lockout(&team, &renewed, guesser, now),
                None
            );
            lockouts.record_failure(&team, &renewed, guesser, now);
            assert_eq!(
                lockouts.remaining_lockout(&team, &renewed, guesser, now),
                None
            );
        }
    }

    #[test]
    fn full_lockout_table_evicts_the_oldest_entry() {
        let (team, mut lockouts) = (sample_access(), Lockouts::default());
        let ann = &team.users[0];
        let time = |uid: u32| Instant::START + Duration::from_millis(uid.into());
        for uid in (0..4_200).flat_map(|uid| [uid, uid]) {
            lockouts.record_failure(&team, ann, LoginSource::Account(uid), time(uid));
        }
        assert_eq!(lockouts.0.len(), MAX_TRACKED_USER_SOURCE_PAIRS);
        let is_locked = |uid| {
            let left =
                lockouts.remaining_lockout(&team, ann, LoginSource::Account(uid), time(4_200));
            left.is_some()
        };
        assert_eq!([0, 200, 4_199].map(is_locked), [false, true, true]);
    }
}
