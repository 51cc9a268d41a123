//! The addresses that no forwarded packet may have.

use std::net::IpAddr;

use types::DropReason;
use wire::IpPacket;

/// Refuses martian source and destination addresses (RFC 1812 §5.3.7, RFC 4291 §2.5.6).
///
/// Only the first packet of a session is checked, because later ones have the same addresses.
pub(crate) fn check_martian(ip: &IpPacket) -> Result<(), DropReason> {
    check_addresses(ip.src, ip.dst)
}

/// Refuses martian addresses, given directly, such as those in an SVR peer's metadata.
pub(crate) fn check_addresses(src: IpAddr, dst: IpAddr) -> Result<(), DropReason> {
    check_source_not_martian(src)?;
    if is_multicast(dst) {
        return Err(DropReason::Multicast);
    }
    if is_martian(dst) {
        return Err(DropReason::MartianDestination);
    }
    Ok(())
}

pub(crate) fn check_source_not_martian(src: IpAddr) -> Result<(), DropReason> {
    if is_martian(src) || is_multicast(src) {
        return Err(DropReason::MartianSource);
    }
    Ok(())
}

fn is_multicast(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => v4.is_multicast() || v4.is_broadcast(),
        IpAddr::V6(v6) => v6.is_multicast(),
    }
}

fn is_martian(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => {
            let [first, ..] = v4.octets();
            first == 0 || first >= 240 || v4.is_loopback() || v4.is_link_local()
        }
        IpAddr::V6(v6) => {
            v6.is_unspecified()
                || v6.is_loopback()
                || v6.is_unicast_link_local()
                || v6.to_ipv4_mapped().is_some()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn martian_and_multicast_addresses_are_recognized() {
        for text in [
            "0.1.2.3",
            "127.0.0.1",
            "169.254.1.1",
            "240.0.0.1",
            "::",
            "::1",
            "fe80::1",
            "::ffff:192.0.2.1",
        ] {
            assert!(is_martian(text.parse().unwrap()), "{text}");
        }
        for text in ["192.0.2.1", "198.18.0.1", "2001:db8::1"] {
            let address = text.parse().unwrap();
            assert!(!is_martian(address) && !is_multicast(address), "{text}");
        }
        for text in ["224.0.0.18", "255.255.255.255", "ff02::1"] {
            assert!(is_multicast(text.parse().unwrap()), "{text}");
        }
    }
}
