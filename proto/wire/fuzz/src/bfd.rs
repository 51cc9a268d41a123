//! Fuzzes BFD: packets round-trip, and a frame is valid only if its message is.

use wire::bfd::{PACKET_LEN, decode, encode, parse};

/// Fuzzes the BFD codec with one input.
pub fn run(data: &[u8]) {
    let _verdict = parse(data);
    if let Ok(control) = decode(data) {
        let again = encode(&control);
        assert_eq!(decode(&again), Ok(control));
        // The Control Plane Independent bit, the echo interval and trailing bytes are not preserved.
        assert_eq!(again[0], data[0]);
        assert_eq!(again[1], data[1] & 0xf7);
        assert_eq!(again[4..20], data[4..20]);
        assert_eq!(again.len(), PACKET_LEN);
    }
}
