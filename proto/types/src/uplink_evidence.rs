//! The evidence by which uplinks are judged.

/// What a session shows about its uplink.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum UplinkEvidence {
    /// The destination has answered.
    Answer,
    /// Another packet has arrived: one of an inbound session, or the destination's ICMP error.
    Arrival,
    /// The session was answered earlier, and is idle.
    Idle,
    /// A host has sent a packet of a session that has no answer yet.
    Request,
    /// A host has sent packets of an established session, and received none.
    Stall,
    /// The session was sent on another uplink than usual, to test this one.
    Trial,
}
