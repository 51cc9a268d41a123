//! Bearer authentication for network clients: API keys and login tokens.
//!
//! A login token is not stored. Each is signed with a secret of the pair and the user's credentials, so it
//! is valid on both nodes, cannot be forged from a copy of the configuration, and is invalidated by a
//! new password or second factor. [`Logouts`] lists those that were ended early.

use std::sync::Arc;

use config::valid::{Access, ApiKey};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use ring::hmac;
use types::access::{AuthenticatedClient, Caller};

use crate::authenticator::{caller_for_key, caller_for_user, find_user};
use crate::directory::DirectoryUser;
use crate::logouts::Logouts;
use crate::secret::hash_key;

/// The lifetime of a login token, in seconds.
pub const LOGIN_TTL_S: u64 = 8 * 3_600;
/// The maximum remaining lifetime of a login token, in seconds. A token with more was issued before the clock was set
/// back, and is refused.
const MAX_LOGIN_TTL_S: u64 = 86_400;

/// Authenticates the bearer secrets (API keys and login tokens) of an HA pair, and issues login tokens.
pub struct BearerAuth<'a> {
    /// The configured users and API keys.
    pub access: &'a Access,
    /// The secret that signs login tokens. Both nodes share it, and it is not in the configuration.
    pub signing_secret: Vec<u8>,
    /// The logins that were ended before their expiry.
    pub logouts: Arc<Logouts>,
}

impl BearerAuth<'_> {
    /// Issues a login token for `user` that expires no earlier than `until_unix_s`. `nonce` must be random. `user` is a
    /// local name or a [`DirectoryUser::to_subject`]. `None` if it has no password, or no group that may log in.
    pub fn issue_login_token(
        &self,
        user: &str,
        until_unix_s: u64,
        nonce: &[u8; 8],
    ) -> Option<String> {
        let until_unix_s = self.logouts.first_unused_expiry(user, until_unix_s);
        let claim = format!("login.{user}.{until_unix_s}.{}", HEXLOWER.encode(nonce));
        self.sign_claim_into_login_token(&claim)
            .map(|(token, ..)| token)
    }

    /// Authenticates a bearer `secret`, which is an API key or a login token.
    pub fn authenticate(&self, secret: &str, unix_s: u64) -> Option<AuthenticatedClient> {
        let hash = hash_key(secret);
        let id = match secret.rsplit_once('.') {
            Some((claim, _)) => credential_id(claim, &hash),
            None => api_key_id(self.access.api_keys.iter().find(|key| key.hash.0 == hash)?),
        };
        self.client_by_credential_id(&id, unix_s)
    }

    /// Looks up the current permissions of a client that has authenticated earlier under `id`. The ID is not a secret
    /// and is not a credential by itself.
    pub fn client_by_credential_id(&self, id: &str, unix_s: u64) -> Option<AuthenticatedClient> {
        let mut keys = self.access.api_keys.iter();
        let (caller, expires_unix_s) = match keys.find(|key| api_key_id(key) == id) {
            Some(key) => {
                let method = format!("key {}", key.name);
                (caller_for_key(self.access, key, &method)?, None)
            }
            None => self.caller_for_login(id, unix_s)?,
        };
        Some(AuthenticatedClient {
            id: id.to_owned(),
            caller,
            expires_unix_s,
        })
    }

    fn caller_for_login(&self, id: &str, unix_s: u64) -> Option<(Caller, Option<u64>)> {
        let (claim, _) = id.split_once('/')?;
        let (token, caller, until) = self.sign_claim_into_login_token(claim)?;
        let is_valid = credential_id(claim, &hash_key(&token)) == id
            && is_current(until, unix_s)
            && !self.logouts.includes(&Logouts::of_credential_id(id)?);
        is_valid.then_some((caller, Some(until)))
    }

    /// Signs `claim` (the text `login.USER.EXPIRY.NONCE`), and returns the login token, its user and its expiry.
    fn sign_claim_into_login_token(&self, claim: &str) -> Option<(String, Caller, u64)> {
        let (name, until, _nonce) = parse_claim(claim)?;
        let (caller, credentials) = if let Some(user) = DirectoryUser::from_subject(name) {
            user.admit(self.access)
                .map(|(caller, identity)| (caller, identity.to_owned()))?
        } else {
            let user = find_user(self.access, name)?;
            let secrets = [user.password_hash.as_ref()?]
                .into_iter()
                .chain(&user.totp_secret);
            (
                caller_for_user(user, "login"),
                secrets.map(|it| it.0.as_str()).collect(),
            )
        };
        let key = hmac::Key::new(
            hmac::HMAC_SHA256,
            &[&self.signing_secret, credentials.as_bytes()].concat(),
        );
        let tag = BASE64URL_NOPAD.encode(hmac::sign(&key, claim.as_bytes()).as_ref());
        Some((format!("{claim}.{tag}"), caller, until))
    }
}

impl Logouts {
    /// The record that ends the login with the credential `id`; `None` if `id` belongs to an API key.
    pub fn of_credential_id(id: &str) -> Option<Self> {
        let (user, until_unix_s, nonce) = parse_claim(id.split_once('/')?.0)?;
        Some(Self::of_one_login(user, until_unix_s, nonce))
    }
}

/// Splits `login.USER.EXPIRY.NONCE` into its last three parts.
fn parse_claim(claim: &str) -> Option<(&str, u64, &str)> {
    let ["login", user, until, nonce] = claim.split('.').collect::<Vec<_>>()[..] else {
        return None;
    };
    Some((user, until.parse().ok()?, nonce))
}

/// Whether a login that expires at `until_unix_s` is valid at `unix_s`.
pub(crate) fn is_current(until_unix_s: u64, unix_s: u64) -> bool {
    (1..=MAX_LOGIN_TTL_S).contains(&until_unix_s.saturating_sub(unix_s))
}

fn api_key_id(key: &ApiKey) -> String {
    credential_id(&format!("key.{}", key.name), &key.hash.0)
}

/// Builds a credential's ID from a digest of its hash, so that comparing IDs leaks nothing through timing.
fn credential_id(name: &str, hash: &str) -> String {
    format!("{name}/{}", hash_key(hash))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authenticator::tests::{access_from_lines, sample_access};
    use crate::{hash_password, new_key};

    fn bearer_auth(access: &Access) -> BearerAuth<'_> {
        BearerAuth {
            access,
            signing_secret: b"pair".to_vec(),
            logouts: Arc::default(),
        }
    }

    #[test]
    fn login_token_cannot_be_forged_from_the_configuration_alone() {
        let forged = BearerAuth {
            access: &sample_access(),
            signing_secret: Vec::new(),
            logouts: Arc::default(),
        }
        .issue_login_token("ann", 100, &[3; 8])
        .unwrap();
        assert_eq!(bearer_auth(&sample_access()).authenticate(&forged, 0), None);
    }

    #[test]
    fn login_token_is_invalid_after_expiry_or_a_password_change() {
        let token = bearer_auth(&sample_access())
            .issue_login_token("ann", 100, &[3; 8])
            .unwrap();
        let found = bearer_auth(&sample_access())
            .authenticate(&token, 99)
            .unwrap();
        assert_eq!(found.caller.name, "ann (login)");
        assert_eq!(
            bearer_auth(&sample_access()).client_by_credential_id(&found.id, 99),
            Some(found.clone())
        );
        assert_eq!(
            bearer_auth(&sample_access()).authenticate(&token, 100),
            None
        );
        let other = format!(
            "access-management user ann password-hash {}",
            hash_password("other", &[7; 16]).unwrap()
        );
        assert_eq!(
            bearer_auth(&access_from_lines(&[&other])).client_by_credential_id(&found.id, 99),
            None
        );
    }

    #[test]
    fn directory_login_has_the_present_roles_of_its_groups() {
        let access = |issuer: &str, group: &str, capability: &str| {
            let lines = [
                format!("access-management openid issuer {issuer}"),
                "access-management openid client-id tandem".to_owned(),
                format!("access-management openid group {group} role staff"),
                format!("access-management role staff capability {capability}"),
            ];
            access_from_lines(&lines.each_ref().map(String::as_str))
        };
        let user = DirectoryUser::new(
            crate::DirectoryKind::OpenId,
            "ann (login) x.y",
            &["net".to_owned()],
        );
        let issuer = "https://id.example";
        let token = bearer_auth(&access(issuer, "net", "config-write"))
            .issue_login_token(&user.to_subject(), 100, &[3; 8])
            .unwrap();
        let caller = |access: Access| {
            bearer_auth(&access)
                .authenticate(&token, 0)
                .map(|it| it.caller)
        };
        let found = caller(access(issuer, "net", "config-read")).unwrap();
        assert_eq!(found.capabilities, [types::access::Capability::ConfigRead]);
        assert_eq!(
            crate::account_of(&found),
            (user.name.as_str(), crate::AuthMethod::Directory)
        );
        assert_eq!(caller(access(issuer, "other", "config-write")), None);
        assert_eq!(
            caller(access("https://other.example", "net", "config-write")),
            None
        );
    }

    #[test]
    fn logout_ends_one_login_and_no_other() {
        let access = sample_access();
        let mut auth = bearer_auth(&access);
        let [ended, other] =
            [3, 4].map(|nonce| auth.issue_login_token("ann", 100, &[nonce; 8]).unwrap());
        let id = auth.authenticate(&ended, 0).unwrap().id;
        auth.logouts = Arc::new(Logouts::of_credential_id(&id).unwrap());
        assert_eq!(auth.authenticate(&ended, 0), None);
        assert_eq!(auth.client_by_credential_id(&id, 0), None);
        assert!(auth.authenticate(&other, 0).is_some());
        let key = auth.authenticate(&new_key(&[1; 32]).0, 0).unwrap();
        assert_eq!(Logouts::of_credential_id(&key.id), None);
    }

    #[test]
    fn login_token_that_expires_too_far_in_the_future_is_refused() {
        let token = bearer_auth(&sample_access())
            .issue_login_token("ann", 365 * 86_400, &[3; 8])
            .unwrap();
        assert_eq!(bearer_auth(&sample_access()).authenticate(&token, 0), None);
    }

    #[test]
    fn altered_tokens_ids_and_hashes_are_rejected_as_bearer_secrets() {
        let (token, key) = (
            bearer_auth(&sample_access())
                .issue_login_token("ann", 100, &[3; 8])
                .unwrap(),
            new_key(&[1; 32]),
        );
        let ids = [&token, &key.0].map(|secret| {
            bearer_auth(&sample_access())
                .authenticate(secret, 0)
                .unwrap()
                .id
        });
        let forged = [
            token.replace(".100.", ".900."),
            format!("{token}x"),
            format!("{}.x", ids[0]),
            format!("{}.x", ids[1]),
            "key.ci.x".into(),
            key.1,
            String::new(),
        ];
        for secret in forged.iter().chain(&ids) {
            assert_eq!(
                bearer_auth(&sample_access()).authenticate(secret, 0),
                None,
                "{secret}"
            );
        }
    }
}
