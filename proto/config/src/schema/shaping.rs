//! Schema of an uplink's `shaping`, and of the priority and DSCP of a firewall rule.

use types::shaping::Priority;

use super::{Branch, Item, Kind, Leaf};
use crate::keyword::{Keyword, keywords};

impl Keyword for Priority {
    const WORDS: &[(&str, Self)] = &[
        ("low", Self::Low),
        ("normal", Self::Normal),
        ("high", Self::High),
    ];
}

/// The rate to which traffic that leaves by an uplink is limited.
pub static UPLOAD_RATE: Leaf = Leaf::new(
    "upload-rate",
    Kind::BitRate,
    "The limit for traffic that leaves by this interface; set it a little below the line's rate.",
);

/// The rate to which traffic from an uplink is limited.
pub static DOWNLOAD_RATE: Leaf = Leaf::new(
    "download-rate",
    Kind::BitRate,
    "The limit for traffic that is forwarded from this interface; set it 5 to 10 % below the line's rate.",
);

/// The bytes that the line adds to each IP packet.
pub static LINK_OVERHEAD: Leaf = Leaf::new(
    "overhead",
    Kind::number(0, 256),
    "What the line adds to each IP packet; by default 38, plus 4 on a VLAN and 8 with PPPoE.",
)
.unit("bytes");

/// Whether the line carries packets in ATM cells.
pub static ATM_FRAMING: Leaf = Leaf::new(
    "atm",
    Kind::Flag,
    "Whether the line carries packets in ATM cells, as ADSL does.",
)
.default("false");

/// The `shaping` container of a network-interface.
pub static SHAPING: Branch = Branch::container(
    "shaping",
    &[
        Item::Leaf(&UPLOAD_RATE),
        Item::Leaf(&DOWNLOAD_RATE),
        Item::Leaf(&LINK_OVERHEAD),
        Item::Leaf(&ATM_FRAMING),
    ],
    "Limits the rates of an uplink, so that delay stays low under load and hosts get equal shares.",
);

/// The priority that a firewall rule gives its sessions.
pub static RULE_PRIORITY: Leaf = Leaf::new(
    "priority",
    Kind::Choice(keywords::<Priority>),
    "The priority of an allow rule's sessions on a shaped uplink.",
)
.default("normal");

/// The DSCP that a firewall rule writes into the packets of its sessions.
pub static RULE_DSCP: Leaf = Leaf::new(
    "dscp",
    Kind::NumberOr {
        min: 0,
        max: 63,
        words: &[
            "ef", "le", "cs0", "cs1", "cs2", "cs3", "cs4", "cs5", "cs6", "cs7", "af11", "af12",
            "af13", "af21", "af22", "af23", "af31", "af32", "af33", "af41", "af42", "af43",
        ],
    },
    "The DSCP that an allow rule writes into both directions of its sessions; by default packets keep theirs.",
);
