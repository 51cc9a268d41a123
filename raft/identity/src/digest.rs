//! SHA-256 and system random numbers.

use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use types::Fingerprint;

/// SHA-256 of `bytes`.
pub fn fingerprint(bytes: &[u8]) -> Fingerprint {
    let mut value = [0; 32];
    // SHA-256 has 32 bytes: this fills all of them.
    for (to, from) in value.iter_mut().zip(digest(&SHA256, bytes).as_ref()) {
        *to = *from;
    }
    Fingerprint(value)
}

/// Returns `N` cryptographically secure random bytes, or `None` if the system's generator fails.
pub fn random_bytes<const N: usize>() -> Option<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).ok()?;
    Some(bytes)
}

/// Generates the key that authenticates a node pair's heartbeats, in its file format: 64 hexadecimal digits and a
/// newline. Returns `None` if the system's random number generator fails.
pub fn generate_heartbeat_key() -> Option<String> {
    let key: [u8; 32] = random_bytes()?;
    Some(data_encoding::HEXLOWER.encode(&key) + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fingerprint_is_sha_256() {
        // The first test vector of FIPS 180-4.
        assert_eq!(
            fingerprint(b"abc").to_string(),
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
    }
}
