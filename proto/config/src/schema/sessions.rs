//! `authority router sessions`: the size of the session table and its short timeouts.

use super::{Branch, Item, Kind, Leaf};

/// The maximum number of sessions in the session table.
pub static MAX_SESSIONS: Leaf = Leaf::new(
    "max-sessions",
    Kind::number(1_024, 8_388_608),
    "Size of the session table. Lowering it ends no session.",
)
.default("1048576");

/// The maximum number of sessions that one source address may have open.
pub static MAX_SESSIONS_PER_HOST: Leaf = Leaf::new(
    "max-sessions-per-host",
    Kind::number(100, 8_388_608),
    "Sessions that one source address may have open. Without it, a host is limited only while the table or the NAT ports are exhausted.",
);

/// The idle timeout of a TCP session after a RST, or after both FINs until the last ACK.
pub static TCP_CLOSING_TIMEOUT: Leaf = Leaf::new(
    "tcp-closing-timeout",
    Kind::number(1_000, 240_000),
    "Idle timeout of a TCP session after a RST, or after both FINs until the last ACK.",
)
.default_with_unit("240000", "ms");

/// The idle timeout of a TCP session after the last ACK of its close.
pub static TCP_TIME_WAIT_TIMEOUT: Leaf = Leaf::new(
    "tcp-time-wait-timeout",
    Kind::number(1_000, 240_000),
    "Idle timeout of a TCP session after the last ACK.",
)
.default_with_unit("120000", "ms");

/// The idle timeout of UDP sessions to port 53.
pub static DNS_TIMEOUT: Leaf = Leaf::new(
    "dns-timeout",
    Kind::number(1_000, 604_800_000),
    "Idle timeout of UDP sessions to port 53, unless a session-type covers that port.",
)
.default_with_unit("30000", "ms");

/// The `sessions` container: the limits and timeouts of the session table.
pub static SESSIONS: Branch = Branch::container(
    "sessions",
    &[
        Item::Leaf(&MAX_SESSIONS),
        Item::Leaf(&MAX_SESSIONS_PER_HOST),
        Item::Leaf(&TCP_CLOSING_TIMEOUT),
        Item::Leaf(&TCP_TIME_WAIT_TIMEOUT),
        Item::Leaf(&DNS_TIMEOUT),
    ],
    "Limits and timeouts of the session table.",
);
