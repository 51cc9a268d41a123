//! Authenticates callers and locks a user out after repeated wrong passwords.

use config::valid::{Access, ApiKey, Role, User};
use types::access::{Caller, Capability};
use types::{Instant, Name};

use crate::lockout::{Guessed, Lockouts, LoginSource};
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
    /// The code of the user's authenticator app is wrong.
    #[error("wrong code")]
    WrongCode,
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
    /// Separate, so that guesses of arbitrary names displace no lockout of a local user.
    directory_lockouts: Lockouts,
    code_lockouts: Lockouts,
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

    /// Checks the `code` of a user who has given the right password, and returns its time step. Wrong codes count together
    /// from all sources, because a code is short.
    pub fn check_code(
        &mut self,
        access: &Access,
        user: &User,
        code: &str,
        (now, unix_s): (Instant, u64),
    ) -> Result<u64, AuthError> {
        const ANYWHERE: LoginSource = LoginSource::Account(0);
        if let Some(left) = self
            .code_lockouts
            .remaining_lockout(access, user, ANYWHERE, now)
        {
            return Err(AuthError::LockedOut {
                user: user.name.clone(),
                seconds: left.as_secs(),
            });
        }
        let step = user
            .totp_secret
            .as_ref()
            .and_then(|it| crate::totp::step_of_code(&it.0, code, unix_s));
        match step {
            Some(_) => self.code_lockouts.clear_failures(user, ANYWHERE),
            None => self
                .code_lockouts
                .record_failure(access, user, ANYWHERE, now),
        }
        step.ok_or(AuthError::WrongCode)
    }

    /// Returns whether `source` may try the password of the directory's user `name`. The attempt counts as a failure at once,
    /// because several can be in progress.
    pub fn begin_directory_attempt(
        &mut self,
        access: &Access,
        name: &str,
        source: LoginSource,
        now: Instant,
    ) -> bool {
        let guessed = Guessed::in_directory(name);
        let is_open = self
            .directory_lockouts
            .remaining_lockout(access, guessed.clone(), source, now)
            .is_none();
        if is_open {
            self.directory_lockouts
                .record_failure(access, guessed, source, now);
        }
        is_open
    }

    /// Takes back the failure of an attempt. One that `has_succeeded` also ends the earlier ones.
    pub fn excuse_directory_attempt(
        &mut self,
        name: &str,
        source: LoginSource,
        has_succeeded: bool,
    ) {
        if has_succeeded {
            self.directory_lockouts
                .clear_failures(Guessed::in_directory(name), source);
        } else {
            self.directory_lockouts
                .excuse_one_failure(Guessed::in_directory(name), source);
        }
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
    caller_with_roles(format!("{} ({auth_method})", user.name), user.roles.iter())
}

pub(crate) fn caller_with_roles<'a>(name: String, roles: impl Iterator<Item = &'a Role>) -> Caller {
    let roles: Vec<_> = roles.collect();
    let writers = || {
        roles
            .iter()
            .filter(|it| it.capabilities.contains(&Capability::ConfigWrite))
    };
    let is_confined = writers().all(|role| !role.writable_config_paths.is_empty());
    let resources = writers().flat_map(|role| role.writable_config_paths.iter().cloned());
    Caller {
        name,
        via: None,
        capabilities: roles
            .iter()
            .flat_map(|role| &role.capabilities)
            .copied()
            .collect(),
        resources: is_confined.then(|| resources.collect()),
    }
}

/// How a caller has authenticated.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum AuthMethod {
    /// With the token of a local user's login.
    Login,
    /// With the token of a directory user's login.
    Directory,
    /// With an API key.
    Key,
    /// On the Unix socket, by account or password.
    Socket,
}

/// The user and the method in the name that this crate has given `caller`.
pub fn account_of(caller: &Caller) -> (&str, AuthMethod) {
    let (user, rest) = caller.name.split_once(" (").unwrap_or((&caller.name, ""));
    let methods = [
        ("login)", AuthMethod::Login),
        ("directory)", AuthMethod::Directory),
        ("key ", AuthMethod::Key),
    ];
    (
        user,
        methods
            .into_iter()
            .find(|it| rest.starts_with(it.0))
            .map_or(AuthMethod::Socket, |it| it.1),
    )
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
    fn wrong_codes_lock_the_user_out_even_for_the_right_one() {
        let secret = crate::totp::new_secret(b"12345678901234567890");
        let team = access_from_lines(&[
            "password-policy deny 2",
            &format!("access-management user ann totp-secret {secret}"),
        ]);
        let mut authenticator = Authenticator::default();
        let outcomes = ["000000", "287082", "000000", "000000", "287082"].map(|code| {
            authenticator.check_code(&team, &team.users[0], code, (Instant::START, 59))
        });
        assert_eq!(
            outcomes[..4],
            [
                Err(AuthError::WrongCode),
                Ok(1),
                Err(AuthError::WrongCode),
                Err(AuthError::WrongCode)
            ]
        );
        assert!(matches!(outcomes[4], Err(AuthError::LockedOut { .. })));
    }

    #[test]
    fn outage_of_the_directory_neither_locks_out_nor_clears_failures() {
        let (team, mut authenticator, source) = (
            sample_access(),
            Authenticator::default(),
            LoginSource::Account(7),
        );
        assert!(authenticator.begin_directory_attempt(&team, "bob", source, Instant::START));
        for _ in 0..3 {
            assert!(authenticator.begin_directory_attempt(&team, "bob", source, Instant::START));
            authenticator.excuse_directory_attempt("bob", source, false);
        }
        let is_open = ["Bob", "BOB"]
            .map(|it| authenticator.begin_directory_attempt(&team, it, source, Instant::START));
        assert_eq!(is_open, [true, false]);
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
