//! Hashes and verifies passwords, and generates and hashes API keys.

use argon2::{Argon2, PasswordHash, PasswordHasher as _, PasswordVerifier as _};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use ring::digest::{SHA256, digest};

const MAX_PASSWORD_BYTES: usize = 1_024;

/// Hashes a password with Argon2id (19 MiB, two passes; RFC 9106) into a PHC string. `salt` must be random. `None` for
/// a password of 4 GiB or more.
pub fn hash_password(password: &str, salt: &[u8; 16]) -> Option<String> {
    let hash = Argon2::default().hash_password_with_salt(password.as_bytes(), salt);
    hash.ok().map(|hash| hash.to_string())
}

/// Hashes a password that a user has chosen, if it has at least `min_length` characters.
pub fn hash_new_password(
    password: &str,
    min_length: usize,
    salt: &[u8; 16],
) -> Result<String, String> {
    if password.chars().count() < min_length {
        return Err(format!(
            "the password must have at least {min_length} characters"
        ));
    }
    // A login request with a longer one would exceed its size limit.
    let hash = (password.len() <= MAX_PASSWORD_BYTES).then(|| hash_password(password, salt));
    hash.flatten()
        .ok_or_else(|| format!("the password must have at most {MAX_PASSWORD_BYTES} bytes"))
}

/// Creates an API key from `random` bytes. Returns the key and the hash to store.
pub fn new_key(random: &[u8; 32]) -> (String, String) {
    let key = format!("tandem_{}", BASE64URL_NOPAD.encode(random));
    let hash = hash_key(&key);
    (key, hash)
}

/// Hashes an API key with SHA-256. A fast hash suffices for 256 random bits, and comparing hashes leaks nothing about
/// the key through timing.
pub(crate) fn hash_key(key: &str) -> String {
    let hash = digest(&SHA256, key.as_bytes());
    format!("sha256:{}", HEXLOWER.encode(hash.as_ref()))
}

/// Whether `hash`, a PHC string, is that of `password`.
pub fn verify_password(password: &str, hash: &str) -> bool {
    /// The maximum Argon2 memory (`m`, in KiB) and passes (`t`) of a stored hash, so that a mistake cannot exhaust
    /// memory.
    const MAX_ARGON2_COST: [(&str, u32); 2] = [("m", 256 << 10), ("t", 16)];
    PasswordHash::new(hash).is_ok_and(|hash| {
        let is_within_limits = MAX_ARGON2_COST
            .iter()
            .all(|(name, most)| hash.params.get_decimal(*name).is_some_and(|it| it <= *most));
        let argon2 = Argon2::default();
        is_within_limits && argon2.verify_password(password.as_bytes(), &hash).is_ok()
    })
}
