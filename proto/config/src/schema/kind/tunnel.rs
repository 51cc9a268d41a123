//! Value types of tunnels: remote hosts, certificates, keys and IPsec proposals.

use std::net::IpAddr;

use data_encoding::{BASE64, HEXLOWER_PERMISSIVE};

use super::{InvalidValue, require, term};
use crate::text;

/// The largest certificate or key. An RSA key of 8192 bits takes less than 5 KB.
const MAX_DER_LEN: usize = 8_192;
/// The largest revocation list, which has about 1,500 entries. charon accepts no longer value.
const MAX_REVOCATION_LIST_LEN: usize = 65_000;
pub(crate) const STATIC_KEY_LEN: usize = 256;
const DER_SEQUENCE_TAG: u8 = 0x30;
const DER_INTEGER_TAG: u8 = 0x02;

/// A value that passes [`check_certificate_key`], and is no usable key.
pub(crate) const DUMMY_CERTIFICATE_KEY: &str = "MAMCAQA=";

/// The purpose of one algorithm in an IPsec proposal (RFC 7296 §3.3.2).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Transform {
    Cipher,
    /// A cipher that also protects integrity.
    CombinedCipher,
    Integrity,
    PseudorandomFunction,
    KeyExchange,
    SequenceNumbers,
}

/// strongSwan's keywords for the supported algorithms. Those that RFC 8221 and RFC 8247 forbid are absent.
const ALGORITHMS: [(Transform, &str); 6] = [
    (Transform::Cipher, "aes aes128 aes192 aes256 3des"),
    (
        Transform::CombinedCipher,
        "aes128gcm16 aes192gcm16 aes256gcm16 aes128gcm aes192gcm aes256gcm aes128gcm128 aes192gcm128 aes256gcm128 \
         aes128gcm12 aes256gcm12 aes128gcm96 aes256gcm96 aes128gcm8 aes256gcm8 aes128gcm64 aes256gcm64 chacha20poly1305",
    ),
    (
        Transform::Integrity,
        "sha1 sha256 sha384 sha512 sha2_256 sha2_384 sha2_512 aesxcbc",
    ),
    (
        Transform::PseudorandomFunction,
        "prfsha1 prfsha256 prfsha384 prfsha512 prfaesxcbc",
    ),
    (
        Transform::KeyExchange,
        "modp1024 modp1536 modp2048 modp3072 modp4096 modp6144 modp8192 modp2048s224 modp2048s256 ecp256 ecp384 ecp521 \
         ecp256bp ecp384bp ecp512bp curve25519 x25519 curve448 x448",
    ),
    (Transform::SequenceNumbers, "esn noesn"),
];

fn algorithms() -> impl Iterator<Item = (Transform, &'static str)> {
    ALGORITHMS
        .into_iter()
        .flat_map(|(transform, words)| words.split(' ').map(move |word| (transform, word)))
}

/// The purpose of each algorithm in a proposal such as `aes256-sha256-modp2048`.
pub(crate) fn parse_proposal(text: &str) -> Result<Vec<Transform>, InvalidValue> {
    let transform_of = |word: &str| {
        let found = algorithms().find(|it| it.1 == word);
        found.map(|it| it.0).ok_or_else(|| {
            let near = text::closest_match(word, algorithms().map(|it| it.1));
            InvalidValue::new(
                format!("{:?} is not a supported algorithm", text::excerpt(word)),
                near.map_or_else(
                    || "type a proposal such as aes256-sha256-modp2048".to_owned(),
                    |near| format!("did you mean {near}?"),
                ),
            )
        })
    };
    require(
        text.len() <= 512,
        "it has more than 512 characters",
        "list fewer algorithms",
    )?;
    let all = text
        .split('-')
        .map(transform_of)
        .collect::<Result<Vec<_>, _>>()?;
    let is_combined = all.contains(&Transform::CombinedCipher);
    require(
        all.contains(&Transform::Cipher) != is_combined,
        "it needs either a cipher such as aes256, or a combined one such as aes256gcm16",
        "use one kind in each proposal",
    )?;
    require(
        is_combined || all.contains(&Transform::Integrity),
        "its cipher needs an integrity algorithm",
        "add one, as in aes256-sha256",
    )?;
    Ok(all)
}

pub(super) fn check_address_or_host_name(text: &str) -> Result<(), InvalidValue> {
    let is_valid = match text.parse::<IpAddr>() {
        Ok(ip) => !(ip.is_unspecified() || ip.is_multicast() || ip.is_loopback()),
        Err(_) => term::check_host_name(text).is_ok(),
    };
    require(
        is_valid,
        "it is neither a unicast IP address nor a DNS name",
        "type one such as 198.51.100.7 or vpn.example.com, without a port",
    )
}

/// Decodes one PEM block, with or without its first and last lines and with any white space, or the base64 form of a
/// whole PEM file. The result is one DER sequence, whose content is not checked.
pub(crate) fn decode_pem(text: &str) -> Option<Vec<u8>> {
    let once = decode_pem_block(text)?;
    let der = if once.starts_with(b"-----") {
        decode_pem_block(str::from_utf8(&once).ok()?)?
    } else {
        once
    };
    (der.len() <= MAX_REVOCATION_LIST_LEN && sequence_content(&der).is_some()).then_some(der)
}

fn decode_pem_block(text: &str) -> Option<Vec<u8>> {
    let parts: Vec<_> = text.trim().splitn(6, "-----").collect();
    let ([body] | ["", _, body, _, ""]) = parts.as_slice() else {
        return None;
    };
    let body: String = body.split_whitespace().collect();
    BASE64.decode(body.as_bytes()).ok()
}

/// The content of `der`, if that is exactly one sequence.
fn sequence_content(der: &[u8]) -> Option<&[u8]> {
    let (length, content) = match der {
        [DER_SEQUENCE_TAG, 0x82, high, low, content @ ..] => {
            (u16::from_be_bytes([*high, *low]), content)
        }
        [DER_SEQUENCE_TAG, 0x81, length, content @ ..]
        | [DER_SEQUENCE_TAG, length @ ..=0x7f, content @ ..] => (u16::from(*length), content),
        _ => return None,
    };
    (content.len() == usize::from(length)).then_some(content)
}

fn first_tag_in_pem(text: &str) -> Option<u8> {
    let der = decode_pem(text).filter(|it| it.len() <= MAX_DER_LEN)?;
    sequence_content(&der)?.first().copied()
}

pub(super) fn check_certificate(text: &str) -> Result<(), InvalidValue> {
    require(
        first_tag_in_pem(text) == Some(DER_SEQUENCE_TAG),
        "it is not one certificate of at most 8 KB",
        "for each certificate of a chain, type the output of: openssl x509 -in FILE -outform der | base64 -w0",
    )
}

/// Checks a private key. PKCS #1, PKCS #8 and SEC 1 all start with a version number, unless they are encrypted.
pub(super) fn check_certificate_key(text: &str) -> Result<(), InvalidValue> {
    require(
        first_tag_in_pem(text) == Some(DER_INTEGER_TAG),
        "it is not one unencrypted private key of at most 8 KB",
        "type the output of: openssl pkey -in FILE -outform der | base64 -w0",
    )
}

pub(super) fn check_revocation_list(text: &str) -> Result<(), InvalidValue> {
    require(
        decode_pem(text).is_some(),
        "it is not one revocation list of at most 65 KB",
        "type the output of: openssl crl -in FILE -outform der | base64 -w0",
    )
}

/// Decodes the digits of an OpenVPN static key, or the base64 form of its file.
pub(crate) fn decode_static_key(text: &str) -> Option<Vec<u8>> {
    let of_lines = |text: &str| {
        let lines = text.lines().filter(|it| !it.starts_with(['#', '-']));
        let digits: String = lines.flat_map(str::split_whitespace).collect();
        let key = HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok();
        key.filter(|it| it.len() == STATIC_KEY_LEN)
    };
    of_lines(text).or_else(|| of_lines(&crate::text_file::decode(&decode_pem_block(text)?)))
}

pub(super) fn check_static_key(text: &str) -> Result<(), InvalidValue> {
    require(
        decode_static_key(text).is_some(),
        "it is not an OpenVPN static key",
        "type the output of: base64 -w0 FILE",
    )
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn keys_and_certificates_are_not_interchangeable() {
        let certificate = BASE64.encode(&[0x30, 2, 0x30, 0]);
        assert!(
            check_certificate(&certificate).is_ok() && check_certificate_key(&certificate).is_err()
        );
        assert!(
            check_certificate_key(DUMMY_CERTIFICATE_KEY).is_ok()
                && check_certificate(DUMMY_CERTIFICATE_KEY).is_err()
        );
    }

    #[test]
    fn proposals_must_encrypt_and_authenticate() {
        for valid in ["aes256gcm16", "aes128-aes256-sha256-ecp256"] {
            assert!(parse_proposal(valid).is_ok(), "{valid}");
        }
        for invalid in [
            "",
            "null-sha256",
            "sha256",
            "aes256",
            "aes256-aes256gcm16-sha1",
            "aes256gcm16,x",
            "aes256gcm16\n}",
        ] {
            assert!(parse_proposal(invalid).is_err(), "{invalid}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn every_pem_spelling_gives_the_same_bytes(content in prop::collection::vec(any::<u8>(), 256..900)) {
            let length = u16::try_from(content.len()).unwrap().to_be_bytes();
            let der = [&[0x30, 0x82][..], &length, &content].concat();
            let body = BASE64.encode(&der);
            let (first, second) = body.split_at(64);
            let pem = format!("-----BEGIN CERTIFICATE-----\n{first}\r\n{second}\n-----END CERTIFICATE-----\n");
            for text in [&body, &pem, &pem.replace(['\r', '\n'], ""), &BASE64.encode(pem.as_bytes())] {
                prop_assert_eq!(decode_pem(text), Some(der.clone()));
            }
            prop_assert_eq!(decode_pem(first), None);
            prop_assert_eq!(decode_pem(&pem.repeat(2)), None);
        }
    }
}
