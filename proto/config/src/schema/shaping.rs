//! An uplink's `shaping`.

use super::Kind;
use super::declare::{flag, leaf, number};

section! {
    /// The rate limits of an uplink. At least one is set.
    #[derive(Copy)]
    #[non_exhaustive]
    pub struct Shaping(block);

    /// Limits the rates of an uplink, so that delay stays low under load and hosts get equal shares.
    SHAPING = container("shaping") {
        /// The limit for traffic that leaves by this interface; set it a little below the line's rate.
        UPLOAD_RATE = leaf("upload-rate", Kind::BitRate) => upload_bits_per_second: Option<u64>;
        /// The limit for traffic that is forwarded from this interface; set it 5 to 10 % below the line's rate.
        DOWNLOAD_RATE = leaf("download-rate", Kind::BitRate) => download_bits_per_second: Option<u64>;
        /// What the line adds to each IP packet; by default 38, plus 4 on a VLAN and 8 with PPPoE.
        LINK_OVERHEAD = number("overhead", 0, 256).unit("bytes") => overhead_bytes: Option<u16>;
        /// Whether the line carries packets in ATM cells, as ADSL does.
        ATM_FRAMING = flag("atm").default("false") => is_atm: bool;
    }
}
