//! The one-time join token.
//!
//! A token holds a member's addresses, the CA fingerprint and a single-use secret. Its text form is
//! `tandem1` followed by lower-case RFC 4648 base32; the last four bytes are a checksum. The
//! cluster stores only the secret's hash, so reading its state does not allow a join.

use core::fmt;
use std::net::SocketAddr;

use data_encoding::BASE32_NOPAD;
use serde::{Deserialize, Serialize};
use types::{Fingerprint, MemberKind};

use crate::digest::{fingerprint, random_bytes};
use crate::subject::DnsLabel;

const TOKEN_PREFIX: &str = "tandem";
const TOKEN_VERSION: &str = "1";
const CHECKSUM_BYTES: usize = 4;
/// Maximum length of a token's text. Eight addresses and two 63-character names take about 600 characters.
const MAX_TOKEN_CHARS: usize = 2_048;
const MAX_NODE_ADDRESSES: usize = 8;

/// The single-use random secret in a join token.
#[derive(Clone, Copy, Eq, PartialEq, Serialize, Deserialize)]
pub struct Secret([u8; 20]);

impl Secret {
    /// Generates a secret. Returns `None` if the system's random number generator fails.
    pub fn random() -> Option<Self> {
        random_bytes().map(Self)
    }

    /// The raw secret, to be sent to a member over a verified TLS connection.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.0.to_vec()
    }

    /// Parses a received secret. Returns `None` unless `bytes` has 20 bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }

    /// The SHA-256 hash of the secret, which the cluster stores in its place.
    pub fn hash(&self) -> Fingerprint {
        fingerprint(&self.0)
    }
}

/// Formats a join secret for debugging, without its value.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

/// A single-use token that lets one machine join the cluster.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Token {
    /// The ID of the cluster to join.
    pub cluster: DnsLabel,
    /// One to eight addresses of cluster members, in order of preference.
    pub addresses: Vec<SocketAddr>,
    /// The fingerprint of the cluster's CA certificate.
    pub authority: Fingerprint,
    /// The secret that authorizes one join.
    pub secret: Secret,
    /// The expiry time, in Unix seconds.
    pub expires_unix_s: u64,
    /// Whether the new member joins as a node or as a witness.
    pub kind: MemberKind,
    /// The name that the new member must have, if it replaces an existing member.
    pub name: Option<DnsLabel>,
}

/// An error in parsing or encoding a join token.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum TokenError {
    /// The text does not start with the token prefix and a version.
    #[error("not a join token: a token begins with {TOKEN_PREFIX}{TOKEN_VERSION}")]
    NotAToken,
    /// The token has a format version that this build does not support.
    #[error(
        "the token has version {found}, but this build supports version {TOKEN_VERSION}: install \
         the version that the cluster runs"
    )]
    UnsupportedVersion {
        /// The version found in the token.
        found: String,
    },
    /// The text is longer than any valid token.
    #[error("not a join token: it has {characters} characters")]
    TooLong {
        /// The length of the text in characters.
        characters: usize,
    },
    /// The text contains a character that is not in the base32 alphabet.
    #[error("character {position} of the token, {character:?}, is invalid: copy it again")]
    InvalidCharacter {
        /// The character's position, counted from 1 and ignoring white space.
        position: usize,
        /// The invalid character.
        character: char,
    },
    /// The checksum does not match: the token is truncated or mistyped.
    #[error("the token is not complete or has a typing error: copy it again")]
    ChecksumMismatch,
    /// The token's content is invalid, for the given reason.
    #[error("invalid token content: {0}")]
    InvalidContent(&'static str),
}

impl Token {
    /// Encodes the token as text for the operator. The text is secret until the token has been used.
    pub fn to_text(&self) -> Result<String, TokenError> {
        self.clone_if_address_count_valid()?;
        let mut bytes = postcard::to_vec(self)
            .map_err(|_| TokenError::InvalidContent("it cannot be encoded"))?;
        let checksum = fingerprint(&bytes);
        bytes.extend(checksum.0.iter().take(CHECKSUM_BYTES));
        let text = BASE32_NOPAD.encode(&bytes).to_ascii_lowercase();
        Ok(format!("{TOKEN_PREFIX}{TOKEN_VERSION}{text}"))
    }

    /// Reads a token that was typed or pasted: white space, line breaks and case do not matter.
    pub fn parse(text: &str) -> Result<Self, TokenError> {
        let text = text.replace(char::is_whitespace, "").to_ascii_lowercase();
        let characters = text.chars().count();
        if characters > MAX_TOKEN_CHARS {
            return Err(TokenError::TooLong { characters });
        }
        let versioned = text.strip_prefix(TOKEN_PREFIX);
        let versioned = versioned.ok_or(TokenError::NotAToken)?;
        let Some(body) = versioned.strip_prefix(TOKEN_VERSION) else {
            let digits = versioned.chars().take_while(char::is_ascii_digit);
            let found: String = digits.collect();
            return Err(if found.is_empty() {
                TokenError::NotAToken
            } else {
                TokenError::UnsupportedVersion { found }
            });
        };
        let skipped = TOKEN_PREFIX.len() + TOKEN_VERSION.len();
        for (position, character) in (skipped + 1..).zip(body.chars()) {
            if !matches!(character, 'a'..='z' | '2'..='7') {
                return Err(TokenError::InvalidCharacter {
                    position,
                    character,
                });
            }
        }
        let bytes = BASE32_NOPAD
            .decode(body.to_ascii_uppercase().as_bytes())
            .map_err(|_| TokenError::ChecksumMismatch)?;
        let split = bytes.split_last_chunk::<CHECKSUM_BYTES>();
        let (content, checksum) = split.ok_or(TokenError::ChecksumMismatch)?;
        if !fingerprint(content).0.starts_with(checksum) {
            return Err(TokenError::ChecksumMismatch);
        }
        match postcard::take_from_bytes::<Self>(content) {
            Ok((token, [])) => token.clone_if_address_count_valid(),
            Ok((_, [_, ..])) => Err(TokenError::InvalidContent("it has trailing data")),
            Err(_) => Err(TokenError::InvalidContent("it has an unknown format")),
        }
    }

    fn clone_if_address_count_valid(&self) -> Result<Self, TokenError> {
        match self.addresses.len() {
            1..=MAX_NODE_ADDRESSES => Ok(self.clone()),
            0 => Err(TokenError::InvalidContent("it names no address")),
            _ => Err(TokenError::InvalidContent("it names too many addresses")),
        }
    }
}

#[cfg(test)]
mod tests;
