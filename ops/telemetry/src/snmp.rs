//! The parts of SNMP that snmpd leaves to Tandem: the objects, the AgentX subagent that serves them, and users' keys.

pub mod agentx;

use std::collections::BTreeMap;

use ring::digest::{Algorithm, Context};
pub use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA256, SHA512};

/// An object identifier.
pub type Oid = Vec<u32>;

/// Object instances, in the order of a walk.
pub type Objects = BTreeMap<Oid, Value>;

/// The value of an object instance (RFC 2578 §7.1).
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Value {
    /// An `INTEGER`.
    Integer(i32),
    /// An `OCTET STRING`.
    Octets(Vec<u8>),
    /// An `OBJECT IDENTIFIER`.
    Oid(Oid),
    /// A `Counter32`, of which the low 32 bits are sent.
    Counter32(u64),
    /// A `Gauge32` or `Unsigned32`.
    Gauge32(u32),
    /// Hundredths of a second, of which the low 32 bits are sent.
    TimeTicks(u64),
    /// A `Counter64`.
    Counter64(u64),
}

impl From<&str> for Value {
    /// Cuts the text to the 255 bytes of a `DisplayString`.
    fn from(text: &str) -> Self {
        Self::Octets(text.bytes().take(text.floor_char_boundary(255)).collect())
    }
}

/// Derives an SNMPv3 user's master key from a password (RFC 3414 §A.2), and returns it in hexadecimal.
pub fn master_key_hex(algorithm: &'static Algorithm, password: &str) -> String {
    const HASHED_BYTES: usize = 1 << 20;
    let mut repeated = password
        .as_bytes()
        .repeat(HASHED_BYTES.div_ceil(password.len().max(1)));
    repeated.truncate(HASHED_BYTES);
    let mut hash = Context::new(algorithm);
    hash.update(&repeated);
    data_encoding::HEXLOWER.encode(hash.finish().as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn master_key_matches_the_sample_of_rfc_3414() {
        assert_eq!(
            master_key_hex(&SHA1, "maplesyrup"),
            "9fb5cc0381497b3793528939ff788d5d79145211"
        );
    }
}
