//! Derives the keys of the web CA and of the SFTP client from that of the cluster CA.
//!
//! Both nodes and every backup have the cluster CA's key, so they agree on the web CA without an exchange. HKDF is
//! one-way: the web CA's key reveals nothing about the key that admits members.

use p256::pkcs8::EncodePrivateKey as _;
use rcgen::KeyPair;
use ring::hkdf;

/// The HKDF salt. Changing it would change the web CA of every cluster.
const SALT: &[u8] = b"tandem web CA key 1";
/// Changing this one would lock every cluster out of its SFTP servers.
const SFTP_SALT: &[u8] = b"tandem SFTP key 1";

/// The web CA's P-256 key in PEM; `None` if `cluster_ca_key_pem` is not a private key.
pub fn web_authority_key_pem(cluster_ca_key_pem: &str) -> Option<String> {
    derive_key(
        SALT,
        KeyPair::from_pem(cluster_ca_key_pem).ok()?.serialized_der(),
    )
}

/// The P-256 key with which the nodes log in to SFTP servers: the private key in PEM, and the public key as in
/// `authorized_keys` (RFC 5656 §3.1).
pub fn sftp_client_key(cluster_ca_key_pem: &str) -> Option<(String, String)> {
    const KIND: &str = "ecdsa-sha2-nistp256";
    let pem = derive_key(
        SFTP_SALT,
        KeyPair::from_pem(cluster_ca_key_pem).ok()?.serialized_der(),
    )?;
    let (key, mut encoded) = (KeyPair::from_pem(&pem).ok()?, Vec::new());
    for field in [KIND.as_bytes(), b"nistp256", key.public_key_raw()] {
        encoded.extend(u32::try_from(field.len()).ok()?.to_be_bytes());
        encoded.extend(field);
    }
    Some((
        pem,
        format!("{KIND} {}", data_encoding::BASE64.encode(&encoded)),
    ))
}

fn derive_key(salt: &[u8], secret: &[u8]) -> Option<String> {
    let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(secret);
    // One result in 2^32 is not below the order of the curve.
    let key = (0..=u8::MAX).find_map(|attempt| {
        let (mut scalar, info) = ([0; 32], [attempt]);
        let info = [info.as_slice()];
        let expanded = extracted.expand(&info, hkdf::HKDF_SHA256).ok()?;
        expanded.fill(&mut scalar).ok()?;
        p256::SecretKey::from_slice(&scalar).ok()
    })?;
    let der = key.to_pkcs8_der().ok()?;
    Some(KeyPair::try_from(der.as_bytes()).ok()?.serialize_pem())
}

#[cfg(test)]
mod tests {
    use data_encoding::HEXLOWER;

    use super::*;

    /// Browsers have imported the result, so it must never change. OpenSSL computed the expected key.
    #[test]
    fn derivation_is_pinned() {
        let key = KeyPair::from_pem(&derive_key(SALT, b"secret").unwrap()).unwrap();
        assert_eq!(
            HEXLOWER.encode(key.public_key_raw()),
            "04b2fb8d4199d434ba0a0108131af30b799ef532c8aa2268d83b8ff4c5e67f08a52c009377631d37619e4d9f558464fb29dc64463c5805959a5ab910f05e523cf1"
        );
    }

    #[test]
    fn web_key_is_reproducible_and_differs_from_the_cluster_key() {
        let cluster = KeyPair::generate().unwrap();
        let [first, second] =
            [(); 2].map(|()| web_authority_key_pem(&cluster.serialize_pem()).unwrap());
        assert_eq!(first, second);
        let web = KeyPair::from_pem(&first).unwrap();
        assert_ne!(web.public_key_raw(), cluster.public_key_raw());
        assert_eq!(web_authority_key_pem("no key"), None);
    }
}
