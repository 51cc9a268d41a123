//! Bearer authentication for network clients: API keys and login tokens.
//!
//! Login tokens are stateless. Each is signed with a secret of the pair and the user's password hash, so it
//! is valid on both nodes, cannot be forged from a copy of the configuration, and is invalidated by a
//! password change.

use config::valid::{Access, ApiKey, User};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use ring::hmac;
use types::access::{Caller, Holder};

use crate::authenticator::{caller, of_key};
use crate::secret::hash_key;

/// A login token with more time left was issued before the clock was set back, and is refused.
const MAX_LOGIN_S: u64 = 86_400;

/// The users and API keys that may access an HA pair.
pub struct Realm<'a> {
    /// As it is configured.
    pub access: &'a Access,
    /// What both nodes know, and the configuration does not hold.
    pub secret: Vec<u8>,
}

impl Realm<'_> {
    /// The token with which `user` is let in until that second of Unix time; `nonce` is to be random. `None` without a password.
    pub fn login(&self, user: &str, until_unix_s: u64, nonce: &[u8; 8]) -> Option<String> {
        let claim = format!("login.{user}.{until_unix_s}.{}", HEXLOWER.encode(nonce));
        self.signed(&claim).map(|(token, ..)| token)
    }

    /// Whose `secret` is.
    pub fn bearer(&self, secret: &str, unix_s: u64) -> Option<Holder> {
        let hash = hash_key(secret);
        let id = match secret.rsplit_once('.') {
            Some((claim, _)) => id(claim, &hash),
            None => key_id(self.access.api_keys.iter().find(|key| key.hash.0 == hash)?),
        };
        self.holder(&id, unix_s)
    }

    /// Who the holder with this id is by now. An id is no secret: it proves nothing to anybody who has not seen the bearer.
    pub fn holder(&self, id: &str, unix_s: u64) -> Option<Holder> {
        let (caller, until_unix_s) = match self.access.api_keys.iter().find(|key| key_id(key) == id)
        {
            Some(key) => (
                of_key(self.access, key, &format!("key {}", key.name))?,
                None,
            ),
            None => self.of_login(id, unix_s)?,
        };
        Some(Holder {
            id: id.to_owned(),
            caller,
            until_unix_s,
        })
    }

    fn of_login(&self, known: &str, unix_s: u64) -> Option<(Caller, Option<u64>)> {
        let (claim, _) = known.split_once('/')?;
        let (token, user, until) = self.signed(claim)?;
        (id(claim, &hash_key(&token)) == known
            && (1..=MAX_LOGIN_S).contains(&until.saturating_sub(unix_s)))
        .then(|| (caller(user, "login"), Some(until)))
    }

    /// The token for `claim`, whose it is, and until when.
    fn signed(&self, claim: &str) -> Option<(String, &User, u64)> {
        let ["login", name, until, _nonce] = claim.split('.').collect::<Vec<_>>()[..] else {
            return None;
        };
        let user = self
            .access
            .users
            .iter()
            .find(|user| user.name.as_str() == name)?;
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

/// Only digests of secrets are compared, so the time that it takes tells nothing.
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
    fn the_configuration_alone_makes_no_login() {
        let forged = Realm {
            access: &team(),
            secret: Vec::new(),
        }
        .login("ann", 100, &[3; 8])
        .unwrap();
        assert_eq!(realm(&team()).bearer(&forged, 0), None);
    }

    #[test]
    fn a_login_is_good_until_its_time_or_another_password() {
        let token = realm(&team()).login("ann", 100, &[3; 8]).unwrap();
        let found = realm(&team()).bearer(&token, 99).unwrap();
        assert_eq!(found.caller.name, "ann (login)");
        assert_eq!(realm(&team()).holder(&found.id, 99), Some(found.clone()));
        assert_eq!(realm(&team()).bearer(&token, 100), None);
        let other = format!(
            "access-management user ann password-hash {}",
            hash_password("other", &[7; 16]).unwrap()
        );
        assert_eq!(realm(&access(&[&other])).holder(&found.id, 99), None);
    }

    #[test]
    fn a_login_from_a_future_date_is_refused() {
        let token = realm(&team()).login("ann", 365 * 86_400, &[3; 8]).unwrap();
        assert_eq!(realm(&team()).bearer(&token, 0), None);
    }

    #[test]
    fn nothing_but_the_secret_itself_lets_in() {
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
