//! Fuzzes the round trip of VRRP messages, with raw and corrected checksums.

use std::net::{Ipv4Addr, Ipv6Addr};

use super::shared::{take_array, transport_checksum};
use wire::build::{vrrp_advertisement_v4, vrrp_advertisement_v6};
use wire::vrrp::{IpHeaderFields, parse_v2, parse_v4, parse_v6};

/// Fuzzes the VRRP codec with one input.
pub fn run(data: &[u8]) {
    let mut data = data;
    let Some([family, ttl]) = take_array(&mut data) else {
        return;
    };
    // Use TTL 255 for most inputs, or parsing would stop at the TTL check.
    let ttl = if ttl < 250 { 255 } else { ttl };
    let _seen = parse_v2(data);
    let mut message = data.to_vec();
    if family & 1 == 0 {
        let carrier = IpHeaderFields {
            src: Ipv4Addr::new(192, 0, 2, 1),
            dst: Ipv4Addr::new(224, 0, 0, 18),
            ttl,
        };
        let _verdict = parse_v4(carrier, &message, |_| true);
        write_checksum(&mut message, 4, |message| {
            transport_checksum(carrier.src.into(), carrier.dst.into(), 112, message)
        });
        if let Ok(received) = parse_v4(carrier, &message, |_| true) {
            let mut out = Vec::new();
            let (header, addresses) = (received.header, &received.addresses);
            vrrp_advertisement_v4(
                &mut out,
                carrier.src,
                header,
                addresses,
                received.checksum_form,
            )
            .unwrap();
            let again = parse_v4(carrier, &out[34..], |_| true).unwrap();
            assert_eq!((again.header, &again.addresses), (header, addresses));
        }
    } else {
        let carrier = IpHeaderFields {
            src: Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1),
            dst: Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0x12),
            ttl,
        };
        let _verdict = parse_v6(carrier, &message, |_| true);
        write_checksum(&mut message, 16, |message| {
            transport_checksum(carrier.src.into(), carrier.dst.into(), 112, message)
        });
        if let Ok(received) = parse_v6(carrier, &message, |_| true) {
            let mut out = Vec::new();
            vrrp_advertisement_v6(&mut out, carrier.src, received.header, &received.addresses)
                .unwrap();
            assert_eq!(parse_v6(carrier, &out[54..], |_| true), Ok(received));
        }
    }
}

/// Writes the checksum of a VRRP message, whose length follows from its address count.
fn write_checksum(bytes: &mut [u8], address: usize, sum: impl Fn(&[u8]) -> u16) {
    let Some(count) = bytes.get(3) else {
        return;
    };
    let length = 8 + usize::from(*count) * address;
    if let Some(message) = bytes.get_mut(..length) {
        message[6..8].fill(0);
        let sum = sum(message).to_be_bytes();
        message[6..8].copy_from_slice(&sum);
    }
}
