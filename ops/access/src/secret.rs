//! Hashes and verifies passwords, and generates and hashes API keys.

use argon2::{Argon2, PasswordHash, PasswordHasher as _, PasswordVerifier as _};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use ring::digest::{SHA256, digest};

/// Argon2id with 19 MiB and two passes (RFC 9106), as a PHC string; `salt` is to be random. `None` for a password of 4 GiB.
pub fn hash_password(password: &str, salt: &[u8; 16]) -> Option<String> {
    let hash = Argon2::default().hash_password_with_salt(password.as_bytes(), salt);
    hash.ok().map(|hash| hash.to_string())
}

/// An API key made of `random` bytes, and what is kept of it.
pub fn new_key(random: &[u8; 32]) -> (String, String) {
    let key = format!("tandem_{}", BASE64URL_NOPAD.encode(random));
    let hash = hash_key(&key);
    (key, hash)
}

/// Nobody guesses 256 random bits, so a fast hash is enough; nor does the time of comparing hashes tell anything of a key.
pub(crate) fn hash_key(key: &str) -> String {
    format!(
        "sha256:{}",
        HEXLOWER.encode(digest(&SHA256, key.as_bytes()).as_ref())
    )
}

pub(crate) fn is_password(password: &str, hash: &str) -> bool {
    /// A hash names its own cost, and a slip in it must not take the router's memory: KiB, and passes.
    const MOST: [(&str, u32); 2] = [("m", 256 << 10), ("t", 16)];
    PasswordHash::new(hash).is_ok_and(|hash| {
        let is_bearable = MOST
            .iter()
            .all(|(name, most)| hash.params.get_decimal(*name).is_some_and(|it| it <= *most));
        is_bearable
            && Argon2::default()
                .verify_password(password.as_bytes(), &hash)
                .is_ok()
    })
}
