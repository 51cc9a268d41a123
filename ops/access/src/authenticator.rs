//! Authenticates callers and locks a user out after repeated wrong passwords.

use config::valid::{Access, ApiKey, User};
use types::access::{Caller, Capability};
use types::{Instant, Name};

use crate::lockout::{Lockouts, LoginSource};
use crate::secret::{hash_key, verify_password};

/// Why authentication failed.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum AuthError {
    /// The Unix account belongs to no user, and no credentials were given.
    #[error(
        "this account is not a router user: set TANDEM_USER and TANDEM_PASSWORD, or TANDEM_API_KEY"
    )]
    UnknownAccount,
    /// The user name or the password is wrong; the error does not reveal which.
    #[error("wrong user name or password")]
    WrongPassword,
    /// The user is locked out, even if the password is right.
    #[error("user {user} is locked out for another {seconds} s, after too many wrong passwords")]
    LockedOut {
        /// The user's name.
        user: Name,
        /// The remaining lockout time, in seconds.
        seconds: u64,
    },
    /// The API key is unknown, or has been deleted.
    #[error("unknown API key")]
    UnknownKey,
}

/// Authenticates a local caller by its API `key` if given, otherwise by its Unix account `uid`. `own_uid` is the
/// account that runs the node.
pub fn authenticate_local(
    access: &Access,
    [uid, own_uid]: [u32; 2],
    key: Option<&str>,
) -> Result<Caller, AuthError> {
    let Some(hash) = key.map(hash_key) else {
        if uid == 0 || uid == own_uid || access.users.is_empty() {
            return Ok(Caller::administrator(format!("uid {uid}")));
        }
        let user = access.users.iter().find(|user| user.uid == Some(uid));
        let user = user.ok_or(AuthError::UnknownAccount)?;
        return Ok(caller_for_user(user, &format!("uid {uid}")));
    };
    let key = access.api_keys.iter().find(|known| known.hash.0 == hash);
    let key = key.ok_or(AuthError::UnknownKey)?;
    caller_for_key(access, key, &format!("key {}, uid {uid}", key.name))
        .ok_or(AuthError::UnknownKey)
}

/// The caller for an API key, with the permissions that both its scopes and its user's roles allow.
pub(crate) fn caller_for_key(access: &Access, key: &ApiKey, auth_method: &str) -> Option<Caller> {
    let user = access.users.iter().find(|user| user.name == key.user)?;
    let mut caller = caller_for_user(user, auth_method);
    let scopes = key.scopes.iter().copied();
    caller.capabilities = scopes.filter(|it| caller.has_capability(*it)).collect();
    Some(caller)
}

/// Checks user passwords on one node, and tracks lockouts after wrong ones.
#[derive(Debug, Default)]
pub struct Authenticator {
    lockouts: Lockouts,
}

impl Authenticator {
    /// Authenticates a user by a name and password received from `source`. Hashing takes some tens of milliseconds.
    pub fn check_password(
        &mut self,
        access: &Access,
        source: LoginSource,
        (name, password): (&str, &str),
        now: Instant,
    ) -> Result<Caller, AuthError> {
        let user = find_user(access, name).ok_or(AuthError::WrongPassword)?;
        if let Some(left) = self.lockouts.remaining_lockout(access, user, source, now) {
            return Err(AuthError::LockedOut {
                user: user.name.clone(),
                seconds: left.as_secs(),
            });
        }
        let hash = user.password_hash.as_ref();
        if !hash.is_some_and(|hash| verify_password(password, &hash.0)) {
            self.lockouts.record_failure(access, user, source, now);
            return Err(AuthError::WrongPassword);
        }
        self.lockouts.clear_failures(user, source);
        Ok(caller_for_user(user, &source.to_string()))
    }

    /// Whether the user called `name` is locked out at `source`.
    pub fn is_locked_out(
        &self,
        access: &Access,
        name: &str,
        source: LoginSource,
        now: Instant,
    ) -> bool {
        find_user(access, name)
            .and_then(|user| self.lockouts.remaining_lockout(access, user, source, now))
            .is_some()
    }
}

pub(crate) fn find_user<'a>(access: &'a Access, name: &str) -> Option<&'a User> {
    access.users.iter().find(|user| user.name.as_str() == name)
}

pub(crate) fn caller_for_user(user: &User, auth_method: &str) -> Caller {
    let can_write = |it: &[Capability]| it.contains(&Capability::ConfigWrite);
    let writers = || user.roles.iter().filter(|it| can_write(&it.capabilities));
    let is_confined = writers().all(|role| !role.writable_config_paths.is_empty());
    let resources = writers().flat_map(|role| role.writable_config_paths.iter().cloned());
    let capabilities = user.roles.iter().flat_map(|role| &role.capabilities);
    Caller {
        name: format!("{} ({auth_method})", user.name),
        via: None,
        capabilities: capabilities.copied().collect(),
        resources: is_confined.then(|| resources.collect()),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use core::time::Duration;

    use super::*;
    use crate::{hash_password, new_key};

    const NODE_UID: u32 = 500;

    pub(crate) fn access_from_lines(lines: &[&str]) -> Access {
        let lines = lines
            .iter()
            .map(|line| ["config authority ", line, "\n"].concat());
        let text = include_str!("../../../proto/config/examples/site.conf").to_owned()
            + &lines.collect::<String>();
        config::check(&text)
            .unwrap()
            .authority()
            .user_access
            .clone()
    }

    pub(crate) fn sample_access() -> Access {
        access_from_lines(&[
            "password-policy deny 2",
            "password-policy unlock-time 60",
            "access-management role tenants capability config-write",
            "access-management role tenants resource /authority/tenant",
            "access-management user ann uid 1000",
            "access-management user ann role tenants",
            &format!(
                "access-management user ann password-hash {}",
                hash_password("right", &[7; 16]).unwrap()
            ),
            "access-management api-key ci user ann",
            "access-management api-key ci scope config-read",
            "access-management api-key ci scope provisioning",
            &format!(
                "access-management api-key ci key-hash {}",
                new_key(&[1; 32]).1
            ),
        ])
    }

    #[test]
    fn configuring_a_user_denies_unknown_accounts_but_not_root() {
        let admit = |access: &Access, uid| authenticate_local(access, [uid, NODE_UID], None);
        assert!(
            admit(&access_from_lines(&[]), 7)
                .unwrap()
                .is_administrator()
        );
        let team = sample_access();
        assert_eq!(admit(&team, 7), Err(AuthError::UnknownAccount));
        assert!(
            [0, NODE_UID]
                .iter()
                .all(|uid| admit(&team, *uid).unwrap().is_administrator())
        );
        let ann = admit(&team, 1_000).unwrap();
        assert_eq!(
            (ann.name.as_str(), &ann.resources),
            (
                "ann (uid 1000)",
                &Some(vec!["/authority/tenant".to_owned()])
            )
        );
        assert!(
            ann.has_capability(Capability::ConfigRead)
                && !ann.has_capability(Capability::Provisioning)
        );
    }

    #[test]
    fn api_key_is_limited_by_its_scopes_and_user_even_for_root() {
        let team = sample_access();
        let admit = |byte| authenticate_local(&team, [0, NODE_UID], Some(&new_key(&[byte; 32]).0));
        assert_eq!(admit(1).unwrap().capabilities, [Capability::ConfigRead]);
        assert_eq!(admit(2), Err(AuthError::UnknownKey));
    }

    #[test]
    fn consecutive_wrong_passwords_cause_a_temporary_lockout() {
        let (team, mut authenticator) = (sample_access(), Authenticator::default());
        let mut admit = |second, password: &str| {
            authenticator
                .check_password(
                    &team,
                    LoginSource::Account(7),
                    ("ann", password),
                    Instant::START + Duration::from_secs(second),
                )
                .err()
        };
        assert_eq!(
            [admit(0, "wrong"), admit(1, "right")],
            [Some(AuthError::WrongPassword), None]
        );
        assert_eq!(
            [admit(2, "wrong"), admit(3, "wrong")],
            [
                Some(AuthError::WrongPassword),
                Some(AuthError::WrongPassword)
            ]
        );
        assert_eq!(
            admit(62, "right"),
            Some(AuthError::LockedOut {
                user: "ann".into(),
                seconds: 1
            })
        );
        assert_eq!(admit(63, "right"), None);
    }
}
