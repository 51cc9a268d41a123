//! `authority router sessions`: the size of the session table and its short timeouts.

use types::ClusterVersion;

use super::{Branch, Item, Kind, Leaf};

const fn leaf(name: &'static str, kind: Kind, help: &'static str) -> Leaf {
    Leaf::new(name, kind, help).since(ClusterVersion::V15)
}

/// The size of the table.
pub static MAX_SESSIONS: Leaf = leaf(
    "max-sessions",
    Kind::number(1_024, 8_388_608),
    "Size of the session table. Lowering it ends no session.",
)
.default("1048576");

/// The limit for one source address.
pub static MAX_PER_HOST: Leaf = leaf(
    "max-sessions-per-host",
    Kind::number(100, 8_388_608),
    "Sessions that one source address may have open. Without it, a host is limited only while the table or the NAT ports are exhausted.",
);

/// The timeout of a closing connection.
pub static TCP_CLOSING_TIMEOUT: Leaf = leaf(
    "tcp-closing-timeout",
    Kind::number(1_000, 240_000),
    "Idle timeout of a TCP session after a RST, or after both FINs until the last ACK.",
)
.default("240000")
.unit("ms");

/// The timeout of a closed connection.
pub static TCP_TIME_WAIT_TIMEOUT: Leaf = leaf(
    "tcp-time-wait-timeout",
    Kind::number(1_000, 240_000),
    "Idle timeout of a TCP session after the last ACK.",
)
.default("120000")
.unit("ms");

/// The timeout of DNS over UDP.
pub static DNS_TIMEOUT: Leaf = leaf(
    "dns-timeout",
    Kind::number(1_000, 604_800_000),
    "Idle timeout of UDP sessions to port 53, unless a session-type covers that port.",
)
.default("30000")
.unit("ms");

/// The container.
pub static SESSIONS: Branch = Branch::container(
    "sessions",
    &[
        Item::Leaf(&MAX_SESSIONS),
        Item::Leaf(&MAX_PER_HOST),
        Item::Leaf(&TCP_CLOSING_TIMEOUT),
        Item::Leaf(&TCP_TIME_WAIT_TIMEOUT),
        Item::Leaf(&DNS_TIMEOUT),
    ],
    "Limits and timeouts of the session table.",
)
.since(ClusterVersion::V15);
