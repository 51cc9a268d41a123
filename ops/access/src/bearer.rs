//! Bearer authentication for network clients: API keys and login tokens.
//!
//! Login tokens are stateless. Each is signed with a secret of the pair and the user's password hash, so it
//! is valid on both nodes, cannot be forged from a copy of the configuration, and is invalidated by a
//! password change.

use config::valid::{Access, ApiKey, User};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use ring::hmac;
use types::access::{AuthenticatedClient, Caller};

use crate::authenticator::{caller, caller_for_key, find_user};
use crate::secret::hash_key;

/// A login token with more time left was issued before the clock was set back, and is refused.
const MAX_LOGIN_S: u64 = 86_400;

/// The users and API keys that may access an HA pair.
pub struct Realm<'a> {
    /// The configured users and API keys.
    pub access: &'a Access,
    /// A secret that both nodes share and that is not in the configuration.
    pub secret: Vec<u8>,
}

impl Realm<'_> {
    /// Issues a login token for `user` that expires at `until_unix_s`. `nonce` must be random. `None` if the user has
    /// no password.
    pub fn login(&self, user: &str, until_unix_s: u64, nonce: &[u8; 8]) -> Option<String> {
        let claim = format!("login.{user}.{until_unix_s}.{}", HEXLOWER.encode(nonce));
        self.sign_claim(&claim).map(|(token, ..)| token)
    }

    /// Authenticates a bearer `secret`, which is an API key or a login token.
    pub fn bearer(&self, secret: &str, unix_s: u64) -> Option<AuthenticatedClient> {
        let hash = hash_key(secret);
        let id = match secret.rsplit_once('.') {
            Some((claim, _)) => id(claim, &hash),
            None => key_id(self.access.api_keys.iter().find(|key| key.hash.0 == hash)?),
        };
        self.client_by_id(&id, unix_s)
    }

    /// Looks up the current permissions of a client that has authenticated earlier under `id`. The ID is not a secret
    /// and is not a credential by itself.
    pub fn client_by_id(&self, id: &str, unix_s: u64) -> Option<AuthenticatedClient> {
        let (caller, until_unix_s) = match self.access.api_keys.iter().find(|key| key_id(key) == id)
        {
            Some(key) => (
                caller_for_key(self.access, key, &format!("key {}", key.name))?,
                None,
            ),
            None => self.caller_for_login(id, unix_s)?,
        };
        Some(AuthenticatedClient {
            id: id.to_owned(),
            caller,
            until_unix_s,
        })
    }

    fn caller_for_login(&self, known: &str, unix_s: u64) -> Option<(Caller, Option<u64>)> {
        let (claim, _) = known.split_once('/')?;
        let (token, user, until) = self.sign_claim(claim)?;
        (id(claim, &hash_key(&token)) == known
            && (1..=MAX_LOGIN_S).contains(&until.saturating_sub(unix_s)))
        .then(|| (caller(user, "login"), Some(until)))
    }

    /// Signs `claim`, and returns the login token, its user and its expiry.
    fn sign_claim(&self, claim: &str) -> Option<(String, &User, u64)> {
        let ["login", name, until, _nonce] = claim.split('.').collect::<Vec<_>>()[..] else {
            return None;
        };
        let user = find_user(self.access, name)?;
        let key = hmac::Key::new(
            hmac::HMAC_SHA256,
            &[&self.secret, user.password_hash.as_ref()?.0.as_bytes()].concat(),
        );
        let tag = BASE64URL_NOPAD.encode(hmac::sign(&key, claim.as_bytes()).as_ref());
        Some((format!("{claim}.{tag}"), user, until.parse().ok()?))
    }
}

fn key_id(key: &ApiKey) -> String {
    id(&format!("key.{}", key.name), &key.hash.0)
}

/// Builds a credential's ID from a digest of its hash, so that comparing IDs leaks nothing through timing.
fn id(name: &str, hash: &str) -> String {
    format!("{name}/{}", hash_key(hash))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authenticator::tests::{access, team};
    use crate::{hash_password, new_key};

    fn realm(access: &Access) -> Realm<'_> {
        Realm {
            access,
            secret: b"pair".to_vec(),
        }
    }

    #[test]
    fn login_token_cannot_be_forged_from_the_configuration_alone() {
        let forged = Realm {
            access: &team(),
            secret: Vec::new(),
        }
        .login("ann", 100, &[3; 8])
        .unwrap();
        assert_eq!(realm(&team()).bearer(&forged, 0), None);
    }

    #[test]
    fn login_token_is_invalid_after_expiry_or_a_password_change() {
        let token = realm(&team()).login("ann", 100, &[3; 8]).unwrap();
        let found = realm(&team()).bearer(&token, 99).unwrap();
        assert_eq!(found.caller.name, "ann (login)");
        assert_eq!(
            realm(&team()).client_by_id(&found.id, 99),
            Some(found.clone())
        );
        assert_eq!(realm(&team()).bearer(&token, 100), None);
        let other = format!(
            "access-management user ann password-hash {}",
            hash_password("other", &[7; 16]).unwrap()
        );
        assert_eq!(realm(&access(&[&other])).client_by_id(&found.id, 99), None);
    }

    #[test]
    fn a_login_from_a_future_date_is_refused() {
        let token = realm(&team()).login("ann", 365 * 86_400, &[3; 8]).unwrap();
        assert_eq!(realm(&team()).bearer(&token, 0), None);
    }

    #[test]
    fn altered_tokens_ids_and_hashes_are_rejected_as_bearer_secrets() {
        let (token, key) = (
            realm(&team()).login("ann", 100, &[3; 8]).unwrap(),
            new_key(&[1; 32]),
        );
        let ids = [&token, &key.0].map(|secret| realm(&team()).bearer(secret, 0).unwrap().id);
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
            assert_eq!(realm(&team()).bearer(secret, 0), None, "{secret}");
        }
    }
}
