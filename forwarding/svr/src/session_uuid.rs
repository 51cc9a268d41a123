//! Session UUIDs by which an initiator recognizes its own sessions after it has lost them.
//!
//! The upper half is random, and the lower half is a MAC over it and the flow.

use std::net::IpAddr;

use types::FlowKey;
use wire::svr::MetadataKey;

use crate::KeyBytes;

/// The version and variant fields of a UUID (RFC 9562 §4).
const FORMAT_MASK: u128 = 0xf << 76 | 0x3 << 62;
const RANDOM_FORMAT: u128 = 0x4 << 76 | 0x2 << 62;
const CUSTOM_FORMAT: u128 = 0x8 << 76 | 0x2 << 62;

/// Makes a UUID of version 4 from `random` bits. It proves nothing.
pub const fn random_uuid(random: u128) -> u128 {
    random & !FORMAT_MASK | RANDOM_FORMAT
}

/// The key of a router's session UUIDs. No peer has it.
#[derive(Clone, Debug)]
pub struct SessionUuidKey(MetadataKey);

impl SessionUuidKey {
    /// Derives the key from the router's private key, which both nodes have, and which survives a restart.
    pub fn derive(private_key: &KeyBytes) -> Self {
        Self(MetadataKey::derive_with_salt(
            b"tandem svr session 1",
            private_key,
        ))
    }

    /// The UUID of a session for `flow`. Only the upper half of `random` is used.
    pub fn uuid_for(&self, flow: &FlowKey, random: u128) -> u128 {
        let upper = (random & !FORMAT_MASK | CUSTOM_FORMAT) >> 64 << 64;
        let mut message = Vec::with_capacity(80);
        message.extend(upper.to_be_bytes());
        message.push(flow.protocol.0);
        for end in [flow.src, flow.dst] {
            match end.ip {
                IpAddr::V4(ip) => message.extend(ip.octets()),
                IpAddr::V6(ip) => message.extend(ip.octets()),
            }
            message.extend(end.port.to_be_bytes());
        }
        self.0.sign(&mut message, None);
        let tag = message.last_chunk().copied().map_or(0, u128::from_be_bytes);
        (upper | tag >> 64) & !FORMAT_MASK | CUSTOM_FORMAT
    }

    /// Whether a router with this key has made `uuid` for `flow`.
    pub fn has_made(&self, uuid: u128, flow: &FlowKey) -> bool {
        self.uuid_for(flow, uuid) == uuid
    }
}

#[cfg(test)]
mod tests {
    use types::{Endpoint, Protocol};

    use super::*;

    fn flow(src: &str, dst: &str, protocol: Protocol) -> FlowKey {
        let [src, dst] = [src, dst].map(|it| {
            let address: std::net::SocketAddr = it.parse().unwrap();
            Endpoint::new(address.ip(), address.port())
        });
        FlowKey { src, dst, protocol }
    }

    /// A later build must recognize the sessions of this one. Python's `hmac` computed the expected value.
    #[test]
    fn uuid_is_pinned_and_valid_only_for_its_key_and_flow() {
        let (client, server) = ("192.0.2.9:40000", "198.51.100.9:53");
        let (key, own) = (
            SessionUuidKey::derive(&[1; 32]),
            flow(client, server, Protocol::UDP),
        );
        let uuid = key.uuid_for(&own, u128::MAX);
        assert_eq!(uuid, 0xffff_ffff_ffff_8fff_9c0d_70b3_22ae_483b);
        assert!(key.has_made(uuid, &own));
        assert!(!SessionUuidKey::derive(&[2; 32]).has_made(uuid, &own));
        assert!((0..128).all(|bit| !key.has_made(uuid ^ 1 << bit, &own)));
        for other in [
            own.reversed(),
            flow(client, server, Protocol::TCP),
            flow("192.0.2.8:40000", server, Protocol::UDP),
            flow("192.0.2.9:161", server, Protocol::UDP),
            flow(client, "198.51.100.8:53", Protocol::UDP),
            flow(client, "198.51.100.9:54", Protocol::UDP),
        ] {
            assert!(!key.has_made(uuid, &other), "{other:?}");
        }
    }
}
