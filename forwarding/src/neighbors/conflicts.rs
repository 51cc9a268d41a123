//! Records other hosts that use an address of this node (RFC 5227 §2.4, RFC 4862 §5.4).

use std::net::IpAddr;

use types::{Giid, Instant, MacAddr};

/// A network full of liars needs no longer list.
const MOST: usize = 16;

/// A report that another host uses an address of this node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct AddressConflict {
    /// Where.
    pub interface: Giid,
    /// Which address.
    pub ip: IpAddr,
    /// Who.
    pub mac: MacAddr,
    /// It is the MAC address that answers for it here, too.
    pub is_our_mac: bool,
    /// When it was last heard.
    pub heard_at: Instant,
}

/// The most recent address conflicts.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressConflicts(Vec<AddressConflict>);

impl AddressConflicts {
    pub(crate) fn hear(&mut self, claim: AddressConflict) {
        let who = |claim: &AddressConflict| (claim.interface, claim.ip, claim.mac);
        self.0.retain(|known| who(known) != who(&claim));
        if self.0.len() == MOST {
            self.0.remove(0);
        }
        self.0.push(claim);
    }

    pub(crate) fn all(&self) -> Vec<AddressConflict> {
        self.0.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_station_counts_once_and_the_one_that_was_silent_longest_is_forgotten() {
        let claim = |host: u8, second| AddressConflict {
            interface: Giid(1),
            ip: IpAddr::from([192, 0, 2, 1]),
            mac: MacAddr([2, 0, 0, 0, 0, host]),
            is_our_mac: false,
            heard_at: Instant::from_nanos(second),
        };
        let mut claims = AddressConflicts::default();
        for host in 0..16 {
            claims.hear(claim(host, 1));
        }
        claims.hear(claim(0, 2));
        claims.hear(claim(99, 3));
        let all = claims.all();
        assert_eq!(all.len(), MOST);
        assert!(!all.contains(&claim(1, 1)) && !all.contains(&claim(0, 1)));
        assert_eq!(all.last_chunk(), Some(&[claim(0, 2), claim(99, 3)]));
    }
}
