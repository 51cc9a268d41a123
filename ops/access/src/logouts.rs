//! The logins that were ended before their expiry, and the one-time passwords that have been used.
//!
//! The date never removes a record, because a clock that is ahead for a while would make its login valid again.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::bearer::{LOGIN_TTL_S, is_current};

/// The number of records above which they are dropped or combined.
const MAX_RECORDS: usize = 1_024;

#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
struct Logout {
    user: String,
    /// The expiry of the login.
    until_unix_s: u64,
    /// The nonce of the login. `None` stands for all of the user's logins that expire up to [`LOGIN_TTL_S`] earlier.
    nonce: Option<String>,
}

impl Logout {
    fn ends_all_that_expire_at(&self, user: &str, until_unix_s: u64) -> bool {
        let earlier_by = self.until_unix_s.checked_sub(until_unix_s);
        self.nonce.is_none() && self.user == user && earlier_by.is_some_and(|it| it <= LOGIN_TTL_S)
    }
}

/// The ended logins of a pair. The nodes merge their copies in any order.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct Logouts(BTreeSet<Logout>);

impl Logouts {
    pub(crate) fn of_one_login(user: &str, until_unix_s: u64, nonce: &str) -> Self {
        Self(BTreeSet::from([Logout {
            user: user.to_owned(),
            until_unix_s,
            nonce: Some(nonce.to_owned()),
        }]))
    }

    /// The record that a login has used the one-time password of `user` for the time `step`. `nonce` must be random.
    pub fn of_used_code(user: &str, step: u64, nonce: u64) -> Self {
        Self::of_one_login(
            &format!("totp:{user}"),
            (step + 2) * crate::totp::STEP_S,
            &format!("{nonce:x}"),
        )
    }

    /// Whether another login has used the code in `own`.
    pub fn has_other_use_of(&self, own: &Self) -> bool {
        let is_same_code = |one: &Logout, other: &Logout| {
            one.user == other.user && one.until_unix_s == other.until_unix_s
                || one.ends_all_that_expire_at(&other.user, other.until_unix_s)
        };
        self.0
            .difference(&own.0)
            .any(|known| own.0.iter().any(|it| is_same_code(known, it)))
    }

    /// Whether no login was ended.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether every login that `other` ends is ended here too.
    pub fn includes(&self, other: &Self) -> bool {
        let mut missing = other.0.difference(&self.0);
        missing.all(|it| self.combined_record(&it.user, it.until_unix_s).is_some())
    }

    /// The first expiry from `until_unix_s` at which a new login of `user` does not count as ended.
    pub(crate) fn first_unused_expiry(&self, user: &str, mut until_unix_s: u64) -> u64 {
        while let Some(record) = self.combined_record(user, until_unix_s)
            && record.until_unix_s < u64::MAX
        {
            until_unix_s = record.until_unix_s + 1;
        }
        until_unix_s
    }

    fn combined_record(&self, user: &str, until_unix_s: u64) -> Option<&Logout> {
        let mut records = self.0.iter();
        records.find(|it| it.ends_all_that_expire_at(user, until_unix_s))
    }

    /// Adds the records of `other`, and returns whether anything has changed.
    ///
    /// Above the limit, the records that are furthest from `unix_s` are dropped, unless their logins would be valid.
    /// Then the older logins of the user with the most records end together.
    pub fn merge(&mut self, other: &Self, unix_s: u64) -> bool {
        if self.includes(other) {
            return false;
        }
        let before = self.0.clone();
        self.0.extend(other.0.iter().cloned());
        let is_invalid = |it: &&Logout| !is_current(it.until_unix_s, unix_s);
        let mut invalid: Vec<_> = self.0.iter().filter(is_invalid).cloned().collect();
        invalid.sort_by_key(|it| it.until_unix_s.abs_diff(unix_s));
        while self.0.len() > MAX_RECORDS
            && let Some(furthest) = invalid.pop()
        {
            self.0.remove(&furthest);
        }
        while self.0.len() > MAX_RECORDS && self.combine_older_half() {}
        self.0 != before
    }

    /// Replaces the older half of the busiest user's records with one, and returns whether that has saved any.
    fn combine_older_half(&mut self) -> bool {
        let mut expiries = BTreeMap::<&str, Vec<u64>>::new();
        for record in &self.0 {
            let of_user = expiries.entry(&record.user).or_default();
            of_user.push(record.until_unix_s);
        }
        let busiest = expiries.into_iter().max_by_key(|(_, all)| all.len());
        let Some(combined) = busiest.and_then(|(user, all)| {
            Some(Logout {
                user: user.to_owned(),
                until_unix_s: *all.get(all.len() / 2)?,
                nonce: None,
            })
        }) else {
            return false;
        };
        let before = self.0.len();
        self.0
            .retain(|it| !combined.ends_all_that_expire_at(&it.user, it.until_unix_s));
        self.0.insert(combined);
        self.0.len() < before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000;

    fn login(user: &str, at_unix_s: u64) -> Logouts {
        Logouts::of_one_login(user, at_unix_s + LOGIN_TTL_S, "00")
    }

    #[test]
    fn a_flood_of_logouts_revives_no_login_and_ends_none_of_another_user() {
        let (mut logouts, flood) = (login("ann", NOW), NOW..NOW + 2_500);
        for at in flood.clone() {
            assert!(logouts.merge(&login("script", at), at));
            assert!(logouts.0.len() <= MAX_RECORDS);
        }
        assert!(
            flood
                .clone()
                .all(|at| logouts.includes(&login("script", at)))
        );
        assert!(logouts.includes(&login("ann", NOW)));
        assert!(!logouts.includes(&login("ann", NOW + 1)));
        assert!(!logouts.includes(&login("script", flood.end)));
        // The clock is set back into the combined records.
        let until = logouts.first_unused_expiry("script", NOW + LOGIN_TTL_S);
        assert!(!logouts.includes(&Logouts::of_one_login("script", until, "01")));
    }

    #[test]
    fn a_wrong_date_neither_forgets_a_logout_nor_displaces_later_ones() {
        let (mut logouts, ahead) = (login("ann", NOW), NOW + 365 * 86_400);
        logouts.merge(&login("ann", ahead), ahead);
        assert!(logouts.includes(&login("ann", NOW)));
        for at in ahead..ahead + 1_024 {
            logouts.merge(&login("bob", at), at);
        }
        for at in NOW + 1..NOW + 600 {
            logouts.merge(&login("bob", at), at);
            assert!(logouts.includes(&login("bob", at)) && logouts.0.len() <= MAX_RECORDS);
        }
        assert!(!logouts.includes(&login("bob", NOW + 600)));
    }

    #[test]
    fn two_copies_agree_after_one_exchange() {
        let (mut a, mut b) = (login("ann", NOW), login("bob", NOW));
        assert!(b.merge(&a, NOW) && a.merge(&b, NOW));
        assert!(!b.merge(&a, NOW));
        assert_eq!(a, b);
    }
}
